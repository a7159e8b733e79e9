//! What the RADIUS client and the sender of an Accounting-Request know about its attempts.

use std::sync::atomic::Ordering::Relaxed;
use std::sync::atomic::{AtomicBool, AtomicU32};

/// The attempts of one request. A server recognizes the retransmissions within an attempt as duplicates, but processes
/// each attempt separately.
#[derive(Debug, Default)]
pub struct AttemptLog {
    attempts: AtomicU32,
    is_ignored: AtomicBool,
}

impl AttemptLog {
    /// Counts an attempt.
    pub fn add_attempt(&self) {
        self.attempts.fetch_add(1, Relaxed);
    }

    /// Whether a server may still be working on the request after it has ended with or without a reply.
    pub fn has_unanswered_attempt(&self, has_reply: bool) -> bool {
        self.attempts.load(Relaxed) > u32::from(has_reply)
    }

    /// Records that a server has answered other requests, but not this one.
    pub fn set_ignored(&self) {
        self.is_ignored.store(true, Relaxed);
    }

    /// An ignored request does not change the health of a server, and takes no place in its window.
    pub fn is_ignored(&self) -> bool {
        self.is_ignored.load(Relaxed)
    }
}
