//! Sends heartbeats to the parent process and to the watch process, as long as the node can forward.
//!
//! The heartbeats stop while a packet thread hangs. A hung thread of the control plane only makes the node the route of
//! last resort (`watchers/health.rs`), until it is time for a restart ([`ThreadProgressRegistry::fatal`]).

use std::io;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::thread::JoinHandle;
use std::time::Duration;

use nix::net::if_::if_indextoname;

use super::parent_process::ParentConnection;
use super::watch_socket::WatchProcessConnection;
use super::watchdog::{HEARTBEAT_INTERVAL, HeartbeatMessage};
use crate::process::crash_signal::CrashSignal;
use crate::{ThreadProgressRegistry, TunInterfaceHandle, clock};

const LOG_TARGET: &str = "holdfast::anycast::heartbeat";

/// Handle of the heartbeat thread. Dropping it sends a shutdown message and stops the thread.
#[derive(Debug)]
pub struct Heartbeat {
    restored: Arc<AtomicU64>,
    stop: Arc<AtomicBool>,
    thread: Option<JoinHandle<()>>,
}

impl Heartbeat {
    /// Starts sending heartbeats to the parent process (over `parent`) and to the watch process, as long as no
    /// thread in `progress` is hung. Sets `link` up again after either process has set it down.
    ///
    /// # Errors
    /// The thread cannot be started, or the interface does not exist.
    pub fn start(
        parent: ParentConnection,
        link: TunInterfaceHandle,
        progress: Arc<ThreadProgressRegistry>,
    ) -> io::Result<Self> {
        let device = if_indextoname(link.index())?;
        let restored = Arc::new(AtomicU64::new(0));
        let stop = Arc::new(AtomicBool::new(false));
        let signal = || link.crash_signal().cloned();
        let mut beating = HeartbeatSender {
            parent: parent.with_crash_signal(signal()),
            watch: WatchProcessConnection::new(&device.to_string_lossy()).with_crash_signal(signal()),
            link,
            progress,
            restored: restored.clone(),
            down: false,
            late: false,
        };
        let stopped = stop.clone();
        let thread = std::thread::Builder::new().name("heart".into()).spawn(move || {
            // If arming fails, a crash only takes longer to withdraw the routes.
            let _armed = beating.link.crash_signal().map(CrashSignal::arm);
            while !stopped.load(Ordering::Relaxed) {
                beating.tick(clock::since_boot());
                std::thread::park_timeout(HEARTBEAT_INTERVAL);
            }
            beating.parent.farewell();
            beating.watch.farewell();
        })?;
        Ok(Self {
            restored,
            stop,
            thread: Some(thread),
        })
    }

    /// Returns a counter of how often the link was set up again. Its routes must be re-added each time.
    pub fn restored(&self) -> Arc<AtomicU64> {
        self.restored.clone()
    }
}

impl Drop for Heartbeat {
    fn drop(&mut self) {
        self.stop.store(true, Ordering::Relaxed);
        if let Some(thread) = self.thread.take() {
            thread.thread().unpark();
            let _ = thread.join();
        }
    }
}

struct HeartbeatSender {
    parent: ParentConnection,
    watch: WatchProcessConnection,
    link: TunInterfaceHandle,
    progress: Arc<ThreadProgressRegistry>,
    restored: Arc<AtomicU64>,
    /// The parent or watch process has set the link down, and it has not been restored yet.
    down: bool,
    /// A hung thread has already been logged.
    late: bool,
}

impl HeartbeatSender {
    fn tick(&mut self, now: Duration) {
        if let Some((thread, silent)) = self.progress.fatal(now) {
            if !self.late {
                tracing::error!(
                    target: LOG_TARGET,
                    thread,
                    silent_ms = silent.as_millis() as u64,
                    "hangs; no beat for the parent process (heartbeats stop until this thread runs again)"
                );
            }
            self.late = true;
            return;
        }
        self.late = false;
        let beat = HeartbeatMessage {
            interface: self.link.index(),
            is_indispensable: self.progress.condition().is_indispensable,
        };
        self.parent.beat(beat);
        self.watch.beat(beat);
        self.progress.set_watched(now, self.watch.is_connected());
        // Rely on the notifications of the parent and watch processes, not on our own timing: either may have
        // set the link down just before this heartbeat.
        self.down |= self.parent.link_was_set_down();
        self.down |= self.watch.link_was_set_down();
        if !self.down {
            return;
        }
        match self.link.restore() {
            Ok(()) => {
                self.down = false;
                self.restored.fetch_add(1, Ordering::Release);
                tracing::warn!(
                    target: LOG_TARGET,
                    "the TUN link was set down while the daemon was stalled; the link is up again"
                );
            }
            Err(error) => {
                tracing::error!(target: LOG_TARGET, "cannot set the TUN link up again after the daemon was stalled: {error}")
            }
        }
    }
}
