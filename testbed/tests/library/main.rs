//! Tests the load generator against the crates `protocol` and `ppp` in virtual time. The two independent
//! implementations must interoperate on a clean network, on an impaired one, and across server restarts.

mod lns;
mod world;

use std::time::Duration;

use holdfast_lab::load_generator::{AllowedAuthMethods, HangUpMethod, Impairment, LoadGeneratorConfig};

use world::World;

const BAD_NETWORK: Impairment = Impairment { loss: 5.0, duplication: 2.0, reordering: 10.0, delay_ms: 20 };

fn plan(sessions: u32, tunnels: u32) -> LoadGeneratorConfig {
    LoadGeneratorConfig {
        lacs: 4,
        sessions,
        tunnels,
        ping_interval_ms: 1000,
        ..LoadGeneratorConfig::default()
    }
}

#[test]
fn all_auth_methods_work_with_and_without_proxy_and_sequencing() {
    for authentication in [
        AllowedAuthMethods::Any,
        AllowedAuthMethods::Pap,
        AllowedAuthMethods::Chap,
        AllowedAuthMethods::MsChapV2,
    ] {
        for (proxy, eager, sequencing) in
            [(false, false, false), (false, true, true), (true, false, false), (true, true, true)]
        {
            let plan = LoadGeneratorConfig {
                authentication,
                proxy,
                eager,
                sequencing,
                mru: Some(1400),
                ..plan(8, 2)
            };
            let mut world = World::new(plan.clone());
            world.dial();
            world.run(Duration::from_secs(10));
            let report = world.report();
            assert_eq!((report.sessions_open, report.sessions_renegotiated), (8, 0), "{plan:?}: {report:?}");
            assert_eq!(report.pings_answered, report.pings_sent);
            let wrong = (report.data_numbers_repeated, report.data_numbers_missing);
            assert_eq!(wrong, (0, 0), "{plan:?}");
        }
    }
}

#[test]
fn tunnel_needs_the_same_secret_on_both_sides() {
    for (ours, theirs, up) in
        [(Some("right"), Some("right"), 4), (Some("wrong"), Some("right"), 0), (None, Some("right"), 0)]
    {
        let mut world = World::new(LoadGeneratorConfig { secret: ours.map(str::to_owned), ..plan(4, 2) });
        world.lns.set_secret(theirs);
        world.dial();
        world.run(Duration::from_secs(10));
        let report = world.report();
        assert_eq!(report.sessions_open, up, "{ours:?} {theirs:?}: {report:?}");
        assert_eq!(report.sessions_failed, 4 - up);
    }
}

#[test]
fn impaired_network_loses_no_sessions() {
    for seed in 1..=3 {
        let mut world = World::new(LoadGeneratorConfig { impairment: BAD_NETWORK, seed, ..plan(500, 20) });
        world.dial();
        world.run(Duration::from_secs(90));
        let report = world.report();
        assert_eq!((report.sessions_open, report.sessions_failed), (500, 0), "seed {seed}: {report:?}");
        assert_eq!(report.sessions_lost, 0, "seed {seed}: {report:?}");
        // If a client's first request, which got a Nak, is delivered again after IPCP has opened, IPCP
        // renegotiates (RFC 1661 §4.1, RCR- in Opened). This is rare, because the packet must be both
        // duplicated and delayed.
        assert!(report.sessions_renegotiated <= 5, "seed {seed}: {report:?}");
        assert_eq!((report.control_channels_stuck, report.addresses_duplicated), (0, 0));
        world.fleet.hang_up(world.now, 0, None, HangUpMethod::Disconnect);
        world.run(Duration::from_secs(40));
        assert_eq!(world.report().sessions_open, 0);
        assert_eq!(world.lns.sessions(), 0, "seed {seed}: the server has removed the sessions too");
    }
}

#[test]
fn server_restart_causes_only_a_traffic_gap() {
    let mut world = World::new(plan(200, 10));
    world.dial();
    world.run(Duration::from_secs(5));
    assert_eq!(world.report().sessions_open, 200);
    for down in [0, 1, 5, 10] {
        world.lns.kill();
        world.run(Duration::from_secs(down));
        world.lns.start(world.now);
        world.run(Duration::from_secs(20));
    }
    let checked = world.check();
    assert_eq!((checked.tunnels_stuck(), checked.sessions_silent(), checked.sessions_asked), (0, 0, 200));
    let report = world.report();
    assert_eq!((report.sessions_lost, report.sessions_renegotiated), (0, 0), "{report:?}");
    assert!((10_000..12_100).contains(&report.longest_gap_ms), "{report:?}");
}

#[test]
fn liveness_check_detects_lost_server_state() {
    let mut world = World::new(plan(50, 5));
    world.dial();
    world.run(Duration::from_secs(5));
    world.lns.lose_state();
    let checked = world.check();
    assert_eq!((checked.tunnels_stuck(), checked.sessions_silent()), (5, 50));
}
