//! The queue of ended and refused calls for the call history. The table thread and the shards only enqueue these
//! events.

use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::sync::atomic::{AtomicBool, AtomicU64};

use holdfast_cluster::records::{Reason, SessionRow};
use holdfast_protocol::{SessionIds, TunnelId};
use holdfast_telemetry::metrics::{Counter, Metrics};
use parking_lot::Mutex;
use tokio::sync::{mpsc, oneshot};

/// Maximum queued events: twice the number of subscriber lines of a large LAC.
pub const WAITING_MAX: usize = 131_072;

/// An event for the writer of the call history.
#[derive(Debug)]
pub enum HistoryEvent {
    /// A subscriber has come online. It takes this queue so that it stays in order with the ends of sessions.
    Online(SessionIds, Arc<SessionRow>, Position),
    /// A session has left the table.
    Over(EndedCall),
    /// A tunnel or a call was refused before it had a row.
    TurnedAway(Box<RefusedTunnelOrCall>),
    /// A call was refused. The row has the line attributes from its request.
    CallRefused(Box<RefusedTunnelOrCall>, Box<SessionRow>),
    /// The encoded record of a refusal on another member.
    Told(Vec<u8>),
    /// A login is still waiting for RADIUS. Only the outage detection uses it.
    LoginOverdue(TunnelId, Arc<SessionRow>, Box<Reason>),
    /// The encoded record of such a login on another member.
    LoginOverdueElsewhere(Vec<u8>),
    /// Delete all records of this user, as requested on this node or on another member.
    Forget(Vec<u8>, Option<oneshot::Sender<Result<u64, String>>>),
    /// A periodic tick to expire old records.
    Look,
    /// Reply when the earlier events are written.
    Flush(oneshot::Sender<()>),
    /// Stop the writer.
    Stop,
}

/// When something happened to a call, in terms that all members share.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Position {
    /// On the table's replicated clock, which pauses while there is no leader.
    pub table_ms: u64,
    /// How many calls had ended, including this one. `None` until the upgrade is finalized.
    pub call_ends: Option<u64>,
}

impl Position {
    pub fn of(table: &holdfast_cluster::Table) -> Self {
        Self { table_ms: table.now_ms(), call_ends: table.call_ends() }
    }
}

/// When a session had the event that it is online, in table time. That stays while it ends or renegotiates.
pub fn opened_table_ms(row: &SessionRow) -> Option<u64> {
    Some(row.ppp.as_ref().filter(|ppp| row.is_open() || !ppp.passes_frames)?.opened?.table_ms)
}

/// A session that has been removed from the table.
#[derive(Debug)]
pub struct EndedCall {
    pub tunnel: TunnelId,
    /// The LAC's address and Host Name.
    pub lac: Option<(SocketAddr, Arc<[u8]>)>,
    /// The session's last row.
    pub row: Arc<SessionRow>,
    /// Why the session ended, or `None` if the release that removed it records no reason.
    pub reason: Option<Arc<Reason>>,
    pub position: Position,
    /// The name of the session's VRF, which is empty for the default VRF.
    pub vrf: String,
    /// Set if the user name was only a claim.
    pub unverified: Option<Box<holdfast_cluster::records::Unverified>>,
    /// The time on the replicated clock that also counts the time without a leader.
    pub elapsed_ms: u64,
    /// The Unix time of the removal.
    pub unix_s: u64,
}

/// A tunnel or a call that was refused.
#[derive(Debug)]
pub struct RefusedTunnelOrCall {
    pub lac: SocketAddr,
    /// The Host Name that the LAC sent.
    pub host_name: Vec<u8>,
    /// The call's Calling Number. It is empty for a refused tunnel.
    pub calling_number: Vec<u8>,
    pub reason: Reason,
}

/// The queue of call history events. Events beyond [`WAITING_MAX`] are dropped and counted.
#[derive(Debug)]
pub struct HistoryQueue {
    sender: mpsc::Sender<HistoryEvent>,
    receiver: Mutex<Option<mpsc::Receiver<HistoryEvent>>>,
    wants_logins: AtomicBool,
    missed_logins: AtomicU64,
    /// From where on this process has seen every change.
    pub followed_from: Mutex<Position>,
}

impl Default for HistoryQueue {
    fn default() -> Self {
        let (sender, receiver) = mpsc::channel(WAITING_MAX);
        Self {
            sender,
            receiver: Mutex::new(Some(receiver)),
            wants_logins: AtomicBool::new(false),
            missed_logins: AtomicU64::new(0),
            followed_from: Mutex::default(),
        }
    }
}

impl HistoryQueue {
    /// Queues an event without blocking.
    pub fn note(&self, metrics: &Metrics, event: HistoryEvent) {
        if self.sender.try_send(event).is_err() {
            metrics.count(Counter::HistoryDropped);
        }
    }

    /// Enables [`Self::note_online`].
    pub fn want_logins(&self) {
        self.wants_logins.store(true, Relaxed);
    }

    /// Queues a login without blocking. Half of the queue is reserved for the events that the history stores.
    pub fn note_online(&self, metrics: &Metrics, ids: SessionIds, row: &Arc<SessionRow>, at: Position) {
        match () {
            () if !self.wants_logins.load(Relaxed) => {}
            () if self.sender.capacity() < WAITING_MAX / 2 => _ = self.missed_logins.fetch_add(1, Relaxed),
            () => self.note(metrics, HistoryEvent::Online(ids, row.clone(), at)),
        }
    }

    /// Notes that a snapshot has skipped any number of logins and ends.
    pub fn note_skipped(&self, metrics: &Metrics, until: Position) {
        *self.followed_from.lock() = until;
        self.missed_logins.fetch_add(1, Relaxed);
        self.note(metrics, HistoryEvent::Look);
    }

    /// Returns how many logins were dropped since the last call.
    pub fn take_missed_logins(&self) -> u64 {
        self.missed_logins.swap(0, Relaxed)
    }

    /// Stops the writer. This blocks while the queue is full, so do not call it on a latency-sensitive
    /// thread.
    pub fn stop(&self) {
        // This fails only if the writer has already exited.
        let _ = self.sender.blocking_send(HistoryEvent::Stop);
    }

    /// Takes the queue's receiver. Later calls return `None`.
    pub fn take(&self) -> Option<mpsc::Receiver<HistoryEvent>> {
        self.receiver.lock().take()
    }
}
