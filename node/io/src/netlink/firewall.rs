//! Detects nftables and legacy iptables rules that filter or translate the packets that this host forwards.

use std::{fmt, fs, io};

use super::message::parse_c_string;
use super::notrack::table_name;
use super::{Netlink, NetlinkRequest, attribute, port_guard};

/// Constants from nfnetlink.h, nf_tables.h and nfnetlink_hook.h that libc lacks.
const GET_CHAINS: u16 = 10 << 8 | 4;
const CHAIN_TABLE: u16 = 1;
const CHAIN_NAME: u16 = 3;
const CHAIN_HOOK: u16 = 4;
const CHAIN_POLICY: u16 = 5;
const CHAIN_USES: u16 = 6;
const GET_HOOKS: u16 = 12 << 8;
const HOOK_NUMBER: u16 = 1;
const HOOK_FUNCTION: u16 = 4;
/// Size of `struct nfgenmsg` in bytes: family, version, subsystem.
const MESSAGE_HEADER: usize = 4;
/// The netfilter hooks that forwarded packets traverse.
const PREROUTING: u32 = 0;
const FORWARD: u32 = 2;
const POSTROUTING: u32 = 4;
/// Number of netdev hooks: ingress and egress.
const DEVICE_HOOKS: u32 = 2;
const DROP: u32 = 0;
/// The kernel's hook functions for legacy iptables and ip6tables.
const LEGACY_HOOK_FUNCTIONS: [&[u8]; 2] = [b"ipt_do_table", b"ip6t_do_table"];
/// The kernel modules for legacy iptables and ip6tables.
const LEGACY_MODULES: [&str; 2] = ["ip_tables", "ip6_tables"];

/// Firewall rules that apply to forwarded packets.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum HostFirewall {
    /// An nftables chain, by table name and chain name. Current versions of iptables also use nftables.
    Chain(String, String),
    /// A table of iptables-legacy.
    Legacy,
    /// The tables of iptables-legacy may exist, but cannot be listed.
    Unknown,
}

impl fmt::Display for HostFirewall {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        const APPLIES: &str = "the host applies firewall or NAT rules to forwarded packets";
        match self {
            Self::Chain(table, chain) => {
                write!(f, "{APPLIES} (nftables chain \"{chain}\" of table \"{table}\")")
            }
            Self::Legacy => write!(f, "{APPLIES} (iptables-legacy)"),
            Self::Unknown => {
                f.write_str("iptables-legacy rules are assumed to exist, because only root can list them")
            }
        }
    }
}

impl Netlink {
    /// Opens a socket on which [`Self::wait_for_change`] waits for a change of nftables, at most for `timeout`.
    pub(crate) fn watch_firewall(timeout: std::time::Duration) -> io::Result<Self> {
        let netlink =
            Self::open_protocol(libc::NETLINK_NETFILTER)?.subscribe(1 << (libc::NFNLGRP_NFTABLES - 1))?;
        netlink.set_timeout(timeout).map(|()| netlink)
    }

    /// Returns the first firewall chain or table that applies to forwarded packets. Ignores Holdfast's own
    /// tables for the interface `tun`. Requires a `NETLINK_NETFILTER` socket.
    ///
    /// # Errors
    /// EPERM without CAP_NET_ADMIN.
    pub(crate) fn find_firewall(&mut self, tun: &str) -> io::Result<Option<HostFirewall>> {
        let own = [table_name(tun), port_guard::table_name(tun)];
        let question = netfilter_dump_request(libc::AF_UNSPEC, GET_CHAINS);
        let chains = match self.request_dump(&question, parse_filtering_chain) {
            // The kernel has no nf_tables.
            Err(error) if is_unsupported(&error) => Vec::new(),
            outcome => outcome?,
        };
        match chains.into_iter().find(|(table, _)| !own.contains(table)) {
            Some((table, chain)) => Ok(Some(HostFirewall::Chain(table, chain))),
            None => self.find_legacy_iptables(),
        }
    }

    /// Detects tables of iptables-legacy, including empty ones.
    fn find_legacy_iptables(&mut self) -> io::Result<Option<HostFirewall>> {
        let mut exists = false;
        for family in [libc::AF_INET, libc::AF_INET6] {
            for hook in [PREROUTING, FORWARD, POSTROUTING] {
                let mut question = netfilter_dump_request(family, GET_HOOKS);
                question.attribute(HOOK_NUMBER, &hook.to_be_bytes());
                let result = self.request_dump(&question, |message| {
                    let function = attribute(message.get(MESSAGE_HEADER..)?, HOOK_FUNCTION)?;
                    Some(LEGACY_HOOK_FUNCTIONS.contains(&function.strip_suffix(&[0]).unwrap_or(function)))
                });
                match result {
                    Err(error) if is_unsupported(&error) => return Ok(find_legacy_tables_in_proc()),
                    outcome => exists |= outcome?.contains(&true),
                }
            }
        }
        Ok(exists.then_some(HostFirewall::Legacy))
    }
}

