//! Calculates the inner MTU from the path MTU to a LAC. Outer datagrams of PPP sessions are never fragmented,
//! because the nodes of a cluster share one source address and their fragment IDs would collide.

use std::net::SocketAddr;

use holdfast_protocol::v3::Transport;

use super::header::{DATA_HEADER, transport};
use super::ip::{IPV4_HEADER, IPV6_HEADER};

/// Path MTU value that means unknown or unlimited.
pub const UNLIMITED: u16 = u16::MAX;

const UDP_HEADER: usize = 8;
/// Address, Control and Protocol (RFC 1662 §3.1).
pub const PPP_HEADER: usize = 4;

/// Returns the length of the IP and UDP headers that precede the L2TP header in datagrams to `peer`.
pub fn outer_headers(peer: &SocketAddr) -> usize {
    let ip = if peer.is_ipv4() { IPV4_HEADER } else { IPV6_HEADER };
    match transport(peer) {
        Transport::Udp => ip + UDP_HEADER,
        Transport::Ip => ip,
    }
}

/// Returns the encapsulation overhead in bytes of an unsequenced L2TPv2 session with `peer`. For a particular
/// session, see [`crate::Encapsulation::overhead`].
pub fn overhead(peer: &SocketAddr) -> u16 {
    (outer_headers(peer) + DATA_HEADER + PPP_HEADER) as u16
}

/// Returns the largest inner packet that fits into the path MTU `path` with `overhead` bytes of headers.
pub fn inner_mtu(path: u16, overhead: u16) -> u16 {
    match path {
        UNLIMITED => UNLIMITED,
        path => path.saturating_sub(overhead),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::samples::entries::session;

    #[test]
    fn inner_mtu_is_the_path_mtu_minus_the_overhead() {
        let [four, six] =
            ["192.0.2.1:1701", "[2001:db8::1]:1701"].map(|text| text.parse().expect("valid address"));
        let left = [(four, false), (four, true), (six, false), (six, true)].map(|(peer, numbered)| {
            inner_mtu(1500, session(4, 10, [10, 0, 0, 1]).encapsulation.overhead(&peer, numbered))
        });
        assert_eq!(left, [1462, 1458, 1442, 1438]);
        assert_eq!([UNLIMITED, 20].map(|path| inner_mtu(path, 38)), [UNLIMITED, 0]);
    }
}
