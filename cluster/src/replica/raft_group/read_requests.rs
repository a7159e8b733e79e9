//! Batches and repeats the requests for the cluster's commit index (Raft's ReadIndex).
//!
//! Each request has a new number, even a repeated one. The leader could otherwise take late heartbeat responses for
//! the confirmation of a later request.

use raft::ReadState;

use crate::replica::ReplicaConfig;

/// An unanswered request is repeated after this many ticks.
const RETRY_TICKS: u32 = 5;

#[derive(Debug)]
pub(super) struct ReadRequests {
    /// Distinguishes these requests from those of other nodes and of earlier processes.
    prefix: Vec<u8>,
    /// The numbers of the newest request that a read needs, that was sent, and that was answered.
    wanted: u64,
    sent: u64,
    answered: u64,
    /// The commit index in the newest answer.
    index: u64,
    /// The commit index in the first answer, which a starting process must reach.
    pub(super) first_index: Option<u64>,
    ticks: u32,
}

impl ReadRequests {
    /// The first request is due at once.
    pub(super) fn new(config: &ReplicaConfig) -> Self {
        let prefix = [config.node_id.get().to_be_bytes(), config.boot.to_be_bytes()].concat();
        Self { prefix, wanted: 1, sent: 0, answered: 0, index: 0, first_index: None, ticks: 0 }
    }

    /// Returns the number of the next request. One that is already in flight may miss the latest commits.
    pub(super) fn begin(&mut self) -> u64 {
        self.wanted = self.sent + 1;
        self.wanted
    }

    pub(super) fn index(&self, request: u64) -> Option<u64> {
        (self.answered >= request).then_some(self.index)
    }

    pub(super) fn tick(&mut self) {
        self.ticks = self.ticks.saturating_add(1);
    }

    /// Returns the context of the request to send now, if one is due.
    pub(super) fn poll_request(&mut self) -> Option<Vec<u8>> {
        let is_in_flight = self.answered < self.sent && self.ticks < RETRY_TICKS;
        (self.answered < self.wanted && !is_in_flight).then(|| {
            (self.sent, self.ticks) = (self.sent + 1, 0);
            [&self.prefix[..], &self.sent.to_be_bytes()].concat()
        })
    }

    pub(super) fn handle_answer(&mut self, answer: &ReadState) {
        let number = answer.request_ctx.strip_prefix(&self.prefix[..]).and_then(|rest| rest.try_into().ok());
        if let Some(number) = number.map(u64::from_be_bytes).filter(|number| *number > self.answered) {
            (self.answered, self.index) = (number, answer.index);
            self.first_index.get_or_insert(answer.index);
        }
    }
}
