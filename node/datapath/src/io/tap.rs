//! Packet capture for traces: carries copies of the traced subscribers' data packets out of the packet threads.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering::Relaxed};
use std::sync::{Mutex, PoisonError};

use arc_swap::ArcSwap;
use holdfast_protocol::SessionIds;
use tokio::sync::{Notify, mpsc};

use super::clock;

/// Packets that a shard copies in one second at most; more are counted as missed.
pub(super) const TAPPED_PER_SECOND: u32 = 2_000;
/// Copies that may wait to be told; more are counted as missed.
const CAPACITY: usize = 8_192;

/// One of them.
#[derive(Debug)]
pub struct Tapped {
    /// Microseconds since 1970.
    pub at_us: u64,
    /// Whose it is.
    pub session: SessionIds,
    /// From the subscriber; otherwise for him.
    pub came: bool,
    /// The IP packet.
    pub packet: Vec<u8>,
}

/// What packet threads and whoever traces share. While nobody does, a packet costs a look at a flag.
#[derive(Debug)]
pub struct Tap {
    is_open: AtomicBool,
    /// In order.
    sessions: ArcSwap<Vec<SessionIds>>,
    copies: mpsc::Sender<Tapped>,
    told: Mutex<Option<mpsc::Receiver<Tapped>>>,
    missed: AtomicU64,
    /// Somebody's packets are wanted, whether he is there or not.
    is_wanted: AtomicBool,
    changed: Notify,
}

impl Default for Tap {
    fn default() -> Self {
        let (copies, told) = mpsc::channel(CAPACITY);
        Self {
            is_open: AtomicBool::new(false),
            sessions: ArcSwap::default(),
            copies,
            told: Mutex::new(Some(told)),
            missed: AtomicU64::new(0),
            is_wanted: AtomicBool::new(false),
            changed: Notify::new(),
        }
    }
}

impl Tap {
    /// From now on these sessions' packets are copied, and no others'. `None`: nobody wants any.
    pub fn choose(&self, sessions: Option<Vec<SessionIds>>) {
        self.is_wanted.store(sessions.is_some(), Relaxed);
        let mut sessions = sessions.unwrap_or_default();
        sessions.sort_unstable();
        let is_open = !sessions.is_empty();
        self.sessions.store(Arc::new(sessions));
        self.is_open.store(is_open, Relaxed);
    }

    /// Another session is there, or one has changed: it may be one to choose.
    pub fn note_change(&self) {
        if self.is_wanted.load(Relaxed) {
            self.changed.notify_one();
        }
    }

    /// Waits for that.
    pub async fn changed(&self) {
        self.changed.notified().await;
    }

    /// The copies; to be taken once.
    pub fn copies(&self) -> Option<mpsc::Receiver<Tapped>> {
        self.told.lock().unwrap_or_else(PoisonError::into_inner).take()
    }

    /// Packets since the last question that were not copied, though they should have been.
    pub fn take_missed(&self) -> u64 {
        self.missed.swap(0, Relaxed)
    }

    /// Whose packets are copied.
    pub(super) fn chosen(&self) -> Arc<Vec<SessionIds>> {
        self.sessions.load_full()
    }

    pub(super) fn is_open(&self) -> bool {
        self.is_open.load(Relaxed)
    }

    pub(super) fn is_chosen(&self, session: SessionIds) -> bool {
        self.sessions.load().binary_search(&session).is_ok()
    }

    pub(super) fn miss(&self) {
        self.missed.fetch_add(1, Relaxed);
    }

    /// Never waits.
    pub(super) fn copy(&self, session: SessionIds, came: bool, packet: Vec<u8>) {
        let copy = Tapped {
            at_us: clock::unix().as_micros() as u64,
            session,
            came,
            packet,
        };
        if self.copies.try_send(copy).is_err() {
            self.miss();
        }
    }
}
