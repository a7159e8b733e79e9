//! Decides whether unanswered probes (LCP echoes that measure a line) are loss, or come from a CPE that
//! ignores or rate-limits echoes.
//!
//! ```text
//!   Unanswered --a reply--> Watching --minutes without loss--> Trusted
//!                            |   ^ ^
//!                  much loss |   | +---------------------+
//!                            v   | a loss                | no loss
//!                            Trial --no loss--> Confirming --loss--> Limited
//! ```
//!
//! Real loss does not depend on the rate of the probes. A trial therefore probes more slowly, and a CPE
//! counts as rate-limiting only if the loss disappears in the trial and returns at the normal rate. Outcomes
//! that may be due to a rate limit are held back until that is known.

/// After this many probes without any reply, a line is probed every [`SILENT_PERIOD_S`].
const SILENT_PROBES: u16 = 10;
const SILENT_PERIOD_S: u8 = 30;
/// Probes in the first window of [`ClassifierPhase::Watching`], and in [`ClassifierPhase::Confirming`].
const WINDOW: u16 = 16;
/// Losses in the first window that start a trial.
const SUSPECT_LOSSES: u32 = 3;
/// Losses among the last 64 probes that start a later trial.
const SUSPECT_LOSSES_LATER: u32 = 8;
/// Losses in [`ClassifierPhase::Confirming`] that confirm a rate limit.
const CONFIRMING_LOSSES: u32 = 2;
/// Minimum number of probes between two trials. A CPE with a large burst shows its limit late, but a lossy
/// line should rarely be probed more slowly.
const TRIAL_GAP_FIRST: u16 = 64;
const TRIAL_GAP_LATER: u16 = 1_024;
/// After this many probes, the last 64 of them answered, every loss counts as real. A CPE that rate-limits
/// echoes would have used up its burst by then.
const TRUSTED_AFTER: u16 = 256;
/// The longest time between the probes of a trial, and the longest that a CPE may need to answer again.
const LIMIT_PERIOD_MAX_S: u32 = 60;
/// The accepted probability that a line with random loss loses no probe in a whole trial.
const FALSE_PASS: f32 = 0.002;

/// How a CPE treats probes.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum EchoBehaviour {
    /// The CPE answers probes, or nothing is known yet.
    #[default]
    Normal,
    /// The CPE has never answered a probe.
    Ignored,
    /// The CPE answers probes only up to a rate limit.
    RateLimited,
}

/// Probes with a known outcome.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct ProbeLossCounts {
    pub probes: u16,
    pub lost: u16,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
enum ClassifierPhase {
    #[default]
    Unanswered,
    Watching,
    /// Probing at the slow rate. `grace` is the number of losses still tolerated before the first reply.
    Trial {
        needed: u8,
        grace: u8,
    },
    Confirming,
    Trusted,
    Limited,
}

/// The per-line state machine that separates real loss from echo rate limiting.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct LossClassifier {
    phase: ClassifierPhase,
    /// Probes since the phase began.
    seen: u16,
    /// One bit for each of the last 64 probes; 1 means lost.
    history: u64,
    held: ProbeLossCounts,
    /// The time between probes in a trial, and after a rate limit has been confirmed.
    slow_s: u8,
    /// Number of probes to wait before the next trial; 0 in the first window.
    rest: u16,
}

impl LossClassifier {
    /// The shortest time between probes that suits the CPE.
    pub(super) fn period_s(&self) -> u8 {
        match self.phase {
            ClassifierPhase::Unanswered if self.seen >= SILENT_PROBES => SILENT_PERIOD_S,
            ClassifierPhase::Trial { .. } | ClassifierPhase::Limited => self.slow_s,
            ClassifierPhase::Unanswered
            | ClassifierPhase::Watching
            | ClassifierPhase::Confirming
            | ClassifierPhase::Trusted => 1,
        }
    }

    pub(super) fn echoes(&self) -> EchoBehaviour {
        match self.phase {
            ClassifierPhase::Unanswered if self.seen >= SILENT_PROBES => EchoBehaviour::Ignored,
            ClassifierPhase::Limited => EchoBehaviour::RateLimited,
            _ => EchoBehaviour::Normal,
        }
    }

