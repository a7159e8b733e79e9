//! Spreads new tunnels over the packet threads (shards).

use holdfast_protocol::TunnelId;
use parking_lot::MutexGuard;

use super::TunnelSessionIndex;

/// A new tunnel's ID, and its slot: its place in a shard's count of tunnels. Dropping the reservation
/// releases both.
#[derive(Debug)]
pub struct TunnelReservation<'a> {
    directory: &'a TunnelSessionIndex,
    shard: usize,
    drawn: Option<TunnelId>,
    kept: bool,
}

impl TunnelReservation<'_> {
    pub fn shard(&self) -> usize {
        self.shard
    }

    /// The number of all shards.
    pub fn shards(&self) -> usize {
        self.directory.loads().len()
    }

    /// Reserves `id` for the tunnel. Returns `false` if the ID is not free.
    pub fn draw(&mut self, id: TunnelId, now_ms: u64) -> bool {
        let free = self.directory.ids.take(id, now_ms);
        if free {
            self.drawn = Some(id);
        }
        free
    }

    /// Keeps the reservation, once the tunnel is registered under its peer's address and tunnel ID. The slot
    /// is then released when the tunnel is closed or rejected.
    pub fn keep(mut self) {
        self.kept = true;
    }
}

impl Drop for TunnelReservation<'_> {
    fn drop(&mut self) {
        if !self.kept {
            self.directory.loads()[self.shard] -= 1;
            if let Some(id) = self.drawn {
                self.directory.ids.give_back(id);
            }
        }
    }
}

impl TunnelSessionIndex {
    /// Reserves a slot on the shard with the fewest tunnels.
    pub fn place(&self) -> TunnelReservation<'_> {
        let mut load = self.loads();
        let shard = (0..load.len()).min_by_key(|shard| load[*shard]).unwrap_or(0);
        load[shard] += 1;
        TunnelReservation { directory: self, shard, drawn: None, kept: false }
    }

    pub(super) fn loads(&self) -> MutexGuard<'_, Vec<usize>> {
        self.load_of_shard.lock()
    }

    pub(super) fn release_shard_slot(&self, tunnel: TunnelId) {
        let mut load = self.loads();
        let shard = tunnel.shard(load.len());
        load[shard] = load[shard].saturating_sub(1);
    }
}
