//! Pauses the polling of an L2TP socket whose messages are not worth one wake-up of the packet thread each.
//!
//! Those are control messages while the control thread is busy, because they would only wait in its queue, and the
//! replies to thousands of line probes. A socket whose last batch contained subscriber data is never paused.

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
/// The pause after a batch of probe replies. On average, half of it adds to a line's measured latency.
const REPLY_PAUSE: Duration = PAUSE_MIN;
/// With fewer probe replies per second, that pause would collect too few of them to save a wake-up.
const REPLIES_PER_SECOND_MIN: usize = 5_000;

/// Decides which L2TP socket to leave out of the next poll(2).
#[derive(Debug, Default)]
pub(super) struct L2tpSocketPause {
    length: Duration,
    is_control_busy: bool,
    /// The number of datagrams in the current receive batch that were passed to the control thread.
    control: usize,
    /// The number of its other datagrams that answered probes.
    batch_replies: usize,
    /// The socket, and the length of its pause.
    paused: Option<(usize, Duration)>,
    /// The probe replies of the previous second, and of the second `replies_at_s`.
    replies: [usize; 2],
    replies_at_s: u64,
    /// No pause for control messages begins before this time since boot.
    not_before: Duration,
}

impl L2tpSocketPause {
    pub(super) fn new(packet_threads: usize, control_threads: usize) -> Self {
        let per_control_thread = packet_threads.div_ceil(control_threads.max(1)) as u32;
        let length = (PAUSE_PER_THREAD * per_control_thread).clamp(PAUSE_MIN, PAUSE_MAX);
        Self { length, ..Self::default() }
    }

    /// Starts a receive batch, and returns whether the control thread is busy. `queued` is the length of its
    /// queue.
    pub(super) fn begin_batch(&mut self, queued: usize) -> bool {
        (self.control, self.batch_replies, self.paused) = (0, 0, None);
        self.is_control_busy = queued >= BUSY_MESSAGES;
        self.is_control_busy
    }

    pub(super) fn note_control(&mut self) {
        self.control += 1;
    }

    /// Notes a probe reply that is not passed to the control thread.
    pub(super) fn note_reply(&mut self) {
        self.batch_replies += 1;
    }

    /// Ends a batch of `datagrams`. `emptied` is its socket, if that is now empty.
    pub(super) fn end_batch(&mut self, now: Duration, datagrams: usize, emptied: Option<usize>) {
        let replies = self.batch_replies;
        self.count_replies(now, replies);
        let length = if datagrams == self.control {
            (self.is_control_busy && now >= self.not_before).then_some(self.length)
        } else {
            if self.length > PAUSE_MIN {
                self.not_before = now + QUIET_TIME;
            }
            (self.has_many_replies() && datagrams == self.control + replies).then_some(REPLY_PAUSE)
        };
        self.paused = emptied.zip(length);
    }

    pub(super) fn has_many_replies(&self) -> bool {
        self.replies[0] >= REPLIES_PER_SECOND_MIN
    }

    fn count_replies(&mut self, now: Duration, replies: usize) {
        match now.as_secs().wrapping_sub(std::mem::replace(&mut self.replies_at_s, now.as_secs())) {
            0 => self.replies[1] += replies,
            1 => self.replies = [self.replies[1], replies],
            _ => self.replies = [0, replies],
        }
    }

    /// Leaves the paused socket out of the next poll(2), and returns the maximum timeout for that call.
    /// `sockets` has the poller's index of each L2TP socket.
    pub(super) fn prepare_wait(&mut self, poller: &mut Poller, sockets: &[usize]) -> Duration {
        let paused = self.paused.take();
        for (socket, index) in sockets.iter().enumerate() {
            poller.set_paused(*index, paused.is_some_and(|(paused, _)| paused == socket));
        }
        paused.map_or(Duration::MAX, |(_, length)| length)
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
    fn only_frequent_probe_replies_without_subscriber_data_pause_an_empty_socket() {
        let mut pause = L2tpSocketPause::new(2, 1);
        let mut is_paused_after = |second, datagrams, replies, emptied| {
            assert!(!pause.begin_batch(0));
            (0..replies).for_each(|_| pause.note_reply());
            pause.end_batch(Duration::from_secs(second), datagrams, emptied);
            pause.prepare_wait(&mut Poller::default(), &[]) == REPLY_PAUSE
        };
        let many = REPLIES_PER_SECOND_MIN;
        assert!(!is_paused_after(1, many - 1, many - 1, Some(0)));
        assert!(!is_paused_after(2, many, many, Some(0)), "too few in the previous second");
        assert!(is_paused_after(3, many, many, Some(0)));
        assert!(!is_paused_after(3, 2, 1, Some(0)), "subscriber data");
        assert!(!is_paused_after(3, 1, 1, None), "more datagrams are waiting");
        assert!(!is_paused_after(5, 1, 1, Some(0)), "none in the previous second");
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
