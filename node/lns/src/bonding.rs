//! Decides whether a line can be bonded, and whether the delays of a bond's lines allow spreading single packets.

use holdfast_cluster::records::SessionRow;

use crate::line_percent_and_overhead;
use crate::rows::mppe;

/// A bond spreads whole flows if the round-trip times of its lines differ by more than this. From 20 ms in one
/// direction on, a download from a nearby server can be slower than on the faster line alone.
pub const UNEQUAL_ABOVE_MS: u8 = 15;
/// It spreads packets again at this difference or less.
const EQUAL_UP_TO_MS: u8 = 12;
/// A line's delay is the lowest of this many round-trip times, so that a passing queue does not count.
const SAMPLES: usize = 30;
/// The delay is unknown until there are this many.
const SAMPLES_MIN: usize = 3;

/// Why a line cannot be bonded. Its login is rejected, or the line acts as a backup if it is online already.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum BondObstacle {
    NoRate,
    Policed,
    Sequenced,
    Encrypted,
}

impl BondObstacle {
    /// Checks an open session.
    pub fn of(row: &SessionRow, is_policed: bool) -> Option<Self> {
        match () {
            () if row.sequencing_required => Some(Self::Sequenced),
            () if row.ppp.as_ref().and_then(mppe::checkpoint).is_some() => Some(Self::Encrypted),
            () if line_percent_and_overhead::limits(row).down.is_none() => Some(Self::NoRate),
            () => is_policed.then_some(Self::Policed),
        }
    }
}

impl std::fmt::Display for BondObstacle {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str(match self {
            Self::NoRate => "a bonded line needs a download rate; set rate_down, or send a rate from RADIUS",
            Self::Policed => "a bonded line must be shaped; remove rate_mode = \"police\"",
            Self::Sequenced => {
                "a line with sequence numbers cannot be bonded; turn them off on the LAC, or use \
                 multi_line = \"backup\""
            }
            Self::Encrypted => {
                "a line with MPPE cannot be bonded; turn MPPE off, or use multi_line = \"backup\""
            }
        })
    }
}

/// The latest round-trip times of a line, in milliseconds.
#[derive(Clone, Copy, Debug, Default)]
pub struct LineDelay {
    samples: [u8; SAMPLES],
    count: usize,
}

impl LineDelay {
    pub fn add(&mut self, round_trip_ms: u8) {
        self.samples[self.count % SAMPLES] = round_trip_ms;
        self.count += 1;
    }

    pub fn round_trip_ms(&self) -> Option<u8> {
        self.samples.into_iter().take(self.count).min().filter(|_| self.count >= SAMPLES_MIN)
    }
}

/// Whether lines with these round-trip times need whole flows. Without two known times, the last answer stays, so a
/// restarted node and a line that reconnects change nothing.
pub fn are_delays_unequal(round_trips_ms: &[Option<u8>], were_unequal: bool) -> bool {
    let known = || round_trips_ms.iter().flatten();
    let difference = known().max().zip(known().min()).map_or(0, |(most, least)| most - least);
    let is_complete = known().count() == round_trips_ms.len().max(2);
    difference > UNEQUAL_ABOVE_MS || (were_unequal && (difference > EQUAL_UP_TO_MS || !is_complete))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn mode_changes_only_on_clear_evidence() {
        for (round_trips, from_packets, from_flows) in [
            (&[Some(10), Some(22)][..], false, false),
            (&[Some(25), Some(10)], false, true),
            (&[Some(10), Some(26)], true, true),
            (&[Some(10), None, Some(60)], true, true),
            (&[Some(10), None, Some(10)], false, true),
            (&[Some(10)], false, true),
        ] {
            let found = [false, true].map(|before| are_delays_unequal(round_trips, before));
            assert_eq!(found, [from_packets, from_flows], "{round_trips:?}");
        }
    }

    #[test]
    fn only_a_lasting_delay_counts() {
        let mut delay = LineDelay::default();
        delay.add(8);
        assert_eq!(delay.round_trip_ms(), None);
        (1..SAMPLES).for_each(|_| delay.add(90));
        assert_eq!(delay.round_trip_ms(), Some(8));
        delay.add(95);
        assert_eq!(delay.round_trip_ms(), Some(90));
    }
}
