//! DHCPv6 server for one subscriber's link (RFC 8415): addresses, prefix delegation and options. The client is in
//! [`client`].
//!
//! ```text
//!  | message type | transaction id (3) |  then options:  | code (2) | length (2) | value |
//! ```
//!
//! The server stores no leases. A session has the same addresses and prefixes for its whole duration, and they follow
//! from its row, so every node gives the same replies, even to a Renew after a failover. Of the IA_NAs, and of the IA_PDs,
//! the server selects the first that already has one of the session's networks, or else the first:
//!
//! | Message | The selected IA gets | Other IAs get |
//! |---|---|---|
//! | Solicit, Request | all addresses, or all prefixes | status NoAddrsAvail or NoPrefixAvail |
//! | Renew, Rebind | the same | status NoBinding |
//! | Release, Decline | nothing: the session keeps its networks | nothing |
//!
//! Any other address or prefix in a Renew or Rebind is revoked with lifetimes of zero. There are no temporary addresses
//! (IA_TA). Messages are validated according to RFC 8415 §16.

mod client;
mod options;

use std::net::Ipv6Addr;

use ipnet::Ipv6Net;

use self::options::{MessageBuilder, Options, code, status};
use super::cpe_options::DhcpOption;
use super::ra::{PREFERRED_LIFETIME_S, VALID_LIFETIME_S};
use super::{CpeRequests, DhcpProgress};
use crate::rows::ipv6::is_address;

pub use client::Client;

/// Maximum size of a reply in bytes: the minimum IPv6 MTU less the IPv6 and UDP headers. IAs and options that
/// do not fit are omitted.
pub const REPLY_BYTES_MAX: usize = 1280 - 48;

/// Valid lengths of a client's DUID, in octets (RFC 8415 §11.1).
const DUID_LENGTH: std::ops::RangeInclusive<usize> = 3..=130;

mod message {
    pub(super) const SOLICIT: u8 = 1;
    pub(super) const ADVERTISE: u8 = 2;
    pub(super) const REQUEST: u8 = 3;
    pub(super) const CONFIRM: u8 = 4;
    pub(super) const RENEW: u8 = 5;
    pub(super) const REBIND: u8 = 6;
    pub(super) const REPLY: u8 = 7;
    pub(super) const RELEASE: u8 = 8;
    pub(super) const DECLINE: u8 = 9;
    pub(super) const INFORMATION_REQUEST: u8 = 11;
}

/// This side's DHCPv6 identifier, a DUID-UUID (RFC 6355).
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Duid([u8; 18]);

impl Duid {
    /// Derives the DUID from the cluster ID, so that all nodes use the same one.
    pub fn of_cluster(id: &str) -> Self {
        let digest = ring::digest::digest(&ring::digest::SHA256, id.as_bytes());
        let mut duid = [0; 18];
        duid[1] = 4;
        duid[2..].copy_from_slice(&digest.as_ref()[..16]);
        Self(duid)
    }
}

/// The values from which the server builds its replies for one session.
#[derive(Clone, Copy, Debug, Default)]
pub struct Server<'a> {
    /// The server's identifier.
    pub duid: Duid,
    /// The addresses leased to the subscriber.
    pub addresses: &'a [Ipv6Addr],
    /// The prefixes delegated to the subscriber.
    pub delegated: &'a [Ipv6Net],
    /// The networks of the link.
    pub links: &'a [Ipv6Net],
    /// DNS servers.
    pub dns: &'a [Ipv6Addr],
    /// The options for a client that requests them.
    pub options: &'a [DhcpOption],
}

/// Why a message is discarded without a reply.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum DiscardReason {
    /// The message cannot be parsed.
    Malformed,
    /// The message is for another server, comes from a server, lacks a required identifier, has a forbidden
    /// one, or requests nothing.
    NotForUs,
}

/// An identity association of a request.
#[derive(Clone, Copy, Debug)]
struct IdentityAssociation<'a> {
    code: u16,
    id: [u8; 4],
    options: Options<'a>,
}

