//! Non-blocking log output to standard error, so that the daemon never waits for the reader of its log.
//!
//! After [`detach`], lines go into a bounded queue, and one thread writes them. If journald hangs or the
//! log's disk stalls, only that thread blocks, and further lines are dropped and counted.
//!
//! `tracing-appender` is not used, because its guard prints to standard output if the queue is full at exit. Under
//! systemd that is the same stalled socket, so the process would never end.

use std::backtrace::{Backtrace, BacktraceStatus};
use std::io::{self, BufWriter, Write};
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::sync::{Once, OnceLock};
use std::time::{Duration, Instant};

use crossbeam_channel::{Receiver, Sender};
use nix::sys::signal::{SigSet, SigmaskHow};

/// Capacity of the queue.
const QUEUE_LINES_MAX: usize = 20_000;
/// How long an exiting process waits for the reader.
const FLUSH_TIMEOUT: Duration = Duration::from_secs(2);
/// Lines share a write up to this size (`PIPE_BUF`). The parent process uses the same descriptor, and longer
/// writes to a pipe are not atomic.
const WRITE_BYTES_MAX: usize = 4_096;
/// After this many writes within a second, the thread collects lines for [`BUSY_PAUSE`] whenever the queue is empty.
const BUSY_WRITES: u32 = 100;
const BUSY_PAUSE: Duration = Duration::from_millis(10);

static QUEUE: OnceLock<Sender<Entry>> = OnceLock::new();
static DROPPED: AtomicU64 = AtomicU64::new(0);

/// Writes whole lines to standard error, through the queue if there is one.
#[derive(Clone, Copy, Debug)]
pub struct Stderr;

impl Write for Stderr {
    fn write(&mut self, line: &[u8]) -> io::Result<usize> {
        match QUEUE.get() {
            Some(queue) => push(queue, line),
            None => io::stderr().write_all(line)?,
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
        let (queue, entries) = crossbeam_channel::bounded(QUEUE_LINES_MAX);
        if thread.spawn(|| serve(entries, io::stderr())).is_ok() {
            let _ = QUEUE.set(queue);
        }
        let _ = mask.and_then(|mask| mask.thread_set_mask());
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
        if let Some(queue) = QUEUE.get() {
            flush(queue, FLUSH_TIMEOUT);
        }
    }
}

/// Lines that were dropped because the queue was full.
pub(super) fn dropped() -> u64 {
    DROPPED.load(Relaxed)
}

enum Entry {
    Line(Vec<u8>),
    /// Asks for a reply once all earlier lines are written.
    Flush(Sender<()>),
}

fn push(queue: &Sender<Entry>, line: &[u8]) {
    if queue.try_send(Entry::Line(line.to_vec())).is_err() {
        DROPPED.fetch_add(1, Relaxed);
    }
}

fn flush(queue: &Sender<Entry>, timeout: Duration) {
    let ((reply, written), deadline) = (crossbeam_channel::bounded(1), Instant::now() + timeout);
    if queue.send_deadline(Entry::Flush(reply), deadline).is_ok() {
        let _ = written.recv_deadline(deadline);
    }
}

/// Writes the queued lines to `output`.
fn serve(entries: Receiver<Entry>, output: impl Write) {
    // `BufWriter` writes what it holds before a line that does not fit, so it never splits a line.
    let mut output = BufWriter::with_capacity(WRITE_BYTES_MAX, output);
    let (mut second, mut writes, mut reported) = (Instant::now(), 0, 0);
    for entry in &entries {
        match entry {
            Entry::Line(line) => drop(output.write_all(&line)),
            Entry::Flush(reply) => drop((output.flush(), reply.send(()))),
        }
        if !entries.is_empty() {
            continue;
        }
        let _ = output.flush();
        let lines = dropped() - reported;
        if lines > 0 {
            reported += lines;
            tracing::warn!(
                lines,
                "log lines were dropped because the log was not read; check journald or the log collector"
            );
        }
        if second.elapsed() >= Duration::from_secs(1) {
            (second, writes) = (Instant::now(), 0);
        }
        writes += 1;
        if writes > BUSY_WRITES {
            std::thread::sleep(BUSY_PAUSE);
        }
    }
}

#[cfg(test)]
mod tests {
    use std::io::{BufRead, BufReader};

    use super::*;

    #[test]
    fn full_log_queue_drops_new_lines_without_blocking() {
        const LINES: u64 = 100_000;
        let (queue, entries) = crossbeam_channel::bounded(QUEUE_LINES_MAX);
        let (reader, writer) = io::pipe().expect("a pipe");
        for number in 0..LINES {
            push(&queue, format!("{number:099}\n").as_bytes());
        }
        let kept = LINES - dropped();
        assert_eq!(kept, QUEUE_LINES_MAX as u64);
        std::thread::spawn(|| serve(entries, writer));
        flush(&queue, Duration::from_millis(10));
        let numbers = BufReader::new(reader).lines().map(|line| line.expect("a line").parse::<u64>());
        assert!(numbers.take(kept as usize).eq((0..kept).map(Ok)));
    }

    #[test]
    fn whole_lines_share_a_write_that_stays_atomic() {
        struct Sizes(Vec<usize>);
        impl Write for Sizes {
            fn write(&mut self, text: &[u8]) -> io::Result<usize> {
                self.0.push(text.len());
                Ok(text.len())
            }

            fn flush(&mut self) -> io::Result<()> {
                Ok(())
            }
        }
        let ((queue, entries), mut sizes) = (crossbeam_channel::unbounded(), Sizes(Vec::new()));
        for bytes in [4_000, 96, 1, 5_000, 2] {
            push(&queue, &vec![b'x'; bytes]);
        }
        drop(queue);
        serve(entries, &mut sizes);
        assert_eq!(sizes.0, [4_096, 1, 5_000, 2]);
    }
}
