//! Tracks the in-flight probes (LCP echoes that measure loss and latency) of one subscriber line, and matches
//! replies to them. The packet thread visits each line once per second.

use std::time::Duration;

use super::loss_classifier::LossClassifier;
use super::{EchoReply, LineQualityMeter, ProbeSettings};

/// Maximum number of probes in flight. A probe's outcome is final this many visits after it was sent, so a
/// later reply is a loss.
const IN_FLIGHT: usize = 4;
/// Maximum number of replies per second and line to forward to other nodes. A subscriber can forge any number
/// of them.
const PASSED_PER_SECOND: u8 = 4;

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
enum ProbeStatus {
    /// No probe was sent at that visit.
    #[default]
    None,
    Pending,
    Answered,
    /// Excluded from the loss statistics. A reply still gives a round-trip time.
    Excluded,
}

#[derive(Clone, Copy, Debug, Default)]
struct Probe {
    /// Microseconds since boot, modulo 2^32.
    sent_us: u32,
    id: u8,
    outcome: ProbeStatus,
    /// The rate of the probes has changed since this one was sent.
    is_outdated: bool,
}

/// What to do with an Echo-Reply.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ReplyAction {
    /// Nothing more: the round-trip time has been recorded.
    Measured,
    /// Forward the reply to the node that sent the probe.
    Pass(u32),
    /// Drop the reply, because it is late, repeated or forged.
    Stray,
    /// Pass the reply to the session's actor, because it does not answer a probe.
    Keepalive,
}

/// The probe state of one subscriber line.
#[derive(Clone, Copy, Debug)]
pub struct LineProber {
    /// The in-flight probes, newest first.
    probes: [Probe; IN_FLIGHT],
    classifier: LossClassifier,
    /// Counts visits. It starts from a different value on each line, so that lines with intervals above a
    /// second are not all probed in the same second.
    visits: u32,
    /// Visits since the last probe.
    idle: u16,
    next_id: u8,
    relayed: u8,
    keepalive_due: bool,
    /// Whether the CPE is known to copy the data of a request into its reply.
    copies_data: bool,
}

impl LineProber {
    /// `seed` spreads the lines over time.
    pub(super) fn new(seed: u16) -> Self {
        Self {
            probes: Default::default(),
            classifier: LossClassifier::default(),
            visits: seed.into(),
            idle: u16::MAX,
            next_id: seed as u8,
            relayed: 0,
            keepalive_due: false,
            copies_data: false,
        }
    }

    /// Loads the state, which can span two cache lines.
    #[inline]
    pub(super) fn prefetch(&self) {
        std::hint::black_box((self.probes[0].sent_us, self.copies_data));
    }

    /// Finalizes the outcome of the oldest probe, and returns whether a new probe is due. Must be called once
    /// per second.
    pub fn visit(&mut self, plan: ProbeSettings, meter: &LineQualityMeter) -> bool {
        self.probes.rotate_right(1);
        let oldest = std::mem::take(&mut self.probes[0]);
        self.finalize_probe(oldest, plan, meter);
        let is_scheduled = self.is_scheduled(plan);
        self.count_visit(plan);
        is_scheduled && self.idle >= self.classifier.period_s().into()
    }

    /// A cheap substitute for [`Self::visit`] that needs no session lookup. Returns `true` if no probe is in
    /// flight or due, so that the full visit can be skipped.
    pub fn skip_visit(&mut self, plan: ProbeSettings) -> bool {
        let is_idle =
            !self.is_scheduled(plan) && self.probes.iter().all(|probe| probe.outcome == ProbeStatus::None);
        if is_idle {
            self.count_visit(plan);
        }
        is_idle
    }

    /// Whether the probe interval ends at the next visit.
    fn is_scheduled(&self, plan: ProbeSettings) -> bool {
        plan.interval_s > 0 && self.visits.wrapping_add(1).is_multiple_of(plan.interval_s.into())
    }

