//! Packet capture for traces: carries copies of the traced subscribers' data packets out of the packet threads.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering::Relaxed};

use arc_swap::ArcSwap;
use holdfast_protocol::SessionIds;
use parking_lot::Mutex;
use tokio::sync::{Notify, mpsc};

use super::clock;

/// Maximum packets that a shard copies per second. The excess is counted as missed.
pub(super) const CAPTURES_PER_SECOND: u32 = 2_000;
/// Maximum copies queued for the trace reader. The excess is counted as missed.
const CAPACITY: usize = 8_192;

/// A copy of a traced subscriber's packet.
#[derive(Debug)]
pub struct CapturedPacket {
    /// Capture time in microseconds since 1970.
    pub at_us: u64,
    /// The packet's session.
    pub session: SessionIds,
    /// True for an upstream packet, false for a downstream packet.
    pub came: bool,
    /// The IP packet.
    pub packet: Vec<u8>,
}

/// Capture state shared by the packet threads and the trace reader. While no trace is active, the cost per
/// packet is one flag check.
#[derive(Debug)]
pub struct PacketCapture {
    is_open: AtomicBool,
    /// The traced sessions, sorted for binary search.
    sessions: ArcSwap<Vec<SessionIds>>,
    copies: mpsc::Sender<CapturedPacket>,
    receiver: Mutex<Option<mpsc::Receiver<CapturedPacket>>>,
    missed: AtomicU64,
    /// Whether a trace requests packets, even if no session matches it at the moment.
    is_wanted: AtomicBool,
    changed: Notify,
}

impl Default for PacketCapture {
    fn default() -> Self {
        let (copies, receiver) = mpsc::channel(CAPACITY);
        Self {
            is_open: AtomicBool::new(false),
            sessions: ArcSwap::default(),
            copies,
            receiver: Mutex::new(Some(receiver)),
            missed: AtomicU64::new(0),
            is_wanted: AtomicBool::new(false),
            changed: Notify::new(),
        }
    }
}

impl PacketCapture {
    /// Replaces the set of sessions whose packets are copied. `None` means that no trace requests packets.
    pub fn choose(&self, sessions: Option<Vec<SessionIds>>) {
        self.is_wanted.store(sessions.is_some(), Relaxed);
        let mut sessions = sessions.unwrap_or_default();
        sessions.sort_unstable();
        let is_open = !sessions.is_empty();
        self.sessions.store(Arc::new(sessions));
        self.is_open.store(is_open, Relaxed);
    }

    /// Signals that a session was added or changed, and may now match a trace.
    pub fn note_change(&self) {
        if self.is_wanted.load(Relaxed) {
            self.changed.notify_one();
        }
    }

    /// Waits for a signal from [`Self::note_change`].
    pub async fn changed(&self) {
        self.changed.notified().await;
    }

    /// Takes the receiver for the copied packets. Later calls return `None`.
    pub fn copies(&self) -> Option<mpsc::Receiver<CapturedPacket>> {
        self.receiver.lock().take()
    }

    /// Returns and resets the number of traced packets that could not be copied.
    pub fn take_missed(&self) -> u64 {
        self.missed.swap(0, Relaxed)
    }

    /// Returns the sessions whose packets are copied.
    pub(super) fn traced_sessions(&self) -> Arc<Vec<SessionIds>> {
        self.sessions.load_full()
    }

    pub(super) fn is_open(&self) -> bool {
        self.is_open.load(Relaxed)
    }

    pub(super) fn is_traced(&self, session: SessionIds) -> bool {
        self.sessions.load().binary_search(&session).is_ok()
    }

    pub(super) fn count_missed(&self) {
        self.missed.fetch_add(1, Relaxed);
    }

    /// Queues a copy for the trace reader without blocking.
    pub(super) fn copy(&self, session: SessionIds, inbound: bool, packet: Vec<u8>) {
        let copy = CapturedPacket { at_us: clock::unix().as_micros() as u64, session, came: inbound, packet };
        if self.copies.try_send(copy).is_err() {
            self.count_missed();
        }
    }
}
