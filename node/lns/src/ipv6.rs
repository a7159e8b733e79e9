//! Router Advertisements and DHCPv6 for a subscriber whose IPV6CP is open.
//!
//! ```text
//!   0x0057 frame of the subscriber --> packet --> Router Solicitation --> ra    --> frame
//!                                             `-> DHCPv6              --> dhcp6 --> frame
//!   timer ------------------------------------------------------------> ra    --> frame
//! ```
//!
//! All message contents come from the session's row and its policy, so another node gives the same replies after a
//! failover. The only local state is the advertisement schedule, and what the CPE has asked for.

mod counter;
pub mod cpe_options;
pub mod dhcp6;
mod packet;
pub(crate) mod ra;
mod requests;
mod site_prefix_request;

use std::net::Ipv6Addr;
use std::sync::Arc;
use std::time::Duration;

use holdfast_cluster::records::{Grant, PppRow, SessionRow};
use holdfast_ppp::iana::protocol;
use holdfast_ppp::{Seed, frame};

use self::cpe_options::{CpeOptions, DhcpOption, DomainName};
use self::dhcp6::Duid;
use self::packet::ReceivedPacket;
use self::ra::{Advertisement, AdvertisementTimer};
use super::entropy::SeededRng;
use super::rows;
use super::rows::ipv6::{LINK_LENGTH, PrefixKind, of_kind};

pub use counter::Ipv6Counter;
pub use requests::{CpeRequests, DhcpProgress};
pub(crate) use site_prefix_request::PrefixDelegationClient;

/// The minimum MTU of an IPv6 link, in bytes (RFC 8200 §5).
pub const MIN_MTU: u16 = 1280;

/// Maximum number of DNS servers sent to a subscriber. Further servers are ignored.
const DNS_SERVERS_MAX: usize = 8;

/// Sends Router Advertisements and answers DHCPv6 for one subscriber.
#[derive(Debug)]
pub(crate) struct Ipv6Services {
    schedule: AdvertisementTimer,
    carried: u16,
    pub offer: Ipv6Offer,
    pub requests: CpeRequests,
}

/// What a session is offered beside the values in its row.
#[derive(Clone, Debug, Default)]
pub struct Ipv6Offer {
    /// Whether every member would renew the lease of an address.
    pub leases_addresses: bool,
    /// The options of the session's policy.
    pub options: Option<Arc<CpeOptions>>,
}

impl Ipv6Offer {
    /// The addresses that DHCPv6 leases to the session.
    pub fn addresses(&self, row: &SessionRow) -> Vec<Ipv6Addr> {
        rows::ipv6::addresses(row).filter(|_| self.leases_addresses).collect()
    }

    /// The session's DS-Lite tunnel endpoint.
    pub fn aftr_name(&self, grant: &Grant) -> Option<DomainName> {
        let own = grant.ipv6.as_ref().and_then(|ipv6| ipv6.aftr_name.parse().ok());
        own.or_else(|| self.options.as_ref()?.aftr_name.clone())
    }

    /// The NAT64 prefix for the session's Router Advertisements.
    pub fn nat64_prefix(&self) -> Option<cpe_options::Nat64Prefix> {
        self.options.as_ref()?.nat64_prefix
    }

    /// The DHCPv6 options that the session gets on request, except the DNS servers.
    pub fn dhcp_options(&self, grant: &Grant) -> Vec<DhcpOption> {
        self.options.as_deref().unwrap_or(&CpeOptions::default()).dhcp_options(self.aftr_name(grant).as_ref())
    }
}

/// The result of handling a packet or timeout.
#[derive(Debug, Default, PartialEq, Eq)]
pub(crate) struct Ipv6Output {
    /// A PPP frame for the subscriber.
    pub frame: Option<Vec<u8>>,
    /// A counter to increment.
    pub count: Option<Ipv6Counter>,
}

impl Ipv6Services {
    /// Starts the services on a link whose IPV6CP has just opened.
    pub(crate) fn begin(now: Duration, seed: impl Into<Seed>) -> Self {
        Self::new(AdvertisementTimer::begin(now, SeededRng::new(seed)), DhcpProgress::Silent)
    }

    /// Resumes the services after a restart or failover, on a link whose IPV6CP was already open.
    pub(crate) fn go_on(now: Duration, seed: impl Into<Seed>) -> Self {
        Self::new(AdvertisementTimer::go_on(now, SeededRng::new(seed)), DhcpProgress::Unknown)
    }

    fn new(schedule: AdvertisementTimer, dhcp: DhcpProgress) -> Self {
        let requests = CpeRequests { ipv6: true, dhcp, ..CpeRequests::default() };
        Self { schedule, carried: u16::MAX, offer: Ipv6Offer::default(), requests }
    }

