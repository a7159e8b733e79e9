//! Tests of the lookups and updates of the forwarding table.

use super::*;
use crate::entry::{SessionRoute, TableUpdate};
use crate::samples::entries::{SHARDS, session, session_id, tunnel, tunnel_id};
use crate::sequence::SendSequence;

fn table() -> ForwardingTable {
    let mut table = ForwardingTable::new(&["0.0.0.0:1701".parse().expect("valid address")]);
    table.apply(TableUpdate::Tunnel(tunnel(1)));
    table.apply(TableUpdate::Tunnel(tunnel(2)));
    for (id, last) in [(10, 1), (11, 2), (12, 3)] {
        table.apply(TableUpdate::Session(session(1, id, [10, 0, 0, last])));
    }
    table.apply(TableUpdate::Session(session(2, 10, [10, 0, 0, 9])));
    table
}

fn route(table: &ForwardingTable, last: u8) -> Option<(u16, u16)> {
    let session = table.session(table.route(IpAddr::from([10, 0, 0, last]))?);
    Some((table.tunnel_of(session).id.get(), session.id.get()))
}

#[test]
fn two_tunnels_can_use_the_same_session_id() {
    let table = table();
    assert_eq!((route(&table, 1), route(&table, 9)), (Some((1, 10)), Some((2, 10))));
    assert_eq!(table.sizes(), (2, 4));
}

#[test]
fn removing_a_session_removes_only_its_own_routes() {
    let mut table = table();
    table.apply(TableUpdate::RemoveSession(tunnel_id(1), session_id(10)));
    table.apply(TableUpdate::RemoveSession(tunnel_id(1), session_id(10)));
    assert_eq!((route(&table, 1), table.find_session(1, 10)), (None, None));
    table.apply(TableUpdate::RemoveSession(tunnel_id(1), session_id(12)));
    assert_eq!((route(&table, 2), route(&table, 3)), (Some((1, 11)), None));
    table.apply(TableUpdate::RemoveTunnel(tunnel_id(1)));
    assert_eq!((route(&table, 2), route(&table, 9)), (None, Some((2, 10))));
    assert_eq!(table.sizes(), (1, 1));
}

#[test]
fn lookup_cache_never_returns_a_removed_or_different_session() {
    let mut table = table();
    let found = [10, 11, 10].map(|id| table.find_session_again(1, id));
    assert_eq!(found, [10, 11, 10].map(|id| table.find_session(1, id)));
    assert_ne!(table.find_session_again(2, 10), found[0]);
    table.find_session_again(1, 10);
    table.apply(TableUpdate::RemoveSession(tunnel_id(1), session_id(10)));
    assert_eq!(table.find_session_again(1, 10), None);
    assert_eq!(table.find_session_again(1, 99), None);

    table.apply(TableUpdate::Session(session(2, 13, [10, 0, 0, 13])));
    assert_eq!(table.find_session(2, 13), found[0], "the index is reused");
    assert_eq!(table.find_session_again(1, 10), None);
    for guess in [0, 1, 2, 3, 4, NONE] {
        assert_eq!([10, 11].map(|id| table.find_session_at(guess, 1, id)), [None, found[1]]);
    }
}

#[test]
fn an_update_replaces_addresses_and_keeps_the_receive_sequence() {
    let mut table = table();
    let mut entry = session(1, 20, [10, 0, 0, 20]);
    table.apply(TableUpdate::Session(entry.clone()));
    let index = table.find_session(1, 20).expect("session exists");
    assert!(table.session(index).shared.sequence.receive.accept::<u16>(500));
    entry.address = Some([10, 0, 0, 21].into());
    entry.routes = vec!["10.0.0.64/28".parse().expect("a prefix")];
    table.apply(TableUpdate::Session(entry.clone()));
    assert_eq!(
        (route(&table, 20), route(&table, 21), route(&table, 70)),
        (None, Some((1, 20)), Some((1, 20)))
    );
    assert!(!table.session(index).shared.sequence.receive.accept::<u16>(499), "499 is old");
    entry.shared = Arc::new(SharedSessionState::new(SHARDS, SendSequence::default()));
    table.apply(TableUpdate::Session(entry));
    assert!(
        table.session(index).shared.sequence.receive.accept::<u16>(499),
        "a new session resets the sequence"
    );
}

