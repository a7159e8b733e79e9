//! Applies a long series of updates on a second thread. Filling the fast path's maps takes about as long as
//! deriving the updates, so a large table loads in half the time.

use std::cell::RefCell;
use std::sync::mpsc::{SyncSender, sync_channel};
use std::thread::JoinHandle;

/// Updates per message. Waking the thread for each would cost more than it saves.
const BATCH: usize = 256;
/// Maximum queued batches. The sender blocks at the limit.
const WAITING_MAX: usize = 64;

/// Passes updates in batches to a worker thread.
#[derive(Debug)]
pub(super) struct BulkLoader<T> {
    batch: RefCell<Vec<T>>,
    batches: SyncSender<Vec<T>>,
    thread: JoinHandle<()>,
}

impl<T: Send + 'static> BulkLoader<T> {
    pub(super) fn start(apply: impl FnMut(T) + Send + 'static) -> std::io::Result<Self> {
        let (batches, waiting) = sync_channel(WAITING_MAX);
        let run = move || waiting.into_iter().flatten().for_each(apply);
        let thread = std::thread::Builder::new().name("loader".into()).spawn(run)?;
        Ok(Self { batch: RefCell::default(), batches, thread })
    }

    pub(super) fn push(&self, update: T) {
        self.batch.borrow_mut().push(update);
        if self.batch.borrow().len() >= BATCH {
            self.flush();
        }
    }

    /// Returns when all updates are applied.
    pub(super) fn finish(self) {
        self.flush();
        drop(self.batches);
        self.thread.join().unwrap_or_else(|panic| std::panic::resume_unwind(panic));
    }

    fn flush(&self) {
        // It fails only after a panic of the thread, which `finish` passes on.
        let _ = self.batches.send(self.batch.take());
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn loader_applies_all_updates_in_order_before_it_finishes() {
        let (sender, applied) = std::sync::mpsc::channel();
        let loader = BulkLoader::start(move |update| _ = sender.send(update)).expect("a thread");
        let updates = 0..2 * WAITING_MAX * BATCH + 7;
        updates.clone().for_each(|update| loader.push(update));
        loader.finish();
        assert!(applied.try_iter().eq(updates));
    }
}
