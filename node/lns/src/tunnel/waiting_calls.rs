//! The incoming calls that wait for admission while the node or the tunnel is overloaded.
//!
//! Their ICRQs are acknowledged, so they block no other message, but they get neither an answer nor a row. A call that
//! the LAC gives up has therefore cost next to nothing. See `docs/design/overload.md`.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use holdfast_cluster::records::{TunnelState, UnansweredCalls};
use holdfast_protocol::SessionId;
use holdfast_protocol::avp::ResultCode;
use holdfast_protocol::iana::{call_result, error_code};
use holdfast_protocol::message::{Cdn, Icrq};

use super::{Command, Tunnel, TunnelCounter};
use crate::{Now, rows};

/// Calls wait while this many control messages are queued behind the LAC's receive window.
const SEND_BACKLOG_MAX: usize = 128;
/// Refusals are sent only while the backlog is below this, so that they delay no ICRP.
const SEND_BACKLOG_IDLE: usize = 16;
/// The most calls that one change answers or refuses.
const CALLS_PER_CHANGE: usize = 64;
/// Once a call has waited this long, newer ones go first. In order of arrival, each would be answered just before its
/// subscriber gives up.
const NEWEST_FIRST_AFTER: Duration = Duration::from_secs(5);
/// The longest wait leaves the time for a setup within the 30 s that many LACs and CPEs allow. It differs between
/// tunnels, so that their subscribers do not redial together.
const WAIT_MS: std::ops::Range<u64> = 17_000..24_000;
/// Calls expire in batches at this interval.
const EXPIRY_INTERVAL: Duration = Duration::from_secs(1);
/// In a long queue, the ICRQs of this time share one commit, which is most of what a refused call costs.
const ACK_DELAY: Duration = Duration::from_millis(400);
const UNACKNOWLEDGED_MAX: u16 = 16;
/// In a short queue, they share one while this many changes are pending.
const PENDING_CHANGES_MAX: usize = 2;
/// A call whose vendor AVPs have more bytes cannot wait. The line information of RFC 5515 needs about 200.
const VENDOR_BYTES_MAX: usize = 2_048;

/// What the node's load means for a new call.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct CallAdmission {
    /// The call is answered only by [`Tunnel::admit_calls`].
    pub must_wait: bool,
    /// A call that waits displaces the oldest of its tunnel.
    pub is_queue_full: bool,
}

/// The waiting calls of a tunnel.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct CallBacklog {
    /// Their number.
    pub waiting: usize,
    /// How many of them [`Tunnel::admit_calls`] would answer now.
    pub admissible: usize,
    /// Whether they wait for the LAC's acknowledgements, and not for this node.
    pub is_limited_by_lac: bool,
}

#[derive(Debug, Default)]
pub(super) struct WaitingCalls {
    by_arrival: BTreeMap<u64, (Duration, Box<Icrq>)>,
    by_peer: BTreeMap<SessionId, u64>,
    arrivals: u64,
    /// The LAC's IDs of the expired calls whose CDN is not queued yet.
    refused: BTreeSet<SessionId>,
    longest_wait: Duration,
    next_expiry: Duration,
    acknowledge_at: Option<Duration>,
}

impl WaitingCalls {
    fn push(&mut self, now: Duration, icrq: Box<Icrq>) {
        self.arrivals += 1;
        self.by_peer.insert(icrq.assigned_session_id, self.arrivals);
        self.by_arrival.insert(self.arrivals, (now, icrq));
    }

    fn remove(&mut self, peer: SessionId) -> Option<Box<Icrq>> {
        self.refused.remove(&peer);
        self.by_arrival.remove(&self.by_peer.remove(&peer)?).map(|(_, icrq)| icrq)
    }

    /// The oldest call, if it has waited this long.
    fn overdue(&self, now: Duration, wait: Duration) -> Option<SessionId> {
        let (since, icrq) = self.by_arrival.values().next()?;
        (*since + wait <= now).then_some(icrq.assigned_session_id)
    }

