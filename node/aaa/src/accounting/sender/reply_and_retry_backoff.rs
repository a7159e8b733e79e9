//! Handles the outcome of an accounting request: a reply, a timeout or a cancellation.

use std::time::Duration;

use holdfast_planted_bugs::{Bug, is_planted};

use super::ignored_records::RecordBackoff;
use super::{Flight, RequestKey, Sender, ServerGroup};

impl Sender {
    /// Reports that a server has confirmed the request.
    pub fn answered(&mut self, now: Duration, key: RequestKey) {
        let Some((group, flight)) = self.remove_in_flight(key) else {
            return;
        };
        group.handle_reply(now, key, flight);
        match key {
            RequestKey::On(number) => group.on = group.on.filter(|(on, _)| *on != number),
            RequestKey::PendingRecord(sequence) => {
                group.unanswered.remove(&sequence);
                if !self.keep_for_repetition(sequence) {
                    self.counts.delivered += 1;
                    self.drop_record(sequence);
                    self.queue_acknowledgement(now, sequence);
                }
            }
            RequestKey::Interim(number) => {
                self.counts.interims += 1;
                self.end_interim(number);
            }
        }
    }

    /// Reports that no server of the group has confirmed the request, despite retransmissions.
    pub fn unanswered(&mut self, now: Duration, key: RequestKey) {
        if is_planted(Bug::AccountingSettledUnseen) {
            return self.answered(now, key);
        }
        self.counts.unanswered += 1;
        let is_ignored = self.is_ignored(key);
        let is_pending =
            matches!(key, RequestKey::PendingRecord(sequence) if self.records.contains_key(&sequence));
        let Some((group, flight)) = self.remove_in_flight(key) else {
            return;
        };
        let is_overtaken = group.is_overtaken(flight.number);
        if !is_ignored && !is_overtaken {
            group.handle_timeout(now, flight);
        }
        let stale =
            if group.is_unresponsive() { std::mem::take(&mut group.interims) } else { Default::default() };
        match key {
            RequestKey::On(_) => {}
            RequestKey::PendingRecord(sequence) if is_ignored => {
                group.report_later(now, sequence);
                self.back_off(now, sequence, is_overtaken.then(|| now.saturating_sub(flight.sent.at)));
            }
            RequestKey::PendingRecord(sequence) => {
                // If nothing else fails, the record is as likely to be at fault as the servers.
                match is_pending && group.is_idle() {
                    true => group.unanswered.insert(sequence, now),
                    false => group.unanswered.remove(&sequence),
                };
                self.resume(sequence);
            }
            RequestKey::Interim(number) => {
                self.counts.interims_dropped += 1;
                self.end_interim(number);
            }
        }
        stale.into_iter().for_each(|number| self.drop_interim(number));
    }

    /// Pauses an ignored record. See [`RecordBackoff::after_failure`] for `ignored_for`.
    fn back_off(&mut self, now: Duration, sequence: u64, ignored_for: Option<Duration>) {
        let record = self.records.get_mut(&sequence).expect("ignored records exist");
        let backoff = RecordBackoff::after_failure(record.backoff, ignored_for);
        record.backoff = Some(backoff);
        let notice = backoff.notice(&record.record, &record.group).filter(|_| ignored_for.is_some());
        self.warnings.extend(notice);
        self.pause(sequence, now + backoff.wait);
    }

    /// Reports that a request in flight was cancelled with an unknown outcome.
    pub fn cancelled(&mut self, key: RequestKey) {
        self.remove_in_flight(key);
        match key {
            RequestKey::On(_) => {}
            // The record may still be pending here, for example if its tunnel has moved to another node and back.
            // It must then be sent again.
            RequestKey::PendingRecord(sequence) => {
                if let Some(pending) = self.pending_record(sequence).cloned() {
                    self.advance_session_queue(&pending.session.acct_session_id);
                }
            }
            RequestKey::Interim(number) => self.end_interim(number),
        }
    }

    /// Reports that a request can never be sent. Its record is removed from the table, but not counted as
    /// delivered.
    pub fn discarded(&mut self, now: Duration, key: RequestKey) {
        self.cancelled(key);
        if let RequestKey::PendingRecord(sequence) = key {
            self.drop_record(sequence);
            self.queue_acknowledgement(now, sequence);
        }
    }

    /// Removes a request from the in-flight set, and returns it with its group.
    fn remove_in_flight(&mut self, key: RequestKey) -> Option<(&mut ServerGroup, Flight)> {
        let (group, flight) = self.in_flight.remove(&key)?;
        let group = self.groups.get_mut(&group)?;
        group.handle_ended(flight);
        if let RequestKey::PendingRecord(sequence) = key
            && !self.records.contains_key(&sequence)
        {
            group.unanswered.remove(&sequence);
        }
        Some((group, flight))
    }
}
