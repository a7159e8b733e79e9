//! Tests of the ordering, retries and acknowledgement of accounting records.

use std::assert_matches;

use holdfast_protocol::Group;

use super::acknowledgement::ACKNOWLEDGING_MAX;
use super::*;

mod bad_records;
mod held_stops;

const GROUP: Option<&str> = Some("isp");

pub(super) const fn ms(ms: u64) -> Duration {
    Duration::from_millis(ms)
}

fn row(name: &str) -> Arc<SessionRow> {
    Arc::new(SessionRow { acct_session_id: name.to_owned(), ..SessionRow::default() })
}

pub(super) fn tunnel(id: u16) -> TunnelId {
    TunnelId::new(id).expect("nonzero ID")
}

pub(super) fn pending_record(
    sequence: u64,
    kind: AccountingKind,
    name: &str,
    tunnel_id: u16,
) -> Arc<PendingRecord> {
    Arc::new(PendingRecord {
        sequence,
        nas: None,
        kind,
        event_ms: sequence * 10,
        event_elapsed_ms: 0,
        event_unix_s: 1_800_000_000 + sequence,
        tunnel: tunnel(tunnel_id),
        peer: None,
        host_name: Vec::new(),
        profile: String::new(),
        session: row(name),
        terminate_cause: 0,
        local: None,
        traffic: None,
    })
}

fn start(sequence: u64, name: &str) -> Arc<PendingRecord> {
    pending_record(sequence, AccountingKind::Start, name, 0x0101)
}

fn stop(sequence: u64, name: &str) -> Arc<PendingRecord> {
    pending_record(sequence, AccountingKind::Stop, name, 0x0101)
}

pub(super) fn traffic(input_octets: u64) -> Traffic {
    Traffic { input_octets, ..Traffic::default() }
}

pub(super) fn interim(name: &str, input_octets: u64) -> InterimSnapshot {
    InterimSnapshot {
        tunnel: Arc::default(),
        session: row(name),
        traffic: traffic(input_octets),
        lasted: Duration::ZERO,
        unix_s: 0,
    }
}

/// Polls the sender, and returns the keys of the requests that it sends.
fn sent(sender: &mut Sender, now: Duration) -> Vec<RequestKey> {
    let commands = std::iter::from_fn(|| sender.poll_output(now));
    commands
        .filter_map(|command| match command {
            Command::Send { key, .. } => Some(key),
            Command::Acknowledge(_) => None,
        })
        .collect()
}

fn acknowledges(sender: &mut Sender, now: Duration) -> Vec<u64> {
    let commands = std::iter::from_fn(|| sender.poll_output(now));
    commands
        .flat_map(|command| match command {
            Command::Acknowledge(sequences) => sequences,
            Command::Send { key, .. } => panic!("sends {key:?}"),
        })
        .collect()
}

#[test]
fn start_record_is_sent_once_and_dequeued_after_the_reply() {
    let mut sender = Sender::default();
    sender.enqueue(ms(0), &start(7, "a"), GROUP);
    sender.enqueue(ms(0), &start(7, "a"), GROUP);
    assert_eq!(sent(&mut sender, ms(0)), [RequestKey::PendingRecord(7)]);
    sender.answered(ms(5), RequestKey::PendingRecord(7));
    assert!(acknowledges(&mut sender, ms(5)).is_empty(), "acks are batched");
    assert_eq!(sender.poll_timeout(), Some(ms(205)));
    assert_eq!(acknowledges(&mut sender, ms(205)), [7]);
    sender.enqueue(ms(206), &start(7, "a"), GROUP);
    assert!(sent(&mut sender, ms(300)).is_empty(), "the record's removal is already proposed");
    sender.acknowledged(ms(300), &[7], false);
    assert_eq!(acknowledges(&mut sender, ms(500)), [7], "a proposal can be lost");
    sender.acknowledged(ms(600), &[7], true);
    assert_eq!((sender.poll_timeout(), sender.waiting()), (None, 0));
}

