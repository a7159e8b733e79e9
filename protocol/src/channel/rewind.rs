//! Detects a peer that has rewound its Ns.
//!
//! After a timeout, FreeBSD's ng_l2tp, which mpd5 uses, repeats its oldest message and counts the later ones as never
//! sent. If those have arrived, it ignores the Nr that RFC 2661 §5.8 requires, and finally closes the tunnel. Such a
//! peer needs an Nr just past the repeated message.

use crate::sequence::distance;

/// How many messages a peer can have rewound: the largest send window of ng_l2tp.
const REWOUND_MESSAGES_MAX: u16 = 128;

/// Watches the Ns of one peer's messages. Two copies of a message are all that it needs, so it is not stored.
#[derive(Clone, Copy, Debug, Default)]
pub struct RewindDetector {
    last_ns: Option<u16>,
    last_partial_nr: Option<u16>,
}

impl RewindDetector {
    /// Handles a message with this `ns`, which is acknowledged with `nr`. Returns a lower Nr if the peer may need one.
    ///
    /// Send that between two acknowledgements with `nr`: a LAC that has lost its sequence numbers learns them from the
    /// first reply, and xl2tpd keeps the last Nr even if it goes back.
    pub fn partial_nr(&mut self, ns: u16, nr: u16) -> Option<u16> {
        // A peer that has accepted a partial Nr repeats the next message. A timeout for each would take minutes.
        let is_stuck = self.last_ns.replace(ns) == Some(ns) || self.last_partial_nr == Some(ns);
        let is_behind = (2..=REWOUND_MESSAGES_MAX).contains(&distance(nr, ns));
        self.last_partial_nr = (is_stuck && is_behind).then_some(ns.wrapping_add(1));
        self.last_partial_nr
    }
}
