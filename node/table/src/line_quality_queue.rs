//! Queues ended sessions until their final traffic has been added to the line quality time series.

use parking_lot::Mutex;

use super::indexes::directory::{SessionIndexEntry, TunnelIndexEntry};

/// Maximum queued sessions. The queue is drained every few seconds.
const WAITING_MAX: usize = 262_144;

/// A bounded queue of ended sessions.
#[derive(Debug, Default)]
pub struct EndedSessionQueue(Mutex<Option<EndedSessionBatch>>);

/// The sessions that have ended since they were last taken.
#[derive(Debug, Default)]
pub struct EndedSessionBatch {
    pub sessions: Vec<(TunnelIndexEntry, SessionIndexEntry)>,
    /// How many sessions were dropped because the queue was full.
    pub dropped: u64,
}

impl EndedSessionQueue {
    /// Drains the queue. Sessions are queued only after the first call.
    pub fn take(&self) -> EndedSessionBatch {
        self.0.lock().replace(EndedSessionBatch::default()).unwrap_or_default()
    }

    pub(super) fn push(&self, tunnel: TunnelIndexEntry, session: &SessionIndexEntry) {
        match &mut *self.0.lock() {
            Some(ended) if ended.sessions.len() < WAITING_MAX => {
                ended.sessions.push((tunnel, session.clone()))
            }
            Some(ended) => ended.dropped += 1,
            None => {}
        }
    }
}