#[test]
fn reassigned_address_survives_removal_of_its_previous_session() {
    let mut table = table();
    table.apply(TableUpdate::Session(session(2, 30, [10, 0, 0, 1])));
    table.apply(TableUpdate::RemoveSession(tunnel_id(1), session_id(10)));
    assert_eq!(route(&table, 1), Some((2, 30)));
}

/// Builds a table in which sessions 10 and 20 have the same route, each with the given metric and opening
/// time.
fn shared_route(first: (u32, u64), second: (u32, u64)) -> ForwardingTable {
    let mut table = table();
    for (id, octet, (metric, opened_ms)) in [(10, 1, first), (20, 2, second)] {
        let mut entry = session(1, id, [10, 0, 0, octet]);
        entry.routes =
            vec![SessionRoute { net: "192.0.2.0/28".parse().expect("a prefix"), metric, opened_ms }];
        table.apply(TableUpdate::Session(entry));
    }
    table
}

#[test]
fn lower_metric_wins_a_shared_route_and_the_other_is_the_backup() {
    let holder = |table: &ForwardingTable| {
        let index = table.route([192, 0, 2, 5].into())?;
        Some(table.session(index).id.get())
    };
    for (first, second, has) in
        [((1, 9), (2, 9), 10), ((2, 9), (1, 9), 20), ((1, 8), (1, 9), 20), ((1, 9), (1, 8), 10)]
    {
        let mut table = shared_route(first, second);
        assert_eq!(holder(&table), Some(has), "{first:?} {second:?}");
        let other = if has == 10 { 20 } else { 10 };
        table.apply(TableUpdate::RemoveSession(tunnel_id(1), session_id(has)));
        assert_eq!(holder(&table), Some(other));
        table.apply(TableUpdate::RemoveSession(tunnel_id(1), session_id(other)));
        assert_eq!(holder(&table), None);
    }
    let mut table = shared_route((1, 1), (2, 1));
    table.apply(TableUpdate::RemoveSession(tunnel_id(1), session_id(20)));
    assert_eq!(holder(&table), Some(10), "removing the backup changes nothing");
    table.apply(TableUpdate::Session(session(1, 10, [10, 0, 0, 1])));
    assert_eq!(holder(&table), None, "a session may lose a route and stay");
}

#[test]
fn sessions_of_unknown_tunnels_are_ignored() {
    let mut table = table();
    table.apply(TableUpdate::Session(session(3, 1, [10, 0, 0, 50])));
    table.apply(TableUpdate::RemoveTunnel(tunnel_id(3)));
    assert_eq!((table.sizes(), route(&table, 50)), ((2, 4), None));
}

#[test]
fn endpoints_live_as_long_as_a_tunnel_uses_them() {
    let mut table = table();
    let endpoint = IpAddr::from([198, 51, 100, 1]);
    table.apply(TableUpdate::Tunnel(tunnel(2)));
    table.apply(TableUpdate::RemoveTunnel(tunnel_id(1)));
    assert!(table.is_endpoint(endpoint));
    table.apply(TableUpdate::RemoveTunnel(tunnel_id(2)));
    assert!(!table.is_endpoint(endpoint) && table.is_listening(1701));
}

#[test]
fn session_mtu_follows_the_path_mtu_to_the_lac() {
    let mut table = table();
    let entry = tunnel(1);
    table.apply(TableUpdate::Tunnel(entry.clone()));
    let mut numbered = session(1, 11, [10, 0, 0, 2]);
    numbered.sequencing = true;
    table.apply(TableUpdate::Session(numbered));
    let mtu = |table: &ForwardingTable| {
        [1, 2, 9].map(|last| table.session(table.route(IpAddr::from([10, 0, 0, last])).expect("a route")).mtu)
    };
    assert_eq!(mtu(&table), [1400; 3]);
    for (takes, expected) in [(1300, [1262, 1258, 1400]), (1500, [1400; 3]), (50, [MIN_MTU, MIN_MTU, 1400])] {
        entry.shared.set_path_mtu(takes);
        table.apply(TableUpdate::Path(tunnel_id(1)));
        assert_eq!(mtu(&table), expected);
    }
    table.apply(TableUpdate::Session(session(1, 10, [10, 0, 0, 1])));
    assert_eq!(mtu(&table)[0], MIN_MTU, "a session update keeps the path MTU");
    table.apply(TableUpdate::Path(tunnel_id(77)));
}

#[test]
fn session_fits_into_a_cache_line() {
    assert!(std::mem::size_of::<Session>() <= 64, "{}", std::mem::size_of::<Session>());
}
