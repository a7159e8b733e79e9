//! The IPv6 networks and addresses in a session's row.

use std::net::Ipv6Addr;

use holdfast_cluster::records::{Grant, Prefix, SessionRow};
use ipnet::Ipv6Net;

use super::grant_row;

/// The length of a link prefix from which a CPE can form its own address (RFC 4862 §5.5.3, RFC 4291 §2.5.1).
pub const LINK_LENGTH: u8 = 64;

/// Tells the leased address from the one that the CPE forms by SLAAC. Some clients fail if both are the same.
const LEASED_ID_BIT: u64 = 1 << 62;

/// The purpose of an IPv6 network.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum PrefixKind {
    /// A prefix of the PPP link, or a single address on it.
    Link,
    /// A prefix that is delegated to the subscriber's networks.
    Delegated,
}

/// The IPv6 networks of a session, except its routes.
pub type SessionPrefixes = Vec<(PrefixKind, Ipv6Net)>;

/// Converts a stored prefix to an IPv6 network.
pub fn to_net(prefix: &Prefix) -> Option<Ipv6Net> {
    let address = <[u8; 16]>::try_from(prefix.address.as_slice()).ok()?;
    Ipv6Net::new(address.into(), u8::try_from(prefix.length).ok()?).ok()
}

/// Whether the network is a single address.
pub fn is_address(net: &Ipv6Net) -> bool {
    net.prefix_len() == net.max_prefix_len()
}

/// The networks of one kind.
pub fn of_kind(grant: &Grant, kind: PrefixKind) -> impl Iterator<Item = Ipv6Net> + Clone {
    let (first, further) = match kind {
        PrefixKind::Link => (&grant.link_prefix, grant.ipv6.as_ref().map(|it| &it.further_links)),
        PrefixKind::Delegated => {
            (&grant.delegated_prefix, grant.ipv6.as_ref().map(|it| &it.further_delegated))
        }
    };
    first.iter().chain(further.into_iter().flatten()).filter_map(to_net)
}

/// All networks of the link, and then the delegated ones.
pub fn prefixes(grant: &Grant) -> impl Iterator<Item = (PrefixKind, Ipv6Net)> + Clone {
    let each = |kind| of_kind(grant, kind).map(move |net| (kind, net));
    each(PrefixKind::Link).chain(each(PrefixKind::Delegated))
}

/// The first link prefix and the first delegated prefix, which lists and logs show.
pub fn first_prefixes(grant: &Grant) -> [Option<Ipv6Net>; 2] {
    [PrefixKind::Link, PrefixKind::Delegated].map(|kind| of_kind(grant, kind).next())
}

/// The networks other than the [first ones](first_prefixes).
pub fn further_prefixes(grant: &Grant) -> impl Iterator<Item = Ipv6Net> {
    of_kind(grant, PrefixKind::Link).skip(1).chain(of_kind(grant, PrefixKind::Delegated).skip(1))
}

/// The addresses for DHCPv6: the session's single addresses, or else one from its last link prefix. That one follows
/// from the CPE's interface identifier, so every node knows it and nothing more is stored.
pub fn addresses(row: &SessionRow) -> impl Iterator<Item = Ipv6Addr> {
    let links = of_kind(&row.grant, PrefixKind::Link);
    let singles = links.clone().filter(is_address);
    let derived = links.last().filter(|_| singles.clone().next().is_none()).and_then(|link| {
        let ncp =
            row.ppp.as_ref()?.ipv6cp.as_ref().filter(|ncp| ncp.open || ncp.request_hash != 0 || ncp.fixed)?;
        let id = u64::from_be_bytes(ncp.peer.as_slice().try_into().ok()?);
        // An operator who fixes the identifier expects that very address.
        let id = if ncp.fixed { id } else { id ^ LEASED_ID_BIT };
        Some(Ipv6Addr::from(link.network().to_bits() | (u128::from(id) & link.hostmask().to_bits()).max(1)))
    });
    singles.map(|net| net.addr()).chain(derived)
}

/// Adds a network to a grant.
pub fn add(grant: &mut Grant, kind: PrefixKind, net: Ipv6Net) {
    let prefix = grant_row::prefix(net.into());
    match kind {
        PrefixKind::Link if grant.link_prefix.is_none() => grant.link_prefix = Some(prefix),
        PrefixKind::Link => grant.ipv6.get_or_insert_default().further_links.push(prefix),
        PrefixKind::Delegated if grant.delegated_prefix.is_none() => grant.delegated_prefix = Some(prefix),
        PrefixKind::Delegated => grant.ipv6.get_or_insert_default().further_delegated.push(prefix),
    }
}

#[cfg(test)]
mod tests {
    use holdfast_cluster::records::{NcpRow, PppRow};

    use super::*;

    #[test]
    fn address_is_a_single_address_or_else_comes_from_the_last_link_prefix() {
        let leased = |links: &[&str], open, fixed| {
            let ncp = NcpRow { open, fixed, peer: vec![0, 0, 0, 0, 0, 0, 0, 8], ..NcpRow::default() };
            let ppp = PppRow { ipv6cp: Some(Box::new(ncp)), ..PppRow::default() };
            let mut row = SessionRow { ppp: Some(ppp), ..SessionRow::default() };
            links
                .iter()
                .for_each(|net| add(&mut row.grant, PrefixKind::Link, net.parse().expect("a prefix")));
            add(&mut row.grant, PrefixKind::Delegated, "2001:db8:ff00::/56".parse().expect("a prefix"));
            Vec::from_iter(addresses(&row).map(|address| address.to_string())).join(" ")
        };
        assert_eq!(leased(&["2001:db8:1::/64"], true, false), "2001:db8:1:0:4000::8");
        assert_eq!(leased(&["2001:db8:1::/64"], true, true), "2001:db8:1::8");
        assert_eq!(leased(&["2001:db8:1::/64"], false, false), "", "the identifier is not negotiated yet");
        assert_eq!(leased(&["2001:db8:1::/64", "2001:db8:2::/48"], true, true), "2001:db8:2::8");
        assert_eq!(
            leased(&["2001:db8:1::10/126"], true, false),
            "2001:db8:1::11",
            "never the subnet's anycast address"
        );
        let singles = ["2001:db8:1::/64", "2001:db8:1::a/128", "2001:db8:9::b/128"];
        assert_eq!(leased(&singles, true, false), "2001:db8:1::a 2001:db8:9::b");
        assert_eq!(leased(&[], true, false), "");
    }
}
