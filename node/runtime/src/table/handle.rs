//! The way to the table's thread: proposals, questions and changes of configuration, handed in from any thread.

use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;

use crossbeam_channel::{Receiver, Sender, TryRecvError, unbounded};
use holdfast_cluster::commands::{Command, Take};
use holdfast_cluster::replica::Replica;
use holdfast_cluster::{Life, NodeId, Table, Verdict};
use holdfast_planted_bugs::{Bug, is_planted};
use holdfast_protocol::{Group, TunnelId};
use tokio::sync::oneshot;

use super::published::Published;
use super::reach::PoolNetworks;
use crate::aaa::Filters;
use crate::lns::repeats::PeerKey;
use crate::members::FromPeer;
use crate::metrics::{Counter, Metrics};

/// Requests waiting for the table's thread. A proposal that finds it full is sent again by its owner.
pub const REQUESTS_MAX: usize = 65_536;

/// Messages of other members waiting for the table's thread. More are dropped, as on any network.
const PEER_MESSAGES_MAX: usize = 65_536;

/// Where a verdict goes.
#[derive(Debug)]
pub enum ReplyTo {
    /// To a tunnel's actor: the answer to a change of this revision.
    Change {
        /// The tunnel.
        tunnel: TunnelId,
        /// The life under which it was proposed.
        life: Life,
        /// The revision that was proposed.
        revision: u64,
    },
    /// To the shard: a tunnel is to be born, created or reclaimed.
    Birth {
        /// The tunnel.
        tunnel: TunnelId,
        /// The peer's key that was claimed for it, if it is a new one.
        key: Option<PeerKey>,
    },
    /// To a tunnel's actor: its tombstone is to go.
    Removal {
        /// The tunnel.
        tunnel: TunnelId,
    },
    /// To the failure detector: groups of this node were to be assigned to others.
    Assign(NodeId),
    /// To whoever waits.
    Waiter(oneshot::Sender<Verdict>),
    /// Nobody needs to know.
    Nobody,
}

/// Reads the table.
pub type Query = Box<dyn FnOnce(&Table) + Send>;

/// What is to be done with the Raft group itself.
pub type Steer = Box<dyn FnOnce(&mut Replica) + Send>;

/// An input of the [`super::engine::TableEngine`].
pub enum Request {
    /// See [`TableHandle::propose`].
    Propose(ReplyTo, Box<Command>),
    /// See [`TableHandle::query`].
    Query(Query),
    /// See [`TableHandle::steer`].
    Steer(Steer),
    /// See [`TableHandle::set_pools`].
    Pools(PoolNetworks),
    /// See [`TableHandle::set_filters`].
    Filters(Arc<Filters>),
    /// See [`TableHandle::stop`].
    Stop,
}

/// The way to the table's thread.
#[derive(Clone, Debug)]
pub struct TableHandle {
    requests: Sender<Request>,
    /// A queue of its own, so that heartbeats do not wait behind proposals.
    peers: Sender<FromPeer>,
    published: Arc<Published>,
    metrics: Arc<Metrics>,
}

impl std::fmt::Debug for Request {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        match self {
            Self::Propose(reply, _) => f.debug_tuple("Propose").field(reply).finish(),
            Self::Query(_) => f.write_str("Query"),
            Self::Steer(_) => f.write_str("Steer"),
            Self::Filters(filters) => f.debug_tuple("Filters").field(filters).finish(),
            Self::Pools(pools) => f.debug_tuple("Pools").field(pools).finish(),
            Self::Stop => f.write_str("Stop"),
        }
    }
}

impl TableHandle {
    /// What anyone may read without asking.
    pub fn published(&self) -> &Published {
        &self.published
    }

    /// Hands in what came from another member. Should the queue be full it is lost, as on any network.
    pub fn from_peer(&self, from: FromPeer) {
        if !offer(&self.peers, PEER_MESSAGES_MAX, from) {
            self.metrics.count(Counter::PeersFramesDropped);
        }
    }

