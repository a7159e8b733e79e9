//! Adapts the [responder's](super::responder) acknowledgements to how the peer counts.
//!
//! xl2tpd and l2tpns ignore a ZLB unless it has the Ns that they expect, which may have to be guessed. go-l2tp reads
//! nothing more after a ZLB whose Ns is ahead, so it must get no guess. Even the row's Ns is ahead if the owner has not
//! sent its last messages. mpd5 may need a lower Nr.

use std::time::Duration;

use holdfast_cluster::Initiator;
use holdfast_cluster::records::TunnelRow;
use holdfast_protocol::{Acknowledger, Progress, RewindDetector};

/// Parts of the Vendor Names of xl2tpd, its predecessor l2tpd, and l2tpns, in lower case.
const EXACT_NS_VENDORS: [&str; 4] = ["xelerance", "xl2tpd", "adtran", "l2tpns"];

/// Any peer gets guesses once it has ignored this many acknowledgements of one message, or ignored them for this long.
/// go-l2tp has closed its tunnel by then, and a peer with the timers of RFC 2661 has not.
const IGNORED_ACKS_MIN: u8 = 4;
const IGNORED_PERIOD_MIN: Duration = Duration::from_millis(7_500);

/// Whether the peer gets guesses from the start. The row has no Vendor Name of an LNS, but go-l2tp is only a LAC.
pub fn needs_exact_ns(row: &TunnelRow) -> bool {
    let vendor = String::from_utf8_lossy(&row.vendor_name).to_lowercase();
    row.initiator() == Initiator::Local || EXACT_NS_VENDORS.iter().any(|name| vendor.contains(name))
}

/// What is known about one tunnel's peer during one outage.
#[derive(Debug)]
pub struct PeerHabits {
    needs_exact_ns: bool,
    newest: Option<NewestMessage>,
    rewind: RewindDetector,
}

/// The message with the highest Ns.
#[derive(Debug)]
struct NewestMessage {
    ns: u16,
    first_at: Duration,
    repeats: u8,
}

impl PeerHabits {
    /// Starts with the result of [`needs_exact_ns`].
    pub fn new(needs_exact_ns: bool) -> Self {
        Self { needs_exact_ns, newest: None, rewind: RewindDetector::default() }
    }

    /// Adapts the responder's `replies` to a datagram. The first has the datagram's Nr as its Ns, which is never ahead.
    pub fn adapt(
        &mut self,
        now: Duration,
        tunnel: Acknowledger<'_>,
        row: Progress,
        datagram: &[u8],
        mut replies: Vec<Vec<u8>>,
    ) -> Vec<Vec<u8>> {
        let Some(message) = tunnel.read(datagram) else { return replies };
        if !self.needs_exact_ns && !self.ignores_acks(now, message.ns) {
            replies.truncate(1);
        }
        if let Some(nr) = self.rewind.partial_nr(message.ns, row.received) {
            replies.extend([nr, row.received].map(|nr| tunnel.acknowledgement(message.nr, nr)));
        }
        replies
    }

    fn ignores_acks(&mut self, now: Duration, ns: u16) -> bool {
        let Some(newest) = self.newest.as_mut().filter(|newest| newest.ns.wrapping_sub(ns) < 0x8000) else {
            self.newest = Some(NewestMessage { ns, first_at: now, repeats: 0 });
            return false;
        };
        newest.repeats = newest.repeats.saturating_add(u8::from(newest.ns == ns));
        newest.repeats >= IGNORED_ACKS_MIN || now >= newest.first_at + IGNORED_PERIOD_MIN
    }
}

#[cfg(test)]
mod tests {
    use holdfast_protocol::TunnelId;
    use holdfast_protocol::header::ControlHeader;
    use holdfast_protocol::message::Message;

    use super::*;
    use crate::ride_through::responder::OutageAckResponder;

    const ID: TunnelId = TunnelId::new(7).expect("not zero");
    /// The peer has not received the last two messages.
    const ROW: Progress = Progress { received: 20, queued: 10, acknowledged: 8 };

    /// The Ns and Nr of the replies to the last of these HELLOs, each given as its second and Ns.
    fn last_replies(vendor: &str, hellos: &[(u64, u16)]) -> Vec<[u8; 2]> {
        let row = TunnelRow { vendor_name: vendor.into(), ..TunnelRow::default() };
        let (mut habits, mut responder) =
            (PeerHabits::new(needs_exact_ns(&row)), OutageAckResponder::default());
        let (tunnel, mut replies) = (Acknowledger::v2(ID, ID), Vec::new());
        for &(second, ns) in hellos {
            let hello =
                Message::Hello.encode(ControlHeader { tunnel: Some(ID), session: None, ns, nr: 8 }, None);
            let all = responder.respond(tunnel, ROW, &hello).expect("in range");
            replies = habits.adapt(Duration::from_secs(second), tunnel, ROW, &hello, all);
        }
        replies.iter().map(|zlb| [zlb[9], zlb[11]]).collect()
    }

    #[test]
    fn a_few_lost_acknowledgements_bring_no_ns_that_is_ahead() {
        assert_eq!(last_replies("", &[(0, 20)]), [[8, 21]]);
        assert_eq!(last_replies("", &[(0, 20), (1, 20), (3, 20), (7, 20)]), [[8, 21]]);
        let windows: Vec<_> = [0, 1, 3].into_iter().flat_map(|at| (20..24).map(move |ns| (at, ns))).collect();
        assert_eq!(last_replies("", &windows), [[8, 24]]);
        assert_eq!(last_replies("", &[(0, 20), (1, 20), (60, 21), (61, 21)]), [[8, 22]]);
    }

    #[test]
    fn known_peers_and_those_that_keep_repeating_get_guesses() {
        for (vendor, seconds) in
            [("xelerance.com", &[0, 1][..]), ("L2TPNS", &[0, 1]), ("", &[7, 15]), ("", &[0, 1, 2, 3, 4])]
        {
            let hellos: Vec<_> = seconds.iter().map(|second| (*second, 20)).collect();
            assert!(last_replies(vendor, &hellos).contains(&[12, 21]), "{vendor} {seconds:?}");
        }
    }

    #[test]
    fn a_peer_that_has_rewound_behind_the_row_gets_a_partial_nr() {
        assert_eq!(last_replies("", &[(0, 17)]), [[8, 20]]);
        assert_eq!(last_replies("", &[(0, 17), (1, 17)]), [[8, 20], [8, 18], [8, 20]]);
    }
}
