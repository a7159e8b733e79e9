//! The new tunnels that have received a copy of their SCCRQ after the SCCCN, at any member.
//!
//! The first such copy may be a duplicate from the network, but the second means that the LAC has restarted. The
//! members tell each other, because the LAC would otherwise lose one copy at every member that it reaches.

use std::collections::BTreeMap;
use std::time::Duration;

use holdfast_cluster::NodeId;
use holdfast_protocol::TunnelId;
use parking_lot::Mutex;

use holdfast_members::topics::{Topic, TopicHandler};

/// No network still delivers an SCCRQ of an established tunnel that is this old, in milliseconds.
const DUPLICATE_AGE_MAX_MS: u64 = 15_000;
/// A LAC retransmits after a second. Reports are repeated, because a member may connect in between.
const REPORT_INTERVAL: Duration = Duration::from_millis(250);
/// The tunnel's ID and creation time.
const ENTRY_BYTES: usize = 10;
const ENTRIES_PER_MESSAGE: usize = 1_000;

#[derive(Debug, Default)]
pub struct LateSccrqs(Mutex<State>);

#[derive(Debug, Default)]
struct State {
    created_ms: BTreeMap<TunnelId, u64>,
    report_at: Duration,
}

impl LateSccrqs {
    /// Records a copy, and returns whether it can be a duplicate. The times are those of the table's clock.
    pub fn note(&self, tunnel: TunnelId, created_ms: u64, now_ms: u64) -> bool {
        is_new(created_ms, now_ms) && self.0.lock().created_ms.insert(tunnel, created_ms) != Some(created_ms)
    }

    /// When a report is due, forgets the old tunnels, and returns the others as messages for the members.
    pub fn report(&self, now: Duration, now_ms: u64) -> Vec<Vec<u8>> {
        let mut state = self.0.lock();
        if state.created_ms.is_empty() || now < state.report_at {
            return Vec::new();
        }
        state.report_at = now + REPORT_INTERVAL;
        state.created_ms.retain(|_, created_ms| is_new(*created_ms, now_ms));
        let mut octets = Vec::new();
        for (tunnel, created_ms) in &state.created_ms {
            octets.extend(tunnel.get().to_be_bytes());
            octets.extend(created_ms.to_be_bytes());
        }
        octets.chunks(ENTRIES_PER_MESSAGE * ENTRY_BYTES).map(|part| Topic::LateSccrq.encode(part)).collect()
    }
}

fn is_new(created_ms: u64, now_ms: u64) -> bool {
    now_ms.saturating_sub(created_ms) < DUPLICATE_AGE_MAX_MS
}

impl TopicHandler for LateSccrqs {
    fn handle(&self, _: NodeId, message: &[u8]) -> Option<()> {
        let mut state = self.0.lock();
        for &[high, low, created_ms @ ..] in message.as_chunks::<ENTRY_BYTES>().0 {
            let known = state.created_ms.entry(TunnelId::new(u16::from_be_bytes([high, low]))?).or_default();
            *known = u64::from_be_bytes(created_ms).max(*known);
        }
        message.len().is_multiple_of(ENTRY_BYTES).then_some(())
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use super::*;
    use holdfast_members::topics::TopicListeners;

    #[test]
    fn member_that_connects_later_learns_of_the_first_copy_while_the_tunnel_is_new() {
        let (first, late) = (LateSccrqs::default(), Arc::<LateSccrqs>::default());
        let (tunnel, listeners) = (TunnelId::new(7).expect("not zero"), TopicListeners::default());
        listeners.listen(Topic::LateSccrq, late.clone());
        assert!(first.note(tunnel, 1_000, 2_000));
        assert_eq!([0, 1].map(|_| first.report(Duration::ZERO, 2_000).len()), [1, 0]);
        for message in first.report(REPORT_INTERVAL, 2_000) {
            listeners.take(NodeId::new(1), &message);
        }
        assert!(!late.note(tunnel, 1_000, 3_000));
        assert!(late.note(tunnel, 90_000, 90_000), "another tunnel with this ID");
        assert!(first.report(2 * REPORT_INTERVAL, 1_000 + DUPLICATE_AGE_MAX_MS).is_empty());
    }
}
