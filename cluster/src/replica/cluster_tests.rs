//! Tests of replication with three and five members in one process, over a faulty network.

use super::test_cluster::TestCluster;
use super::{MemberChange, Members, MembersError, TransferError};
use crate::commands::{ChangeTunnel, Move, Raise};
use crate::ids::NodeId;
use crate::records::TunnelNotes;
use crate::testing::{create, first_generation, take};

const FAULT_SEEDS: [u64; 4] = [1, 2, 3, 4];

fn voters(ids: &[u64]) -> Members {
    Members { voters: NodeId::each(ids.iter().copied()), ..Members::default() }
}

/// Resubmits a command until it is accepted, as a tunnel's owner does.
fn propose_until_accepted(
    net: &mut TestCluster,
    node: u64,
    token: u64,
    command: impl Into<crate::commands::Command>,
) {
    let command = command.into();
    for _ in 0..100 {
        net.node(node).propose(token, command.clone()).expect("room");
        for _ in 0..100 {
            net.run(1);
            if net.is_accepted(token) {
                return;
            }
        }
    }
    panic!("not accepted within 10 s: {command:?}");
}

/// Makes node `owner` the owner of all tunnel groups, and creates tunnels there. Enough tunnels trigger a
/// snapshot.
fn create_tunnels(net: &mut TestCluster, owner: u64, tunnels: std::ops::Range<u16>) {
    propose_until_accepted(net, owner, u64::from(tunnels.start), take(0..256, owner, 1));
    for id in tunnels {
        propose_until_accepted(net, owner, 0x1_0000 + u64::from(id), create(id));
    }
}

fn transfer_lead_from_1(net: &mut TestCluster, to: u64) {
    net.node(1).transfer_leadership(NodeId::new(to)).expect("a voter");
    net.run_until("the other leads", |net| net.leader() == Some(to));
}

/// Starts nodes 4 and 5, and proposes the joint change that makes them voters and removes another node.
fn replace_by_4_and_5(net: &mut TestCluster, leader: u64, removed: u64) {
    net.start(4, &[]);
    net.start(5, &[]);
    let [four, five] = [4, 5].map(|id| MemberChange::Voter(NodeId::new(id)));
    net.node(leader)
        .propose_members(&[four, five, MemberChange::Remove(NodeId::new(removed))])
        .expect("leads");
}

#[test]
fn lowest_id_is_elected_and_a_follower_gets_its_proposal_result() {
    let mut net = TestCluster::new(1, &[1, 2, 3]);
    let ms = net.run_until("a leader", |net| net.leader().is_some());
    assert_eq!(net.leader(), Some(1));
    assert!((250..=300).contains(&ms), "{ms} ms");
    propose_until_accepted(&mut net, 3, 5, take(0..256, 3, 1));
    net.run_until("the same table", TestCluster::has_converged);
}

#[test]
fn backlog_of_heartbeat_replies_causes_no_retransmission_storm() {
    let mut net = TestCluster::of_three(1);
    net.kill(3);
    create_tunnels(&mut net, 1, 1..4);
    net.node(1).report_unreachable(NodeId::new(3));
    net.hold_messages(3, 8_001);
    net.run(8_000);
    assert!(net.sent_to.remove(&3) > Some(200));
    net.start(3, &[1, 2, 3]);
    net.run(20);
    assert!(net.sent_to[&3] < 20, "{:?}", net.sent_to);
    net.run_until("the same table", TestCluster::has_converged);
}

#[test]
fn dead_leader_is_replaced_by_the_next_id_without_a_split_vote() {
    for seed in 0..20 {
        let mut net = TestCluster::of_three(seed);
        net.run(200 + seed * 7);
        net.kill(1);
        let ms = net.run_until("a leader", |net| net.leader().is_some());
        assert_eq!(net.leader(), Some(2));
        assert!((250..=310).contains(&ms), "{ms} ms with seed {seed}");
    }
}

