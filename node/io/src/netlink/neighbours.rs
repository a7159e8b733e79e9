//! The kernel's neighbour table: MAC addresses and their reachability states (RFC 4861 §7.3.2, which Linux also follows
//! for ARP).

use std::io;
use std::net::IpAddr;

use super::route_lookup::{attribute, parse_address, parse_u32};
use super::{Netlink, NetlinkRequest, family};

/// Size of `struct ndmsg` in bytes: family, padding, interface, state, flags, type.
const NEIGHBOUR_HEADER: usize = 12;
/// Constants from neighbour.h that libc lacks.
const DESTINATION: u16 = 1;
const MAC: u16 = 2;
const MORE_FLAGS: u16 = 15;
const USE: u8 = 1;
const EXTERNALLY_LEARNED: u8 = 16;
const REACHABLE: u16 = 2;
const STALE: u16 = 4;
const DELAY: u16 = 8;
const PROBE: u16 = 16;
const NO_ARP: u16 = 64;
const PERMANENT: u16 = 128;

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
        let mut question = NetlinkRequest::new(libc::RTM_GETNEIGH, libc::NLM_F_DUMP);
        question.push_bytes(&[0; NEIGHBOUR_HEADER]);
        let mut neighbours = Vec::new();
        self.request_dump(question, |kind, message| {
            if kind == libc::RTM_NEWNEIGH {
                neighbours.extend(parse_neighbour(message));
            }
        })?;
        Ok(neighbours)
    }

    /// Makes the kernel resolve or confirm a neighbour, as if it had a packet for it. This turns an existing
    /// entry into a dynamic one.
    ///
    /// # Errors
    /// EPERM without CAP_NET_ADMIN.
    pub fn resolve(&mut self, interface: u32, address: IpAddr) -> io::Result<()> {
        let mut request = NetlinkRequest::new(libc::RTM_NEWNEIGH, libc::NLM_F_CREATE);
        request.push_bytes(&[family(address), 0, 0, 0]);
        request.push_bytes(&interface.to_ne_bytes());
        request.push_bytes(&[0, 0, USE, 0]);
        request.address(DESTINATION, address);
        self.execute(request)
    }
}

fn parse_neighbour(message: &[u8]) -> Option<Neighbour> {
    let (head, attributes) = message.split_at_checked(NEIGHBOUR_HEADER)?;
    let state = u16::from_ne_bytes([head[8], head[9]]);
    let is_known = state & (REACHABLE | STALE | DELAY | PROBE | PERMANENT) != 0;
    let is_managed = attribute(attributes, MORE_FLAGS).is_some();
    let mac = attribute(attributes, MAC).and_then(|mac| mac.try_into().ok());
    Some(Neighbour {
        interface: parse_u32(&head[4..8])?,
        address: parse_address(attribute(attributes, DESTINATION)?)?,
        mac: mac.filter(|_| is_known),
        is_learnt: state & (PERMANENT | NO_ARP) == 0 && head[10] & EXTERNALLY_LEARNED == 0 && !is_managed,
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_resolved_neighbour_has_a_mac_address() {
        const FAILED: u16 = 32;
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
            (REACHABLE, found(Some([2; 6]), true)),
            (STALE, found(Some([2; 6]), true)),
            (PERMANENT, found(Some([2; 6]), false)),
            (FAILED, found(None, true)),
            (NO_ARP, found(None, false)),
        ];
        for (state, expected) in cases {
            assert_eq!(parse_neighbour(&message(state)), Some(expected), "{state}");
            assert_eq!(parse_neighbour(&message(state)[..19]), None);
        }
    }
}
