//! Buffers the measurement bins that are not on disk yet. This module does no I/O.

use std::collections::{BTreeMap, VecDeque};
use std::ops::RangeInclusive;
use std::sync::Arc;

use super::packed::PackedBin;
use super::{MeasurementBin, SeriesKey};

/// The maximum number of finished blocks that wait for a slow disk. Above it, the oldest is dropped.
const UNWRITTEN_MAX: usize = 2;

/// A *block*: the measurements of all lines and LACs for one 100-second period.
#[derive(Clone, Debug, Default)]
pub(crate) struct BinsOfPeriod {
    /// The start of the period, in seconds since 1970.
    pub start: u64,
    /// How much of the period has been recorded.
    pub seconds: u64,
    pub bins: BTreeMap<SeriesKey, PackedBin>,
}

/// The block that is being recorded, and the finished blocks that wait to be written.
#[derive(Debug, Default)]
pub(crate) struct BinBuffer {
    pub open: BinsOfPeriod,
    /// The finished blocks, oldest first.
    pub unwritten: VecDeque<Arc<BinsOfPeriod>>,
    /// Recently erased key ranges, each with the number of recorder passes for which its results are still
    /// discarded.
    erased: Vec<(RangeInclusive<SeriesKey>, u8)>,
}

impl BinsOfPeriod {
    /// Adds to a line's bin. Returns by how much that changes the numbers of measured and of lossy lines.
    pub(crate) fn add_line(&mut self, key: SeriesKey, more: MeasurementBin) -> [i64; 2] {
        let counts = |bin: &MeasurementBin| [i64::from(bin.probes > 0), i64::from(bin.is_lossy())];
        let packed = self.bins.entry(key).or_default();
        let before = packed.bin();
        let mut bin = before.then(more);
        // Cap the observed time at the period's length so far, because several sessions can add to the same
        // key.
        bin.seconds = bin.seconds.min(self.seconds.max(more.seconds));
        bin.foreign_seconds = bin.foreign_seconds.min(bin.seconds);
        *packed = PackedBin::of(bin);
        [0, 1].map(|at| counts(&bin)[at] - counts(&before)[at])
    }

    /// Adds to the bin of a LAC or a profile. `lines` is the sum of what [`Self::add_line`] has returned for its lines.
    pub(crate) fn add_group(&mut self, key: SeriesKey, more: MeasurementBin, lines: [i64; 2]) {
        let packed = self.bins.entry(key).or_default();
        let bin = packed.bin();
        *packed = PackedBin::of(MeasurementBin {
            lines: bin.lines.saturating_add_signed(lines[0]),
            lossy_lines: bin.lossy_lines.saturating_add_signed(lines[1]),
            ..bin.then(more)
        });
    }
}

impl BinBuffer {
    /// Finishes the open block and starts a new one. Returns the number of bins dropped because the queue was
    /// full.
    pub(crate) fn rotate(&mut self, start: u64) -> usize {
        let finished = std::mem::replace(&mut self.open, BinsOfPeriod { start, ..BinsOfPeriod::default() });
        self.unwritten.extend((!finished.bins.is_empty()).then(|| Arc::new(finished)));
        let dropped = (self.unwritten.len() > UNWRITTEN_MAX).then(|| self.unwritten.pop_front());
        dropped.flatten().map_or(0, |block| block.bins.len())
    }

    pub(super) fn blocks(&self) -> impl Iterator<Item = &BinsOfPeriod> {
        self.unwritten.iter().map(Arc::as_ref).chain([&self.open])
    }

    /// As [`BinsOfPeriod::add_line`], for the open block.
    pub(crate) fn add_line(&mut self, key: SeriesKey, more: MeasurementBin) -> [i64; 2] {
        match self.erased.iter().any(|(keys, _)| keys.contains(&key)) {
            true => [0; 2],
            false => self.open.add_line(key, more),
        }
    }

    /// Called when the recorder has read all sessions once.
    pub(crate) fn end_pass(&mut self) {
        self.erased.retain_mut(|(_, passes)| std::mem::replace(passes, *passes - 1) > 1);
    }

    /// Erases these series, and discards their results in the current and the next pass. Otherwise a session
    /// that has just ended would recreate its series.
    pub(super) fn erase(&mut self, keys: &RangeInclusive<SeriesKey>) {
        self.erased.push((keys.clone(), 2));
        for block in self.unwritten.iter_mut().map(Arc::make_mut).chain([&mut self.open]) {
            block.bins.extract_if(keys.clone(), |_, _| true).for_each(drop);
        }
    }
}