#[test]
fn changes_lost_with_the_leader_are_resubmitted_in_order() {
    let mut net = TestCluster::of_three(1);
    create_tunnels(&mut net, 3, 1..2);
    net.kill(1);
    // Some changes are sent to the dead leader, and the last ones are still queued at the election.
    for revision in 2..=40 {
        let change = ChangeTunnel {
            tunnel_id: 1,
            generation: first_generation(1),
            revision,
            ..ChangeTunnel::default()
        };
        net.node(3).propose(100 + revision, change.into()).expect("room");
        net.run(10);
    }
    net.run_until("all are accepted", |net| (102..=140).all(|token| net.is_accepted(token)));
}

#[test]
fn follower_with_the_lowest_id_has_the_shortest_election_timeout() {
    for seed in 0..20 {
        let mut net = TestCluster::of_three(seed);
        transfer_lead_from_1(&mut net, 3);
        net.run(200 + seed * 7);
        net.kill(3);
        let ms = net.run_until("a leader", |net| net.leader().is_some());
        assert_eq!(net.leader(), Some(1));
        assert!((200..=260).contains(&ms), "{ms} ms with seed {seed}");
    }
}

#[test]
fn cluster_survives_leader_crash_and_old_leader_gets_a_snapshot() {
    for seed in FAULT_SEEDS {
        let mut net = TestCluster::of_three_with_faults(seed);
        net.kill(1);
        let leader = net.wait_for_leader();
        assert_ne!(leader, 1);
        create_tunnels(&mut net, leader, 0x0301..0x0341);
        net.start(1, &[1, 2, 3]);
        assert!(!net.node(1).is_caught_up());
        net.run_until("the whole table", |net| net.has_received_snapshot(1));
        net.lost = 0;
        net.run_until("the same table", TestCluster::has_converged);
        assert_eq!(net.node(1).table().tunnel_count(), 64);
        net.run(100);
        assert!(net.node(1).is_caught_up());
    }
}

#[test]
fn rows_reach_all_members_by_log_and_snapshot_before_and_after_a_finalization() {
    let mut net = TestCluster::new(1, &[1, 2, 3]);
    (1..=3).for_each(|node| net.node(node).set_version_ceiling(super::VersionCeiling::At(17)));
    net.run_until("version 17", |net| net.all_use_version(17));
    net.kill(3);
    create_tunnels(&mut net, 1, 2..3);
    let (mut tunnel, notes) =
        (create(1), TunnelNotes { nas: Some(Box::default()), ..TunnelNotes::default() });
    tunnel.row.as_mut().expect("a row").notes = notes.clone();
    net.node(1).propose(3, tunnel.into()).expect("room");
    create_tunnels(&mut net, 1, 0x0301..0x0341);
    net.start(3, &[1, 2, 3]);
    net.node(3).set_version_ceiling(super::VersionCeiling::At(17));
    net.run_until("the whole table", |net| net.has_received_snapshot(3));
    net.node(1).propose(4, Raise { version: 18 }.into()).expect("room");
    net.run_until("version 18", |net| net.all_use_version(18));
    for node in 1..=3 {
        let (_, tunnel) = net.node(node).table().tunnels().next().expect("a tunnel");
        assert_eq!(tunnel.row().notes, notes);
    }
}

#[test]
fn large_snapshot_is_sent_in_chunks() {
    for seed in FAULT_SEEDS {
        let mut net = TestCluster::of_three_with_faults(seed);
        net.kill(3);
        create_tunnels(&mut net, 2, 0x0301..0x0302);
        for id in 0x0400..0x0428 {
            let mut large = create(id);
            let row = large.row.as_mut().expect("row is set");
            row.unacknowledged[0].octets = vec![7; 300_000];
            propose_until_accepted(&mut net, 2, 0x1_0000 + u64::from(id), large);
        }
        net.largest = 0;
        net.start(3, &[1, 2, 3]);
        net.run(50);
        // A partition longer than the sender's timeout interrupts the transfer, which then restarts.
        net.cut.insert(3);
        net.run(2_500);
        assert!(!net.has_received_snapshot(3));
        net.cut.clear();
        net.run_until("the whole table", |net| net.has_received_snapshot(3));
        net.run_until("the same table", TestCluster::has_converged);
        assert!(net.largest <= crate::limits::PEER_MESSAGE_OCTETS_MAX, "{} octets", net.largest);
    }
}

