//! Protects a link that has just opened from Configure packets that another node has relayed late.
//!
//! If that node or its connection stalls, the subscriber finishes the negotiation through a third node, and the old
//! packet would start it again (RFC 1661 §4.1). Older packets than [`SETUP_MESSAGE_MAX_AGE`] are dropped on the way, so
//! the protection lasts that long. A subscriber that does want to renegotiate repeats its request.

use std::time::Duration;

use holdfast_io::inbound::SETUP_MESSAGE_MAX_AGE;
use holdfast_lns::rows::is_ncp_open;
use holdfast_lns::timer_table::TimerTable;
use holdfast_planted_bugs::{Bug, is_planted};
use holdfast_ppp::Ncp;
use holdfast_ppp::frame::Frame;
use holdfast_ppp::iana::protocol;
use holdfast_protocol::SessionIds;
use holdfast_table::indexes::directory::TunnelSessionIndex;

/// The codes from Configure-Request to Configure-Reject.
const CONFIGURE_CODES: std::ops::RangeInclusive<u8> = 1..=4;

/// The sessions of a shard that have come online within [`SETUP_MESSAGE_MAX_AGE`].
#[derive(Debug, Default)]
pub(super) struct RecentlyOpened(TimerTable<SessionIds>);

impl RecentlyOpened {
    pub(super) fn note(&mut self, now: Duration, ids: SessionIds) {
        self.0.set(ids, Some(now + SETUP_MESSAGE_MAX_AGE));
    }

    pub(super) fn expire(&mut self, now: Duration) {
        while self.0.pop_due(now).is_some() {}
    }

    /// Whether a relayed frame would reopen the negotiation of a protocol that has just been agreed.
    pub(super) fn is_late(&self, directory: &TunnelSessionIndex, ids: SessionIds, frame: &[u8]) -> bool {
        let is_configure =
            |frame: &Frame<'_>| frame.information.first().is_some_and(|code| CONFIGURE_CODES.contains(code));
        self.0.contains(ids)
            && !is_planted(Bug::LateRequestsDelivered)
            && Frame::parse(frame).ok().filter(is_configure).zip(directory.session(ids.0, ids.1)).is_some_and(
                |(frame, session)| match frame.protocol {
                    protocol::LCP => session.row.is_open(),
                    protocol::IPCP => is_ncp_open(&session.row, Ncp::Ipcp),
                    protocol::IPV6CP => is_ncp_open(&session.row, Ncp::Ipv6cp),
                    _ => false,
                },
            )
    }
}
