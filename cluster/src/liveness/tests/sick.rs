//! Tests of how the leader handles members whose threads stall or hang.

use std::collections::BTreeSet;

use super::*;
use crate::Timers;
use crate::datagrams::ReportedHealth;
use crate::liveness::Health::{self, Hung, Stalling, Unsteady, Well};

/// Runs node 1 as leader for one second. In the second half, nodes 1 to 3 report the given health. Returns
/// the detector and the reassignments as (old owner, candidates).
fn run_leader_with_health(health: [Health; 3]) -> (Liveness, Vec<(u64, Vec<u64>)>) {
    let mut liveness = one_of_three(1);
    let mut due = Vec::new();
    for time in (0..1_000).step_by(20) {
        let health = if time < 500 { [Well; 3] } else { health };
        liveness.set_health(health[0]);
        let status = |health: Health| Standing {
            health: ReportedHealth::from(health).into(),
            ..status_with_leader(1)
        };
        run_round_with(&mut liveness, time, [health[1], health[2]].map(status));
        due.extend(due_moves(&mut liveness, time));
    }
    (liveness, due)
}

#[test]
fn groups_move_only_to_a_healthier_node() {
    let moves = |health| run_leader_with_health(health).1;
    assert_eq!(moves([Well, Well, Stalling]), [(3, vec![1, 2])]);
    assert_eq!(moves([Stalling, Well, Stalling]), [(1, vec![2]), (3, vec![2])]);
    assert_eq!(moves([Stalling, Stalling, Hung]), [(3, vec![1, 2])]);
    assert_eq!(moves([Well, Well, Unsteady]), []);
    assert_eq!(moves([Unsteady, Stalling, Unsteady]), []);
    assert_eq!(moves([Stalling; 3]), []);
    assert_eq!(moves([Hung; 3]), []);
}

#[test]
fn unhealthy_leader_transfers_leadership_only_to_a_healthy_node() {
    let voters = NodeId::each::<Vec<_>>([2, 3]);
    let next = |health| run_leader_with_health(health).0.pass_lead_to(at(1_000), &groups()[1..], &voters);
    assert_eq!(next([Stalling, Unsteady, Well]), Some(NodeId::new(3)));
    assert_eq!(next([Stalling, Unsteady, Stalling]), None);
    assert_eq!(next([Unsteady, Well, Well]), None);
}

#[test]
fn stalling_node_asks_for_a_longer_timeout_only_if_no_healthy_quorum_exists() {
    let needed = |health| run_leader_with_health(health).0.needed_timeout(at(1_000));
    assert_eq!(needed([Stalling, Well, Well]), Timers::TIMEOUT_MIN);
    assert_eq!(needed([Stalling, Unsteady, Well]), Timers::TIMEOUT_MAX);
}

#[test]
fn timeout_rises_at_once_but_falls_only_after_old_leases_expire() {
    let mut liveness = one_of_three(1);
    let mut steps = Vec::new();
    for time in (0..40_000).step_by(20) {
        let configured = if time < 1_000 { 900 } else { 300 };
        liveness.set_shortest_timeout(Duration::from_millis(configured));
        run_probe_rounds(&mut liveness, time, time + 20, &[2, 3], 1);
        if let Some(next) = liveness.next_timers(at(time)) {
            liveness.set_timers(at(time), next);
            steps.push((time, next.timeout().as_millis(), next.lease().as_millis()));
        }
    }
    let expected = [(0, 900, 200), (20, 900, 600), (30_980, 900, 200), (31_640, 300, 200)];
    assert_eq!(steps, expected);
}

#[test]
fn recovered_leader_has_no_lease_while_its_reassignment_is_pending() {
    let (mut liveness, due) = run_leader_with_health([Stalling, Well, Well]);
    assert_eq!(due, [(1, vec![2, 3])]);
    liveness.set_health(Well);
    assert_eq!(liveness.reassign(at(1_000), &groups(), &BTreeSet::new()), []);
    assert_eq!(liveness.fresh_until(), Some(Duration::ZERO));
    liveness.handle_result(NodeId::new(1), 10);
    assert!(liveness.fresh_until() > Some(at(1_000)));
}

#[test]
fn only_a_started_member_with_a_leader_is_a_failover_candidate() {
    let is_candidate = |leader, incarnation| {
        let probe = Probe {
            standing: Some(Standing { incarnation, ..status_with_leader(leader) }),
            ..Probe::default()
        };
        let body = Some(Body::Probe(probe));
        crate::liveness::Report::of_probe(&Datagram { body }.encode_to_vec()).is_some()
    };
    assert!(is_candidate(2, 5) && !is_candidate(0, 5) && !is_candidate(2, 0));
}
