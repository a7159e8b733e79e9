//! Tests complete PPP setups in virtual time, with frame loss, slow commits to the session table, and
//! restarts that restore the link from its stored state.

use std::assert_matches;
use std::time::Duration;

use holdfast_ppp::{AuthMethod, Cause, Direction, frame};

use crate::fixture::{CHAP, LCP, METHODS, PEER, REQUEST, config_with_auth, encode, seconds};
use crate::simulation::{FrameLossFn, Simulation, lose_randomly};

fn simulation(method: AuthMethod) -> Simulation {
    Simulation::new(config_with_auth(&[method]))
}

/// Loses only the first packet with this protocol and code.
fn lose_first(protocol: u16, code: u8) -> FrameLossFn {
    let mut lost = false;
    Box::new(move |octets| {
        octets.starts_with(&frame::encode(protocol, &[code])) && !std::mem::replace(&mut lost, true)
    })
}

/// Loses only the frame at this position, counted from 0.
fn lose_nth(nth: u32) -> FrameLossFn {
    let mut positions = 0..;
    Box::new(move |_| positions.next() == Some(nth))
}

/// Asserts that both sides stay up for five minutes without reconnecting.
fn assert_stays_up(world: &mut Simulation) {
    let up_count = world.client.ups;
    world.run_for(seconds(300));
    assert!(world.client.is_up() && world.up && world.finished.is_none());
    assert_eq!(world.client.ups, up_count);
    assert_eq!(world.client.address(), PEER);
}

#[test]
fn client_connects_with_every_auth_method() {
    for method in METHODS {
        let mut world = simulation(method);
        world.dial_in();
        assert!(world.now <= seconds(1), "{method:?}");
        let row = world.row.clone().unwrap();
        assert_eq!((row.auth, &row.user[..], world.authentications), (Some(method), &b"User"[..], 1));
        assert_stays_up(&mut world);
    }
}

#[test]
fn lost_first_lcp_request_delays_setup_by_one_second() {
    for method in METHODS {
        let mut world = simulation(method);
        world.lose = lose_first(LCP, REQUEST);
        world.dial_in();
        assert!(world.now <= seconds(2), "{method:?}");
        assert_stays_up(&mut world);
    }
}

#[test]
fn setup_succeeds_despite_any_single_lost_frame() {
    for method in METHODS {
        for nth in 0..16 {
            let mut world = simulation(method);
            world.lose = lose_nth(nth);
            world.dial_in();
            assert_stays_up(&mut world);
        }
    }
}

/// The client does not retransmit its Response, and drops IPCP requests until it receives the Success.
#[test]
fn lost_chap_success_delays_setup_by_one_second() {
    for method in [AuthMethod::ChapMd5, AuthMethod::MsChapV2] {
        let mut world = simulation(method);
        world.lose = lose_first(CHAP, 3);
        world.dial_in();
        assert!(world.now <= seconds(2), "{method:?}");
        assert_eq!(world.authentications, 1);
        assert_stays_up(&mut world);
    }
}

#[test]
fn setup_succeeds_despite_random_frame_loss() {
    for seed in 1..40_u64 {
        let mut world = simulation(AuthMethod::ChapMd5);
        world.lose = lose_randomly(seed, 4);
        world.client.dial(world.now);
        world.run_for(seconds(40));
        assert!(world.client.is_up() || world.finished.is_some() || world.row.is_none(), "seed {seed}");
        world.lose = Box::new(|_| false);
        world.run_for(seconds(30));
        if world.finished.is_none() {
            assert!(world.client.is_up() && world.up, "seed {seed}");
        }
    }
}

#[test]
fn slow_commit_only_delays_setup() {
    for (delay, limit) in [(0, 1), (500, 2), (2000, 4), (10_000, 15)] {
        let mut world = simulation(AuthMethod::ChapMd5);
        world.commit_delay = Some(Duration::from_millis(delay));
        world.dial_in();
        assert!(world.now <= seconds(limit), "{delay} ms: {:?}", world.now);
        assert_stays_up(&mut world);
    }
}

#[test]
fn client_does_not_come_up_without_a_commit() {
    let mut world = simulation(AuthMethod::ChapMd5);
    world.commit_delay = None;
    world.client.dial(world.now);
    world.run_for(seconds(70));
    assert_eq!(world.client.ups, 0);
    assert_matches!(world.finished, Some(Cause::NcpTimeout(_)), "{:?}", world.finished);
}

#[test]
fn s_123_a_client_that_renegotiates_authenticates_again_and_comes_up_again() {
    for method in METHODS {
        let mut world = simulation(method);
        world.dial_in();
        world.run_for(seconds(10));
        world.client.magic = 0xc11e_0002;
        world.dial_in();
        assert_eq!((world.authentications, world.client.ups), (2, 2), "{method:?}");
        assert_eq!(world.row.as_ref().unwrap().peer_magic, 0xc11e_0002);
        assert_stays_up(&mut world);
    }
}

