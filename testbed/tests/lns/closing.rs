//! Tests tunnel teardown: closed tunnels that stay in the table (tombstones), dead peers and abandoned
//! tunnels (S-27, S-40).

use std::assert_matches;
use std::time::Duration;

use holdfast_cluster::records::TunnelState;
use holdfast_lns::terminate_cause;
use holdfast_protocol::CloseReason;
use holdfast_protocol::avp::ResultCode;
use holdfast_telemetry::metrics::Counter;

use crate::commit_before_reply::online;
use crate::seconds;
use crate::world::{Impairment, InFlightProposalFate, TOTAL_LOSS};

#[test]
fn s_27_closed_tunnel_acknowledges_for_31_s_across_a_restart() {
    let mut world = online();
    let tunnel = world.tunnel();
    // The acknowledgement is lost, so the LAC retransmits its StopCCN.
    world.at_lac(0, |lac, now| lac.line.connection.close(now, ResultCode::new(6)));
    world.run_for(Duration::from_millis(6));
    world.impairment = TOTAL_LOSS;
    world.run_for(seconds(1));
    assert_eq!(world.state(tunnel), TunnelState::Closed);
    assert_eq!(world.table().session_count(), 0);
    // Anything that the LNS sends during the restart is lost too.
    world.restart(InFlightProposalFate::Lost);
    world.impairment = Impairment::default();
    let sent = world.control_messages_sent();
    world.run_for(seconds(5));
    assert!(world.control_messages_sent() > sent, "the repeated StopCCN is acknowledged");
    world.run_for(seconds(24));
    assert_eq!(world.table().tunnel_count(), 1, "31 s have not elapsed");
    world.run_for(seconds(15));
    assert_eq!(world.table().tunnel_count(), 0);
    assert!(world.tunnels().is_empty());
}

#[test]
fn removal_of_a_closed_tunnel_is_retried_if_proposed_too_early() {
    let mut world = online();
    let tunnel = world.tunnel();
    world.at_lac(0, |lac, now| lac.line.connection.close(now, ResultCode::new(6)));
    world.run_for(seconds(2));
    // Stop the session table's replicated clock, as a stalled leader would. The table then refuses the
    // removal as too early.
    world.stop_table_time();
    world.run_for(seconds(60));
    assert!(world.table().tunnel(tunnel).is_some());
    assert!(world.tunnels().contains(&tunnel), "the tunnel retries its removal");
    world.start_table_time();
    world.run_for(seconds(40));
    assert_eq!(world.table().tunnel_count(), 0);
}

#[test]
fn s_40_dead_lac_times_out_with_its_sessions() {
    let mut world = online();
    world.impairment = TOTAL_LOSS;
    // The silence is noticed within 60 s, the retransmissions take 31 s; echoes may end the session sooner.
    world.run_for(seconds(100));
    let closed = [Counter::TunnelsClosed, Counter::TunnelsNoAnswer];
    assert_eq!(closed.map(|counter| world.metrics.get(counter)), [1, 1]);
    assert_eq!(world.table().session_count(), 0);
    assert!(world.sessions().is_empty());
    world.run_for(seconds(60));
    assert_eq!(world.table().tunnel_count(), 0);
    assert_eq!(world.actor_restarts(), 0);
}

#[test]
fn stopccn_is_retransmitted_across_a_restart() {
    let mut world = online();
    let tunnel = world.tunnel();
    world.impairment = TOTAL_LOSS;
    world.at_tunnel(tunnel, |core, now| core.close(now, ResultCode::new(6), terminate_cause::NAS_REBOOT));
    world.run_for(seconds(2));
    assert_eq!(world.state(tunnel), TunnelState::Closing);
    world.impairment = Impairment::default();
    world.restart(InFlightProposalFate::Lost);
    world.run_for(seconds(2));
    assert_matches!(world.lacs[0].closed, Some(CloseReason::Peer(_)));
    world.run_for(seconds(60));
    assert_eq!(world.table().tunnel_count(), 0);
}

#[test]
fn abandoned_tunnel_sends_nothing_even_after_a_restart() {
    let mut world = online();
    let tunnel = world.tunnel();
    // A message of ours waits for its acknowledgement when the tunnel is abandoned.
    world.impairment = TOTAL_LOSS;
    let session = *world.sessions().first().expect("a session");
    world.at_tunnel(tunnel, |core, now| {
        let result = holdfast_protocol::message::Cdn::new(ResultCode::new(3));
        core.disconnect(now, session.1, result, terminate_cause::ADMIN_RESET);
    });
    world.run_for(Duration::from_millis(100));
    let sent = world.sent.len();
    world.at_tunnel(tunnel, |core, now| core.abandon(now));
    world.run_until(seconds(1), |world| world.state(tunnel) == TunnelState::Closed);
    world.restart(InFlightProposalFate::Lost);
    world.run_for(seconds(60));
    assert_eq!(world.sent.len(), sent, "nothing is sent");
    assert_eq!((world.table().tunnel_count(), world.table().session_count()), (0, 0));
}
