//! Non-blocking log output to standard error, so that the daemon never waits for the reader of its log.
//!
//! After [`detach`], lines go into a bounded queue, and one thread writes them. If journald hangs or the
//! log's disk stalls, only that thread blocks, and further lines are dropped and counted.

use std::backtrace::{Backtrace, BacktraceStatus};
use std::collections::VecDeque;
use std::io::{self, Write};
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering::Relaxed};
use std::sync::{Condvar, Mutex, MutexGuard, Once, PoisonError};
use std::time::{Duration, Instant};

use nix::sys::signal::{SigSet, SigmaskHow};

/// Capacity of the queue in bytes, which is about 20,000 lines.
const QUEUE_BYTES_MAX: usize = 4 * 1024 * 1024;
/// How long an exiting process waits for the reader.
const FLUSH_TIMEOUT: Duration = Duration::from_secs(2);
/// Lines share a write up to this size (`PIPE_BUF`). The parent process uses the same descriptor, and longer
/// writes to a pipe are not atomic.
const WRITE_BYTES_MAX: usize = 4_096;
/// After this many writes within a second, the thread collects lines for [`BUSY_PAUSE`] whenever the queue is empty.
const BUSY_WRITES: u32 = 100;
const BUSY_PAUSE: Duration = Duration::from_millis(10);

static QUEUE: LogLineQueue = LogLineQueue::new();
static IS_DETACHED: AtomicBool = AtomicBool::new(false);

/// Writes whole lines to standard error, through the queue if there is one.
#[derive(Clone, Copy, Debug)]
pub struct Stderr;

impl Write for Stderr {
    fn write(&mut self, line: &[u8]) -> io::Result<usize> {
        match IS_DETACHED.load(Relaxed) {
            true => QUEUE.push(line),
            false => io::stderr().write_all(line)?,
        }
        Ok(line.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

/// Writes one line, ignoring errors such as a closed standard error.
pub fn line(text: impl std::fmt::Display) {
    let _ = Stderr.write_all(format!("{text}\n").as_bytes());
}

/// Starts the writer thread, unless it runs already. Panic messages go through the queue as well.
pub fn detach() {
    static STARTED: Once = Once::new();
    STARTED.call_once(|| {
        // The thread inherits this mask. It must not receive signals that the main thread reads from a descriptor.
        let mask = SigSet::all().thread_swap_mask(SigmaskHow::SIG_BLOCK);
        let thread = std::thread::Builder::new().name("log".into());
        let started = thread.spawn(|| QUEUE.serve(io::stderr()));
        let _ = mask.and_then(|mask| mask.thread_set_mask());
        IS_DETACHED.store(started.is_ok(), Relaxed);
        std::panic::set_hook(Box::new(|panic| {
            let (thread, backtrace) = (std::thread::current(), Backtrace::capture());
            line(format_args!("thread '{}' {panic}", thread.name().unwrap_or("unnamed")));
            if backtrace.status() == BacktraceStatus::Captured {
                line(backtrace);
            }
        }));
    });
}

/// A guard that, when dropped, waits briefly for the queued lines to be written.
#[derive(Debug)]
pub struct FlushOnExit;

impl Drop for FlushOnExit {
    fn drop(&mut self) {
        QUEUE.flush(FLUSH_TIMEOUT);
    }
}

/// Lines that were dropped because the queue was full.
pub(super) fn dropped() -> u64 {
    QUEUE.dropped.load(Relaxed)
}

struct LogLineQueue {
    waiting: Mutex<PendingLines>,
    changed: Condvar,
    dropped: AtomicU64,
}

struct PendingLines {
    lines: VecDeque<Vec<u8>>,
    /// The total size of the pending lines, including those that are being written.
    bytes: usize,
    /// Whether the writer thread needs a notification for the next line.
    is_writer_waiting: bool,
}

impl LogLineQueue {
    const fn new() -> Self {
        Self {
            waiting: Mutex::new(PendingLines { lines: VecDeque::new(), bytes: 0, is_writer_waiting: false }),
            changed: Condvar::new(),
            dropped: AtomicU64::new(0),
        }
    }

    fn lock(&self) -> MutexGuard<'_, PendingLines> {
        self.waiting.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn push(&self, line: &[u8]) {
        let mut waiting = self.lock();
        if waiting.bytes + line.len() > QUEUE_BYTES_MAX {
            self.dropped.fetch_add(1, Relaxed);
            return;
        }
        waiting.bytes += line.len();
        waiting.lines.push_back(line.to_vec());
        if std::mem::take(&mut waiting.is_writer_waiting) {
            drop(waiting);
            self.changed.notify_all();
        }
    }

    fn flush(&self, timeout: Duration) {
        drop(self.changed.wait_timeout_while(self.lock(), timeout, |waiting| waiting.bytes > 0));
    }

    /// Waits for a line, and returns as many whole lines as fit into one write.
    fn take_lines(&self) -> Vec<u8> {
        let waiting = self.changed.wait_while(self.lock(), |waiting| {
            waiting.is_writer_waiting = waiting.lines.is_empty();
            waiting.is_writer_waiting
        });
        let lines = &mut waiting.unwrap_or_else(PoisonError::into_inner).lines;
        let mut text = lines.pop_front().unwrap_or_default();
        while let Some(line) = lines.pop_front_if(|line| text.len() + line.len() <= WRITE_BYTES_MAX) {
            text.extend(line);
        }
        text
    }

    /// Writes the queued lines to `output` forever.
    fn serve(&self, mut output: impl Write) -> ! {
        let mut reported = 0;
        let (mut second, mut writes) = (Instant::now(), 0);
        loop {
            let text = self.take_lines();
            let _ = output.write_all(&text);
            if second.elapsed() >= Duration::from_secs(1) {
                (second, writes) = (Instant::now(), 0);
            }
            writes += 1;
            let mut waiting = self.lock();
            waiting.bytes -= text.len();
            if waiting.bytes > 0 {
                continue;
            }
            drop(waiting);
            self.changed.notify_all();
            let lines = self.dropped.load(Relaxed) - reported;
            if lines > 0 {
                reported += lines;
                tracing::warn!(
                    lines,
                    "log lines were dropped because the log was not read; check journald or the log collector"
                );
            }
            if writes > BUSY_WRITES {
                std::thread::sleep(BUSY_PAUSE);
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use std::io::{BufRead, BufReader};

    use super::*;

    #[test]
    fn full_log_queue_drops_new_lines_without_blocking() {
        static QUEUE: LogLineQueue = LogLineQueue::new();
        const LINES: u64 = 100_000;
        let (reader, writer) = io::pipe().expect("a pipe");
        for number in 0..LINES {
            QUEUE.push(format!("{number:099}\n").as_bytes());
        }
        let kept = LINES - QUEUE.dropped.load(Relaxed);
        assert_eq!(kept, QUEUE_BYTES_MAX as u64 / 100);
        std::thread::spawn(|| QUEUE.serve(writer));
        QUEUE.flush(Duration::from_millis(10));
        let numbers = BufReader::new(reader).lines().map(|line| line.expect("a line").parse::<u64>());
        assert!(numbers.take(kept as usize).eq((0..kept).map(Ok)));
    }

    #[test]
    fn whole_lines_share_a_write_that_stays_atomic() {
        let queue = LogLineQueue::new();
        for bytes in [4_000, 96, 1, 5_000, 2] {
            queue.push(&vec![b'x'; bytes]);
        }
        assert_eq!([(); 4].map(|()| queue.take_lines().len()), [4_096, 1, 5_000, 2]);
    }
}
