//! Supervises background tasks and auxiliary threads, so that none of them dies unnoticed.
//!
//! Each panic of a [`Task`] is logged, counted and listed in [`failures`]. The method that runs the work selects
//! what follows:
//!
//! | Policy | On a thread | As a future |
//! |---|---|---|
//! | Restart after a delay | [`Task::run`], [`Task::spawn_thread`] | [`Task::spawn`], [`Task::must_restart`] |
//! | Stop the node | [`Task::run_or_stop_node`] | |
//! | The caller decides | [`Task::catch`] | [`Task::catch_async`] |
//!
//! Prefer a restart, because replicated data can cause the same panic on every member. Work that returns is finished.
//! Like the panic hook, the record of failures belongs to the process. The table's thread, the packet threads and the
//! actors have their own recovery.

mod failure;

use std::collections::BTreeMap;
use std::future::poll_fn;
use std::panic::{self, AssertUnwindSafe};
use std::sync::atomic::AtomicBool;
use std::sync::atomic::Ordering::SeqCst;
use std::sync::{Arc, OnceLock};
use std::task::Poll;
use std::time::Duration;
use std::{io, thread};

use holdfast_planted_bugs::task_panic;
use holdfast_telemetry::metrics::{Counter, Metrics};
use holdfast_telemetry::throttled;
use parking_lot::Mutex;
use tokio::sync::SetOnce;
use tokio::task::{JoinError, JoinHandle};

pub use self::failure::Failure;
use crate::clock;

/// Bounded, because the names are literals.
static FAILURES: Mutex<BTreeMap<&str, Failure>> = Mutex::new(BTreeMap::new());
static FATAL_FAILURE: SetOnce<&str> = SetOnce::const_new();
static METRICS: OnceLock<Arc<Metrics>> = OnceLock::new();
static IS_STOPPING: AtomicBool = AtomicBool::new(false);

/// The identity of some background work. Operators see the name.
#[derive(Clone, Copy, Debug)]
pub struct Task {
    name: &'static str,
    is_essential: bool,
}

/// The last phase of the node in which a task runs.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Phase {
    /// Until the node begins to stop.
    Serving,
    /// While the node hands over or disconnects its sessions.
    Stopping,
}

/// The tasks that end with a [`Phase`]. All others run until the process exits.
#[derive(Debug, Default)]
pub struct Tasks(Vec<(Phase, JoinHandle<()>)>);

impl Tasks {
    /// Like [`Task::spawn`], for a task that ends with [`Phase::Serving`].
    pub fn spawn<C, F>(&mut self, task: Task, context: &C, work: fn(C) -> F)
    where
        C: Clone + Send + 'static,
        F: Future<Output = ()> + Send + 'static,
    {
        self.add(Phase::Serving, task.spawn(context, work));
    }

    /// Adds a task that is already supervised.
    pub fn add(&mut self, phase: Phase, task: JoinHandle<()>) {
        self.0.push((phase, task));
    }

    /// Aborts the tasks of this phase. From now on, threads are not restarted, because the stop waits for them.
    pub fn end(&self, phase: Phase) {
        IS_STOPPING.store(true, SeqCst);
        self.0.iter().filter(|(last, _)| *last <= phase).for_each(|(_, task)| task.abort());
    }
}

impl Task {
    /// Work that service, billing or failover needs. The node is not ready while it keeps failing.
    pub const fn essential(name: &'static str) -> Self {
        Self { name, is_essential: true }
    }

    /// Work without which the node is still ready, such as diagnostics.
    pub const fn optional(name: &'static str) -> Self {
        Self { name, is_essential: false }
    }

    /// Runs `work` with a copy of `context` on the current runtime, and again after each panic.
    pub fn spawn<C, F>(self, context: &C, work: fn(C) -> F) -> JoinHandle<()>
    where
        C: Clone + Send + 'static,
        F: Future<Output = ()> + Send + 'static,
    {
        let context = context.clone();
        tokio::spawn(async move { while self.must_restart(work(context.clone())).await {} })
    }

    /// Runs `work`. After a panic, waits and returns `true`. Loop over it where something must survive the restart,
    /// such as a socket, or a receiver that can be taken only once.
    pub async fn must_restart(self, work: impl Future<Output = ()>) -> bool {
        let has_panicked = self.catch_async(work).await.is_none();
        if has_panicked {
            tokio::time::sleep(self.restart_delay()).await;
        }
        has_panicked
    }

    /// Calls [`Self::run`] on a new thread with the task's name.
    pub fn spawn_thread(self, work: impl FnMut() + Send + 'static) -> io::Result<thread::JoinHandle<()>> {
        thread::Builder::new().name(self.name.into()).spawn(move || self.run(work))
    }

    /// Runs `work` on this thread, and again after each panic.
    pub fn run(self, mut work: impl FnMut()) {
        while self.catch(&mut work).is_none() && !IS_STOPPING.load(SeqCst) {
            thread::sleep(self.restart_delay());
        }
    }

