//! Tests of session changes and address assignment.

use std::assert_matches;

use super::*;

use crate::commands::{ChangeTunnel, PutSession, RemoveSession, SessionKey};
use crate::records::{AccountingKind, Prefix, SessionRow, SessionState};
use crate::table::{Effect, Refusal};
use crate::testing::{TableFixture, address, connected, create, open};

#[test]
fn removed_session_id_cannot_be_reused_for_a_minute() {
    let mut bench = TableFixture::with_tunnel(0x0301);
    assert!(bench.put(0x0301, connected(7)).is_accepted());
    assert!(bench.remove(0x0301, 7).is_accepted());
    assert_eq!(refusal(bench.remove(0x0301, 7)), Refusal::NoSession(7));
    assert_eq!(refusal(bench.put(0x0301, connected(7))), Refusal::IdResting(7));
    bench.advance_seconds(61);
    assert!(bench.put(0x0301, connected(7)).is_accepted());
}

#[test]
fn a_session_does_not_go_back_to_wait_connect() {
    let mut bench = TableFixture::with_tunnel(0x0301);
    assert!(bench.put(0x0301, connected(7)).is_accepted());
    let mut back = connected(7);
    back.state = SessionState::WaitConnect as i32;
    assert_matches!(refusal(bench.put(0x0301, back)), Refusal::Malformed(_));
}

#[test]
fn session_change_reports_whether_ppp_opened_or_closed() {
    let mut bench = TableFixture::with_tunnel(0x0301);
    let opened = |effects: &[Effect]| match &effects[1] {
        Effect::SessionChanged { before_open, after_open, .. } => (*before_open, *after_open),
        other => panic!("{other:?}"),
    };
    assert!(bench.put(0x0301, open(1, "ann", address(1))).is_accepted());
    assert_eq!(opened(&bench.effects), (false, true));
    assert!(bench.put(0x0301, connected(1)).is_accepted());
    assert_eq!(opened(&bench.effects), (true, false));
    assert_eq!(bench.table.holder(address(1).into()), None, "no PPP, no address");
}

#[test]
fn s_153_address_is_assigned_to_only_one_session() {
    let mut bench = with_ann_online();
    let taken = |by| Refusal::Address {
        session: session(by),
        why: AddressRefusal::Taken { tunnel: tunnel(0x0301), session: session(1) },
    };
    assert_eq!(refusal(bench.put(0x0301, open(2, "bob", address(1)))), taken(2));
    assert_eq!(refusal(bench.put(0x0301, open(2, "ann", address(1)))), taken(2), "not even the same user");
    assert_eq!(bench.session(0x0301, 2), None);
}

#[test]
fn address_hold_down_applies_only_to_other_users() {
    let mut bench = with_ann_online();
    assert!(bench.remove(0x0301, 1).is_accepted());
    assert_eq!(
        refusal(bench.put(0x0301, open(2, "bob", address(1)))),
        Refusal::Address { session: session(2), why: AddressRefusal::Resting }
    );
    assert!(bench.put(0x0301, open(2, "ann", address(1))).is_accepted());
    assert!(bench.remove(0x0301, 2).is_accepted());
    bench.advance_seconds(31);
    assert!(bench.put(0x0301, open(3, "bob", address(1))).is_accepted());
}

#[test]
fn anonymous_sessions_are_not_exempt_from_address_hold_down() {
    let mut bench = TableFixture::with_tunnel(0x0301);
    assert!(bench.put(0x0301, open(1, "", address(1))).is_accepted());
    assert!(bench.remove(0x0301, 1).is_accepted());
    assert_eq!(
        refusal(bench.put(0x0301, open(2, "", address(1)))),
        Refusal::Address { session: session(2), why: AddressRefusal::Resting }
    );
}

#[test]
fn refused_change_rolls_back_its_address_changes() {
    let mut bench = with_ann_online();
    let digest = bench.table.digest();
    let put = |row| PutSession::of(row).into();
    let sessions = vec![
        RemoveSession { session_id: 1, terminate_cause: 1, reason: None }.into(),
        put(open(2, "bob", address(2))),
        put(open(3, "cat", address(2))),
    ];
    let change = ChangeTunnel { sessions, ..bench.next_change(0x0301) };
    let why = AddressRefusal::Taken { tunnel: tunnel(0x0301), session: session(2) };
    assert_eq!(refusal(bench.run(change)), Refusal::Address { session: session(3), why });
    bench.table.applied -= 1;
    assert_eq!(bench.table.digest(), digest);
    assert_eq!(bench.table.holder(address(1).into()), Some((tunnel(0x0301), session(1))));
}