    /// Proposes a command. Should the queue be full the proposal vanishes, as one can in a
    /// cluster (`false` then): its owner sends it again.
    pub fn propose(&self, reply: ReplyTo, command: impl Into<Command>) -> bool {
        self.metrics.count(Counter::Proposals);
        let taken = self.request(Request::Propose(reply, Box::new(command.into())));
        if !taken {
            self.metrics.count(Counter::ProposalsDropped);
        }
        taken
    }

    /// Changes that wait to be proposed.
    pub fn waiting(&self) -> usize {
        self.requests.len() + self.published.waiting.load(Relaxed)
    }

    /// Runs `read` on the table after everything proposed before. `false` if it cannot be asked now.
    pub fn query(&self, read: impl FnOnce(&Table) + Send + 'static) -> bool {
        self.request(Request::Query(Box::new(read)))
    }

    /// As [`Self::query`], with an answer. `None` if the table cannot be asked.
    pub async fn ask<R: Send + 'static>(&self, read: impl FnOnce(&Table) -> R + Send + 'static) -> Option<R> {
        let (answer, answered) = oneshot::channel();
        let asked = self.query(move |table| {
            // An asker who went away needs no answer.
            let _ = answer.send(read(table));
        });
        if asked { answered.await.ok() } else { None }
    }

    /// Has the table's thread change the Raft group or say how it is. `None` if it cannot be asked.
    pub async fn steer<R: Send + 'static>(
        &self,
        change: impl FnOnce(&mut Replica) -> R + Send + 'static,
    ) -> Option<R> {
        let (answer, answered) = oneshot::channel();
        let steer = move |replica: &mut Replica| {
            // An asker who went away needs no answer.
            let _ = answer.send(change(replica));
        };
        let asked = self.request(Request::Steer(Box::new(steer)));
        if asked { answered.await.ok() } else { None }
    }

    /// Has other pools routed and announced. `false` if the table cannot be told now.
    pub fn set_pools(&self, pools: PoolNetworks) -> bool {
        self.request(Request::Pools(pools))
    }

    /// Has packets held to other filters. `false` if the table cannot be told now.
    pub fn set_filters(&self, filters: Arc<Filters>) -> bool {
        self.request(Request::Filters(filters))
    }

    /// Ends the thread after what was proposed before is on disk.
    pub fn stop(&self) {
        let _ = self.requests.send(Request::Stop);
    }

    fn request(&self, request: Request) -> bool {
        offer(&self.requests, REQUESTS_MAX, request)
    }
}

/// Bounds a queue by its length. A bounded channel would allocate all of its slots at the start.
fn offer<T>(queue: &Sender<T>, most: usize, message: T) -> bool {
    queue.len() < most && queue.send(message).is_ok()
}

/// The thread's end of a [`TableHandle`].
#[derive(Debug)]
pub struct TableEnd {
    pub(super) requests: Receiver<Request>,
    pub(super) peers: Receiver<FromPeer>,
    pub(super) published: Arc<Published>,
    pub(super) metrics: Arc<Metrics>,
}

impl TableEnd {
    /// Whether a request waits.
    pub fn has_requests(&self) -> bool {
        !self.requests.is_empty()
    }

    /// The next request, or [`Request::Stop`] once all handles are gone.
    pub fn poll_request(&self) -> Option<Request> {
        match self.requests.try_recv() {
            Ok(request) => Some(request),
            Err(TryRecvError::Disconnected) => Some(Request::Stop),
            Err(TryRecvError::Empty) => None,
        }
    }
}

/// The way to a table's thread that is yet to be started: what is handed in waits for it.
pub fn channel(node: NodeId, metrics: Arc<Metrics>) -> (TableHandle, TableEnd) {
    let (sender, requests) = unbounded();
    let (to_table, peers) = unbounded();
    let published = Arc::new(Published::new(node));
    let handle = TableHandle {
        requests: sender,
        peers: to_table,
        published: published.clone(),
        metrics: metrics.clone(),
    };
    let end = TableEnd {
        requests,
        peers,
        published,
        metrics,
    };
    (handle, end)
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