#[test]
fn restarted_follower_resumes_from_its_log() {
    for seed in FAULT_SEEDS {
        let mut net = TestCluster::of_three_with_faults(seed);
        create_tunnels(&mut net, 2, 0x0301..0x0305);
        for id in 0x0305..0x0310 {
            net.kill(3);
            propose_until_accepted(&mut net, 2, 0x1_0000 + u64::from(id), create(id));
            net.start(3, &[1, 2, 3]);
            net.run(100);
        }
        net.lost = 0;
        net.run_until("the same table", TestCluster::has_converged);
    }
}

#[test]
fn accepted_changes_survive_a_crash_of_all_members() {
    let mut net = TestCluster::of_three(7);
    create_tunnels(&mut net, 2, 0x0301..0x0310);
    for id in 1..=3 {
        net.kill(id);
    }
    for id in 1..=3 {
        net.start(id, &[1, 2, 3]);
    }
    net.wait_for_leader();
    net.run_until("the same table", TestCluster::has_converged);
    assert_eq!(net.node(3).table().tunnel_count(), 15);
}

#[test]
fn proposal_to_a_dead_leader_times_out_and_the_next_succeeds() {
    let mut net = TestCluster::of_three(1);
    net.kill(1);
    net.node(2).propose(5, take(0..256, 2, 1).into()).expect("room");
    net.wait_for_leader();
    assert!(!net.is_accepted(5), "the proposal to the dead leader was lost");
    propose_until_accepted(&mut net, 2, 6, take(0..256, 2, 1));
    net.run_until("the event is reported", |net| net.is_unanswered(5));
}

#[test]
fn late_result_is_still_delivered() {
    let mut net = TestCluster::of_three(1);
    // The round trip takes longer than the batch timeout.
    net.cut.extend([2, 3]);
    net.node(1).propose(5, take(0..256, 1, 1).into()).expect("room");
    net.run(150);
    net.cut.clear();
    net.run_until("the verdict", |net| net.is_accepted(5));
}

#[test]
fn learner_catches_up_and_is_promoted() {
    for seed in FAULT_SEEDS {
        let mut net = TestCluster::of_three_with_faults(seed);
        create_tunnels(&mut net, 2, 0x0301..0x0341);
        // Node 4 starts with an empty log and no configured members.
        net.start(4, &[]);
        assert_eq!(net.node(4).members(), Members::default());
        let leader = net.wait_for_leader_among(&[1, 2, 3]);
        net.node(leader).propose_members(&[MemberChange::Learner(NodeId::new(4))]).expect("leads");
        net.run_until("the learner's table", |net| net.has_received_snapshot(4));
        net.lost = 0;
        let learning = Members { learners: vec![NodeId::new(4)], ..voters(&[1, 2, 3]) };
        net.run_until("a learner", |net| net.all_have_members(&learning) && net.has_converged());
        net.run_until("caught up", |net| net.is_caught_up(4));
        let leader = net.wait_for_leader();
        let progress = net.node(leader).progress();
        assert_eq!(
            progress.iter().map(|member| member.id).collect::<Vec<_>>(),
            NodeId::each::<Vec<_>>([1, 2, 3, 4])
        );
        assert_eq!(
            net.node(leader).transfer_leadership(NodeId::new(4)),
            Err(TransferError::NoVoter(NodeId::new(4)))
        );
        net.node(leader).propose_members(&[MemberChange::Voter(NodeId::new(4))]).expect("leads");
        net.run_until("a voter", |net| net.all_have_members(&voters(&[1, 2, 3, 4])));
    }
}

