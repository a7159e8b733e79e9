//! Requests a delegated IPv6 prefix from the remote LNS of a site-to-site tunnel, by DHCPv6 over PPP.

use std::time::Duration;

use holdfast_cluster::records::SessionRow;
use holdfast_ppp::Seed;
use ipnet::Ipv6Net;

use super::dhcp6::{Client, Duid};
use super::packet::{self, ReceivedPacket};
use super::{frame, link_local_address};

/// Wraps the DHCPv6 client's messages in IPv6 packets and PPP frames.
#[derive(Debug)]
pub(crate) struct PrefixDelegationClient(Client);

impl PrefixDelegationClient {
    /// Starts the client once IPV6CP is open on the site's link. `held` is the prefix already stored in the
    /// row.
    pub(crate) fn begin(now: Duration, site: &str, held: Option<Ipv6Net>, seed: impl Into<Seed>) -> Self {
        Self(Client::begin(now, site, held, seed))
    }

    /// Handles an IPv6 packet from the remote LNS, and returns whether the delegated prefix changed or was
    /// lost. Router Advertisements are ignored, because this side is a router.
    pub(crate) fn handle_packet(&mut self, now: Duration, duid: Duid, octets: &[u8]) -> bool {
        match packet::parse(octets) {
            Some(ReceivedPacket::Answer(message)) => self.0.handle_message(now, duid, message),
            _ => false,
        }
    }

    /// Returns a PPP frame for the remote LNS if one is due. The prefix may expire in this call.
    pub(crate) fn handle_timeout(&mut self, now: Duration, duid: Duid, row: &SessionRow) -> Option<Vec<u8>> {
        let message = self.0.handle_timeout(now, duid)?;
        Some(frame(&packet::dhcp_to_servers(link_local_address(row), &message)))
    }

    /// See [`Client::prefix`].
    pub(crate) fn prefix(&self) -> Option<Ipv6Net> {
        self.0.prefix()
    }

    /// Returns when [`Self::handle_timeout`] must be called next.
    pub(crate) fn poll_timeout(&self) -> Duration {
        self.0.poll_timeout()
    }
}