/// A parsed client message.
#[derive(Debug)]
struct ClientMessage<'a> {
    kind: u8,
    transaction: [u8; 3],
    client: Option<&'a [u8]>,
    server: Option<&'a [u8]>,
    options: Options<'a>,
}

/// Builds the reply to a subscriber's message, and notes in `asked` what the message asks for.
///
/// # Errors
/// The message must be discarded without a reply.
pub fn build_reply(
    server: &Server<'_>,
    octets: &[u8],
    asked: &mut CpeRequests,
) -> Result<Vec<u8>, DiscardReason> {
    let request = ClientMessage::parse(octets).ok_or(DiscardReason::Malformed)?;
    request.check_identifiers(server)?;
    let rapid = request.kind == message::SOLICIT && request.options.find(code::RAPID_COMMIT).is_some();
    let kind = match request.kind {
        message::SOLICIT if !rapid => message::ADVERTISE,
        _ => message::REPLY,
    };
    request.note(server, kind, asked);
    let mut reply = MessageBuilder::new(kind, request.transaction);
    if let Some(client) = request.client {
        reply.option(code::CLIENT_ID, client);
    }
    reply.option(code::SERVER_ID, &server.duid.0);
    if rapid {
        reply.option(code::RAPID_COMMIT, &[]);
    }
    match request.kind {
        message::SOLICIT | message::REQUEST | message::RENEW | message::REBIND => {
            if kind == message::ADVERTISE {
                // There is no other server on the link to wait for.
                reply.option(code::PREFERENCE, &[255]);
            }
            write_dns_servers(server, &request, &mut reply);
            write_associations(server, &request, &mut reply);
            write_options(server, &request, &mut reply);
        }
        message::INFORMATION_REQUEST => {
            write_dns_servers(server, &request, &mut reply);
            write_options(server, &request, &mut reply);
        }
        message::CONFIRM => {
            let on_link = request.are_addresses_on_link(server.links).ok_or(DiscardReason::NotForUs)?;
            reply.status(if on_link { status::SUCCESS } else { status::NOT_ON_LINK });
        }
        _ => reply.status(status::SUCCESS),
    }
    Ok(reply.finish())
}

impl<'a> ClientMessage<'a> {
    fn parse(octets: &'a [u8]) -> Option<Self> {
        let ([kind, transaction @ ..], rest) = octets.split_first_chunk::<4>()?;
        let options = Options::parse(rest)?;
        let request = Self {
            kind: *kind,
            transaction: *transaction,
            client: options.find(code::CLIENT_ID),
            server: options.find(code::SERVER_ID),
            options,
        };
        let client = request.client.is_none_or(|duid| DUID_LENGTH.contains(&duid.len()));
        let associations = options
            .all()
            .filter(|(code, _)| code::is_association(*code))
            .all(|(code, value)| IdentityAssociation::parse(code, value).is_some());
        (client && associations).then_some(request)
    }

    /// Checks the Client and Server Identifier options against the rules for the message type (RFC 8415 §16).
    fn check_identifiers(&self, server: &Server<'_>) -> Result<(), DiscardReason> {
        let ours = self.server == Some(&server.duid.0);
        let right = match self.kind {
            message::SOLICIT | message::CONFIRM | message::REBIND => {
                self.client.is_some() && self.server.is_none()
            }
            message::REQUEST | message::RENEW | message::RELEASE | message::DECLINE => {
                self.client.is_some() && ours
            }
            message::INFORMATION_REQUEST => {
                (ours || self.server.is_none()) && self.associations().next().is_none()
            }
            _ => false,
        };
        if right { Ok(()) } else { Err(DiscardReason::NotForUs) }
    }