/// Detects iptables-legacy through /proc, for kernels that cannot list netfilter hooks, such as Debian's.
fn find_legacy_tables_in_proc() -> Option<HostFirewall> {
    LEGACY_MODULES.iter().find_map(|module| match fs::read(format!("/proc/thread-self/net/{module}_names")) {
        Ok(names) => (!names.is_empty()).then_some(HostFirewall::Legacy),
        Err(error) if error.kind() == io::ErrorKind::NotFound => None,
        // Only root may read the file.
        Err(_) => {
            let modules = fs::read_to_string("/proc/modules").unwrap_or_default();
            (!is_unused(module, &modules)).then_some(HostFirewall::Unknown)
        }
    })
}

/// Returns whether `module` is loaded but has no users. systemd loads `ip_tables` on every host, but each
/// table is a separate module that uses it.
fn is_unused(module: &str, modules: &str) -> bool {
    // The columns are name, size and use count.
    let mut lines = modules.lines().map(|line| line.split(' '));
    lines.any(|mut words| words.next() == Some(module) && words.nth(1) == Some("0"))
}

/// Returns whether the error means that the kernel lacks the subsystem.
fn is_unsupported(error: &io::Error) -> bool {
    matches!(error.raw_os_error(), Some(libc::EINVAL | libc::ENOENT | libc::EOPNOTSUPP))
}

fn netfilter_dump_request(family: libc::c_int, kind: u16) -> NetlinkRequest {
    let mut request = NetlinkRequest::new(kind, libc::NLM_F_DUMP);
    request.push_bytes(&[family as u8, 0, 0, 0]);
    request
}

/// Returns the table and name of a chain if forwarded packets traverse it, and it has rules or a drop policy.
fn parse_filtering_chain(message: &[u8]) -> Option<(String, String)> {
    let family = i32::from(*message.first()?);
    let attributes = message.get(MESSAGE_HEADER..)?;
    let number = |attributes: &[u8], kind: u16| {
        let value = attribute(attributes, kind)?;
        Some(u32::from_be_bytes(value.try_into().ok()?))
    };
    let text = |kind: u16| attribute(attributes, kind).map(parse_c_string);
    let hook = number(attribute(attributes, CHAIN_HOOK)?, 1)?;
    let is_passed = match family {
        libc::NFPROTO_INET | libc::NFPROTO_IPV4 | libc::NFPROTO_IPV6 => {
            [PREROUTING, FORWARD, POSTROUTING].contains(&hook)
        }
        libc::NFPROTO_NETDEV => hook < DEVICE_HOOKS,
        _ => false,
    };
    // The use count of a base chain equals its number of rules.
    let has_rules = number(attributes, CHAIN_USES).is_none_or(|uses| uses > 0);
    let drops = number(attributes, CHAIN_POLICY) == Some(DROP);
    (is_passed && (has_rules || drops)).then_some((text(CHAIN_TABLE)?, text(CHAIN_NAME)?))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::netlink::attributes;

    /// Builds the message for chain `c` of table `t`.
    fn chain(family: i32, hook: u32, policy: u32, uses: u32) -> Vec<u8> {
        let word = |value: u32| value.to_be_bytes().to_vec();
        let attributes = attributes(&[
            (CHAIN_TABLE, b"t\0".to_vec()),
            (CHAIN_NAME, b"c\0".to_vec()),
            (CHAIN_HOOK, attributes(&[(1, word(hook))])),
            (CHAIN_POLICY, word(policy)),
            (CHAIN_USES, word(uses)),
        ]);
        [vec![family as u8, 0, 0, 0], attributes].concat()
    }

    #[test]
    fn unused_iptables_module_has_no_tables() {
        let modules = "ip6_tables 36864 1 ip6table_nat, Live 0x0\nip_tables 36864 0 - Live 0x0\n";
        assert_eq!(LEGACY_MODULES.map(|module| is_unused(module, modules)), [true, false]);
        assert!(!is_unused("ip_tables", ""), "the module is built in");
    }

    #[test]
    fn an_empty_chain_filters_nothing_unless_it_drops() {
        const INPUT: u32 = 1;
        const ACCEPT: u32 = 1;
        let cases = [
            (libc::NFPROTO_IPV4, FORWARD, ACCEPT, 1, true),
            (libc::NFPROTO_IPV4, FORWARD, ACCEPT, 0, false),
            (libc::NFPROTO_IPV4, FORWARD, DROP, 0, true),
            (libc::NFPROTO_INET, POSTROUTING, ACCEPT, 2, true),
            (libc::NFPROTO_INET, INPUT, DROP, 2, false),
            (libc::NFPROTO_BRIDGE, FORWARD, ACCEPT, 2, false),
            (libc::NFPROTO_NETDEV, 0, ACCEPT, 2, true),
        ];
        for (family, hook, policy, uses, expected) in cases {
            let message = chain(family, hook, policy, uses);
            let expected = expected.then(|| ("t".to_owned(), "c".to_owned()));
            assert_eq!(parse_filtering_chain(&message), expected, "{family} {hook} {policy} {uses}");
            for length in 0..message.len() {
                let _ = parse_filtering_chain(&message[..length]);
            }
        }
    }
}
