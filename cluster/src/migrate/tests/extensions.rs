//! Tests of the rows' extension lists in old log entries.

use std::assert_matches;

use super::{clear, entry, set};
use crate::Undecodable;
use crate::commands::{ChangeTunnel, Command, PutSession, Raise, Tick};
use crate::migrate::extensions::{AUDIT_DUE, ENTRIES_MAX, Extensions};
use crate::migrate::rules::BYTES_MAX;
use crate::migrate::v17::ExtensionChange;
use crate::migrate::{downgrade, session, tunnel};
use crate::records::{AuditDue, SessionRow};
use crate::table::{ApplyResult, Effect, Refusal};
use crate::testing::{TableFixture, address, connected, create, open, refusal, row, through_snapshot};

const TUNNEL: u16 = 0x0301;
const UNKNOWN_TAG: u32 = 9_000;

fn fixture(version: u32) -> TableFixture {
    let mut bench = TableFixture::at_version(version, TUNNEL);
    assert!(bench.put(TUNNEL, open(1, "alice", address(1))).is_accepted());
    bench
}

fn set_unknown(session_id: u32) -> ExtensionChange {
    set(session_id, entry(UNKNOWN_TAG, false, &[1, 2, 3]))
}

fn with(bench: &TableFixture, command: impl Into<Command>, extensions_v17: Vec<ExtensionChange>) -> Command {
    Command { extensions_v17, ..downgrade(&bench.table, command.into()).expect("it has only old values") }
}

fn extend(bench: &mut TableFixture, changes: Vec<ExtensionChange>) -> ApplyResult {
    bench.run(with(bench, bench.next_change(TUNNEL), changes))
}

/// The tags of the tunnel's list and of the list of session 1.
fn tags(bench: &TableFixture) -> [Vec<u32>; 2] {
    let of_session = bench.session(TUNNEL, 1).cloned().unwrap_or_default();
    [tunnel::stored(row(bench, TUNNEL)).1, session::stored(of_session).1]
        .map(|list| list.0.iter().map(|entry| entry.tag).collect())
}

#[test]
fn version_11_refuses_extensions() {
    let mut bench = fixture(11);
    assert_matches!(refusal(extend(&mut bench, vec![set_unknown(0)])), Refusal::Malformed(_));
    assert!(bench.effects.is_empty());
}

#[test]
fn unknown_extensions_survive_other_changes_and_a_snapshot() {
    let (mut bench, audit) = (fixture(12), AuditDue { since_ms: 7, begun_ms: 8 });
    assert!(extend(&mut bench, vec![set_unknown(0), set_unknown(1)]).is_accepted());
    assert_matches!(
        bench.effects[..],
        [Effect::TunnelChanged { .. }, Effect::SessionChanged { before_open: true, after_open: true, .. }]
    );
    assert!(extend(&mut bench, vec![set(0, AUDIT_DUE.entry(Some(&audit)).expect("a value"))]).is_accepted());
    assert!(bench.put(TUNNEL, open(1, "alice", address(2))).is_accepted());
    assert!(bench.put_replacing(TUNNEL, open(2, "alice", address(2)), Some((TUNNEL, 1))).is_accepted());

    bench.table = through_snapshot(&bench.table);
    assert_eq!(tags(&bench), [vec![AUDIT_DUE.tag, UNKNOWN_TAG], vec![UNKNOWN_TAG]]);
    let row = row(&bench, TUNNEL);
    assert_eq!((row.notes.audit_due, row.check_encoding()), (Some(audit), Ok(())));
}

#[test]
fn table_digest_includes_extensions_until_they_are_cleared() {
    let digest = |changes| {
        let mut bench = fixture(12);
        assert!(extend(&mut bench, changes).is_accepted());
        bench.table.digest()
    };
    let plain = digest(Vec::new());
    assert_ne!(digest(vec![set_unknown(0)]), plain);
    assert_ne!(digest(vec![set_unknown(1)]), plain);
    assert_eq!(digest(vec![set_unknown(0), clear(0, UNKNOWN_TAG)]), plain);
}

