//! Tests of recovering a cluster from one surviving node's log.

use std::assert_matches;
use std::time::Duration;

use prost::Message as _;
use raft::eraftpb::{ConfState, Entry, HardState};

use super::test_cluster::TestCluster;
use super::{
    Lineage, MemberChange, Members, NoTransport, Others, RecoverError, Repair, RepairError, Replica,
    ReplicaConfig, Survivor,
};
use crate::commands::CommandBatch;
use crate::ids::NodeId;
use crate::log::{DiskLog, DiskLogOptions, LogStore, SnapshotMeta};
use crate::records::MppeKeys;
use crate::testing::{TableFixture, address, create, open, take};

/// Writes a log with two entries of term 5, of which only the first is known to be committed.
fn write_survivor_log(dir: &std::path::Path, members: &[u64]) {
    let mut log = DiskLog::open_with(dir, small_segments()).expect("opens");
    let voters = ConfState { voters: members.to_vec(), ..ConfState::default() };
    log.bootstrap(1, &voters).expect("new");
    log.set_hard_state(&HardState { term: 5, vote: 2, commit: 1 }).expect("set");
    let commands = [take([3], 2, 1).into(), create(0x0301).into()];
    let entries: Vec<Entry> = (1..).zip(commands).map(|(index, command)| entry(index, command)).collect();
    log.append(&entries).expect("appended");
    log.sync().expect("synced");
}

fn entry(index: u64, command: crate::commands::Command) -> Entry {
    let batch = CommandBatch { version: 1, origin: 2, boot: 1, sequence: index, commands: vec![command] };
    Entry { index, term: 5, data: batch.encode_to_vec(), ..Entry::default() }
}

fn small_segments() -> DiskLogOptions {
    DiskLogOptions { segment_octets: 256 * 1024, ..DiskLogOptions::default() }
}

fn survivor(dir: &std::path::Path) -> Result<Survivor<DiskLog>, RecoverError> {
    Survivor::read(DiskLog::open_with(dir, small_segments())?, NodeId::new(1))
}

#[test]
fn recovered_node_commits_its_whole_log_and_becomes_leader() {
    let dir = tempfile::tempdir().expect("a temporary directory");
    write_survivor_log(dir.path(), &[1, 2, 3]);
    let found = survivor(dir.path()).expect("a survivor");
    assert_eq!(
        (found.last(), found.members().voters.as_slice()),
        ((5, 2), NodeId::each::<Vec<_>>([1, 2, 3]).as_slice())
    );
    assert_eq!(found.table().tunnel_count(), 1, "possibly committed entries are treated as committed");
    let recovery_id = found.begin_alone(9).expect("recovered");
    assert_eq!(recovery_id, 1 << 32 | 9);

    let log = DiskLog::open_with(dir.path(), small_segments()).expect("opens again");
    assert_eq!(Lineage::of(&log, true).expect("reads").recovery_id, recovery_id);
    let config = ReplicaConfig { node_id: NodeId::new(1), members: NodeId::each([1, 2, 3]), boot: 2 };
    let (mut replica, _) = Replica::open_with(config, log, NoTransport).expect("starts");
    replica.advance().expect("no fatal error");
    let leadership = replica.leadership();
    assert!(leadership.is_self && leadership.term > 6, "{leadership:?}");
    assert_eq!(replica.members().voters, [NodeId::new(1)]);
    assert_eq!((replica.table().tunnel_count(), replica.table().recovery_id()), (1, recovery_id));
    replica.tick(Duration::ZERO, Duration::ZERO).expect("ticks");
    drop(replica);
    assert_matches!(survivor(dir.path()), Err(RecoverError::Alone(node)) if node == NodeId::new(1));
}

