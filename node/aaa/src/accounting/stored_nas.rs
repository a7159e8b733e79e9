//! Converts between the configured NAS attributes and those that the session table stores for each session.
//!
//! FreeRADIUS derives Acct-Unique-Session-Id from the NAS attributes, and `sqlippool` finds a lease by them. Its
//! module `preprocess` substitutes the packet's source address for a missing NAS address of the same family.

use std::net::IpAddr;

use holdfast_cluster::records::{NasAttributes, NasSource};
use holdfast_config::Config;

use crate::radius::request::NasIdentity;

/// Returns the attributes for new calls. `source_for` gives this node's source address for a server.
pub fn configured(config: &Config, source_for: impl Fn(IpAddr) -> Option<IpAddr>) -> NasAttributes {
    let (identity, mut nas) = (NasIdentity::of(config), NasAttributes::default());
    nas.identifier = identity.identifier;
    nas.ipv4 = identity.ipv4.map(|address| octets(address.into())).unwrap_or_default();
    nas.ipv6 = identity.ipv6.map(|address| octets(address.into())).unwrap_or_default();
    nas.tunnel_links = config.aaa.tunnel_links;
    for server in &config.radius {
        let Some(to) = accounting_server(config, &server.group).filter(|to| server.addresses.contains(to))
        else {
            continue;
        };
        let is_substituted = if to.is_ipv4() { nas.ipv4.is_empty() } else { nas.ipv6.is_empty() };
        if is_substituted && let Some(address) = source_for(to) {
            // Any member must be able to repeat what the server has seen, also behind NAT.
            if config.cluster.is_some() {
                *(if address.is_ipv4() { &mut nas.ipv4 } else { &mut nas.ipv6 }) = octets(address);
            } else {
                nas.sources.push(NasSource { group: server.group.clone(), address: octets(address) });
            }
        }
    }
    nas
}

/// Returns the attributes exactly as they were first sent.
pub fn identity(stored: &NasAttributes) -> NasIdentity {
    NasIdentity {
        identifier: stored.identifier.clone(),
        ipv4: address(&stored.ipv4),
        ipv6: address::<16, _>(&stored.ipv6),
    }
}

/// Returns the attributes with which this node's requests to `group` match the session's Start.
///
/// A session may have begun without a NAS address on a standalone node that has since become a member of a cluster.
/// The other members then send that node's source address. A standalone node adds nothing unless a NAS address is now
/// configured, because the server may see it behind a NAT address.
pub fn identity_for(
    stored: &NasAttributes,
    config: &Config,
    group: &str,
    source_for: impl Fn(IpAddr) -> Option<IpAddr>,
) -> NasIdentity {
    let mut identity = identity(stored);
    if let Some(first) = stored.sources.iter().find(|source| source.group == group) {
        let is_member = config.cluster.is_some();
        let ipv4 = address(&first.address).filter(|_| is_member || config.aaa.nas_ip_address.is_some());
        let ipv6 =
            address::<16, _>(&first.address).filter(|_| is_member || config.aaa.nas_ipv6_address.is_some());
        let own = || accounting_server(config, group).and_then(&source_for).map(octets);
        if (ipv4.is_some() || ipv6.is_some()) && own().as_ref() != Some(&first.address) {
            (identity.ipv4, identity.ipv6) = (identity.ipv4.or(ipv4), identity.ipv6.or(ipv6));
        }
    }
    identity
}

/// Whether the group has a server for accounting, even one whose name has no address now.
pub fn has_accounting(config: &Config, group: &str) -> bool {
    config.radius.iter().any(|server| server.acct_port != 0 && server.group == group)
}

/// Returns the address of the preferred accounting server of a group.
fn accounting_server(config: &Config, group: &str) -> Option<IpAddr> {
    let servers = config.radius.iter().filter(|server| server.acct_port != 0 && server.group == group);
    servers
        .filter_map(|server| Some((server.priority, *server.addresses.first()?)))
        .min_by_key(|it| it.0)
        .map(|it| it.1)
}

fn address<const N: usize, A: From<[u8; N]>>(octets: &[u8]) -> Option<A> {
    <[u8; N]>::try_from(octets).ok().map(A::from)
}

fn octets(address: IpAddr) -> Vec<u8> {
    match address {
        IpAddr::V4(address) => address.octets().to_vec(),
        IpAddr::V6(address) => address.octets().to_vec(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn config(aaa: &str) -> Config {
        holdfast_config::test_config::with(&format!(
            "[[radius]]\naddress = '10.0.0.5'\nsecret = 's'\n[aaa]\n{aaa}"
        ))
    }

    #[test]
    fn other_members_send_the_source_address_of_a_session_without_a_nas_address() {
        let (before, after) = (config(""), config("nas_ip_address = '192.0.2.1'"));
        let node = |last: u8| move |_| Some(IpAddr::from([10, 0, 0, last]));
        let sent =
            |first, now, last| identity_for(&configured(first, node(1)), now, "default", node(last)).ipv4;
        assert_eq!(sent(&before, &after, 1), None);
        assert_eq!(sent(&before, &after, 2), Some([10, 0, 0, 1].into()));
        assert_eq!(sent(&before, &before, 2), None);
        assert_eq!(sent(&after, &before, 2), Some([192, 0, 2, 1].into()));
        assert_eq!(configured(&after, node(1)), configured(&after, node(2)), "the members agree");
    }

    #[test]
    fn members_without_a_nas_address_repeat_that_of_the_first_owner() {
        let cluster = "[cluster]\nid = 'c'\nca = '/ca'\ncertificate = '/c'\nkey = '/k'\n\
                       [[member]]\nid = 1\naddress = '10.0.0.1:1710'\n\
                       [[radius]]\ngroup = 'six'\naddress = '2001:db8::5'\nsecret = 's'\n";
        let (standalone, member) = (config(""), config(cluster));
        let node = |last: u8| {
            move |server: IpAddr| match server {
                IpAddr::V4(_) => Some(IpAddr::from([10, 0, 0, last])),
                IpAddr::V6(_) => Some(IpAddr::from([0x2001, 0xdb8, 0, 0, 0, 0, 0, last.into()])),
            }
        };
        for last in [1, 2] {
            let sent = identity_for(&configured(&member, node(1)), &member, "six", node(last));
            assert_eq!((sent.ipv4, sent.ipv6), (Some([10, 0, 0, 1].into()), "2001:db8::1".parse().ok()));
        }
        let grown = identity_for(&configured(&standalone, node(1)), &member, "default", node(2));
        assert_eq!(grown.ipv4, Some([10, 0, 0, 1].into()));
    }
}
