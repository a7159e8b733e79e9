//! Outgoing calls that a LAC requests: answered, refused, and interrupted by a crash.

use std::path::Path;

use holdfast_config::Config;

use crate::calls::cdn_codes;
use crate::seconds;
use crate::world::{InFlightProposalFate, ScheduledCrash, World};

/// Has a LAC request an outgoing call to each number, and gives them time to come online.
fn call(world: &mut World, numbers: &[&str]) {
    let lac = world.add_lac(0x1001, 0);
    world.run_until(seconds(60), |world| world.lacs[lac].established);
    for (session, number) in (1..).zip(numbers) {
        world.at_lac(lac, |lac, now| {
            lac.line.called_number = Some(number.as_bytes().to_vec());
            lac.place_call(now, session);
        });
    }
    world.run_for(seconds(40));
}

fn online(world: &World) -> usize {
    let calls = world.lacs[0].line.calls.values();
    calls.filter(|call| (call.client.ups, call.client.downs) == (1, 0)).count()
}

#[test]
fn s_81_outgoing_call_survives_a_crash_after_any_input() {
    let mut baseline = World::new(1);
    call(&mut baseline, &["0800"]);
    assert_eq!(baseline.lacs[0].line.connection.peer().bearer, Some(3));
    let tunnel = baseline.table().tunnel(baseline.tunnel()).expect("a tunnel");
    let numbers: Vec<_> = tunnel.sessions().map(|(_, row)| row.called_number.clone()).collect();
    assert_eq!(numbers, [b"0800"]);
    assert!(tunnel.sessions().all(|(_, row)| (row.tx_speed, row.rx_speed) == (0, 0)));
    for after in 0..baseline.steps {
        for in_flight in InFlightProposalFate::ALL {
            let crash = ScheduledCrash { after, sends_output: true, in_flight };
            let mut world = World::new(1);
            world.crash = Some(crash);
            call(&mut world, &["0800"]);
            assert_eq!((online(&world), world.table().session_count()), (1, 1), "{crash:?}");
        }
    }
}

#[test]
fn refused_ocrq_gets_its_result_code_and_affects_no_other_call() {
    for (keys, result, others) in [
        ("outgoing_calls = false", 5, 0),
        ("called_numbers = ['08*']", 6, 1),
        ("[l2tp]\nmax_sessions_per_tunnel = 1", 8, 1),
    ] {
        let text = format!(
            "[[pool]]\nname = 'p'\nprefixes = ['100.64.0.0/24']\n[[lac]]\nname = 'any'\nhost_name = '*'\n{keys}"
        );
        let parsed = Config::parse(Path::new("test.toml"), &text, []).expect("a valid configuration");
        let mut world = World::new(1);
        world.configure(|config| (config.lacs, config.l2tp) = (parsed.lacs, parsed.l2tp));
        call(&mut world, &["0800", "0900"]);
        assert_eq!(cdn_codes(&world, 0, 2), Some((result, Some(0))));
        assert_eq!((online(&world), world.table().session_count()), (others, others));
    }
}
