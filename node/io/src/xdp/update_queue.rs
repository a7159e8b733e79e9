//! A bounded queue that holds table updates, in order, until the fast path is ready for them. After that, updates pass
//! straight through.

use parking_lot::{Condvar, Mutex, MutexGuard};

/// Maximum queue length. Beyond it, the producer blocks.
const WAITING_MAX: usize = 262_144;

/// A queue that buffers items until it is released.
#[derive(Debug)]
pub(crate) struct UpdateQueue<T> {
    /// The queued items, or `None` after the release.
    waiting: Mutex<Option<Vec<T>>>,
    not_full: Condvar,
}

impl<T> UpdateQueue<T> {
    /// Creates a backlog that queues all items.
    pub(super) fn new() -> Self {
        Self { waiting: Mutex::new(Some(Vec::new())), not_full: Condvar::new() }
    }

    /// Queues `item`, or returns it if the backlog has been released.
    pub(super) fn enqueue(&self, item: T) -> Option<T> {
        let is_full = |waiting: &mut Option<Vec<T>>| {
            waiting.as_ref().is_some_and(|waiting| waiting.len() >= WAITING_MAX)
        };
        let mut waited = self.lock();
        self.not_full.wait_while(&mut waited, is_full);
        match &mut *waited {
            Some(waiting) => {
                waiting.push(item);
                None
            }
            None => Some(item),
        }
    }

    /// Passes all queued items to `take`, including those that arrive meanwhile. Later items are not queued.
    pub(super) fn release(&self, mut take: impl FnMut(T)) {
        loop {
            let mut waiting = self.lock();
            let next = waiting.take().filter(|next| !next.is_empty());
            if next.is_some() {
                *waiting = Some(Vec::new());
            }
            drop(waiting);
            self.not_full.notify_all();
            match next {
                Some(next) => next.into_iter().for_each(&mut take),
                None => return,
            }
        }
    }

    fn lock(&self) -> MutexGuard<'_, Option<Vec<T>>> {
        self.waiting.lock()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn items_are_neither_lost_nor_reordered() {
        const ITEMS: usize = WAITING_MAX + 1000;
        let (backlog, taken) = (UpdateQueue::new(), Mutex::new(Vec::new()));
        let take = |item: usize| taken.lock().push(item);
        std::thread::scope(|scope| {
            let producer = scope.spawn(|| (0..ITEMS).filter_map(|item| backlog.enqueue(item)).for_each(take));
            while backlog.lock().as_ref().is_some_and(|waiting| waiting.len() < WAITING_MAX) {
                std::thread::yield_now();
            }
            assert!(!producer.is_finished(), "the producer is blocked");
            backlog.release(take);
        });
        let taken = taken.into_inner();
        assert!(taken.into_iter().eq(0..ITEMS));
    }
}
