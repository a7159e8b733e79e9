//! Runs lab tests in parallel, with a limit on the number of VMs (guests).

use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Condvar, Mutex};
use std::thread;
use std::time::Instant;

use holdfast_host::Result;
use holdfast_lab::image::Image;

use super::SuiteOutcome;

/// Maximum number of concurrent guests on two cores. A larger host runs one more.
const GUESTS_AT_ONCE: usize = 3;

/// A test of the lab.
#[derive(Debug, Clone, Copy)]
pub(crate) struct LabTest {
    pub name: &'static str,
    /// How many guests it boots.
    pub guests: usize,
    pub run: fn(&Image) -> Result<()>,
}

/// Runs the tests whose name contains `filter` and prints a line for each as it ends.
pub(crate) fn run_all(image: &Image, tests: &[LabTest], filter: &str) -> SuiteOutcome {
    let cores = thread::available_parallelism().map_or(2, std::num::NonZero::get);
    let capacity = if cores > 2 { GUESTS_AT_ONCE + 1 } else { GUESTS_AT_ONCE };
    let mut largest_first: Vec<_> = tests.iter().filter(|test| test.name.contains(filter)).copied().collect();
    largest_first.sort_by_key(|test| std::cmp::Reverse(test.guests));
    let slots = Semaphore { free: Mutex::new(capacity), freed: Condvar::new(), all: capacity };
    let run = |test: &LabTest| {
        let _taken = slots.take(test.guests);
        SuiteOutcome::single(test.name, run_one(image, test))
    };
    parallel_map(&largest_first, capacity, run).into_iter().collect()
}

/// Applies `work` to the items in order, on `threads` threads. The results are unordered.
pub(crate) fn parallel_map<T: Sync, R: Send>(
    items: &[T],
    threads: usize,
    work: impl Fn(&T) -> R + Sync,
) -> Vec<R> {
    let taken = AtomicUsize::new(0);
    let next = || items.get(taken.fetch_add(1, Ordering::Relaxed));
    thread::scope(|scope| {
        let spawn = |_| scope.spawn(|| std::iter::from_fn(next).map(&work).collect::<Vec<_>>());
        let workers: Vec<_> = (0..threads).map(spawn).collect();
        let results = workers.into_iter().map(|worker| worker.join().expect("a test reports its failure"));
        results.flatten().collect()
    })
}

fn run_one(image: &Image, test: &LabTest) -> std::result::Result<(), String> {
    let start = Instant::now();
    let result = catch_unwind(AssertUnwindSafe(|| (test.run)(image)));
    let result = match result {
        Ok(result) => result.map_err(|error| error.to_string()),
        Err(_) => Err("the test panicked; its message is above".to_owned()),
    };
    let verdict = if result.is_ok() { "ok" } else { "FAILED" };
    println!("    {verdict:6} {:<44} {:5.1} s", test.name, start.elapsed().as_secs_f32());
    result
}

/// A counting semaphore.
struct Semaphore {
    free: Mutex<usize>,
    freed: Condvar,
    all: usize,
}

struct SemaphorePermit<'a> {
    slots: &'a Semaphore,
    count: usize,
}

impl Semaphore {
    /// Takes `count` slots, or all there are if that is less.
    fn take(&self, count: usize) -> SemaphorePermit<'_> {
        let count = count.min(self.all);
        let free = self.free.lock().expect("no panic while the slots are locked");
        let mut free =
            self.freed.wait_while(free, |free| *free < count).expect("no panic while the slots are locked");
        *free -= count;
        SemaphorePermit { slots: self, count }
    }
}

impl Drop for SemaphorePermit<'_> {
    fn drop(&mut self) {
        *self.slots.free.lock().expect("no panic while the slots are locked") += self.count;
        self.slots.freed.notify_all();
    }
}
