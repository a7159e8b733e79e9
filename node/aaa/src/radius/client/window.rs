//! Congestion control: limits the number of requests in flight to one RADIUS server.
//!
//! After an outage, tens of thousands of subscribers connect at once, while a server with a database answers a few
//! hundred requests per second. If the server got all requests at once, it would answer most of them too late and
//! appear dead meanwhile. The window therefore admits only as many requests as the server answers well within the
//! retransmission timeout. The others wait in the client.

use std::time::Duration;

use super::slots::SOCKETS_MAX;

/// Requests at once to a server whose speed is not known.
pub const AT_FIRST: usize = 256;
/// A server is quick if it answers in this part of the time after which a request is sent again.
const QUICK: u32 = 8;
/// All identifiers of all sockets.
const MOST: usize = SOCKETS_MAX as usize * 256;

/// See the module.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Window {
    size: usize,
    /// Requests with the server now, but for those that somebody else was asked since.
    used: usize,
}

impl Default for Window {
    fn default() -> Self {
        Self {
            size: AT_FIRST,
            used: 0,
        }
    }
}

impl Window {
    /// Whether the server may be given one more.
    pub fn has_room(&self) -> bool {
        self.used < self.size
    }

    /// It is given one.
    pub fn take(&mut self) {
        self.used += 1;
    }

    /// One of them is over.
    pub fn give_back(&mut self) {
        self.used = self.used.saturating_sub(1);
    }

    /// A request was answered after `wait`; it would be sent again after `timeout`. A server that is quick though its window is full takes
    /// more.
    pub fn on_answer(&mut self, wait: Duration, timeout: Duration) {
        if !self.has_room() && wait < timeout / QUICK {
            self.size = (self.size + 1).min(MOST);
        }
    }

    /// A request was not answered in time.
    pub fn on_silence(&mut self) {
        self.size = AT_FIRST;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn it_grows_for_a_quick_server_that_is_given_all_it_may_have() {
        let (quick, slow, timeout) = (
            Duration::from_millis(5),
            Duration::from_secs(1),
            Duration::from_secs(2),
        );
        let mut window = Window::default();
        window.on_answer(quick, timeout);
        assert_eq!(window.size, AT_FIRST, "it is not full");
        (0..AT_FIRST).for_each(|_| window.take());
        assert!(!window.has_room());
        window.on_answer(slow, timeout);
        assert!(!window.has_room(), "it has enough to do");
        window.on_answer(quick, timeout);
        assert!(window.has_room());
        for _ in 0..2 * MOST {
            window.take();
            window.on_answer(quick, timeout);
        }
        assert_eq!(window.size, MOST);
        window.on_silence();
        assert_eq!(window.size, AT_FIRST);
    }
}