#[test]
fn record_without_a_server_group_is_dequeued_without_being_sent() {
    let mut sender = Sender::default();
    sender.enqueue(ms(0), &start(7, "a"), None);
    sender.enqueue(ms(0), &stop(8, "a"), None);
    assert_eq!(acknowledges(&mut sender, ms(200)), [7, 8]);
}

#[test]
fn outstanding_table_acknowledgements_are_limited() {
    let (mut sender, last) = (Sender::default(), ACKNOWLEDGING_MAX as u64);
    (0..=last).for_each(|sequence| sender.enqueue(ms(0), &start(sequence, "a"), None));
    let acked = acknowledges(&mut sender, ms(900));
    assert_eq!((acked.len(), sender.poll_timeout()), (ACKNOWLEDGING_MAX, None));
    sender.acknowledged(ms(900), &acked, true);
    assert_eq!(acknowledges(&mut sender, ms(900)), [last]);
}

#[test]
fn stop_waits_for_its_start_and_its_final_counters() {
    let mut sender = Sender::default();
    sender.enqueue(ms(0), &start(7, "a"), GROUP);
    sender.enqueue(ms(0), &stop(8, "a"), GROUP);
    assert_eq!(sent(&mut sender, ms(0)), [RequestKey::PendingRecord(7)]);
    assert!(sender.wants_traffic(8) && !sender.wants_traffic(7));
    sender.answered(ms(1), RequestKey::PendingRecord(7));
    assert!(sent(&mut sender, ms(1)).is_empty(), "its traffic is not known");
    sender.finalize(8, traffic(1));
    sender.finalize(8, traffic(2));
    let Some(Command::Send { request: Request::Pending(record, Some(reported)), .. }) =
        sender.poll_output(ms(1))
    else {
        panic!("the Stop is complete");
    };
    assert_eq!((record.sequence, reported.input_octets), (8, 1), "the first report wins");
}

#[test]
fn stop_with_final_counters_still_waits_for_its_start() {
    let mut sender = Sender::default();
    sender.enqueue(ms(0), &start(7, "a"), GROUP);
    sender.enqueue(ms(0), &stop(8, "a"), GROUP);
    sender.finalize(8, traffic(1));
    assert_eq!(sent(&mut sender, ms(0)), [RequestKey::PendingRecord(7)]);
    sender.answered(ms(1), RequestKey::PendingRecord(7));
    assert_eq!(sent(&mut sender, ms(1)), [RequestKey::PendingRecord(8)]);
}

#[test]
fn requests_in_flight_are_limited_per_server_group() {
    let mut sender = Sender::default();
    for sequence in 0..100 {
        sender.enqueue(ms(0), &start(sequence, &sequence.to_string()), GROUP);
    }
    sender.enqueue(ms(0), &start(100, "other"), Some("other"));
    let first = sent(&mut sender, ms(0));
    assert_eq!(first.len(), WINDOW + 1, "each group has its own window");
    assert!(
        first.contains(&RequestKey::PendingRecord(0)) && first.contains(&RequestKey::PendingRecord(100)),
        "the oldest first"
    );
    sender.answered(ms(1), RequestKey::PendingRecord(3));
    assert_eq!(sent(&mut sender, ms(1)), [RequestKey::PendingRecord(WINDOW as u64)]);
}

#[test]
fn s_160_dead_server_is_retried_forever_at_a_low_rate() {
    const DAY_S: u64 = 24 * 3_600;
    let mut run = bad_records::TimedRun::default();
    run.queue("good", 100);
    run.is_down = true;
    run.advance(DAY_S + 600);
    assert!((DAY_S / 5..DAY_S / 3).contains(&run.requests), "{}", run.requests);
    assert_eq!(run.sender.waiting(), 100, "nothing is lost");
    assert_eq!(run.sender.silent().collect::<Vec<_>>(), ["isp"]);
    assert_eq!(run.sender.unanswered_records(run.now).count(), 0, "no record is blamed");
    run.is_down = false;
    run.advance(32);
    assert_eq!(run.sender.waiting(), 0);
}

