//! Tests 10,000 sessions on 100 tunnels over a network with 5 % loss, 2 % duplication and reordering in both
//! directions.
//!
//! Nearly all succeed thanks to the retransmissions of RFC 2661 §5.8 (six tries in 31 s) and of PPP (ten
//! tries). The only allowed cause of failure is exhausted retransmissions.

use holdfast_lab::caller::Call;
use holdfast_protocol::CloseReason;

use crate::seconds;
use crate::world::{Impairment, World};

const TUNNELS: u16 = 100;
const CALLS: u16 = 100;

const LOSSY: Impairment = Impairment { loss: 5, duplication: 2, reordering: 5 };

fn all_calls(world: &World) -> impl Iterator<Item = (usize, &Call)> {
    world.lacs.iter().enumerate().flat_map(|(at, lac)| lac.line.calls.values().map(move |call| (at, call)))
}

/// Returns whether the tunnel's control channel timed out on either side, or its setup exceeded ten seconds.
fn exhausted(world: &World, lac: usize) -> bool {
    let by_us = |reason: &CloseReason| matches!(reason, CloseReason::NoAnswer | CloseReason::Local(_));
    world.lacs[lac].closed.as_ref().is_some_and(|reason| {
        by_us(reason)
            || matches!(reason, CloseReason::Peer(Some(result)) if result.text == b"not established in time")
    })
}

fn ten_thousand_sessions(seed: u64) {
    let mut world = World::new(seed);
    world.impairment = LOSSY;
    world.send_no_echoes();
    for tunnel in 1..=TUNNELS {
        world.add_lac(0x1000 + tunnel, CALLS);
    }
    world.run_for(seconds(180));

    let mut up = 0;
    for (lac, call) in all_calls(&world) {
        up += usize::from(call.client.is_up());
        let explained = call.client.is_up() || call.client.gave_up || exhausted(&world, lac);
        assert!(explained, "call of LAC {lac}: {call:?}");
        assert_eq!(call.client.downs, 0, "no session that was up went down");
    }
    for (lac, call) in all_calls(&world) {
        assert!(!call.over || exhausted(&world, lac), "call of LAC {lac} was cleared: {call:?}");
    }
    assert!(up >= 9_900, "{up} of 10000 came up");
    assert_eq!(world.table().session_count(), up);
    let distinct: std::collections::BTreeSet<_> =
        all_calls(&world).map(|(_, call)| call.client.address()).collect();
    assert!(distinct.len() >= up, "each has an address of its own");

    hang_up_all(&mut world);
    world.run_for(seconds(120));
    assert_eq!(world.table().session_count(), 0);
    assert_eq!(world.actor_restarts(), 0);

    for lac in 0..usize::from(TUNNELS) {
        world.at_lac(lac, |lac, now| {
            let result = holdfast_protocol::avp::ResultCode::new(6);
            lac.line.connection.close(now, result);
        });
    }
    world.run_for(seconds(120));
    assert_eq!(world.table().tunnel_count(), 0, "no tombstone is left");
    assert!(world.tunnels().is_empty() && world.sessions().is_empty());
}

/// Ends all calls: half by the subscriber's Terminate-Request, and half by a CDN from the LAC.
fn hang_up_all(world: &mut World) {
    for lac in 0..usize::from(TUNNELS) {
        let sessions: Vec<_> = world.lacs[lac].line.calls.keys().copied().collect();
        for session in sessions {
            if session.get() % 2 == 0 {
                world.at_client(lac, session.get(), |client, now| client.hang_up(now));
            } else {
                world.at_lac(lac, |lac, now| lac.hang_up(now, session));
            }
        }
    }
}

mod long {
    #[test]
    #[ignore = "slow: run by test --long"]
    fn ten_thousand_sessions_open_and_close_on_a_lossy_network() {
        super::ten_thousand_sessions(1);
        super::ten_thousand_sessions(2);
    }
}
