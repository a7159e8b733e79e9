//! Tests of a standalone replica, with its log in memory and on disk.

use std::time::Duration;

use holdfast_protocol::Group;
use tempfile::TempDir;

use super::{MemberChange, Output, Replica, ReplicaConfig};
use crate::ids::{Epoch, NodeId};
use crate::log::{DiskLog, DiskLogOptions, LogStore, MemoryLog};
use crate::table::{ApplyResult, Effect};
use crate::testing::{address, create, open, take};

fn single(boot: u64, log: impl LogStore + 'static) -> Replica {
    Replica::open(ReplicaConfig::single(NodeId::new(1), boot), log).expect("opens").0
}

fn drain(replica: &mut Replica) -> Vec<Output> {
    std::iter::from_fn(|| replica.poll_output()).collect()
}

fn results(outputs: &[Output]) -> Vec<(u64, bool)> {
    let result = |output: &Output| match output {
        Output::Applied { token, result } => Some((*token, result.is_accepted())),
        _ => None,
    };
    outputs.iter().filter_map(result).collect()
}

#[test]
fn standalone_node_returns_results_immediately_and_in_order() {
    let mut replica = single(1, MemoryLog::new());
    assert!(replica.leadership().is_self, "elected without a tick");
    assert!(replica.is_caught_up());
    replica.propose(7, take(0..256, 1, 1).into()).expect("room");
    replica.propose(8, create(0x0301).into()).expect("room");
    replica.propose(9, create(0x0000).into()).expect("room");
    replica.advance().expect("advances");
    let outputs = drain(&mut replica);
    assert_eq!(results(&outputs), [(7, true), (8, true), (9, false)]);
    let first_verdict = outputs.iter().position(|output| matches!(output, Output::Applied { .. }));
    let last_effect = outputs.iter().rposition(|output| matches!(output, Output::Effect(_)));
    assert!(last_effect < first_verdict, "effects are emitted before results");
}

#[test]
fn each_advance_call_proposes_one_batch() {
    let mut replica = single(1, MemoryLog::new());
    let count = crate::limits::BATCH_COMMANDS_MAX as u64 + 1;
    for token in 0..count {
        replica.propose(token, take([0], 1, 1).into()).expect("room");
    }
    replica.advance().expect("advances");
    assert_eq!(results(&drain(&mut replica)).len() as u64, count - 1);
    assert!(replica.has_work());
    replica.advance().expect("advances");
    assert_eq!(results(&drain(&mut replica)), [(count - 1, true)]);
}

#[test]
fn only_urgent_commands_are_proposed_while_entries_wait_to_be_applied() {
    let mut replica = single(1, MemoryLog::new());
    replica.set_entry_capacity(8);
    for token in 0..16 {
        replica.propose(token, take([0], 1, 1).into()).expect("room");
    }
    replica.exchange().expect("exchanges");
    replica.propose(99, crate::commands::Acknowledge::default().into()).expect("room");
    for _ in 0..20 {
        replica.tick(Duration::ZERO, Duration::ZERO).expect("ticks");
        replica.exchange().expect("exchanges");
    }
    while replica.apply_next().expect("applies") {}
    let tokens: Vec<_> = results(&drain(&mut replica)).into_iter().map(|(token, _)| token).collect();
    assert_eq!(tokens, [0, 1, 2, 3, 4, 5, 6, 7, 99]);
    assert!(replica.has_work());
}

#[test]
fn replicated_clock_follows_the_leaders_clock() {
    let mut replica = single(1, MemoryLog::new());
    let origin = Duration::from_secs(1_000);
    for step in 0..=250 {
        let unix = Duration::from_secs(5_000);
        replica.tick(origin + Duration::from_millis(10 * step), unix).expect("ticks");
        replica.advance().expect("advances");
    }
    assert_eq!((replica.table().now_ms(), replica.table().unix_s()), (2_000, 5_000));
    assert!(drain(&mut replica).is_empty(), "ticks produce no output");
}

#[test]
fn applied_membership_change_is_still_committed_after_a_crash() {
    let dir = TempDir::new().expect("a temporary directory");
    let mut replica = single(1, DiskLog::open(dir.path()).expect("opens"));
    replica.propose_members(&[MemberChange::Voter(NodeId::new(2))]).expect("leads");
    replica.advance().expect("advances");
    assert_eq!(replica.members().voters, [1, 2].map(NodeId::new));
    let committed = replica.commit_index();
    drop(replica);
    let log = DiskLog::open(dir.path()).expect("opens");
    assert_eq!(log.hard_state().commit, committed);
}

#[test]
fn replaying_the_log_after_a_restart_emits_no_output() {
    let dir = TempDir::new().expect("a temporary directory");
    let mut replica = single(1, DiskLog::open(dir.path()).expect("opens"));
    replica.propose(1, take(0..256, 1, 1).into()).expect("room");
    replica.advance().expect("advances");
    drop(replica);
    let mut replica = single(2, DiskLog::open(dir.path()).expect("opens"));
    assert!(drain(&mut replica).is_empty());
    assert_eq!(
        replica.table().ownership(Group::new(9)).epoch,
        Epoch::new(1),
        "the table is complete on return"
    );
}

fn count_snapshots(outputs: &[Output]) -> usize {
    let snapshots = outputs.iter().filter(|output| matches!(output, Output::SnapshotTaken { .. }));
    snapshots.count()
}