    /// Sets the size in bytes of the largest packet that this node can send to the subscriber.
    pub(crate) fn set_carried(&mut self, octets: u16) {
        self.carried = octets;
    }

    /// Handles an IPv6 packet addressed to the LNS. `duid` identifies this
    /// DHCPv6 server.
    pub(crate) fn handle_packet(
        &mut self,
        now: Duration,
        row: &SessionRow,
        duid: Duid,
        octets: &[u8],
    ) -> Ipv6Output {
        match packet::parse(octets) {
            None | Some(ReceivedPacket::Answer(_)) => Ipv6Output::count(Ipv6Counter::Ipv6Malformed),
            Some(ReceivedPacket::RouterSolicitation) => {
                self.schedule.solicited(now);
                Ipv6Output::count(Ipv6Counter::RouterSolicitations)
            }
            Some(ReceivedPacket::Dhcp { from, message }) => {
                let server = dhcp6::Server {
                    duid,
                    addresses: &self.offer.addresses(row),
                    delegated: &Vec::from_iter(of_kind(&row.grant, PrefixKind::Delegated)),
                    links: &Vec::from_iter(of_kind(&row.grant, PrefixKind::Link)),
                    dns: &dns_servers(row),
                    options: &self.offer.dhcp_options(&row.grant),
                };
                match dhcp6::build_reply(&server, message, &mut self.requests) {
                    Ok(reply) => Ipv6Output {
                        frame: Some(frame(&packet::dhcp_to_client(link_local_address(row), from, &reply))),
                        count: Some(Ipv6Counter::Dhcp6Answered),
                    },
                    Err(dhcp6::DiscardReason::Malformed) => Ipv6Output::count(Ipv6Counter::Dhcp6Malformed),
                    Err(dhcp6::DiscardReason::NotForUs) => Ipv6Output::count(Ipv6Counter::Dhcp6Ignored),
                }
            }
        }
    }

    /// Returns a Router Advertisement if one is due.
    pub(crate) fn handle_timeout(&mut self, now: Duration, row: &SessionRow) -> Ipv6Output {
        if !self.schedule.handle_timeout(now) {
            return Ipv6Output::default();
        }
        let dns = dns_servers(row);
        let managed = row.grant.delegated_prefix.is_some() || !self.offer.addresses(row).is_empty();
        let links = of_kind(&row.grant, PrefixKind::Link);
        let advertisement = Advertisement {
            prefixes: links.filter(|link| link.prefix_len() == LINK_LENGTH).collect(),
            nat64_prefix: self.offer.nat64_prefix(),
            mtu: link_mtu(row, self.carried),
            managed,
            other: managed || !dns.is_empty() || !self.offer.dhcp_options(&row.grant).is_empty(),
            dns,
        };
        let to = Ipv6Addr::new(0xff02, 0, 0, 0, 0, 0, 0, 1);
        Ipv6Output {
            frame: Some(frame(&packet::icmp(link_local_address(row), to, advertisement.encode()))),
            count: Some(Ipv6Counter::RouterAdvertisements),
        }
    }

    /// Returns when [`Self::handle_timeout`] must be called next.
    pub(crate) fn poll_timeout(&self) -> Duration {
        self.schedule.next()
    }
}

impl Ipv6Output {
    fn count(counter: Ipv6Counter) -> Self {
        Self { frame: None, count: Some(counter) }
    }
}

/// Returns our link-local address, formed from the interface identifier that IPV6CP negotiated.
fn link_local_address(row: &SessionRow) -> Ipv6Addr {
    Ipv6Addr::from(0xfe80 << 112 | u128::from(interface_id(row)))
}

/// Our interface identifier on the link.
pub fn interface_id(row: &SessionRow) -> u64 {
    let id = row.ppp.as_ref().and_then(|ppp| ppp.ipv6cp.as_ref()?.local.as_slice().try_into().ok());
    u64::from_be_bytes(id.unwrap_or_default())
}

/// Returns the largest packet size that the link carries in both directions.
fn link_mtu(row: &SessionRow, carried: u16) -> u32 {
    let upstream = |ppp: &PppRow| ppp.local_mru.saturating_sub(crate::rows::mppe::overhead(ppp).into());
    u32::from(rows::link_mtu(row, carried)).min(row.ppp.as_ref().map_or(0, upstream))
}

fn dns_servers(row: &SessionRow) -> Vec<Ipv6Addr> {
    let address = |octets: &Vec<u8>| <[u8; 16]>::try_from(octets.as_slice()).ok();
    let all = row.grant.dns6.iter().filter_map(address).map(Ipv6Addr::from);
    all.take(DNS_SERVERS_MAX).collect()
}

fn frame(packet: &[u8]) -> Vec<u8> {
    frame::encode(protocol::IPV6, packet)
}

#[cfg(test)]
mod tests;
