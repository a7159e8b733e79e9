//! Combines the rate limits of one packet into one for each direction.

use crate::aaa::radius::findings::Outcome;
use crate::aaa::radius::rate::{self, CiscoLimit, Limit, Traffic};
use crate::attributes::Direction::{self, Down, Up};

const WIDENED: &str = "Holdfast has no rate limits per access group, so this one applies to all traffic";
const NOT_BINDING: &str = "a rate limit for a part of the traffic has no effect above that of the whole line";
const FOR_A_PART: &str = "Holdfast cannot limit the rate of a part of a subscriber's traffic";

/// The arrays are indexed by [`Direction`].
#[derive(Debug, Default)]
pub struct Rates {
    limits: [Option<Limit>; 2],
    /// The lowest of Cisco's limits for the whole line.
    cisco: [Limit; 2],
    /// Cisco's limits for a part of the traffic, with their places among the findings.
    partial: Vec<(usize, CiscoLimit)>,
    /// Limits that apply if nothing else limits their direction.
    fallbacks: Vec<(Direction, Limit)>,
    /// The instances of Ascend-Data-Rate.
    ascend: Vec<Limit>,
}

impl Rates {
    /// The last attribute decides. But a server that serves several makes of router often fills unused attributes with 0, and that must not
    /// lift a limit.
    pub fn set(&mut self, direction: Direction, limit: Limit) {
        let own = &mut self.limits[direction as usize];
        if limit.rate != 0 || own.is_none() {
            *own = Some(limit);
        }
    }

    pub fn set_all(&mut self, limits: impl IntoIterator<Item = (Direction, Limit)>) {
        for (direction, limit) in limits {
            self.set(direction, limit);
        }
    }

    pub fn add_cisco(&mut self, place: usize, line: CiscoLimit) {
        if line.traffic != Traffic::All {
            return self.partial.push((place, line));
        }
        let lowest = rate::lower(self.cisco[line.direction as usize], line.limit);
        self.cisco[line.direction as usize] = lowest;
        self.set(line.direction, lowest);
    }

    pub fn add_fallback(&mut self, direction: Direction, limit: Limit) {
        self.fallbacks.push((direction, limit));
    }

    pub fn add_ascend(&mut self, limit: Limit) {
        self.ascend.push(limit);
    }

    /// The limits for the upload and the download.
    pub fn finish(mut self, correct: &mut impl FnMut(usize, Outcome)) -> [Option<Limit>; 2] {
        // As RouterOS reads Ascend-Data-Rate: one instance is for both directions, and of two the first is for the download.
        if let (Some(&first), Some(&last)) = (self.ascend.first(), self.ascend.last()) {
            // An Ascend-Xmit-Rate of 0 beside it asks for an unlimited download.
            self.limits[Down as usize].get_or_insert(first);
            self.add_fallback(Up, last);
        }
        for (direction, limit) in std::mem::take(&mut self.fallbacks) {
            if self.rate(direction).is_none() {
                self.set(direction, limit);
            }
        }
        let mut partial = std::mem::take(&mut self.partial);
        partial.sort_by_key(|(_, line)| line.limit.rate);
        for (place, line) in partial {
            let outcome = match self.rate(line.direction) {
                None if line.traffic == Traffic::AccessGroup => {
                    self.set(line.direction, line.limit);
                    Outcome::Ignored(WIDENED)
                }
                Some(whole) if whole <= line.limit.rate => Outcome::Ignored(NOT_BINDING),
                _ => Outcome::Rejected(FOR_A_PART),
            };
            correct(place, outcome);
        }
        self.limits
    }

    fn rate(&self, direction: Direction) -> Option<u64> {
        self.limits[direction as usize]
            .map(|limit| limit.rate)
            .filter(|rate| *rate != 0)
    }
}
