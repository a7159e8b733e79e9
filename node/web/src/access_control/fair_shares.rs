//! Divides running requests and streams among accounts, so that no account can take all of them.

use std::collections::HashMap;
use std::sync::{Arc, Weak};

use holdfast_api::ErrorCode;
use holdfast_telemetry::metrics::{Limit, Metrics};
use parking_lot::Mutex;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};

use crate::error::{RequestFailure, Result};
use crate::server::Connection;

/// A number of slots, of which each owner can hold only a share.
#[derive(Debug)]
pub(crate) struct FairShares {
    free: Arc<Semaphore>,
    total: usize,
    share: usize,
    /// Only owners that hold or await a slot stay here, so the number of connections bounds the size.
    owners: Mutex<HashMap<String, Weak<Semaphore>>>,
    metrics: Arc<Metrics>,
    limit: Limit,
}

/// One open stream. Dropping it frees the slot.
#[derive(Debug)]
pub(crate) struct StreamSlot {
    _permits: (OwnedSemaphorePermit, OwnedSemaphorePermit),
}

impl FairShares {
    pub(crate) fn new(metrics: &Arc<Metrics>, limit: Limit, total: usize, share: usize) -> Self {
        Self {
            free: Arc::new(Semaphore::new(total)),
            total,
            share,
            owners: Mutex::default(),
            metrics: metrics.clone(),
            limit,
        }
    }

    /// Waits for a slot, then runs `work` to completion even if the client disconnects. A command must not stop
    /// halfway, and work that has moved to another thread must keep its slot.
    ///
    /// An owner's backlog waits in a queue of its own, where it delays no other owner and where its connections
    /// are not protected from eviction.
    pub(crate) async fn run<T: Send + 'static>(
        &self,
        owner: &str,
        connection: &Connection,
        work: impl Future<Output = T> + Send + 'static,
    ) -> Result<T> {
        let share = self.share_of(owner);
        if share.available_permits() == 0 {
            self.metrics.hit(self.limit);
        }
        let own = share.acquire_owned().await;
        let done = connection.slot.protecting(async {
            let common = self.free.clone().acquire_owned().await;
            tokio::spawn(async move { (work.await, own, common).0 }).await
        });
        let bug = "the request failed because of a bug; see the node's log";
        done.await.map_err(|_| RequestFailure::new(ErrorCode::Internal, bug))
    }

    /// Takes a slot without waiting. Half of the slots are reserved for owners that have none, because a stream
    /// may never end.
    pub(crate) fn open_stream(&self, owner: &str) -> Result<StreamSlot> {
        let share = self.share_of(owner);
        let held = self.share - share.available_permits();
        if (held == 0 || self.free.available_permits() > self.total / 2)
            && let Ok(own) = share.try_acquire_owned()
            && let Ok(common) = self.free.clone().try_acquire_owned()
        {
            return Ok(StreamSlot { _permits: (own, common) });
        }
        self.metrics.hit(self.limit);
        let text = format!(
            "too many streams of this kind are open on this node, {held} of them by this account; close one, or use \
             another node"
        );
        Err(RequestFailure::new(ErrorCode::Unavailable, text))
    }

    fn share_of(&self, owner: &str) -> Arc<Semaphore> {
        let mut owners = self.owners.lock();
        owners.retain(|_, share| share.strong_count() > 0);
        owners.get(owner).and_then(Weak::upgrade).unwrap_or_else(|| {
            let share = Arc::new(Semaphore::new(self.share));
            owners.insert(owner.to_owned(), Arc::downgrade(&share));
            share
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn greedy_accounts_leave_half_of_the_streams_to_others() {
        let shares = FairShares::new(&Arc::default(), Limit::WebStreams, 8, 3);
        let take_all = |owner| Vec::from_iter((0..9).filter_map(|_| shares.open_stream(owner).ok()));
        let held = ["a", "b", "c", "d", "e", "f", "g"].map(take_all);
        assert_eq!(held.each_ref().map(Vec::len), [3, 1, 1, 1, 1, 1, 0]);
        drop(held);
        assert_eq!(take_all("g").len(), 3);
        assert_eq!(shares.owners.lock().len(), 1);
    }
}
