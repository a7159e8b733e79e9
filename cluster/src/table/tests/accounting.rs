//! Tests of pending accounting records and of the replicated clock.

use std::assert_matches;

use super::*;

use crate::commands::{Acknowledge, Command, FinalTraffic, Finalize, Raise, Tick};
use crate::limits::TABLE_TIME_JUMP_MAX_MS;
use crate::records::{AccountingKind, Traffic};
use crate::table::Refusal;
use crate::testing::{TableFixture, address, connected, open};

#[test]
fn start_and_stop_are_queued_once_despite_renegotiation() {
    let mut bench = TableFixture::with_tunnel(0x0301);
    bench.advance_seconds(2);
    assert!(bench.put(0x0301, open(1, "ann", address(1))).is_accepted());
    assert!(bench.put(0x0301, connected(1)).is_accepted(), "renegotiates");
    assert!(bench.put(0x0301, open(1, "ann", address(1))).is_accepted());
    assert!(bench.put(0x0301, connected(1)).is_accepted());
    bench.advance_seconds(3);
    assert!(bench.remove(0x0301, 1).is_accepted());
    let record: Vec<_> = bench
        .table
        .outbox()
        .map(|record| {
            (
                record.sequence,
                record.kind,
                record.event_ms,
                record.event_unix_s,
                record.session.user().map(<[u8]>::to_vec),
            )
        })
        .collect();
    let user = Some(b"ann".to_vec());
    let expected =
        [(0, AccountingKind::Start, 2_000, 2, user.clone()), (1, AccountingKind::Stop, 5_000, 5, user)];
    assert_eq!(record, expected);
    assert!(bench.run(Acknowledge { sequences: vec![0] }).is_accepted());
    assert_eq!(bench.table.outbox().map(|record| record.sequence).collect::<Vec<_>>(), [1]);
}

#[test]
fn new_acct_session_id_queues_a_stop_and_a_start() {
    let mut bench = with_ann_online();
    let mut again = open(1, "ann", address(1));
    again.acct_session_id = "another".to_owned();
    assert!(bench.put(0x0301, again).is_accepted());
    let ids: Vec<_> = bench.table.outbox().map(|record| record.session.acct_session_id.clone()).collect();
    assert_eq!(ids, ["acct-1", "acct-1", "another"]);
}

#[test]
fn session_that_never_opened_has_no_accounting_records() {
    let mut bench = TableFixture::with_tunnel(0x0301);
    assert!(bench.put(0x0301, connected(1)).is_accepted());
    assert!(bench.remove(0x0301, 1).is_accepted());
    assert_eq!(bench.table.outbox().count(), 0);
}

#[test]
fn replicated_clock_advances_in_bounded_steps_and_never_goes_back() {
    let mut bench = TableFixture::new();
    bench.run(Tick { now_ms: 1_000_000, unix_s: 1, ..Tick::default() });
    assert_eq!(bench.table.now_ms(), TABLE_TIME_JUMP_MAX_MS);
    bench.run(Tick { now_ms: 1, unix_s: 2, ..Tick::default() });
    assert_eq!((bench.table.now_ms(), bench.table.unix_s()), (TABLE_TIME_JUMP_MAX_MS, 2));
}

#[test]
fn an_unknown_command_is_refused() {
    let mut bench = TableFixture::new();
    assert_matches!(refusal(bench.run(Command::default())), Refusal::Malformed(_));
}

fn finalize(sequence: u64, input_octets: u64) -> Finalize {
    let traffic = Some(Traffic { input_octets, ..Traffic::default() });
    Finalize { records: vec![FinalTraffic { sequence, traffic }] }
}

/// Also checks that the counters keep all 64 bits.
#[test]
fn s_161_final_counters_are_stored_once_in_the_stop() {
    let mut bench = TableFixture::at_version(3, 0x0301);
    assert!(bench.put(0x0301, open(1, "ann", address(1))).is_accepted());
    assert!(bench.remove(0x0301, 1).is_accepted());
    let early = bench.run(finalize(1, 7));
    assert_matches!(refusal(early), Refusal::Malformed(_), "older members do not know it");

    assert!(bench.run(Raise { version: 4 }).is_accepted());
    for (sequence, octets) in [(0, 5), (1, 1 << 33), (1, 9), (7, 1)] {
        assert!(bench.run(finalize(sequence, octets)).is_accepted());
    }
    let reported = |sequence| {
        let record = bench.table.pending_record(sequence).expect("record is still pending");
        record.traffic.as_ref().map(|traffic| traffic.input_octets)
    };
    assert_eq!(
        (reported(0), reported(1)),
        (None, Some(1 << 33)),
        "a Start has no counters, and the first report wins"
    );
}

#[test]
fn records_have_the_local_address_from_table_version_4() {
    let mut bench = TableFixture::at_version(3, 0x0301);
    assert!(bench.put(0x0301, open(1, "ann", address(1))).is_accepted());
    assert!(bench.run(Raise { version: 4 }).is_accepted());
    assert!(bench.remove(0x0301, 1).is_accepted());
    let ours = row(&bench, 0x0301).local;
    assert!(ours.is_some());
    let locals: Vec<_> = bench.table.outbox().map(|record| record.local.clone()).collect();
    assert_eq!(locals, [None, ours]);
}
