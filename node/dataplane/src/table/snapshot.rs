//! A copy of what a forwarding table has derived from the session table's rows, for comparing two tables.
//!
//! It leaves out what the rows do not determine: counters, the state of ciphers, and what this node owns.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Debug;
use std::net::{IpAddr, Ipv4Addr, SocketAddr};
use std::sync::Arc;

use holdfast_protocol::SessionIds;
use ipnet::IpNet;

use super::{ForwardingTable, Tunnel};
use crate::bond::BondMode;
use crate::ethernet::{StaticPseudowireKey, TrunkAttachment};
use crate::filter::{DenyReply, Filter, FilterSet, Rule};
use crate::ipsec::Mode;
use crate::rate::{AggregateMembership, RateLimit};
use crate::vrf::VrfId;
use crate::{Encapsulation, MagicNumbers};

/// The tunnels, sessions and routes of one table at one moment.
#[derive(Debug, Default)]
pub struct TableSnapshot {
    tunnels: BTreeMap<u16, TunnelFields>,
    sessions: BTreeMap<(u16, u16), SessionFields>,
    addresses: BTreeMap<(VrfId, Ipv4Addr), RouteFields>,
    prefixes: BTreeMap<(VrfId, IpNet), RouteFields>,
}

impl TableSnapshot {
    /// Copies a table.
    pub fn of(table: &ForwardingTable) -> Self {
        let mut all = Self::default();
        for tunnel in table.tunnels() {
            let Tunnel { id, peer, local, is_v3, ipsec, is_dialled, .. } = *tunnel;
            all.tunnels.insert(id.get(), TunnelFields { peer, local, is_v3, ipsec, is_dialled });
        }
        for (key, index) in table.entries.session_index.iter() {
            all.sessions.insert(((key >> 16) as u16, *key as u16), session_fields(table, *index));
        }
        let route = |index| RouteFields {
            session: table.entries.sessions.get(index).map(|it| (table.tunnel_of(it).id, it.id)),
        };
        for (vrf, routes) in table.routes_by_vrf() {
            all.addresses.extend(routes.hosts().map(|(address, index)| ((vrf, address), route(index))));
            all.prefixes.extend(routes.prefixes().map(|(prefix, index)| ((vrf, prefix), route(index))));
        }
        all
    }

    /// Describes each entry that is missing, left over or different.
    pub fn differences(&self, expected: &Self) -> Vec<String> {
        [
            compare(&self.tunnels, &expected.tunnels, |id| format!("tunnel {id}")),
            compare(&self.sessions, &expected.sessions, |(tunnel, id)| format!("session {tunnel}/{id}")),
            compare(&self.addresses, &expected.addresses, |(vrf, it)| format!("address {it} in VRF {vrf}")),
            compare(&self.prefixes, &expected.prefixes, |(vrf, it)| format!("route {it} in VRF {vrf}")),
        ]
        .concat()
    }
}

trait Fields {
    fn differences(&self, expected: &Self) -> Vec<String>;
}

/// Defines a struct whose comparison names the fields that differ.
macro_rules! fields {
    (struct $name:ident { $($field:ident: $kind:ty,)* }) => {
        #[derive(Debug)]
        struct $name { $($field: $kind,)* }

        impl Fields for $name {
            fn differences(&self, expected: &Self) -> Vec<String> {
                [$(difference(stringify!($field), &self.$field, &expected.$field),)*].into_iter().flatten().collect()
            }
        }
    };
}

fields! {
    struct TunnelFields {
        peer: SocketAddr,
        local: Option<SocketAddr>,
        is_v3: bool,
        ipsec: Option<Mode>,
        is_dialled: bool,
    }
}

fields! {
    struct SessionFields {
        encapsulation: Encapsulation,
        open: bool,
        ipv6: bool,
        mtu: u16,
        mss_clamp: bool,
        sequencing: bool,
        encrypted: bool,
        magics: MagicNumbers,
        vrf: VrfId,
        address: Option<Ipv4Addr>,
        routes: Box<[IpNet]>,
        bond: Option<BondMode>,
        filters: FilterRules,
        rate_up: Option<RateLimit>,
        rate_down: Option<RateLimit>,
        is_policed: bool,
        aggregates: AggregateMembership,
        interface_id: u64,
        dns_servers: Arc<Vec<IpAddr>>,
        switched_to: Option<SessionIds>,
        site_addresses: [Option<IpAddr>; 2],
        pseudowire: Option<(TrunkAttachment, Option<StaticPseudowireKey>)>,
    }
}

