//! A *bin*, the measurements of one line or LAC in one period, and its stored form. A *probe* is an LCP echo
//! that measures a line.

use holdfast_dataplane::probe::{EchoBehaviour, LineQualitySample};
use prost::encoding::{decode_varint, encode_varint};

/// Round-trip times are stored in this unit, which keeps usual ones within two bytes.
const TIME_UNIT_US: u64 = 10;
const FIELDS: usize = 16;

/// The duration of a bin: 100 seconds or one hour.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum BinWidth {
    Fine,
    Hour,
}

impl BinWidth {
    pub const fn seconds(self) -> u64 {
        match self {
            Self::Fine => 100,
            Self::Hour => 3_600,
        }
    }

    /// The start of the bin that contains a time. Both are seconds since 1970.
    pub const fn start(self, unix_s: u64) -> u64 {
        unix_s - unix_s % self.seconds()
    }
}

/// The measurements of one line or LAC in one time interval. Arrays have the downstream direction first.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct MeasurementBin {
    /// For how long the line was online and observed.
    pub seconds: u64,
    /// The part of `seconds` that was observed only by nodes that did not own the session. It is kept apart
    /// because the times of successive owners add up, whereas those of other nodes overlap.
    pub foreign_seconds: u64,
    pub probes: u64,
    pub lost: u64,
    pub replies: u64,
    pub round_trip_sum_us: u64,
    pub round_trip_min_us: u64,
    pub round_trip_max_us: u64,
    pub bytes: [u64; 2],
    /// Packets that the rate limit has dropped.
    pub drops: [u64; 2],
    /// For a LAC: the number of lines with a loss measurement, and how many of them [are
    /// lossy](Self::is_lossy).
    pub lines: u64,
    pub lossy_lines: u64,
    pub ignores_echoes: bool,
    pub limits_echoes: bool,
}

impl MeasurementBin {
    pub(super) fn from_reading(reading: &LineQualitySample, seconds: u64, is_own: bool) -> Self {
        Self {
            seconds,
            foreign_seconds: if is_own { 0 } else { seconds },
            probes: reading.probes,
            lost: reading.lost,
            replies: reading.replies,
            round_trip_sum_us: reading.round_trip_sum_us,
            round_trip_min_us: reading.round_trip_min_us,
            round_trip_max_us: reading.round_trip_max_us,
            bytes: reading.bytes,
            drops: reading.drops,
            ignores_echoes: reading.echoes == EchoBehaviour::Ignored,
            limits_echoes: reading.echoes == EchoBehaviour::RateLimited,
            ..Self::default()
        }
    }

    /// The share of the probes that were lost. `None` if nothing was measured.
    pub fn loss(&self) -> Option<f64> {
        (self.probes > 0).then(|| self.lost as f64 / self.probes as f64)
    }

    /// Whether at least about 1 % was lost.
    pub fn is_lossy(&self) -> bool {
        self.lost > 0 && self.lost.saturating_mul(110) >= self.probes
    }

    pub(crate) fn round_trip_mean_us(&self) -> Option<u64> {
        self.round_trip_sum_us.checked_div(self.replies)
    }

    /// Adds a later period.
    pub fn then(self, later: Self) -> Self {
        Self {
            seconds: self.seconds.saturating_add(later.seconds),
            foreign_seconds: self.foreign_seconds.saturating_add(later.foreign_seconds),
            lines: self.lines.max(later.lines),
            lossy_lines: self.lossy_lines.max(later.lossy_lines),
            ..self.beside(later)
        }
    }

    /// Adds another node's measurements of the same period.
    pub fn beside(self, other: Self) -> Self {
        let sum = |of: fn(&Self) -> u64| of(&self).saturating_add(of(&other));
        let timed = [self, other].into_iter().filter(|bin| bin.replies > 0);
        let owned = sum(|bin| bin.seconds.saturating_sub(bin.foreign_seconds));
        let seconds = owned.max(self.seconds).max(other.seconds);
        Self {
            seconds,
            foreign_seconds: seconds - owned,
            probes: sum(|bin| bin.probes),
            lost: sum(|bin| bin.lost),
            replies: sum(|bin| bin.replies),
            round_trip_sum_us: sum(|bin| bin.round_trip_sum_us),
            round_trip_min_us: timed.map(|bin| bin.round_trip_min_us).min().unwrap_or(0),
            round_trip_max_us: self.round_trip_max_us.max(other.round_trip_max_us),
            bytes: [sum(|bin| bin.bytes[0]), sum(|bin| bin.bytes[1])],
            drops: [sum(|bin| bin.drops[0]), sum(|bin| bin.drops[1])],
            lines: sum(|bin| bin.lines),
            lossy_lines: sum(|bin| bin.lossy_lines),
            ignores_echoes: self.ignores_echoes || other.ignores_echoes,
            limits_echoes: self.limits_echoes || other.limits_echoes,
        }
    }

