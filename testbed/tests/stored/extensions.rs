//! Tests the stored encoding of extension lists (tagged extra fields of tunnels and sessions), and that
//! `cluster recover` preserves them.

use holdfast_cluster::commands::{
    ChangeTunnel, Command, CommandBatch, CreateTunnel, ExtensionChange, Raise, Take,
};
use holdfast_cluster::extensions::{Extension, Undecodable};
use holdfast_cluster::log::{DiskLog, LogStore};
use holdfast_cluster::records::{AuditDue, GapCopies, TunnelRow, UnansweredCalls, Unverified, Why};
use holdfast_cluster::replica::Survivor;
use holdfast_cluster::table::Restore;
use holdfast_cluster::{Epoch, Generation, NodeId};
use holdfast_lns::reason;
use holdfast_protocol::SessionId;
use prost::Message;
use raft::eraftpb::{ConfState, Entry, HardState};

/// The encoding of `AuditDue::new(7, 8)`: an optional extension with tag 1.
const AUDIT_DUE: &[u8] = b"\x08\x01\x1a\x04\x08\x07\x10\x08";

#[test]
fn extension_encoding_of_table_version_12_is_unchanged() {
    let session = SessionId::new(5).expect("not zero");
    let changes =
        vec![ExtensionChange::set(&AuditDue::new(7, 8)), ExtensionChange::clear(99).of_session(session)];
    assert_eq!(
        Command::from(ChangeTunnel::default()).with_extensions(changes).encode_to_vec(),
        [b"\x1a\x00\xa2\x06\x0a\x12\x08", AUDIT_DUE, b"\xa2\x06\x04\x08\x05\x18\x63"].concat()
    );

    let head_and_tunnel = b"\x08\x01\x68\x0c\x4a\x1c\x0a\x04\x08\x01\x20\x01\x22\x08";
    let session_with_entry = b"\x12\x0a\x0a\x02\x08\x05\x2a\x04\x08\x63\x10\x01";
    let mut restore = Restore::default();
    restore.part(&[head_and_tunnel, AUDIT_DUE, session_with_entry].concat()).expect("the snapshot decodes");
    let table = restore.finish().expect("the snapshot is complete");
    let (_, tunnel) = table.tunnels().next().expect("a tunnel");
    assert_eq!(tunnel.extensions().get(), Some(AuditDue::new(7, 8)));
    assert_eq!(
        tunnel.session_extensions(session).expect("a session").check(),
        Err(Undecodable::Mandatory(99))
    );
}

/// `kinds-17.tgz` lacks these entries, which exist only during an outage or an overload.
#[test]
fn transient_extensions_of_table_version_17_are_unchanged() {
    fn check<E: Extension + PartialEq + std::fmt::Debug>(
        value: E,
        tag: u32,
        is_mandatory: bool,
        stored: &[u8],
    ) {
        assert_eq!((E::TAG, E::MANDATORY, &*value.encode_to_vec()), (tag, is_mandatory, stored));
        assert_eq!(E::decode(stored), Ok(value));
    }
    check(GapCopies::new(5, 6, 2, 300), 11, false, b"\x08\x05\x10\x06\x18\x02\x20\xac\x02");
    check(UnansweredCalls::new(vec![309, 7, 9]), 12, false, b"\x0a\x04\x07\x02\xac\x02");
    check(Unverified::new(&reason::of(Why::RadiusSilent, "isp")), 13, true, b"\x08\x0e\x12\x03isp");
}

#[test]
fn cluster_recovery_preserves_stored_extension_fields() {
    let _guard = crate::NO_CHILDREN.lock();
    let mark = AuditDue::new(7, 8);
    let create = CreateTunnel {
        generation: Generation::first_of(Epoch::new(1)).get(),
        row: Some(TunnelRow { tunnel_id: 1, dialled: true, ..TunnelRow::default() }),
    };
    let batch = CommandBatch {
        origin: 2,
        commands: vec![
            Raise { version: 12 }.into(),
            Take { groups: vec![0], node: 2, incarnation: 1 }.into(),
            Command::from(create).with_extensions(vec![ExtensionChange::set(&mark)]),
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
    assert_eq!(tunnel.extensions().get(), Some(mark));
}
