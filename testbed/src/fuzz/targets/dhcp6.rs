//! Fuzz target for a subscriber's DHCPv6 messages. Nothing may panic, and every reply must be a server
//! message that fits the minimum MTU.

use std::assert_matches;
use std::net::Ipv6Addr;

use holdfast_lns::ipv6::dhcp6::{Duid, REPLY_BYTES_MAX, Server, build_reply};

const ADVERTISE: u8 = 2;
const REPLY: u8 = 7;

pub(super) fn run(received: &[u8]) {
    let dns = [Ipv6Addr::LOCALHOST; 8];
    let server = Server {
        duid: Duid::of_cluster("fuzz"),
        addresses: &dns,
        delegated: &["2001:db8:ff00::/56".parse().expect("a prefix")],
        links: &["2001:db8:ff00:1::/64".parse().expect("a prefix")],
        dns: &dns,
        options: &["24 domain isp.example".parse().expect("an option")],
    };
    let Ok(reply) = build_reply(&server, received, &mut Default::default()) else {
        return;
    };
    assert!(reply.len() <= REPLY_BYTES_MAX);
    assert_matches!(reply[0], ADVERTISE | REPLY);
    assert_eq!(reply[1..4], received[1..4]);
    // A server must not respond to a server message.
    assert!(build_reply(&server, &reply, &mut Default::default()).is_err());
}
