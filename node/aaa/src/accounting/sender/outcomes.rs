//! Handles the outcome of an accounting request: a reply, a timeout or a cancellation.

use std::time::Duration;

use holdfast_planted_bugs::{Bug, is_planted};

use super::record_backoff::LeftOut;
use super::{Key, RETRY_MAX, RETRY_MIN, Sender, ServerGroup, Silence};

impl Sender {
    /// Reports that a server has confirmed the request.
    pub fn answered(&mut self, now: Duration, key: Key) {
        let Some((group, _)) = self.landed(key) else {
            return;
        };
        group.silent = None;
        group.answered_at = Some(now);
        match key {
            Key::On(number) => group.on = group.on.filter(|(on, _)| *on != number),
            Key::Owed(sequence) => {
                self.tally.delivered += 1;
                self.drop_record(sequence);
                self.settle(now, sequence);
            }
            Key::Interim(number) => {
                self.tally.interims += 1;
                self.end_interim(number);
            }
        }
    }

    /// Reports that no server of the group has confirmed the request, despite retransmissions.
    pub fn unanswered(&mut self, now: Duration, key: Key) {
        if is_planted(Bug::AccountingSettledUnseen) {
            return self.answered(now, key);
        }
        self.tally.unanswered += 1;
        let Some((group, sent_at)) = self.landed(key) else {
            return;
        };
        if group.answered_at.is_some_and(|at| at > sent_at) {
            return self.left_out(now, sent_at, key);
        }
        // Requests that were in flight together time out together, so increase the backoff only once.
        let wait = match group.silent {
            Some(silence) if now < silence.until => None,
            Some(silence) => Some((silence.wait * 2).min(RETRY_MAX)),
            None => Some(RETRY_MIN),
        };
        if let Some(wait) = wait {
            let until = now + wait;
            group.silent = Some(Silence { wait, until });
        }
        for number in std::mem::take(&mut group.interims) {
            self.drop_interim(number);
        }
        match key {
            Key::On(_) => {}
            Key::Owed(sequence) => {
                let name = self
                    .records
                    .get(&sequence)
                    .map(|record| record.owed.session.acct_session_id.clone());
                name.iter().for_each(|name| self.refresh(name));
            }
            Key::Interim(number) => {
                self.tally.interims_dropped += 1;
                self.end_interim(number);
            }
        }
    }

    /// Handles a request that timed out although the group answered other requests.
    fn left_out(&mut self, now: Duration, sent_at: Duration, key: Key) {
        let sequence = match key {
            // An Accounting-On is sent only while no other request to its group is in flight.
            Key::On(_) => return,
            Key::Interim(number) => {
                self.tally.interims_dropped += 1;
                return self.end_interim(number);
            }
            Key::Owed(sequence) => sequence,
        };
        let Some(record) = self.records.get_mut(&sequence) else {
            return;
        };
        let left_out = LeftOut::after(record.left_out, sent_at, now);
        record.left_out = Some(left_out);
        let notice = left_out.notice(&record.owed, &record.group);
        let is_given_up = notice.as_ref().is_some_and(|notice| notice.given_up);
        self.notices.extend(notice);
        if is_given_up {
            self.tally.given_up += 1;
            self.drop_record(sequence);
            return self.settle(now, sequence);
        }
        record.rests = true;
        if let Some(group) = self.groups.get_mut(&record.group) {
            group.resting.insert((left_out.until, sequence));
        }
    }

    /// Requeues the ignored records whose backoff has expired.
    pub(super) fn wake(&mut self, now: Duration) {
        let mut due = Vec::new();
        for group in self.groups.values_mut() {
            while let Some(first) = group.resting.first().filter(|(at, _)| *at <= now) {
                due.push(first.1);
                group.resting.pop_first();
            }
        }
        for sequence in due {
            if let Some(record) = self.records.get_mut(&sequence) {
                record.rests = false;
                let name = record.owed.session.acct_session_id.clone();
                self.refresh(&name);
            }
        }
    }

    /// Reports that a request in flight was cancelled with an unknown outcome.
    pub fn cancelled(&mut self, key: Key) {
        self.landed(key);
        match key {
            Key::On(_) => {}
            // The tunnel may have returned to this node meanwhile.
            Key::Owed(sequence) => {
                if let Some(owed) = self.owed(sequence).cloned() {
                    self.refresh(&owed.session.acct_session_id);
                }
            }
            Key::Interim(number) => self.end_interim(number),
        }
    }

    /// Reports that a request can never be sent. Its record is removed from the table, but not counted as
    /// delivered.
    pub fn discarded(&mut self, now: Duration, key: Key) {
        self.cancelled(key);
        if let Key::Owed(sequence) = key {
            self.drop_record(sequence);
            self.settle(now, sequence);
        }
    }

    /// Removes a request from the in-flight set. Returns its group and send time.
    fn landed(&mut self, key: Key) -> Option<(&mut ServerGroup, Duration)> {
        let (group, sent_at) = self.under_way.remove(&key)?;
        let group = self.groups.get_mut(&group)?;
        group.under_way -= 1;
        Some((group, sent_at))
    }
}
