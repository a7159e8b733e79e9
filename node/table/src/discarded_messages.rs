//! Remembers which control messages were acknowledged and discarded in a ride-through, until the tunnel's owner has
//! committed their skip. The members repeat what they know to each other, so any of them can be that owner.

use std::collections::BTreeMap;

use holdfast_cluster::NodeId;
use holdfast_cluster::records::TunnelState;
use holdfast_lns::ride_through::responder::DiscardedRange;
use holdfast_protocol::TunnelId;
use parking_lot::Mutex;

use super::indexes::directory::{TunnelIndexEntry, TunnelSessionIndex};
use holdfast_members::topics::{Topic, TopicHandler};

/// A tunnel's ID, the two ends of its range, and its creation time.
const ENTRY_BYTES: usize = 3 * 2 + 8;
/// This many entries fit a frame between members.
const ENTRIES_PER_MESSAGE: usize = 4_096;

/// At most one range for each tunnel ID, with the creation time of the tunnel that it belongs to.
#[derive(Debug, Default)]
pub struct DiscardedMessages(Mutex<BTreeMap<TunnelId, (u64, DiscardedRange)>>);

impl DiscardedMessages {
    /// Records a range, unless one is known that reaches further or belongs to a newer tunnel.
    pub fn note(&self, tunnel: TunnelId, created_ms: u64, range: DiscardedRange) {
        let mut all = self.0.lock();
        let known = all.entry(tunnel).or_insert((created_ms, range));
        if created_ms > known.0 || (created_ms == known.0 && range.ends_after(known.1)) {
            *known = (created_ms, range);
        }
    }

    pub fn is_empty(&self) -> bool {
        self.0.lock().is_empty()
    }

    /// The range that a tunnel has yet to skip.
    pub fn of(&self, directory: &TunnelSessionIndex, tunnel: TunnelId) -> Option<DiscardedRange> {
        let entry = self.0.lock().get(&tunnel).copied();
        entry.filter(|entry| is_pending(directory, tunnel, *entry)).map(|(_, range)| range)
    }

    /// Forgets the ranges that the table has passed, and returns the others as messages for the members.
    pub fn report(&self, directory: &TunnelSessionIndex) -> Vec<Vec<u8>> {
        self.0.lock().retain(|tunnel, entry| is_pending(directory, *tunnel, *entry));
        self.encode()
    }

    fn encode(&self) -> Vec<Vec<u8>> {
        let mut octets = Vec::new();
        for (tunnel, (created_ms, range)) in &*self.0.lock() {
            octets.extend([tunnel.get(), range.first, range.next].map(u16::to_be_bytes).as_flattened());
            octets.extend(created_ms.to_be_bytes());
        }
        octets.chunks(ENTRIES_PER_MESSAGE * ENTRY_BYTES).map(|part| Topic::Discarded.encode(part)).collect()
    }
}

fn is_pending(
    directory: &TunnelSessionIndex,
    tunnel: TunnelId,
    (created_ms, range): (u64, DiscardedRange),
) -> bool {
    let waits = |row: &TunnelIndexEntry| {
        row.created_ms == created_ms
            && row.state == TunnelState::Established
            && range.contains(row.progress.received)
    };
    directory.read_tunnel(tunnel, waits) == Some(true)
}

impl TopicHandler for DiscardedMessages {
    fn handle(&self, _: NodeId, message: &[u8]) -> Option<()> {
        for entry in message.as_chunks::<ENTRY_BYTES>().0 {
            let [tunnel, first, next] = [0, 2, 4].map(|at| u16::from_be_bytes([entry[at], entry[at + 1]]));
            if let Some((tunnel, created_ms)) = TunnelId::new(tunnel).zip(entry.last_chunk()) {
                self.note(tunnel, u64::from_be_bytes(*created_ms), DiscardedRange { first, next });
            }
        }
        message.len().is_multiple_of(ENTRY_BYTES).then_some(())
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use super::*;
    use holdfast_members::peers::limits::FRAME_OCTETS_MAX;
    use holdfast_members::topics::TopicListeners;

    #[test]
    fn ranges_only_move_forward_within_one_tunnel() {
        let (known, tunnel) = (DiscardedMessages::default(), TunnelId::new(7).expect("not zero"));
        let kept = [(5, 65_534), (5, 2), (5, 65_535), (4, 9), (6, 1)].map(|(created_ms, next)| {
            known.note(tunnel, created_ms, DiscardedRange { first: 65_530, next });
            known.0.lock()[&tunnel].1.next
        });
        assert_eq!(kept, [65_534, 2, 2, 2, 1]);
    }

    #[test]
    fn a_report_of_all_tunnel_ids_reaches_another_member() {
        let (survivor, other) = (DiscardedMessages::default(), Arc::<DiscardedMessages>::default());
        for tunnel in (1..=u16::MAX).filter_map(TunnelId::new) {
            survivor.note(tunnel, 1 << 40, DiscardedRange { first: 3, next: tunnel.get() });
        }
        let listeners = TopicListeners::default();
        listeners.listen(Topic::Discarded, other.clone());
        for message in survivor.encode() {
            assert!(message.len() < FRAME_OCTETS_MAX && listeners.take(NodeId::new(1), &message));
        }
        assert!(*other.0.lock() == *survivor.0.lock());
    }
}
