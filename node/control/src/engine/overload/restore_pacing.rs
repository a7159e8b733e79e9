//! Paces the restore of tunnels after a failover.
//!
//! Restoring a tunnel reads the rows of all its sessions. With 100,000 sessions, the last tunnel would leave
//! its LAC without an answer for seconds. So only some tunnels are restored in each turn, and a tunnel that
//! gets a message is restored immediately.

use std::collections::BTreeMap;

use holdfast_protocol::TunnelId;
use holdfast_table::messages::TunnelSnapshot;

/// The restore budget for one turn of 10 ms, in sessions. Tunnels that get a message are exempt.
const SESSIONS_PER_TURN: usize = 512;

/// The tunnels of a shard that are waiting to be restored.
#[derive(Debug, Default)]
pub(in crate::engine) struct RestoreQueue {
    waiting: BTreeMap<TunnelId, Box<TunnelSnapshot>>,
    sessions_in_turn: usize,
}

impl RestoreQueue {
    /// Queues a tunnel, or returns it if it must be restored now. A new tunnel has no sessions and never
    /// waits.
    pub(in crate::engine) fn offer(
        &mut self,
        id: TunnelId,
        image: Box<TunnelSnapshot>,
    ) -> Option<Box<TunnelSnapshot>> {
        if self.sessions_in_turn >= SESSIONS_PER_TURN && !image.sessions.is_empty() {
            return self.waiting.insert(id, image).and(None);
        }
        self.sessions_in_turn += image.sessions.len();
        Some(image)
    }

    /// Removes and returns a queued tunnel.
    pub(in crate::engine) fn take(&mut self, id: TunnelId) -> Option<Box<TunnelSnapshot>> {
        self.waiting.remove(&id)
    }

    pub(in crate::engine) fn is_waiting(&self, id: TunnelId) -> bool {
        self.waiting.contains_key(&id)
    }

    pub(in crate::engine) fn has_waiting(&self) -> bool {
        !self.waiting.is_empty()
    }

    /// Begins a turn, and returns the tunnels that are restored in it.
    pub(in crate::engine) fn take_due(&mut self) -> Vec<(TunnelId, Box<TunnelSnapshot>)> {
        self.sessions_in_turn = 0;
        let mut due = Vec::new();
        while self.sessions_in_turn < SESSIONS_PER_TURN
            && let Some((id, image)) = self.waiting.pop_first()
        {
            self.sessions_in_turn += image.sessions.len();
            due.push((id, image));
        }
        due
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use holdfast_cluster::Generation;

    use super::*;

    #[test]
    fn large_failover_is_restored_in_batches_and_delays_no_new_tunnel() {
        let (mut queue, id) = (RestoreQueue::default(), |id| TunnelId::new(id).expect("nonzero ID"));
        let half = SESSIONS_PER_TURN / 2;
        let at_once = [(1, half), (2, half), (3, 9 * half), (4, 1), (5, 0), (6, 1), (7, half)].map(
            |(number, sessions)| {
                let image = TunnelSnapshot {
                    row: Arc::default(),
                    sessions: vec![Arc::default(); sessions],
                    generation: Generation::new(1),
                    resting: Vec::new(),
                    replaced: Vec::new(),
                };
                queue.offer(id(number), Box::new(image)).is_some()
            },
        );
        assert_eq!(at_once, [true, true, false, false, true, false, false]);
        assert!(queue.take(id(6)).is_some());
        let turns = [(); 2].map(|()| Vec::from_iter(queue.take_due().iter().map(|(id, _)| id.get())));
        assert_eq!(turns, [vec![3], vec![4, 7]]);
        assert!(!queue.has_waiting());
    }
}