#[test]
fn exceeding_the_extension_limit_rejects_the_whole_change() {
    let large = |tag, bytes| set(2, entry(tag, false, &vec![0; bytes]));
    let too_many = (0..=ENTRIES_MAX as u32).map(|n| large(UNKNOWN_TAG + n, 0)).collect();
    for mut changes in [too_many, vec![large(UNKNOWN_TAG, BYTES_MAX), large(UNKNOWN_TAG + 1, 1)]] {
        let mut bench = fixture(12);
        let put = PutSession::of(open(2, "bob", address(2)));
        let change = ChangeTunnel { sessions: vec![put.into()], ..bench.next_change(TUNNEL) };
        changes.insert(0, set_unknown(0));
        let result = bench.run(with(&bench, change.clone(), changes.clone()));
        assert_matches!(result, ApplyResult::Refused(why) if why.session().is_some_and(|id| id.get() == 2));
        assert!(tags(&bench)[0].is_empty() && bench.table.holder(address(2).into()).is_none());
        changes.pop();
        assert!(bench.run(with(&bench, change, changes)).is_accepted());
    }
}

#[test]
fn extensions_are_removed_with_the_session_and_not_set_by_a_duplicate() {
    let mut bench = fixture(12);
    let first = with(&bench, bench.next_change(TUNNEL), vec![set_unknown(0), set_unknown(1)]);
    assert!(bench.run(first.clone()).is_accepted());
    assert!(bench.remove(TUNNEL, 1).is_accepted());
    assert!(extend(&mut bench, vec![clear(0, UNKNOWN_TAG), set_unknown(1)]).is_accepted());
    bench.advance_seconds(600);
    assert!(bench.put(TUNNEL, connected(1)).is_accepted());
    assert!(bench.run(first).is_accepted());
    assert!(tags(&bench).iter().all(Vec::is_empty));
}

#[test]
fn only_commands_that_write_a_tunnel_take_extensions() {
    let mut bench = fixture(12);
    assert!(bench.run(with(&bench, create(7), vec![set_unknown(0)])).is_accepted());
    assert_eq!(tunnel::stored(row(&bench, 7)).1.0.len(), 1);
    assert!(!bench.run(with(&bench, Tick::default(), vec![set_unknown(0)])).is_accepted());
    for invalid in [ExtensionChange::default(), set(0, entry(0, false, &[])), set_unknown(1 << 16)] {
        assert_matches!(refusal(extend(&mut bench, vec![invalid])), Refusal::Malformed(_));
    }
}

#[test]
fn only_a_mandatory_extension_makes_a_row_undecodable() {
    let list = |tag, mandatory| Extensions(vec![entry(tag, mandatory, &[0xff])]);
    for tag in [AUDIT_DUE.tag, UNKNOWN_TAG] {
        assert_eq!((list(tag, false).check(), list(tag, false).get(AUDIT_DUE)), (Ok(()), None));
        assert_eq!(list(tag, true).check(), Err(Undecodable::Extension(tag)));
    }
}

#[test]
fn undecodable_session_cannot_change_and_stays_undecodable_after_the_finalization() {
    let mut bench = fixture(17);
    assert!(extend(&mut bench, vec![set(1, entry(UNKNOWN_TAG, true, &[]))]).is_accepted());
    let changed = SessionRow { tx_speed: 1, ..bench.session(TUNNEL, 1).expect("it exists").clone() };
    assert!(!bench.put(TUNNEL, changed.clone()).is_accepted());
    assert!(bench.run(Raise { version: 18 }).is_accepted() && !bench.put(TUNNEL, changed).is_accepted());
    bench.table = through_snapshot(&bench.table);
    let row = bench.session(TUNNEL, 1).expect("it exists");
    assert_eq!(row.check_encoding(), Err(Undecodable::Extension(UNKNOWN_TAG)));
}

#[test]
fn old_change_that_was_in_flight_during_the_finalization_applies() {
    let (mut bench, mut row) = (fixture(17), open(1, "alice", address(1)));
    (row.grant.expires_unix_s, row.marks.has_unequal_delays) = (Some(7), true);
    let put = PutSession::of(row.clone());
    let change = ChangeTunnel { sessions: vec![put.into()], ..bench.next_change(TUNNEL) };
    let old = downgrade(&bench.table, change.into()).expect("it has only old values");
    assert!(bench.run(Raise { version: 18 }).is_accepted() && bench.run(old).is_accepted());
    assert_eq!(bench.session(TUNNEL, 1), Some(&row));
}
