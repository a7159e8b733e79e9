//! Paces new calls, and ends calls and tunnels on command.

use std::time::Duration;

use holdfast_protocol::iana::stop_result;
use rand::RngExt;

use super::super::json_messages::{HangUpMethod, SessionState};
use super::super::subscriber::Call;
use super::super::tunnel::State;
use super::LacFleet;

/// Maximum number of calls placed in one pass, so that replies are read in between.
const MAX_PER_PASS: u32 = 256;
/// The timers of subscribers who redial.
const CALL_TIMEOUT: Duration = Duration::from_secs(30);
const REDIAL_AFTER: std::ops::Range<Duration> = Duration::from_secs(2)..Duration::from_secs(6);

/// Calls still to be placed, and how fast.
#[derive(Debug, Default)]
pub(crate) struct DialSchedule {
    remaining: u32,
    /// Interval between calls. Zero means no pacing.
    gap: Duration,
    next: Duration,
    /// Maximum number of concurrent call setups.
    concurrency: u64,
    /// Index at which the search for idle subscribers resumes.
    cursor: u32,
}

impl DialSchedule {
    /// Calls that are still to be placed.
    pub(super) fn remaining(&self) -> u32 {
        self.remaining
    }

    /// Returns when the next call is due, unless the concurrency limit is reached.
    pub(super) fn poll_timeout(&self, pending: u64) -> Option<Duration> {
        (self.remaining > 0 && pending < self.concurrency).then_some(self.next)
    }
}

impl LacFleet {
    /// Places calls for `sessions` idle subscribers, at `rate` per second and with at most `concurrency`
    /// setups in progress.
    pub fn dial(&mut self, now: Duration, sessions: u32, rate: Option<f64>, concurrency: Option<u32>) {
        let gap = rate
            .filter(|rate| *rate > 0.0)
            .map_or(Duration::ZERO, |rate| Duration::from_secs_f64(1.0 / rate));
        let concurrency = concurrency.map_or(u64::MAX, u64::from);
        self.dialler = DialSchedule { remaining: sessions, gap, next: now, concurrency, cursor: 0 };
        self.continue_dialling(now);
    }

    /// Places a call for each idle subscriber from index `from` on, instead of the calls still to be placed.
    pub(crate) fn dial_from(&mut self, now: Duration, from: u32) {
        let remaining = (self.subscribers.len() as u32).saturating_sub(from);
        self.dialler =
            DialSchedule { remaining, gap: Duration::ZERO, next: now, concurrency: u64::MAX, cursor: from };
        self.continue_dialling(now);
    }

    pub(super) fn continue_dialling(&mut self, now: Duration) {
        for _ in 0..MAX_PER_PASS {
            if self.dialler.poll_timeout(self.counts.pending).is_none_or(|due| due > now) {
                return;
            }
            let Some(index) = self.next_idle() else {
                self.dialler.remaining = 0;
                return;
            };
            self.dialler.remaining -= 1;
            self.dialler.next += self.dialler.gap;
            self.call(now, index);
        }
    }

    fn next_idle(&mut self) -> Option<u32> {
        let count = self.subscribers.len() as u32;
        let first = self.dialler.cursor;
        let index = (first..count).find(|index| self.subscribers[*index as usize].is_idle())?;
        self.dialler.cursor = index + 1;
        Some(index)
    }

    fn call(&mut self, now: Duration, index: u32) {
        let subscriber = &mut self.subscribers[index as usize];
        subscriber.state = SessionState::Pending;
        subscriber.renegotiated = false;
        subscriber.redial_timer = self.plan.redial.then(|| now + CALL_TIMEOUT);
        let tunnel = subscriber.tunnel;
        self.schedule_subscriber_timer(index);
        self.counts.requested += 1;
        self.counts.pending += 1;
        match self.tunnels[tunnel as usize].state {
            State::Established => {
                self.place_call(tunnel, index);
                self.flush_tunnel(now, tunnel);
            }
            State::WaitReply | State::Closing => self.tunnels[tunnel as usize].waiting.push(index),
            State::Idle => {
                self.tunnels[tunnel as usize].waiting.push(index);
                self.open_tunnel(now, tunnel);
            }
        }
    }

    pub(super) fn schedule_redial(&mut self, now: Duration, index: u32) {
        let subscriber = &mut self.subscribers[index as usize];
        let redials = self.plan.redial && subscriber.state != SessionState::Idle;
        subscriber.redial_timer = redials.then(|| now + self.rng.random_range(REDIAL_AFTER));
        self.schedule_subscriber_timer(index);
    }

    pub(super) fn run_redial_timer(&mut self, now: Duration, index: u32) {
        let subscriber = &mut self.subscribers[index as usize];
        match (subscriber.redial_timer.take_if(|at| *at <= now), &subscriber.call) {
            (None, _) => {}
            (Some(_), Some(call)) if call.established => {}
            (Some(_), Some(_)) => self.disconnect(now, index, Some("not online in time".into())),
            (Some(_), None) if subscriber.is_idle() => self.call(now, index),
            // The tunnel is still being opened.
            (Some(_), None) => subscriber.redial_timer = Some(now + CALL_TIMEOUT),
        }
    }

