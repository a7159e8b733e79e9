//! The state that the task that delivers accounting records shares with other tasks and threads.

use std::time::Duration;

use holdfast_aaa::accounting::sender::{DeliveryNotice, UnansweredRecords};
use parking_lot::{Mutex, MutexGuard};

/// Maximum notices per queue. The delivery task empties the queues four times per second or more.
const NOTICES_MAX: usize = 262_144;

/// The inputs for the delivery task, and the records that it cannot deliver.
#[derive(Debug, Default)]
pub struct SharedDeliveryState(Mutex<DeliveryState>);

#[derive(Debug, Default)]
pub(crate) struct DeliveryState {
    /// Notices from this node, and from the other members.
    pub own: NoticeQueue,
    pub received: NoticeQueue,
    /// The node is shutting down, and waits for its last Stops.
    pub is_flushing: bool,
    pub unanswered: Vec<UnansweredRecords>,
    pub unanswered_at: Duration,
}

#[derive(Debug, Default)]
pub(crate) struct NoticeQueue {
    pub notices: Vec<DeliveryNotice>,
    pub dropped: u64,
}

impl SharedDeliveryState {
    /// This node's unanswered records, per server group.
    pub fn unanswered_records(&self) -> Vec<UnansweredRecords> {
        self.lock().unanswered.clone()
    }

    pub(crate) fn lock(&self) -> MutexGuard<'_, DeliveryState> {
        self.0.lock()
    }
}

impl NoticeQueue {
    pub(crate) fn push(&mut self, notice: DeliveryNotice) {
        match self.notices.len() < NOTICES_MAX {
            true => self.notices.push(notice),
            false => self.dropped += 1,
        }
    }
}