#[test]
fn cluster_grows_from_three_to_five_and_shrinks_again() {
    use MemberChange::{Remove, Voter};
    for seed in FAULT_SEEDS {
        let mut net = TestCluster::of_three_with_faults(seed);
        create_tunnels(&mut net, 2, 0x0301..0x0310);
        net.start(4, &[]);
        net.start(5, &[]);
        let leader = net.wait_for_leader_among(&[1, 2, 3]);
        net.node(leader).propose_members(&[Voter(NodeId::new(4)), Voter(NodeId::new(5))]).expect("leads");
        net.run_until("five voters", |net| net.all_have_members(&voters(&[1, 2, 3, 4, 5])));
        // Five voters tolerate two failures.
        net.cut.extend([1, 2]);
        let leader = net.wait_for_leader();
        assert!(leader > 2);
        propose_until_accepted(&mut net, 4, 77, take([9], 4, 1));
        net.cut.clear();
        let leader = net.wait_for_leader();
        let others: Vec<_> = (1..=5).filter(|id| *id != leader).collect();
        let refused = net.node(leader).propose_members(&[Remove(NodeId::new(leader))]);
        assert_eq!(refused, Err(MembersError::LeaderLeaves));
        let refused = net.node(others[0]).propose_members(&[Remove(NodeId::new(others[1]))]);
        assert_eq!(refused, Err(MembersError::NotLeader { leader: Some(NodeId::new(leader)) }));
        net.node(leader)
            .propose_members(&[Remove(NodeId::new(others[0])), Remove(NodeId::new(others[1]))])
            .expect("leads");
        let mut left = vec![leader, others[2], others[3]];
        left.sort_unstable();
        net.run_until("three voters", |net| net.has_members(leader, &voters(&left)));
        net.run(1_000);
        net.kill(others[0]);
        net.kill(others[1]);
        net.lost = 0;
        assert_eq!(net.wait_for_leader(), leader, "removed nodes cause no election");
        net.run_until("the same table", |net| net.all_have_members(&voters(&left)) && net.has_converged());
    }
}

#[test]
fn joint_membership_change_is_atomic_across_a_leader_crash() {
    for seed in 0..40 {
        let mut net = TestCluster::new(seed, &[1, 2, 3]);
        net.delay_ms = 20;
        net.wait_for_leader();
        replace_by_4_and_5(&mut net, 1, 2);
        // Each seed kills the leader at a different point of the change.
        net.run(seed % 20);
        net.kill(1);
        net.run(2_000);
        net.start(1, &[1, 2, 3]);
        let (old, new) = (voters(&[1, 2, 3]), voters(&[1, 3, 4, 5]));
        net.run_until("all or nothing", |net| {
            net.has_members(3, &old) && net.has_members(1, &old)
                || net.has_members(3, &new) && net.has_members(1, &new)
        });
    }
}

#[test]
fn a_leader_that_is_being_removed_steps_down() {
    for seed in 0..40 {
        let mut net = TestCluster::new(seed, &[1, 2, 3]);
        net.delay_ms = 20;
        net.wait_for_leader();
        transfer_lead_from_1(&mut net, 2);
        // A new leader can change the membership only after its term's first entry is committed.
        net.run(100);
        replace_by_4_and_5(&mut net, 2, 1);
        // This can make node 1 the leader while it is being removed.
        let _ = net.node(2).transfer_leadership(NodeId::new(1));
        net.run(3_000);
        propose_until_accepted(&mut net, 3, 7, take([9], 3, 1));
        net.run_until("one or the other", |net| {
            net.has_members(3, &voters(&[1, 2, 3])) || net.has_members(3, &voters(&[2, 3, 4, 5]))
        });
    }
}

#[test]
fn leadership_transfer_loses_no_proposal() {
    for seed in FAULT_SEEDS {
        let mut net = TestCluster::of_three(seed);
        create_tunnels(&mut net, 1, 0x0301..0x0305);
        net.node(1).transfer_leadership(NodeId::new(3)).expect("a voter");
        net.node(1).propose(9, create(0x0306).into()).expect("room");
        let ms = net.run_until("the other leads", |net| net.leader() == Some(3));
        assert!(ms < 20, "{ms} ms");
        net.run_until("the verdict", |net| net.is_accepted(9));
        assert_eq!(
            net.node(1).transfer_leadership(NodeId::new(2)),
            Err(TransferError::NotLeader { leader: Some(NodeId::new(3)) })
        );
    }
}

#[test]
fn failed_leadership_transfer_loses_no_proposal_of_a_follower() {
    let mut net = TestCluster::of_three(1);
    create_tunnels(&mut net, 2, 0x0301..0x0302);
    net.kill(3);
    net.node(1).transfer_leadership(NodeId::new(3)).expect("a voter");
    net.node(2).propose(9, create(0x0306).into()).expect("room");
    net.run_until("the verdict", |net| net.is_accepted(9));
    assert_eq!((net.leader(), net.node(1).messages_dropped()), (Some(1), 0));
}