#[test]
fn recovery_refuses_an_empty_log_a_removed_node_and_a_wrong_id() {
    let dir = tempfile::tempdir().expect("a temporary directory");
    assert_matches!(survivor(dir.path()), Err(RecoverError::Nothing));
    write_survivor_log(dir.path(), &[2, 3]);
    assert_matches!(survivor(dir.path()), Err(RecoverError::Removed(node)) if node == NodeId::new(1));
    let log = DiskLog::open_with(dir.path(), small_segments()).expect("opens");
    assert_matches!(
        Survivor::read(log, NodeId::new(4)),
        Err(RecoverError::Log(_)),
        "the log belongs to another node"
    );
}

#[test]
fn recovery_detects_whether_responding_members_form_a_quorum() {
    let cases: [(&[u64], &[u64], Others); 7] = [
        (&[1, 2, 3], &[], Others::Silent),
        (&[1, 2, 3], &[2], Others::Quorum),
        (&[1, 2, 3], &[2, 3], Others::Quorum),
        (&[1, 2, 3], &[9], Others::Running),
        (&[1, 2, 3, 4], &[4], Others::Running),
        (&[1, 2, 3, 4, 5], &[2], Others::Running),
        (&[1, 2, 3, 4, 5], &[2, 5], Others::Quorum),
    ];
    for (members, answering, expected) in cases {
        let dir = tempfile::tempdir().expect("a temporary directory");
        write_survivor_log(dir.path(), members);
        let found = survivor(dir.path()).expect("a survivor");
        let report = found.others(&NodeId::each(answering.iter().copied()));
        assert_eq!(report, expected, "{answering:?} of {members:?}");
    }
}

#[test]
fn joint_configuration_needs_both_majorities() {
    let members = Members {
        voters: NodeId::each([1, 2, 3]),
        learners: vec![NodeId::new(6)],
        outgoing: NodeId::each([3, 4, 5]),
    };
    let is_quorum = |nodes: &[u64]| members.is_quorum(&NodeId::each(nodes.iter().copied()));
    assert!(is_quorum(&[1, 3, 4]));
    assert!(!is_quorum(&[1, 2, 3]) && !is_quorum(&[3, 4, 5]) && !is_quorum(&[1, 6, 4, 5]));
}

#[test]
fn messages_of_another_generation_are_dropped() {
    use super::test_cluster::messages_dropped_by;
    let of = |recovery_id, fresh| Lineage { recovery_id, fresh };
    assert_eq!(messages_dropped_by(&[1, 2, 3], of(0, false)), 0);
    assert_eq!(messages_dropped_by(&[1, 2, 3], of(7, false)), 1);
    assert_eq!(messages_dropped_by(&[1, 2, 3], of(0, true)), 0);
    assert_eq!(messages_dropped_by(&[], of(7, false)), 0, "its log is empty");
}

#[test]
fn repair_discards_entries_or_tunnels_even_on_a_standalone_node() {
    let dir = tempfile::tempdir().expect("a directory");
    write_survivor_log(dir.path(), &[1]);
    let [tunnel, unknown] = [0x0301, 7].map(|id| crate::ids::tunnel_id(id).expect("nonzero ID"));
    let repaired = |before, tunnels: &[_]| {
        let log = DiskLog::open_with(dir.path(), small_segments()).expect("opens");
        Survivor::read_repaired(log, NodeId::new(1), &Repair::new(before, tunnels.to_vec()))
    };
    assert_matches!(repaired(None, &[]), Err(RepairError::Recover(RecoverError::Alone(_))));
    assert_matches!(repaired(Some(3), &[]), Err(RepairError::BeyondLog { last: 2, .. }));
    assert_matches!(repaired(Some(2), &[unknown]), Err(RepairError::NoTunnel(_)));
    assert_eq!(repaired(Some(2), &[tunnel]).expect("repaired").table().applied(), 1);

    let survivor = repaired(None, &[tunnel, tunnel]).expect("repaired");
    assert_eq!(survivor.table().tunnel_count(), 0);
    assert!(survivor.table().resting_tunnels().any(|(id, _)| id == tunnel));
    survivor.begin_alone(0).expect("written");
    assert_matches!(repaired(Some(2), &[]), Err(RepairError::InSnapshot { snapshot: 3, .. }));
}

