//! Parses and encodes DHCPv6 options (RFC 8415 §21).

use std::net::Ipv6Addr;

use ipnet::Ipv6Net;

/// Codes (IANA "DHCPv6 Option Codes").
pub(super) mod code {
    pub(in crate::ipv6::dhcp6) const CLIENT_ID: u16 = 1;
    pub(in crate::ipv6::dhcp6) const SERVER_ID: u16 = 2;
    pub(in crate::ipv6::dhcp6) const IA_NA: u16 = 3;
    pub(in crate::ipv6::dhcp6) const IA_TA: u16 = 4;
    pub(in crate::ipv6::dhcp6) const IA_ADDRESS: u16 = 5;
    pub(in crate::ipv6::dhcp6) const OPTION_REQUEST: u16 = 6;
    pub(in crate::ipv6::dhcp6) const PREFERENCE: u16 = 7;
    pub(in crate::ipv6::dhcp6) const ELAPSED_TIME: u16 = 8;
    pub(in crate::ipv6::dhcp6) const STATUS: u16 = 13;
    pub(in crate::ipv6::dhcp6) const RAPID_COMMIT: u16 = 14;
    pub(in crate::ipv6::dhcp6) const DNS_SERVERS: u16 = 23;
    pub(in crate::ipv6::dhcp6) const IA_PD: u16 = 25;
    pub(in crate::ipv6::dhcp6) const IA_PREFIX: u16 = 26;
    pub(in crate::ipv6::dhcp6) const PD_EXCLUDE: u16 = 67;
    /// Every client must request this option (RFC 8415 §21.24).
    pub(in crate::ipv6::dhcp6) const SOL_MAX_RT: u16 = 82;

    /// Returns whether the option is an identity association.
    pub(in crate::ipv6::dhcp6) const fn is_association(code: u16) -> bool {
        matches!(code, IA_NA | IA_TA | IA_PD)
    }
}

/// Status codes (RFC 8415 §21.13).
pub(super) mod status {
    pub(in crate::ipv6::dhcp6) const SUCCESS: u16 = 0;
    pub(in crate::ipv6::dhcp6) const NO_ADDRESSES: u16 = 2;
    pub(in crate::ipv6::dhcp6) const NO_BINDING: u16 = 3;
    pub(in crate::ipv6::dhcp6) const NOT_ON_LINK: u16 = 4;
    pub(in crate::ipv6::dhcp6) const NO_PREFIX: u16 = 6;
}

/// A validated sequence of options.
#[derive(Clone, Copy, Debug)]
pub(super) struct Options<'a>(&'a [u8]);

impl<'a> Options<'a> {
    /// Returns `None` unless the options fill `octets`, apart from zeros at the end. dhcpcd 9 sends those after it
    /// has been told of an excluded prefix.
    pub(super) fn parse(octets: &'a [u8]) -> Option<Self> {
        let mut rest = octets;
        while !matches!(rest, [] | [0] | [0, 0] | [0, 0, 0]) {
            rest = split(rest)?.2;
        }
        Some(Self(octets))
    }

    /// Iterates over the code and value of each option.
    pub(super) fn all(self) -> impl Iterator<Item = (u16, &'a [u8])> + use<'a> {
        let mut rest = self.0;
        std::iter::from_fn(move || {
            let (code, value, behind) = split(rest)?;
            rest = behind;
            Some((code, value))
        })
    }

    /// Returns the value of the first option with this code.
    pub(super) fn find(self, code: u16) -> Option<&'a [u8]> {
        self.all().find(|(found, _)| *found == code).map(|(_, value)| value)
    }
}

fn split(octets: &[u8]) -> Option<(u16, &[u8], &[u8])> {
    let ([a, b, high, low], rest) = octets.split_first_chunk::<4>()?;
    let length = usize::from(u16::from_be_bytes([*high, *low]));
    let (value, behind) = rest.split_at_checked(length)?;
    Some((u16::from_be_bytes([*a, *b]), value, behind))
}

/// Builds a DHCPv6 message.
#[derive(Debug)]
pub(super) struct MessageBuilder(Vec<u8>);

impl MessageBuilder {
    pub(super) fn new(kind: u8, transaction: [u8; 3]) -> Self {
        let [a, b, c] = transaction;
        Self(vec![kind, a, b, c])
    }

    pub(super) fn option(&mut self, code: u16, value: &[u8]) {
        put(&mut self.0, code, value);
    }

    pub(super) fn status(&mut self, status: u16) {
        put_status(&mut self.0, status);
    }

    pub(super) fn length(&self) -> usize {
        self.0.len()
    }

    pub(super) fn finish(self) -> Vec<u8> {
        self.0
    }
}

fn put(to: &mut Vec<u8>, code: u16, value: &[u8]) {
    to.extend_from_slice(&code.to_be_bytes());
    to.extend_from_slice(&(value.len() as u16).to_be_bytes());
    to.extend_from_slice(value);
}

/// Appends a Status Code option without a message text.
pub(super) fn put_status(to: &mut Vec<u8>, status: u16) {
    put(to, code::STATUS, &status.to_be_bytes());
}

/// Appends an IA Address option. The lifetimes are the preferred and the valid one, in seconds.
pub(super) fn put_address(to: &mut Vec<u8>, address: Ipv6Addr, lifetimes: [u32; 2]) {
    let lifetimes = lifetimes.map(u32::to_be_bytes);
    put(to, code::IA_ADDRESS, &[&address.octets(), lifetimes.as_flattened()].concat());
}

/// Appends an IA Prefix option. `excluded` must lie inside the prefix, and be longer (RFC 6603 §4.2).
pub(super) fn put_prefix(to: &mut Vec<u8>, prefix: Ipv6Net, lifetimes: [u32; 2], excluded: Option<Ipv6Net>) {
    let lifetimes = lifetimes.map(u32::to_be_bytes);
    let mut value = [lifetimes.as_flattened(), &[prefix.prefix_len()], &prefix.network().octets()].concat();
    if let Some(excluded) = excluded {
        let subnet = (excluded.network().to_bits() << prefix.prefix_len()).to_be_bytes();
        let length = usize::from(excluded.prefix_len() - prefix.prefix_len()).div_ceil(8);
        put(&mut value, code::PD_EXCLUDE, &[&[excluded.prefix_len()], &subnet[..length]].concat());
    }
    put(to, code::IA_PREFIX, &value);
}
