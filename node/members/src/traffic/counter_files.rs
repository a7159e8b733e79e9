//! Builds and parses the two files that persist the traffic counters.
//!
//! Each file has a version line. The file with a node's own counters then has one line per session, and the
//! other file one per session and node. Newer versions of some lines may follow. The module `file_format` defines the lines.

use std::collections::HashMap;

use compact_str::CompactString;
use holdfast_cluster::NodeId;

use super::tally::{ProcessTraffic, total};
use super::{CounterStore, OwnAndShownTotals, TotalsBySession, TrafficTotals, counter_store, file_format};

/// The name of the file with this node's own counters, in the data directory.
pub const FILE: &str = "counters";
/// A file of the same format, with the totals at the time when the fast path stopped forwarding after the
/// daemon's exit.
pub const KEEPER_FILE: &str = "counters-kept";

/// First line of the file.
pub(super) const HEADER: &str = "holdfast counters 1";

/// The contents of both counter files, and the totals that they record.
#[derive(Debug)]
pub struct CounterFileContents {
    /// The file with the traffic that this node has forwarded.
    pub text: String,
    /// The file with the traffic that other members have reported.
    pub others: String,
    /// The totals in both files.
    pub sums: TotalsBySession,
}

impl CounterFileContents {
    /// Records this process's counters for these sessions, and builds the files from all nodes' counters for
    /// them. If a session occurs twice, the higher totals apply.
    pub fn of(
        reports: &CounterStore,
        counted: impl Iterator<Item = (impl Into<CompactString>, TrafficTotals)>,
    ) -> Self {
        let (node, _) = reports.identity();
        let mut counted: Vec<(CompactString, TrafficTotals)> =
            counted.map(|(id, own)| (id.into(), own)).collect();
        counted.sort_unstable_by(|(a, _), (b, _)| a.cmp(b));
        counted.dedup_by(|(id, own), (kept_id, kept)| {
            (id == kept_id).then(|| *kept = kept.highest(*own)).is_some()
        });
        let (mut text, mut of_others) = (format!("{HEADER}\n"), format!("{}\n", counter_store::HEADER));
        let sums = TotalsBySession::of_sorted(counted.iter().map(|(id, own)| {
            let tally = reports.count(id, *own);
            file_format::write(&mut text, id, tally.of(node));
            for parts in tally.by_node().filter(|parts| parts[0].node != node) {
                file_format::write(&mut of_others, format_args!("{id} {}", parts[0].node), parts);
            }
            let (own, shown) = (total(tally.of(node)), tally.sum());
            (id.as_str(), OwnAndShownTotals { own, shown })
        }));
        Self { text, others: of_others, sums }
    }
}

/// Formats totals as a counter file.
pub fn to_text(all: &HashMap<String, TrafficTotals>) -> String {
    let mut text = format!("{HEADER}\n");
    for (id, totals) in all {
        file_format::write(&mut text, id, &[ProcessTraffic::at_least(NodeId::NONE, *totals)]);
    }
    text
}

/// Merges several files by taking the highest totals. Totals only grow, so the highest are the latest.
pub fn merge_highest(
    mut files: impl Iterator<Item = HashMap<String, TrafficTotals>>,
) -> HashMap<String, TrafficTotals> {
    let mut all = files.next().unwrap_or_default();
    for (id, totals) in files.flatten() {
        let known = all.entry(id).or_default();
        *known = known.highest(totals);
    }
    all
}

/// Parses the next four totals of a line.
pub(crate) fn read_totals<'a>(words: &mut impl Iterator<Item = &'a str>) -> Option<TrafficTotals> {
    let mut number = || words.next()?.parse().ok();
    Some(TrafficTotals {
        rx_packets: number()?,
        rx_octets: number()?,
        tx_packets: number()?,
        tx_octets: number()?,
        drops: 0,
    })
}

/// Returns the totals in the undamaged lines of [`CounterFileContents::text`], and whether the file is intact.
pub fn salvage(text: &str) -> (HashMap<String, TrafficTotals>, bool) {
    let mut all = HashMap::with_capacity(text.lines().count());
    let is_intact = file_format::read_each(text, HEADER, |words| {
        all.insert(words.next()?.to_owned(), read_totals(words)?);
        Some(())
    });
    (all, is_intact)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn counter_file_round_trips() {
        let totals =
            TrafficTotals { rx_packets: 1, rx_octets: u64::MAX, tx_packets: 3, tx_octets: 4, drops: 0 };
        let all = HashMap::from([("00000001abcdef".to_owned(), totals)]);
        assert_eq!(salvage(&to_text(&all)), (all, true));
    }

    #[test]
    fn only_changed_totals_are_reported_and_each_session_once() {
        let totals = |(id, rx_octets)| (id, TrafficTotals { rx_octets, ..TrafficTotals::default() });
        let sums = |counted: &[(&'static str, u64)]| {
            CounterFileContents::of(&CounterStore::default(), counted.iter().copied().map(totals)).sums
        };
        let before = sums(&[("same", 1), ("gone", 2), ("more", 3)]);
        let now = sums(&[("more", 5), ("same", 1), ("new", 6), ("more", 4), ("idle", 0)]);
        assert_eq!(Vec::from_iter(now.changed_since(&before)), [("more", 5), ("new", 6)].map(totals));
        assert_eq!((now.get("idle"), now.get("gone")), (Some(OwnAndShownTotals::default()), None));
    }

    #[test]
    fn damaged_file_is_detected() {
        for text in [
            "",
            "holdfast counters 2\n",
            &format!("{HEADER}\nid 1 2 3\n"),
            &format!("{HEADER}\nid 1 2 3 x\n"),
        ] {
            let (_, is_intact) = salvage(text);
            assert!(!is_intact, "{text:?}");
        }
    }
}
