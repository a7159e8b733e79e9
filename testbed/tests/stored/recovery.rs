//! Tests that `cluster recover` preserves the rows of an old log.

use holdfast_cluster::commands::command::Kind;
use holdfast_cluster::commands::{Command, CommandBatch, Raise, Take};
use holdfast_cluster::log::{DiskLog, LogStore};
use holdfast_cluster::migrate::v17::extension_change::Action;
use holdfast_cluster::migrate::v17::{CreateTunnel, ExtensionChange, ExtensionEntry, TunnelRow};
use holdfast_cluster::records::AuditDue;
use holdfast_cluster::replica::Survivor;
use holdfast_cluster::{Epoch, Generation, NodeId};
use prost::Message;
use raft::eraftpb::{ConfState, Entry, HardState};

#[test]
fn cluster_recovery_preserves_stored_extension_fields() {
    let _guard = crate::NO_CHILDREN.lock();
    let mark = AuditDue { since_ms: 7, begun_ms: 8 };
    let action = Some(Action::Set(ExtensionEntry { tag: 1, mandatory: false, value: mark.encode_to_vec() }));
    let create = CreateTunnel {
        generation: Generation::first_of(Epoch::new(1)).get(),
        row: Some(TunnelRow { tunnel_id: 1, dialled: true, ..TunnelRow::default() }),
    };
    let batch = CommandBatch {
        origin: 2,
        commands: vec![
            Raise { version: 12 }.into(),
            Take { groups: vec![0], node: 2, incarnation: 1 }.into(),
            Command {
                kind: Some(Kind::CreateTunnelV17(create)),
                extensions_v17: vec![ExtensionChange { session_id: 0, action }],
            },
        ],
        ..CommandBatch::default()
    };
    let directory = tempfile::tempdir().expect("a temporary directory");
    let open = || DiskLog::open(directory.path()).expect("the log opens");
    let mut log = open();
    log.bootstrap(1, &ConfState { voters: vec![1, 2, 3], ..ConfState::default() }).expect("the log is new");
    log.set_hard_state(&HardState { term: 1, vote: 2, commit: 0 }).expect("the disk works");
    log.append(&[Entry { index: 1, term: 1, data: batch.encode_to_vec(), ..Entry::default() }])
        .expect("the disk works");
    log.sync().expect("the disk works");
    drop(log);

    let survivor = Survivor::read(open(), NodeId::new(1)).expect("the node was a member");
    survivor.begin_alone(9).expect("recovery succeeds");
    let recovered = crate::decoded::open(directory.path());
    let (_, tunnel) = recovered.table().tunnels().next().expect("a tunnel");
    assert_eq!(tunnel.row().notes.audit_due, Some(mark));
}
