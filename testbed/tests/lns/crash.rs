//! Crashes the LNS at every possible point: one run for each input that it handles. Call setup must still
//! complete, and open sessions must stay open without renegotiation.

use std::ops::Range;
use std::time::Duration;

use holdfast_lns::entropy::SeededRng;
use holdfast_lns::terminate_cause;
use holdfast_ppp::Cause;
use holdfast_protocol::avp::ResultCode;

use crate::seconds;
use crate::world::{Impairment, InFlightProposalFate, ScheduledCrash, World};

/// Both moments and all fates of the proposals, for a crash after each of these inputs.
fn crashes(inputs: Range<usize>) -> Vec<ScheduledCrash> {
    let mut crashes = Vec::new();
    for after in inputs {
        for in_flight in InFlightProposalFate::ALL {
            crashes.extend([false, true].map(|sends_output| ScheduledCrash {
                after,
                sends_output,
                in_flight,
            }));
        }
    }
    crashes
}

fn dial_in(crash: Option<ScheduledCrash>) -> World {
    let mut world = World::new(1);
    world.crash = crash;
    let lac = world.add_lac(0x1001, 1);
    world.run_until(seconds(60), |world| world.lacs[lac].line.calls.values().any(|call| call.client.is_up()));
    world
}

#[test]
fn a_subscriber_comes_online() {
    let mut world = dial_in(None);
    world.run_for(seconds(200));
    assert_eq!(world.actor_restarts(), 0);
    let client = &world.lacs[0].first().client;
    assert!(client.is_up() && client.downs == 0);
    assert_eq!(client.address().octets(), [10, 16, 1, 1]);
    assert_eq!((world.table().session_count(), world.authentications), (1, 1));
}

#[test]
fn after_a_large_failover_active_sessions_are_restored_first() {
    let mut world = World::new(1);
    let lacs = Vec::from_iter((1..=40).map(|tunnel| world.add_lac(0x1000 + tunnel, 60)));
    world.run_for(seconds(10));
    assert_eq!(world.table().session_count(), 2_400);
    world.restart(InFlightProposalFate::Lost);
    for lac in lacs {
        let session = world.lacs[lac].line.calls.keys().next().expect("a call").get();
        world.at_client(lac, session, |client, now| client.hang_up(now));
    }
    // Shorter than the CPE's retransmission interval for its Terminate-Request.
    world.run_for(Duration::from_millis(900));
    let rows = world.table().tunnels().flat_map(|(_, tunnel)| tunnel.sessions());
    assert_eq!(rows.filter(|(_, row)| row.is_open()).count(), 2_360);

    world.run_for(seconds(10));
    world.restart(InFlightProposalFate::Lost);
    world.run_for(seconds(1));
    assert_eq!(world.sessions().len(), 2_360, "silent tunnels are restored too");
}

#[test]
fn a_crash_after_any_input_loses_no_session() {
    let inputs = {
        let mut world = dial_in(None);
        world.run_for(seconds(100));
        world.steps
    };
    assert!(inputs > 30, "{inputs}");
    crashes(0..inputs).into_iter().for_each(survives);
}

/// Checks that, despite the crash, the subscriber comes online exactly once and stays online, and that its
/// row is open.
fn survives(crash: ScheduledCrash) {
    let mut world = dial_in(Some(crash));
    let (requests, up_at) = (world.lacs[0].first().client.lcp_requests, world.now);
    world.run_for(seconds(150));
    let call = world.lacs[0].first();
    let client = &call.client;
    assert!(world.crash.is_none(), "{crash:?} happened");
    assert!(world.lacs[0].closed.is_none() && !call.over, "{crash:?}: the call is lost");
    assert_eq!((client.ups, client.downs), (1, 0), "{crash:?}: the interface flapped");
    assert_eq!(client.lcp_requests, requests, "{crash:?}: renegotiated after {up_at:?}");
    assert_eq!(world.table().session_count(), 1, "{crash:?}");
    let tunnel = world.table().tunnel(world.tunnel()).expect("a tunnel");
    assert!(tunnel.sessions().all(|(_, row)| row.is_open()), "{crash:?}: the row is not open");
    assert_eq!(world.actor_restarts(), 0, "{crash:?}");
}

