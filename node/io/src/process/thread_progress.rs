//! Tracks the progress of the daemon's essential threads, to detect stalls and hangs.
//!
//! Each such thread holds a [`ProgressReporter`] and calls [`ProgressReporter::beat`] in every iteration of
//! its loop. The health monitor and the heartbeat thread read these reports. Dropping the handle unregisters
//! the thread, unless the thread is panicking.

use std::ops::Range;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::Duration;

use holdfast_cluster::limits::THREAD_STALL_MS;
use holdfast_cluster::liveness::Health;
use parking_lot::Mutex;

/// Maximum number of monitored threads. This covers both threads of all shards, and the other threads.
const MAX_MONITORED_THREADS: usize = 2 * crate::tun::QUEUES_MAX + 64;
/// The daemon needs a restart if a thread makes no progress for this long. The limit is high because a disk
/// may block the table's thread for several seconds.
const RESTART_TIMEOUT: Duration = Duration::from_secs(20);
/// After this long, a hung control-plane thread also stops the heartbeats, so that the parent process kills a
/// daemon that no service manager has restarted.
const PARENT_KILL_TIMEOUT: Duration = Duration::from_secs(60);
/// A pause is stored in one word: its end in milliseconds, and its length in these low bits.
const LENGTH_BITS: u32 = 20;

/// The progress reports of all monitored threads, and the node health derived from them.
#[derive(Debug, Default)]
pub struct ThreadProgressRegistry {
    threads: Mutex<Vec<Arc<MonitoredThread>>>,
    condition: Mutex<HealthAssessment>,
    /// Since when no watch process (`holdfast anycast watch`) has been receiving the heartbeats.
    unwatched_since: Mutex<Option<Duration>>,
}

/// The result of the health monitor's latest check.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct HealthAssessment {
    /// Health of this node's threads.
    pub health: Health,
    /// This member can forward, and is merely busy with calls, or no other member is known to be healthier. Withdrawing
    /// its routes would help no subscriber.
    pub is_indispensable: bool,
}

#[derive(Debug)]
struct MonitoredThread {
    name: String,
    limit: Duration,
    /// The node cannot forward packets without this thread.
    forwards: bool,
    /// Time of the last progress report, in milliseconds since boot.
    last: AtomicU64,
    /// The last long pause that has not been collected; see [`LENGTH_BITS`].
    pause: AtomicU64,
    over: AtomicBool,
}

/// The handle with which one thread reports progress. It is cheap enough for a packet thread.
#[derive(Debug)]
pub struct ProgressReporter(Arc<MonitoredThread>);

/// Lets another thread report the progress of one that sleeps.
#[derive(Debug)]
pub(crate) struct ProgressProxy(Arc<MonitoredThread>);

impl ProgressProxy {
    pub(crate) fn of(reporter: &ProgressReporter) -> Self {
        Self(reporter.0.clone())
    }

    /// Records no pause, because a thread without work delays nothing.
    pub(crate) fn beat(&self, now: Duration) {
        self.0.last.fetch_max(milliseconds(now), Ordering::Relaxed);
    }

    pub(crate) fn last(&self) -> Duration {
        Duration::from_millis(self.0.last.load(Ordering::Relaxed))
    }
}

impl ProgressReporter {
    /// Records that the thread is making progress.
    pub fn beat(&self, now: Duration) {
        let now = milliseconds(now);
        let length = now.saturating_sub(self.0.last.load(Ordering::Relaxed));
        self.0.last.store(now, Ordering::Relaxed);
        if length >= THREAD_STALL_MS {
            let pause = now << LENGTH_BITS | length.min((1 << LENGTH_BITS) - 1);
            self.0.pause.store(pause, Ordering::Relaxed);
        }
    }

    /// Stops monitoring the thread, even if it panics.
    pub fn sign_off(&self) {
        self.0.over.store(true, Ordering::Relaxed);
    }
}

impl Drop for ProgressReporter {
    fn drop(&mut self) {
        // A panicking thread stays registered, so that it is detected as hung.
        if !std::thread::panicking() {
            self.sign_off();
        }
    }
}