    fn count_visit(&mut self, plan: ProbeSettings) {
        (self.idle, self.relayed) = (self.idle.saturating_add(1), 0);
        // Keepalives must not become due during a pause, or all lines would send one at its end.
        if plan.interval_s > 0 {
            self.visits = self.visits.wrapping_add(1);
            self.keepalive_due |= plan.keepalive_s > 0 && self.visits.is_multiple_of(plan.keepalive_s.into());
        }
    }

    /// Records the probe that [`Self::visit`] has asked for, and returns its Identifier.
    pub fn send(&mut self, now: Duration) -> u8 {
        (self.idle, self.next_id) = (0, self.next_id.wrapping_add(1));
        self.probes[0] = Probe {
            sent_us: now.as_micros() as u32,
            id: self.next_id,
            outcome: ProbeStatus::Pending,
            is_outdated: false,
        };
        self.next_id
    }

    /// Processes an Echo-Reply that has arrived at this node.
    pub fn receive(
        &mut self,
        now: Duration,
        reply: EchoReply,
        plan: ProbeSettings,
        meter: &LineQualityMeter,
    ) -> ReplyAction {
        self.copies_data |= reply.sender == Some(plan.node);
        match reply.sender {
            None if !self.copies_data && self.measure(now, reply.id, meter) => ReplyAction::Measured,
            None => ReplyAction::Keepalive,
            Some(node) if node == plan.node && self.measure(now, reply.id, meter) => ReplyAction::Measured,
            Some(node) if node != plan.node && self.relayed < PASSED_PER_SECOND => {
                self.relayed += 1;
                ReplyAction::Pass(node)
            }
            Some(_) => ReplyAction::Stray,
        }
    }

    /// Records that the reply with this Identifier arrived at `now`. Returns `false` if no such probe is awaited.
    pub fn measure(&mut self, now: Duration, id: u8, meter: &LineQualityMeter) -> bool {
        let matches = |probe: &&mut Probe| {
            matches!(probe.outcome, ProbeStatus::Pending | ProbeStatus::Excluded) && probe.id == id
        };
        let Some(probe) = self.probes.iter_mut().find(matches) else {
            return false;
        };
        probe.outcome = match probe.outcome {
            ProbeStatus::Excluded => {
                // This probe gets no outcome, but its reply must end a silence.
                if meter.streak().is_lost {
                    meter.note_streak(false, 0);
                }
                ProbeStatus::None
            }
            _ => ProbeStatus::Answered,
        };
        // `now` is an estimate for a reply that another node has passed here, and can lie before the send time.
        let round_trip = (now.as_micros() as u32).wrapping_sub(probe.sent_us).cast_signed();
        meter.note_reply(round_trip.max(1).cast_unsigned());
        true
    }

    /// Whether the session's owner should see the reply that has just arrived; see [`ProbeSettings::keepalive_s`].
    pub fn take_keepalive(&mut self) -> bool {
        std::mem::take(&mut self.keepalive_due)
    }

    /// Forgets the probes in flight, because this node may have missed their replies.
    pub fn forget_probes(&mut self) {
        self.probes = Default::default();
    }

    /// Excludes the unanswered probes from the loss statistics, because their replies may get lost inside the
    /// cluster.
    pub fn exclude_probes_from_loss(&mut self) {
        let awaited = self.probes.iter_mut().filter(|probe| probe.outcome == ProbeStatus::Pending);
        awaited.for_each(|probe| probe.outcome = ProbeStatus::Excluded);
    }

    fn finalize_probe(&mut self, probe: Probe, plan: ProbeSettings, meter: &LineQualityMeter) {
        let is_lost = probe.outcome == ProbeStatus::Pending;
        if matches!(probe.outcome, ProbeStatus::None | ProbeStatus::Excluded) {
            return;
        }
        let period = self.classifier.period_s();
        meter.note_streak(is_lost, plan.interval_s.max(period.into()));
        if probe.is_outdated {
            return self.classifier.record_outdated(is_lost);
        }
        meter.note_outcomes(self.classifier.record(is_lost, plan.interval_s), self.classifier.echoes());
        if self.classifier.period_s() != period {
            self.probes.iter_mut().for_each(|probe| probe.is_outdated = true);
        }
    }
}
