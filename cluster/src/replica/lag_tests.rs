//! Tests of members that lag behind the committed log.

use super::MemberChange;
use super::test_cluster::TestCluster;
use crate::ids::NodeId;
use crate::limits::UNAPPLIED_MAX;
use crate::testing::{by_node, take};

#[test]
fn apply_backlog_stays_bounded_and_causes_no_election() {
    for (overloaded, proposer) in [(&[1][..], 2), (&[2, 3], 1)] {
        let mut net = TestCluster::new(1, &[1, 2, 3]);
        assert_eq!(net.wait_for_leader(), 1);
        let term = net.node(1).leadership().term;
        net.overloaded.extend(overloaded);
        for token in 1..=600 {
            net.node(proposer).propose(token, take([0], proposer, token).into()).expect("room");
            net.run(5);
        }
        assert_eq!((net.leader(), net.node(1).leadership().term), (Some(1), term), "{overloaded:?}");
        let backlog = net.node(overloaded[0]).unapplied.len();
        assert!((UNAPPLIED_MAX..UNAPPLIED_MAX + 4).contains(&backlog), "{backlog}");

        net.overloaded.clear();
        net.run_until("no proposal is lost", |net| (1..=600).all(|token| net.is_accepted(token)));
        net.run_until("the same table", TestCluster::has_converged);
    }
}

#[test]
fn member_with_an_apply_backlog_still_votes() {
    let mut net = TestCluster::of_three(1);
    net.overloaded.insert(3);
    for token in 1..=600 {
        net.node(1).propose(token, take([0], 1, token).into()).expect("room");
        net.run(5);
    }
    net.kill(1);
    assert_eq!(net.wait_for_leader(), 2);
    net.overloaded.clear();
    net.run_until("the same table", TestCluster::has_converged);
}

#[test]
fn read_sees_every_earlier_commit_despite_loss_and_reordering() {
    let mut net = TestCluster::of_three(7);
    (net.lost, net.delay_ms) = (10, 80);
    let (mut reads, mut stale) = (Vec::new(), 0);
    for ms in 1..=4_000 {
        if ms <= 2_000 {
            net.node(1).propose(ms, take([0], 1, ms).into()).expect("room");
            let committed = net.node(1).commit_index();
            stale += u32::from(net.node(3).table().applied() < committed);
            reads.push((net.node(3).begin_read(), committed));
        }
        net.run(1);
        reads.retain_mut(|(read, committed)| {
            let is_done = net.node(3).poll_read(read);
            assert!(!is_done || net.node(3).table().applied() >= *committed);
            !is_done
        });
    }
    assert!(stale > 100 && reads.is_empty(), "{stale} reads had to wait, and {} still do", reads.len());
}

#[test]
fn read_waits_for_a_quorum_and_for_the_outputs() {
    let mut net = TestCluster::new(1, &[1, 2, 3]);
    net.run(500);
    net.cut.insert(1);
    let mut read = net.node(1).begin_read();
    net.run(1_000);
    assert!(!net.node(1).poll_read(&mut read), "a deposed leader must not trust its own commit index");
    net.node(2).propose(1, take([0], 2, 1).into()).expect("room");
    net.run(10);
    net.overloaded.insert(1);
    net.cut.clear();
    net.run(500);
    while net.node(1).apply_next().expect("applies") {}
    assert!(!net.node(1).poll_read(&mut read));
    while net.node(1).poll_output().is_some() {}
    assert!(net.node(1).poll_read(&mut read));
}

#[test]
fn concurrent_reads_share_a_request() {
    let mut net = TestCluster::new(1, &[1, 2, 3]);
    net.run(500);
    net.sent_to.clear();
    let mut reads: Vec<_> = (0..100).map(|_| net.node(3).begin_read()).collect();
    net.run(10);
    assert!(reads.iter_mut().all(|read| net.node(3).poll_read(read)));
    assert!(net.sent_to[&1] < 10, "{:?}", net.sent_to);
}

/// Removes node 4 of four. As soon as `is_done`, node 4 is switched off and the leader fails. Returns the next leader.
fn leader_after_removal(is_done: fn(&mut TestCluster) -> bool) -> Option<u64> {
    let mut net = TestCluster::new(1, &[1, 2, 3, 4]);
    net.run(500);
    net.node(1).propose_members(&[MemberChange::Remove(NodeId::new(4))]).expect("proposed");
    let done = (0..1_000).any(|_| {
        net.run(1);
        net.node(1).members().voters.len() == 3 && is_done(&mut net)
    });
    assert!(done);
    net.cut.extend([1, 4]);
    net.run(3_000);
    net.leader()
}

#[test]
fn removed_voter_is_needed_until_the_others_have_applied_its_removal() {
    assert_eq!(leader_after_removal(|_| true), None);
    let leader = leader_after_removal(|net| {
        let applied = by_node([1, 2, 3].map(|id| (id, net.node(id).table().applied())));
        net.node(1).voters_unaware_of_membership(&applied, |_| true).is_empty()
    });
    assert_eq!(leader, Some(2));
}

#[test]
fn membership_change_waits_for_dead_voters_only_if_the_quorum_needs_them() {
    let mut net = TestCluster::new(1, &[1, 2, 3, 4]);
    net.run(500);
    net.node(1).propose_members(&[MemberChange::Remove(NodeId::new(4))]).expect("proposed");
    let new = net.node(1).last_index() + 1;
    net.run(100);
    let mut unaware = |second, is_alive| {
        let applied = by_node([(1, new), (2, second), (3, new - 1), (4, new)]);
        net.node(1).voters_unaware_of_membership(&applied, |_| is_alive).len()
    };
    assert_eq!([unaware(new, true), unaware(new, false), unaware(new - 1, false)], [1, 0, 2]);
}
