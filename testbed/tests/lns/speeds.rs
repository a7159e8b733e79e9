//! A LAC's speed updates (RFC 5515).

use std::time::Duration;

use holdfast_protocol::{SessionId, Speeds};

use crate::commit_before_reply::online;
use crate::seconds;
use crate::world::{InFlightProposalFate, ProposalDelivery, ScheduledCrash, World};

const CALL: SessionId = SessionId::new(1).expect("not zero");

fn report(world: &mut World, tx: u64, rx: u64) {
    world.at_lac(0, |lac, _| {
        let connection = &mut lac.line.connection;
        connection.report_speeds(CALL, Speeds { tx, rx }).expect("the call is connected");
    });
}

/// The speeds in the table, and whether the session is open.
fn stored(world: &World) -> (u64, u64, bool) {
    let tunnel = world.table().tunnel(world.tunnel()).expect("a tunnel");
    let (_, row) = tunnel.sessions().next().expect("a session");
    (row.tx_speed, row.rx_speed, row.is_open())
}

#[test]
fn speed_update_survives_a_crash_after_any_input() {
    for after in 0..8 {
        for in_flight in InFlightProposalFate::ALL {
            let mut world = online();
            world.crash = Some(ScheduledCrash { after: world.steps + after, sends_output: true, in_flight });
            report(&mut world, 8_000_000, 1_000_000);
            world.run_for(seconds(20));
            assert_eq!(stored(&world), (8_000_000, 1_000_000, true), "{after} {in_flight:?}");
        }
    }
}

#[test]
fn speed_updates_and_login_commits_do_not_overwrite_each_other() {
    let mut world = World::new(1);
    world.delivery = ProposalDelivery::Held;
    world.add_lac(0x1001, 1);
    let mut speed = 1_000_000;
    // Send one update before each commit, so that an update follows every change of the login.
    while !world.lacs[0].line.calls.values().any(|call| call.client.is_up()) {
        world.run_for(Duration::from_millis(20));
        world.at_lac(0, |lac, _| {
            let speeds = Speeds { tx: speed + 1, rx: 0 };
            speed += u64::from(lac.line.connection.report_speeds(CALL, speeds).is_ok());
        });
        world.run_for(Duration::from_millis(20));
        world.release(usize::MAX);
        assert!(speed < 1_000_100, "the login does not complete");
    }
    world.delivery = ProposalDelivery::Open;
    world.run_for(seconds(5));
    assert_eq!(stored(&world), (speed, 100_000_000, true));

    let proposed = world.proposed;
    world.at_client(0, CALL.get(), |client, now| client.renegotiate(now));
    world.run_for(seconds(10));
    assert!(world.proposed >= proposed + 2, "the session has closed and opened its row");
    assert_eq!(stored(&world), (speed, 100_000_000, true));
    assert_eq!(world.actor_restarts(), 0);
}
