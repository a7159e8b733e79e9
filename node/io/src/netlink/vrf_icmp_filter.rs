//! Drops the ICMP errors from VRFs that Linux would apply to the default VRF.
//!
//! For most quoted protocols, Linux stores a path MTU or a redirect without regard to the interface on which the error
//! has arrived (see the callers of `ipv4_update_pmtu` and `ipv4_redirect`). Tunnels and IPsec do so in IPv6 too. The
//! nftables table sees only packets for the host itself, and outlives the daemon.

use std::io;

use super::nftables::{
    DELETE_TABLE, INPUT, INPUT_KIND, NEW_TABLE, PROTOCOL, accept_packet, chain, count_rules, differs_from,
    drop_packet, equals, meta, padded_interface_name, rule, send_batch, table_message, transaction,
    transport_bytes,
};

const CHAIN: &str = "in";

/// The conditions of a rule, and its verdict.
type FilterRule = (Vec<Vec<u8>>, Vec<u8>);

/// The ICMP errors of one IP version, each as its type and optionally its code.
struct Errors {
    protocol: u8,
    quoted_protocol_at: u32,
    redirects: &'static [&'static [u8]],
    too_big: &'static [&'static [u8]],
    others: &'static [&'static [u8]],
}

/// RFC 792.
const IPV4: Errors = Errors {
    protocol: libc::IPPROTO_ICMP as u8,
    quoted_protocol_at: 8 + 9,
    redirects: &[&[5]],
    too_big: &[&[3, 4]],
    others: &[&[3], &[4], &[11], &[12]],
};
/// RFC 4443. Linux applies a redirect only to the interface on which it has arrived.
const IPV6: Errors = Errors {
    protocol: libc::IPPROTO_ICMPV6 as u8,
    quoted_protocol_at: 8 + 6,
    redirects: &[],
    too_big: &[&[2]],
    others: &[&[1], &[3], &[4]],
};

/// The nftables table of one daemon.
#[derive(Debug)]
pub(crate) struct VrfIcmpFilter {
    table: String,
    /// An earlier process may have left other rules.
    is_written: bool,
}

impl VrfIcmpFilter {
    pub(crate) fn new(tun: &str) -> Self {
        Self { table: format!("holdfast-{tun}-vrfs"), is_written: false }
    }

    /// Writes the table, or restores it after a reload of the host's firewall.
    ///
    /// # Errors
    /// EOPNOTSUPP or ENOENT if the kernel has no nftables for the inet family.
    pub(crate) fn ensure(&mut self) -> io::Result<()> {
        let rules = rules();
        if !self.is_written || count_rules(&self.table).ok() != Some(rules.len()) {
            self.replace(rules)?;
            self.is_written = true;
        }
        Ok(())
    }

    pub(crate) fn remove(&self) -> io::Result<()> {
        self.replace(Vec::new())
    }

    fn replace(&self, rules: Vec<FilterRule>) -> io::Result<()> {
        let table = &self.table;
        let create = || table_message(NEW_TABLE, libc::NLM_F_CREATE, table, None);
        // Create the table first, because deleting a missing table fails.
        let mut messages = vec![create(), table_message(DELETE_TABLE, 0, table, None)];
        if !rules.is_empty() {
            messages.extend([create(), chain(table, CHAIN, INPUT)]);
        }
        messages
            .extend(rules.into_iter().map(|(conditions, verdict)| rule(table, CHAIN, &conditions, verdict)));
        send_batch(&transaction(messages)).map(drop)
    }
}

fn rules() -> Vec<FilterRule> {
    // L2TP datagrams leave the chain at its first rule.
    let not_icmp = vec![meta(PROTOCOL), differs_from(&[IPV4.protocol]), differs_from(&[IPV6.protocol])];
    [vec![(not_icmp, accept_packet())], IPV4.rules(), IPV6.rules()].concat()
}

impl Errors {
    fn rules(&self) -> Vec<FilterRule> {
        let with_bytes = |at: u32, bytes: &[u8]| {
            [
                [meta(PROTOCOL), equals(&[self.protocol])],
                [meta(INPUT_KIND), equals(&padded_interface_name("vrf"))],
                [transport_bytes(at, bytes.len() as u32), equals(bytes)],
            ]
            .concat()
        };
        let accept_about = |quoted: u8| (with_bytes(self.quoted_protocol_at, &[quoted]), accept_packet());
        let drop_all = |errors: &[&[u8]]| {
            Vec::from_iter(errors.iter().map(|error| (with_bytes(0, error), drop_packet())))
        };
        [
            drop_all(self.redirects),
            // These must quote a connection's ports and sequence number, and BGP needs them for path MTU discovery.
            vec![accept_about(libc::IPPROTO_TCP as u8)],
            drop_all(self.too_big),
            // For ping and traceroute.
            vec![accept_about(libc::IPPROTO_UDP as u8), accept_about(self.protocol)],
            drop_all(self.others),
        ]
        .concat()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    #[ignore = "needs root: run by the test command"]
    fn the_filter_returns_after_a_flush_and_leaves_the_fast_path_on() {
        crate::test_namespace::enter_namespace();
        crate::netlink::suppress_port_unreachable("tun0", &[1701]).expect("nftables");
        let mut netlink = crate::netlink::Netlink::open_protocol(libc::NETLINK_NETFILTER).expect("nftables");
        let mut filter = VrfIcmpFilter::new("tun0");
        for _ in 0..2 {
            filter.ensure().expect("nftables");
            assert_eq!(count_rules(&filter.table).expect("a dump"), rules().len());
            assert_eq!(netlink.find_firewall("tun0").expect("a dump"), None);
            filter.remove().expect("nftables");
            assert_eq!(count_rules(&filter.table).expect("a dump"), 0);
        }
    }
}
