//! The kernel's neighbour table: MAC addresses and their reachability states (RFC 4861 §7.3.2, which Linux also follows
//! for ARP).

use std::io;
use std::net::IpAddr;

use netlink_packet_core::ParseableParametrized;
use netlink_packet_route::RouteNetlinkMessage::{GetNeighbour, NewNeighbour};
use netlink_packet_route::neighbour::{
    NeighbourAddress, NeighbourAttribute, NeighbourFlags, NeighbourHeader, NeighbourMessage, NeighbourState,
};

use super::message::decode;
use super::{Netlink, family};

/// Size of `struct ndmsg` in bytes.
const NEIGHBOUR_HEADER: usize = 12;

/// An entry of the kernel's neighbour table.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Neighbour {
    /// Index of the interface.
    pub interface: u32,
    /// Its IP address.
    pub address: IpAddr,
    /// Its MAC address. `None` while the entry is incomplete or has failed.
    pub mac: Option<[u8; 6]>,
    /// Whether the entry is dynamic: the kernel refreshes it only while the kernel itself sends packets to it.
    pub is_learnt: bool,
}

impl Netlink {
    /// Lists the IPv4 and IPv6 neighbour tables.
    ///
    /// # Errors
    /// The netlink request failed or timed out.
    pub fn neighbours(&mut self) -> io::Result<Vec<Neighbour>> {
        self.list(GetNeighbour(NeighbourMessage::default()), parse_neighbour)
    }

    /// Makes the kernel resolve or confirm a neighbour, as if it had a packet for it. This turns an existing
    /// entry into a dynamic one.
    ///
    /// # Errors
    /// EPERM without CAP_NET_ADMIN.
    pub fn resolve(&mut self, interface: u32, address: IpAddr) -> io::Result<()> {
        let mut neighbour = neighbour_message(interface, address);
        neighbour.header.flags = NeighbourFlags::Use;
        self.change(NewNeighbour(neighbour), libc::NLM_F_CREATE)
    }
}

pub(super) fn neighbour_message(interface: u32, address: IpAddr) -> NeighbourMessage {
    let mut neighbour = NeighbourMessage::default();
    neighbour.header.family = family(address);
    neighbour.header.ifindex = interface;
    neighbour.attributes.push(NeighbourAttribute::Destination(address.into()));
    neighbour
}

fn parse_neighbour(message: &[u8]) -> Option<Neighbour> {
    use NeighbourState as State;
    let NeighbourHeader { family, ifindex, state, flags, .. } = NeighbourHeader::parse(message).ok()?;
    let is_known =
        state.intersects(State::Reachable | State::Stale | State::Delay | State::Probe | State::Permanent);
    let mut is_learnt =
        !state.intersects(State::Permanent | State::NoArp) && !flags.contains(NeighbourFlags::ExtLearned);
    let (mut address, mut mac) = (None, None);
    for it in decode(&message[NEIGHBOUR_HEADER..], |it| NeighbourAttribute::parse_with_param(it, family)) {
        match it {
            NeighbourAttribute::Destination(NeighbourAddress::Inet(ip)) => address = Some(ip.into()),
            NeighbourAttribute::Destination(NeighbourAddress::Inet6(ip)) => address = Some(ip.into()),
            NeighbourAttribute::LinkLayerAddress(octets) if is_known => mac = octets.try_into().ok(),
            // The kernel or a routing daemon manages the entry.
            NeighbourAttribute::ExtFlags(_) => is_learnt = false,
            _ => {}
        }
    }
    Some(Neighbour { interface: ifindex, address: address?, mac, is_learnt })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_resolved_neighbour_has_a_mac_address() {
        let message = |state: u16| {
            let mut message = vec![2, 0, 0, 0, 7, 0, 0, 0];
            message.extend(state.to_ne_bytes());
            message.extend([0, 1, 8, 0, 1, 0, 10, 0, 0, 1]);
            message.extend([10, 0, 2, 0, 2, 2, 2, 2, 2, 2, 0, 0]);
            message
        };
        let found =
            |mac, is_learnt| Neighbour { interface: 7, address: [10, 0, 0, 1].into(), mac, is_learnt };
        let cases = [
            (libc::NUD_REACHABLE, found(Some([2; 6]), true)),
            (libc::NUD_STALE, found(Some([2; 6]), true)),
            (libc::NUD_PERMANENT, found(Some([2; 6]), false)),
            (libc::NUD_FAILED, found(None, true)),
            (libc::NUD_NOARP, found(None, false)),
        ];
        for (state, expected) in cases {
            assert_eq!(parse_neighbour(&message(state)), Some(expected), "{state}");
            assert_eq!(parse_neighbour(&message(state)[..19]), None);
        }
    }
}
