//! Detects whether a session's filters keep the subscriber in a walled garden.

use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};

use super::packet_fields::TransportFields;
use super::rule::{ACK, SYN};
use super::{Direction, Filter, PacketFields};
use crate::ip::{TCP, UDP};

/// Sample addresses that represent any Internet host. No packet is sent to them. Each family has two, far
/// apart, so that a rule that happens to block one does not change the result.
const HOSTS_V4: [Ipv4Addr; 2] = [Ipv4Addr::new(44, 201, 97, 13), Ipv4Addr::new(181, 57, 203, 77)];
const HOSTS_V6: [Ipv6Addr; 2] =
    [Ipv6Addr::new(0x2c0f, 0x9d71, 0, 0, 0, 0, 0, 0x4d), Ipv6Addr::new(0x2803, 0x57e3, 0, 0, 0, 0, 0, 0x4d)];
/// Sample ports that represent any port.
const PORTS: [u16; 2] = [23_917, 51_283];

/// Whether the filter stops a connection from `subscriber` to a host and port that none of its rules names.
pub fn denies_by_default(filter: &Filter, subscriber: IpAddr) -> bool {
    let hosts = match subscriber {
        IpAddr::V4(_) => HOSTS_V4.map(IpAddr::V4),
        IpAddr::V6(_) => HOSTS_V6.map(IpAddr::V6),
    };
    let [far, near] = PORTS;
    !hosts.into_iter().any(|host| {
        filter.passes(Direction::In, &tcp_flow((subscriber, near), (host, far), SYN))
            && filter.passes(Direction::Out, &tcp_flow((host, far), (subscriber, near), SYN | ACK))
    })
}

/// Whether the filter passes a DNS query to `server`, and its answer.
pub fn permits_dns(filter: &Filter, subscriber: IpAddr, server: IpAddr) -> bool {
    let flow = |from: (IpAddr, u16), to: (IpAddr, u16)| PacketFields {
        source: from.0,
        destination: to.0,
        protocol: UDP,
        transport: TransportFields::Udp { source: from.1, destination: to.1 },
    };
    let (client, server) = ((subscriber, PORTS[1]), (server, 53));
    filter.passes(Direction::In, &flow(client, server))
        && filter.passes(Direction::Out, &flow(server, client))
}

fn tcp_flow(from: (IpAddr, u16), to: (IpAddr, u16), flags: u8) -> PacketFields {
    PacketFields {
        source: from.0,
        destination: to.0,
        protocol: TCP,
        transport: TransportFields::Tcp { source: from.1, destination: to.1, flags },
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::filter::DenyReply;
    use crate::samples::filters::filter;

    #[test]
    fn allow_list_is_a_walled_garden_but_block_list_is_not() {
        for (rules, is_garden) in [
            (&[][..], false),
            (&["permit both ip from any to 192.0.2.0/24"], true),
            (&["permit both tcp from any to any 443"], true),
            (&["permit in ip from any to 192.0.2.1", "deny in ip from any to any"], true),
            (&["deny out ip from any to any"], true),
            (&["deny in tcp from any to any 25"], false),
            (&["deny in ip from any to 128.0.0.0/1"], false),
            (&["deny out tcp from any to any setup"], false),
            (&["deny in tcp from any to any 25", "permit both ip from any to any"], false),
        ] {
            let filter = filter(rules, DenyReply::Silence);
            assert_eq!(denies_by_default(&filter, [100, 64, 0, 9].into()), is_garden, "{rules:?}");
        }
    }
}
