//! A session ends or is throttled at its quota, which CoA-Requests and new logins replace.

use std::sync::Arc;

use holdfast_config::test_config;
use holdfast_control::engine::{quotas, session_commands};
use holdfast_lns::rows::quota::QuotaLimits;
use holdfast_lns::session_change::SessionSettingsChange;
use holdfast_members::remote_session_commands::{RemoteCommandOutcome, RemoteSessionCommand};
use holdfast_members::traffic::TrafficTotals;

use crate::seconds;
use crate::world::{InFlightProposalFate, ProposalDelivery, World};

const SLOW: &str = "[[user]]\nname = 'u'\npassword = 'p'\n[[filter]]\nname = 'portal'\nrules = []\n\
    [[policy]]\nname = 'slow'\nrate_down = '64k'\nrate_up = '64k'\nfilters = ['portal']";

/// Returns a world with one session, which may use 1,000 bytes.
fn online(policy: Option<&str>) -> World {
    let mut world = World::new(1);
    world.configure(|config| {
        config.policies = test_config::with(SLOW).policies;
        config.aaa.quota_policy = policy.map(str::to_owned);
    });
    world.quota = Some(1000);
    world.add_lac(0x1001, 1);
    world.run_for(seconds(5));
    world
}

fn settle(world: &mut World) {
    let (tunnel, session) = world.sessions()[0];
    world.at_session(tunnel, session, |_, _| {});
    world.run_for(seconds(5));
}

/// Counts a download and checks the quotas. Returns whether the other members would get an early report.
fn download(world: &mut World, bytes: usize) -> bool {
    let (shared, (tunnel, session)) = (&world.lns.shared, world.sessions()[0]);
    shared.counters.get_or_init(Arc::default);
    let entry = shared.directory.session(tunnel, session).expect("online");
    entry.shared.count_sent(0, bytes);
    let check = quotas::check(shared);
    settle(world);
    !check.to_report.is_empty()
}

fn command(world: &World, change: SessionSettingsChange) -> RemoteSessionCommand {
    let ids = world.sessions()[0];
    let entry = world.lns.shared.directory.session(ids.0, ids.1).expect("online");
    RemoteSessionCommand::new(ids, &entry.row, change, false)
}

/// Returns whether the request would get its ACK.
fn coa(world: &mut World, change: SessionSettingsChange) -> bool {
    let command = command(world, change);
    session_commands::send(&world.lns.shared, &command);
    settle(world);
    session_commands::outcome(&world.lns.shared, &command) == Some(RemoteCommandOutcome::Done)
}

fn total(bytes: u64) -> SessionSettingsChange {
    let limits = QuotaLimits { total: Some(bytes), ..QuotaLimits::default() };
    SessionSettingsChange { quota: Some(limits), ..SessionSettingsChange::default() }
}

fn plan(rate_down: u64) -> SessionSettingsChange {
    SessionSettingsChange {
        rate_down: Some(rate_down),
        rate_up: Some(32_000),
        filters: Some(vec!["own".to_owned()]),
        ..total(1000)
    }
}

fn service(world: &World) -> String {
    let (tunnel, session) = world.sessions()[0];
    let row = world.lns.shared.directory.session(tunnel, session).expect("online").row;
    let it = row.grant.service.clone();
    format!("{}/{} {}", it.rate_down, it.rate_up, it.filters.join(","))
}

#[track_caller]
fn assert_ends_after(world: &mut World, bytes: usize) {
    download(world, bytes - 1);
    assert!(!world.lacs[0].first().over);
    download(world, 1);
    assert!(world.lacs[0].first().over);
}

fn log_in_again(world: &mut World) {
    world.at_client(0, 1, |client, now| client.renegotiate(now));
    settle(world);
    assert_eq!(world.authentications, 2);
}

#[test]
fn a_repeated_top_up_adds_nothing() {
    let mut world = online(None);
    for _ in 0..2 {
        download(&mut world, 700);
        assert!(coa(&mut world, total(2000)));
    }
    assert_ends_after(&mut world, 600);
    assert!(world.lns.shared.directory.quotas().sessions().is_empty());
}

