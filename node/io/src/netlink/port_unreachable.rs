//! Keeps the host from answering L2TP datagrams with ICMP Port Unreachable while the daemon restarts.
//!
//! A peer may take one such message as final. xl2tpd closes the tunnel's socket in the kernel, which ends all its
//! sessions. With IPsec in transport mode, the message would also quote the decrypted datagram in clear text.
//! The nftables table outlives the daemon, and needs neither the keeper nor the fast path.

use std::io;

use super::nftables::{
    DELETE_TABLE, NEW_TABLE, OUTPUT, OUTPUT_INTERFACE, PROTOCOL, chain, count_rules, differs_from,
    drop_packet, equals, meta, padded_interface_name, rule, send_batch, table_message, transaction,
    transport_bytes,
};

/// The layout of Port Unreachable in one IP version. The offsets count from the start of the ICMP header, and
/// assume a quoted packet without IP options or extension headers.
struct Layout {
    protocol: u8,
    type_and_code: [u8; 2],
    quoted_protocol_at: u32,
    quoted_port_at: u32,
}

/// RFC 792.
const IPV4: Layout = Layout {
    protocol: libc::IPPROTO_ICMP as u8,
    type_and_code: [3, 3],
    quoted_protocol_at: 8 + 9,
    quoted_port_at: 8 + 20 + 2,
};
/// RFC 4443, section 3.1.
const IPV6: Layout = Layout {
    protocol: libc::IPPROTO_ICMPV6 as u8,
    type_and_code: [1, 4],
    quoted_protocol_at: 8 + 6,
    quoted_port_at: 8 + 40 + 2,
};

/// Replaces the set of UDP ports for which other hosts get no Port Unreachable. `tun` distinguishes the daemons
/// on one host.
///
/// # Errors
/// EPERM without `CAP_NET_ADMIN`; EOPNOTSUPP or ENOENT if the kernel has no nftables for the inet family.
pub fn suppress_port_unreachable(tun: &str, ports: &[u16]) -> io::Result<()> {
    let table = table_name(tun);
    let create = || table_message(NEW_TABLE, libc::NLM_F_CREATE, &table, None);
    // Create the table first, because deleting a missing table fails.
    let mut messages = vec![create(), table_message(DELETE_TABLE, 0, &table, None)];
    messages.extend([create(), chain(&table, "out", OUTPUT)]);
    for port in ports {
        messages
            .extend([IPV4, IPV6].map(|layout| rule(&table, "out", &layout.matches(*port), drop_packet())));
    }
    send_batch(&transaction(messages)).map(drop)
}

/// Whether the table of [`suppress_port_unreachable`] still has its rules. A reload of the firewall removes it.
pub(crate) fn is_port_unreachable_suppressed(tun: &str, ports: &[u16]) -> io::Result<bool> {
    Ok(count_rules(&table_name(tun))? == ports.len() * [IPV4, IPV6].len())
}

fn table_name(tun: &str) -> String {
    format!("holdfast-{tun}-icmp")
}

impl Layout {
    fn matches(&self, port: u16) -> Vec<Vec<u8>> {
        [
            [meta(PROTOCOL), equals(&[self.protocol])],
            [transport_bytes(0, 2), equals(&self.type_and_code)],
            [transport_bytes(self.quoted_protocol_at, 1), equals(&[libc::IPPROTO_UDP as u8])],
            [transport_bytes(self.quoted_port_at, 2), equals(&port.to_be_bytes())],
            // `holdfast call` on this host can then still report that nothing is listening.
            [meta(OUTPUT_INTERFACE), differs_from(&padded_interface_name("lo"))],
        ]
        .concat()
    }
}

#[cfg(test)]
mod tests {
    use std::net::UdpSocket;
    use std::time::Duration;

    use super::*;
    use crate::test_namespace::{enter_namespace, shell};

    /// Returns an IPv4 and an IPv6 socket that are connected to a port of the LNS.
    fn connect(port: u16) -> [UdpSocket; 2] {
        [("0.0.0.0", "192.0.2.1"), ("::", "2001:db8::1")].map(|(any, lns)| {
            let socket = UdpSocket::bind((any, 0)).expect("a free port");
            socket.connect((lns, port)).expect("a route");
            socket.set_read_timeout(Some(Duration::from_secs(20))).expect("a timeout");
            socket
        })
    }

    #[track_caller]
    fn assert_refused(sockets: &[UdpSocket]) {
        for socket in sockets {
            let reply = socket.send(b"x").and_then(|_| socket.recv(&mut [0]));
            assert_eq!(reply.map_err(|error| error.kind()), Err(io::ErrorKind::ConnectionRefused));
        }
    }

    #[test]
    #[ignore = "needs root: run by the test command"]
    fn only_remote_peers_of_the_l2tp_port_get_no_port_unreachable() {
        let configure = |host| {
            format!(
                "ip addr add 192.0.2.{host}/24 dev wire; ip addr add 2001:db8::{host}/64 dev wire nodad; ip link set wire up"
            )
        };
        enter_namespace();
        shell("ip link set lo up");
        let (lns, lac) = (nix::unistd::gettid(), configure(2));
        let lac = std::thread::spawn(move || {
            enter_namespace();
            shell(&format!("ip link add wire type veth peer name wire netns {lns}; {lac}"));
            [1701, 1702].map(connect)
        });
        let [l2tp, other] = lac.join().expect("the LAC's sockets");
        shell(&configure(1));
        assert_refused(&l2tp);

        suppress_port_unreachable("tun0", &[1701]).expect("nftables");
        for socket in &l2tp {
            socket.send(b"x").expect("no pending error");
        }
        // An answer to the datagrams above would arrive before these.
        assert_refused(&other);
        assert!(l2tp.iter().all(|socket| matches!(socket.take_error(), Ok(None))));
        assert_refused(&connect(1701));

        suppress_port_unreachable("tun0", &[1702]).expect("nftables");
        assert_refused(&l2tp);
    }
}