#[test]
fn ipcp_renegotiation_does_not_repeat_authentication() {
    let mut world = simulation(AuthMethod::Pap);
    world.dial_in();
    world.link.set_data_seen();
    world.client.renegotiate_ipcp(world.now);
    world.run_for(seconds(5));
    assert_eq!((world.authentications, world.client.ups), (1, 2));
    assert_stays_up(&mut world);
}

#[test]
fn restoring_an_open_link_is_invisible_to_the_client() {
    let mut world = simulation(AuthMethod::MsChapV2);
    world.dial_in();
    for _ in 0..5 {
        world.run_for(seconds(37));
        world.restart_link();
    }
    assert_stays_up(&mut world);
    assert_eq!((world.authentications, world.client.ups), (1, 1));
}

#[test]
fn setup_succeeds_despite_a_restart_at_any_moment() {
    for millis in (0..400).step_by(5) {
        let mut world = simulation(AuthMethod::ChapMd5);
        world.client.dial(world.now);
        world.run_for(Duration::from_millis(millis));
        world.restart_link();
        world.run_for(seconds(30));
        assert!(world.client.is_up() && world.up && world.finished.is_none(), "restored at {millis} ms");
        assert_stays_up(&mut world);
    }
}

/// Returns a simulation in which the client requests IPv4 and IPv6, and the server allows both.
fn dual_stack_simulation() -> Simulation {
    let mut world = simulation(AuthMethod::ChapMd5);
    world.grants_ipv6 = true;
    world.client.wants_ipv6 = true;
    world
}

fn assert_dual_stack_stays_up(world: &mut Simulation) {
    assert_stays_up(world);
    assert!(world.client.has_ipv6() && world.up6);
    assert_eq!(world.row.as_ref().unwrap().ncps.len(), 2);
}

#[test]
fn dual_stack_comes_up_despite_slow_commits() {
    for delay in [0, 500, 2000, 5000] {
        let mut world = dual_stack_simulation();
        world.commit_delay = Some(Duration::from_millis(delay));
        world.dial_in();
        world.run_for(seconds(30));
        assert_dual_stack_stays_up(&mut world);
        assert_eq!(world.client.downs, 0, "{delay} ms");
    }
}

#[test]
fn dual_stack_comes_up_despite_any_single_lost_frame() {
    for nth in 0..24 {
        let mut world = dual_stack_simulation();
        world.lose = lose_nth(nth);
        world.dial_in();
        world.run_for(seconds(10));
        assert_dual_stack_stays_up(&mut world);
    }
}

#[test]
fn dual_stack_comes_up_despite_a_restart_at_any_moment() {
    for millis in (0..400).step_by(5) {
        let mut world = dual_stack_simulation();
        world.client.dial(world.now);
        world.run_for(Duration::from_millis(millis));
        world.restart_link();
        world.run_for(seconds(30));
        assert_dual_stack_stays_up(&mut world);
    }
}

#[test]
fn ipv4_comes_up_if_only_one_side_enables_ipv6() {
    let mut world = dual_stack_simulation();
    world.grants_ipv6 = false;
    world.dial_in();
    assert_stays_up(&mut world);
    assert!(!world.client.has_ipv6());
    let mut world = simulation(AuthMethod::Pap);
    world.grants_ipv6 = true;
    world.dial_in();
    assert_stays_up(&mut world);
    assert!(!world.up6);
}

#[test]
fn s_124_client_hangup_ends_the_link_and_removes_its_stored_state() {
    let mut world = simulation(AuthMethod::Pap);
    world.commit_delay = Some(Duration::from_millis(500));
    world.dial_in();
    world.client.hang_up(world.now);
    world.run_for(seconds(5));
    assert_eq!((world.finished, world.row.is_some()), (Some(Cause::Terminated(Direction::Peer)), false));
}

#[test]
fn local_close_sends_a_terminate_request_to_the_client() {
    let mut world = simulation(AuthMethod::Pap);
    world.dial_in();
    world.link.close(world.now, Cause::Administrative);
    world.run_for(seconds(1));
    assert!(world.client.terminated && !world.client.is_up());
    assert_eq!(world.finished, Some(Cause::Administrative));
}

#[test]
fn wrong_magic_number_in_echo_replies_does_not_end_the_link() {
    let mut world = simulation(AuthMethod::Pap);
    world.dial_in();
    world.client.magic = 0xbad;
    world.run_for(seconds(120));
    assert_eq!((world.authentications, world.client.ups), (1, 1));
    assert!(world.finished.is_none());
}

#[test]
fn retransmission_crossing_the_ack_does_not_take_the_client_down() {
    let mut world = simulation(AuthMethod::Pap);
    world.commit_delay = Some(Duration::from_millis(2995));
    world.dial_in();
    assert_stays_up(&mut world);
    assert_eq!(world.client.ups, 1);
}

#[test]
fn stray_frames_on_an_open_link_change_nothing() {
    let mut world = simulation(AuthMethod::Pap);
    world.dial_in();
    for frame in
        [encode(LCP, 2, 9, &[]), encode(LCP, 3, 9, &[]), encode(LCP, 4, 9, &[]), encode(0x8057, 1, 1, &[])]
    {
        world.link.handle_input(world.now, &frame);
    }
    assert_stays_up(&mut world);
    assert_eq!(world.client.ups, 1);
}