    fn take_next(&mut self, now: Duration) -> Option<Box<Icrq>> {
        let mut calls = self.by_arrival.values();
        let is_long = self.overdue(now, NEWEST_FIRST_AFTER).is_some();
        let (_, icrq) = if is_long { calls.next_back() } else { calls.next() }?;
        self.remove(icrq.assigned_session_id)
    }

    pub(super) fn poll_timeout(&self) -> Option<Duration> {
        let expiry = self
            .by_arrival
            .values()
            .next()
            .map(|(since, _)| self.next_expiry.max(*since + self.longest_wait));
        expiry.into_iter().chain(self.acknowledge_at).min()
    }
}

impl Tunnel {
    /// Sets how new calls are admitted. Call it before each input.
    pub fn set_admission(&mut self, admission: CallAdmission) {
        self.admission = admission;
    }

    /// Describes the calls that wait for admission.
    pub fn call_backlog(&self) -> CallBacklog {
        let waiting = self.unanswered.as_ref().map_or(0, |calls| calls.by_arrival.len());
        let room = SEND_BACKLOG_MAX.saturating_sub(self.send_backlog());
        CallBacklog {
            waiting,
            admissible: waiting.min(room).min(CALLS_PER_CHANGE),
            is_limited_by_lac: waiting > 0 && room < SEND_BACKLOG_IDLE,
        }
    }

    /// Answers up to `count` waiting calls.
    pub fn admit_calls(&mut self, now: Now, count: usize) {
        self.expire_waiting_calls(now);
        for _ in 0..count.min(self.call_backlog().admissible) {
            if let Some(icrq) = self.unanswered.as_mut().and_then(|calls| calls.take_next(now.monotonic)) {
                self.answer_call(now, &icrq);
            }
        }
        self.process_pending(now);
    }

    pub(super) fn must_delay_call(&self) -> bool {
        self.admission.must_wait || self.call_backlog().waiting > 0 || self.send_backlog() >= SEND_BACKLOG_MAX
    }

    /// Whether a new Nr alone is not worth a change yet. An ICCN that the LAC has queued must not wait for the timer.
    pub(super) fn defers_acknowledgement(&self) -> bool {
        let Some(calls) = &self.unanswered else { return false };
        let messages = self.connection.progress().received.wrapping_sub(self.proposed.received);
        self.proposals.len() >= PENDING_CHANGES_MAX
            || (calls.acknowledge_at.is_some() && self.waiting.is_empty() && messages < UNACKNOWLEDGED_MAX)
    }

    /// Refuses the waiting calls that an earlier owner has listed in the row. RFC 2661 has no timer that would end them
    /// at the LAC.
    pub(super) fn refuse_calls_of_earlier_owner(&mut self, now: Now) {
        for id in self.notes.unanswered_calls.clone().iter().flat_map(UnansweredCalls::ids) {
            if self.state_now() == TunnelState::Established
                && let Some(peer) = self.connection.restore_request(id)
            {
                let calls = self.waiting_calls();
                calls.refused.insert(peer);
                calls.acknowledge_at = Some(now.monotonic);
            }
        }
    }

    /// Adds the list to a change that is needed anyway.
    pub(super) fn store_unanswered_calls(&mut self) {
        let peers = self.unanswered.iter().flat_map(|calls| calls.by_peer.keys().chain(&calls.refused));
        let current = UnansweredCalls::new(peers.map(|peer| self.connection.requested_id(*peer)).collect());
        let current = Some(current).filter(|current| !current.steps.is_empty());
        if current != self.notes.unanswered_calls {
            self.change_notes().unanswered_calls = current;
        }
    }

