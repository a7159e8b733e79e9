//! A periodic task that two threads on different CPUs share, so that one stalled CPU does not delay it.
//!
//! A CPU can stall for hundreds of milliseconds while the others run: the hypervisor pauses it, or the kernel
//! does long work without preemption. A timer on a paused CPU does not fire, whatever its thread's priority.

use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use nix::sched::{CpuSet, sched_getaffinity, sched_setaffinity};
use nix::unistd::Pid;
use parking_lot::Mutex;

use crate::clock;

/// How late the primary thread may be before the backup runs the task.
const BACKUP_DELAY: Duration = Duration::from_millis(20);

#[derive(Clone, Copy, Debug)]
pub(super) enum TimerRole {
    Primary,
    Backup,
}

pub(super) struct RedundantTimer<T> {
    interval: Duration,
    /// When the task is due next, and its state.
    state: Mutex<(Duration, T)>,
}

impl<T> RedundantTimer<T> {
    /// Creates a timer that is due at once.
    pub(super) fn new(interval: Duration, state: T) -> Self {
        let state = Mutex::new((clock::since_boot(), state));
        Self { interval, state }
    }

    /// Runs `task` whenever it is due, until `stop` is set and the thread is unparked. Restricts the calling
    /// thread to half of its CPUs.
    pub(super) fn run(&self, role: TimerRole, stop: &AtomicBool, task: impl Fn(&mut T, Duration)) {
        let this_thread = Pid::from_raw(0);
        // This fails if the half is empty. The threads then share a CPU.
        let _ =
            sched_getaffinity(this_thread).and_then(|all| sched_setaffinity(this_thread, &half(&all, role)?));
        let delay = match role {
            TimerRole::Primary => Duration::ZERO,
            TimerRole::Backup => BACKUP_DELAY,
        };
        loop {
            let mut guard = self.state.lock();
            // Check under the lock, so that no task runs after the other thread has returned.
            if stop.load(Ordering::Relaxed) {
                return;
            }
            let ((due, state), now) = (&mut *guard, clock::since_boot());
            if now >= *due + delay {
                task(state, now);
                *due = now + self.interval;
            }
            let wake_at = *due + delay;
            drop(guard);
            std::thread::park_timeout(wake_at.saturating_sub(clock::since_boot()));
        }
    }

    pub(super) fn with_state(&self, action: impl FnOnce(&T)) {
        action(&self.state.lock().1);
    }
}

/// Returns every second CPU of `all`.
fn half(all: &CpuSet, role: TimerRole) -> nix::Result<CpuSet> {
    let mut half = CpuSet::new();
    members(all).skip(role as usize).step_by(2).try_for_each(|cpu| half.set(cpu))?;
    Ok(half)
}

fn members(set: &CpuSet) -> impl Iterator<Item = usize> {
    (0..CpuSet::count()).filter(|cpu| set.is_set(*cpu) == Ok(true))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_threads_get_different_cpus_from_the_allowed_set() {
        let mut all = CpuSet::new();
        for cpu in [2, 4, 70] {
            all.set(cpu).expect("a valid CPU");
        }
        let cpus = |role| Vec::from_iter(members(&half(&all, role).expect("valid CPUs")));
        assert_eq!(cpus(TimerRole::Primary), [2, 70]);
        assert_eq!(cpus(TimerRole::Backup), [4]);
    }
}
