//! The addresses of this host's interfaces.

use std::io;

use ipnet::{IpNet, Ipv4Net};

use super::route_lookup::{attribute, parse_address, parse_u32};
use super::{Netlink, NetlinkRequest};

/// `struct ifaddrmsg` in bytes: family, prefix length, flags, scope, interface index.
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
        let mut question = NetlinkRequest::new(libc::RTM_GETADDR, libc::NLM_F_DUMP);
        question.push_bytes(&[libc::AF_INET as u8, 0, 0, 0, 0, 0, 0, 0]);
        let mut addresses = Vec::new();
        self.request_dump(question, |_, message| addresses.extend(parse_interface_address(message)))?;
        Ok(addresses)
    }

    /// Lists the addresses of both families, each with the index of its interface.
    pub(crate) fn all_addresses(&mut self) -> io::Result<Vec<(u32, IpNet)>> {
        let mut question = NetlinkRequest::new(libc::RTM_GETADDR, libc::NLM_F_DUMP);
        question.push_bytes(&[0; ADDRESS_HEADER]);
        let parse = |message: &[u8]| {
            let (head, attributes) = message.split_at_checked(ADDRESS_HEADER)?;
            let address =
                attribute(attributes, libc::IFA_LOCAL).or(attribute(attributes, libc::IFA_ADDRESS))?;
            Some((parse_u32(&head[4..])?, IpNet::new(parse_address(address)?, head[1]).ok()?))
        };
        let mut addresses = Vec::new();
        self.request_dump(question, |_, message| addresses.extend(parse(message)))?;
        Ok(addresses)
    }

    /// The indexes of the interfaces that have an address of either family, other than a link-local one.
    ///
    /// # Errors
    /// The kernel did not answer.
    pub fn addressed_interfaces(&mut self) -> io::Result<Vec<u32>> {
        let mut question = NetlinkRequest::new(libc::RTM_GETADDR, libc::NLM_F_DUMP);
        question.push_bytes(&[0; ADDRESS_HEADER]);
        let mut interfaces = Vec::new();
        self.request_dump(question, |_, message| {
            let head = message.first_chunk::<ADDRESS_HEADER>().filter(|head| head[3] != libc::RT_SCOPE_LINK);
            interfaces.extend(head.and_then(|head| parse_u32(&head[4..])));
        })?;
        Ok(interfaces)
    }
}

fn parse_interface_address(message: &[u8]) -> Option<InterfaceAddress> {
    let (head, attributes) = message.split_at_checked(ADDRESS_HEADER)?;
    let address: [u8; 4] = attribute(attributes, libc::IFA_LOCAL)?.try_into().ok()?;
    Some(InterfaceAddress {
        interface: parse_u32(&head[4..])?,
        net: Ipv4Net::new(address.into(), head[1]).ok()?,
    })
}