    fn waiting_calls(&mut self) -> &mut WaitingCalls {
        self.unanswered.get_or_insert_with(|| {
            let wait_ms = WAIT_MS.start + self.entropy.next_u64() % (WAIT_MS.end - WAIT_MS.start);
            Box::new(WaitingCalls { longest_wait: Duration::from_millis(wait_ms), ..WaitingCalls::default() })
        })
    }

    pub(super) fn delay_call(&mut self, now: Now, icrq: Box<Icrq>) {
        let (is_queue_full, calls) = (self.admission.is_queue_full, self.waiting_calls());
        let bytes: usize = icrq.vendor_avps.iter().map(|avp| avp.value.len()).sum();
        let displaced = match bytes > VENDOR_BYTES_MAX {
            true => Some(icrq.assigned_session_id),
            false => calls.overdue(now.monotonic, Duration::ZERO).filter(|_| is_queue_full),
        };
        calls.push(now.monotonic, icrq);
        if calls.overdue(now.monotonic, ACK_DELAY).is_some() {
            calls.acknowledge_at.get_or_insert(now.monotonic + ACK_DELAY);
        }
        self.count(TunnelCounter::CallDelayed);
        if let Some(peer) = displaced {
            self.count(TunnelCounter::CallDisplaced);
            self.refuse_waiting_call(now, peer);
        }
    }

    /// Forgets a call that will not be answered, and reports it.
    pub(super) fn drop_waiting_call(&mut self, now: Now, peer: SessionId) {
        if let Some(icrq) = self.unanswered.as_mut().and_then(|calls| calls.remove(peer)) {
            let call = rows::session_from_icrq(self.id, peer, &icrq, String::new(), now.table_ms);
            self.commands.push_back(Command::CallShed(Box::new(call)));
        }
    }

    /// Refuses the calls that have waited too long, as far as the control channel has the room.
    pub(super) fn refuse_overdue_calls(&mut self, now: Now) {
        self.expire_waiting_calls(now);
        let count = if self.send_backlog() < SEND_BACKLOG_IDLE { CALLS_PER_CHANGE } else { 0 };
        let Some(calls) = &mut self.unanswered else { return };
        calls.acknowledge_at.take_if(|at| *at <= now.monotonic);
        for peer in std::iter::from_fn(|| calls.refused.pop_first()).take(count) {
            // The codes for a lack of resources would make a Cisco LAC avoid the LNS for a minute.
            let result =
                ResultCode::with_error(call_result::ADMINISTRATIVE, error_code::NONE, "busy, try again");
            // This fails only if the tunnel is closing.
            let _ = self.connection.reject_call(now.monotonic, peer, Cdn::new(result));
        }
        self.unanswered.take_if(|calls| calls.by_arrival.is_empty() && calls.refused.is_empty());
    }

    fn expire_waiting_calls(&mut self, now: Now) {
        // The next owner could not answer these calls.
        let is_leaving = self.is_being_handed_over();
        let wait = match &mut self.unanswered {
            Some(_) if is_leaving => Duration::ZERO,
            Some(calls) if calls.next_expiry <= now.monotonic => {
                calls.next_expiry = now.monotonic + EXPIRY_INTERVAL;
                calls.longest_wait
            }
            Some(_) | None => return,
        };
        while let Some(peer) = self.unanswered.as_ref().and_then(|calls| calls.overdue(now.monotonic, wait)) {
            self.refuse_waiting_call(now, peer);
        }
    }

    fn refuse_waiting_call(&mut self, now: Now, peer: SessionId) {
        self.drop_waiting_call(now, peer);
        self.unanswered.iter_mut().for_each(|calls| _ = calls.refused.insert(peer));
    }

    /// The control messages that do not fit into the LAC's window. A huge window must not hide a full send queue.
    fn send_backlog(&self) -> usize {
        let window = usize::from(self.connection.peer().receive_window);
        usize::from(self.unacknowledged().1)
            .saturating_sub(window.min(holdfast_protocol::SEND_QUEUE_MESSAGES / 4))
    }
}
