//! Decides whether an Access-Accept switches the session to another LNS.
//!
//! A server that names an LNS often accepts the whole realm without checking the password, since that LNS will. So a
//! reply that names only other LNSs is switched or rejected, and never served locally (RFC 2868 §3.1). One that names
//! this LNS is meant for the carrier's LAC.

use holdfast_config::radius_attributes::{Action, TunnelAttribute};
use holdfast_lns::subscriber_profile::NextLns;

use super::AccessRequestInfo;
use crate::radius::attribute_results::{AttributeResult, Outcome};
use crate::radius::tunnel_attributes::{self, NamedTunnels, VPDN_KEYS};

const SWITCHING_DISABLED: &str =
    "the reply names no LNS and [aaa] forward is false, so the session is served locally";
pub(crate) const THIS_LNS: &str = "the reply names this LNS, so the session is served locally";
const OTHER_LNS: &str = "names no address of this LNS, and [aaa] forward is false";
const NO_LNS: &str = "asks for tunnel switching, but the reply names no usable L2TP endpoint";
const NOT_READ: &str = "tunnel switching does not use this attribute";

/// Returns the next LNSs to try, if any, and sets the outcome of all tunnel attributes.
pub(super) fn read(findings: &mut [AttributeResult<'_>], request: &AccessRequestInfo<'_>) -> Vec<NextLns> {
    let is_about_tunnels = |finding: &&mut AttributeResult<'_>| {
        matches!(finding.item.action, Action::Tunnel(_)) && finding.outcome == Outcome::Applied
    };
    let mut findings: Vec<_> = findings.iter_mut().filter(is_about_tunnels).collect();
    if findings.is_empty() {
        return Vec::new();
    }
    let NamedTunnels { next, wrong, endpoints, last_endpoints } =
        tunnel_attributes::read(findings.iter().map(|finding| finding.item.whole));
    let is_local = endpoints.iter().any(|endpoint| request.this_lns.has(endpoint));
    if is_local || !request.passes_on {
        let why = if is_local { THIS_LNS } else { SWITCHING_DISABLED };
        let names_lns = |finding: &&mut AttributeResult<'_>| {
            finding.item.action == Action::Tunnel(TunnelAttribute::ForeignName)
        };
        match last_endpoints.or_else(|| findings.iter().position(names_lns)).filter(|_| !is_local) {
            Some(index) => findings[index].outcome = Outcome::Rejected(OTHER_LNS),
            None => findings.iter_mut().for_each(|finding| finding.outcome = Outcome::Ignored(why)),
        }
        return Vec::new();
    }
    for (index, why) in &wrong {
        findings[*index].outcome = match next.is_empty() {
            true => Outcome::Rejected(why),
            false => Outcome::Invalid(why),
        };
    }
    for finding in findings.iter_mut().filter(|finding| finding.outcome == Outcome::Applied) {
        let key = finding.item.name.key().strip_prefix("vpdn:");
        let is_read = key.map_or(finding.item.action == Action::Tunnel(TunnelAttribute::Read), |key| {
            VPDN_KEYS.contains(&key)
        });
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
