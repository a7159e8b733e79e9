//! A session ends at its expiry date by the wall clock, independently of its session timeout.

use holdfast_cluster::records::Grant;
use holdfast_lns::session_change::SessionSettingsChange;

use crate::commit_before_reply::online;
use crate::seconds;
use crate::world::{InFlightProposalFate, World};

/// Returns a world whose session has been online for 100 s. One CoA change then sets its timeout to
/// `timeout_s`, and a second sets an expiry date 50 s ahead.
fn expiring(timeout_s: u32) -> World {
    let mut world = online();
    world.run_for(seconds(100));
    let (tunnel, session) = world.sessions()[0];
    let timeout = Grant { session_timeout_s: Some(timeout_s), ..Grant::default() };
    let date = Grant { expires_unix_s: Some(world.lns.shared.wall_time().unix_s + 50), ..Grant::default() };
    for grant in [timeout, date] {
        let change = SessionSettingsChange { grant, ..SessionSettingsChange::default() };
        world.at_session(tunnel, session, |core, now| core.change(now, &change));
    }
    world.run_for(seconds(1));
    world
}

fn is_over_after(world: &mut World, duration_s: u64) -> bool {
    world.run_for(seconds(duration_s));
    world.lacs[0].first().over
}

#[test]
fn session_expires_on_time_despite_a_restart_and_a_stalled_leader() {
    let mut world = expiring(0);
    world.stop_table_time();
    world.run_for(seconds(30));
    world.restart(InFlightProposalFate::Lost);
    assert!(!is_over_after(&mut world, 17));
    assert!(is_over_after(&mut world, 3));
}

#[test]
fn expiry_date_does_not_extend_a_shorter_session_timeout() {
    assert!(is_over_after(&mut expiring(120), 25));
}

#[test]
fn new_login_without_an_expiry_date_clears_the_previous_date() {
    let mut world = expiring(0);
    world.at_client(0, 1, |client, now| client.renegotiate(now));
    assert!(!is_over_after(&mut world, 100));
}
