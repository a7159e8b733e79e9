//! The mass redials with thousands of calls.

use holdfast_telemetry::metrics::Counter;

use super::*;

/// Cisco's LACs avoid an LNS after some result codes.
fn short_of_cpu(bug: Option<Bug>) -> SimulationParams {
    let bottlenecks = Bottlenecks { cpu_per_step: ms(1) / 2, ..Bottlenecks::default() };
    SimulationParams { lacs: 16, bottlenecks, vendor: Some(VendorProfile::CISCO), ..plain(bug) }
}

fn stores_few_pending_calls(redial: &Redial) -> bool {
    let rows = redial.world.furthest_table().expect("a node runs").session_count();
    println!("{rows} rows after {} logins", redial.logins);
    rows < redial.logins + 600
}

/// The logins of 10 seconds, if each LAC keeps four calls in setup.
fn capacity(setup: SimulationParams) -> usize {
    let mut paced = Redial::prepare(setup);
    (1..paced.world.lacs().len()).for_each(|lac| paced.world.add_subscribers(lac, 4, ms(0)));
    let end = paced.world.now() + ms(10_000);
    while let Some(events) = paced.world.step(end) {
        for event in events {
            if let ObservedEvent::ClientUp { lac, .. } = event {
                paced.world.add_subscribers(lac, 1, ms(0));
                paced.logins += 1;
            }
        }
    }
    paced.logins
}

#[test]
#[ignore = "slow: run by test --ci"]
fn nodes_that_are_short_of_cpu_keep_their_rate_and_serve_a_quiet_lac() {
    let (capacity, mut redial) = (capacity(short_of_cpu(None)), Redial::start(short_of_cpu(None)));
    // Later, the nodes with fewer tunnels run out of calls.
    let logins = redial.run(10);
    let backlog = redial.backlog();
    assert!(backlog.is_some_and(|it| it.cpu > it.total() / 2), "{backlog:?}");
    assert!(stores_few_pending_calls(&redial));
    assert!(logins * 10 >= capacity * 8, "{logins} logins at a capacity of {capacity}");
    redial.finish(90);
    assert!(redial.serves_quiet_lac());
    assert!(redial.world.metrics.get(Counter::CallsShed) > 0);
}

#[test]
#[ignore = "slow: run by test --ci"]
fn a_node_that_admits_all_calls_is_found() {
    let mut redial = Redial::start(short_of_cpu(Some(Bug::AllCallsAdmitted)));
    redial.run(10);
    assert!(!stores_few_pending_calls(&redial));
    // The inbox is now far longer than with admission control, but still serves the LACs in turn.
    assert!(
        redial.quiet.values().take(5).all(|(_, took)| took.is_some_and(|took| took < ms(5_000))),
        "{:?}",
        redial.quiet
    );
}

#[test]
#[ignore = "slow: run by test --ci"]
fn all_lines_get_online_although_the_leader_dies() {
    let mut redial = Redial::start(SimulationParams { lacs: 7, ..short_of_cpu(None) });
    redial.run(8);
    assert!(redial.backlog().is_some());
    redial.world.retire(redial.world.leader().expect("a node leads"));
    redial.finish(90);
}

#[test]
#[ignore = "slow: run by test --ci"]
fn a_slow_radius_server_is_kept_busy_and_named() {
    let bottlenecks = Bottlenecks { radius_per_login: ms(25), ..Bottlenecks::default() };
    let mut redial = Redial::start(SimulationParams { lacs: 11, radius: true, bottlenecks, ..plain(None) });
    // The other half of the lines are local users.
    redial.run(10);
    assert!(redial.backlog().is_some_and(|it| it.radius == it.total()), "{:?}", redial.backlog());
    let logins = redial.run(15);
    assert!(logins >= 15 * 40 * 8 / 10, "{logins} logins");
    redial.finish(25);
    assert!(redial.serves_quiet_lac());
}

/// The simulation's servers have a timeout of 500 ms.
#[test]
#[ignore = "slow: run by test --ci"]
fn short_timeouts_do_not_flood_a_very_slow_radius_server() {
    let bottlenecks = Bottlenecks { radius_per_login: ms(50), ..Bottlenecks::default() };
    Redial::start(SimulationParams { lacs: 7, radius: true, bottlenecks, ..plain(None) }).finish(70);
}