impl ThreadProgressRegistry {
    /// Registers a packet thread. The thread is considered hung if it reports no progress for `limit`.
    pub fn sign_on(&self, name: &str, limit: Duration, now: Duration) -> ProgressReporter {
        self.register(name, limit, true, now)
    }

    /// Like [`Self::sign_on`], but for a control plane thread, which forwarding does not depend on.
    pub fn sign_on_control(&self, name: &str, limit: Duration, now: Duration) -> ProgressReporter {
        self.register(name, limit, false, now)
    }

    /// Returns the name of the thread that has been hung longest, and the time since its last report.
    pub fn late(&self, now: Duration) -> Option<(String, Duration)> {
        self.longest_hung(now, |_, _| true)
    }

    /// Like [`Self::late`], but only for hangs that require a restart of the daemon.
    pub fn dead(&self, now: Duration) -> Option<(String, Duration)> {
        let is_spared = self.condition().is_indispensable;
        self.longest_hung(now, |thread, silent| silent >= RESTART_TIMEOUT && (thread.forwards || !is_spared))
    }

    /// Like [`Self::late`], but only for hangs that require withdrawing the node's routes: a hung packet
    /// thread, or a thread for which a restart is long overdue.
    pub fn fatal(&self, now: Duration) -> Option<(String, Duration)> {
        self.longest_hung(now, |thread, _| thread.forwards)
            .or_else(|| self.dead(now).filter(|(_, silent)| *silent >= PARENT_KILL_TIMEOUT))
    }

    /// The long pauses that have ended since the last call, at most one per thread, in order.
    pub fn take_pauses(&self) -> Vec<Range<Duration>> {
        let take = |thread: &Arc<MonitoredThread>| {
            let pause = thread.pause.swap(0, Ordering::Relaxed);
            let (end, length) = (pause >> LENGTH_BITS, pause & ((1 << LENGTH_BITS) - 1));
            (pause != 0).then(|| Duration::from_millis(end - length)..Duration::from_millis(end))
        };
        let mut pauses: Vec<_> = self.threads.lock().iter().filter_map(take).collect();
        pauses.sort_unstable_by_key(|pause| pause.start);
        pauses
    }

    /// Returns the health monitor's latest result.
    pub fn condition(&self) -> HealthAssessment {
        *self.condition.lock()
    }

    /// Stores the health monitor's latest result.
    pub fn set_condition(&self, condition: HealthAssessment) {
        *self.condition.lock() = condition;
    }

    /// Records whether a watch process is connected. The heartbeat thread calls this.
    pub(crate) fn set_watched(&self, now: Duration, is_watched: bool) {
        let mut since = self.unwatched_since.lock();
        *since = (!is_watched).then(|| since.unwrap_or(now));
    }

    /// Returns how long no watch process has received the heartbeats, or zero if the node sends none.
    pub fn unwatched_for(&self, now: Duration) -> Duration {
        self.unwatched_since.lock().map_or(Duration::ZERO, |since| now.saturating_sub(since))
    }

    /// Registers a thread. Threads beyond [`MAX_MONITORED_THREADS`] are not monitored.
    fn register(&self, name: &str, limit: Duration, forwards: bool, now: Duration) -> ProgressReporter {
        let watched = Arc::new(MonitoredThread {
            name: name.to_owned(),
            limit,
            forwards,
            last: AtomicU64::new(milliseconds(now)),
            pause: AtomicU64::new(0),
            over: AtomicBool::new(false),
        });
        let mut all = self.threads.lock();
        if all.len() < MAX_MONITORED_THREADS {
            all.push(watched.clone());
        } else {
            tracing::warn!(thread = name, "too many threads: this thread is not monitored for hangs");
        }
        ProgressReporter(watched)
    }