#[test]
fn crash_during_hang_up_leaves_no_state() {
    for crash in crashes(0..40) {
        let mut world = dial_in(None);
        world.run_for(seconds(2));
        world.crash = Some(ScheduledCrash { after: world.steps + crash.after, ..crash });
        world.at_client(0, 1, |client, now| client.hang_up(now));
        world.run_for(seconds(60));
        assert_eq!(world.table().session_count(), 0, "{crash:?}: the session leaked");
        assert!(world.sessions().is_empty(), "{crash:?}");
        assert!(world.lacs[0].first().over, "{crash:?}: the LAC keeps the call");
        assert!(world.lacs[0].closed.is_none(), "{crash:?}: the tunnel is lost");
    }
}

/// Once a disconnect is committed, any owner must end the session with that cause, because the disconnect may
/// already have been reported as done.
#[test]
fn crash_does_not_undo_a_committed_disconnect() {
    let (mut ended, mut undecided) = (0, 0);
    for crash in crashes(0..40) {
        let mut world = dial_in(None);
        world.run_for(seconds(2));
        let crash = ScheduledCrash { after: world.steps + crash.after, ..crash };
        match disconnect_with_crash(&mut world, crash) {
            true => ended += 1,
            false => undecided += 1,
        }
    }
    assert!(ended > undecided && undecided > 0, "{ended} and {undecided}");
}

/// Closes the session, crashes, and checks the outcome. Returns whether the disconnect was committed.
fn disconnect_with_crash(world: &mut World, crash: ScheduledCrash) -> bool {
    let (tunnel, session) = *world.sessions().first().expect("a session");
    world.crash = Some(crash);
    world.at_session(tunnel, session, |core, now| core.close(now, Cause::SessionTimeout));
    let mut decided = false;
    for _ in 0..1000 {
        world.run_for(Duration::from_millis(1));
        let row = world.table().session(tunnel, session);
        decided |= row.is_none_or(|row| !row.is_open());
    }
    world.run_for(seconds(60));
    let call = world.lacs[0].first();
    let state = (world.table().session_count(), call.client.is_up(), call.over);
    if decided {
        assert_eq!(state, (0, false, true), "{crash:?}");
        let cause = world.table().outbox().last().map(|record| record.terminate_cause);
        assert_eq!(cause, Some(terminate_cause::SESSION_TIMEOUT), "{crash:?}");
    } else {
        assert_eq!(state, (1, true, false), "{crash:?}");
    }
    decided
}

#[test]
fn crash_during_tunnel_teardown_leaves_no_state() {
    for after in 0..24 {
        for in_flight in InFlightProposalFate::ALL {
            let mut world = dial_in(None);
            world.run_for(seconds(2));
            world.crash =
                Some(ScheduledCrash { after: world.steps + after, sends_output: after % 2 == 0, in_flight });
            let result = ResultCode::new(6);
            world.at_lac(0, |lac, now| lac.line.connection.close(now, result));
            world.run_for(seconds(120));
            let rows = (world.table().tunnel_count(), world.table().session_count());
            assert_eq!(rows, (0, 0), "{after} {in_flight:?}");
            assert!(world.tunnels().is_empty() && world.sessions().is_empty());
        }
    }
}

/// Crashes repeatedly on a lossy network while 100 subscribers dial in.
#[test]
fn repeated_crashes_lose_no_established_session() {
    for seed in 1..=10 {
        let mut world = World::new(seed);
        world.impairment = Impairment { loss: 5, duplication: 0, reordering: 5 };
        world.send_no_echoes();
        for tunnel in 1..=10 {
            world.add_lac(0x1000 + tunnel, 10);
        }
        let mut rng = SeededRng::new(seed);
        for _ in 0..40 {
            let in_flight = InFlightProposalFate::ALL[rng.next_u64() as usize % 3];
            world.crash = Some(ScheduledCrash {
                after: world.steps + rng.next_u64() as usize % 200,
                sends_output: rng.next_u64().is_multiple_of(2),
                in_flight,
            });
            world.run_for(Duration::from_millis(rng.next_u64() % 1000));
        }
        world.crash = None;
        world.run_for(seconds(120));
        let (mut up, mut closed) = (0, 0);
        for lac in &world.lacs {
            closed += usize::from(lac.closed.is_some());
            for call in lac.line.calls.values().filter(|_| lac.closed.is_none()) {
                up += usize::from(call.client.is_up());
                assert!(call.client.is_up() && call.client.downs == 0, "seed {seed}: {call:?}");
            }
        }
        assert!(closed <= 1, "seed {seed}: {closed} tunnels given up");
        assert_eq!(up, (10 - closed) * 10, "seed {seed}");
        assert_eq!(world.table().session_count(), up, "seed {seed}");
        assert_eq!(world.actor_restarts(), 0, "seed {seed}");
    }
}
