//! Sends heartbeats to the parent process and to the watch process, as long as the node can forward.
//!
//! The heartbeats stop while a packet thread hangs. A hung thread of the control plane only makes the node
//! the route of last resort (`watchers/thread_health.rs`), until it is time for a restart
//! ([`ThreadProgressRegistry::fatal`]).

use std::io;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, mpsc};
use std::thread::JoinHandle;
use std::time::Duration;

use nix::net::if_::if_indextoname;

use super::parent_process::ParentConnection;
use super::redundant_timer::{RedundantTimer, TimerRole};
use super::watch_socket::WatchProcessConnection;
use super::watchdog::{HEARTBEAT_INTERVAL, HeartbeatMessage};
use crate::process::crash_signal::CrashSignal;
use crate::tasks::Task;
use crate::{ThreadProgressRegistry, TunInterfaceHandle};

/// Handle of the heartbeat threads. Dropping it sends a shutdown message and stops them.
#[derive(Debug)]
pub(crate) struct Heartbeat {
    stop: Arc<AtomicBool>,
    threads: Vec<JoinHandle<()>>,
}

impl Heartbeat {
    /// Starts sending heartbeats to the parent process (over `parent`) and to the watch process, as long as no
    /// thread in `progress` is hung. Sets `link` up again after either process has set it down.
    ///
    /// # Errors
    /// A thread cannot be started, or the interface does not exist.
    pub(crate) fn start(
        parent: ParentConnection,
        link: TunInterfaceHandle,
        progress: Arc<ThreadProgressRegistry>,
    ) -> io::Result<Self> {
        let device = if_indextoname(link.index())?;
        let signal = link.crash_signal().cloned();
        let sender = HeartbeatSender {
            parent: parent.with_crash_signal(signal.clone()),
            watch: WatchProcessConnection::new(&device.to_string_lossy()).with_crash_signal(signal.clone()),
            link,
            progress,
            down: false,
            late: false,
        };
        let timer = Arc::new(RedundantTimer::new(HEARTBEAT_INTERVAL, sender));
        let mut heartbeat = Self { stop: Arc::default(), threads: Vec::new() };
        let primary = timer.clone();
        let (arming, armed) = mpsc::channel::<()>();
        heartbeat.spawn("heart", move |stop| {
            // If arming fails, a crash only takes longer to withdraw the routes.
            let _guard = signal.as_ref().map(CrashSignal::arm);
            drop(arming);
            primary.run(TimerRole::Primary, stop, HeartbeatSender::tick);
            primary.with_state(|sender| {
                sender.parent.farewell();
                sender.watch.farewell();
            });
        })?;
        heartbeat.spawn("heart-backup", move |stop| {
            // The first heartbeat carries the crash signal, which must be armed by then.
            let _ = armed.recv();
            timer.run(TimerRole::Backup, stop, HeartbeatSender::tick);
        })?;
        Ok(heartbeat)
    }

    fn spawn(
        &mut self,
        name: &'static str,
        work: impl FnOnce(&AtomicBool) + Send + 'static,
    ) -> io::Result<()> {
        let (stop, thread) = (self.stop.clone(), std::thread::Builder::new().name(name.into()));
        self.threads.push(thread.spawn(move || Task::essential(name).run_or_stop_node(|| work(&stop)))?);
        Ok(())
    }
}

impl Drop for Heartbeat {
    fn drop(&mut self) {
        self.stop.store(true, Ordering::Relaxed);
        for thread in self.threads.drain(..) {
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
                tracing::warn!(
                    "the TUN link was set down while the daemon was stalled; the link is up again"
                );
            }
            Err(error) => {
                tracing::error!("cannot set the TUN link up again after the daemon was stalled: {error}")
            }
        }
    }
}