fields! {
    struct RouteFields {
        session: Option<SessionIds>,
    }
}

/// The contents of a filter set, because its number depends on the order of the logins. `None` denies everything.
type FilterRules = Option<Vec<(Vec<Rule>, DenyReply)>>;

fn session_fields(table: &ForwardingTable, index: u32) -> SessionFields {
    let session = table.session(index);
    let (shared, circuit) =
        (&session.shared, table.private.circuits.get((table.tunnel_of(session).id, session.id)));
    let rules = |filter: &Arc<Filter>| (filter.rules().to_vec(), filter.answer().clone());
    SessionFields {
        encapsulation: table.encapsulation(session),
        open: session.open,
        ipv6: session.ipv6,
        mtu: session.mtu,
        mss_clamp: session.mss_clamp,
        sequencing: session.sequencing,
        encrypted: session.encrypted,
        magics: session.magics,
        vrf: session.vrf,
        address: session.address,
        routes: session.routes.clone(),
        bond: session.bond,
        filters: match table.filters(index) {
            None => Some(Vec::new()),
            Some(FilterSet::Filters(filters)) => Some(filters.iter().map(rules).collect()),
            Some(FilterSet::Closed) => None,
        },
        rate_up: session.up_limit(),
        rate_down: session.down_limit(),
        is_policed: shared.buckets.is_policed(),
        aggregates: shared.buckets.membership(),
        interface_id: shared.interface_id(),
        dns_servers: shared.dns_servers(),
        switched_to: shared.other_leg(),
        site_addresses: shared.ends(),
        pseudowire: circuit.map(|it| (it.entry.attachment.clone(), it.entry.fixed)),
    }
}

fn difference<T: Debug + PartialEq>(field: &str, found: &T, expected: &T) -> Option<String> {
    (found != expected).then(|| format!("has {field} {found:?} instead of {expected:?}"))
}

fn compare<K: Ord, V: Fields>(
    found: &BTreeMap<K, V>,
    expected: &BTreeMap<K, V>,
    name: impl Fn(&K) -> String,
) -> Vec<String> {
    let mut all = Vec::new();
    for key in BTreeSet::from_iter(found.keys().chain(expected.keys())) {
        let differences = match (found.get(key), expected.get(key)) {
            (Some(found), Some(expected)) => found.differences(expected),
            (Some(_), None) => vec!["is left over".to_owned()],
            (None, _) => vec!["is missing".to_owned()],
        };
        all.extend(differences.iter().map(|what| format!("{} {what}", name(key))));
    }
    all
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::rate::RateLimits;
    use crate::samples::entries::{session, tunnel};
    use crate::{SessionEntry, TableUpdate};

    fn snapshot(sessions: &[SessionEntry]) -> TableSnapshot {
        let mut table = ForwardingTable::new(&[]);
        table.apply(TableUpdate::Tunnel(tunnel(4)));
        sessions.iter().for_each(|entry| table.apply(TableUpdate::Session(entry.clone())));
        TableSnapshot::of(&table)
    }

    #[test]
    fn only_the_contents_of_tables_are_compared() {
        let plain = |id: u8| session(4, id.into(), [10, 0, 0, id]);
        let limited = SessionEntry { limits: RateLimits::new((0, 0), (5_000_000, 0)), ..plain(1) };
        let expected = snapshot(&[limited.clone(), plain(2)]);
        assert_eq!(snapshot(&[plain(2), limited]).differences(&expected), [""; 0]);
        let found = snapshot(&[plain(1), plain(3)]).differences(&expected);
        assert!(found[0].starts_with("session 4/1 has rate_down None instead of"), "{found:?}");
        let rest = [
            "session 4/2 is missing",
            "session 4/3 is left over",
            "address 10.0.0.2 in VRF 0 is missing",
            "address 10.0.0.3 in VRF 0 is left over",
        ];
        assert_eq!(found[1..], rest);
    }
}
