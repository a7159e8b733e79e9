//! Decides when one of a customer's lines is silent, and when it is stable again.
//!
//! Any packet from the line, at any node, shows that it works. A full line therefore needs no echo to get through. Time
//! is counted in rounds of one second, so that a stall of this node never looks like silence.

use holdfast_dataplane::probe::line_check::LineCheck;

/// A line is silent after this many rounds without a packet.
const TIMEOUT_S: u8 = 6;
/// The timeout while the packets may be getting lost inside the cluster, and for a new session whose CPE has not yet
/// shown how often it answers. It also bounds a learned timeout.
const LONG_TIMEOUT_S: u8 = 35;
/// A CPE that answers any of the checks leaves no longer gap than this.
const SHORT_GAP_S: u8 = 3;
/// A learned timeout exceeds the CPE's longest gap by this much.
const GAP_MARGIN_S: u8 = 2;
/// After this many short gaps in a row, one long gap is forgotten as an interruption of the line.
const SHORT_GAPS_AFTER_ONE: u16 = 3;
/// Repeated long gaps come from a rate limit in the CPE, which traffic can hide for a long time.
const SHORT_GAPS_AFTER_SEVERAL: u16 = 600;
/// How long a silent line must work before it gets its traffic back. The time doubles for a line that flaps.
const STABLE_S: u16 = 10;
const STABLE_MAX_S: u16 = 80;
/// The stable time if the customer has no other working line.
const STABLE_ALONE_S: u16 = 2;
/// A line flaps if it falls silent again within this time.
const FLAP_WINDOW_S: u16 = 120;
/// A silent line is checked in one of this many rounds.
const SILENT_CHECK_INTERVAL_S: u16 = 3;

/// What is known about a line at the end of a round.
#[derive(Clone, Copy, Debug, Default)]
pub struct Observation {
    /// Some node has received a packet from the line.
    pub is_heard: bool,
    /// The session table marks the line as silent.
    pub is_marked: bool,
    /// Another line of the customer is not marked.
    pub has_alternative: bool,
    /// A node has a fault, or had one just now, so the line's packets may have been lost there.
    pub is_uncertain: bool,
}

/// A change that the session's owner must store.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum LineChange {
    FellSilent,
    Recovered,
}

/// Follows one line. Every node runs it, so a new owner continues without a delay.
#[derive(Clone, Copy, Debug)]
pub struct SilenceDetector {
    /// Rounds since the last packet.
    quiet_s: u16,
    /// Whether a fault of a node may have caused the current gap.
    is_gap_excused: bool,
    timeout_s: u8,
    long_gaps: u8,
    short_gaps: u16,
    is_marked: bool,
    /// While the line is marked: rounds since its last long gap. Otherwise: rounds since it was marked.
    stable_s: u16,
    needed_stable_s: u16,
}

impl SilenceDetector {
    /// `is_new` means that the session has just opened.
    pub fn new(is_new: bool) -> Self {
        Self {
            quiet_s: 0,
            is_gap_excused: false,
            timeout_s: if is_new { LONG_TIMEOUT_S } else { TIMEOUT_S },
            long_gaps: 0,
            short_gaps: 0,
            is_marked: false,
            stable_s: u16::MAX,
            needed_stable_s: STABLE_S,
        }
    }

    /// Ends a round. A change is returned again in each round until the mark agrees.
    pub fn end_round(&mut self, seen: Observation) -> Option<LineChange> {
        self.follow_mark(seen.is_marked);
        self.is_gap_excused |= seen.is_uncertain;
        self.stable_s = self.stable_s.saturating_add(1);
        match seen.is_heard {
            true => self.end_gap(),
            false => self.quiet_s = self.quiet_s.saturating_add(1),
        }
        if !self.is_marked {
            let timeout_s = if seen.is_uncertain { LONG_TIMEOUT_S } else { self.timeout_s };
            return (self.quiet_s >= timeout_s.into()).then_some(LineChange::FellSilent);
        }
        if self.quiet_s >= (self.timeout_s - 1).into() {
            self.stable_s = 0;
        }
        let needed_s = if seen.has_alternative { self.needed_stable_s } else { STABLE_ALONE_S };
        (seen.is_heard && self.stable_s >= needed_s).then_some(LineChange::Recovered)
    }

    /// Takes the place of [`Self::end_round`] while this node can neither check the line nor learn what other nodes
    /// hear.
    pub fn skip_round(&mut self) {
        self.quiet_s = 0;
        if self.is_marked {
            self.stable_s = 0;
        }
    }

    /// The frames that this node sends to the line now. `is_probed` means that the line gets an echo each second
    /// anyway. More echoes would then distort the measurement of a CPE that rate-limits them, so they come last.
    pub fn checks(&self, is_owner: bool, is_probed: bool) -> &'static [LineCheck] {
        const BOTH: &[LineCheck] = &[LineCheck::Echo, LineCheck::UnknownProtocol];
        let short_s = u16::from(SHORT_GAP_S);
        match self.quiet_s {
            // Every node helps, in case only the owner cannot reach the line.
            quiet_s if !self.is_marked && quiet_s > short_s => BOTH,
            _ if !is_owner => &[],
            quiet_s if quiet_s == short_s - 1 && !is_probed => &[LineCheck::Echo],
            quiet_s if quiet_s == short_s => &[LineCheck::UnknownProtocol],
            quiet_s if quiet_s > short_s && (quiet_s - 1).is_multiple_of(SILENT_CHECK_INTERVAL_S) => BOTH,
            u16::MAX => BOTH,
            _ => &[],
        }
    }

    /// Whether the CPE has shown that it limits the rate of all its replies.
    pub fn is_rate_limited(&self) -> bool {
        self.long_gaps > 1
    }

    fn follow_mark(&mut self, is_marked: bool) {
        if std::mem::replace(&mut self.is_marked, is_marked) == is_marked {
            return;
        }
        if is_marked {
            self.needed_stable_s = match self.stable_s < FLAP_WINDOW_S {
                true => (self.needed_stable_s * 2).min(STABLE_MAX_S),
                false => STABLE_S,
            };
        }
        self.stable_s = 0;
    }

    /// Learns how often the CPE answers, in case it limits the rate of all its replies.
    fn end_gap(&mut self) {
        let (gap_s, is_excused) =
            (std::mem::take(&mut self.quiet_s), std::mem::take(&mut self.is_gap_excused));
        if gap_s <= SHORT_GAP_S.into() {
            self.short_gaps = self.short_gaps.saturating_add(1);
            let needed = if self.is_rate_limited() { SHORT_GAPS_AFTER_SEVERAL } else { SHORT_GAPS_AFTER_ONE };
            if self.short_gaps >= needed {
                (self.timeout_s, self.long_gaps) = (TIMEOUT_S, 0);
            }
            return;
        }
        self.short_gaps = 0;
        if !is_excused && gap_s < self.timeout_s.into() {
            // The gaps vary, because probing slows down for such a CPE.
            self.timeout_s = (gap_s as u8 + GAP_MARGIN_S).clamp(self.timeout_s, LONG_TIMEOUT_S);
            self.long_gaps = self.long_gaps.saturating_add(1);
        }
    }
}

#[cfg(test)]
mod tests;