    /// Runs work whose state only a new process can rebuild. A panic completes [`fatal_failure`].
    pub(crate) fn run_or_stop_node(self, work: impl FnOnce()) {
        if self.catch(work).is_none() {
            // A node that is already stopping needs no second reason.
            let _ = FATAL_FAILURE.set(self.name);
        }
    }

    /// Runs `work` once. After a panic, reports the failure and returns `None`.
    pub fn catch<T>(self, work: impl FnOnce() -> T) -> Option<T> {
        let work = || {
            task_panic::strike(self.name);
            work()
        };
        panic::catch_unwind(AssertUnwindSafe(work)).inspect_err(|_| self.report_panic()).ok()
    }

    /// Like [`Self::catch`], for a future.
    pub async fn catch_async<T>(self, work: impl Future<Output = T>) -> Option<T> {
        let mut work = std::pin::pin!(work);
        poll_fn(|cx| self.catch(|| work.as_mut().poll(cx).map(Some)).unwrap_or(Poll::Ready(None))).await
    }

    /// Whether restarts have not helped.
    pub fn keeps_failing(self) -> bool {
        FAILURES.lock().get(self.name).is_some_and(|failure| failure.persists(clock::since_boot()))
    }

    fn restart_delay(self) -> Duration {
        FAILURES.lock().get(self.name).map_or(Duration::ZERO, Failure::restart_delay)
    }

    /// The panic hook has already logged the message and its location.
    fn report_panic(self) {
        FAILURES.lock().entry(self.name).or_insert(Failure::of(self)).note_panic(clock::since_boot());
        if let Some(metrics) = METRICS.get() {
            metrics.count(Counter::TaskFailures);
        }
        throttled!(error, task = self.name, "a background task panicked; please report this bug");
    }
}

/// Starts counting the failures of tasks, and all panics, including those of single requests and connections.
pub fn count_panics_in(metrics: Arc<Metrics>) {
    if METRICS.set(metrics.clone()).is_ok() {
        let log = panic::take_hook();
        panic::set_hook(Box::new(move |panic| {
            metrics.count(Counter::Panics);
            log(panic);
        }));
    }
}

/// The tasks that have panicked recently.
pub fn failures(now: Duration) -> Vec<Failure> {
    FAILURES.lock().values().filter(|failure| failure.is_recent(now)).copied().collect()
}

/// Waits until a task has failed for which the node must stop, and returns its name.
pub async fn fatal_failure() -> &'static str {
    FATAL_FAILURE.wait().await
}

/// Whether [`fatal_failure`] has completed.
pub fn has_fatal_failure() -> bool {
    FATAL_FAILURE.initialized()
}

/// Runs a blocking step of a task on another thread. Its panic becomes a panic of that task.
pub async fn blocking<T: Send + 'static>(work: impl FnOnce() -> T + Send + 'static) -> T {
    match propagate_panic(tokio::task::spawn_blocking(work).await) {
        Some(done) => done,
        // The runtime is shutting down, and drops the caller next.
        None => std::future::pending().await,
    }
}

/// Turns the panic of a job into a panic of the task that has joined it. Returns `None` for a cancelled job.
pub fn propagate_panic<T>(joined: Result<T, JoinError>) -> Option<T> {
    match joined {
        Err(error) if error.is_panic() => panic::resume_unwind(error.into_panic()),
        joined => joined.ok(),
    }
}

#[cfg(test)]
mod tests {
    use std::sync::atomic::AtomicU32;

    use super::*;

    #[tokio::test]
    async fn task_restarts_after_panics_of_a_blocking_step_but_not_after_it_returns() {
        let (task, runs) = (Task::essential("test-restart"), Arc::new(AtomicU32::new(0)));
        let running = task.spawn(&runs, |runs| blocking(move || assert!(runs.fetch_add(1, SeqCst) >= 2)));
        running.await.expect("the panics are contained");
        assert_eq!(runs.load(SeqCst), 3);
        assert!(failures(clock::since_boot()).iter().any(|failure| failure.name() == task.name));
    }

    #[tokio::test]
    async fn stop_ends_tasks_by_phase_and_is_not_held_up_by_a_failing_thread() {
        let (task, mut tasks) = (Task::optional("test-phases"), Tasks::default());
        let thread = task.spawn_thread(|| panic!("always")).expect("a thread");
        tasks.spawn(task, &(), |()| std::future::pending());
        tasks.add(Phase::Stopping, task.spawn(&(), |()| std::future::pending()));
        for phase in [Phase::Serving, Phase::Stopping] {
            assert!(!tasks.0[0].1.is_finished());
            tasks.end(phase);
            assert!(tasks.0.remove(0).1.await.is_err_and(|error| error.is_cancelled()));
        }
        thread.join().expect("the panics are contained");
    }

    #[tokio::test]
    async fn first_fatal_panic_stops_the_node() {
        Task::essential("test-finished").run_or_stop_node(|| ());
        Task::essential("test-fatal").run_or_stop_node(|| panic!("once"));
        assert_eq!(fatal_failure().await, "test-fatal");
    }
}
