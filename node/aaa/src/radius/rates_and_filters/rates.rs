//! Combines the rate limits of one packet into one for each direction.

use holdfast_config::radius_attributes::Direction::{self, Down, Up};

use crate::radius::attribute_results::Outcome;
use crate::radius::rate_formats::{self, RateAndBurst, RateLimitScope, ScopedRateLimit};

const WIDENED: &str = "Holdfast has no rate limits per access group, so this one applies to all traffic";
pub(crate) const NOT_BINDING: &str = "limits only part of the traffic and is not below the rate limit of the session, \
    so it has no effect";
const PARTIAL_LIMIT_UNSUPPORTED: &str = "Holdfast cannot rate-limit only part of a subscriber's traffic";

const OVERRIDDEN: &str = "another attribute of the packet sets this rate limit";

/// The attribute that a limit comes from.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct RateLimitSource {
    /// The attribute's index among the packet's attributes.
    pub place: usize,
    /// Whether a `[[rate_attribute]]` names it.
    pub is_configured: bool,
}

/// Collects the rate limits of one packet. The arrays are indexed by [`Direction`].
#[derive(Debug, Default)]
pub(crate) struct RateCollector {
    /// The attribute that is being read.
    pub source: RateLimitSource,
    limits: [Option<RateAndBurst>; 2],
    sources: [RateLimitSource; 2],
    /// Indexes of the attributes whose limits were overridden.
    overridden: Vec<usize>,
    /// The lowest Cisco or mpd limit that covers all traffic.
    cisco: [RateAndBurst; 2],
    /// Cisco limits that cover only some traffic, each with the index of its attribute.
    partial: Vec<(usize, ScopedRateLimit)>,
    /// Limits that apply if nothing else limits their direction.
    fallbacks: Vec<(Direction, RateAndBurst)>,
    /// The instances of Ascend-Data-Rate.
    ascend: Vec<RateAndBurst>,
}

impl RateCollector {
    /// Sets the limit for a direction. A `[[rate_attribute]]` takes precedence, and otherwise the last
    /// attribute wins. A later 0 does not lift a limit, because servers for several router vendors often fill
    /// unused attributes with 0.
    pub(super) fn set(&mut self, direction: Direction, limit: RateAndBurst) {
        let at = direction as usize;
        let (old, new) = ((self.limits[at].unwrap_or_default(), self.sources[at]), (limit, self.source));
        let replaces = match old.1.is_configured == new.1.is_configured {
            true => limit.rate != 0 || self.limits[at].is_none(),
            false => new.1.is_configured,
        };
        let (winner, loser) = if replaces { (new, old) } else { (old, new) };
        if loser.0.rate != 0 && loser.0.rate != winner.0.rate {
            self.overridden.push(loser.1.place);
        }
        (self.limits[at], self.sources[at]) = (Some(winner.0), winner.1);
    }

    pub(crate) fn set_all(&mut self, limits: impl IntoIterator<Item = (Direction, RateAndBurst)>) {
        for (direction, limit) in limits {
            self.set(direction, limit);
        }
    }

    pub(crate) fn add_scoped(&mut self, line: ScopedRateLimit) {
        if line.traffic != RateLimitScope::All {
            return self.partial.push((self.source.place, line));
        }
        let lowest = rate_formats::stricter(self.cisco[line.direction as usize], line.limit);
        if lowest != line.limit {
            return self.overridden.push(self.source.place);
        }
        self.cisco[line.direction as usize] = lowest;
        self.set(line.direction, lowest);
    }

    pub(crate) fn add_fallback(&mut self, direction: Direction, limit: RateAndBurst) {
        self.fallbacks.push((direction, limit));
    }

    pub(crate) fn add_ascend(&mut self, limit: RateAndBurst) {
        self.ascend.push(limit);
    }

    /// Returns the upstream and downstream limits. Calls `correct` with the index of each attribute that it
    /// ignores or rejects.
    pub(super) fn finish(mut self, correct: &mut impl FnMut(usize, Outcome)) -> [Option<RateAndBurst>; 2] {
        // Interpret Ascend-Data-Rate as RouterOS does: one instance applies to both directions. With two, the
        // first is for the download.
        if let (Some(&first), Some(&last)) = (self.ascend.first(), self.ascend.last()) {
            // Keep an existing value, because an Ascend-Xmit-Rate of 0 requests an unlimited download.
            self.limits[Down as usize].get_or_insert(first);
            self.add_fallback(Up, last);
        }
        for (direction, limit) in std::mem::take(&mut self.fallbacks) {
            if self.rate(direction).is_none() && !self.sources[direction as usize].is_configured {
                self.limits[direction as usize] = Some(limit);
            }
        }
        for index in &self.overridden {
            correct(*index, Outcome::Ignored(OVERRIDDEN));
        }
        let mut partial = std::mem::take(&mut self.partial);
        partial.sort_by_key(|(_, line)| line.limit.rate);
        for (index, line) in partial {
            let outcome = match self.rate(line.direction) {
                None if line.traffic == RateLimitScope::AccessGroup => {
                    self.limits[line.direction as usize] = Some(line.limit);
                    Outcome::Ignored(WIDENED)
                }
                Some(whole) if whole <= line.limit.rate => Outcome::Ignored(NOT_BINDING),
                _ => Outcome::Rejected(PARTIAL_LIMIT_UNSUPPORTED),
            };
            correct(index, outcome);
        }
        self.limits
    }

    fn rate(&self, direction: Direction) -> Option<u64> {
        self.limits[direction as usize].map(|limit| limit.rate).filter(|rate| *rate != 0)
    }
}
