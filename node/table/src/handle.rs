//! The queues to the table thread. Any thread can submit proposals, queries and configuration changes.

use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;

use crossbeam_channel::{Receiver, Sender, TryRecvError, unbounded};
use holdfast_aaa::Filters;
use holdfast_cluster::commands::{Command, Raise, Take};
use holdfast_cluster::limits::MINIMUM_VERSION;
use holdfast_cluster::replica::Replica;
use holdfast_cluster::{ApplyResult, Generation, NodeId, Refusal, Table};
use holdfast_lns::admission::sccrq_duplicates::PeerAddressAndTunnelId;
use holdfast_planted_bugs::{Bug, is_planted};
use holdfast_protocol::{Group, TunnelId};
use holdfast_telemetry::metrics::{Counter, Metrics};
use parking_lot::{Condvar, Mutex};
use tokio::sync::oneshot;

use super::published::PublishedTableState;
use crate::forwarding::route_sync::PoolNetworks;
use holdfast_members::PeerNotification;

/// How many requests may wait for the table thread. If the queue is full, a proposal is dropped and its proposer
/// repeats it.
pub const REQUESTS_MAX: usize = 65_536;

/// How many messages from other members may wait for the table thread. Further messages are dropped, as on any network.
const PEER_MESSAGES_MAX: usize = 65_536;

/// How long [`TableHandle::ask_soon`] waits for earlier proposals.
const EARLIER_PROPOSALS_TIMEOUT: Duration = Duration::from_millis(200);

/// Where the result of a proposal is sent.
#[derive(Debug)]
pub enum ProposalReplyTarget {
    /// To a tunnel's actor: the answer to a change of this revision.
    Change {
        tunnel: TunnelId,
        /// The generation of the actor that proposed the change. Each restart of the actor begins a new one.
        generation: Generation,
        /// The revision that was proposed.
        revision: u64,
    },
    /// To the shard, which starts the tunnel that was created or reclaimed.
    Birth {
        tunnel: TunnelId,
        /// For a new tunnel, the peer's address and tunnel ID, which were reserved to detect repeated SCCRQs.
        key: Option<PeerAddressAndTunnelId>,
    },
    /// To a tunnel's actor: the answer to the removal of the closed tunnel's row.
    Removal { tunnel: TunnelId },
    /// To the failure detector: the answer to the reassignment of this member's groups.
    Assign(NodeId),
    /// To a caller that awaits the result.
    Waiter(oneshot::Sender<ApplyResult>),
    /// The result is discarded.
    Nobody,
}

/// Reads the table.
pub(crate) type TableQuery = Box<dyn FnOnce(&Table) + Send>;

/// An operation on the Raft group itself.
pub(crate) type ReplicaOperation = Box<dyn FnOnce(&mut Replica) + Send>;

/// An input of the [`crate::engine::TableEngine`].
pub enum TableRequest {
    /// See [`TableHandle::propose`].
    Propose(ProposalReplyTarget, Box<Command>),
    /// See [`TableHandle::query`].
    Query(TableQuery),
    /// See [`TableHandle::steer`].
    Steer(ReplicaOperation),
    /// See [`TableHandle::set_pools`].
    Pools(PoolNetworks),
    /// See [`TableHandle::set_filters`].
    Filters(Arc<Filters>),
    /// See [`TableHandle::follow_renames`].
    FollowRenames,
    /// See [`TableHandle::regroup`].
    Regroup(Vec<holdfast_protocol::SessionIds>),
    /// See [`TableHandle::stop`].
    Stop,
}

/// The sending end of the queues to the table thread.
#[derive(Clone, Debug)]
pub struct TableHandle {
    requests: Sender<TableRequest>,
    /// A separate queue, so that heartbeats do not wait behind proposals.
    peers: Sender<PeerNotification>,
    signal: Arc<WakeSignal>,
    published: Arc<PublishedTableState>,
    metrics: Arc<Metrics>,
}

impl std::fmt::Debug for TableRequest {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        match self {
            Self::Propose(reply, _) => f.debug_tuple("Propose").field(reply).finish(),
            Self::Query(_) => f.write_str("Query"),
            Self::Steer(_) => f.write_str("Steer"),
            Self::Filters(filters) => f.debug_tuple("Filters").field(filters).finish(),
            Self::Pools(pools) => f.debug_tuple("Pools").field(pools).finish(),
            Self::FollowRenames => f.write_str("FollowRenames"),
            Self::Regroup(sessions) => f.debug_tuple("Regroup").field(&sessions.len()).finish(),
            Self::Stop => f.write_str("Stop"),
        }
    }
}

impl TableHandle {
    /// The values that any thread can read without a query.
    pub fn published(&self) -> &PublishedTableState {
        &self.published
    }

    /// Queues a message from another member. If the queue is full, the message is dropped, as on any network.
    pub fn from_peer(&self, from: PeerNotification) {
        if !try_send_bounded(&self.peers, PEER_MESSAGES_MAX, from) {
            self.metrics.count(Counter::PeersFramesDropped);
        }
        self.wake();
    }

