//! Tests of a packet thread that applies a session's updates later than the fast path.

use std::net::IpAddr;
use std::sync::Arc;

use holdfast_dataplane::rate::RateLimits;
use holdfast_dataplane::xdp::{MapUpdate, XdpSessionCapacity, XdpUpdateTranslator};
use holdfast_dataplane::{SessionEntry, TableUpdate};

use super::stall_recovery::tests::worker;
use crate::samples::entries::{session, session_id, tunnel, tunnel_id};

/// Lets a packet thread apply the `earlier` updates at the worst moment: after the settings of `last` have been
/// written, and before its XDP entry is built. Returns the map updates for `last`.
fn with_lagging_thread(earlier: &[TableUpdate], last: TableUpdate) -> Vec<MapUpdate> {
    let (mut worker, _mailbox, _core) = worker();
    let writer = worker.shard.table.shared.clone();
    let mut xdp = XdpUpdateTranslator::new(tunnel(4).local.as_slice(), XdpSessionCapacity::new(16));
    for update in [TableUpdate::Tunnel(tunnel(4))].iter().chain(earlier) {
        writer.write_settings(update);
        xdp.follow(update.clone());
        writer.follow(update.clone());
    }
    writer.write_settings(&last);
    worker.apply_table_updates();
    xdp.follow(last)
}

#[test]
fn lagging_thread_does_not_undo_the_settings_of_a_login() {
    let call = SessionEntry { open: false, ..session(4, 10, [10, 0, 0, 1]) };
    let (shared, server) = (call.shared.clone(), IpAddr::from([192, 0, 2, 53]));
    let login = SessionEntry {
        open: true,
        limits: RateLimits::new((5_000_000, 0), (5_000_000, 0)),
        mtu: 1280,
        interface_id: 7,
        name_servers: Arc::new(vec![server]),
        ..call.clone()
    };
    let price = login.limits.down.and_then(|limit| limit.tariff()).expect("a limit").price;
    let changes = with_lagging_thread(&[TableUpdate::Session(call)], TableUpdate::Session(login));
    let Some(MapUpdate::Write(flows, _)) = changes.first() else { panic!("no XDP entry") };
    assert_eq!(flows.both.map(|flow| (flow.price, flow.mtu)), [(price, 1280); 2]);
    assert_eq!((shared.interface_id(), shared.has_name_server(server)), (7, true));
}

#[test]
fn lagging_thread_does_not_restore_the_old_target_of_a_switched_session() {
    let switch =
        |to| TableUpdate::OtherLeg((tunnel_id(4), session_id(10)), Some((tunnel_id(5), session_id(to))));
    let call = TableUpdate::Session(session(4, 10, [10, 0, 0, 1]));
    let changes = with_lagging_thread(&[call, switch(1)], switch(2));
    let Some(MapUpdate::Write(flows, _)) = changes.first() else { panic!("the XDP entry has not changed") };
    assert_eq!(flows.both[0].inner, [0, 5, 0, 2]);
}
