//! Tests of the rows' extension lists.

use std::assert_matches;

use super::*;

use crate::commands::{ChangeTunnel, Command, ExtensionChange, PutSession, Raise, Tick};
use crate::extensions::{Extension, Extensions, Undecodable};
use crate::limits::{EXTENSION_OCTETS_MAX, EXTENSIONS_FROM, EXTENSIONS_PER_ROW_MAX};
use crate::records::AuditDue;
use crate::table::Effect;
use crate::testing::{address, connected, create, open};

const TUNNEL: u16 = 0x0301;
const UNKNOWN_TAG: u32 = 9_000;

fn fixture_with_version(version: u32) -> TableFixture {
    let mut bench = TableFixture::with_tunnel(TUNNEL);
    assert!(bench.run(Raise { version }).is_accepted());
    assert!(bench.put(TUNNEL, open(1, "alice", address(1))).is_accepted());
    bench
}

fn set_unknown_extension() -> ExtensionChange {
    ExtensionChange::set_encoded(UNKNOWN_TAG, false, vec![1, 2, 3])
}

fn extend(bench: &mut TableFixture, changes: Vec<ExtensionChange>) -> ApplyResult {
    bench.run(Command::from(bench.next_change(TUNNEL)).with_extensions(changes))
}

/// The tags of the tunnel's list and of the list of session 1.
fn tags(bench: &TableFixture) -> [Vec<u32>; 2] {
    let tunnel = bench.table.tunnel(tunnel(TUNNEL)).expect("tunnel exists");
    [Some(tunnel.extensions()), tunnel.session_extensions(session(1))]
        .map(|list| list.into_iter().flat_map(Extensions::entries).map(|entry| entry.tag).collect())
}

#[test]
fn version_11_refuses_extensions() {
    let mut bench = fixture_with_version(EXTENSIONS_FROM - 1);
    assert_matches!(refusal(extend(&mut bench, vec![set_unknown_extension()])), Refusal::Malformed(_));
    assert!(bench.effects.is_empty());
}

#[test]
fn unknown_extensions_survive_other_changes_and_a_snapshot() {
    let mut bench = fixture_with_version(EXTENSIONS_FROM);
    assert!(
        extend(&mut bench, vec![set_unknown_extension(), set_unknown_extension().of_session(session(1))])
            .is_accepted()
    );
    assert_matches!(
        bench.effects[..],
        [Effect::TunnelChanged { .. }, Effect::SessionChanged { before_open: true, after_open: true, .. }]
    );
    assert!(extend(&mut bench, vec![ExtensionChange::set(&AuditDue::new(7, 8))]).is_accepted());
    assert!(bench.put(TUNNEL, open(1, "alice", address(2))).is_accepted());
    assert!(bench.put_replacing(TUNNEL, open(2, "alice", address(2)), Some((TUNNEL, 1))).is_accepted());

    bench.table = through_snapshot(&bench.table);
    assert_eq!(tags(&bench), [vec![AuditDue::TAG, UNKNOWN_TAG], vec![UNKNOWN_TAG]]);
    let list = bench.table.tunnel(tunnel(TUNNEL)).expect("tunnel exists").extensions();
    assert_eq!((list.get(), list.check()), (Some(AuditDue::new(7, 8)), Ok(())));
}

#[test]
fn table_digest_includes_extensions_until_they_are_cleared() {
    let digest = |changes| {
        let mut bench = fixture_with_version(EXTENSIONS_FROM);
        assert!(extend(&mut bench, changes).is_accepted());
        bench.table.digest()
    };
    let plain = digest(Vec::new());
    assert_ne!(digest(vec![set_unknown_extension()]), plain);
    assert_ne!(digest(vec![set_unknown_extension().of_session(session(1))]), plain);
    assert_eq!(digest(vec![set_unknown_extension(), ExtensionChange::clear(UNKNOWN_TAG)]), plain);
    assert_eq!(size_of::<Extensions>(), size_of::<usize>());
}

#[test]
fn exceeding_the_extension_limit_rejects_the_whole_change() {
    let entry =
        |tag, octets| ExtensionChange::set_encoded(tag, false, vec![0; octets]).of_session(session(2));
    let too_many = (0..=EXTENSIONS_PER_ROW_MAX as u32).map(|n| entry(UNKNOWN_TAG + n, 0)).collect();
    for mut changes in [too_many, vec![entry(UNKNOWN_TAG, EXTENSION_OCTETS_MAX), entry(UNKNOWN_TAG + 1, 1)]] {
        let mut bench = fixture_with_version(EXTENSIONS_FROM);
        let put = PutSession { row: Some(open(2, "bob", address(2))), replaces: None };
        let change = Command::from(ChangeTunnel { sessions: vec![put.into()], ..bench.next_change(TUNNEL) });
        changes.insert(0, set_unknown_extension());
        let result = bench.run(change.clone().with_extensions(changes.clone()));
        assert_matches!(result, ApplyResult::Refused(why) if why.session() == Some(session(2)));
        assert!(tags(&bench)[0].is_empty() && bench.table.holder(address(2).into()).is_none());
        changes.pop();
        assert!(bench.run(change.with_extensions(changes)).is_accepted());
    }
}

#[test]
fn extensions_are_removed_with_the_session_and_not_set_by_a_duplicate() {
    let mut bench = fixture_with_version(EXTENSIONS_FROM);
    let of_session = set_unknown_extension().of_session(session(1));
    let first = Command::from(bench.next_change(TUNNEL))
        .with_extensions(vec![set_unknown_extension(), of_session.clone()]);
    assert!(bench.run(first.clone()).is_accepted());
    assert!(bench.remove(TUNNEL, 1).is_accepted());
    assert!(extend(&mut bench, vec![ExtensionChange::clear(UNKNOWN_TAG), of_session]).is_accepted());
    bench.advance_seconds(600);
    assert!(bench.put(TUNNEL, connected(1)).is_accepted());
    assert!(bench.run(first).is_accepted());
    assert!(tags(&bench).iter().all(Vec::is_empty));
}

#[test]
fn only_commands_that_write_a_tunnel_take_extensions() {
    let mut bench = fixture_with_version(EXTENSIONS_FROM);
    assert!(bench.run(Command::from(create(7)).with_extensions(vec![set_unknown_extension()])).is_accepted());
    assert!(!bench.table.tunnel(tunnel(7)).expect("it was created").extensions().is_empty());
    assert!(
        !bench
            .run(Command::from(Tick::default()).with_extensions(vec![set_unknown_extension()]))
            .is_accepted()
    );
    for invalid in [
        ExtensionChange::default(),
        ExtensionChange::set_encoded(0, false, Vec::new()),
        ExtensionChange { session_id: 1 << 16, ..set_unknown_extension() },
    ] {
        assert_matches!(refusal(extend(&mut bench, vec![invalid])), Refusal::Malformed(_));
    }
}

#[test]
fn undecodable_mandatory_extension_is_reported_before_an_optional_one() {
    let add = |list: &Extensions, tag, mandatory| {
        list.after(&ExtensionChange::set_encoded(tag, mandatory, vec![0xff])).expect("it fits")
    };
    let optional = add(&Extensions::default(), AuditDue::TAG, false);
    assert_eq!((optional.check(), optional.get::<AuditDue>()), (Err(Undecodable::Optional(1)), None));
    for tag in [AuditDue::TAG, UNKNOWN_TAG] {
        assert_eq!(add(&optional, tag, true).check(), Err(Undecodable::Mandatory(tag)));
    }
}
