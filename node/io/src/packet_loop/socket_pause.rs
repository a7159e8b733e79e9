//! Pauses the polling of an L2TP socket that receives only control messages while the control thread is busy.
//!
//! Waking the packet thread for each of these messages gains nothing, because they would then wait in the
//! control thread's queue. A socket whose last batch contained subscriber data is never paused.

use std::time::Duration;

use crate::poller::Poller;

/// The queue length at which the control thread counts as busy. The setup of one call never queues this many
/// messages.
const BUSY_MESSAGES: usize = 8;
/// The longest time for which a socket is not polled. An event on another descriptor ends the pause earlier.
const PAUSE_MAX: Duration = Duration::from_millis(1);

/// Decides which L2TP socket to leave out of the next poll(2).
#[derive(Debug, Default)]
pub(super) struct L2tpSocketPause {
    /// The number of datagrams in the current receive batch that were passed to the control thread.
    control: usize,
    paused: Option<usize>,
}

impl L2tpSocketPause {
    /// Starts a receive batch, and returns whether the control thread is busy. `queued` is the length of its
    /// queue.
    pub(super) fn begin_batch(&mut self, queued: usize) -> bool {
        *self = Self::default();
        queued >= BUSY_MESSAGES
    }

    pub(super) fn note_control(&mut self) {
        self.control += 1;
    }

    /// Pauses the socket if the batch contained only control messages. Call this only if the socket is now
    /// empty and the control thread is busy.
    pub(super) fn end_batch(&mut self, socket: usize, datagrams: usize) {
        self.paused = (datagrams == self.control).then_some(socket);
    }

    /// Leaves the paused socket out of the next poll(2), and returns the maximum timeout for that call.
    /// `sockets` has the poller's index of each L2TP socket.
    pub(super) fn prepare_wait(&mut self, poller: &mut Poller, sockets: &[usize]) -> Duration {
        let paused = self.paused.take();
        for (socket, index) in sockets.iter().enumerate() {
            poller.set_paused(*index, paused == Some(socket));
        }
        paused.map_or(Duration::MAX, |_| PAUSE_MAX)
    }
}
