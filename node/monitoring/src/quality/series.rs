//! The time series of one line or LAC. Each *bin* holds the measurements of one period.

use std::collections::BTreeMap;

use prost::encoding::{decode_varint, encode_varint};

use super::{BinWidth, MeasurementBin, SeriesKey};

/// The apparent overlap that is tolerated between two sessions of one line in a bin. Sessions are sampled at
/// intervals, and a stale session ends only when its successor logs in.
const OVERLAP_S: u64 = 30;

/// A time series of bins, keyed by their start in seconds since 1970. A period without a bin is a gap.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct TimeSeries(pub BTreeMap<u64, MeasurementBin>);

impl TimeSeries {
    /// Joins a bin with the one that has the same start, if there is one.
    pub fn add(
        &mut self,
        start: u64,
        bin: MeasurementBin,
        join: fn(MeasurementBin, MeasurementBin) -> MeasurementBin,
    ) {
        self.0.entry(start).and_modify(|known| *known = join(*known, bin)).or_insert(bin);
    }

    /// Returns the sum of the bins that start in this period.
    pub fn sum(&self, period: impl std::ops::RangeBounds<u64>) -> MeasurementBin {
        self.0.range(period).map(|(_, bin)| *bin).fold(MeasurementBin::default(), MeasurementBin::then)
    }

    /// Appends each bin, preceded by its offset from the previous bin in units of 100 seconds. The first
    /// offset is relative to `base`.
    pub(super) fn encode(&self, mut base: u64, out: &mut Vec<u8>) {
        for (start, bin) in self.0.range(base..) {
            encode_varint((start - base) / BinWidth::Fine.seconds(), out);
            bin.encode(out);
            base = *start;
        }
    }

    /// Adds what [`Self::encode`] has written, in bins of this width.
    pub(super) fn read(&mut self, mut start: u64, mut bytes: &[u8], width: BinWidth) -> Option<()> {
        while !bytes.is_empty() {
            start =
                start.checked_add(decode_varint(&mut bytes).ok()?.checked_mul(BinWidth::Fine.seconds())?)?;
            self.add(width.start(start), MeasurementBin::decode(&mut bytes)?, MeasurementBin::then);
        }
        Some(())
    }

    fn overlaps(&self, other: &Self, width: BinWidth) -> bool {
        let is_too_long = |(start, bin): (&u64, &MeasurementBin)| {
            let more = other.0.get(start).map_or(0, |bin| bin.seconds);
            bin.seconds.saturating_add(more) > width.seconds() + OVERLAP_S && more > 0
        };
        self.0.iter().any(is_too_long)
    }
}

/// Builds the series of a line from all series of its user. Some LACs identify a line differently after a
/// redial, so the user's other series are joined to it, unless they were online at the same time.
pub fn of_line(key: SeriesKey, of_user: &BTreeMap<SeriesKey, TimeSeries>, width: BinWidth) -> TimeSeries {
    let mut line = of_user.get(&key).cloned().unwrap_or_default();
    let others = of_user.range(key.siblings()).filter(|(other, _)| **other != key);
    let others: Vec<&TimeSeries> = others.map(|(_, series)| series).collect();
    for (at, series) in others.iter().enumerate() {
        // If lines were online in parallel, there is no telling which of them this line continues.
        if series.overlaps(&line, width) || others[..at].iter().any(|other| other.overlaps(series, width)) {
            return of_user.get(&key).cloned().unwrap_or_default();
        }
        series.0.iter().for_each(|(start, bin)| line.add(*start, *bin, MeasurementBin::then));
    }
    line
}

#[cfg(test)]
mod tests {
    use super::super::bin::tests::bin;
    use super::*;

    fn series(starts: std::ops::Range<u64>) -> TimeSeries {
        TimeSeries(starts.map(|at| (at * 100, bin(1, 10))).collect())
    }

    #[test]
    fn fine_bins_decode_unchanged_or_summed_by_hour() {
        let (fine, mut bytes) = (series(70..74), Vec::new());
        fine.encode(3_600, &mut bytes);
        let [mut same, mut hourly] = [TimeSeries::default(), TimeSeries::default()];
        same.read(3_600, &bytes, BinWidth::Fine).unwrap();
        hourly.read(3_600, &bytes, BinWidth::Hour).unwrap();
        assert_eq!(same, fine);
        assert_eq!(Vec::from_iter(hourly.0), [(3_600, fine.sum(..7_200)), (7_200, fine.sum(7_200..))]);
    }

    #[test]
    fn series_of_a_users_line_ids_are_joined_unless_they_overlap_in_time() {
        let [old, new, second] = [b"1", b"2", b"3"].map(|id| SeriesKey::of_line(b"ann", id));
        let mut all = BTreeMap::from([
            (old, series(0..5)),
            (new, series(5..9)),
            (SeriesKey::of_line(b"bob", b"1"), series(20..22)),
        ]);
        assert_eq!(of_line(new, &all, BinWidth::Fine), series(0..9));
        all.insert(second, series(3..9));
        assert_eq!(of_line(new, &all, BinWidth::Fine), series(5..9));
    }
}
