//! Tests of which node owns each tunnel group, and of the counters that lock out former owners: a group's
//! epoch (changes of owner), a node's incarnation (process starts) and a tunnel's generation (actor
//! restarts).
//!
//! `Take` registers a starting process and claims groups for it. `Assign` is a failover, and `Move` is a
//! planned handover.

use std::assert_matches;

use holdfast_protocol::Group;

use super::*;
use crate::commands::{Assign, Move, Reclaim};
use crate::ids::{Epoch, Generation, NodeId};
use crate::table::{Effect, Refusal};
use crate::testing::{TableFixture, first_generation, take};

#[test]
fn take_command_increments_the_epoch_unless_it_is_a_duplicate() {
    let mut bench = TableFixture::new();
    assert!(bench.run(take([3], 1, 1)).is_accepted());
    assert_eq!(
        bench.table.ownership(Group::new(3)).epoch,
        Epoch::new(1),
        "the same incarnation has it already"
    );
    assert!(bench.run(take([3], 1, 2)).is_accepted());
    assert_eq!(
        (bench.table.ownership(Group::new(3)).epoch, bench.table.ownership(Group::new(4)).epoch),
        (Epoch::new(2), Epoch::new(1))
    );
    assert_eq!(
        bench.effects,
        [Effect::GroupTaken { group: Group::new(3), owner: NodeId::new(1), epoch: Epoch::new(2) }]
    );
    assert_eq!(bench.table.next_incarnation(NodeId::new(1)), 3);
}

#[test]
fn groups_are_spread_evenly_only_from_table_version_11() {
    for (version, expected) in [(10, [75, 111, 70]), (11, [86, 85, 85])] {
        let mut bench = TableFixture::new();
        bench.table.version = version;
        for (node, groups) in [(2, 0), (3, 0), (4, 256)] {
            assert!(bench.run(take((0..=255).take(groups), node, 1)).is_accepted());
        }
        let assign = Assign { from: 4, incarnation: 1, alive: vec![1, 2, 3], term: 0 };
        assert!(bench.run(assign).is_accepted());
        assert_eq!([1, 2, 3].map(|node| bench.table.groups_of(NodeId::new(node)).count()), expected);
    }
}

#[test]
fn take_command_from_a_superseded_process_is_refused() {
    let mut bench = TableFixture::new();
    assert!(bench.run(take([3], 1, 2)).is_accepted());
    let expected = Refusal::StaleIncarnation { node: NodeId::new(1), incarnation: 1, current: 2 };
    assert_eq!(refusal(bench.run(take([3], 1, 1))), expected);
    assert!(bench.run(take([3], 2, 1)).is_accepted(), "incarnations are per node");
}

#[test]
fn change_by_a_former_owner_is_refused() {
    let mut bench = TableFixture::with_tunnel(0x0301);
    let late = bench.next_change(0x0301);
    assert!(bench.run(take([3], 2, 1)).is_accepted());
    let expected = Refusal::Deposed {
        generation: Generation::new(first_generation(1)),
        current: Generation::new(first_generation(2)),
    };
    assert_matches!(refusal(bench.run(late.clone())), Refusal::NotOwner { .. });
    assert_eq!(refusal(bench.run_from(2, late)), expected);
    let next = bench.next_change(0x0301);
    assert!(bench.run_from(2, next).is_accepted(), "the new owner continues the revision");
}

#[test]
fn tunnel_change_from_before_an_actor_restart_is_refused() {
    let mut bench = TableFixture::with_tunnel(0x0301);
    let late = bench.next_change(0x0301);
    let reclaim = Reclaim { tunnel_id: 0x0301, generation: first_generation(1) + 1 };
    assert!(bench.run(reclaim).is_accepted());
    assert!(bench.run(reclaim).is_accepted(), "a repeat");
    assert_matches!(refusal(bench.run(late)), Refusal::Deposed { .. });
    assert_eq!(bench.next_change(0x0301).revision, 3, "the revision continues");
    let next = bench.next_change(0x0301);
    assert!(bench.run(next).is_accepted());
    let earlier = Reclaim { tunnel_id: 0x0301, generation: first_generation(1) };
    assert_matches!(refusal(bench.run(earlier)), Refusal::Deposed { .. });
    let foreign = Reclaim { tunnel_id: 0x0301, generation: first_generation(9) };
    assert_matches!(refusal(bench.run(foreign)), Refusal::Deposed { .. }, "an epoch that never existed");
}

/// Returns a table in which node 1 owns all groups, and nodes 2 and 3 have registered.
fn three_nodes() -> TableFixture {
    let mut bench = TableFixture::with_tunnel(0x0301);
    for node in [2, 3] {
        assert!(bench.run(take([], node, node * 10)).is_accepted());
    }
    bench
}

fn assign(from: u64, incarnation: u64, alive: &[u64]) -> Assign {
    Assign { term: 0, from, incarnation, alive: alive.to_vec() }
}

fn move_command(groups: impl IntoIterator<Item = u32>, to: u64) -> Move {
    Move { groups: groups.into_iter().collect(), to }
}

#[test]
fn dead_nodes_groups_are_spread_over_live_nodes() {
    let mut bench = three_nodes();
    let late = bench.next_change(0x0301);
    assert!(bench.run(assign(1, 1, &[1, 2, 3])).is_accepted());
    assert_eq!(bench.effects.len(), 256, "one effect per group");
    let shares = [1, 2, 3].map(|node| bench.table.groups_of(NodeId::new(node)).count());
    assert_eq!(shares[0], 0, "the dead node gets no groups, although listed");
    assert!(shares[1] > 100 && shares[2] > 100, "{shares:?}");
    for group in Group::all() {
        let group = bench.table.ownership(group);
        assert_eq!((group.epoch, group.incarnation), (Epoch::new(2), group.owner.get() * 10));
    }
    let owner = bench.table.ownership(Group::new(3)).owner.get();
    assert_matches!(refusal(bench.run_from(owner, late)), Refusal::Deposed { .. });
}

