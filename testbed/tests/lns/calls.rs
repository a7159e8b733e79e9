//! Tests call handling in the LNS: limits, session IDs and unfinished calls (S-72, S-77, S-82 to S-84,
//! S-127).

use std::sync::atomic::Ordering::Relaxed;

use holdfast_ppp_client::Client;
use holdfast_protocol::CallEnd;
use holdfast_protocol::iana::error_code;
use holdfast_protocol::message::{Icrq, Message};
use holdfast_telemetry::metrics::{Counter, Limit};

use crate::commit_before_reply::online;
use crate::world::{InFlightProposalFate, ProposalDelivery, World};
use crate::{seconds, session};

fn icrq(id: u16) -> Message {
    Message::Icrq(Icrq::new(session(id), 1))
}

/// Returns the result and error codes of the CDN that ended the LAC's call.
pub(crate) fn cdn_codes(world: &World, lac: usize, id: u16) -> Option<(u16, Option<u16>)> {
    match &world.lacs[lac].line.calls[&session(id)].end {
        Some(CallEnd::Peer(Some(cdn))) => Some((cdn.result.result, cdn.result.error)),
        _ => None,
    }
}

#[test]
fn s_72_reused_session_id_ends_the_old_call() {
    let mut world = online();
    let old: Vec<_> = world.sessions();
    world.inject_message(0, None, icrq(1));
    world.run_for(seconds(1));
    let tunnel = world.table().tunnel(world.tunnel()).expect("a tunnel");
    let rows: Vec<_> = tunnel.sessions().collect();
    assert_eq!(rows.len(), 1, "only the new call");
    assert!(!old.contains(&(world.tunnel(), rows[0].0)));
    assert!(world.sessions().is_empty(), "no actor before the ICCN");
    assert_eq!(world.actor_restarts(), 0);
}

const WINDOW: u16 = 300;

#[test]
fn full_window_of_out_of_order_icrqs_is_accepted() {
    let mut world = World::new(1);
    world.configure(|config| config.l2tp.window = WINDOW);
    // Calls are answered at once only as far as the LAC's window takes the replies.
    world.add_lac_with(
        0x1001,
        0,
        holdfast_protocol::Settings { receive_window: WINDOW, ..Default::default() },
    );
    world.run_for(seconds(5));
    for ahead in 1..WINDOW {
        world.inject_ahead(0, None, icrq(100 + ahead), ahead);
    }
    world.run_for(seconds(1));
    assert_eq!(world.table().session_count(), 0, "an earlier message is missing");
    let proposed = world.proposed;
    world.inject_message(0, None, icrq(100));
    world.run_for(std::time::Duration::from_millis(50));
    assert_eq!(world.table().session_count(), usize::from(WINDOW));
    assert_eq!(world.proposed, proposed + 2, "more sessions than one change may carry");
    assert_eq!(world.actor_restarts(), 0);
}

#[test]
fn s_77_call_without_iccn_times_out_after_a_minute() {
    let mut world = online();
    world.inject_message(0, None, icrq(9));
    world.run_for(seconds(2));
    assert_eq!(world.table().session_count(), 2);
    world.run_for(seconds(56));
    assert_eq!(world.table().session_count(), 2);
    world.run_for(seconds(5));
    assert_eq!(world.table().session_count(), 1);
    assert_eq!(world.metrics.get(Counter::CallsAbandoned), 1);
}

#[test]
fn s_77_iccn_timeout_survives_a_restart() {
    let mut world = online();
    world.inject_message(0, None, icrq(9));
    world.run_for(seconds(40));
    world.restart(InFlightProposalFate::Lost);
    world.run_for(seconds(18));
    assert_eq!(world.table().session_count(), 2);
    world.run_for(seconds(5));
    assert_eq!(world.table().session_count(), 1);
}

#[test]
fn s_82_calls_over_the_tunnel_limit_are_refused_temporarily() {
    let mut world = World::new(1);
    world.configure(|config| config.l2tp.max_sessions_per_tunnel = 2);
    world.add_lac(0x1001, 3);
    world.run_for(seconds(20));
    assert_eq!(cdn_codes(&world, 0, 3), Some((2, Some(error_code::NO_RESOURCES))));
    assert_eq!(world.table().session_count(), 2);
    assert_eq!(world.metrics.hits(Limit::SessionsPerTunnel), 1);
    world.at_lac(0, |lac, now| lac.hang_up(now, session(1)));
    world.run_for(seconds(1));
    world.at_lac(0, |lac, now| lac.place_call(now, 4));
    world.run_for(seconds(20));
    assert!(world.lacs[0].line.calls[&session(4)].client.is_up(), "capacity is available again");
}

