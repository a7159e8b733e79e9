//! Detects host settings that the fast path would bypass: firewall and NAT rules for forwarded packets, routing rules
//! by user ID, and IPsec policies.

use std::io;

use crate::netlink::Netlink;
use crate::netlink::ipsec::Policy;

/// Describes the first setting found that the fast path would bypass. Holdfast's own rules for the interface
/// `tun` are ignored.
///
/// # Errors
/// A netlink query failed.
pub(super) fn find(tun: &str) -> io::Result<Option<String>> {
    if let Some(firewall) = firewall(tun)? {
        return Ok(Some(firewall));
    }
    // The slow path sends to LACs as the daemon's user, but the XDP program looks up routes as root.
    if Netlink::open()?.routes_by_user(nix::unistd::geteuid().as_raw())? {
        return Ok(Some(
            "an ip rule with uidrange routes the daemon's packets differently from root's".to_owned(),
        ));
    }
    let policies = query_if_supported(libc::NETLINK_XFRM, Netlink::ipsec_policies)?.unwrap_or_default();
    let is_bypassed = policies.iter().any(Policy::applies_to_plain_traffic);
    Ok(is_bypassed.then(|| "the host has IPsec policies without a mark or an interface ID".to_owned()))
}

/// Describes the first firewall or NAT rule for forwarded packets.
pub(super) fn firewall(tun: &str) -> io::Result<Option<String>> {
    let found = query_if_supported(libc::NETLINK_NETFILTER, |netlink| netlink.find_firewall(tun))?;
    Ok(found.flatten().map(|firewall| firewall.to_string()))
}

/// Runs a query on a netlink protocol. Returns `None` if the kernel lacks that protocol.
fn query_if_supported<T>(
    part: libc::c_int,
    question: impl FnOnce(&mut Netlink) -> io::Result<T>,
) -> io::Result<Option<T>> {
    match Netlink::open_protocol(part) {
        Ok(mut netlink) => question(&mut netlink).map(Some),
        Err(error) if error.raw_os_error() == Some(libc::EPROTONOSUPPORT) => Ok(None),
        Err(error) => Err(error),
    }
}