    /// Proposes a command. Returns `false` if the queue is full. The proposal is then lost, as it can be in a cluster,
    /// and the proposer repeats it.
    pub fn propose(&self, reply: ProposalReplyTarget, command: impl Into<Command>) -> bool {
        let is_queued = self.queue_proposal(reply, command.into());
        self.wake();
        is_queued
    }

    /// Like [`Self::propose`], but a sleeping table thread continues to sleep until [`Self::wake`] or its next
    /// tick. Several proposals then share one sync of the log.
    pub fn queue_proposal(&self, reply: ProposalReplyTarget, command: Command) -> bool {
        self.metrics.count(Counter::Proposals);
        let taken = self.queue(TableRequest::Propose(reply, Box::new(command)));
        if !taken {
            self.metrics.count(Counter::ProposalsDropped);
        }
        taken
    }

    /// Wakes the table thread.
    pub fn wake(&self) {
        let was_set = std::mem::replace(&mut *self.signal.is_set.lock(), true);
        if !was_set {
            self.signal.changed.notify_one();
        }
    }

    /// The number of changes that wait to be proposed.
    pub fn waiting(&self) -> usize {
        self.requests.len() + self.published.waiting.load(Relaxed)
    }

    /// The number of changes that one log entry takes at present. It is lower on a slow or overloaded host.
    pub fn entry_capacity(&self) -> usize {
        self.published.entry_capacity.load(Relaxed)
    }

    /// Runs `read` on the table after all earlier proposals. Returns `false` if the query cannot be queued.
    pub fn query(&self, read: impl FnOnce(&Table) + Send + 'static) -> bool {
        self.request(TableRequest::Query(Box::new(read)))
    }

    /// Like [`Self::query`], but returns the result. `None` if the queue is full or the thread has stopped.
    pub async fn ask<R: Send + 'static>(&self, read: impl FnOnce(&Table) -> R + Send + 'static) -> Option<R> {
        let (answer, answered) = oneshot::channel();
        let result = self.query(move |table| {
            // The caller may have stopped waiting.
            let _ = answer.send(read(table));
        });
        if result { answered.await.ok() } else { None }
    }

    /// Like [`Self::ask`], but does not wait for earlier proposals, which takes long in a mass redial.
    pub async fn peek<R: Send + 'static>(
        &self,
        read: impl FnOnce(&Table) -> R + Send + 'static,
    ) -> Option<R> {
        self.steer(|replica| read(replica.table())).await
    }

    /// Like [`Self::ask`], but waits only briefly for earlier proposals. Operators expect to see the effect
    /// of their last command, but also need an answer during a mass redial.
    pub async fn ask_soon<R: Send + 'static>(
        &self,
        read: impl FnOnce(&Table) -> R + Send + 'static,
    ) -> Option<R> {
        let _ = tokio::time::timeout(EARLIER_PROPOSALS_TIMEOUT, self.ask(|_| ())).await;
        self.peek(read).await
    }

    /// Changes or inspects the Raft group on the table thread. `None` if the queue is full or the thread has stopped.
    pub async fn steer<R: Send + 'static>(
        &self,
        change: impl FnOnce(&mut Replica) -> R + Send + 'static,
    ) -> Option<R> {
        let (answer, answered) = oneshot::channel();
        let steer = move |replica: &mut Replica| {
            // The caller may have stopped waiting.
            let _ = answer.send(change(replica));
        };
        let result = self.request(TableRequest::Steer(Box::new(steer)));
        if result { answered.await.ok() } else { None }
    }

    /// Replaces the pools that are routed and announced. Returns `false` if the request cannot be queued.
    pub fn set_pools(&self, pools: PoolNetworks) -> bool {
        self.request(TableRequest::Pools(pools))
    }

    /// Replaces the filters that apply to packets. Returns `false` if the request cannot be queued.
    pub fn set_filters(&self, filters: Arc<Filters>) -> bool {
        self.request(TableRequest::Filters(filters))
    }

    /// Reapplies the current configuration, such as the aggregate rate limits, to these sessions. Returns
    /// `false` if the request cannot be queued.
    pub fn regroup(&self, sessions: Vec<holdfast_protocol::SessionIds>) -> bool {
        self.request(TableRequest::Regroup(sessions))
    }

    /// Updates the tunnels' profiles after a reload. Returns `false` if the thread is too busy.
    pub fn follow_renames(&self) -> bool {
        self.request(TableRequest::FollowRenames)
    }

    /// Stops the thread once all earlier proposals are on disk.
    pub fn stop(&self) {
        let _ = self.requests.send(TableRequest::Stop);
        self.wake();
    }

    fn request(&self, request: TableRequest) -> bool {
        let is_queued = self.queue(request);
        self.wake();
        is_queued
    }

    fn queue(&self, request: TableRequest) -> bool {
        self.published.failure().is_none() && try_send_bounded(&self.requests, REQUESTS_MAX, request)
    }
}

/// Ends the sleep of the table thread.
#[derive(Debug, Default)]
struct WakeSignal {
    is_set: Mutex<bool>,
    changed: Condvar,
}

