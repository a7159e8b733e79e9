//! Keeps the frames of ports that belong to an Ethernet pseudowire away from the host's own network stack.
//!
//! Linux would answer ARP there, accept router advertisements, and route IP packets. An nftables chain on each port's
//! ingress hook drops everything, after the packet sockets have got their copy. The table outlives the daemon, because
//! the other nodes keep sending the customer's broadcasts to this port.

use std::io;

use super::nftables::{DELETE_TABLE, NESTED, NEW_CHAIN, NEW_TABLE, nul_terminated, send_batch, transaction};
use super::{NetlinkRequest, attributes};

pub(super) fn table_name(tun: &str) -> String {
    format!("holdfast-{tun}-ports")
}

/// Replaces the set of guarded ports. An empty list removes the nftables table. `tun` distinguishes the
/// daemons on one host.
///
/// # Errors
/// EPERM without `CAP_NET_ADMIN`; EOPNOTSUPP or ENOENT if the kernel has no nftables for the netdev family.
pub fn guard_ports(tun: &str, ports: &[&str]) -> io::Result<()> {
    let table = nul_terminated(&table_name(tun));
    let message = |kind, flags| {
        let mut request = NetlinkRequest::new(kind, flags);
        request.push_bytes(&[libc::NFPROTO_NETDEV as u8, 0, 0, 0]);
        request.attribute(1, &table);
        request
    };
    // Create the table first, because deleting a missing table fails.
    let mut messages = vec![message(NEW_TABLE, libc::NLM_F_CREATE), message(DELETE_TABLE, 0)];
    messages.extend(ports.first().map(|_| message(NEW_TABLE, libc::NLM_F_CREATE)));
    for port in ports {
        let word = |value: i32| value.to_be_bytes().to_vec();
        let mut chain = message(NEW_CHAIN, libc::NLM_F_CREATE);
        // nf_tables.h: the name; the hook with its number, priority and device; the policy; the type.
        chain.attribute(3, &nul_terminated(port));
        chain.attribute(
            4 | NESTED,
            &attributes(&[(1, word(libc::NF_NETDEV_INGRESS)), (2, word(0)), (3, nul_terminated(port))]),
        );
        chain.attribute(5, &word(libc::NF_DROP));
        chain.attribute(7, &nul_terminated("filter"));
        messages.push(chain);
    }
    send_batch(&transaction(messages)).map(drop)
}
