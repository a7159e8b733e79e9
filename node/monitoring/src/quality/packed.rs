//! The compact in-memory form of a [`MeasurementBin`]. A node has one for every line, so its fields are
//! varints. Unlike the file format, it does not round.

use prost::encoding::{decode_varint, encode_varint};
use smallvec::SmallVec;

use super::MeasurementBin;

const FIELDS: usize = 15;
const VARINT_BYTES_MAX: usize = 10;
/// Large enough for the bin of a typical line, which then needs no allocation.
const INLINE_BYTES: usize = 32;

/// A bin whose fields are encoded as varints. The default is an empty bin.
#[derive(Clone, Debug, Default)]
pub(crate) struct PackedBin(SmallVec<u8, INLINE_BYTES>);

impl PackedBin {
    pub(super) fn of(bin: MeasurementBin) -> Self {
        let fields: [u64; FIELDS] = [
            bin.seconds,
            bin.foreign_seconds,
            bin.probes,
            bin.lost,
            bin.replies,
            bin.round_trip_sum_us,
            bin.round_trip_min_us,
            bin.round_trip_max_us,
            bin.bytes[0],
            bin.bytes[1],
            bin.drops[0],
            bin.drops[1],
            bin.lines,
            bin.lossy_lines,
            u64::from(bin.ignores_echoes) | u64::from(bin.limits_echoes) << 1,
        ];
        let mut bytes = [0; FIELDS * VARINT_BYTES_MAX];
        let mut unused = &mut bytes[..];
        fields.into_iter().for_each(|field| encode_varint(field, &mut unused));
        let length = FIELDS * VARINT_BYTES_MAX - unused.len();
        Self(SmallVec::from(&bytes[..length]))
    }

    pub(super) fn bin(&self) -> MeasurementBin {
        if self.0.is_empty() {
            return MeasurementBin::default();
        }
        let mut bytes = &self.0[..];
        let mut next = || decode_varint(&mut bytes).expect("this process has encoded it");
        let bin = MeasurementBin {
            seconds: next(),
            foreign_seconds: next(),
            probes: next(),
            lost: next(),
            replies: next(),
            round_trip_sum_us: next(),
            round_trip_min_us: next(),
            round_trip_max_us: next(),
            bytes: [next(), next()],
            drops: [next(), next()],
            lines: next(),
            lossy_lines: next(),
            ignores_echoes: false,
            limits_echoes: false,
        };
        let echoes = next();
        MeasurementBin { ignores_echoes: echoes & 1 != 0, limits_echoes: echoes & 2 != 0, ..bin }
    }
}

#[cfg(test)]
mod tests {
    use super::super::bin::tests::bin;
    use super::*;

    #[test]
    fn packing_is_lossless_and_a_typical_bin_needs_no_allocation() {
        for (base, ignores_echoes) in [(0, true), (u64::MAX - 14, false)] {
            let full = MeasurementBin {
                seconds: base + 1,
                foreign_seconds: base + 2,
                probes: base + 3,
                lost: base + 4,
                replies: base + 5,
                round_trip_sum_us: base + 6,
                round_trip_min_us: base + 7,
                round_trip_max_us: base + 8,
                bytes: [base + 9, base + 10],
                drops: [base + 11, base + 12],
                lines: base + 13,
                lossy_lines: base + 14,
                ignores_echoes,
                limits_echoes: !ignores_echoes,
            };
            assert_eq!(PackedBin::of(full).bin(), full);
        }
        assert_eq!(PackedBin::default().bin(), MeasurementBin::default());
        assert!(!PackedBin::of(bin(3, 40)).0.spilled());
    }
}