    fn associations(&self) -> impl Iterator<Item = IdentityAssociation<'a>> {
        self.options.all().filter_map(|(code, value)| IdentityAssociation::parse(code, value))
    }

    /// Whether the Option Request option lists this code.
    fn requests(&self, code: u16) -> bool {
        let codes = self.options.find(code::OPTION_REQUEST).unwrap_or_default();
        codes.as_chunks().0.contains(&code.to_be_bytes())
    }

    /// Returns the position of the IA that gets the session's networks of this kind.
    fn select(&self, code: u16, leased: &[Ipv6Net]) -> Option<usize> {
        let all = || self.associations().enumerate().filter(|(_, ia)| ia.code == code && !leased.is_empty());
        let known = all().find(|(_, ia)| ia.networks().any(|net| leased.contains(&net)));
        known.or_else(|| all().next()).map(|(at, _)| at)
    }

    /// A CPE may run one client for its address and another for its prefix, so the requests add up.
    fn note(&self, server: &Server<'_>, reply_kind: u8, asked: &mut CpeRequests) {
        let progress = match self.kind {
            message::CONFIRM => return,
            message::RELEASE | message::DECLINE => return asked.dhcp = DhcpProgress::Released,
            message::INFORMATION_REQUEST if asked.address || asked.prefix => asked.dhcp,
            message::INFORMATION_REQUEST => DhcpProgress::Stateless,
            _ if reply_kind == message::ADVERTISE => DhcpProgress::Soliciting,
            _ => DhcpProgress::Bound,
        };
        let is_first = matches!(asked.dhcp, DhcpProgress::Unknown | DhcpProgress::Silent);
        if is_first || asked.unrequested_option.is_some() {
            let mut offered = server.options.iter().map(|option| option.code);
            asked.unrequested_option = offered.find(|code| !self.requests(*code));
        }
        asked.address |= self.associations().any(|ia| ia.code == code::IA_NA);
        asked.prefix |= self.associations().any(|ia| ia.code == code::IA_PD);
        asked.dhcp = progress;
    }

    /// Returns whether all the client's addresses are on this link, or `None` if the message lists no
    /// address.
    fn are_addresses_on_link(&self, links: &[Ipv6Net]) -> Option<bool> {
        let mut any = false;
        let mut all = true;
        for address in self.associations().flat_map(|ia| ia.addresses()) {
            any = true;
            all &= links.iter().any(|link| link.contains(&address));
        }
        any.then_some(all)
    }
}

impl<'a> IdentityAssociation<'a> {
    /// Returns `None` if the option is not an IA or is malformed.
    fn parse(code: u16, value: &'a [u8]) -> Option<Self> {
        let (id, rest) = value.split_first_chunk::<4>()?;
        let options = match code {
            code::IA_NA | code::IA_PD => rest.get(8..)?,
            code::IA_TA => rest,
            _ => return None,
        };
        Some(Self { code, id: *id, options: Options::parse(options)? })
    }

    /// Returns the prefixes in this IA. A malformed prefix is skipped, because it is only a hint.
    fn prefixes(self) -> impl Iterator<Item = Ipv6Net> + use<'a> {
        let prefixes = self.options.all().filter(|(code, _)| *code == code::IA_PREFIX);
        prefixes.filter_map(|(_, value)| {
            let (fixed, _) = value.split_first_chunk::<25>()?;
            let address = <[u8; 16]>::try_from(&fixed[9..]).ok()?;
            Ipv6Net::new(address.into(), fixed[8]).ok()
        })
    }

    fn addresses(self) -> impl Iterator<Item = Ipv6Addr> + use<'a> {
        let addresses = self.options.all().filter(|(code, _)| *code == code::IA_ADDRESS);
        addresses.filter_map(|(_, value)| Some(Ipv6Addr::from(*value.first_chunk::<16>()?)))
    }

    /// The prefixes of an IA_PD, or the addresses of another IA.
    fn networks(self) -> impl Iterator<Item = Ipv6Net> + use<'a> {
        let is_pd = self.code == code::IA_PD;
        self.prefixes()
            .filter(move |_| is_pd)
            .chain(self.addresses().filter(move |_| !is_pd).map(Ipv6Net::from))
    }
}

