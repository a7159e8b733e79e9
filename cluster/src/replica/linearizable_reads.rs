//! Lets any member wait until its table has every change that the cluster has committed (ReadIndex, Raft thesis
//! §6.4). A lease does not show that, because a member keeps its lease while it lags.

use super::Replica;

/// A read that waits for the local table to catch up. It needs no cleanup.
#[derive(Clone, Copy, Debug)]
pub struct PendingRead {
    request: u64,
    /// Fixed at the first answer. A lagging member would never reach the index of the latest one.
    index: Option<u64>,
}

impl Replica {
    /// Begins a read. Concurrent reads share one request to the leader, and none writes to the log.
    pub fn begin_read(&mut self) -> PendingRead {
        PendingRead { request: self.consensus.begin_read(), index: None }
    }

    /// Returns whether every entry that was committed before the read began has been applied, and its outputs
    /// have been polled. This needs a quorum.
    pub fn poll_read(&self, read: &mut PendingRead) -> bool {
        read.index = read.index.or_else(|| self.consensus.read_index(read.request));
        read.index.is_some_and(|index| self.delivered_index() >= index)
    }

    /// Returns an index up to which all outputs have been polled.
    pub(super) fn delivered_index(&self) -> u64 {
        if self.outputs.is_empty() { self.table.applied() } else { self.delivered }
    }
}
