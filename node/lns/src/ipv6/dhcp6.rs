//! DHCPv6 server for one subscriber's link (RFC 8415): prefix delegation and DNS servers. The client is in
//! [`client`].
//!
//! ```text
//!  | message type | transaction id (3) |  then options:  | code (2) | length (2) | value |
//! ```
//!
//! The server stores no leases. A session has one prefix for its whole duration, stored in its row, so every
//! node gives the same replies, even to a Renew after a failover. The server selects the first IA_PD that
//! contains the session's prefix, or else the first IA_PD:
//!
//! | Message | The selected IA_PD gets | Other IA_PDs get |
//! |---|---|---|
//! | Solicit, Request | the prefix | status NoPrefixAvail |
//! | Renew, Rebind | the prefix | status NoBinding |
//! | Release, Decline | nothing: the session keeps the prefix | nothing |
//!
//! Any other prefix in a Renew or Rebind is revoked with lifetimes of zero. The server assigns no addresses
//! (IA_NA, IA_TA: NoAddrsAvail), because subscribers use SLAAC. Messages are validated according to
//! RFC 8415 §16.

mod client;
mod options;

use std::net::Ipv6Addr;

use ipnet::Ipv6Net;

use self::options::{MessageBuilder, Options, code, status};
use super::ra::{PREFERRED_LIFETIME_S, VALID_LIFETIME_S};

pub use client::Client;

/// Maximum size of a reply in bytes: the minimum IPv6 MTU less the IPv6 and UDP headers. IAs that do not fit
/// are omitted.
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
#[derive(Clone, Copy, Debug)]
pub struct Server<'a> {
    /// The server's identifier.
    pub duid: Duid,
    /// The prefix delegated to the subscriber.
    pub delegated: Option<Ipv6Net>,
    /// The prefix of the link.
    pub link: Option<Ipv6Net>,
    /// DNS servers.
    pub dns: &'a [Ipv6Addr],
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

/// Builds the reply to a subscriber's message.
///
/// # Errors
/// The message must be discarded without a reply.
pub fn build_reply(server: &Server<'_>, octets: &[u8]) -> Result<Vec<u8>, DiscardReason> {
    let request = ClientMessage::parse(octets).ok_or(DiscardReason::Malformed)?;
    request.check_identifiers(server)?;
    let rapid = request.kind == message::SOLICIT && request.options.find(code::RAPID_COMMIT).is_some();
    let kind = match request.kind {
        message::SOLICIT if !rapid => message::ADVERTISE,
        _ => message::REPLY,
    };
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
        }
        message::INFORMATION_REQUEST => write_dns_servers(server, &request, &mut reply),
        message::CONFIRM => {
            let on_link = request.are_addresses_on_link(server.link).ok_or(DiscardReason::NotForUs)?;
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

    /// Returns the IAID of the IA_PD that gets the prefix.
    fn select_ia_pd(&self, delegated: Ipv6Net) -> Option<[u8; 4]> {
        let mut prefixes = self.associations().filter(|ia| ia.code == code::IA_PD);
        let names = |ia: &IdentityAssociation<'_>| ia.prefixes().any(|prefix| prefix == delegated);
        let first = self.associations().find(|ia| ia.code == code::IA_PD);
        prefixes.find(names).or(first).map(|ia| ia.id)
    }

    /// Returns whether all the client's addresses are on this link, or `None` if the message lists no
    /// address.
    fn are_addresses_on_link(&self, link: Option<Ipv6Net>) -> Option<bool> {
        let mut any = false;
        let mut all = true;
        for address in self.associations().flat_map(|ia| ia.addresses()) {
            any = true;
            all &= link.is_some_and(|link| link.contains(&address));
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
}

/// Adds the DNS servers to the reply, unless the client's Option Request option omits them.
fn write_dns_servers(server: &Server<'_>, request: &ClientMessage<'_>, reply: &mut MessageBuilder) {
    let wants_dns = request
        .options
        .find(code::OPTION_REQUEST)
        .is_none_or(|codes| codes.as_chunks().0.contains(&code::DNS_SERVERS.to_be_bytes()));
    if wants_dns && !server.dns.is_empty() {
        let addresses: Vec<u8> = server.dns.iter().flat_map(|dns| dns.octets()).collect();
        reply.option(code::DNS_SERVERS, &addresses);
    }
}

/// Adds an IA to the reply for each IA in the request.
fn write_associations(server: &Server<'_>, request: &ClientMessage<'_>, reply: &mut MessageBuilder) {
    let mut chosen = server.delegated.and_then(|delegated| request.select_ia_pd(delegated));
    let renews = matches!(request.kind, message::RENEW | message::REBIND);
    for ia in request.associations() {
        let mut value = ia.id.to_vec();
        if ia.code != code::IA_PD {
            if ia.code == code::IA_NA {
                value.extend_from_slice(&[0; 8]);
            }
            options::put_status(&mut value, status::NO_ADDRESSES);
        } else if let Some(delegated) = server.delegated.filter(|_| chosen == Some(ia.id)) {
            // If two IAs have the same IAID, only the first gets the prefix.
            chosen = None;
            for lifetime in [PREFERRED_LIFETIME_S / 2, PREFERRED_LIFETIME_S / 5 * 4] {
                value.extend_from_slice(&lifetime.to_be_bytes());
            }
            options::put_prefix(&mut value, delegated, PREFERRED_LIFETIME_S, VALID_LIFETIME_S);
            revoke_other_prefixes(&mut value, ia, Some(delegated), renews);
        } else {
            value.extend_from_slice(&[0; 8]);
            revoke_other_prefixes(&mut value, ia, None, renews);
            options::put_status(&mut value, if renews { status::NO_BINDING } else { status::NO_PREFIX });
        }
        if reply.length() + 4 + value.len() > REPLY_BYTES_MAX {
            return;
        }
        reply.option(ia.code, &value);
    }
}

/// Revokes the prefixes that the client renews but does not own, with lifetimes of zero. In a Solicit or
/// Request, such prefixes are only hints and are ignored.
fn revoke_other_prefixes(
    value: &mut Vec<u8>,
    ia: IdentityAssociation<'_>,
    retained: Option<Ipv6Net>,
    renews: bool,
) {
    /// Maximum per IA. A client has only a few prefixes.
    const REVOKED_PREFIXES_MAX: usize = 8;
    let others = ia.prefixes().filter(|prefix| Some(*prefix) != retained);
    for prefix in others.take(if renews { REVOKED_PREFIXES_MAX } else { 0 }) {
        options::put_prefix(value, prefix, 0, 0);
    }
}

#[cfg(test)]
mod tests;
