//! The format of the counter files. Each line holds the traffic that one node has forwarded for one session.
//!
//! ```text
//! ID [NODE] TOTALS [GENERATION INCARNATION BASE COUNTED]... [GENERATION INCARNATION BASE]
//! ```
//!
//! * `ID` is the session's Acct-Session-Id. `NODE` appears only in the file of the other members' counters.
//! * `TOTALS`, `BASE` and `COUNTED` are four numbers each: packets and bytes from the subscriber, then to it.
//! * Each later bracket is a *part*: one process of the node. `INCARNATION` counts the node's starts. It can
//!   repeat after a recovery from a lost quorum, so `GENERATION` counts those recoveries.
//! * The process forwarded `COUNTED`, and the node's earlier processes forwarded at least `BASE`. The last
//!   `COUNTED` is left out where it follows from `TOTALS`.
//!
//! A later line for the same session and node has higher numbers, and replaces the earlier one.
//!
//! The keeper process and the previous release read and write a line only up to `TOTALS`.

use std::fmt::{Display, Write as _};

use holdfast_cluster::NodeId;

use super::TrafficTotals;
use super::counter_files::read_totals;
use super::tally::{ProcessIncarnation, ProcessTraffic, total};

/// Checks the header, and passes the words of each line to `read`. Returns whether the file is intact. A line
/// that is cut off, or that `read` rejects, is skipped: that can lose traffic, but never bills too much.
pub(super) fn read_each<'a>(
    text: &'a str,
    header: &str,
    mut read: impl FnMut(&mut std::str::Split<'a, char>) -> Option<()>,
) -> bool {
    let mut lines = text.split_inclusive('\n').map(|line| line.strip_suffix('\n'));
    if lines.next() != Some(Some(header)) {
        return false;
    }
    let results = lines.map(|line| read(&mut line?.split(' ')));
    let damaged_lines = results.filter(Option::is_none).count();
    damaged_lines == 0
}

/// Writes the line for the parts of one node.
pub(super) fn write(text: &mut String, key: impl Display, parts: &[ProcessTraffic]) {
    append(text, key);
    append_totals(text, total(parts));
    for (at, part) in
        parts.iter().enumerate().filter(|(_, part)| part.incarnation != ProcessIncarnation::UNKNOWN)
    {
        append(text, format_args!(" {} {}", part.incarnation.recovery_id, part.incarnation.number));
        append_totals(text, part.base);
        if at + 1 < parts.len() {
            append_totals(text, part.counted);
        }
    }
    text.push('\n');
}

/// Parses the part of a line after the key.
pub(super) fn read_parts<'a>(
    node: NodeId,
    words: impl Iterator<Item = &'a str>,
) -> Option<Vec<ProcessTraffic>> {
    let (mut words, mut parts) = (words.peekable(), Vec::new());
    let totals = read_totals(&mut words)?;
    while let Some(recovery_id) = words.next() {
        let incarnation = ProcessIncarnation {
            recovery_id: recovery_id.parse().ok()?,
            number: words.next()?.parse().ok()?,
        };
        let base = read_totals(&mut words)?;
        let counted = match words.peek() {
            Some(_) => read_totals(&mut words)?,
            None => totals.minus(total(&parts).highest(base)),
        };
        parts.push(ProcessTraffic { node, incarnation, base, counted });
    }
    parts.push(ProcessTraffic::at_least(node, totals));
    (total(&parts) == totals).then_some(parts)
}

fn append_totals(text: &mut String, totals: TrafficTotals) {
    append(
        text,
        format_args!(
            " {} {} {} {}",
            totals.rx_packets, totals.rx_octets, totals.tx_packets, totals.tx_octets
        ),
    );
}

fn append(text: &mut String, words: impl Display) {
    write!(text, "{words}").expect("writing to a String cannot fail");
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn line_of_commit_ce21c11_is_read() {
        let line = "11 22 33 44 0 7 0 0 0 0 1 2 3 4 5 6 1 2 3 4";
        let parts = read_parts(NodeId::new(1), line.split(' ')).expect("a valid line");
        let numbers = |of: TrafficTotals| [of.rx_packets, of.rx_octets, of.tx_packets, of.tx_octets];
        let values = |part: &ProcessTraffic| {
            let ProcessIncarnation { recovery_id, number } = part.incarnation;
            (recovery_id, number, numbers(part.base), numbers(part.counted))
        };
        assert_eq!(values(&parts[0]), (0, 7, [0; 4], [1, 2, 3, 4]));
        assert_eq!(values(&parts[1]), (5, 6, [1, 2, 3, 4], [10, 20, 30, 40]));
    }
}
