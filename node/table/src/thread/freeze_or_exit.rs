//! Handles a panic or an error of the table thread. The table may be half changed, so nothing reads or
//! changes it again. The node either stops or freezes, which means that it keeps forwarding for known
//! sessions without its table.

use std::panic::resume_unwind;
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;

use holdfast_api::TableFailure;
use holdfast_cluster::{ReplicaError, panics};
use holdfast_io::clock;

use super::{MESSAGES_PER_ROUND, TableThread};
use crate::handle::TableRequest;
use holdfast_members::{Members, PeerNotification};

/// Time between two rounds of a frozen thread.
const FROZEN_POLL_INTERVAL: Duration = Duration::from_millis(20);

impl TableThread {
    /// Runs the table, and freezes if it fails on a node that has other members. A standalone node restarts
    /// instead, because it needs no quorum to resume, and the keeper process keeps the fast path forwarding
    /// meanwhile.
    pub(super) fn run_or_freeze(&mut self) -> Result<(), ReplicaError> {
        let outcome = panics::catch(|| self.run());
        let published = self.queues.published.clone();
        let failure = match &outcome {
            Ok(Ok(())) => return Ok(()),
            Ok(Err(error)) => TableFailure::from(error),
            Err(panic) => TableFailure::from(panic.clone()),
        };
        let is_superseded = matches!(outcome, Ok(Err(ReplicaError::Superseded { .. })));
        let members = self.membership.as_ref().map(|membership| membership.members().clone());
        let members = members.filter(|members| members.group().all().len() > 1 && !is_superseded);
        let is_of_entry = failure.log_index.is_some();
        published.fail(failure, members.is_some());
        self.engine.abandon_requests();
        if is_of_entry {
            // The log is intact. With the commit index on disk, a restart shows at once whether a binary can
            // apply the entry.
            self.engine.replica_mut().sync_log();
        }
        match members {
            Some(members) => self.stay_frozen(&members),
            None => outcome.unwrap_or_else(|panic| resume_unwind(Box::new(panic))),
        }
    }

    /// Keeps the frozen thread running, because it holds the routes and the lock on the data directory, and
    /// watchdogs monitor its progress.
    fn stay_frozen(&self, members: &Members) -> Result<(), ReplicaError> {
        members.lease_until_ms.fetch_min(clock::since_boot().as_millis() as u64, Relaxed);
        loop {
            self.progress.beat(clock::since_boot());
            // Update the set of live members here, because the failure detector has stopped, and relaying and
            // the status reports still need it.
            let mut alive = members.running();
            alive.insert(self.queues.published.me());
            members.alive.store(Arc::new(alive));
            for message in self.queues.peers.try_iter().take(MESSAGES_PER_ROUND) {
                if let PeerNotification::Superseded(by) = message {
                    return Err(ReplicaError::Superseded { by });
                }
            }
            // Dropping a request tells its sender that no answer will come.
            let mut requests = std::iter::from_fn(|| self.queues.poll_request()).take(MESSAGES_PER_ROUND);
            if requests.any(|request| matches!(request, TableRequest::Stop)) {
                return Ok(());
            }
            std::thread::sleep(FROZEN_POLL_INTERVAL);
        }
    }
}
