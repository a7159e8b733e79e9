//! Passes the replies of other members to the requests that wait for them.

use std::collections::HashMap;

use parking_lot::Mutex;
use tokio::sync::mpsc::{self, error::TrySendError};

/// The open requests by their IDs. A request ends when its receiver is dropped.
#[derive(Debug)]
pub struct PendingReplies<T>(Mutex<HashMap<u64, mpsc::Sender<T>>>);

impl<T> Default for PendingReplies<T> {
    fn default() -> Self {
        Self(Mutex::default())
    }
}

impl<T> PendingReplies<T> {
    /// Registers a request, for which up to `capacity` replies can queue.
    pub fn expect(&self, id: u64, capacity: usize) -> mpsc::Receiver<T> {
        let ((sender, replies), mut open) = (mpsc::channel(capacity), self.0.lock());
        open.retain(|_, sender| !sender.is_closed());
        open.insert(id, sender);
        replies
    }

    /// Returns `false` if the request's queue is full. A late reply is ignored.
    pub fn deliver(&self, id: u64, reply: T) -> bool {
        !matches!(
            self.0.lock().get(&id).map(|sender| sender.try_send(reply)),
            Some(Err(TrySendError::Full(_)))
        )
    }
}