#[test]
fn a_top_up_counts_before_its_commit_but_is_not_acknowledged() {
    let mut world = online(None);
    world.delivery = ProposalDelivery::Cut;
    assert!(!coa(&mut world, total(2000)));
    download(&mut world, 1500);
    world.delivery = ProposalDelivery::Open;
    world.run_for(seconds(20));
    assert_ends_after(&mut world, 500);
}

#[test]
fn only_a_top_up_lifts_the_policy_and_restores_the_latest_plan() {
    let mut world = online(Some("slow"));
    assert!(coa(&mut world, plan(1_000_000)));
    download(&mut world, 1000);
    assert_eq!(service(&world), "64000/32000 own,portal");
    // This restart loses the counters.
    world.restart(InFlightProposalFate::Lost);
    world.run_for(seconds(5));
    assert!(coa(&mut world, plan(2_000_000)));
    assert_eq!(service(&world), "64000/32000 own,portal");
    for top_up in [2000, 0] {
        assert!(coa(&mut world, total(top_up)));
        assert_eq!(service(&world), "2000000/32000 own");
        download(&mut world, 2000);
        assert_eq!(service(&world).ends_with("portal"), top_up > 0);
    }
}

#[test]
fn a_throttled_session_keeps_the_policy_that_selects_its_aggregate() {
    let mut world = online(Some("slow"));
    download(&mut world, 1000);
    let (directory, ids) = (&world.lns.shared.directory, world.sessions()[0]);
    let row = directory.session(ids.0, ids.1).expect("online").row;
    let service = &row.grant.service;
    assert_eq!(service.policy, "");
    assert_eq!(directory.quotas().get(ids).expect("a quota").policy, "slow");
}

#[test]
fn removing_the_policy_never_frees_a_throttled_session() {
    let mut world = online(Some("slow"));
    download(&mut world, 1000);
    world.configure(|config| config.aaa.quota_policy = None);
    download(&mut world, 1);
    assert_eq!(service(&world), "64000/64000 portal");
    assert!(coa(&mut world, total(1000)));
    download(&mut world, 0);
    assert!(world.lacs[0].first().over);
}

#[test]
fn the_quota_of_a_new_login_counts_from_the_last_interim_update() {
    let mut world = online(None);
    download(&mut world, 900);
    let billed = TrafficTotals { tx_octets: 600, ..TrafficTotals::default() };
    let counters = world.lns.shared.counters.get().expect("loaded");
    counters.bill(&command(&world, total(0)).acct_session_id, billed);
    world.quota = Some(400);
    log_in_again(&mut world);
    assert!(coa(&mut world, total(400)));
    assert_ends_after(&mut world, 100);
}

#[test]
fn a_new_login_without_a_quota_removes_it_and_its_policy() {
    let mut world = online(Some("slow"));
    download(&mut world, 1000);
    world.quota = None;
    log_in_again(&mut world);
    assert_eq!(service(&world), "0/0 ");
    assert!(world.lns.shared.directory.quotas().sessions().is_empty());
}

#[test]
fn a_redial_waits_for_the_pending_stop_but_not_forever() {
    // The server gets 3 s from when the Stop can be sent, and the whole wait ends after 10 s.
    for (is_ready, limit_s) in [(true, 3), (false, 10)] {
        let mut world = online(None);
        assert_ends_after(&mut world, 1000);
        if is_ready {
            world.finalize_stops();
        }
        world.restart_lac(0, 1);
        world.run_until(seconds(120), |world| !world.sessions().is_empty());
        world.run_for(seconds(limit_s - 1));
        assert_eq!(world.authentications, 1);
        world.run_for(seconds(2));
        assert_eq!(world.authentications, 2);
    }
}

#[test]
fn only_new_traffic_near_the_limit_is_reported_early() {
    let mut world = online(None);
    assert_eq!([10, 400, 0].map(|bytes| download(&mut world, bytes)), [false, true, false]);
}
