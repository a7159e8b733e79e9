//! Pauses the polling of an L2TP socket that receives only control messages while the control thread is busy.
//!
//! Waking the packet thread for each of these messages gains nothing, because they would then wait in the
//! control thread's queue. A socket whose last batch contained subscriber data is never paused.

use std::time::Duration;

use crate::poller::Poller;

/// The queue length at which the control thread counts as busy. The setup of one call never queues this many
/// messages.
const BUSY_MESSAGES: usize = 8;
/// A pause lasts this long for each packet thread of a control thread, because one of many sockets needs longer to
/// collect several messages. An event on another descriptor ends the pause earlier.
const PAUSE_PER_THREAD: Duration = Duration::from_micros(500);
const PAUSE_MIN: Duration = Duration::from_millis(1);
const PAUSE_MAX: Duration = Duration::from_millis(10);
/// A pause above [`PAUSE_MIN`] needs this long without subscriber data, so that it cannot delay a voice call.
const QUIET_TIME: Duration = Duration::from_millis(100);

/// Decides which L2TP socket to leave out of the next poll(2).
#[derive(Debug)]
pub(super) struct L2tpSocketPause {
    length: Duration,
    /// The number of datagrams in the current receive batch that were passed to the control thread.
    control: usize,
    paused: Option<usize>,
    /// No pause begins before this time since boot.
    not_before: Duration,
}

impl L2tpSocketPause {
    pub(super) fn new(packet_threads: usize, control_threads: usize) -> Self {
        let per_control_thread = packet_threads.div_ceil(control_threads.max(1)) as u32;
        let length = (PAUSE_PER_THREAD * per_control_thread).clamp(PAUSE_MIN, PAUSE_MAX);
        Self { length, control: 0, paused: None, not_before: Duration::ZERO }
    }

    /// Starts a receive batch, and returns whether the control thread is busy. `queued` is the length of its
    /// queue.
    pub(super) fn begin_batch(&mut self, queued: usize) -> bool {
        (self.control, self.paused) = (0, None);
        queued >= BUSY_MESSAGES
    }

    pub(super) fn note_control(&mut self) {
        self.control += 1;
    }

    /// Ends a batch of this many datagrams. `pausable` is its socket, if that is now empty and the control thread is
    /// busy.
    pub(super) fn end_batch(&mut self, now: Duration, datagrams: usize, pausable: Option<usize>) {
        if datagrams == self.control {
            self.paused = pausable.filter(|_| now >= self.not_before);
        } else if self.length > PAUSE_MIN {
            self.not_before = now + QUIET_TIME;
        }
    }

    /// Leaves the paused socket out of the next poll(2), and returns the maximum timeout for that call.
    /// `sockets` has the poller's index of each L2TP socket.
    pub(super) fn prepare_wait(&mut self, poller: &mut Poller, sockets: &[usize]) -> Duration {
        let paused = self.paused.take();
        for (socket, index) in sockets.iter().enumerate() {
            poller.set_paused(*index, paused == Some(socket));
        }
        paused.map_or(Duration::MAX, |_| self.length)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns the pause in milliseconds after a batch of one datagram, while the control thread is busy.
    fn pause_after(pause: &mut L2tpSocketPause, now_ms: u64, is_control: bool) -> Option<u128> {
        assert!(pause.begin_batch(BUSY_MESSAGES));
        if is_control {
            pause.note_control();
        }
        pause.end_batch(Duration::from_millis(now_ms), 1, Some(0));
        let timeout = pause.prepare_wait(&mut Poller::default(), &[]);
        (timeout != Duration::MAX).then_some(timeout.as_millis())
    }

    #[test]
    fn pause_grows_with_the_packet_threads_per_control_thread() {
        let pauses = [(1, 1), (8, 4), (16, 4), (64, 4), (64, 2)]
            .map(|(packet, control)| pause_after(&mut L2tpSocketPause::new(packet, control), 0, true));
        assert_eq!(pauses, [1, 1, 2, 8, 10].map(Some));
    }

    #[test]
    fn long_pause_never_falls_between_the_packets_of_a_voice_call() {
        let mut pause = L2tpSocketPause::new(64, 4);
        for voice_ms in (0..=1_000).step_by(20) {
            assert_eq!(pause_after(&mut pause, voice_ms, false), None);
            assert_eq!(pause_after(&mut pause, voice_ms + 19, true), None);
        }
        assert_eq!(pause_after(&mut pause, 1_100, true), Some(8));
    }
}
