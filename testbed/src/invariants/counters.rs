//! Invariant: the traffic counters that a node reports for a session never decrease, across restarts and
//! changes of owner.
//!
//! Each node is checked separately, because nodes differ by the reports that are still in transit. A node
//! discards a session's counters when the session ends. If it then replays its log from an earlier point, it
//! shows only what it has received since.

use std::collections::BTreeMap;

use holdfast_cluster::Effect;

use super::Invariant;
use crate::sim::{ObservedEvent, World};

#[derive(Debug, Default)]
pub(super) struct MonotonicCountersInvariant {
    /// The last reported bytes, by node and Acct-Session-Id.
    shown: BTreeMap<(u64, String), u64>,
}

impl Invariant for MonotonicCountersInvariant {
    const NAME: &'static str = "counters";

    fn check(&mut self, _: &World, event: &ObservedEvent) -> Result<(), String> {
        if let ObservedEvent::Effect { node, effect: Effect::SessionRemoved { row, .. } } = event {
            self.shown.remove(&(*node, row.acct_session_id.clone()));
        }
        let ObservedEvent::Counted { node, id, octets } = event else {
            return Ok(());
        };
        let before = self.shown.insert((*node, id.clone()), *octets);
        match before.filter(|before| before > octets) {
            None => Ok(()),
            Some(before) => {
                Err(format!("node {node} shows {octets} bytes for session {id}, and has shown {before}"))
            }
        }
    }
}
