//! Tests records that a server never acknowledges, in virtual time.

use super::*;

/// A sender, and a server that ignores the sessions whose names begin with `bad`.
#[derive(Default)]
pub(super) struct TimedRun {
    pub sender: Sender,
    pub now: Duration,
    pub is_down: bool,
    pub requests: u64,
    /// The server handles one record at a time, and needs this long for each.
    service_time: Duration,
    busy_until: Duration,
    stored: u64,
    next: u64,
    /// When each request ends, and whether it gets a reply.
    outcomes: BTreeSet<(Duration, RequestKey, bool)>,
}

impl TimedRun {
    pub(super) fn queue(&mut self, kind: &str, count: u64) {
        for sequence in self.next..self.next + count {
            self.sender.enqueue(self.now, &start(sequence, &format!("{kind}{sequence}")), GROUP);
        }
        self.next += count;
    }

    pub(super) fn advance(&mut self, seconds: u64) {
        let end = self.now + Duration::from_secs(seconds);
        while self.now < end {
            while let Some(&(_, key, is_stored)) = self.outcomes.first().filter(|(at, ..)| *at <= self.now) {
                self.outcomes.pop_first();
                self.stored += u64::from(is_stored);
                if is_stored {
                    self.sender.answered(self.now, key)
                } else {
                    self.sender.unanswered(self.now, key)
                }
            }
            for key in sent(&mut self.sender, self.now) {
                let is_bad = |sequence| {
                    self.sender.records[&sequence].record.session.acct_session_id.starts_with("bad")
                };
                let is_stored =
                    !self.is_down && !matches!(key, RequestKey::PendingRecord(sequence) if is_bad(sequence));
                self.busy_until = self.busy_until.max(self.now) + self.service_time;
                self.outcomes.insert((
                    self.busy_until + ms(if is_stored { 10 } else { 30_000 }),
                    key,
                    is_stored,
                ));
                self.requests += 1;
            }
            let timers =
                self.sender.poll_timeout().into_iter().chain(self.outcomes.first().map(|(at, ..)| *at));
            let next = timers.fold(end, Duration::min);
            assert!(next > self.now, "the caller would spin");
            self.now = next;
        }
    }
}

#[test]
fn bad_records_delay_no_later_record_or_update() {
    for bad in [1, 2, WINDOW as u64, 1_000] {
        for quiet_s in [0, 5, 29, 31, 36, 65, 600] {
            let mut run = TimedRun::default();
            run.queue("bad", bad);
            run.advance(quiet_s);
            run.queue("good", 20);
            run.advance(3);
            assert_eq!(run.stored, 20, "{bad} records, {quiet_s} s");
            run.sender.interim("isp", interim("online", 1));
            run.advance(4);
            assert_eq!(run.stored, 21, "{bad} records, {quiet_s} s");
        }
    }
}

#[test]
fn backlog_between_bad_records_is_delivered_after_an_outage() {
    for bad in [1, 10, 200] {
        let mut run = TimedRun { is_down: true, ..TimedRun::default() };
        for (kind, count) in [("bad", bad), ("good", 60), ("bad", bad)] {
            run.queue(kind, count);
        }
        run.advance(900);
        run.is_down = false;
        run.advance(60);
        assert_eq!(run.stored, 60, "{bad}");
    }
}

#[test]
fn bad_record_is_reported_instead_of_the_server_also_in_quiet_times() {
    let mut run = TimedRun::default();
    let report = |run: &TimedRun| {
        let records = run.sender.unanswered_records(run.now).next();
        (records.map(|it| (it.oldest.sequence, it.count, it.answers_others)), run.sender.silent().count())
    };
    run.queue("bad", 1);
    run.advance(36);
    assert_eq!(report(&run), (Some((0, 1, false)), 1), "either may be at fault");
    run.queue("good", 1);
    for _ in 0..600 {
        run.advance(1);
        assert_eq!(report(&run), (Some((0, 1, true)), 0));
    }
    run.is_down = true;
    run.queue("good", 2);
    run.advance(31);
    assert_eq!(report(&run), (Some((0, 1, true)), 1), "an outage is still detected");
}

#[test]
fn backlog_keeps_a_slow_server_busy_with_a_short_queue() {
    let mut run = TimedRun { service_time: ms(100), ..TimedRun::default() };
    run.queue("good", 1_000);
    run.advance(15);
    for second in 16..=90 {
        run.advance(1);
        assert!(run.busy_until < run.now + ms(2_000), "at {second} s, the client would retransmit");
        assert_eq!(run.stored, 10 * second - 1);
    }
}