#[test]
fn duplicate_failover_command_changes_nothing() {
    let mut bench = three_nodes();
    assert!(bench.run(assign(1, 1, &[2, 3])).is_accepted());
    let digest = bench.table.clone();
    assert!(bench.run(assign(1, 1, &[2, 3])).is_accepted());
    assert_eq!(bench.effects, []);
    assert_eq!(bench.table.ownership(Group::new(7)), digest.ownership(Group::new(7)));
}

#[test]
fn assign_command_without_a_source_node_moves_only_unowned_groups() {
    let mut bench = three_nodes();
    assert!(bench.run(assign(0, 0, &[2, 3])).is_accepted());
    assert_eq!(bench.effects, [], "all have an owner");
    let mut fresh = TableFixture { table: crate::table::Table::new(), effects: Vec::new(), index: 0 };
    assert!(fresh.run(take([5], 1, 1)).is_accepted());
    assert!(fresh.run(assign(0, 0, &[1])).is_accepted());
    assert_eq!(fresh.table.groups_of(NodeId::new(1)).count(), 256);
    assert_eq!(
        (fresh.table.ownership(Group::new(5)).epoch, fresh.table.ownership(Group::new(6)).epoch),
        (Epoch::new(1), Epoch::new(1)),
        "groups already owned keep their epoch"
    );
}

#[test]
fn stale_failover_is_refused_after_the_node_has_restarted() {
    let mut bench = three_nodes();
    assert!(bench.run(take([3], 1, 2)).is_accepted());
    let expected = Refusal::StaleIncarnation { node: NodeId::new(1), incarnation: 1, current: 2 };
    assert_eq!(refusal(bench.run(assign(1, 1, &[2, 3]))), expected);
    assert_eq!(bench.table.groups_of(NodeId::new(1)).count(), 256);
}

#[test]
fn failover_skips_the_failed_node_and_unregistered_nodes() {
    let mut bench = three_nodes();
    for alive in [&[][..], &[1], &[9], &[0]] {
        assert_eq!(refusal(bench.run(assign(1, 1, alive))), Refusal::NobodyLives);
    }
    // Node 9 has never registered, like a witness (a member that only votes).
    assert!(bench.run(assign(1, 1, &[2, 9])).is_accepted());
    assert_eq!(bench.table.groups_of(NodeId::new(2)).count(), 256);
}

#[test]
fn move_transfers_groups_and_is_idempotent() {
    let mut bench = three_nodes();
    assert!(bench.run(move_command([3, 4], 2)).is_accepted());
    let taken = |group, epoch| Effect::GroupTaken { group, owner: NodeId::new(2), epoch };
    assert_eq!(bench.effects, [taken(Group::new(3), Epoch::new(2)), taken(Group::new(4), Epoch::new(2))]);
    assert_eq!(bench.table.ownership(Group::new(3)).incarnation, 20);
    assert!(bench.run(move_command([3, 4, 5], 2)).is_accepted());
    assert_eq!(
        bench.effects,
        [taken(Group::new(5), Epoch::new(2))],
        "groups already on the node are unchanged"
    );
    let next = bench.next_change(0x0301);
    assert!(bench.run_from(2, next).is_accepted(), "the tunnel goes on under its new owner");
    assert!(bench.run(move_command([], 3)).is_accepted());
}

#[test]
fn move_to_a_restarted_owner_increments_the_epoch() {
    let mut bench = three_nodes();
    assert!(bench.run(move_command([3], 2)).is_accepted());
    assert!(bench.run(take([], 2, 21)).is_accepted());
    assert_eq!(bench.table.ownership(Group::new(3)).epoch, Epoch::new(2), "the new process took nothing yet");
    assert!(bench.run(move_command([3], 2)).is_accepted());
    let group = bench.table.ownership(Group::new(3));
    assert_eq!((group.epoch, group.incarnation), (Epoch::new(3), 21));
}

#[test]
fn groups_move_to_registered_nodes_only() {
    let mut bench = three_nodes();
    assert_eq!(refusal(bench.run(move_command([3], 9))), Refusal::NotRegistered(NodeId::new(9)));
    assert_eq!(refusal(bench.run(move_command([3], 0))), Refusal::NotRegistered(NodeId::NONE));
    assert_matches!(refusal(bench.run(move_command([3, 256], 2))), Refusal::Malformed(_));
    let many = (0..300).map(|_| 1);
    assert_matches!(refusal(bench.run(move_command(many, 2))), Refusal::Malformed(_));
    assert_eq!(bench.table.groups_of(NodeId::new(1)).count(), 256, "no part of the command was applied");
}

#[test]
fn take_command_without_groups_registers_the_process() {
    let mut bench = TableFixture::new();
    assert_eq!(bench.table.incarnation(NodeId::new(2)), None);
    assert!(bench.run(take([], 2, 4)).is_accepted());
    assert_eq!(bench.table.incarnation(NodeId::new(2)), Some(4));
    assert_matches!(refusal(bench.run(take([], 2, 3))), Refusal::StaleIncarnation { .. });
    assert_matches!(refusal(bench.run(take([], 0, 1))), Refusal::Malformed(_));
}