/// Sends a message unless the queue already has `most`. A bounded channel would allocate all of its slots at
/// the start.
fn try_send_bounded<T>(queue: &Sender<T>, most: usize, message: T) -> bool {
    queue.len() < most && queue.send(message).is_ok()
}

/// The thread's end of a [`TableHandle`].
#[derive(Debug)]
pub struct TableReceiver {
    pub(crate) requests: Receiver<TableRequest>,
    pub(crate) peers: Receiver<PeerNotification>,
    signal: Arc<WakeSignal>,
    pub(crate) published: Arc<PublishedTableState>,
    pub(crate) metrics: Arc<Metrics>,
}

impl TableReceiver {
    /// Sleeps until [`TableHandle::wake`] or the timeout. The caller must read the queues afterwards.
    pub(crate) fn wait(&self, timeout: Duration) {
        let mut is_set = self.signal.is_set.lock();
        self.signal.changed.wait_while_for(&mut is_set, |is_set| !*is_set, timeout);
        *is_set = false;
    }

    /// Whether a request waits.
    pub fn has_requests(&self) -> bool {
        !self.requests.is_empty()
    }

    /// The next request, or [`TableRequest::Stop`] once all handles are gone.
    pub fn poll_request(&self) -> Option<TableRequest> {
        match self.requests.try_recv() {
            Ok(request) => Some(request),
            Err(TryRecvError::Disconnected) => Some(TableRequest::Stop),
            Err(TryRecvError::Empty) => None,
        }
    }
}

/// Creates the queues to a table thread that has not started yet. Requests wait until it starts.
pub fn channel(node: NodeId, metrics: Arc<Metrics>) -> (TableHandle, TableReceiver) {
    let (sender, requests) = unbounded();
    let (to_table, peers) = unbounded();
    let published = Arc::new(PublishedTableState::new(node));
    let handle = TableHandle {
        requests: sender,
        peers: to_table,
        signal: Arc::default(),
        published: published.clone(),
        metrics: metrics.clone(),
    };
    let end = TableReceiver { requests, peers, signal: handle.signal.clone(), published, metrics };
    (handle, end)
}

/// The command that a starting process must commit before its [`take_command`], if the table is older than
/// [`MINIMUM_VERSION`]. It does not wait for every member, because a majority must be able to start.
pub fn raise_command(table: &Table) -> Option<Raise> {
    (table.version() < MINIMUM_VERSION).then_some(Raise { version: MINIMUM_VERSION })
}

/// The command by which a starting process takes over its node's groups. A standalone node takes all groups.
pub fn take_command(table: &Table, node: NodeId, in_cluster: bool) -> Take {
    let owned = Group::all().filter(|group| !in_cluster || table.ownership(*group).owner == node);
    Take {
        groups: owned.map(|group| u32::from(group.get())).collect(),
        node: node.get(),
        incarnation: match is_planted(Bug::IncarnationKept) {
            true => table.incarnation(node).unwrap_or(1),
            false => table.next_incarnation(node),
        },
    }
}

/// A [`take_command`] that has no result after this time is repeated.
pub const TAKE_TIMEOUT: Duration = Duration::from_millis(500);

/// Returns whether a [`take_command`] has succeeded, or else must be repeated. `result` is `None` if the
/// proposal was lost in transit or in a leader change.
///
/// # Errors
/// The process cannot start.
pub fn is_taken(result: Option<ApplyResult>) -> Result<bool, Refusal> {
    match result {
        Some(ApplyResult::Accepted { .. }) => Ok(true),
        // A stale incarnation comes from a local copy of the table that was out of date.
        Some(ApplyResult::Refused(Refusal::StaleIncarnation { .. })) | None => Ok(false),
        Some(ApplyResult::Refused(refusal)) => Err(refusal),
    }
}

#[cfg(test)]
mod tests {
    use std::assert_matches;

    use holdfast_cluster::log::MemoryLog;
    use holdfast_cluster::replica::ReplicaConfig;

    use super::*;

    #[tokio::test]
    async fn an_operator_gets_an_answer_while_earlier_proposals_wait() {
        let node = NodeId::new(1);
        let (table, end) = channel(node, Arc::default());
        std::thread::spawn(move || {
            let (mut replica, _) =
                Replica::open(ReplicaConfig::single(node, 1), MemoryLog::new()).expect("opens");
            let mut deferred = Vec::new();
            while let Ok(request) = end.requests.recv_timeout(Duration::from_secs(30)) {
                match request {
                    TableRequest::Steer(steer) => steer(&mut replica),
                    request => deferred.push(request),
                }
            }
        });
        assert_eq!(table.ask_soon(Table::session_count).await, Some(0));
    }

    #[test]
    fn queued_proposal_wakes_no_thread_and_stays_ahead_of_a_query() {
        let (table, end) = channel(NodeId::new(1), Arc::default());
        table.queue_proposal(ProposalReplyTarget::Nobody, Command::default());
        assert!(!*end.signal.is_set.lock());
        table.query(|_| ());
        assert!(*end.signal.is_set.lock());
        end.wait(Duration::MAX);
        assert!(!*end.signal.is_set.lock());
        assert_matches!(end.poll_request(), Some(TableRequest::Propose(..)));
    }
}
