//! Decides whether an Access-Accept switches the session to another LNS.
//!
//! A server that names an LNS often accepts the whole realm without checking the password, since that LNS will. So a
//! reply that asks for tunnelling in any form is switched or rejected, and never served locally (RFC 2868 §3.1).

use holdfast_config::radius_attributes::Action;
use holdfast_lns::subscriber_profile::NextLns;

use crate::radius::attribute_results::{AttributeResult, Outcome};
use crate::radius::tunnel_attributes::{self, VPDN_KEYS};

const SWITCHING_DISABLED: &str = "[aaa] forward is false, so the session is served locally";
const NO_LNS: &str = "asks for tunnel switching, but the reply names no usable L2TP endpoint";
const NOT_READ: &str = "tunnel switching does not use this attribute";

/// Returns the next LNSs to try, if any, and sets the outcome of all tunnel attributes.
pub(super) fn read(findings: &mut [AttributeResult<'_>], may_switch: bool) -> Vec<NextLns> {
    let is_about_tunnels = |finding: &&mut AttributeResult<'_>| {
        matches!(finding.item.action, Action::Tunnel { .. }) && finding.outcome == Outcome::Applied
    };
    let mut findings: Vec<_> = findings.iter_mut().filter(is_about_tunnels).collect();
    if !may_switch {
        findings.iter_mut().for_each(|finding| finding.outcome = Outcome::Ignored(SWITCHING_DISABLED));
        return Vec::new();
    }
    let (next, wrong) = tunnel_attributes::read(findings.iter().map(|finding| finding.item.whole));
    for (index, why) in &wrong {
        findings[*index].outcome = match next.is_empty() {
            true => Outcome::Rejected(why),
            false => Outcome::Invalid(why),
        };
    }
    for finding in findings.iter_mut().filter(|finding| finding.outcome == Outcome::Applied) {
        let key = finding.item.name.key().strip_prefix("vpdn:");
        let is_read = finding.item.action == Action::Tunnel { is_read: true }
            && key.is_none_or(|key| VPDN_KEYS.contains(&key));
        finding.outcome = match (next.is_empty(), wrong.is_empty()) {
            (true, true) => Outcome::Rejected(NO_LNS),
            // An invalid attribute is the real cause, so the rejection names that attribute instead.
            (true, false) => Outcome::Ignored(NO_LNS),
            (false, _) if is_read => Outcome::Applied,
            (false, _) => Outcome::Ignored(NOT_READ),
        };
    }
    next
}
