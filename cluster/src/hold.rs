//! Queue for control messages that are relayed between nodes but cannot be delivered yet during a failover.
//!
//! Nodes own tunnels in groups, and a group's epoch counts its changes of owner. A message waits if its
//! group's owner is dead, or if it carries an epoch that this node has not applied yet. The queue keeps the
//! arrival order within each tunnel. Items that overflow or expire are returned to the caller, which counts
//! them. The queue is independent of the item type and of group ownership.

#[cfg(test)]
mod tests;

use std::collections::BTreeMap;
use std::ops::RangeInclusive;
use std::time::Duration;

use holdfast_protocol::{Group, TunnelId};

use crate::ids::Epoch;
use crate::limits::{HELD_MAX, HELD_MS, HELD_PER_TUNNEL_MAX};

/// The queue is full. Contains the rejected item, for the caller to drop and count.
#[derive(Debug, PartialEq, Eq)]
pub struct Overflow<T>(pub T);

/// Holds items until their tunnel's group reaches a given epoch. The limits are [`HELD_PER_TUNNEL_MAX`] items
/// per tunnel, [`HELD_MAX`] in total, and [`HELD_MS`] per item.
#[derive(Debug)]
pub struct HoldQueue<T> {
    /// Sorted by tunnel ID and then by arrival, so the items of a tunnel or group form one range.
    items: BTreeMap<HoldQueueKey, HeldItem<T>>,
    /// Keyed by arrival number. All items have the same timeout, so this is also deadline order.
    deadlines: BTreeMap<u64, (Duration, TunnelId)>,
    arrivals: u64,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
struct HoldQueueKey {
    /// A `u16` instead of a `TunnelId`, so that the range of group 0 can start at 0.
    tunnel: u16,
    arrival: u64,
}

#[derive(Debug)]
struct HeldItem<T> {
    tunnel: TunnelId,
    epoch: Epoch,
    item: T,
}

impl<T> Default for HoldQueue<T> {
    fn default() -> Self {
        Self { items: BTreeMap::new(), deadlines: BTreeMap::new(), arrivals: 0 }
    }
}

impl<T> HoldQueue<T> {
    /// Holds an item until its group reaches `epoch`. Pass the next epoch if the owner is dead, or the epoch
    /// in the relayed message if that is ahead of the local table.
    ///
    /// # Errors
    /// The limit for the tunnel or for the whole queue is reached.
    pub fn hold(
        &mut self,
        now: Duration,
        tunnel: TunnelId,
        epoch: Epoch,
        item: T,
    ) -> Result<(), Overflow<T>> {
        let of_tunnel = self.items.range(key_range(tunnel.get(), tunnel.get())).count();
        if of_tunnel >= HELD_PER_TUNNEL_MAX || self.items.len() >= HELD_MAX {
            return Err(Overflow(item));
        }
        let arrival = self.arrivals;
        self.arrivals += 1;
        let key = HoldQueueKey { tunnel: tunnel.get(), arrival };
        self.items.insert(key, HeldItem { tunnel, epoch, item });
        let deadline = now + Duration::from_millis(HELD_MS);
        self.deadlines.insert(arrival, (deadline, tunnel));
        Ok(())
    }

    /// Removes and returns the group's items that wait for `epoch` or an earlier one, sorted by tunnel and
    /// then by arrival. Items that wait for a later epoch stay queued.
    pub fn release(&mut self, group: Group, epoch: Epoch) -> Vec<(TunnelId, T)> {
        let first = u16::from(group.get()) << 8;
        let due: Vec<HoldQueueKey> = self
            .items
            .range(key_range(first, first | 0xff))
            .filter(|(_, held)| held.epoch <= epoch)
            .map(|(key, _)| *key)
            .collect();
        due.into_iter().filter_map(|key| self.take(key)).collect()
    }

    /// Removes and returns the expired items, oldest first.
    pub fn expire(&mut self, now: Duration) -> Vec<(TunnelId, T)> {
        let due: Vec<HoldQueueKey> = self
            .deadlines
            .iter()
            .take_while(|(_, (deadline, _))| *deadline <= now)
            .map(|(arrival, (_, tunnel))| HoldQueueKey { tunnel: tunnel.get(), arrival: *arrival })
            .collect();
        due.into_iter().filter_map(|key| self.take(key)).collect()
    }

    /// Returns the time at which to call [`Self::expire`] next.
    pub fn poll_timeout(&self) -> Option<Duration> {
        self.deadlines.values().next().map(|(deadline, _)| *deadline)
    }

    /// Returns the number of queued items.
    pub fn len(&self) -> usize {
        self.items.len()
    }

    /// Returns whether the queue is empty.
    pub fn is_empty(&self) -> bool {
        self.items.is_empty()
    }

    fn take(&mut self, key: HoldQueueKey) -> Option<(TunnelId, T)> {
        self.deadlines.remove(&key.arrival);
        self.items.remove(&key).map(|held| (held.tunnel, held.item))
    }
}

/// Returns the key range that covers all items of the tunnels `first..=last`.
fn key_range(first: u16, last: u16) -> RangeInclusive<HoldQueueKey> {
    let from = HoldQueueKey { tunnel: first, arrival: 0 };
    let to = HoldQueueKey { tunnel: last, arrival: u64::MAX };
    from..=to
}
