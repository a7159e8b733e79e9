//! Limits how often a subscriber may renegotiate PPP.

use std::time::Duration;

use holdfast_ppp::Ncp;
use holdfast_ppp::frame::Frame;
use holdfast_ppp::iana::{code, protocol};

use super::Session;
use crate::rows;

/// The burst size and interval that limit a subscriber's PPP renegotiations. Each renegotiation costs two
/// table changes on all nodes and a RADIUS request. CPEs renegotiate after a power cut or a configuration
/// change.
pub(super) const RENEGOTIATION_BURST: u32 = 5;
pub(super) const RENEGOTIATION_INTERVAL: Duration = Duration::from_secs(5);

impl Session {
    /// Returns whether the frame is a Configure-Request for a protocol that is already open.
    pub(super) fn starts_renegotiation(&self, frame: Frame<'_>) -> bool {
        let is_open = match frame.protocol {
            protocol::LCP => self.link.is_established(),
            protocol::IPCP => rows::is_ncp_open(&self.row, Ncp::Ipcp),
            protocol::IPV6CP => rows::is_ncp_open(&self.row, Ncp::Ipv6cp),
            _ => false,
        };
        is_open && frame.information.first() == Some(&code::CONFIGURE_REQUEST)
    }
}
