//! The addresses of this host's interfaces.

use std::io;

use ipnet::{IpNet, Ipv4Net};
use netlink_packet_core::ParseableParametrized;
use netlink_packet_route::RouteNetlinkMessage::GetAddress;
use netlink_packet_route::address::{AddressAttribute, AddressHeader, AddressMessage};
use netlink_packet_route::{AddressFamily, AddressScope};

use super::Netlink;
use super::message::decode;

/// Size of `struct ifaddrmsg` in bytes.
const ADDRESS_HEADER: usize = 8;

/// An address of an interface.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct InterfaceAddress {
    /// Index of the interface.
    pub interface: u32,
    /// The address, with the prefix length of its subnet.
    pub net: Ipv4Net,
}

impl Netlink {
    /// Lists the IPv4 addresses of all interfaces. The primary addresses of an interface come before its
    /// secondary ones.
    ///
    /// # Errors
    /// The netlink request failed or timed out.
    pub fn ipv4_addresses(&mut self) -> io::Result<Vec<InterfaceAddress>> {
        let mut question = AddressMessage::default();
        question.header.family = AddressFamily::Inet;
        self.list(GetAddress(question), |message| match parse_address(message)? {
            (interface, IpNet::V4(net)) => Some(InterfaceAddress { interface, net }),
            (_, IpNet::V6(_)) => None,
        })
    }

    /// Lists the addresses of both families, each with the index of its interface.
    pub(crate) fn all_addresses(&mut self) -> io::Result<Vec<(u32, IpNet)>> {
        self.list(GetAddress(AddressMessage::default()), parse_address)
    }

    /// The indexes of the interfaces that have an address of either family, other than a link-local one.
    ///
    /// # Errors
    /// The kernel did not answer.
    pub fn addressed_interfaces(&mut self) -> io::Result<Vec<u32>> {
        self.list(GetAddress(AddressMessage::default()), |message| {
            let header = AddressHeader::parse(message).ok()?;
            (header.scope != AddressScope::Link).then_some(header.index)
        })
    }
}

fn parse_address(message: &[u8]) -> Option<(u32, IpNet)> {
    let header = AddressHeader::parse(message).ok()?;
    let mut own = None;
    for it in decode(&message[ADDRESS_HEADER..], |it| AddressAttribute::parse_with_param(it, header.family)) {
        match it {
            AddressAttribute::Local(address) => own = Some(address),
            // Beside a local address, this is the address of the peer.
            AddressAttribute::Address(address) => own = own.or(Some(address)),
            _ => {}
        }
    }
    Some((header.index, IpNet::new(own?, header.prefix_len).ok()?))
}