#[test]
fn witness_can_lead_and_transfers_leadership() {
    // For Raft, a witness is an ordinary voter. It just never owns groups.
    let mut net = TestCluster::of_three(1);
    create_tunnels(&mut net, 2, 0x0301..0x0305);
    propose_until_accepted(&mut net, 3, 8, take([], 3, 1));
    transfer_lead_from_1(&mut net, 3);
    propose_until_accepted(&mut net, 2, 9, create(0x0306));
    let requested = net.node(3).pass_leadership_at_once(&NodeId::each([1, 3]));
    assert_eq!(requested, Some(NodeId::new(2)));
    net.run_until("a node leads", |net| net.leader() == Some(2));
}

#[test]
fn witness_does_not_transfer_leadership_to_a_lagging_node() {
    let mut net = TestCluster::of_three(1);
    transfer_lead_from_1(&mut net, 3);
    net.kill(1);
    net.run(1_000);
    assert!(!net.node(3).has_caught_up(NodeId::new(1)), "the node is absent");
    assert!(net.node(3).has_caught_up(NodeId::new(2)));
    assert_eq!(net.node(3).pass_leadership_at_once(&NodeId::each([2, 3])), None);
    assert_eq!(net.node(3).pass_leadership_at_once(&NodeId::each([3])), Some(NodeId::new(2)));
}

#[test]
fn malformed_messages_are_dropped_and_not_fatal() {
    let mut net = TestCluster::of_three(1);
    net.node(1).receive(b"\xff\xff\xff").expect("not fatal");
    net.node(1).receive(b"").expect("not fatal");
    assert_eq!(net.node(1).messages_dropped(), 2);
    propose_until_accepted(&mut net, 1, 5, take([], 1, 1));
}

#[test]
fn loss_of_acknowledged_entries_is_detected() {
    let mut net = TestCluster::of_three(1);
    create_tunnels(&mut net, 1, 0x0301..0x0305);
    net.run_until("the same table", TestCluster::has_converged);
    net.kill(3);
    net.lose_disk(3);
    net.start(3, &[1, 2, 3]);
    let error = net.run_until_fatal_error(3);
    assert!(error.contains("disk was lost"), "{error}");
}

#[test]
fn stored_membership_overrides_the_configuration() {
    let mut net = TestCluster::new(1, &[1]);
    net.run(20);
    net.kill(1);
    net.start(1, &[1, 2, 3]);
    assert_eq!(net.node(1).members(), voters(&[1]), "the log takes precedence");
    net.node(1)
        .propose_members(&[MemberChange::Learner(NodeId::new(2))])
        .expect("a single node elects itself");
}

#[test]
fn table_version_is_raised_when_all_members_support_it() {
    let newest = crate::limits::COMMAND_VERSION;
    let mut net = TestCluster::new(1, &[1, 2, 3]);
    net.kill(3);
    net.wait_for_leader();
    net.run(3_000);
    assert_eq!(net.node(1).table().version(), 1, "one member never reported");
    net.start(3, &[1, 2, 3]);
    net.run_until("the newest version", |net| net.all_use_version(newest));
    net.run_until("the same table", TestCluster::has_converged);
}

#[test]
fn a_move_does_not_outlast_a_partition_but_other_commands_do() {
    let mut net = TestCluster::new(1, &[1, 2, 3]);
    let leader = net.wait_for_leader();
    let follower = leader % 3 + 1;
    propose_until_accepted(&mut net, leader, 1, take([], leader, 1));
    net.cut.insert(follower);
    net.run(1_000);
    net.node(follower).propose(2, Move { groups: vec![0], to: leader }.into()).expect("room");
    net.node(follower).propose(3, take([], follower, 1).into()).expect("room");
    net.run(2_000);
    assert!(net.is_unanswered(2));
    net.cut.clear();
    net.run_until("the other command is accepted", |net| net.is_accepted(3));
    assert!(!net.is_accepted(2));
}
