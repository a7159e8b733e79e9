//! Deduplicates rejected tunnels and calls before they are recorded, and passes the reason to the affected
//! pseudowires.

use std::collections::HashSet;
use std::hash::BuildHasher;
use std::sync::Arc;

use holdfast_api::support::disconnect_reasons::is_overload;
use holdfast_config::{Config, PseudowireConfig, Signalling};
use holdfast_lns::reason;
use holdfast_lns::rows::ethernet;
use holdfast_table::indexes::pseudowires::PseudowireIndex;

use super::CallRecord;

/// The same refusal is recorded once in this period.
const PERIOD_MS: u64 = 60_000;
/// The maximum number of refusals per period that are distinguished by access line and text. Further refusals
/// are recorded once per LAC and cause.
const DETAILED_MAX: usize = 4_096;
/// The maximum number of LAC and cause pairs to remember. At this limit, the set is cleared.
const LACS_MAX: usize = 4_096;

/// Hashes of the refusals that were recorded in this period.
#[derive(Debug, Default)]
pub(crate) struct RecentRefusals {
    since_ms: u64,
    detailed: HashSet<u64>,
    lacs: HashSet<u64>,
}

impl RecentRefusals {
    /// Whether the refusal is to be recorded.
    pub(super) fn is_new(&mut self, now_ms: u64, record: &CallRecord) -> bool {
        if now_ms.abs_diff(self.since_ms) >= PERIOD_MS {
            *self = Self { since_ms: now_ms, ..Self::default() };
        }
        if self.lacs.len() >= LACS_MAX {
            self.lacs.clear();
        }
        let is_tunnel = record.is_lac_turned_away();
        let lac = self.lacs.hasher().hash_one((&record.lac_address, record.why, is_tunnel));
        let line = (&record.calling_number, &record.circuit_id, &record.remote_id);
        let call = self.lacs.hasher().hash_one((lac, line, &record.user, &record.detail));
        // A mass redial leaves room for the refusals with other causes.
        let most = if is_overload(record.why(), &record.detail) { DETAILED_MAX / 2 } else { DETAILED_MAX };
        // Anyone can send an SCCRQ, so refused tunnels must not use up the limit for calls.
        let is_new_call = !is_tunnel && self.detailed.len() < most && self.detailed.insert(call);
        self.lacs.insert(lac) || is_new_call
    }
}

/// Stores the reason for the refusal in the status of each pseudowire that waits for a call from the refused
/// peer.
pub(crate) fn explain_pseudowires(config: &Config, index: &PseudowireIndex, record: &CallRecord) {
    let name = record.user.strip_prefix(ethernet::PREFIX.as_bytes());
    let Some(peer) = record.lac_address().filter(|_| name.is_some() || record.is_lac_turned_away()) else {
        return;
    };
    let reason = Arc::new(reason::of(record.why(), &record.detail));
    let waiting = config.pseudowires.iter().filter(|wire| wire.signalling == Signalling::Answer);
    if let Some(wire) = config.pseudowires.iter().find(|wire| name == Some(wire.name.as_bytes())) {
        return index.note_refused(&wire.name, reason, true);
    }
    let matched = config.lac(&record.lac, peer).filter(|_| !record.lac.is_empty());
    let is_of_peer = |wire: &&PseudowireConfig| match (wire.peer, matched) {
        (Some(configured), _) => configured == peer,
        (None, Some(lac)) => wire.is_for(&lac.name, peer),
        // The host name is wrong, or could not be read.
        (None, None) => {
            let lac = wire.lac.as_ref().and_then(|name| config.lac_named(name));
            lac.is_some_and(|lac| !lac.addresses.is_empty() && lac.matches_address(peer))
        }
    };
    for wire in waiting.filter(is_of_peer) {
        index.note_refused(&wire.name, reason.clone(), name.is_none());
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn refusals_are_recorded_once_per_caller_and_period_up_to_a_limit() {
        let mut recent = RecentRefusals::default();
        let call =
            |line: usize| CallRecord { calling_number: line.to_string().into(), ..CallRecord::default() };
        for (now_ms, expected) in [(0, DETAILED_MAX), (PERIOD_MS - 1, 0), (PERIOD_MS, DETAILED_MAX)] {
            let recorded = (0..4 * DETAILED_MAX).filter(|number| recent.is_new(now_ms, &call(number / 2)));
            assert_eq!(recorded.count(), expected);
        }
    }
}
