//! Tests of how long a partitioned node may forward, and of the horizon (the index applied by all forwarding
//! nodes).

use super::super::isolation::wait;
use super::*;
use crate::ids::NodeId;

const LIMIT: Duration = Duration::from_secs(60);

fn with_isolation_limit(leader: u64) -> Liveness {
    let mut liveness = one_of_three(leader);
    liveness.set_isolation_limit(LIMIT);
    liveness
}

fn ack_at(sequence: u64, leader: u64, lease_ms: u32, applied: u64, horizon: u64) -> Body {
    ack_with_status(sequence, Standing { applied, horizon, ..status_with_leader(leader) }, lease_ms)
}

fn view_with_applied(index: u64, leader: u64) -> View {
    View { applied: index, ..view(leader) }
}

#[test]
fn isolated_follower_forwards_for_a_limited_time_after_last_sync() {
    // Each case has the sender, lease and applied index of the acknowledgement for the probe sent at 0 ms,
    // the index that this node then applies, and whether it may forward.
    for (from, lease_ms, leader_has, applied_here, forwards) in [
        (2, 200, 10, 10, true),
        (2, 200, 12, 12, true),
        (2, 200, 12, 11, false),
        (2, 0, 10, 10, false),
        (3, 200, 10, 10, false),
    ] {
        let mut liveness = with_isolation_limit(2);
        assert_eq!(liveness.forward_until(), Some(Duration::ZERO), "not yet");
        liveness.handle_timeout(at(0));
        deliver_message(&mut liveness, at(30), from, ack_at(1, 2, lease_ms, leader_has, 0));
        liveness.set_view(at(40), view_with_applied(applied_here, 2));
        let expected = if forwards { at(0) + LIMIT } else { Duration::ZERO };
        let case = (from, lease_ms, leader_has, applied_here);
        assert_eq!(liveness.forward_until(), Some(expected), "{case:?}");
        // Losing the leader does not shorten the deadline.
        liveness.set_view(at(50), View { term: 4, ..view_with_applied(applied_here, 0) });
        assert_eq!(liveness.forward_until(), Some(expected), "{case:?}");
    }
}

#[test]
fn follower_that_always_lags_one_entry_is_still_in_sync() {
    let mut liveness = with_isolation_limit(2);
    for (round, time) in (0..5_u64).zip((0..).step_by(20)) {
        liveness.set_view(at(time), view_with_applied(10 + round, 2));
        liveness.handle_timeout(at(time));
        deliver_message(&mut liveness, at(time), 2, ack_at(round + 1, 2, 200, 11 + round, 0));
    }
    assert_eq!(liveness.forward_until(), Some(at(60) + LIMIT));
}

#[test]
fn isolated_leader_forwards_for_a_limited_time_after_last_quorum_ack() {
    let mut liveness = with_isolation_limit(1);
    run_probe_rounds(&mut liveness, 0, 100, &[2], 1);
    liveness.handle_timeout(at(100));
    assert_eq!(liveness.forward_until(), Some(at(80) + LIMIT));
    for time in (120..1_000).step_by(20) {
        liveness.handle_timeout(at(time));
    }
    assert_eq!(liveness.forward_until(), Some(at(80) + LIMIT), "alone");
}

#[test]
fn standalone_node_has_no_isolation_limit() {
    let liveness = Liveness::new(NodeId::new(1), BOOT, Members::voting(NodeId::each::<Vec<_>>(1..=1)), T0);
    assert_eq!((liveness.forward_until(), liveness.horizon()), (None, u64::MAX));
}

#[test]
fn cluster_wide_applied_index_follows_the_slowest_member() {
    let mut liveness = with_isolation_limit(2);
    liveness.handle_timeout(at(0));
    deliver_message(&mut liveness, at(1), 2, ack_at(1, 2, 0, 9, 0));
    liveness.handle_timeout(at(20));
    assert_eq!(liveness.horizon(), 0, "node 3 never reported");
    deliver_message(&mut liveness, at(21), 3, ack_at(2, 2, 0, 7, 0));
    liveness.handle_timeout(at(40));
    assert_eq!(liveness.horizon(), 7);
    deliver_message(&mut liveness, at(41), 3, ack_at(3, 2, 0, 4, 0));
    liveness.handle_timeout(at(60));
    assert_eq!(liveness.horizon(), 7, "a restart does not lower the horizon");
    deliver_message(&mut liveness, at(61), 2, ack_at(4, 2, 0, 9, 8));
    assert_eq!(liveness.horizon(), 8, "a member reports a higher horizon");
    let sent = |body: &Body| match body {
        Body::Probe(probe) => probe.standing.map(|status| status.horizon),
        Body::Ack(_) => None,
    };
    drain(&mut liveness);
    liveness.handle_timeout(at(80));
    let reported: Vec<_> = sent_messages(&drain(&mut liveness)).iter().map(|(_, body)| sent(body)).collect();
    assert_eq!(reported, [Some(8), Some(8)]);
}

/// Runs a probe round every 20 ms until `second`. Node 2 acknowledges each probe with applied index 10.
fn run_rounds_until(liveness: &mut Liveness, second: u64, leader: u64) {
    let end = T0 + Duration::from_secs(second);
    while liveness.poll_timeout() < end {
        let now = liveness.poll_timeout();
        liveness.handle_timeout(now);
        let sequence = liveness.next_sequence - 1;
        deliver_message(liveness, now, 2, ack_at(sequence, leader, 200, 10, 0));
        drain(liveness);
    }
}

#[test]
fn only_the_leader_stops_waiting_for_isolated_members_to_apply_entries() {
    for (leader, horizon) in [(1, 10), (2, 5)] {
        let mut liveness = with_isolation_limit(leader);
        liveness.handle_timeout(at(0));
        deliver_message(&mut liveness, at(0), 3, ack_at(1, leader, 0, 5, 0));
        run_rounds_until(&mut liveness, wait(LIMIT).as_secs(), leader);
        assert_eq!(liveness.horizon(), 5, "it may still forward");
        run_rounds_until(&mut liveness, wait(LIMIT).as_secs() + 3, leader);
        assert_eq!(liveness.horizon(), horizon, "led by {leader}");
    }
}

#[test]
fn removed_member_holds_back_the_applied_index_while_it_may_forward() {
    let mut liveness = with_isolation_limit(2);
    liveness.handle_timeout(at(0));
    deliver_message(&mut liveness, at(0), 3, ack_at(1, 2, 0, 5, 0));
    liveness.set_members(at(10), Members::voting(NodeId::each::<Vec<_>>(1..=2)));
    run_rounds_until(&mut liveness, wait(LIMIT).as_secs(), 2);
    assert_eq!(liveness.horizon(), 5);
    run_rounds_until(&mut liveness, wait(LIMIT).as_secs() + 3, 2);
    assert_eq!(liveness.horizon(), 10);
}
