//! A tunnel's timers: retransmission, setup timeout, retention after close, HELLO keepalive and call setup
//! timeout.

use std::time::Duration;

use super::Connection;
use super::event::{CallEnd, CloseReason};
use super::state::{Input, State};
use crate::avp::ResultCode;
use crate::call::CallInput;
use crate::channel::Overdue;
use crate::iana::{call_result, error_code, stop_result};
use crate::message::Message;

/// The error text in the StopCCN of a tunnel that was not established within
/// [`crate::Settings::setup_timeout`].
pub const NOT_IN_TIME: &str = "not established in time";

impl Connection {
    /// Returns when to call [`Self::handle_timeout`] next. The time may be in the past.
    pub fn poll_timeout(&self) -> Option<Duration> {
        if self.is_finished() {
            return None;
        }
        let calls = self.calls.next_deadline().filter(|_| !self.channel.is_full());
        let timers = [self.channel.poll_timeout(), self.deadline, self.hello_due(), calls];
        timers.into_iter().flatten().min()
    }

    /// Handles all timers that have expired by `now`.
    pub fn handle_timeout(&mut self, now: Duration) {
        if self.is_finished() {
            return;
        }
        if self.channel.handle_timeout(now).is_err() {
            self.step(now, Input::NoAnswer, CloseReason::NoAnswer);
        }
        if self.deadline.is_some_and(|deadline| deadline <= now) {
            self.deadline_passed(now);
        }
        if self.hello_due().is_some_and(|due| due <= now) {
            self.send_or_close(now, None, &Message::Hello);
        }
        // A call that has timed out waits until its CDN fits into the queue.
        while !self.channel.is_full()
            && let Some(local) = self.calls.expired(now)
        {
            let result = ResultCode::new(call_result::NOT_ESTABLISHED_IN_TIME);
            self.step_call(now, local, CallInput::Close, CallEnd::Local(result));
        }
    }

    /// Returns the message of an established tunnel for which [`Self::handle_timeout`] would now retransmit or give up.
    pub fn overdue(&self, now: Duration) -> Option<Overdue> {
        self.channel.overdue(now).filter(|_| self.state == State::Established)
    }

    /// Retransmits the [overdue](Self::overdue) message even beyond [`crate::Settings::max_retransmits`]. Call it
    /// before [`Self::handle_timeout`] if the peer is known to be alive.
    pub fn keep_retransmitting(&mut self, now: Duration) {
        if self.overdue(now).is_some() {
            self.channel.retransmit(now);
        }
    }

    /// Sends a HELLO now, unless an unacknowledged message already tests whether the peer is alive.
    pub fn probe(&mut self, now: Duration) {
        if self.state == State::Established && self.channel.is_idle() {
            self.send_or_close(now, None, &Message::Hello);
        }
    }

    /// Returns when the next HELLO is due: one interval after the peer's last message. No HELLO is needed
    /// while a message is unacknowledged, because its retransmissions already test the peer.
    fn hello_due(&self) -> Option<Duration> {
        let needs_hello = self.state == State::Established
            && !self.settings.hello_interval.is_zero()
            && self.channel.is_idle();
        needs_hello.then(|| self.silent_since + self.settings.hello_interval)
    }

    fn deadline_passed(&mut self, now: Duration) {
        self.deadline = None;
        match self.state {
            State::WaitCtlReply | State::WaitCtlConn => {
                let result =
                    ResultCode::with_error(stop_result::GENERAL_REQUEST, error_code::NONE, NOT_IN_TIME);
                self.step(now, Input::Close, CloseReason::Local(result));
            }
            State::Closing | State::Closed => self.step(now, Input::RetentionOver, CloseReason::NoAnswer),
            State::Idle | State::Established => {}
        }
    }
}