#[test]
fn unresponsive_group_does_not_block_other_groups() {
    let mut sender = Sender::default();
    sender.enqueue(ms(0), &start(1, "a"), GROUP);
    assert_eq!(sent(&mut sender, ms(0)), [RequestKey::PendingRecord(1)]);
    sender.unanswered(ms(1), RequestKey::PendingRecord(1));
    sender.enqueue(ms(2), &start(2, "b"), Some("other"));
    assert_eq!(sent(&mut sender, ms(2)), [RequestKey::PendingRecord(2)]);
}

#[test]
fn interim_is_dropped_instead_of_being_sent_late() {
    let mut sender = Sender::default();
    sender.interim("isp", interim("a", 1));
    sender.interim("isp", interim("a", 2));
    let Some(Command::Send { key, request: Request::Interim(reported), .. }) = sender.poll_output(ms(0))
    else {
        panic!("expected one request");
    };
    assert_eq!(reported.traffic.input_octets, 2, "the newer interim replaces the older");
    sender.interim("isp", interim("a", 3));
    assert!(sent(&mut sender, ms(0)).is_empty(), "the last one is not answered");
    sender.interim("isp", interim("b", 1));
    sender.interim("isp", interim("c", 1));
    sender.unanswered(ms(1), key);
    assert!(sent(&mut sender, ms(1)).is_empty(), "an unresponsive group's interims are dropped");
    sender.interim("isp", interim("d", 1));
    sender.interim("isp", interim("e", 1));
    let keys = sent(&mut sender, ms(60_000));
    assert_eq!(keys.len(), 1, "one update tests the servers");
    sender.answered(ms(60_001), keys[0]);
    assert_eq!(sender.silent().count(), 0);
    let next = sent(&mut sender, ms(60_001))[0];
    sender.answered(ms(60_002), next);
    let tally = sender.take_tally();
    assert_eq!((tally.unanswered, tally.interims_dropped, tally.interims), (1, 5, 2));
    assert!(sender.queues.is_empty() && sender.interims.is_empty());
}

#[test]
fn cancelled_and_discarded_requests_block_nothing() {
    let mut sender = Sender::default();
    sender.interim("isp", interim("a", 1));
    let update = sent(&mut sender, ms(0))[0];
    sender.enqueue(ms(1), &stop(9, "a"), GROUP);
    sender.finalize(9, traffic(2));
    for key in [update, RequestKey::PendingRecord(9)] {
        sender.cancelled(key);
        assert_eq!(sent(&mut sender, ms(2)), [RequestKey::PendingRecord(9)]);
    }
    sender.discarded(ms(3), RequestKey::PendingRecord(9));
    assert_eq!(acknowledges(&mut sender, ms(203)), [9]);
    assert_eq!(sender.take_tally().delivered, 0);
}

#[test]
fn session_has_at_most_one_request_in_flight() {
    let mut sender = Sender::default();
    sender.interim("isp", interim("a", 1));
    let keys = sent(&mut sender, ms(0));
    assert_eq!(keys.len(), 1);
    sender.enqueue(ms(1), &stop(9, "a"), GROUP);
    sender.finalize(9, traffic(2));
    assert!(sent(&mut sender, ms(1)).is_empty(), "the server would see the interim after the Stop");
    sender.answered(ms(2), keys[0]);
    assert_eq!(sent(&mut sender, ms(2)), [RequestKey::PendingRecord(9)]);
    sender.interim("isp", interim("a", 1));
    sender.answered(ms(3), RequestKey::PendingRecord(9));
    assert!(acknowledges(&mut sender, ms(203)) == [9], "an interim after the Stop is ignored");
}

#[test]
fn stop_replaces_a_queued_interim() {
    let mut sender = Sender::default();
    sender.interim("isp", interim("a", 1));
    sender.enqueue(ms(1), &stop(9, "a"), GROUP);
    assert!(sent(&mut sender, ms(1)).is_empty());
    sender.finalize(9, traffic(2));
    assert_eq!(sent(&mut sender, ms(1)), [RequestKey::PendingRecord(9)]);
}

