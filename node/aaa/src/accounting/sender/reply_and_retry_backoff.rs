//! Handles the outcome of an accounting request (a reply, a timeout or a cancellation), and backs off while a
//! server group is unresponsive.

use std::time::Duration;

use holdfast_planted_bugs::{Bug, is_planted};

use super::ignored_records::RecordBackoff;
use super::{GroupBackoff, RequestKey, Sender, ServerGroup};

/// Bounds of the exponential backoff while a server group is unresponsive.
pub(super) const RETRY_MIN: Duration = Duration::from_secs(1);
pub(super) const RETRY_MAX: Duration = Duration::from_secs(30);

impl Sender {
    /// Reports that a server has confirmed the request.
    pub fn answered(&mut self, now: Duration, key: RequestKey) {
        let Some((group, _)) = self.remove_in_flight(key) else {
            return;
        };
        group.backoff = None;
        group.answered_at = Some(now);
        match key {
            RequestKey::On(number) => group.on = group.on.filter(|(on, _)| *on != number),
            RequestKey::Owed(sequence) => {
                self.counts.delivered += 1;
                self.drop_record(sequence);
                self.queue_acknowledgement(now, sequence);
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
        let Some((group, sent_at)) = self.remove_in_flight(key) else {
            return;
        };
        if group.answered_at.is_some_and(|at| at > sent_at) {
            return self.handle_ignored_request(now, sent_at, key);
        }
        // Requests that were in flight together time out together, so increase the backoff only once.
        let wait = match group.backoff {
            Some(silence) if now < silence.until => None,
            Some(silence) => Some((silence.wait * 2).min(RETRY_MAX)),
            None => Some(RETRY_MIN),
        };
        if let Some(wait) = wait {
            let until = now + wait;
            group.backoff = Some(GroupBackoff { wait, until });
        }
        for number in std::mem::take(&mut group.interims) {
            self.drop_interim(number);
        }
        match key {
            RequestKey::On(_) => {}
            RequestKey::Owed(sequence) => {
                let name =
                    self.records.get(&sequence).map(|record| record.record.session.acct_session_id.clone());
                name.iter().for_each(|name| self.advance_session_queue(name));
            }
            RequestKey::Interim(number) => {
                self.counts.interims_dropped += 1;
                self.end_interim(number);
            }
        }
    }

    /// Handles a request that timed out although the group answered other requests.
    fn handle_ignored_request(&mut self, now: Duration, sent_at: Duration, key: RequestKey) {
        let sequence = match key {
            // An Accounting-On is sent only while no other request to its group is in flight.
            RequestKey::On(_) => return,
            RequestKey::Interim(number) => {
                self.counts.interims_dropped += 1;
                return self.end_interim(number);
            }
            RequestKey::Owed(sequence) => sequence,
        };
        let Some(record) = self.records.get_mut(&sequence) else {
            return;
        };
        let left_out = RecordBackoff::after_failure(record.backoff, sent_at, now);
        record.backoff = Some(left_out);
        let notice = left_out.notice(&record.record, &record.group);
        let is_given_up = notice.as_ref().is_some_and(|notice| notice.given_up);
        self.warnings.extend(notice);
        if is_given_up {
            self.counts.given_up += 1;
            self.drop_record(sequence);
            return self.queue_acknowledgement(now, sequence);
        }
        record.in_backoff = true;
        if let Some(group) = self.groups.get_mut(&record.group) {
            group.retries.insert((left_out.until, sequence));
        }
    }

    /// Requeues the ignored records whose backoff has expired.
    pub(super) fn requeue_due_records(&mut self, now: Duration) {
        let mut due = Vec::new();
        for group in self.groups.values_mut() {
            while let Some(first) = group.retries.first().filter(|(at, _)| *at <= now) {
                due.push(first.1);
                group.retries.pop_first();
            }
        }
        for sequence in due {
            if let Some(record) = self.records.get_mut(&sequence) {
                record.in_backoff = false;
                let name = record.record.session.acct_session_id.clone();
                self.advance_session_queue(&name);
            }
        }
    }

    /// Reports that a request in flight was cancelled with an unknown outcome.
    pub fn cancelled(&mut self, key: RequestKey) {
        self.remove_in_flight(key);
        match key {
            RequestKey::On(_) => {}
            // The record may still be pending here, for example if its tunnel has moved to another node and back.
            // It must then be sent again.
            RequestKey::Owed(sequence) => {
                if let Some(pending) = self.owed(sequence).cloned() {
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
        if let RequestKey::Owed(sequence) = key {
            self.drop_record(sequence);
            self.queue_acknowledgement(now, sequence);
        }
    }

    /// Removes a request from the in-flight set. Returns its group and send time.
    fn remove_in_flight(&mut self, key: RequestKey) -> Option<(&mut ServerGroup, Duration)> {
        let (group, sent_at) = self.in_flight.remove(&key)?;
        let group = self.groups.get_mut(&group)?;
        group.in_flight -= 1;
        Some((group, sent_at))
    }
}
