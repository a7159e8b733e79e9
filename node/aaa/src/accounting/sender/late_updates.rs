//! Keeps an Interim-Update from being stored after its session's Stop, which would lower the bill.
//!
//! A server may still be working on an update that it has not answered, so the Stop is *held* until the server must
//! have finished or dropped that update. Every member knows the unanswered updates of all members, so a failover keeps
//! the hold.
//!
//! A login of the same user ends the hold, because the server would count the old session against its limits. Only a
//! second copy of the Stop can then correct the bill. Not every billing system tolerates one: see [`HeldStopPolicy`].

use std::collections::BTreeMap;
use std::time::Duration;

use holdfast_cluster::records::AccountingKind;
use holdfast_cluster::table::PendingRecord;
use serde::{Deserialize, Serialize};

use super::Sender;

/// How long a server may work on a request. This is the default `max_request_time` of FreeRADIUS.
pub(crate) const SERVER_PROCESSING_TIME: Duration = Duration::from_secs(30);

/// How long a [`DeliveryNotice::LoginWaits`] applies. The login renews it several times per second.
const LOGIN_NOTICE_LIFETIME: Duration = Duration::from_secs(1);

/// What happens to a Stop while an update of its session is unanswered.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum HeldStopPolicy {
    /// The Stop is held unless a login waits for it, and is delivered once.
    #[default]
    Once,
    /// A Stop that was sent for a login is sent again when the hold would have ended.
    Repeat,
    /// No Stop is held, because the node is shutting down.
    Flush,
}

/// What the sender of every member needs to know. An update is identified by its Acct-Session-Id and Event-Timestamp.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum DeliveryNotice {
    /// A copy of this update may have reached a server just now.
    UpdateSent(String, u64),
    /// No server is working on this update.
    UpdateDone(String, u64),
    /// A login waits for the Stop with this sequence number.
    LoginWaits(u64),
    /// A server has confirmed this Stop, which stays pending to be repeated.
    StopConfirmed(u64),
}

/// How a Stop was affected by an unanswered update.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum StopEvent {
    /// The Stop is held.
    Held,
    /// The Stop was confirmed before the end of its hold, and is not repeated.
    Unprotected,
    /// The Stop with this sequence number was confirmed, and will be repeated.
    Repeating(u64),
}

#[derive(Clone, Copy, Debug, Default)]
pub(super) struct StopProgress {
    was_held: bool,
    login_waits_until: Option<Duration>,
    /// The last attempt was sent while an update could still be stored.
    is_early: bool,
    /// Only the repetition is pending.
    is_confirmed: bool,
}

#[derive(Debug, Default)]
pub(super) struct LateUpdates {
    policy: HeldStopPolicy,
    /// Until when each update could be stored, by session and timestamp. The members' windows bound its size.
    unanswered: BTreeMap<String, BTreeMap<u64, Duration>>,
    next_expiry: Duration,
    /// When this process started, on the caller's clock and in seconds since 1970.
    started: Option<(Duration, u64)>,
    events: Vec<StopEvent>,
}

impl LateUpdates {
    pub(super) fn expire(&mut self, now: Duration) {
        if now >= self.next_expiry {
            self.next_expiry = now + SERVER_PROCESSING_TIME;
            self.unanswered.retain(|_, updates| {
                updates.retain(|_, until| *until > now);
                !updates.is_empty()
            });
        }
    }

    /// Whether a Stop may be sent while an update of its session is in flight.
    pub(crate) fn may_overtake(&self, stop: StopProgress) -> bool {
        self.policy == HeldStopPolicy::Repeat && stop.login_waits_until.is_some() && !stop.is_confirmed
    }

    fn known_until(&self, stop: &PendingRecord) -> Option<Duration> {
        self.unanswered.get(&stop.session.acct_session_id)?.values().copied().max()
    }

    /// Until when an update from the previous process could be stored. That is too unlikely to hold every Stop for it,
    /// but a repetition delays nothing.
    fn unknown_until(&self, stop: &PendingRecord) -> Option<Duration> {
        let (started, started_unix_s) = self.started.filter(|_| self.policy == HeldStopPolicy::Repeat)?;
        let is_recent = stop.event_unix_s + 2 * SERVER_PROCESSING_TIME.as_secs() >= started_unix_s;
        (is_recent && stop.lasted() >= SERVER_PROCESSING_TIME).then_some(started + SERVER_PROCESSING_TIME)
    }
}