/// Adds the DNS servers to the reply, unless the client's Option Request option omits them.
fn write_dns_servers(server: &Server<'_>, request: &ClientMessage<'_>, reply: &mut MessageBuilder) {
    let wants_dns =
        request.options.find(code::OPTION_REQUEST).is_none() || request.requests(code::DNS_SERVERS);
    if wants_dns && !server.dns.is_empty() {
        let addresses: Vec<u8> = server.dns.iter().flat_map(|dns| dns.octets()).collect();
        reply.option(code::DNS_SERVERS, &addresses);
    }
}

/// Adds the options that the client requests.
fn write_options(server: &Server<'_>, request: &ClientMessage<'_>, reply: &mut MessageBuilder) {
    for DhcpOption { code, value } in server.options.iter().filter(|option| request.requests(option.code)) {
        if reply.length() + 4 + value.len() <= REPLY_BYTES_MAX {
            reply.option(*code, value);
        }
    }
}

/// Adds an IA to the reply for each IA in the request.
fn write_associations(server: &Server<'_>, request: &ClientMessage<'_>, reply: &mut MessageBuilder) {
    let addresses = Vec::from_iter(server.addresses.iter().copied().map(Ipv6Net::from));
    let selected = [(code::IA_NA, &addresses[..]), (code::IA_PD, server.delegated)]
        .map(|(code, leased)| (request.select(code, leased), leased));
    for (at, ia) in request.associations().enumerate() {
        let leased =
            selected.iter().find(|(chosen, _)| *chosen == Some(at)).map_or(&[][..], |(_, leased)| leased);
        let value = association(server, request, ia, leased);
        if reply.length() + 4 + value.len() > REPLY_BYTES_MAX {
            return;
        }
        reply.option(ia.code, &value);
    }
}

/// Encodes the value of an IA that gets the networks in `leased`.
fn association(
    server: &Server<'_>,
    request: &ClientMessage<'_>,
    ia: IdentityAssociation<'_>,
    leased: &[Ipv6Net],
) -> Vec<u8> {
    /// A client has only a few addresses or prefixes.
    const REVOKED_MAX: usize = 8;
    let mut value = ia.id.to_vec();
    if ia.code != code::IA_TA {
        let timers =
            if leased.is_empty() { [0; 2] } else { [PREFERRED_LIFETIME_S / 2, PREFERRED_LIFETIME_S / 5 * 4] };
        value.extend_from_slice(timers.map(u32::to_be_bytes).as_flattened());
    }
    // In a Solicit or Request, other networks are only hints.
    let renews = matches!(request.kind, message::RENEW | message::REBIND);
    let revoked = ia.networks().filter(|net| renews && !leased.contains(net)).take(REVOKED_MAX);
    let granted = leased.iter().map(|net| (*net, [PREFERRED_LIFETIME_S, VALID_LIFETIME_S]));
    for (net, lifetimes) in granted.chain(revoked.map(|net| (net, [0; 2]))) {
        if ia.code == code::IA_PD {
            let is_inside = |link: &Ipv6Net| *link != net && net.contains(link) && !is_address(link);
            let may_exclude = leased.contains(&net) && request.requests(code::PD_EXCLUDE);
            let excluded = server.links.iter().copied().find(is_inside).filter(|_| may_exclude);
            options::put_prefix(&mut value, net, lifetimes, excluded);
        } else {
            options::put_address(&mut value, net.addr(), lifetimes);
        }
    }
    match ia.code {
        _ if !leased.is_empty() => {}
        // A client that repeats an empty IA_NA has no binding to lose.
        _ if renews && (ia.code == code::IA_PD || ia.networks().next().is_some()) => {
            options::put_status(&mut value, status::NO_BINDING)
        }
        code::IA_PD => options::put_status(&mut value, status::NO_PREFIX),
        _ => options::put_status(&mut value, status::NO_ADDRESSES),
    }
    value
}

#[cfg(test)]
mod tests;
