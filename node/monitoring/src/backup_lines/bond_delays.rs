//! Compares the delays of bonded lines, so that a bond with unequal delays spreads whole flows.
//!
//! Only one member probes a line, so it sends the round-trip times to the others. The owner of each line stores the
//! result, which all nodes then follow.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use holdfast_cluster::NodeId;
use holdfast_cluster::limits::SESSIONS_MAX;
use holdfast_control::actors::context::NodeHandles;
use holdfast_dataplane::bond::BondMode;
use holdfast_lns::bonding::are_delays_unequal;
use holdfast_lns::rows::multi_line::configured_bond;
use holdfast_members::topics::{Topic, TopicHandler};
use holdfast_protocol::{SessionId, SessionIds, TunnelId};
use holdfast_table::messages::TunnelCommand;
use holdfast_telemetry::metrics::Counter;
use parking_lot::Mutex;

use super::watch_list::WatchList;

/// A tunnel ID, a session ID, and a round-trip time in milliseconds.
type Record = [u8; 5];
/// A message with this many records fits into one frame.
const RECORDS_PER_MESSAGE: usize = 12_000;

/// The round-trip times that the members have measured in this round.
#[derive(Debug, Default)]
pub(crate) struct BondDelays(Mutex<Vec<Record>>);

impl BondDelays {
    pub(super) fn listen(node: &NodeHandles) -> Arc<Self> {
        let delays = Arc::<Self>::default();
        if let Some(members) = &node.members {
            members.topics().listen(Topic::BondDelays, delays.clone());
        }
        delays
    }

    /// Sends this node's new round-trip times to all members.
    pub(super) fn report(&self, node: &NodeHandles, list: &WatchList) {
        let records = Vec::from_iter(list.lines.iter().filter_map(|((tunnel, session), line)| {
            let ([a, b], [c, d]) = (tunnel.get().to_be_bytes(), session.get().to_be_bytes());
            Some([a, b, c, d, line.take_round_trip_ms()?])
        }));
        for part in records.chunks(RECORDS_PER_MESSAGE).map(<[Record]>::as_flattened) {
            self.handle(node.table.published().me(), part);
            if let Some(members) = &node.members {
                members.peers().broadcast(&Topic::BondDelays.encode(part));
            }
        }
    }

    /// Has this node's lines marked as needed.
    pub(crate) fn end_round(&self, node: &NodeHandles, list: &mut WatchList) {
        let records = std::mem::take(&mut *self.0.lock());
        for [a, b, c, d, round_trip_ms] in records {
            let ids =
                TunnelId::new(u16::from_be_bytes([a, b])).zip(SessionId::new(u16::from_be_bytes([c, d])));
            if let Some(line) = ids.and_then(|ids| list.lines.get_mut(&ids)) {
                line.delay.add(round_trip_ms);
            }
        }
        let mut marks = BTreeMap::<_, Vec<_>>::new();
        for (ids, line) in &list.lines {
            if line.is_bonded
                && node.table.published().owns(ids.0)
                && let Some(is_unequal) = new_mark(node, list, *ids)
            {
                marks.entry((ids.0, is_unequal)).or_default().push(ids.1);
            }
        }
        for ((tunnel, is_unequal), sessions) in marks {
            node.metrics.add(Counter::BondModeChanges, sessions.len() as u64);
            node.engine.command_tunnel(tunnel, TunnelCommand::MarkDelays(sessions, is_unequal));
        }
    }
}

/// Whether the delays of a line's bond are unequal, if the line's mark says otherwise.
fn new_mark(node: &NodeHandles, list: &WatchList, ids: SessionIds) -> Option<bool> {
    let index = node.directory.customer_lines();
    let row = &index.get(ids)?.row;
    configured_bond(row.grant.multi_line.as_deref()?).filter(|mode| *mode == BondMode::Packets)?;
    let equals = BTreeSet::from_iter(index.equals_of(ids));
    let bonded = equals.iter().filter_map(|ids| list.lines.get(ids)).filter(|line| line.is_bonded);
    let round_trips = Vec::from_iter(bonded.map(|line| line.delay.round_trip_ms()));
    // A line that has just joined is the first line, so it takes the mode of the others until it is measured.
    let is_marked = |ids: &SessionIds| index.get(*ids).is_some_and(|line| line.row.marks.has_unequal_delays);
    let inherits = list.lines.get(&ids)?.delay.round_trip_ms().is_none() && equals.iter().any(is_marked);
    Some(are_delays_unequal(&round_trips, row.marks.has_unequal_delays || inherits))
        .filter(|new| *new != row.marks.has_unequal_delays)
}

impl TopicHandler for BondDelays {
    fn handle(&self, _: NodeId, message: &[u8]) -> Option<()> {
        let (new, rest) = message.as_chunks();
        let mut records = self.0.lock();
        // Only the records of several rounds can be more.
        if records.len() < SESSIONS_MAX {
            records.extend_from_slice(new);
        }
        rest.is_empty().then_some(())
    }
}