    pub(super) fn open_tunnel(&mut self, now: Duration, index: u32) {
        let lac = self.tunnels[index as usize].lac;
        self.counts.first_sccrq.get_or_insert(now);
        self.forget_tunnel_id(index);
        let local = self.unused_tunnel_id(lac);
        self.ids[usize::from(lac)].insert(local, index);
        let challenge = self.rng.random();
        let repeat = self.repeat.filter(|_| self.measuring_tunnels().contains(&index));
        let tunnel = &mut self.tunnels[index as usize];
        self.counts.retransmitted += tunnel.retransmitted();
        tunnel.remote = self.plan.target;
        tunnel.open(now, &self.traits[usize::from(lac)], local, challenge);
        tunnel.set_retransmit_interval(repeat);
        self.flush_tunnel(now, index);
    }

    /// Queues the ICRQ of a subscriber whose tunnel is up.
    pub(super) fn place_call(&mut self, tunnel: u32, index: u32) {
        if let Some(mark) = &mut self.mark {
            mark.note_call_placed(tunnel);
        }
        self.serial = self.serial.wrapping_add(1);
        match self.tunnels[tunnel as usize].place_call(index, self.serial, self.plan.is_outgoing(index)) {
            Some(session) => {
                let call = Call::new(session, self.serial, self.plan.sequencing);
                self.subscribers[index as usize].call = Some(call);
            }
            None => {
                self.counts.pending -= 1;
                self.counts.failed("no session id left in the tunnel");
                self.subscribers[index as usize].state = SessionState::Failed;
            }
        }
    }

    /// Ends up to `sessions` calls, starting at subscriber index `from`.
    pub fn hang_up(&mut self, now: Duration, from: u32, sessions: Option<u32>, by: HangUpMethod) {
        let mut left = sessions.unwrap_or(u32::MAX);
        for index in from..self.subscribers.len() as u32 {
            if left == 0 {
                return;
            }
            let subscriber = &mut self.subscribers[index as usize];
            let Some(call) = subscriber.call.as_mut().filter(|call| !call.ending) else {
                continue;
            };
            left -= 1;
            call.ending = true;
            call.ping.stop();
            subscriber.state = SessionState::Closing;
            match by {
                HangUpMethod::Terminate if call.client.is_some() => {
                    self.drive_client(now, index, |client, ctx| {
                        client.terminate(ctx);
                        None
                    })
                }
                HangUpMethod::Terminate | HangUpMethod::Disconnect => self.disconnect(now, index, None),
                HangUpMethod::PowerLoss => {
                    let (tunnel, session) = (subscriber.tunnel, call.local);
                    self.tunnels[tunnel as usize].forget_call(session);
                    self.call_ended(now, index, None);
                }
            }
            self.schedule_subscriber_timer(index);
        }
    }

    /// Ends every tunnel by StopCCN.
    pub fn close(&mut self, now: Duration) {
        self.dialler.remaining = 0;
        self.subscribers.iter_mut().for_each(|subscriber| subscriber.redial_timer = None);
        for index in 0..self.tunnels.len() as u32 {
            let tunnel = &mut self.tunnels[index as usize];
            if !matches!(tunnel.state, State::Established | State::WaitReply) {
                continue;
            }
            self.counts.tunnels_open -= u64::from(tunnel.state == State::Established);
            tunnel.close(stop_result::GENERAL_REQUEST);
            self.drop_calls(now, index, None);
            self.flush_tunnel(now, index);
        }
    }

    /// Discards the state of tunnels without notifying the LNS, as if their LAC had lost power.
    pub(crate) fn drop_tunnels_silently(&mut self, now: Duration, tunnels: Option<u32>) {
        let count = tunnels.unwrap_or(u32::MAX).min(self.tunnels.len() as u32);
        for index in 0..count {
            self.counts.tunnels_open -= u64::from(self.is_tunnel_up(index));
            self.drop_calls(now, index, None);
            self.forget_tunnel_id(index);
            let tunnel = &mut self.tunnels[index as usize];
            self.counts.retransmitted += tunnel.retransmitted();
            tunnel.reset();
        }
    }

    /// Ends all calls of a tunnel without sending CDNs. A `reason` of `None` means intentional hang-ups.
    pub(super) fn drop_calls(&mut self, now: Duration, index: u32, reason: Option<&str>) {
        for subscriber in self.tunnels[index as usize].take_calls() {
            self.call_ended(now, subscriber, reason.map(str::to_owned));
        }
    }

    fn forget_tunnel_id(&mut self, index: u32) {
        let tunnel = &self.tunnels[index as usize];
        let ids = &mut self.ids[usize::from(tunnel.lac)];
        if ids.get(&tunnel.local) == Some(&index) {
            ids.remove(&tunnel.local);
        }
    }
}
