//! The IPv4 addresses of this host's interfaces.

use std::io;

use ipnet::Ipv4Net;

use super::lookup::{attribute, word};
use super::{Netlink, Request};

/// `struct ifaddrmsg` in bytes: family, prefix length, flags, scope, interface index.
const ADDRESS_HEADER: usize = 8;

/// An address of an interface.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct OwnAddress {
    /// Index of the interface.
    pub interface: u32,
    /// The address, with the prefix length of its subnet.
    pub net: Ipv4Net,
}

impl Netlink {
    /// The primary addresses of an interface come before its secondary ones.
    ///
    /// # Errors
    /// The kernel did not answer.
    pub fn ipv4_addresses(&mut self) -> io::Result<Vec<OwnAddress>> {
        let mut question = Request::new(libc::RTM_GETADDR, libc::NLM_F_DUMP);
        question.octets(&[libc::AF_INET as u8, 0, 0, 0, 0, 0, 0, 0]);
        let mut addresses = Vec::new();
        self.ask_for(question, |_, message| addresses.extend(own_address(message)))?;
        Ok(addresses)
    }
}

fn own_address(message: &[u8]) -> Option<OwnAddress> {
    let (head, attributes) = message.split_at_checked(ADDRESS_HEADER)?;
    let address: [u8; 4] = attribute(attributes, libc::IFA_LOCAL)?.try_into().ok()?;
    Some(OwnAddress {
        interface: word(&head[4..])?,
        net: Ipv4Net::new(address.into(), head[1]).ok()?,
    })
}
