//! Exempts the packets of subscribers and LACs from connection tracking, with an nftables table of `notrack` rules.
//!
//! Routing can be asymmetric, so a node may see only one direction of a connection. Conntrack marks such packets as
//! invalid, and Kubernetes and many firewalls then drop them. The table belongs to the socket that created it, so it
//! vanishes with the process (`NFT_TABLE_F_OWNER`, Linux 5.12).

use std::io;

use holdfast_protocol::v3::iana::IP_PROTOCOL;

use super::nftables::{
    self, DELETE_TABLE, INPUT_INTERFACE, NEW_TABLE, OUTPUT, OUTPUT_INTERFACE, PREROUTING, PROTOCOL, chain,
    equals, expression, fib_output_interface, meta, padded_interface_name, send_batch, table_message,
    transaction, transport_bytes,
};
use super::{Netlink, NetlinkRequest};

/// `NFT_TABLE_F_OWNER`.
const OWNER: u32 = 2;
/// Offsets of the ports in a UDP header.
const SOURCE: u32 = 0;
const DESTINATION: u32 = 2;

/// Owns the nftables table of `notrack` rules. The table exists until this value is dropped.
#[derive(Debug)]
pub struct NotrackTable(#[allow(dead_code, reason = "it keeps the table")] Netlink);

impl NotrackTable {
    /// Creates the table for subscriber traffic on the interface `tun` and for L2TP traffic on the local
    /// `ports`. Port 0 means IP protocol 115.
    ///
    /// # Errors
    /// EPERM without CAP_NET_ADMIN; EOPNOTSUPP or ENOENT if the kernel lacks nf_tables or a part of it.
    pub fn make(tun: &str, ports: &[u16]) -> io::Result<Self> {
        match send_batch(&build_ruleset(tun, ports, OWNER)) {
            // Older kernels lack the owner flag. The table then outlives the process, and the next process
            // recreates it.
            Err(error) if matches!(error.raw_os_error(), Some(libc::EOPNOTSUPP | libc::EINVAL)) => {
                send_batch(&build_ruleset(tun, ports, 0)).map(Self)
            }
            outcome => outcome.map(Self),
        }
    }
}

pub(super) fn table_name(tun: &str) -> String {
    format!("holdfast-{tun}")
}

fn build_ruleset(tun: &str, ports: &[u16], flags: u32) -> Vec<u8> {
    let table = table_name(tun);
    let mut messages = vec![
        // Delete the table of an earlier process. Create it first, because deleting a missing table fails.
        table_message(NEW_TABLE, libc::NLM_F_CREATE, &table, None),
        table_message(DELETE_TABLE, 0, &table, None),
        table_message(NEW_TABLE, libc::NLM_F_CREATE, &table, Some(flags)),
        chain(&table, "in", PREROUTING),
        chain(&table, "out", OUTPUT),
        rule(&table, "in", &[meta(INPUT_INTERFACE), equals(&padded_interface_name(tun))]),
        rule(&table, "in", &[fib_output_interface(), equals(&padded_interface_name(tun))]),
        rule(&table, "out", &[meta(OUTPUT_INTERFACE), equals(&padded_interface_name(tun))]),
    ];
    if ports.contains(&0) {
        messages.extend(
            ["in", "out"].map(|chain| rule(&table, chain, &[meta(PROTOCOL), equals(&[IP_PROTOCOL])])),
        );
    }
    for port in ports.iter().filter(|port| **port != 0) {
        for (chain, at) in [("in", DESTINATION), ("out", SOURCE)] {
            let udp = [meta(PROTOCOL), equals(&[libc::IPPROTO_UDP as u8])];
            let port = [transport_bytes(at, 2), equals(&port.to_be_bytes())];
            messages.push(rule(&table, chain, &[udp, port].concat()));
        }
    }
    transaction(messages)
}

/// Builds a `notrack` rule for packets that match all `expressions`.
fn rule(table: &str, chain: &str, expressions: &[Vec<u8>]) -> NetlinkRequest {
    nftables::rule(table, chain, expressions, expression("notrack", &[]))
}
