//! Tests a tunnel that is about to be handed over to another node: answers to new calls are deferred, and
//! negotiations in progress are tracked.

use std::time::Duration;

use holdfast_lns::handover_timing::HandoverPhase;
use holdfast_ppp_client::Client;
use holdfast_telemetry::metrics::Counter;

use crate::commit_before_reply::online;
use crate::world::{InFlightProposalFate, World};
use crate::{seconds, session};

const SHORT_WAIT: Duration = Duration::from_millis(100);

fn has_setup_in_progress(world: &World) -> bool {
    world.lns.shared.gate.departures.has_under_way(world.tunnel().group())
}

fn hold(world: &mut World, holds_calls: bool) {
    let departures = &world.lns.shared.gate.departures;
    departures.set_phase(world.tunnel().group(), HandoverPhase::Finishing { holds_calls });
}

fn client(world: &World, call: u16) -> &Client {
    &world.lacs[0].line.calls[&session(call)].client
}

fn is_answered(world: &World, call: u16) -> bool {
    world.lacs[0].line.calls[&session(call)].peer.is_some()
}

#[test]
fn call_deferred_for_a_handover_is_answered_within_a_second() {
    let mut world = online();
    hold(&mut world, true);
    world.at_lac(0, |lac, now| lac.place_call(now, 2));
    world.run_for(Duration::from_millis(900));
    assert!(!is_answered(&world, 2));
    assert!(!has_setup_in_progress(&world), "no setup is in progress, so the group may move");
    assert_eq!(world.table().session_count(), 2, "the call is in the table");
    world.run_until(Duration::from_millis(200), |world| is_answered(world, 2));
    assert!(has_setup_in_progress(&world));
    world.run_for(seconds(5));
    assert!(client(&world, 2).is_up() && !has_setup_in_progress(&world));
    assert_eq!(world.metrics.get(Counter::CallsHeld), 1);
}

#[test]
fn call_deferred_for_a_handover_is_answered_at_once_by_the_new_owner() {
    let mut world = online();
    hold(&mut world, true);
    world.at_lac(0, |lac, now| lac.place_call(now, 2));
    world.run_for(SHORT_WAIT);
    assert!(!is_answered(&world, 2));
    world.restart(InFlightProposalFate::Lost);
    world.run_for(SHORT_WAIT);
    assert!(is_answered(&world, 2));
    world.run_for(seconds(5));
    assert!(client(&world, 2).is_up());
    assert_eq!((client(&world, 1).ups, client(&world, 1).downs), (1, 0));
    assert_eq!(world.actor_restarts(), 0);
}

#[test]
fn call_deferred_for_a_handover_does_not_delay_later_messages() {
    let mut world = online();
    hold(&mut world, true);
    world.at_lac(0, |lac, now| lac.place_call(now, 2));
    world.run_for(SHORT_WAIT);
    world.at_lac(0, |lac, now| lac.hang_up(now, session(1)));
    world.run_for(SHORT_WAIT);
    assert_eq!(world.table().session_count(), 1, "only the waiting call remains");
}

#[test]
fn setup_is_in_progress_from_icrp_until_ppp_opens() {
    let mut world = World::new(1);
    world.radius_silent = true;
    world.add_lac(0x1001, 0);
    world.run_for(seconds(1));
    assert!(!has_setup_in_progress(&world));
    world.at_lac(0, |lac, now| lac.place_call(now, 1));
    world.run_until(seconds(1), |world| is_answered(world, 1));
    assert!(has_setup_in_progress(&world));
    // Holding new calls does not affect a call that is already answered.
    hold(&mut world, true);
    world.run_until(seconds(10), |world| world.authentications == 1);
    world.run_for(SHORT_WAIT);
    assert!(has_setup_in_progress(&world), "the RADIUS reply is still pending");
    world.radius_silent = false;
    world.at_client(0, 1, |client, now| client.dial(now));
    world.run_for(seconds(10));
    assert!(client(&world, 1).is_up() && !has_setup_in_progress(&world));
}

#[test]
fn renegotiation_is_tracked_as_a_setup_in_progress() {
    let mut world = online();
    assert!(!has_setup_in_progress(&world));
    world.radius_silent = true;
    world.at_client(0, 1, |client, now| client.dial(now));
    world.run_for(seconds(2));
    assert!(has_setup_in_progress(&world));
    world.at_lac(0, |lac, now| lac.hang_up(now, session(1)));
    world.run_for(SHORT_WAIT);
    assert!(!has_setup_in_progress(&world), "a cleared call is not in setup");
}
