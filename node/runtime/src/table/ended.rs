//! Sessions that have just left the table, until their last traffic has been added to the series of their lines.

use std::sync::{Mutex, MutexGuard, PoisonError};

use super::directory::{SessionFacts, TunnelFacts};

/// Sessions that may wait. They are taken every few seconds.
const WAITING_MAX: usize = 262_144;

/// See the module.
#[derive(Debug, Default)]
pub struct EndedSessions(Mutex<Option<Ended>>);

/// The sessions that have ended since they were last taken.
#[derive(Debug, Default)]
pub struct Ended {
    pub sessions: Vec<(TunnelFacts, SessionFacts)>,
    /// How many more did not fit.
    pub dropped: u64,
}

impl EndedSessions {
    /// Nothing is kept before the first call.
    pub fn take(&self) -> Ended {
        self.lock().replace(Ended::default()).unwrap_or_default()
    }

    pub(super) fn note(&self, tunnel: TunnelFacts, session: &SessionFacts) {
        match &mut *self.lock() {
            Some(ended) if ended.sessions.len() < WAITING_MAX => {
                ended.sessions.push((tunnel, session.clone()))
            }
            Some(ended) => ended.dropped += 1,
            None => {}
        }
    }

    fn lock(&self) -> MutexGuard<'_, Option<Ended>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}
