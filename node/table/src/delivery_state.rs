//! The state that the task that delivers accounting records shares with other tasks and threads.

use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use holdfast_aaa::accounting::sender::{DeliveryNotice, UnansweredRecords};
use parking_lot::{Mutex, MutexGuard};

/// Maximum notices per queue. The delivery task empties the queues four times per second or more.
const NOTICES_MAX: usize = 262_144;

/// The inputs for the delivery task, and the records that it cannot deliver.
#[derive(Debug, Default)]
pub struct SharedDeliveryState(Mutex<DeliveryState>);

#[derive(Debug, Default)]
pub struct DeliveryState {
    /// Notices from this node, and from the other members.
    pub own: NoticeQueue,
    pub received: NoticeQueue,
    /// The node is shutting down, and waits for its last Stops.
    pub is_flushing: bool,
    pub unanswered: Vec<UnansweredRecords>,
    pub unanswered_at: Duration,
    pub stalled_groups: Vec<Arc<str>>,
    pub files: Vec<PathBuf>,
}

#[derive(Debug, Default)]
pub struct NoticeQueue {
    pub notices: Vec<DeliveryNotice>,
    pub dropped: u64,
}

impl SharedDeliveryState {
    /// This node's unanswered records, per server group.
    pub fn unanswered_records(&self) -> Vec<UnansweredRecords> {
        self.lock().unanswered.clone()
    }

    /// The unresponsive server groups for which this node has records.
    pub fn stalled_groups(&self) -> Vec<Arc<str>> {
        self.lock().stalled_groups.clone()
    }

    /// This node's files of undelivered records.
    pub fn files(&self) -> Vec<PathBuf> {
        self.lock().files.clone()
    }

    pub fn lock(&self) -> MutexGuard<'_, DeliveryState> {
        self.0.lock()
    }
}

impl NoticeQueue {
    pub fn push(&mut self, notice: DeliveryNotice) {
        match self.notices.len() < NOTICES_MAX {
            true => self.notices.push(notice),
            false => self.dropped += 1,
        }
    }
}
