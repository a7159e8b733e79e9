//! Checks that a CoA or Disconnect request can apply to the matching sessions, by their number, kind and
//! current attributes, and completes the change.

use holdfast_aaa::coa::{ErrorCause, NakReason, Request, immutable_attributes};
use holdfast_aaa::radius::classification::ClassifiedAttribute;
use holdfast_cluster::records::SessionRow;
use holdfast_control::actors::context::NodeHandles;
use holdfast_lns::rows::quota;
use holdfast_lns::rows::session_kind::{SessionKind, SwitchedCallLeg};
use holdfast_lns::session_change::SessionSettingsChange;
use holdfast_lns::switching::relayed_avps;
use holdfast_telemetry::metrics::{Counter, Limit};

use super::{MatchedSession, RequestedChange, report_attribute_findings};

/// The maximum number of sessions that one Disconnect-Request may end.
pub(super) const SESSIONS_MAX: usize = 16;

/// Validates the request against the matching sessions. Returns the sessions whose owners must act, and the
/// change to apply.
pub(super) fn plan(
    shared: &NodeHandles,
    request: &Request,
    found: Vec<MatchedSession>,
    (mut change, replaced, repeated): RequestedChange<'_>,
) -> Result<(Vec<MatchedSession>, SessionSettingsChange), NakReason> {
    let end = request.is_disconnect();
    let has_effect = end || !change.is_empty();
    let most = if end { SESSIONS_MAX } else { 1 };
    if !end {
        change.request = request.mark();
    }
    if found.is_empty() {
        let why = "no session matches all identification attributes";
        return Err(NakReason::new(ErrorCause::SessionContextNotFound, why));
    }
    if found.len() > most {
        shared.metrics.hit(Limit::CoaSessions);
        let why = format!("the number of matching sessions exceeds the limit of {most}");
        let cause = ErrorCause::MultipleSessionSelectionUnsupported;
        return Err(NakReason::new(cause, why));
    }
    if !end && found.iter().any(|(_, row)| row.is_ethernet()) {
        let why = "the session is an Ethernet pseudowire, whose rates only its [[pseudowire]] section sets";
        return Err(NakReason::new(ErrorCause::UnsupportedService, why));
    }
    let can_apply = |row: &SessionRow| match SessionKind::of(row) {
        SessionKind::Terminated
        | SessionKind::Site(_)
        | SessionKind::Ethernet
        | SessionKind::Switched(SwitchedCallLeg::Outbound(_)) => true,
        SessionKind::Switched(SwitchedCallLeg::Inbound(_)) => relayed_avps::can_apply(&change),
    };
    if !end && !found.iter().all(|(_, row)| can_apply(row)) {
        let why =
            "the session is switched to another LNS, and only that LNS can apply rate limits and filters";
        return Err(NakReason::new(ErrorCause::UnsupportedAttribute, why));
    }
    if change.request.is_some() && found.iter().all(|(_, row)| change.is_in(row)) {
        // Another node has received the same request, and it is already applied.
        shared.metrics.count(Counter::CoaRepeated);
        return Ok((Vec::new(), change));
    }
    check_unchangeable_attributes(shared, request, &repeated, has_effect, &found)?;
    if !has_effect {
        return Ok((Vec::new(), change));
    }
    let own = quota::unthrottled(SessionRow::clone(&found[0].1)).grant.service;
    replaced.keep_rest(&mut change, &own, &shared.engine.subscribers.policies.load())?;
    Ok((found, change))
}

/// Rejects a request whose unchangeable attributes differ from those of a session.
fn check_unchangeable_attributes(
    shared: &NodeHandles,
    request: &Request,
    repeated: &[ClassifiedAttribute<'_>],
    has_effect: bool,
    found: &[MatchedSession],
) -> Result<(), NakReason> {
    let (packet, config) = (request.packet(), shared.config.load());
    let check = |(ids, row): &MatchedSession| {
        let space = config.space(shared.directory.vrfs().id(*ids)).unwrap_or(config.default_space());
        immutable_attributes::check(&packet, repeated, has_effect, row, space)
    };
    let Some(finding) = found.iter().find_map(check) else {
        return Ok(());
    };
    let refusal = NakReason::new(ErrorCause::UnsupportedAttribute, finding.to_string());
    report_attribute_findings(shared, request, &[finding]);
    Err(refusal)
}
