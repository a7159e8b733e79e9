//! Lets idle packet threads sleep, and still detects their stalls and hangs.
//!
//! A thread proves that it runs by waking up every [`LONGEST_WAIT`]. Instead of many idle threads, one watcher does
//! that. It polls the descriptors of each sleeping thread, and reports progress for it if none is ready. A thread that
//! has work gets no such help, so its delay counts from the last moment at which it had none.

use std::sync::Arc;
use std::sync::atomic::Ordering::{Acquire, Relaxed};
use std::sync::atomic::{AtomicBool, AtomicU64};
use std::time::Duration;

use parking_lot::Mutex;

use crate::clock;
use crate::poller::Poller;
use crate::process::stall::LONGEST_WAIT;
use crate::process::thread_progress::ProgressProxy;
use crate::wake::WakeSignal;

/// The first packet threads never use the watcher. They send the XDP program's heartbeat, and on a node with no other
/// threads the watcher would save nothing.
pub(crate) const THREADS_AWAKE: usize = 2;
/// A sleeping thread wakes up after this long, which releases its old version of the table and shows that it can run.
pub(crate) const LONGEST_SLEEP: Duration = Duration::from_secs(1);

/// A watcher that has not run for this long is late, and all threads then report their own progress.
const WATCHER_LATE_MS: u64 = 90;

/// When the watcher has last run, in milliseconds since boot, or 0 while it is late.
#[derive(Debug, Default)]
pub(crate) struct WatcherClock(AtomicU64);

impl WatcherClock {
    pub(crate) fn is_on_time(&self) -> bool {
        self.0.load(Relaxed) != 0
    }

    /// Returns `true` to one caller, which must wake all threads.
    pub(crate) fn has_become_late(&self, now: Duration) -> bool {
        let is_late = |ran: u64| ran != 0 && ran + WATCHER_LATE_MS < now.as_millis() as u64;
        self.0.try_update(Relaxed, Relaxed, |ran| is_late(ran).then_some(0)).is_ok()
    }
}

/// What the watcher knows of one packet thread.
#[derive(Debug)]
pub(crate) struct Sleeper {
    descriptors: Mutex<Poller>,
    /// When the thread's timeout expires, in milliseconds since boot, or 0 while it is awake.
    until_ms: AtomicU64,
    progress: ProgressProxy,
    wake: Arc<WakeSignal>,
}

impl Sleeper {
    pub(crate) fn new(progress: ProgressProxy, wake: Arc<WakeSignal>) -> Self {
        Self { descriptors: Mutex::default(), until_ms: AtomicU64::new(0), progress, wake }
    }

    /// Announces a sleep. Returns `false` instead of waiting for the watcher, and the thread must then wake up as
    /// usual.
    pub(crate) fn begin(&self, poller: &Poller, until: Duration) -> bool {
        let Some(mut descriptors) = self.descriptors.try_lock() else { return false };
        descriptors.copy_from(poller);
        self.until_ms.store(until.as_millis() as u64, Relaxed);
        true
    }

    /// Ends a sleep. Returns when the thread was last known to have no work.
    pub(crate) fn end(&self) -> Duration {
        self.until_ms.store(0, Relaxed);
        self.progress.last()
    }

    fn check(&self, now: Duration) {
        let mut descriptors = self.descriptors.lock();
        if let until_ms @ 1.. = self.until_ms.load(Relaxed) {
            match (now.as_millis() as u64) < until_ms && descriptors.is_idle() {
                true => self.progress.beat(now),
                // The XDP program can fill its ring without a wake-up, and a suspended host extends a timeout.
                false => self.wake.notify(),
            }
        }
    }
}

/// Watches the threads until `stop` is set.
pub(crate) fn run(watch: &WatcherClock, sleepers: &[Arc<Sleeper>], stop: &AtomicBool) {
    while !stop.load(Acquire) {
        let now = clock::since_boot();
        watch.0.store(now.as_millis() as u64, Relaxed);
        sleepers.iter().for_each(|sleeper| sleeper.check(now));
        std::thread::sleep(LONGEST_WAIT);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::ThreadProgressRegistry;

    #[test]
    fn late_watcher_is_reported_once_and_ends_long_sleeps() {
        let watch = WatcherClock(1_000.into());
        let states = [1_050, 1_100, 1_150]
            .map(|ms| (watch.has_become_late(Duration::from_millis(ms)), watch.is_on_time()));
        assert_eq!(states, [(false, true), (true, false), (false, false)]);
    }

    #[test]
    fn thread_is_hung_unless_it_sleeps_without_work_and_before_its_timeout() {
        let ms = Duration::from_millis;
        let cases = [
            (1_000, false, false, false),
            (1_000, true, false, true),
            (200, false, false, true),
            (1_000, false, true, true),
        ];
        for (until, has_work, has_woken, is_hung) in cases {
            let registry = ThreadProgressRegistry::default();
            let progress = registry.sign_on("packets-2", ms(500), ms(0));
            let wake = Arc::new(WakeSignal::new().expect("an eventfd"));
            let (sleeper, mut poller) =
                (Sleeper::new(ProgressProxy::of(&progress), wake.clone()), Poller::default());
            poller.add(&wake);
            assert!(sleeper.begin(&poller, ms(until)));
            sleeper.check(ms(150));
            has_work.then(|| wake.notify());
            has_woken.then(|| sleeper.end());
            (4..=18).for_each(|round| sleeper.check(ms(50 * round)));
            assert_eq!(registry.fatal(ms(900)).is_some(), is_hung);
            assert_eq!(sleeper.end(), ms(if is_hung { 150 } else { 900 }));
        }
    }
}