#[test]
fn records_of_moved_tunnels_are_left_to_the_new_owner() {
    let mut sender = Sender::default();
    sender.enqueue(ms(0), &start(1, "a"), GROUP);
    sender.enqueue(ms(0), &pending_record(2, AccountingKind::Start, "b", 0x0201), GROUP);
    assert_eq!(sent(&mut sender, ms(0)).len(), 2);
    sender.retain(|tunnel| tunnel.group() == Group::new(1));
    assert_eq!(sender.waiting(), 1);
    sender.unanswered(ms(1), RequestKey::PendingRecord(2));
    sender.answered(ms(2), RequestKey::PendingRecord(1));
    assert_eq!(acknowledges(&mut sender, ms(202)), [1]);
    // The tunnel moves away and returns while its request is in flight.
    sender.enqueue(ms(300), &start(3, "c"), GROUP);
    assert_eq!(sent(&mut sender, ms(300)), [RequestKey::PendingRecord(3)]);
    sender.retain(|_| false);
    sender.enqueue(ms(301), &start(3, "c"), GROUP);
    assert!(sent(&mut sender, ms(301)).is_empty());
    sender.answered(ms(302), RequestKey::PendingRecord(3));
    assert_eq!(acknowledges(&mut sender, ms(502)), [3]);
}

#[test]
fn records_evicted_from_the_table_are_not_sent() {
    let mut sender = Sender::default();
    for sequence in 0..3 {
        sender.enqueue(ms(0), &start(sequence, &sequence.to_string()), GROUP);
    }
    sender.forget_before(2);
    assert_eq!(sent(&mut sender, ms(0)), [RequestKey::PendingRecord(2)]);
}

#[test]
fn accounting_on_is_sent_only_before_the_first_session() {
    let mut sender = Sender::default();
    sender.announce("isp", 5);
    let keys = sent(&mut sender, ms(0));
    assert_matches!(keys[..], [RequestKey::On(_)]);
    sender.unanswered(ms(10), keys[0]);
    assert_eq!(sent(&mut sender, ms(1_010)), keys, "again");
    sender.interim("isp", interim("a", 1));
    sender.answered(ms(1_011), keys[0]);
    assert!(sent(&mut sender, ms(1_011)).is_empty());

    sender.announce("isp", 5);
    sender.enqueue(ms(2_000), &start(1, "a"), GROUP);
    assert_eq!(
        sent(&mut sender, ms(2_000)),
        [RequestKey::PendingRecord(1)],
        "it would end this session at the server"
    );
    assert_eq!(sender.take_tally().on_given_up, 1);
}

#[test]
fn many_records_are_acknowledged_in_batches() {
    let mut sender = Sender::default();
    for sequence in 0..2_500 {
        sender.enqueue(ms(0), &start(sequence, "x"), None);
    }
    let parts: Vec<_> = std::iter::from_fn(|| sender.poll_output(ms(200)))
        .map(|command| match command {
            Command::Acknowledge(sequences) => sequences.len(),
            Command::Send { .. } => 0,
        })
        .collect();
    assert_eq!(parts, [1_024, 1_024, 452]);
}

/// Sends records 1 and `other` at `now`. The server answers `other`, and record 1 times out.
fn ignore_record_1(sender: &mut Sender, now: Duration, other: u64) {
    sender.enqueue(now, &start(other, "other"), GROUP);
    assert_eq!(sent(sender, now), [RequestKey::PendingRecord(1), RequestKey::PendingRecord(other)]);
    sender.answered(now + ms(1), RequestKey::PendingRecord(other));
    sender.unanswered(now + ms(30_000), RequestKey::PendingRecord(1));
    while sender.pending_record(1).is_some()
        && let Some(command) = sender.poll_output(now + ms(30_000))
    {
        match command {
            Command::Acknowledge(sequences) => sender.acknowledged(now + ms(30_000), &sequences, true),
            Command::Send { key, .. } => panic!("{key:?} is not due"),
        }
    }
}