impl Sender {
    /// Sets the policy. The first call marks the start of this process; `unix_s` is the wall clock.
    pub fn set_held_stop_policy(&mut self, now: Duration, unix_s: u64, policy: HeldStopPolicy) {
        self.late_updates.started.get_or_insert((now, unix_s));
        if std::mem::replace(&mut self.late_updates.policy, policy) != policy {
            for (_, sequence) in std::mem::take(&mut self.paused) {
                self.resume(sequence);
            }
        }
    }

    /// Handles a notice from this node or from another member.
    pub fn handle_notice(&mut self, now: Duration, notice: &DeliveryNotice) {
        let unanswered = &mut self.late_updates.unanswered;
        match notice {
            DeliveryNotice::UpdateSent(session, unix_s) => {
                unanswered.entry(session.clone()).or_default().insert(*unix_s, now + SERVER_PROCESSING_TIME);
            }
            DeliveryNotice::UpdateDone(session, unix_s) => {
                let Some(updates) = unanswered.get_mut(session) else { return };
                updates.remove(unix_s);
                if updates.is_empty() {
                    unanswered.remove(session);
                }
                if let Some(&stop) = self.queues.get(session).and_then(|queue| queue.records.last()) {
                    self.resume(stop);
                }
            }
            DeliveryNotice::LoginWaits(sequence) => {
                if let Some(record) = self.records.get_mut(sequence) {
                    record.stop.login_waits_until = Some(now + LOGIN_NOTICE_LIFETIME);
                    self.resume(*sequence);
                }
            }
            DeliveryNotice::StopConfirmed(_) => {}
        }
    }

    /// Whether the policy allows repetitions, and this Stop may be one. After a failover, any held Stop may be.
    pub fn may_be_repetition(&self, sequence: u64) -> bool {
        let repeats = self.late_updates.policy == HeldStopPolicy::Repeat;
        self.records.get(&sequence).is_some_and(|record| {
            record.stop.is_confirmed || repeats && (record.stop.was_held || record.stop.is_early)
        })
    }

    /// Takes the events since the last call.
    pub fn take_stop_events(&mut self) -> Vec<StopEvent> {
        std::mem::take(&mut self.late_updates.events)
    }

    /// Pauses a record that is about to be sent, if it is a Stop that must be held. Returns whether it did.
    pub(super) fn hold_stop(&mut self, now: Duration, sequence: u64) -> bool {
        let Some(record) =
            self.records.get_mut(&sequence).filter(|it| it.record.kind == AccountingKind::Stop)
        else {
            return false;
        };
        let (updates, stop) = (&mut self.late_updates, &mut record.stop);
        let known = updates.known_until(&record.record).filter(|until| *until > now);
        let possible = known.max(updates.unknown_until(&record.record).filter(|until| *until > now));
        stop.is_early = possible.is_some();
        let until = match stop.is_confirmed {
            true => possible,
            false => known.filter(|_| stop.login_waits_until.is_none_or(|until| until <= now)),
        };
        let Some(until) = until.filter(|_| updates.policy != HeldStopPolicy::Flush) else {
            return false;
        };
        if !std::mem::replace(&mut stop.was_held, true) && !stop.is_confirmed {
            updates.events.push(StopEvent::Held);
        }
        self.pause(sequence, until);
        true
    }

    /// Queues a confirmed record again, if it is a Stop that must be repeated. Returns whether it did.
    pub(super) fn keep_for_repetition(&mut self, sequence: u64) -> bool {
        let Some(record) = self.records.get_mut(&sequence).filter(|record| record.stop.is_early) else {
            return false;
        };
        if self.late_updates.policy != HeldStopPolicy::Repeat {
            self.late_updates.events.push(StopEvent::Unprotected);
            return false;
        }
        (record.stop.is_confirmed, record.first_flight, record.backoff) = (true, None, None);
        self.late_updates.events.push(StopEvent::Repeating(sequence));
        self.resume(sequence);
        true
    }
}
