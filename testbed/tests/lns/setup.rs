//! Tests tunnel setup: retransmitted SCCRQs, restarted LACs and aborted setups (S-10 to S-13, S-26).

use std::time::Duration;

use holdfast_cluster::records::TunnelState;
use holdfast_protocol::avp::ResultCode;

use crate::seconds;
use crate::world::{Impairment, InFlightProposalFate, ProposalDelivery, TOTAL_LOSS, World};

#[test]
fn s_10_sccrq_repeated_before_the_commit_creates_one_tunnel() {
    let mut world = World::new(1);
    world.delivery = ProposalDelivery::Held;
    world.add_lac(0x1001, 1);
    world.run_for(seconds(4));
    assert_eq!(world.held(), 1, "retransmissions propose nothing");
    world.delivery = ProposalDelivery::Open;
    world.release(1);
    world.run_for(seconds(20));
    assert_eq!((world.table().tunnel_count(), world.table().session_count()), (1, 1));
    assert!(world.lacs[0].first().client.is_up());
}

#[test]
fn s_10_sccrq_repeated_after_a_lost_sccrp_creates_one_tunnel() {
    let mut world = World::new(1);
    world.add_lac(0x1001, 1);
    // The SCCRQ is already in flight. All later datagrams are lost.
    world.impairment = TOTAL_LOSS;
    world.run_for(Duration::from_millis(2500));
    assert_eq!(world.table().tunnel_count(), 1);
    world.impairment = Impairment::default();
    world.run_for(seconds(20));
    assert_eq!(world.table().tunnel_count(), 1);
    assert!(world.lacs[0].first().client.is_up());
}

#[test]
fn s_11_late_sccrq_duplicates_leave_the_established_tunnel_intact() {
    let mut world = World::new(1);
    world.add_lac(0x1001, 1);
    world.run_for(seconds(5));
    let tunnel = world.tunnel();
    world.repeat_sccrq(0);
    world.run_for(seconds(1));
    assert_eq!(world.table().tunnel_count(), 1);
    world.repeat_sccrq(0);
    world.run_for(seconds(1));
    assert_eq!(world.table().tunnel_count(), 2, "treated as a restarted LAC");
    world.run_for(seconds(80));
    assert_eq!(world.table().tunnel_count(), 1, "the half-open tunnel expired");
    assert_eq!(world.state(tunnel), TunnelState::Established);
    let client = &world.lacs[0].first().client;
    assert_eq!((client.ups, client.downs), (1, 0));
}

#[test]
fn s_11_restarted_lac_gets_a_new_tunnel_and_the_old_one_ends_silently() {
    restarted_lac(false);
}

#[test]
fn s_11_restarted_lac_keeps_its_new_tunnel_across_an_lns_restart() {
    restarted_lac(true);
}

/// Restarts the LAC with the same address, port and tunnel ID. If `crash`, the LNS restarts once the new
/// tunnel is established in the table.
fn restarted_lac(crash: bool) {
    let mut world = World::new(1);
    world.add_lac(0x1001, 1);
    world.run_for(seconds(20));
    let old = world.tunnel();
    world.restart_lac(0, 1);
    let up = |world: &World| {
        let established = |(_, tunnel): (_, &holdfast_cluster::table::Tunnel)| {
            tunnel.row().state() == TunnelState::Established
        };
        world.table().tunnels().filter(|found| established(*found)).count() == 2
    };
    world.run_until(seconds(10), up);
    if crash {
        world.restart(InFlightProposalFate::Lost);
    }
    let before = world.sent.len();
    world.run_for(seconds(20));
    // The LAC is still connected, so all messages to its tunnel ID had the new tunnel's sequence numbers.
    assert!(world.lacs[0].closed.is_none());
    let client = &world.lacs[0].first().client;
    assert_eq!((client.ups, client.downs), (1, 0));
    assert!(world.sent.len() > before);
    world.run_for(seconds(60));
    assert!(world.table().tunnel(old).is_none(), "the old tunnel is gone");
    assert_eq!((world.table().tunnel_count(), world.table().session_count()), (1, 1));
    assert_eq!(world.actor_restarts(), 0);
}

#[test]
fn s_11_an_old_tunnel_stays_until_the_new_one_is_established() {
    let mut world = World::new(1);
    world.add_lac(0x1001, 1);
    world.run_for(seconds(20));
    let old = world.tunnel();
    // Anyone can send an SCCRQ with the LAC's address; this one is never followed by an SCCCN.
    world.restart_lac(0, 0);
    world.impairment = TOTAL_LOSS;
    world.run_for(seconds(15));
    assert_eq!(world.state(old), TunnelState::Established);
    assert_eq!(world.table().session_count(), 1);
}

#[test]
fn s_12_s_13_tunnels_may_have_the_same_lac_or_the_same_peer_tunnel_id() {
    let mut world = World::new(1);
    let first = world.add_lac(0x1001, 1);
    let second = world.add_lac_at(first, 0x1002);
    let third = world.add_lac_elsewhere(0x1001);
    world.run_for(seconds(20));
    assert_eq!(world.table().tunnel_count(), 3);
    for lac in [first, second, third] {
        assert!(world.lacs[lac].established && world.lacs[lac].closed.is_none());
    }
}

#[test]
fn s_25_half_open_tunnel_times_out_after_ten_seconds() {
    let mut world = World::new(1);
    world.add_lac(0x1001, 0);
    world.impairment = TOTAL_LOSS;
    world.run_for(seconds(5));
    let tunnel = world.tunnel();
    assert_eq!(world.state(tunnel), TunnelState::HalfOpen);
    world.run_for(seconds(6));
    assert_ne!(world.state(tunnel), TunnelState::HalfOpen);
    world.run_for(seconds(80));
    assert_eq!(world.table().tunnel_count(), 0);
}

#[test]
fn s_26_stopccn_with_tunnel_id_0_ends_the_half_open_tunnel() {
    let mut world = World::new(1);
    let lac = world.add_lac(0x1001, 0);
    world.impairment = TOTAL_LOSS;
    world.run_for(Duration::from_millis(100));
    let tunnel = world.tunnel();
    world.impairment = Impairment::default();
    world.at_lac(lac, |lac, now| lac.line.connection.close(now, ResultCode::new(6)));
    world.run_for(seconds(1));
    assert_eq!(world.state(tunnel), TunnelState::Closed);
    world.run_for(seconds(60));
    assert_eq!(world.table().tunnel_count(), 0);
}

#[test]
fn tunnel_whose_commit_result_is_lost_completes_or_times_out() {
    for (is_lac_gone, expected) in [(false, (1, 1)), (true, (0, 0))] {
        let mut world = World::new(1);
        world.delivery = ProposalDelivery::Held;
        world.add_lac(0x1001, 1);
        world.run_for(seconds(4));
        world.forget_held();
        if is_lac_gone {
            world.impairment = TOTAL_LOSS;
        }
        world.delivery = ProposalDelivery::Open;
        world.release(1);
        assert_eq!(world.table().tunnel_count(), 1);
        world.run_for(seconds(180));
        assert_eq!((world.table().tunnel_count(), world.table().session_count()), expected);
    }
}