#[test]
fn record_ignored_by_a_live_server_blocks_only_its_own_session() {
    let mut sender = Sender::default();
    sender.enqueue(ms(0), &start(1, "a"), GROUP);
    sender.enqueue(ms(0), &stop(2, "a"), GROUP);
    sender.finalize(2, traffic(1));
    ignore_record_1(&mut sender, ms(0), 10);
    assert_eq!(sender.silent().count(), 0);
    sender.enqueue(ms(30_001), &start(11, "b"), GROUP);
    assert_eq!(sent(&mut sender, ms(30_001)), [RequestKey::PendingRecord(11)]);
    sender.answered(ms(30_002), RequestKey::PendingRecord(11));
    assert_eq!(sender.poll_timeout(), Some(ms(30_202)), "to acknowledge");
    sender.poll_output(ms(30_202));
    assert_eq!(sender.poll_timeout(), Some(ms(31_000)));
    // The backoff grows, and a later attempt can still succeed.
    ignore_record_1(&mut sender, ms(31_000), 12);
    assert_eq!(sender.poll_timeout(), Some(ms(63_000)));
    assert_eq!(sent(&mut sender, ms(63_000)), [RequestKey::PendingRecord(1)]);
    sender.answered(ms(63_001), RequestKey::PendingRecord(1));
    assert_eq!(sent(&mut sender, ms(63_001)), [RequestKey::PendingRecord(2)]);
    assert!(sender.take_notices().is_empty());
}

#[test]
fn record_ignored_by_a_live_server_is_kept_until_the_caller_has_saved_it() {
    let mut sender = Sender::default();
    sender.enqueue(ms(0), &start(1, "a"), GROUP);
    sender.enqueue(ms(0), &stop(2, "a"), GROUP);
    sender.finalize(2, traffic(1));
    let (mut now, mut attempts) = (ms(0), 0);
    loop {
        attempts += 1;
        ignore_record_1(&mut sender, now, 10 + attempts);
        if sender.is_last_attempt(RequestKey::PendingRecord(1)) {
            break;
        }
        now = sender.poll_timeout().expect("it is tried again");
    }
    now += ms(30_000);
    assert!(now >= IGNORED_RECORD_TIMEOUT && now < IGNORED_RECORD_TIMEOUT + ms(1_300_000), "{now:?}");
    assert_eq!(
        Vec::from_iter(sender.take_notices().iter().map(|notice| notice.pending_record.sequence)),
        [1]
    );
    assert!(sender.pending_record(1).is_some(), "the file may be full");
    sender.discarded(now, RequestKey::PendingRecord(1));
    now += ms(200);
    let commands: Vec<_> = std::iter::from_fn(|| sender.poll_output(now)).collect();
    let [Command::Acknowledge(sequences), Command::Send { key: RequestKey::PendingRecord(2), .. }] =
        &commands[..]
    else {
        panic!("expected the Stop: {commands:?}");
    };
    assert!(sequences.contains(&1));
}

/// The one-day limit does not run while the server is completely unresponsive.
#[test]
fn no_record_is_abandoned_while_the_server_is_down() {
    let mut sender = Sender::default();
    sender.enqueue(ms(0), &start(1, "a"), GROUP);
    ignore_record_1(&mut sender, ms(0), 10);
    let mut now = sender.poll_timeout().expect("it is tried again");
    while now < IGNORED_RECORD_TIMEOUT * 7 {
        assert_eq!(sent(&mut sender, now), [RequestKey::PendingRecord(1)]);
        sender.unanswered(now + ms(30_000), RequestKey::PendingRecord(1));
        now = sender.poll_timeout().expect("it is tried again");
    }
    assert!(!sender.is_last_attempt(RequestKey::PendingRecord(1)) && sender.take_notices().is_empty());
    assert!(sent(&mut sender, now).len() == 1 && sender.unanswered_records(now).count() == 1);
}
