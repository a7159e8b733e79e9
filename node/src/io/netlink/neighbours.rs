//! The kernel's neighbours: their Ethernet addresses, and how sure it is of them (RFC 4861 §7.3.2, which Linux follows for ARP too).

use std::io;
use std::net::IpAddr;

use super::lookup::{address, attribute, word};
use super::{Netlink, Request, family};

/// `struct ndmsg` in octets: family, padding, interface, state, flags, type.
const NEIGHBOUR_HEADER: usize = 12;
/// neighbour.h, where libc has none of them.
const DESTINATION: u16 = 1;
const MORE_FLAGS: u16 = 15;
const USE: u8 = 1;
const LEARNT_ELSEWHERE: u8 = 16;
const REACHABLE: u16 = 2;
const STALE: u16 = 4;
const DELAY: u16 = 8;
const PROBE: u16 = 16;
const PERMANENT: u16 = 128;

/// Somebody on a link.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Neighbour {
    /// Index of the interface.
    pub interface: u32,
    /// Its IP address.
    pub address: IpAddr,
    /// Whether the kernel has learnt its Ethernet address, and so doubts and forgets it unless it has packets for it itself.
    pub is_learnt: bool,
}

impl Netlink {
    /// Those whose Ethernet address the kernel has.
    ///
    /// # Errors
    /// The question could not be asked, or was not answered.
    pub fn neighbours(&mut self) -> io::Result<Vec<Neighbour>> {
        let mut question = Request::new(libc::RTM_GETNEIGH, libc::NLM_F_DUMP);
        question.octets(&[0; NEIGHBOUR_HEADER]);
        let mut neighbours = Vec::new();
        self.ask_for(question, |kind, message| {
            if kind == libc::RTM_NEWNEIGH {
                neighbours.extend(neighbour(message));
            }
        })?;
        Ok(neighbours)
    }

    /// Has the kernel ask a neighbour whether it is still there, as if it had a packet for it.
    ///
    /// # Errors
    /// ENOENT when the kernel has forgotten it; EPERM without CAP_NET_ADMIN.
    pub fn confirm(&mut self, neighbour: &Neighbour) -> io::Result<()> {
        let mut request = Request::new(libc::RTM_NEWNEIGH, 0);
        request.octets(&[family(neighbour.address), 0, 0, 0]);
        request.octets(&neighbour.interface.to_ne_bytes());
        request.octets(&[0, 0, USE, 0]);
        request.address(DESTINATION, neighbour.address);
        self.ask(request)
    }
}

fn neighbour(message: &[u8]) -> Option<Neighbour> {
    let head = message.get(..NEIGHBOUR_HEADER)?;
    let state = u16::from_ne_bytes([head[8], head[9]]);
    let is_known = state & (REACHABLE | STALE | DELAY | PROBE | PERMANENT) != 0;
    let address = address(attribute(&message[NEIGHBOUR_HEADER..], DESTINATION)?)?;
    let is_managed = attribute(&message[NEIGHBOUR_HEADER..], MORE_FLAGS).is_some();
    is_known.then_some(Neighbour {
        interface: word(&head[4..8])?,
        address,
        is_learnt: state & PERMANENT == 0 && head[10] & LEARNT_ELSEWHERE == 0 && !is_managed,
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn who_is_looked_for_in_vain_is_no_neighbour() {
        const FAILED: u16 = 32;
        let message = |state: u16| {
            let mut message = vec![2, 0, 0, 0, 7, 0, 0, 0];
            message.extend(state.to_ne_bytes());
            message.extend([0, 1, 8, 0, 1, 0, 10, 0, 0, 1]);
            message
        };
        let found = |is_learnt| Neighbour {
            interface: 7,
            address: [10, 0, 0, 1].into(),
            is_learnt,
        };
        let cases = [
            (REACHABLE, Some(found(true))),
            (STALE, Some(found(true))),
            (PERMANENT, Some(found(false))),
            (FAILED, None),
            (0, None),
        ];
        for (state, expected) in cases {
            assert_eq!(neighbour(&message(state)), expected, "{state}");
            assert_eq!(neighbour(&message(state)[..19]), None);
        }
    }
}
