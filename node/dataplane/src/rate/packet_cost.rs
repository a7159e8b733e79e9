//! Accounts for the per-packet overhead of an access line (Ethernet, PTM or ATM) in rate limits.

/// The largest overhead per packet, in bytes.
pub const OVERHEAD_MAX: u8 = 127;
/// The bit of [`Overhead`] that rounds a packet up to whole ATM cells.
const IN_CELLS: u8 = OVERHEAD_MAX + 1;
/// The payload of an ATM cell, in bytes.
const CELL_PAYLOAD: usize = 48;
/// The denominator of [`Overhead::weight`].
const WEIGHTS: u64 = 256;

/// How a line carries frames.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Medium {
    /// Without additional encoding overhead.
    Ethernet,
    /// With one more byte for each 64 (VDSL2 and G.fast).
    Ptm,
    /// In cells of 53 bytes, of which the last one is padded (ADSL).
    Atm,
}

/// The rate and framing of an access line, for one direction of a session.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct AccessLine {
    /// The usable rate in bit/s on the medium.
    pub rate: u64,
    /// The line's framing.
    pub medium: Medium,
    /// Bytes that the line adds to each IP packet, at most [`OVERHEAD_MAX`].
    pub overhead: u8,
}

impl AccessLine {
    /// Returns the rate and overhead for a single bucket that enforces both this line's rate and `fixed`, an
    /// IP-level rate (0 for none).
    pub(super) fn with_fixed(&self, fixed: u64) -> (u64, Overhead) {
        let (payload, of, in_cells) = match self.medium {
            Medium::Ethernet => (1, 1, 0),
            Medium::Ptm => (64, 65, 0),
            Medium::Atm => (CELL_PAYLOAD as u64, 53, IN_CELLS),
        };
        let line = (self.rate / of * payload).max(1);
        let rate = if fixed == 0 { line } else { line.min(fixed) };
        let overhead = Overhead {
            bytes: self.overhead.min(OVERHEAD_MAX) | in_cells,
            weight: (rate.saturating_mul(WEIGHTS).div_ceil(line) - 1) as u8,
        };
        (rate, overhead)
    }
}

/// Lets a bucket charge each packet its cost at the fixed rate or on the line, whichever is higher. It takes
/// only two bytes, because the XDP flow entry has no more space. `cost_of` in `node/bpf/limits.h` does the
/// same calculation.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct Overhead {
    /// Overhead bytes per packet, optionally with the [`IN_CELLS`] flag.
    pub(super) bytes: u8,
    /// The bucket's rate is `weight + 1` 256ths of the line's, rounded up.
    pub(super) weight: u8,
}

impl Overhead {
    /// Adjusts the weight for a bucket whose rate is lowered from `before` to `rate`, which must be at
    /// least 1.
    pub(super) fn at_rate(self, rate: u64, before: u64) -> Self {
        let weight = (((u64::from(self.weight) + 1) * rate).div_ceil(before) - 1) as u8;
        Self { weight, ..self }
    }

    /// The bytes that the bucket charges for a packet.
    pub(super) fn charged(self, bytes: usize) -> usize {
        let mut on_line = bytes + usize::from(self.bytes & OVERHEAD_MAX);
        if self.bytes & IN_CELLS != 0 {
            on_line = on_line.next_multiple_of(CELL_PAYLOAD);
        }
        bytes.max(on_line * (usize::from(self.weight) + 1) / WEIGHTS as usize)
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;
    use crate::rate::{RateLimit, TokenBucket};

    /// Packets per second that a limit lets pass.
    fn packet_rate(limit: RateLimit, bytes: usize) -> f64 {
        let bucket = TokenBucket::default();
        let in_millisecond =
            |at| (0..).take_while(|_| bucket.take(&limit, Duration::from_millis(at), bytes)).count();
        in_millisecond(0);
        (1..=10_000).map(in_millisecond).sum::<usize>() as f64 / 10.0
    }

    #[test]
    fn throughput_is_the_lower_of_line_rate_and_fixed_rate_at_any_packet_size() {
        const SPEED: u64 = 8_000_000;
        let cases = [
            (Medium::Ethernet, 50, 60, 110.0),
            (Medium::Ethernet, 50, 1492, 1542.0),
            (Medium::Ptm, 30, 98, 130.0),
            (Medium::Ptm, 30, 1442, 1495.0),
            (Medium::Atm, 40, 56, 2.0 * 53.0),
            (Medium::Atm, 40, 57, 3.0 * 53.0),
            (Medium::Atm, 10, 1500, 32.0 * 53.0),
        ];
        for (medium, overhead, bytes, on_line) in cases {
            for fixed in [0, 2_000_000, 6_000_000, 7_900_000, 50_000_000] {
                let line = AccessLine { rate: SPEED, medium, overhead };
                let limit = RateLimit::on_line(fixed, 0, Some(line)).expect("a limit");
                let by_fixed = if fixed == 0 { f64::MAX } else { fixed as f64 / 8.0 / bytes as f64 };
                let ratio = packet_rate(limit, bytes) / by_fixed.min(SPEED as f64 / 8.0 / on_line);
                assert!((0.985..1.012).contains(&ratio), "{line:?}, {fixed} bit/s, {bytes} bytes: {ratio}");
            }
        }
    }

    #[test]
    fn each_segment_of_a_gso_packet_is_charged_the_overhead() {
        let line = AccessLine { rate: 8_000_000, medium: Medium::Ethernet, overhead: 50 };
        let limit = RateLimit::on_line(0, 1_600, Some(line)).expect("a limit");
        // The shortest burst is 4 ms, which is 4,000 bytes here.
        let passes = |bytes| TokenBucket::default().take_all(&limit, Duration::ZERO, bytes, 1_000);
        assert!(passes(3_800) && !passes(3_801));
    }

    #[test]
    fn fixed_rate_applies_at_any_line_rate() {
        for rate in [0, 1, 64, u64::MAX] {
            let line = AccessLine { rate, medium: Medium::Atm, overhead: u8::MAX };
            let limit = RateLimit::on_line(1_000_000, 0, Some(line)).expect("a limit");
            assert!(limit.ip_rate() <= 1_000_000);
        }
    }
}
