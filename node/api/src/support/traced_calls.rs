//! Keeps the first lines of each call until its user name is known, so that a trace by name begins with the ICRQ.

use std::collections::{HashMap, VecDeque};

use holdfast_protocol::TunnelId;

use super::{TraceEvent, TraceSubject};

const CALLS_MAX: usize = 10_000;
const LINES_MAX: usize = 64;
/// Older lines belong to a call that has ended without a CDN.
const AGE_MAX_US: u64 = 120_000_000;

/// A tunnel, and the peer's ID of the session. That is the only ID which an ICRQ has.
pub type TracedCallId = (TunnelId, u32);

#[derive(Debug, Default)]
pub(super) struct TracedCalls(HashMap<TracedCallId, TracedCall>);

#[derive(Debug, Default)]
pub(super) struct TracedCall {
    pub subject: TraceSubject,
    early: VecDeque<TraceEvent>,
    /// The numbers of the traces that have all lines so far.
    followers: Vec<u64>,
    last_us: u64,
}

impl TracedCalls {
    /// Takes a call out, and adds what `subject` knows about it.
    pub(super) fn take(&mut self, id: TracedCallId, subject: TraceSubject) -> TracedCall {
        let mut call = self.0.remove(&id).unwrap_or_default();
        let knowledge = |it: &TraceSubject| (!it.user.is_empty(), it.line().is_known());
        if knowledge(&subject) >= knowledge(&call.subject) {
            call.subject = subject;
        }
        call
    }

    /// Puts a call back with its newest line, unless no trace can want more of it.
    pub(super) fn keep(&mut self, id: TracedCallId, mut call: TracedCall, line: TraceEvent) {
        call.last_us = line.at_us;
        if self.0.len() >= CALLS_MAX {
            // Making much room at once keeps this rare during a mass redial.
            let mut times = Vec::from_iter(self.0.values().map(|it| it.last_us));
            let median = *times.select_nth_unstable(CALLS_MAX / 2).1;
            self.0.retain(|_, it| it.last_us > median);
        }
        if call.subject.user.is_empty() {
            call.early.drain(..call.early.len().saturating_sub(LINES_MAX - 1));
            call.early.push_back(line);
        } else if call.followers.is_empty() {
            return;
        } else {
            call.early = VecDeque::new();
        }
        self.0.insert(id, call);
    }

    pub(super) fn forget(&mut self, id: TracedCallId) {
        self.0.remove(&id);
    }
}

impl TracedCall {
    /// Returns the lines that the trace `number` lacks, up to the newest one.
    pub(super) fn lines_for(&mut self, number: u64, newest: &TraceEvent) -> Vec<TraceEvent> {
        let is_new = !self.followers.contains(&number);
        self.followers.extend(is_new.then_some(number));
        let missed = self.early.iter().filter(|it| is_new && it.at_us + AGE_MAX_US >= newest.at_us);
        missed.chain([newest]).map(|line| TraceEvent { who: self.subject.name(), ..line.clone() }).collect()
    }
}