/// Returns a pair in which the leader, node 1, proposed to remove node 2 this long ago.
fn pair_during_removal(ms: u64) -> TestCluster {
    let mut net = TestCluster::new(1, &[1, 2]);
    net.run(500);
    net.node(1).propose_members(&[MemberChange::Remove(NodeId::new(2))]).expect("proposed");
    net.run(ms);
    net
}

#[test]
fn either_node_of_a_pair_is_recoverable_while_a_removal_is_uncommitted() {
    for (survivor, lost) in [(1, 2), (2, 1)] {
        let mut net = pair_during_removal(2);
        let replica = net.node(survivor);
        assert_eq!(replica.last_index(), replica.commit_index() + 1);
        net.kill(lost);
        let found =
            Survivor::read(net.kill_for_recovery(survivor), NodeId::new(survivor)).expect("a survivor");
        assert!(found.members().contains(NodeId::new(lost)), "the other node may still be running");
        assert_eq!([found.may_be_removed(), found.may_lack_changes()], [survivor == 2; 2]);
        found.begin_alone(0).expect("recovered");
        net.start(survivor, &[1, 2]);
        assert_eq!(net.wait_for_leader(), survivor);
    }
}

#[test]
fn committed_removal_prevents_a_recovery() {
    let mut net = pair_during_removal(100);
    let [first, second] = [1, 2].map(|id| Survivor::read(net.kill_for_recovery(id), NodeId::new(id)).err());
    assert_matches!(first, Some(RecoverError::Alone(_)));
    assert_matches!(second, Some(RecoverError::Removed(_)));
}

/// Recovers node 1, and returns whether its session without MPPE and its session with MPPE are still open.
fn open_after_recovery(voters: &[u64], learners: &[u64], discards_an_entry: bool) -> Vec<bool> {
    let mut fixture = TableFixture::with_tunnel(0x0301);
    let mut encrypted = open(2, "bob", address(2));
    encrypted.ppp.as_mut().expect("open").mppe =
        Some(Box::new(MppeKeys { send: vec![1; 40], receive: vec![2; 40] }));
    for row in [open(1, "ada", address(1)), encrypted] {
        assert!(fixture.put(0x0301, row).is_accepted());
    }
    let dir = tempfile::tempdir().expect("a directory");
    let mut log = DiskLog::open_with(dir.path(), small_segments()).expect("opens");
    let members = ConfState { voters: voters.to_vec(), learners: learners.to_vec(), ..ConfState::default() };
    log.bootstrap(1, &members).expect("new");
    let (meta, last) = (SnapshotMeta { index: fixture.index, term: 5, members }, fixture.index + 1);
    log.set_hard_state(&HardState { term: 5, vote: 2, commit: 0 }).expect("set");
    log.install_snapshot(meta, fixture.table.image()).expect("installed");
    log.append(&[entry(last, take([9], 2, 1).into())]).expect("appended");

    let repair = Repair::new(discards_an_entry.then_some(last), Vec::new());
    Survivor::read_repaired(log, NodeId::new(1), &repair).expect("read").begin_alone(0).expect("recovered");
    let log = DiskLog::open_with(dir.path(), small_segments()).expect("opens");
    let table = super::read_table(&log).expect("a table");
    table.tunnels().flat_map(|(_, tunnel)| tunnel.sessions()).map(|(_, row)| row.is_open()).collect()
}

#[test]
fn recovery_ends_mppe_sessions_only_if_key_reservations_may_be_missing() {
    assert_eq!(open_after_recovery(&[1, 2], &[], false), [true, true]);
    assert_eq!(open_after_recovery(&[1, 2], &[3], false), [true, true]);
    assert_eq!(open_after_recovery(&[1, 2, 3], &[], false), [true, false]);
    assert_eq!(open_after_recovery(&[2], &[1], false), [true, false]);
    assert_eq!(open_after_recovery(&[1], &[], true), [true, false]);
}