#[test]
fn s_83_draining_node_refuses_new_calls_and_keeps_existing_ones() {
    let mut world = online();
    world.lns.shared.gate.closing.store(true, Relaxed);
    world.at_lac(0, |lac, now| lac.place_call(now, 2));
    world.run_for(seconds(5));
    assert_eq!(cdn_codes(&world, 0, 2), Some((2, Some(error_code::TRY_ANOTHER))));
    assert!(world.lacs[0].first().client.is_up());
    assert_eq!(world.table().session_count(), 1);
}

#[test]
fn s_127_repeated_pap_request_causes_one_access_request() {
    let mut world = World::new(1);
    world.radius_silent = true;
    world.add_lac(0x1001, 1);
    world.run_for(seconds(20));
    assert_eq!(world.authentications, 1);
}

#[test]
fn call_cleared_while_its_setup_is_being_committed_leaves_no_state() {
    let mut world = World::new(1);
    world.add_lac(0x1001, 1);
    world.run_until(seconds(60), |world| world.authentications == 1);
    world.delivery = ProposalDelivery::Held;
    world.run_until(seconds(5), |world| world.held() > 0);
    world.at_lac(0, |lac, now| lac.hang_up(now, session(1)));
    world.run_for(std::time::Duration::from_millis(50));
    world.open_delivery();
    world.run_for(seconds(5));
    assert_eq!(world.table().session_count(), 0);
    assert!(world.sessions().is_empty());
    assert_eq!(world.actor_restarts(), 0);
    assert_eq!(world.lacs[0].first().client.ups, 0);
}

#[test]
fn freed_session_id_is_not_reused_immediately() {
    let mut world = World::new(1);
    world.add_lac(0x1001, 0);
    world.run_for(seconds(1));
    let mut seen = std::collections::BTreeSet::new();
    for call in 1..=200 {
        world.at_lac(0, |lac, now| lac.place_call(now, call));
        world.run_for(std::time::Duration::from_millis(100));
        let peer = world.lacs[0].line.calls[&session(call)].peer;
        assert!(seen.insert(peer.expect("answered")), "an ID was reused within a minute");
        world.at_lac(0, |lac, now| lac.hang_up(now, session(call)));
        world.run_for(std::time::Duration::from_millis(50));
    }
    assert_eq!(world.actor_restarts(), 0);
}

#[test]
fn sequence_numbers_are_reserved_at_iccn_and_once_after_a_restart() {
    let mut world = World::new(1);
    world.sequencing = true;
    world.add_lac(0x1001, 1);
    world.run_for(seconds(10));
    let reserved = |world: &World| {
        let tunnel = world.table().tunnel(world.tunnel()).expect("a tunnel");
        let (_, row) = tunnel.sessions().next().expect("a session");
        row.sequence_reserved
    };
    assert_eq!(reserved(&world), 4096, "the ICCN reserves a sequence block");
    // After a restart, data sequence numbers continue at 4096, so the session needs another block of 4096
    // numbers. Two simultaneous requests, as from two packet threads, must reserve only one block.
    world.restart(InFlightProposalFate::Lost);
    let (tunnel, id) = *world.sessions().first().expect("restored from its row");
    world.at_session(tunnel, id, |core, now| core.reserve_sequence(now));
    world.at_session(tunnel, id, |core, now| core.reserve_sequence(now));
    world.run_for(seconds(1));
    assert_eq!(reserved(&world), 8192);
    let client = &world.lacs[0].first().client;
    assert_eq!((client.ups, client.downs), (1, 0));
}

/// Otherwise a session limit would count the earlier call, and reject the login.
#[test]
fn a_redial_does_not_take_the_cdn_of_its_earlier_call_for_an_echo_reply() {
    let mut world = World::new(1);
    world.add_lac(0x1001, 1);
    world.run_for(seconds(5));
    world.at_lac(0, |lac, now| {
        let earlier = lac.call(session(1));
        earlier.over = true;
        let (serial, client) =
            (earlier.serial, Client::new(&String::from_utf8_lossy(&earlier.client.name), 7));
        assert!(lac.line.place_call(now, session(2), serial, client));
    });
    world.run_for(seconds(1));
    assert_eq!(world.lacs[0].call(session(2)).client.pap_requests, 1);

    world.delivery = ProposalDelivery::Held;
    world.at_lac(0, |lac, now| {
        lac.call(session(1)).over = false;
        assert!(lac.line.clear_call(now, session(1)));
    });
    world.run_for(seconds(1));
    assert_eq!(world.authentications, 1);

    // The login goes on to wait for the Stop, which this fixture never sends.
    world.delivery = ProposalDelivery::Open;
    world.run_until(seconds(15), |world| world.authentications == 2);
    assert_eq!(world.metrics.get(Counter::RedialsSettled), 1);
}