#[test]
fn s_153_redial_replaces_the_users_stale_session() {
    let mut bench = TableFixture::with_tunnel(0x0301);
    assert!(bench.run(create(0x0402)).is_accepted());
    bench.establish(0x0402);
    assert!(bench.put(0x0301, open(1, "ann", address(1))).is_accepted());
    let conflicting = bench.put_replacing(0x0402, open(9, "bob", address(1)), Some((0x0301, 1)));
    assert_matches!(refusal(conflicting), Refusal::Address { why: AddressRefusal::OtherUser, .. });

    assert!(bench.put_replacing(0x0402, open(9, "ann", address(1)), Some((0x0301, 1))).is_accepted());
    assert_eq!(bench.table.holder(address(1).into()), Some((tunnel(0x0402), session(9))));
    let mentions_ann = |effect: &Effect| match effect {
        Effect::SessionReplaced { tunnel: from, session: which, row } => {
            (*from, *which, row.user()) == (tunnel(0x0301), session(1), Some(&b"ann"[..])) && row.is_open()
        }
        _ => false,
    };
    assert!(bench.effects.iter().any(mentions_ann));
    assert!(bench.session(0x0301, 1).is_some_and(|row| !row.is_open()));
    assert_eq!(refusal(bench.put(0x0301, open(1, "ann", address(1)))), Refusal::Replaced);
    assert!(bench.table.tunnel(tunnel(0x0301)).is_some_and(|tunnel| tunnel.is_replaced(session(1))));
    assert!(bench.remove(0x0301, 1).is_accepted());
    let kinds: Vec<AccountingKind> = bench.table.outbox().map(|record| record.kind).collect();
    assert_eq!(kinds, [AccountingKind::Start, AccountingKind::Stop, AccountingKind::Start]);
}

/// S-153 with `[ppp] address_conflict = "replace"`.
#[test]
fn s_153_another_users_session_is_replaced_on_request() {
    for version in [4 - 1, 4] {
        let mut bench = TableFixture::with_tunnel(0x0301);
        bench.table.version = version;
        assert!(bench.put(0x0301, open(1, "ann", address(1))).is_accepted());
        let key = SessionKey { any_user: true, ..SessionKey::new(tunnel(0x0301), session(1)) };
        let put = PutSession { row: Some(open(2, "bob", address(1)).into()), replaces: Some(key) };
        let result = bench.change_sessions(0x0301, [put]);
        let holder = if version < 4 { 1 } else { 2 };
        assert_eq!(result.is_accepted(), holder == 2);
        assert_eq!(bench.table.holder(address(1).into()), Some((tunnel(0x0301), session(holder))));
        if holder == 2 {
            // The replaced session is closed, and its user has no special claim to the address.
            assert!(bench.session(0x0301, 1).is_some_and(|row| !row.is_open()));
            assert!(bench.remove(0x0301, 1).is_accepted());
            assert_matches!(
                refusal(bench.put(0x0301, open(3, "ann", address(1)))),
                Refusal::Address { why: AddressRefusal::Taken { .. }, .. }
            );
        }
    }
}

#[test]
fn replacing_a_missing_session_is_accepted() {
    let mut bench = TableFixture::with_tunnel(0x0301);
    assert!(bench.put_replacing(0x0301, open(2, "ann", address(1)), Some((0x0301, 1))).is_accepted());
}

#[test]
fn invalid_prefix_is_refused() {
    let mut bench = TableFixture::with_tunnel(0x0301);
    let mut wrong = open(1, "ann", address(1));
    wrong.grant.addresses = vec![Prefix { address: vec![1, 2], length: 16 }];
    assert_matches!(refusal(bench.put(0x0301, wrong)), Refusal::Malformed(_));
}

#[test]
fn refusal_names_the_session_that_caused_it() {
    let mut bench = with_ann_online();
    let mut change = |sessions: Vec<SessionRow>| match bench
        .change_sessions(0x0301, sessions.into_iter().map(PutSession::of))
    {
        ApplyResult::Refused(refusal) => refusal.session(),
        ApplyResult::Accepted { .. } => None,
    };
    let mut large = connected(3);
    large.calling_number = vec![0; 40_000];
    assert_eq!(change(vec![connected(2), large]), Some(session(3)));
    let taken = open(4, "bob", address(1));
    assert_eq!(change(vec![connected(2), taken, connected(5)]), Some(session(4)));
    assert_eq!(change(vec![connected(2), connected(5)]), None);
}
