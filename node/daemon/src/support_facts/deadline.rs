//! Runs blocking jobs side by side, and abandons those that hang.

use std::collections::BTreeMap;
use std::sync::mpsc;
use std::time::{Duration, Instant};

/// Jobs by name. Each has a thread of its own, because a Tokio runtime waits for its blocking tasks when it stops.
#[derive(Debug)]
pub struct Jobs<K, T> {
    started: Instant,
    running: Vec<(K, mpsc::Receiver<Result<T, String>>)>,
}

impl<K: Ord, T: Send + 'static> Jobs<K, T> {
    pub fn begin() -> Self {
        Self { started: Instant::now(), running: Vec::new() }
    }

    pub fn add(&mut self, name: impl Into<K>, job: impl FnOnce() -> Result<T, String> + Send + 'static) {
        let (sender, result) = mpsc::channel();
        // If the thread does not start, the dropped sender reports that.
        let _ = std::thread::Builder::new().name("support".into()).spawn(move || sender.send(job()));
        self.running.push((name.into(), result));
    }

    /// Waits until all jobs have ended, or `timeout` has passed since [`Self::begin`].
    pub fn finish(self, timeout: Duration) -> BTreeMap<K, Result<T, String>> {
        let describe = |error| match error {
            mpsc::RecvTimeoutError::Timeout => Err(format!("no answer within {} s", timeout.as_secs())),
            mpsc::RecvTimeoutError::Disconnected => Err("the thread that collects it has failed".to_owned()),
        };
        let left = || timeout.saturating_sub(self.started.elapsed());
        let results = self.running.into_iter();
        results.map(|(name, result)| (name, result.recv_timeout(left()).unwrap_or_else(describe))).collect()
    }
}