    /// Appends a bit mask of the fields that are not zero, and then those fields, all as varints.
    pub(super) fn encode(&self, out: &mut Vec<u8>) {
        let time = |us: u64| us.saturating_add(TIME_UNIT_US / 2) / TIME_UNIT_US;
        let fields: [u64; FIELDS] = [
            self.seconds,
            self.probes,
            time(self.round_trip_min_us),
            time(self.round_trip_mean_us().unwrap_or(0)),
            time(self.round_trip_max_us),
            self.bytes[0],
            self.bytes[1],
            // XOR with `probes` is usually zero, so the field is omitted and the mask fits into one byte.
            self.replies ^ self.probes,
            self.lost,
            self.drops[0],
            self.drops[1],
            self.lines,
            self.lossy_lines,
            self.ignores_echoes.into(),
            self.limits_echoes.into(),
            self.foreign_seconds,
        ];
        let mask = fields.iter().rev().fold(0, |mask, field| mask << 1 | u64::from(*field > 0));
        encode_varint(mask, out);
        fields.into_iter().filter(|field| *field > 0).for_each(|field| encode_varint(field, out));
    }

    /// Decodes a bin, and skips any fields that a later release has added.
    pub(super) fn decode(bytes: &mut &[u8]) -> Option<Self> {
        let (mut mask, mut fields) = (decode_varint(bytes).ok()?, [0; u64::BITS as usize]);
        while mask != 0 {
            fields[mask.trailing_zeros() as usize] = decode_varint(bytes).ok()?;
            mask &= mask - 1;
        }
        let [
            seconds,
            probes,
            min,
            mean,
            max,
            down,
            up,
            replies,
            lost,
            down_drops,
            up_drops,
            lines,
            lossy_lines,
            ignores,
            limits,
            foreign_seconds,
            ..,
        ] = fields;
        let (replies, us) = (replies ^ probes, |time: u64| time.saturating_mul(TIME_UNIT_US));
        Some(Self {
            seconds,
            foreign_seconds,
            probes,
            lost,
            replies,
            round_trip_sum_us: us(mean).saturating_mul(replies),
            round_trip_min_us: us(min),
            round_trip_max_us: us(max),
            bytes: [down, up],
            drops: [down_drops, up_drops],
            lines,
            lossy_lines,
            ignores_echoes: ignores > 0,
            limits_echoes: limits > 0,
        })
    }
}

#[cfg(test)]
pub(super) mod tests {
    use super::*;

    /// The mean rates in bit/s.
    fn rates(bin: MeasurementBin) -> [u64; 2] {
        bin.bytes.map(|bytes| bytes * 8 / bin.seconds)
    }

    /// Returns a full 100-second bin with this loss in percent and this round-trip time.
    pub(crate) fn bin(lost: u64, milliseconds: u64) -> MeasurementBin {
        let us = milliseconds * 1_000;
        MeasurementBin {
            seconds: 100,
            probes: 100,
            lost,
            replies: 100 - lost,
            round_trip_sum_us: (100 - lost) * us,
            round_trip_min_us: us,
            round_trip_max_us: us,
            bytes: [25_000_000, 1_250_000],
            ..MeasurementBin::default()
        }
    }

    #[test]
    fn bins_add_up_across_nodes_and_across_time() {
        let traffic_only = MeasurementBin {
            seconds: 100,
            foreign_seconds: 100,
            bytes: [25_000_000, 0],
            ..MeasurementBin::default()
        };
        let whole = bin(4, 10).beside(traffic_only);
        assert_eq!(
            (whole.loss(), whole.round_trip_min_us, rates(whole)),
            (Some(0.04), 10_000, [4_000_000, 100_000])
        );
        let longer = bin(0, 10).then(bin(0, 30));
        let times = (longer.round_trip_min_us, longer.round_trip_mean_us(), longer.round_trip_max_us);
        assert_eq!((times, rates(longer)), ((10_000, Some(20_000), 30_000), [2_000_000, 100_000]));
        assert_eq!(traffic_only.loss(), None);
        let before_and_after_a_failover = bin(0, 10).beside(bin(0, 10));
        assert_eq!(rates(before_and_after_a_failover), rates(bin(0, 10)));
    }

    #[test]
    fn typical_bin_encodes_to_16_bytes_and_all_fields_round_trip() {
        let mut bytes = Vec::new();
        bin(0, 12).encode(&mut bytes);
        assert_eq!(bytes.len(), 16);
        let full = MeasurementBin {
            drops: [1, 2],
            foreign_seconds: 7,
            lines: 3,
            lossy_lines: 4,
            ignores_echoes: true,
            limits_echoes: true,
            round_trip_min_us: 50,
            ..bin(5, 12)
        };
        full.encode(&mut bytes);
        let mut rest = &bytes[..];
        assert_eq!([(); 3].map(|()| MeasurementBin::decode(&mut rest)), [Some(bin(0, 12)), Some(full), None]);
    }
}