/// Restarts many times, with snapshots in between, and compares with a replica that was never restarted.
#[test]
fn restarts_keep_the_table() {
    const RESTARTS: u64 = 30;
    let dir = TempDir::new().expect("a temporary directory");
    let options = DiskLogOptions {
        segment_octets: 16 * 1024,
        spares: 1,
        snapshot_octets_min: 4 * 1024,
        ..DiskLogOptions::default()
    };
    let mut steady = single(1, MemoryLog::new());
    let mut snapshots = 0;
    for boot in 1..=RESTARTS {
        let is_last = boot == RESTARTS;
        let log = DiskLog::open_with(dir.path(), options.clone()).expect("opens");
        // The previous process may have finished a snapshot without reporting it.
        snapshots += usize::from(log.snapshot().index > 0);
        let mut replica = single(boot, log);
        for replica in [&mut replica, &mut steady] {
            let group = 0..256;
            replica.propose(0, take(group, 1, boot).into()).expect("room");
            for index in 0..40u16 {
                let id = (boot as u16) << 8 | index;
                let mut create = create(id.max(1));
                create.generation = crate::testing::first_generation(boot as u32);
                replica.propose(u64::from(index), create.into()).expect("room");
                replica.advance().expect("advances");
            }
        }
        let mut outputs = drain(&mut replica);
        // A background thread writes the snapshot. On a busy machine, that can take longer than one
        // iteration.
        while is_last && snapshots + count_snapshots(&outputs) == 0 {
            std::thread::sleep(Duration::from_millis(1));
            replica.advance().expect("advances");
            outputs.extend(drain(&mut replica));
        }
        snapshots += count_snapshots(&outputs);
        assert_eq!(results(&outputs), results(&drain(&mut steady)));
        let mut steady_table = steady.table().clone();
        // Each restart adds an internal Raft entry.
        steady_table.skip_to(replica.table().applied());
        assert_eq!(steady_table.digest(), replica.table().digest(), "boot {boot}");
    }
    assert!(snapshots > 0, "the log was compacted");
}

#[test]
fn sessions_survive_in_snapshot_and_log() {
    let dir = TempDir::new().expect("a temporary directory");
    let mut replica = single(1, DiskLog::open(dir.path()).expect("opens"));
    replica.propose(0, take(0..256, 1, 1).into()).expect("room");
    replica.propose(1, create(0x0301).into()).expect("room");
    let update = crate::commands::TunnelUpdate { state: Some(1), ..Default::default() };
    let put = crate::commands::PutSession::of(open(1, "ann", address(1)));
    let change = crate::commands::ChangeTunnel {
        tunnel_id: 0x0301,
        generation: crate::testing::first_generation(1),
        revision: 2,
        update: Some(update),
        sessions: vec![put.into()],
        ..Default::default()
    };
    replica.propose(2, change.into()).expect("room");
    replica.advance().expect("advances");
    let outputs = drain(&mut replica);
    assert!(
        outputs.iter().any(|output| {
            matches!(output, Output::Effect(Effect::SessionChanged { after_open: true, .. }))
        })
    );
    assert!(outputs.iter().any(|output| {
        matches!(output, Output::Applied { token: 2, result: ApplyResult::Accepted { .. } })
    }));
    let digest = replica.table().digest();
    let applied = replica.table().applied();
    drop(replica);
    let replica = single(2, DiskLog::open(dir.path()).expect("opens"));
    assert_eq!(replica.table().session_count(), 1);
    assert_ne!(replica.table().digest(), digest, "raft's own entry counts");
    assert_eq!(replica.table().applied(), applied + 1);
}

#[test]
fn unsupported_table_version_is_reported() {
    let mut replica = single(1, MemoryLog::new());
    let version = crate::limits::COMMAND_VERSION + 1;
    let raise = crate::commands::Raise { version };
    replica.propose(1, raise.into()).expect("room");
    let error = replica.advance().expect_err("it does not know what follows");
    assert!(error.to_string().contains(&format!("uses version {version} of the session table")), "{error}");
}

#[test]
fn standalone_node_raises_the_table_version_automatically() {
    let mut replica = single(1, MemoryLog::new());
    assert_eq!(replica.table().version(), 1);
    for tick in 0..=crate::limits::MAINTENANCE_TICKS {
        let now = Duration::from_millis(u64::from(tick) * 10);
        replica.tick(now, Duration::ZERO).expect("ticks");
        replica.advance().expect("advances");
    }
    assert_eq!(replica.table().version(), crate::limits::COMMAND_VERSION);
}

#[test]
fn compaction_erases_data_that_is_not_in_the_table() {
    let dir = TempDir::new().expect("a temporary directory");
    let options = DiskLogOptions { segment_octets: 64 * 1024, ..DiskLogOptions::default() };
    let log = || DiskLog::open_with(dir.path(), options.clone()).expect("opens");
    let is_on_disk = |name: &[u8]| {
        let files = std::fs::read_dir(dir.path()).expect("lists");
        let mut contents = files.map(|file| std::fs::read(file.expect("a file").path()).expect("reads"));
        contents.any(|bytes| bytes.windows(name.len()).any(|part| part == name))
    };
    let mut replica = single(1, log());
    replica.propose(0, take(0..256, 1, 1).into()).expect("room");
    // The second command does not change the table, because its tunnel ID is in use. Its host name is
    // therefore stored only in the log.
    for (token, name) in [(1, "in-the-table"), (2, "only-in-the-log")] {
        let mut tunnel = create(0x0301);
        tunnel.row.as_mut().expect("a row").host_name = name.into();
        replica.propose(token, tunnel.into()).expect("room");
    }
    replica.advance().expect("advances");
    assert!(is_on_disk(b"only-in-the-log"));
    replica.compact(|_, _| true);
    while replica.is_compacting() {
        replica.advance().expect("advances");
        std::thread::yield_now();
    }
    assert!(is_on_disk(b"in-the-table") && !is_on_disk(b"only-in-the-log"));
    drop(replica);
    assert_eq!(single(2, log()).table().tunnel_count(), 1);
}
