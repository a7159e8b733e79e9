//! The list of a node's measurement files, and the rules for which are read, merged or deleted. This module
//! does no I/O.
//!
//! A node writes a *part* every 100 seconds. After the hour, the parts are merged into one file of fine
//! (100-second) bins and one of hourly bins. Each file has a serial number, and a merged file contains all
//! parts up to its own number. A crash during a merge, or a part that arrives late, therefore never makes a
//! bin count twice.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;

use holdfast_cluster::NodeId;

use super::BinWidth;

const HOUR_S: u64 = BinWidth::Hour.seconds();

/// Identifies the measurements of one node in one hour.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct NodeAndHour {
    /// The start of the hour, in seconds since 1970.
    pub hour: u64,
    pub origin: NodeId,
}

/// The name of a file.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct FileName {
    pub slice: NodeAndHour,
    pub serial: u64,
    /// The bin width of a merged file, or `None` for a part.
    pub merged: Option<BinWidth>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct CatalogEntry {
    pub bytes: u64,
    /// No other member has a copy yet.
    pub is_local: bool,
}

/// How long bins are kept, in seconds.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Retention {
    pub fine_s: u64,
    pub hourly_s: u64,
}

/// The measurement files on this node.
#[derive(Debug, Default)]
pub(crate) struct MeasurementFileCatalog(pub BTreeMap<FileName, CatalogEntry>);

impl fmt::Display for FileName {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let kind = match self.merged {
            None => "part",
            Some(BinWidth::Fine) => "fine",
            Some(BinWidth::Hour) => "hourly",
        };
        write!(f, "{}-{}-{}.{kind}", self.slice.hour, self.slice.origin, self.serial)
    }
}

impl FileName {
    pub(super) fn parse(text: &str) -> Option<Self> {
        let (numbers, kind) = text.split_once('.')?;
        let mut numbers = numbers.split('-').map(|number| number.parse().ok());
        let name = Self {
            slice: NodeAndHour { hour: numbers.next()??, origin: NodeId::new(numbers.next()??) },
            serial: numbers.next()??,
            merged: match kind {
                "fine" => Some(BinWidth::Fine),
                "hourly" => Some(BinWidth::Hour),
                _ => None,
            },
        };
        (name.to_string() == text && name.slice.hour.is_multiple_of(HOUR_S)).then_some(name)
    }
}

impl NodeAndHour {
    pub(super) fn end(self) -> u64 {
        self.hour.saturating_add(HOUR_S)
    }
}

impl Retention {
    pub(super) fn of(config: &holdfast_config::QualityConfig) -> Self {
        Self { fine_s: u64::from(config.hours) * HOUR_S, hourly_s: u64::from(config.days) * 24 * HOUR_S }
    }

    /// Returns the retention time for a bin width. A part (`None`) has the longer time, because it is merged
    /// into both widths.
    pub(super) fn seconds(self, width: Option<BinWidth>) -> u64 {
        match width {
            Some(BinWidth::Fine) => self.fine_s,
            Some(BinWidth::Hour) => self.hourly_s,
            None => self.fine_s.max(self.hourly_s),
        }
    }

    pub(super) fn keeps(self, slice: NodeAndHour, width: BinWidth, now_s: u64) -> bool {
        let kept = self.seconds(Some(width));
        kept > 0 && now_s < slice.end().saturating_add(kept)
    }
}

impl MeasurementFileCatalog {
    pub(super) fn bytes(&self) -> u64 {
        self.0.values().map(|entry| entry.bytes).sum()
    }

    pub(super) fn slices(&self) -> BTreeSet<NodeAndHour> {
        self.0.keys().map(|name| name.slice).collect()
    }

    /// Returns the files that together contain each bin of `slice` exactly once.
    pub(super) fn sources(&self, slice: NodeAndHour, width: BinWidth) -> Vec<FileName> {
        let merged = self.files(slice).rfind(|name| name.merged == Some(width));
        let is_later = |name: &FileName| {
            name.merged.is_none() && merged.is_none_or(|merged| name.serial > merged.serial)
        };
        merged.into_iter().chain(self.files(slice).filter(is_later)).collect()
    }

    /// Returns the next node, hour and bin width whose parts need merging. Only hours that ended before
    /// `ended_before` are considered.
    pub(crate) fn next_merge(
        &self,
        retention: Retention,
        now_s: u64,
        ended_before: u64,
    ) -> Option<(NodeAndHour, BinWidth)> {
        let parts = self.0.keys().filter(|name| name.merged.is_none() && name.slice.end() < ended_before);
        let mut merges = parts.flat_map(|part| [BinWidth::Fine, BinWidth::Hour].map(|width| (*part, width)));
        let (part, width) = merges.find(|(part, width)| self.is_needed(*part, *width, retention, now_s))?;
        Some((part.slice, width))
    }