    /// Records the outcome of the next probe, and returns the outcomes that can be reported now. `interval_s`
    /// is the normal time between probes.
    pub(super) fn record(&mut self, is_lost: bool, interval_s: u16) -> ProbeLossCounts {
        if self.phase == ClassifierPhase::Unanswered && is_lost {
            self.seen = self.seen.saturating_add(1);
            return ProbeLossCounts::default();
        }
        if self.phase == ClassifierPhase::Unanswered {
            self.enter(ClassifierPhase::Watching);
        }
        self.seen = self.seen.saturating_add(1);
        self.history = self.history << 1 | u64::from(is_lost);
        self.hold(is_lost);
        match self.phase {
            ClassifierPhase::Watching => self.watch(interval_s),
            ClassifierPhase::Trial { needed, grace } => self.advance_trial(is_lost, needed, grace),
            ClassifierPhase::Confirming => self.confirm(),
            ClassifierPhase::Unanswered | ClassifierPhase::Trusted | ClassifierPhase::Limited => {}
        }
        let is_uncertain = match self.phase {
            ClassifierPhase::Watching => self.rest == 0 && self.held.lost > 0,
            ClassifierPhase::Trial { .. } | ClassifierPhase::Confirming => true,
            ClassifierPhase::Unanswered | ClassifierPhase::Trusted | ClassifierPhase::Limited => false,
        };
        match is_uncertain {
            true => ProbeLossCounts::default(),
            false => std::mem::take(&mut self.held),
        }
    }

    /// Records the outcome of a probe that was sent at an earlier rate, and therefore proves nothing about
    /// the CPE.
    pub(super) fn record_outdated(&mut self, is_lost: bool) {
        if !matches!(self.phase, ClassifierPhase::Unanswered | ClassifierPhase::Limited) {
            self.hold(is_lost);
        }
    }

    fn hold(&mut self, is_lost: bool) {
        self.held.probes += 1;
        self.held.lost += u16::from(is_lost);
    }

    fn enter(&mut self, phase: ClassifierPhase) {
        (self.phase, self.seen, self.history) = (phase, 0, 0);
    }

    fn watch(&mut self, interval_s: u16) {
        let (window, lost) = (u32::from(self.seen).min(u64::BITS), self.history.count_ones());
        let is_suspect = match self.rest {
            _ if self.seen >= TRUSTED_AFTER && lost == 0 => return self.enter(ClassifierPhase::Trusted),
            0 if self.seen < WINDOW => return,
            0 => lost >= SUSPECT_LOSSES,
            rest if self.seen < rest => return,
            // Start a trial only after a reply, so that an outage is measured at the full rate.
            _ => lost >= SUSPECT_LOSSES_LATER && self.history & 1 == 0,
        };
        if is_suspect {
            self.begin_trial(window, lost, interval_s);
            self.rest = if self.rest == 0 { TRIAL_GAP_FIRST } else { TRIAL_GAP_LATER };
        } else {
            self.rest = self.rest.max(TRIAL_GAP_FIRST);
        }
    }

    /// Probes at 80 % of the rate at which the CPE has answered.
    fn begin_trial(&mut self, window: u32, lost: u32, interval_s: u16) {
        // The first half of the first window may be the burst of a token bucket.
        let answered_late = (self.rest == 0).then(|| 2 * (self.history as u8).count_zeros());
        let answered = (window - lost).min(answered_late.unwrap_or(u32::MAX)).max(1);
        let slow_s = (u32::from(interval_s) * window * 5).div_ceil(answered * 4);
        let slow_s = slow_s.clamp(2, LIMIT_PERIOD_MAX_S);
        let needed = FALSE_PASS.ln() / (1.0 - lost as f32 / window as f32).ln();
        self.slow_s = slow_s as u8;
        self.enter(ClassifierPhase::Trial {
            needed: needed.ceil().max(4.0) as u8,
            grace: (LIMIT_PERIOD_MAX_S / slow_s) as u8,
        });
    }

    fn advance_trial(&mut self, is_lost: bool, needed: u8, grace: u8) {
        match (is_lost, needed, grace) {
            (true, _, 0) => self.enter(ClassifierPhase::Watching),
            (true, needed, grace) => {
                self.phase = ClassifierPhase::Trial { needed, grace: grace - 1 };
            }
            (false, 1, _) => self.enter(ClassifierPhase::Confirming),
            (false, needed, _) => {
                self.phase = ClassifierPhase::Trial { needed: needed - 1, grace: 0 };
            }
        }
    }

    fn confirm(&mut self) {
        if self.history.count_ones() >= CONFIRMING_LOSSES {
            self.held = ProbeLossCounts::default();
            self.enter(ClassifierPhase::Limited);
        } else if self.seen == WINDOW {
            self.enter(ClassifierPhase::Watching);
        }
    }
}
