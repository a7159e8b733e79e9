//! Tests of failover and leadership transfer when a member's disk is full.

use super::*;

/// Runs a probe round every 20 ms with node 1 as leader, while node `full` reports a full disk. Returns the
/// reassignments as (old owner, candidates).
fn run_rounds_with_full_disk(liveness: &mut Liveness, from: u64, to: u64, full: u64) -> Vec<(u64, Vec<u64>)> {
    let mut due = Vec::new();
    for time in (from..to).step_by(20) {
        let status = |node| Standing { full: node == full, ..status_with_leader(1) };
        run_round_with(liveness, time, [2, 3].map(status));
        due.extend(due_moves(liveness, time));
    }
    due
}

#[test]
fn groups_move_from_full_disks_to_nodes_with_space() {
    let mut liveness = one_of_three(1);
    assert_eq!(run_rounds_with_full_disk(&mut liveness, 0, 1_000, 0), []);
    assert_eq!(run_rounds_with_full_disk(&mut liveness, 1_000, 1_500, 3), [(3, vec![1, 2])]);
    assert_eq!(liveness.full(), NodeId::each([3]));
    let mut liveness = one_of_three(1);
    run_rounds_with_full_disk(&mut liveness, 0, 1_000, 0);
    liveness.set_full(true);
    assert_eq!(run_rounds_with_full_disk(&mut liveness, 1_000, 1_500, 3), [(1, vec![2]), (3, vec![2])]);
}

#[test]
fn leader_with_full_disk_steps_down_after_its_groups_moved() {
    let mut liveness = one_of_three(1);
    run_rounds_with_full_disk(&mut liveness, 0, 1_000, 2);
    let pass = |liveness: &mut Liveness, now: u64, groups: &[Ownership]| {
        liveness.pass_lead_to(at(now), groups, &[NodeId::new(2), NodeId::new(3)])
    };
    assert_eq!(pass(&mut liveness, 1_000, &groups()), None, "own disk has space");
    liveness.set_full(true);
    assert_eq!(pass(&mut liveness, 1_000, &groups()), None, "groups first");
    let moved = &groups()[1..];
    assert_eq!(pass(&mut liveness, 1_100, moved), Some(NodeId::new(3)), "node 2 is full as well");
    assert_eq!(pass(&mut liveness, 1_120, moved), None, "pending");
    run_rounds_with_full_disk(&mut liveness, 1_000, 3_000, 2);
    assert_eq!(pass(&mut liveness, 3_000, &groups()), Some(NodeId::new(3)), "no node took the groups");
}
