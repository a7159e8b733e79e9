//! `[ppp]`: PPP negotiation with subscribers.

use std::net::{Ipv4Addr, Ipv6Addr};
use std::time::Duration;

use crate::keys::{choices, default_from_keys, duration, list, number, section, value};
use crate::load::read::Section;
use crate::values::duration::{HOUR, MINUTE, SECOND};

/// The most IPv6 DNS servers that fit into a Router Advertisement or a DHCPv6 reply.
const DNS6_MAX: usize = 8;

/// The lowest value of `[ppp] mtu`.
pub const PPP_MTU_MIN: u16 = 576;

section! {
    /// `[ppp]`: the options and timers of PPP with subscribers.
    pub struct PppConfig {
        /// The MRU that Holdfast requests in LCP: the largest packet that a subscriber may send, in bytes. A
        /// lower [path MTU to the LAC](requirements.md#packet-sizes) does not change the MRU, but reduces the
        /// MTU in Router Advertisements and the TCP MSS.
        mru: u16 = number(576..=9000).default(1492).public(),
        /// The largest packet that Holdfast sends to a subscriber, in bytes. The subscriber's MRU or a lower
        /// [path MTU to the LAC](requirements.md#packet-sizes) reduces it.
        mtu: u16 = number(PPP_MTU_MIN..=9000).default(1492).public(),
        /// Authentication methods, in the order in which Holdfast offers them. `chap-md5`: CHAP with MD5 (RFC
        /// 1994). `ms-chap-v2`: MS-CHAPv2 (RFC 2759). `pap`: PAP (RFC 1334).
        auth: Vec<AuthMethod> = list().default("chap-md5, ms-chap-v2, pap")
            .formatted_with(|methods| methods.iter().copied().map(AuthMethod::name).collect::<Vec<_>>().join(", ")),
        /// Holdfast sends an LCP Echo-Request when it has received nothing from a subscriber for this long.
        /// `"0s"` disables Echo-Requests.
        echo_interval: Duration = duration(Duration::ZERO..=HOUR).default("30s").public(),
        /// Number of unanswered LCP Echo-Requests after which the session ends.
        echo_failures: u32 = number(1..=100).default(5).public(),
        /// Time allowed from the start of a call until the subscriber has an address.
        setup_timeout: Duration = duration(5 * SECOND..=10 * MINUTE).default("60s").public(),
        /// IPv4 DNS servers for subscribers, at most 2.
        dns: Vec<Ipv4Addr> = list().example("192.0.2.53").default("").public(),
        /// IPv6 DNS servers for subscribers, at most 8. Holdfast sends them in Router Advertisements and by
        /// DHCPv6.
        dns6: Vec<Ipv6Addr> = list().example("2001:db8::53").default("").public(),
        /// Clamp the MSS of TCP connections to the session's MTU.
        mss_clamp: bool = value().default(true),
        /// Accept the LCP options and authentication that the LAC negotiated with the subscriber (proxy LCP
        /// and proxy authentication), if they satisfy the other `[ppp]` settings. Proxy data is never accepted from
        /// a LAC that neither a challenge, IPsec nor `addresses` identifies.
        accept_proxy: bool = value().default(true),
        /// Which session gets an IPv4 address or IPv6 prefix that is already in use. `replace-same-user`: the
        /// new session if both belong to the same user, otherwise the old session. `replace`: always the new
        /// session. `refuse`: always the old session.
        address_conflict: AddressConflict = value().default(AddressConflict::default().name()),
    }
}

default_from_keys!(PppConfig);

choices! {
    /// An authentication protocol of PPP.
    #[derive(Hash, PartialOrd, Ord)]
    pub enum AuthMethod {
        ChapMd5 = "chap-md5",
        MsChapV2 = "ms-chap-v2",
        Pap = "pap",
    }
}

choices! {
    /// The values of `[ppp] address_conflict`.
    #[derive(Default)]
    pub enum AddressConflict {
        #[default]
        ReplaceSameUser = "replace-same-user",
        Replace = "replace",
        Refuse = "refuse",
    }
}

pub(crate) fn ppp_rules(ppp: &mut PppConfig, s: &Section<'_>) {
    check_auth(s, &ppp.auth);
    if ppp.dns.len() > 2 {
        s.add_error("dns", "has more than 2 DNS servers, the limit of IPCP");
    }
    if ppp.dns6.len() > DNS6_MAX {
        s.add_error("dns6", format!("has more than {DNS6_MAX} DNS servers"));
    }
}

/// Checks the key `auth` of `[ppp]` or of a `[[lac]]`.
pub(crate) fn check_auth(s: &Section<'_>, methods: &[AuthMethod]) {
    if methods.is_empty() {
        s.add_error("auth", "needs at least one method; subscribers must authenticate");
    }
    for (index, method) in methods.iter().enumerate() {
        if methods[..index].contains(method) {
            s.add_error("auth", format!("lists \"{}\" twice", method.name()));
        }
    }
}