    /// The files that have expired or have been merged.
    pub(super) fn obsolete(&self, retention: Retention, now_s: u64) -> Vec<FileName> {
        let is_needed = |name| {
            [BinWidth::Fine, BinWidth::Hour]
                .into_iter()
                .any(|width| self.is_needed(name, width, retention, now_s))
        };
        self.0.keys().copied().filter(|name| !is_needed(*name)).collect()
    }

    /// Selects files to delete in order to free `bytes`. Files that have used the largest fraction of their
    /// retention time go first, so that both resolutions shrink equally.
    pub(super) fn victims(&self, mut bytes: u64, retention: Retention, now_s: u64) -> Vec<FileName> {
        let used = |name: &FileName| {
            now_s.saturating_sub(name.slice.end()) as f64 / retention.seconds(name.merged).max(1) as f64
        };
        let mut files: Vec<_> = self.0.iter().collect();
        files.sort_by(|one, other| used(other.0).total_cmp(&used(one.0)));
        let is_needed = |(_, entry): &(&FileName, &CatalogEntry)| {
            let left = bytes.saturating_sub(entry.bytes);
            std::mem::replace(&mut bytes, left) > 0
        };
        files.into_iter().take_while(is_needed).map(|(name, _)| *name).collect()
    }

    fn is_needed(&self, name: FileName, width: BinWidth, retention: Retention, now_s: u64) -> bool {
        retention.keeps(name.slice, width, now_s) && self.sources(name.slice, width).contains(&name)
    }

    /// Returns the files of `slice`, ordered by serial number.
    fn files(&self, slice: NodeAndHour) -> impl DoubleEndedIterator<Item = FileName> {
        let bound = |serial, merged| FileName { slice, serial, merged };
        self.0.range(bound(0, None)..=bound(u64::MAX, Some(BinWidth::Hour))).map(|(name, _)| *name)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const RETENTION: Retention = Retention { fine_s: 25 * HOUR_S, hourly_s: 720 * HOUR_S };

    fn catalog(names: &str) -> MeasurementFileCatalog {
        let entry = CatalogEntry { bytes: 10, is_local: false };
        MeasurementFileCatalog(names.split(' ').map(|name| (FileName::parse(name).unwrap(), entry)).collect())
    }

    fn text(names: Vec<FileName>) -> String {
        names.iter().map(FileName::to_string).collect::<Vec<_>>().join(" ")
    }

    #[test]
    fn an_interrupted_merge_counts_nothing_twice() {
        let catalog = catalog("0-1-1.part 0-1-2.part 0-1-2.fine 0-1-3.part 0-2-9.part");
        let slice = NodeAndHour { hour: 0, origin: NodeId::new(1) };
        assert_eq!(text(catalog.sources(slice, BinWidth::Fine)), "0-1-2.fine 0-1-3.part");
        assert_eq!(text(catalog.sources(slice, BinWidth::Hour)), "0-1-1.part 0-1-2.part 0-1-3.part");
        assert_eq!(catalog.next_merge(RETENTION, 3_700, 3_600), None);
        assert_eq!(catalog.next_merge(RETENTION, 3_900, 3_800), Some((slice, BinWidth::Hour)));
        assert_eq!(catalog.obsolete(RETENTION, 3_900), []);
    }

    #[test]
    fn merged_and_expired_files_are_obsolete() {
        let catalog = catalog("0-1-1.part 0-1-1.fine 0-1-2.fine 0-1-2.hourly");
        assert_eq!(text(catalog.obsolete(RETENTION, 26 * HOUR_S - 1)), "0-1-1.part 0-1-1.fine");
        assert_eq!(text(catalog.obsolete(RETENTION, 26 * HOUR_S)), "0-1-1.part 0-1-1.fine 0-1-2.fine");
        assert_eq!(catalog.obsolete(Retention { fine_s: 0, hourly_s: 0 }, 0).len(), 4);
    }

    #[test]
    fn size_limit_deletes_the_oldest_files_of_both_resolutions() {
        let catalog =
            catalog("0-1-1.hourly 360000-1-2.hourly 2160000-1-3.fine 2160000-1-3.hourly 2232000-1-4.part");
        assert_eq!(text(catalog.victims(11, RETENTION, 2_232_100)), "0-1-1.hourly 2160000-1-3.fine");
        assert_eq!(catalog.victims(0, RETENTION, 2_232_100), []);
    }

    #[test]
    fn only_canonical_file_names_are_accepted() {
        for name in
            ["../0-1-1.part", "0-1-1.part/..", "0-1-1-1.part", "0-1-01.part", "1-1-1.part", "0-1-1.new"]
        {
            assert_eq!(FileName::parse(name), None, "{name}");
        }
    }
}
