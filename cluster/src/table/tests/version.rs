//! Tests of the table version and of the features that depend on it.

use std::assert_matches;

use super::*;
use crate::commands::{Command, Raise, Reclaim, RemoveTunnel};
use crate::failure_timeout_and_lease::Timers;
use crate::ids::NodeId;
use crate::limits::{COMMAND_VERSION, SHARED_NETWORKS_MAX};
use crate::testing::create;

#[test]
fn table_version_never_decreases() {
    let mut bench = TableFixture::empty_at(1);
    assert_eq!(bench.table.version(), 1);
    for version in [COMMAND_VERSION, 1, 0] {
        assert!(bench.run(Raise { version }).is_accepted());
        assert_eq!(bench.table.version(), COMMAND_VERSION);
    }
    let unknown = Raise { version: COMMAND_VERSION + 1 };
    assert_matches!(refusal(bench.run(unknown)), Refusal::Malformed(_));
}

#[test]
fn only_the_owner_may_change_a_tunnel_from_table_version_3() {
    let mut bench = TableFixture::at_version(1, 0x0301);
    let known = Raise { version: 2 };
    assert!(bench.run(known).is_accepted());
    let foreign = bench.next_change(0x0301);
    assert!(bench.run_from(2, foreign).is_accepted(), "same result as on older nodes");

    let known = Raise { version: 3 };
    assert!(bench.run(known).is_accepted());
    let next = bench.next_change(0x0301);
    let not_owner = Refusal::NotOwner { origin: 2, owner: NodeId::new(1) };
    let reclaim = Reclaim { tunnel_id: 0x0301, generation: next.generation + 1 };
    let remove = RemoveTunnel { tunnel_id: 0x0301, generation: next.generation };
    assert_eq!(refusal(bench.run_from(2, next.clone())), not_owner);
    assert_eq!(refusal(bench.run_from(2, create(0x0302))), not_owner);
    assert_eq!(refusal(bench.run_from(2, reclaim)), not_owner);
    assert_eq!(refusal(bench.run_from(2, remove)), not_owner);
    assert!(bench.run(next.clone()).is_accepted());
    assert!(bench.run(next).is_accepted(), "and again by the same node");
    assert!(bench.run(create(0x0302)).is_accepted());
    assert!(bench.run(reclaim).is_accepted());
}

#[test]
fn table_version_survives_a_snapshot() {
    let mut bench = TableFixture::empty_at(1);
    assert!(bench.run(Raise { version: COMMAND_VERSION }).is_accepted());
    assert_eq!(through_snapshot(&bench.table).version(), COMMAND_VERSION);
}

#[test]
fn timer_changes_need_their_table_version_and_survive_a_snapshot() {
    let mut bench = TableFixture::empty_at(1);
    let longer = bench.table.timers().step_towards(Timers::TIMEOUT_MAX).expect("a step");
    assert!(bench.run(Raise { version: 9 }).is_accepted());
    assert!(!bench.run(longer).is_accepted(), "an older member would refuse it");
    assert!(bench.run(Raise { version: 10 }).is_accepted());
    assert!(bench.run(longer).is_accepted());
    assert!(!bench.run(longer).is_accepted(), "its revision is used");
    assert_eq!(through_snapshot(&bench.table).timers(), longer);
}

#[test]
fn shared_networks_are_validated_and_survive_a_snapshot() {
    let mut bench = TableFixture::empty_at(1);
    let net = |number: usize| (((number as u32) << 8).into(), 24);
    let add = |network| Command::change_shared_networks([network], []);
    for version in [12, 13] {
        assert!(bench.run(Raise { version }).is_accepted());
        assert_eq!(bench.run(add(net(1))).is_accepted(), version == 13);
    }
    for length in [0, 23, 32, 200] {
        assert!(!bench.run(add((net(1).0, length))).is_accepted(), "{length}");
    }
    let fill = Command::change_shared_networks((0..=SHARED_NETWORKS_MAX).map(net), [net(1)]);
    assert!(bench.run(fill).is_accepted());
    assert!(!bench.run(add(net(1))).is_accepted());
    assert_eq!(through_snapshot(&bench.table).shared_networks(), bench.table.shared_networks());
}
