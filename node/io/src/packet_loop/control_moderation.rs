//! Avoids a wake-up for each control message while the control thread is busy, like a NIC's interrupt moderation.
//!
//! Such messages would only move from the socket to the control thread's queue, and wait there. A socket that had
//! nothing else is therefore left out of the next wait. A socket with user data in its last batch is never left out.

use std::time::Duration;

use crate::poller::Poller;

/// The control thread is busy if this many messages wait for it. A single call never has as many.
const BUSY_MESSAGES: usize = 8;
/// The longest wait without the socket. Any other event ends the wait earlier.
const PAUSE_MAX: Duration = Duration::from_millis(1);

/// Decides which L2TP socket the next wait ignores.
#[derive(Debug, Default)]
pub(super) struct ControlModeration {
    /// Datagrams of the current batch that went to the control thread.
    control: usize,
    paused: Option<usize>,
}

impl ControlModeration {
    /// Returns whether the control thread is busy. `queued` messages wait for it.
    pub(super) fn begin_batch(&mut self, queued: usize) -> bool {
        *self = Self::default();
        queued >= BUSY_MESSAGES
    }

    pub(super) fn note_control(&mut self) {
        self.control += 1;
    }

    /// Ends a batch that has emptied its socket while the control thread was busy.
    pub(super) fn end_batch(&mut self, socket: usize, datagrams: usize) {
        self.paused = (datagrams == self.control).then_some(socket);
    }

    /// Selects the sockets for the next wait, and returns how long it may last. `sockets` are indexes in the poller.
    pub(super) fn prepare_wait(&mut self, poller: &mut Poller, sockets: &[usize]) -> Duration {
        let paused = self.paused.take();
        for (socket, index) in sockets.iter().enumerate() {
            poller.set_paused(*index, paused == Some(socket));
        }
        paused.map_or(Duration::MAX, |_| PAUSE_MAX)
    }
}
