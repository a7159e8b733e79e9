//! Tests that the LNS holds its replies until the session table has accepted the change. `world::invariants`
//! checks each datagram and frame; these tests delay commits and check that the peers have to wait.

use std::time::Duration;

use holdfast_cluster::records::TunnelState;
use holdfast_protocol::avp::ResultCode;

use crate::seconds;
use crate::world::{ProposalDelivery, World};

const SHORT_WAIT: Duration = Duration::from_millis(500);

/// A world with one subscriber online.
pub(crate) fn online() -> World {
    let mut world = World::new(1);
    world.add_lac(0x1001, 1);
    world.run_until(seconds(60), |world| world.lacs[0].line.calls.values().any(|call| call.client.is_up()));
    world.run_for(seconds(1));
    world
}

#[test]
fn call_setup_waits_for_each_commit() {
    let mut world = World::new(1);
    world.delivery = ProposalDelivery::Held;
    world.add_lac(0x1001, 1);
    let (mut results, mut rounds) = (0, 0);
    while !world.lacs[0].line.calls.values().any(|call| call.client.is_up()) {
        world.run_for(SHORT_WAIT);
        let (control, held) = (world.control_messages_sent(), world.held());
        world.run_for(Duration::from_millis(400));
        assert_eq!(world.control_messages_sent(), control, "control messages were sent before the commit");
        // Release all held proposals, including resubmissions. If there are none, PPP is waiting for its own
        // timers.
        world.release(held);
        results += usize::from(held > 0);
        rounds += 1;
        assert!(rounds < 40);
    }
    assert_eq!(world.actor_restarts(), 0);
    // One commit each for the SCCRP, the SCCCN with the following ICRQ, the ICCN, and the open link.
    assert!(results >= 4, "{results}");
    assert_eq!(world.lacs[0].first().client.ups, 1);
}

#[test]
fn ipcp_configure_ack_waits_for_the_commit() {
    let mut world = World::new(1);
    world.add_lac(0x1001, 1);
    world.run_until(seconds(60), |world| world.authentications == 1);
    world.delivery = ProposalDelivery::Held;
    world.run_for(seconds(5));
    assert!(!world.lacs[0].first().client.is_up());
    assert!(world.held() > 0);
    world.open_delivery();
    world.run_for(seconds(5));
    let client = &world.lacs[0].first().client;
    assert_eq!((client.ups, client.downs), (1, 0));
}

#[test]
fn terminate_ack_waits_for_the_commit() {
    let mut world = online();
    world.delivery = ProposalDelivery::Held;
    let sent = world.sent.len();
    world.at_client(0, 1, |client, now| client.hang_up(now));
    world.run_for(seconds(1));
    assert_eq!(world.sent.len(), sent, "Terminate-Ack before the row was closed");
    world.open_delivery();
    world.run_for(seconds(10));
    assert!(world.lacs[0].first().over, "the call is cleared");
    assert_eq!(world.table().session_count(), 0);
}

#[test]
fn s_41_hello_is_acknowledged_after_the_commit() {
    let mut world = online();
    world.delivery = ProposalDelivery::Held;
    let sent = world.control_messages_sent();
    world.inject_message(0, None, holdfast_protocol::message::Message::Hello);
    world.run_for(SHORT_WAIT);
    assert_eq!(world.control_messages_sent(), sent);
    world.release(world.held());
    world.run_for(SHORT_WAIT);
    assert_eq!(world.control_messages_sent(), sent + 1);
}

#[test]
fn lost_proposal_is_resent_after_100_ms_and_applied_once() {
    let mut world = online();
    let tunnel = world.tunnel();
    let revision = world.table().tunnel(tunnel).expect("a tunnel").row().revision;
    world.delivery = ProposalDelivery::Cut;
    world.inject_message(0, None, holdfast_protocol::message::Message::Hello);
    world.run_for(Duration::from_millis(50));
    let proposed = world.proposed;
    world.delivery = ProposalDelivery::Held;
    world.run_for(Duration::from_millis(49));
    assert_eq!(world.proposed, proposed, "not before 100 ms");
    world.run_for(Duration::from_millis(320));
    assert_eq!(world.proposed, proposed + 2, "after 100 ms, and 200 ms later");
    world.release(world.held());
    world.run_for(SHORT_WAIT);
    let row = world.table().tunnel(tunnel).expect("a tunnel").row();
    assert_eq!(row.revision, revision + 1, "accepted once");
    assert_eq!(world.actor_restarts(), 0);
}

#[test]
fn tunnel_is_reloaded_from_the_table_after_a_rejected_change() {
    let mut world = online();
    let tunnel = world.tunnel();
    // Simulate another actor taking over the tunnel, so that the table rejects this actor's next change.
    world.reclaim_by_other_actor(tunnel);
    world.inject_message(0, None, holdfast_protocol::message::Message::Hello);
    world.run_for(seconds(2));
    assert_eq!(world.actor_restarts(), 1);
    let client = &world.lacs[0].first().client;
    assert_eq!((client.ups, client.downs), (1, 0));
    world.at_lac(0, |lac, now| lac.line.connection.close(now, ResultCode::new(6)));
    world.run_for(seconds(2));
    assert_eq!(world.state(tunnel), TunnelState::Closed);
}
