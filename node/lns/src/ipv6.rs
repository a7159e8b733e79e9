//! Router Advertisements and DHCPv6 for a subscriber whose IPV6CP is open.
//!
//! ```text
//!   0x0057 frame of the subscriber --> packet --> Router Solicitation --> ra    --> frame
//!                                             `-> DHCPv6              --> dhcp6 --> frame
//!   timer ------------------------------------------------------------> ra    --> frame
//! ```
//!
//! All message contents (prefixes, DNS servers, interface identifiers) come from the session's row, so
//! another node continues seamlessly after a failover. The only local state is the advertisement schedule.

mod counter;
pub mod dhcp6;
mod packet;
pub(crate) mod ra;
mod site_prefix_request;

use std::net::Ipv6Addr;
use std::time::Duration;

use holdfast_cluster::records::{PppRow, Prefix, SessionRow};
use holdfast_ppp::iana::protocol;
use holdfast_ppp::{Seed, frame};
use ipnet::Ipv6Net;

use self::dhcp6::Duid;
use self::packet::ReceivedPacket;
use self::ra::{Advertisement, AdvertisementTimer};
use super::entropy::SeededRng;
use super::rows;

pub use counter::Ipv6Counter;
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
        Self { schedule: AdvertisementTimer::begin(now, SeededRng::new(seed)), carried: u16::MAX }
    }

    /// Resumes the services after a restart or failover, on a link whose IPV6CP was already open.
    pub(crate) fn go_on(now: Duration, seed: impl Into<Seed>) -> Self {
        Self { schedule: AdvertisementTimer::go_on(now, SeededRng::new(seed)), carried: u16::MAX }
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
                    delegated: to_ipv6_net(row.grant.delegated_prefix.as_ref()),
                    link: to_ipv6_net(row.grant.link_prefix.as_ref()),
                    dns: &dns_servers(row),
                };
                match dhcp6::build_reply(&server, message) {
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
        let advertisement = Advertisement {
            prefix: to_ipv6_net(row.grant.link_prefix.as_ref()),
            mtu: link_mtu(row, self.carried),
            other: !dns.is_empty() || row.grant.delegated_prefix.is_some(),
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

/// Converts a stored prefix to an IPv6 network.
pub fn to_ipv6_net(prefix: Option<&Prefix>) -> Option<Ipv6Net> {
    let prefix = prefix?;
    let address = <[u8; 16]>::try_from(prefix.address.as_slice()).ok()?;
    Ipv6Net::new(address.into(), u8::try_from(prefix.length).ok()?).ok()
}

fn frame(packet: &[u8]) -> Vec<u8> {
    frame::encode(protocol::IPV6, packet)
}

#[cfg(test)]
mod tests;
