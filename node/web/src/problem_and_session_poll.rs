//! Watches the cluster in the background, for the graph of the session count and for the events about problems.

use std::collections::{BTreeMap, VecDeque};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use holdfast_management::api::{ApiBackend, Condition};
use tokio::sync::watch;

use super::{WebState, now_unix_s};

const INTERVAL: Duration = Duration::from_secs(5);
/// How long the session count is kept.
pub const RETENTION_S: u64 = 25 * 3_600;

/// Problems by their [`Condition::identity`].
pub type Problems = BTreeMap<(u64, String, String), Condition>;

/// The history of the session count, and the current problems.
#[derive(Debug, Default)]
pub struct StatusMonitor {
    /// Samples of the cluster's session count, each preceded by its Unix time in seconds.
    sessions: Mutex<VecDeque<(u64, u64)>>,
    pub problems: watch::Sender<Problems>,
}

impl StatusMonitor {
    /// Returns the samples of the session count, the oldest first.
    pub fn session_counts(&self) -> Vec<(u64, u64)> {
        self.sessions().iter().copied().collect()
    }

    fn note_sessions(&self, now_s: u64, count: u64) {
        let mut sessions = self.sessions();
        // The clock may have been set back.
        while sessions.pop_back_if(|(at, _)| *at >= now_s).is_some() {}
        while sessions
            .pop_front_if(|(at, _)| *at + RETENTION_S < now_s)
            .is_some()
        {}
        sessions.push_back((now_s, count));
    }

    fn sessions(&self) -> MutexGuard<'_, VecDeque<(u64, u64)>> {
        self.sessions.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// Samples the session count and the problems periodically. Spawn it as a task.
pub async fn run(web: Arc<WebState>) {
    loop {
        if let Ok(status) = web.backend().status(false).await {
            web.monitor.note_sessions(
                now_unix_s(),
                status.sessions.iter().map(|state| state.count).sum(),
            );
        }
        if let Ok(problems) = web.backend().current_problems().await {
            web.monitor
                .problems
                .send_replace(problems.into_iter().map(|it| (it.identity(), it)).collect());
        }
        tokio::time::sleep(INTERVAL).await;
    }
}