    fn longest_hung(
        &self,
        now: Duration,
        counts: impl Fn(&MonitoredThread, Duration) -> bool,
    ) -> Option<(String, Duration)> {
        let mut all = self.threads.lock();
        all.retain(|watched| !watched.over.load(Ordering::Relaxed));
        let silent = |watched: &Arc<MonitoredThread>| {
            now.saturating_sub(Duration::from_millis(watched.last.load(Ordering::Relaxed)))
        };
        let late = all.iter().map(|watched| (watched, silent(watched)));
        let late = late.filter(|(watched, silent)| *silent > watched.limit && counts(watched, *silent));
        late.max_by_key(|(_, silent)| *silent).map(|(watched, silent)| (watched.name.clone(), silent))
    }
}

fn milliseconds(time: Duration) -> u64 {
    u64::try_from(time.as_millis()).unwrap_or(u64::MAX)
}

#[cfg(test)]
mod tests {
    use super::*;

    const LIMIT: Duration = Duration::from_millis(200);

    fn at(milliseconds: u64) -> Duration {
        Duration::from_millis(milliseconds)
    }

    #[test]
    fn thread_without_progress_is_reported_as_late() {
        let progress = ThreadProgressRegistry::default();
        let table = progress.sign_on("table", LIMIT, at(0));
        let shard = progress.sign_on("shard-0", LIMIT, at(0));
        table.beat(at(100));
        assert_eq!(progress.late(at(200)), None);
        assert_eq!(progress.late(at(250)), Some(("shard-0".into(), at(250))));
        shard.beat(at(260));
        assert_eq!(progress.late(at(300)), None);
        assert_eq!(progress.late(at(301)), Some(("table".into(), at(201))));
    }

    #[test]
    fn hung_control_thread_is_fatal_after_60_s_unless_node_is_indispensable() {
        let progress = ThreadProgressRegistry::default();
        let _table = progress.sign_on_control("table", LIMIT, at(0));
        let shard = progress.sign_on("shard-0", LIMIT, at(0));
        assert_eq!(progress.fatal(at(250)), Some(("shard-0".into(), at(250))));
        shard.beat(at(19_900));
        assert_eq!(progress.dead(at(19_999)), None);
        assert_eq!(progress.dead(at(20_000)), Some(("table".into(), at(20_000))));
        assert_eq!(progress.fatal(at(20_000)), None);
        shard.beat(at(59_900));
        assert_eq!(progress.fatal(at(60_000)), Some(("table".into(), at(60_000))));
        progress.set_condition(HealthAssessment { health: Health::Hung, is_indispensable: true });
        assert_eq!((progress.dead(at(60_000)), progress.fatal(at(60_000))), (None, None));
    }

    #[test]
    fn long_thread_pause_is_reported_only_once() {
        let progress = ThreadProgressRegistry::default();
        let shard = progress.sign_on("shard-0", LIMIT, at(1_000));
        for now in [1_149, 1_400, 1_410] {
            shard.beat(at(now));
        }
        assert_eq!(progress.take_pauses().first(), Some(&(at(1_149)..at(1_400))));
        assert!(progress.take_pauses().is_empty());
    }

    #[test]
    fn thread_is_unregistered_on_exit_but_not_on_panic() {
        let progress = Arc::new(ThreadProgressRegistry::default());
        drop(progress.sign_on("ends", LIMIT, at(0)));
        assert_eq!(progress.late(at(1000)), None);
        let of_thread = progress.clone();
        let ended = std::thread::spawn(move || {
            let _reporter = of_thread.sign_on("panics", LIMIT, at(0));
            std::panic::resume_unwind(Box::new(()));
        });
        assert!(ended.join().is_err());
        assert_eq!(progress.late(at(1000)), Some(("panics".into(), at(1000))));
    }

    #[test]
    fn panicked_thread_can_be_unregistered_explicitly() {
        let progress = Arc::new(ThreadProgressRegistry::default());
        let reporter = Arc::new(progress.sign_on("panics", LIMIT, at(0)));
        let of_thread = reporter.clone();
        let ended = std::thread::spawn(move || {
            let _reporter = of_thread;
            std::panic::resume_unwind(Box::new(()));
        });
        assert!(ended.join().is_err());
        assert!(progress.late(at(1000)).is_some());
        reporter.sign_off();
        assert_eq!(progress.late(at(1000)), None);
    }
}
