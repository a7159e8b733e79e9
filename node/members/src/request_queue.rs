//! Queues the requests of other members for the one task that handles them.

use parking_lot::Mutex;
use tokio::sync::mpsc;

#[derive(Debug)]
pub struct RequestQueue<T, const CAPACITY: usize>(mpsc::Sender<T>, Mutex<Option<mpsc::Receiver<T>>>);

impl<T, const CAPACITY: usize> Default for RequestQueue<T, CAPACITY> {
    fn default() -> Self {
        let (sender, receiver) = mpsc::channel(CAPACITY);
        Self(sender, Mutex::new(Some(receiver)))
    }
}

impl<T, const CAPACITY: usize> RequestQueue<T, CAPACITY> {
    /// Returns `false` if the queue is full.
    pub fn push(&self, request: T) -> bool {
        self.0.try_send(request).is_ok()
    }

    /// Only the first call returns the receiver.
    pub fn take_receiver(&self) -> Option<mpsc::Receiver<T>> {
        self.1.lock().take()
    }
}
