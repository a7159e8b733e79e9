//! The quotas of the sessions that have one. Other sessions have no entry.

use std::collections::HashMap;
use std::hash::{DefaultHasher, Hasher};
use std::sync::Arc;

use dashmap::DashMap;
use holdfast_cluster::records::Quota;
use holdfast_dataplane::routes::BuildTrustedKeyHasher;
use holdfast_protocol::SessionIds;
use holdfast_telemetry::names;
use parking_lot::Mutex;
use tokio::sync::Notify;

/// At least this many ended sessions are remembered, and at most twice as many.
const RECENTLY_ENDED: usize = 32_768;

/// The committed quotas, by session.
#[derive(Debug, Default)]
pub struct QuotaIndex {
    by_session: DashMap<SessionIds, Arc<Quota>, BuildTrustedKeyHasher>,
    added: Notify,
    /// The newer and the older ended sessions, by a hash of the user name. A collision only delays a login.
    ended: Mutex<[HashMap<u64, SessionIds>; 2]>,
}

impl QuotaIndex {
    /// The quota of a session.
    pub fn get(&self, session: SessionIds) -> Option<Arc<Quota>> {
        self.by_session.get(&session).map(|quota| quota.clone())
    }

    /// The sessions that have a quota, in order.
    pub fn sessions(&self) -> Vec<SessionIds> {
        let mut sessions = Vec::from_iter(self.by_session.iter().map(|entry| *entry.key()));
        sessions.sort_unstable();
        sessions
    }

    /// Waits until a session has a quota. Only one task may wait.
    pub async fn wait_for_any(&self) {
        while self.by_session.is_empty() {
            self.added.notified().await;
        }
    }

    /// The user's session with a quota that has ended, or begun to end, most recently.
    pub fn last_ended(&self, user: &[u8]) -> Option<SessionIds> {
        let ended = self.ended.lock();
        ended.iter().find_map(|sessions| sessions.get(&hash(user)).copied())
    }

    pub(crate) fn end(&self, session: SessionIds, user: Option<&[u8]>) {
        self.begin_end(session, user);
        self.by_session.remove(&session);
    }

    pub(crate) fn begin_end(&self, session: SessionIds, user: Option<&[u8]>) {
        if let Some(user) = user.filter(|_| self.by_session.contains_key(&session)) {
            let [newer, older] = &mut *self.ended.lock();
            if newer.len() >= RECENTLY_ENDED {
                *older = std::mem::take(newer);
            }
            newer.insert(hash(user), session);
        }
    }

    pub(crate) fn set(&self, session: SessionIds, quota: Option<Quota>) {
        match quota {
            Some(quota) => {
                self.by_session.insert(session, Arc::new(quota));
                self.added.notify_one();
            }
            None => _ = self.by_session.remove(&session),
        }
    }
}

pub(super) fn hash(user: &[u8]) -> u64 {
    let mut hasher = DefaultHasher::new();
    hasher.write(&names::folded(user));
    hasher.finish()
}
