//! The queue of ended and refused calls for the call history. The table thread and the shards only enqueue these
//! events.

use std::net::SocketAddr;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering::Relaxed};
use std::sync::{Arc, Mutex};

use holdfast_cluster::records::{Reason, SessionRow};
use holdfast_protocol::{SessionIds, TunnelId};
use tokio::sync::{mpsc, oneshot};

use crate::metrics::{Counter, Metrics};

/// Events that may wait: twice as many as the lines of a large LAC.
pub const WAITING_MAX: usize = 131_072;

/// See the module.
#[derive(Debug)]
pub enum Event {
    /// A subscriber has come online. It takes this queue so that it stays in order with the ends of sessions.
    Online(SessionIds, Arc<SessionRow>),
    /// A session has left the table.
    Over(Over),
    /// There was none: a LAC or its call was turned away.
    TurnedAway(Box<TurnedAway>),
    /// The same for a call, with what its request said about the line.
    CallRefused(Box<TurnedAway>, Box<SessionRow>),
    /// Another member has turned somebody away, and says so.
    Told(Vec<u8>),
    /// All that is kept of this user is to be deleted, by an order given here or at another member.
    Forget(Vec<u8>, Option<oneshot::Sender<Result<u64, String>>>),
    /// Time has passed: what is old may have to go.
    Look,
    /// Nothing more comes.
    Stop,
}

/// A session that is over.
#[derive(Debug)]
pub struct Over {
    /// Its tunnel.
    pub tunnel: TunnelId,
    /// The LAC, and as it calls itself.
    pub lac: Option<(SocketAddr, Arc<[u8]>)>,
    /// As it was.
    pub row: Arc<SessionRow>,
    /// `None`: by a program that does not say.
    pub reason: Option<Arc<Reason>>,
    /// Table time, and seconds since 1970, when it left.
    pub table_ms: u64,
    /// See there.
    pub elapsed_ms: u64,
    /// See there.
    pub unix_s: u64,
}

/// A LAC, or a call of one, that did not get in.
#[derive(Debug)]
pub struct TurnedAway {
    /// The LAC.
    pub lac: SocketAddr,
    /// As it calls itself.
    pub host_name: Vec<u8>,
    /// Of the call; empty where it was the LAC.
    pub calling_number: Vec<u8>,
    /// Why.
    pub reason: Reason,
}

/// The queue. More than [`WAITING_MAX`] events are dropped and counted.
#[derive(Debug)]
pub struct CallsOver {
    sender: mpsc::Sender<Event>,
    receiver: Mutex<Option<mpsc::Receiver<Event>>>,
    wants_logins: AtomicBool,
    missed_logins: AtomicU64,
}

impl Default for CallsOver {
    fn default() -> Self {
        let (sender, receiver) = mpsc::channel(WAITING_MAX);
        Self {
            sender,
            receiver: Mutex::new(Some(receiver)),
            wants_logins: AtomicBool::new(false),
            missed_logins: AtomicU64::new(0),
        }
    }
}

impl CallsOver {
    /// Never waits.
    pub fn note(&self, metrics: &Metrics, event: Event) {
        if self.sender.try_send(event).is_err() {
            metrics.count(Counter::HistoryDropped);
        }
    }

    /// From now on, [`Self::note_online`] has an effect.
    pub fn want_logins(&self) {
        self.wants_logins.store(true, Relaxed);
    }

    /// Never waits. Logins leave half of the queue to the events that the history stores.
    pub fn note_online(&self, metrics: &Metrics, ids: SessionIds, row: &Arc<SessionRow>) {
        match () {
            () if !self.wants_logins.load(Relaxed) => {}
            () if self.sender.capacity() < WAITING_MAX / 2 => _ = self.missed_logins.fetch_add(1, Relaxed),
            () => self.note(metrics, Event::Online(ids, row.clone())),
        }
    }

    /// The logins that found no room since this was last called.
    pub fn take_missed_logins(&self) -> u64 {
        self.missed_logins.swap(0, Relaxed)
    }

    /// Waits for room, so it must not be called where others wait.
    pub fn stop(&self) {
        // Nobody takes events any more: then there is nothing to be stopped.
        let _ = self.sender.blocking_send(Event::Stop);
    }

    /// To be taken once.
    pub fn take(&self) -> Option<mpsc::Receiver<Event>> {
        self.receiver
            .lock()
            .expect("nothing panics with it locked")
            .take()
    }
}
