//! Tests of addresses that the lines of one customer share, in both encodings.

use super::*;

use crate::commands::PutSession;
use crate::limits::LINES_PER_ADDRESS_MAX;
use crate::records::{MultiLine, Prefix};
use crate::testing::{address, open};

const TUNNEL: u16 = 0x0301;

fn line(group: &str) -> MultiLine {
    MultiLine { group: group.into(), shared: vec![Prefix::host(address(1).into())], ..MultiLine::default() }
}

/// A table in which session 5 has the address, as a line of "acme".
fn fixture(version: u32) -> TableFixture {
    let mut bench = TableFixture::at_version(version, TUNNEL);
    assert!(log_in(&mut bench, &[(5, Some(line("acme")))]));
    bench
}

/// Opens these sessions with the same address in one command, and returns whether the table has accepted it.
fn log_in(bench: &mut TableFixture, sessions: &[(u16, Option<MultiLine>)]) -> bool {
    let put = |(id, line): &(u16, Option<MultiLine>)| {
        let mut row = open(*id, &format!("user{id}"), address(1));
        row.grant.multi_line = line.clone().map(Box::new);
        PutSession::of(row)
    };
    bench.change_sessions(TUNNEL, sessions.iter().map(put)).is_accepted()
}

fn holder(bench: &TableFixture) -> Option<u16> {
    bench.table.holder(address(1).into()).map(|(_, session)| session.get())
}

#[test]
fn only_lines_of_the_same_customer_share_a_fixed_address() {
    for mut bench in [14, 18].map(fixture) {
        let named = MultiLine { is_named: true, ..line("acme") };
        let from_a_pool = MultiLine { shared: Vec::new(), ..line("acme") };
        for other in [None, Some(line("other")), Some(named), Some(from_a_pool)] {
            assert!(!log_in(&mut bench, &[(1, other.clone())]), "{other:?}");
        }
        let accepted = (10..30).filter(|id| log_in(&mut bench, &[(*id, Some(line("acme")))]));
        assert_eq!(1 + accepted.count(), LINES_PER_ADDRESS_MAX);
        assert!(!log_in(&mut fixture(13), &[(1, Some(line("acme")))]));
    }
}

#[test]
fn hold_down_begins_when_the_last_line_leaves_also_after_a_snapshot() {
    for mut bench in [14, 18].map(fixture) {
        assert!(log_in(&mut bench, &[7, 3].map(|id| (id, Some(line("acme"))))));
        bench.table = through_snapshot(&bench.table);
        for id in [3, 5, 7] {
            assert_eq!((holder(&bench), bench.table.released().count()), (Some(id), 0));
            assert!(bench.remove(TUNNEL, id).is_accepted());
        }
        assert_eq!((holder(&bench), bench.table.released().count()), (None, 1));
    }
}

#[test]
fn refused_command_adds_no_holder() {
    for mut bench in [14, 18].map(fixture) {
        assert!(!log_in(&mut bench, &[(1, Some(line("acme"))), (2, None)]));
        assert_eq!(holder(&bench), Some(5));
    }
}

#[test]
fn line_cannot_leave_its_customer_and_keep_a_shared_address() {
    for mut bench in [14, 18].map(fixture) {
        assert!(log_in(&mut bench, &[(1, Some(line("acme")))]));
        assert!(!log_in(&mut bench, &[(1, None)]));
        assert!(!log_in(&mut bench, &[(5, Some(line("other")))]));
        assert!(bench.remove(TUNNEL, 1).is_accepted());
        assert!(log_in(&mut bench, &[(5, None)]));
    }
}
