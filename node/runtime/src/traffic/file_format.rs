//! The lines of the counter files.
//!
//! ```text
//! ID [NODE] TOTALS [GENERATION INCARNATION BASE COUNTED]... [GENERATION INCARNATION BASE]
//! ```
//!
//! Each bracket after the totals is a *part*: the traffic of one process, which `GENERATION` and
//! `INCARNATION` identify. `BASE` is a lower bound of what the node's earlier processes forwarded.
//!
//! `TOTALS`, `BASE` and `COUNTED` are four numbers each. The last part's count is left out where it follows
//! from the totals. The keeper process and the previous release read only up to the totals, and write no
//! parts.

use std::fmt::{Display, Write as _};

use holdfast_cluster::NodeId;

use super::TrafficTotals;
use super::counter_files::read_totals;
use super::tally::{ProcessIncarnation, ProcessTraffic, total};

/// Passes the words of each complete line to `read`. Returns whether the file is intact. A damaged line does
/// not affect the others, because every line is a lower bound on its own.
pub(super) fn read_each<'a>(
    text: &'a str,
    header: &str,
    mut read: impl FnMut(&mut std::str::Split<'a, char>) -> Option<()>,
) -> bool {
    let mut lines = text.split_inclusive('\n').map(|line| line.strip_suffix('\n'));
    lines.next() == Some(Some(header))
        && lines
            .filter(|line| line.and_then(|line| read(&mut line.split(' '))).is_none())
            .count()
            == 0
}

/// Writes the line for the parts of one node.
pub(super) fn write(text: &mut String, key: impl Display, parts: &[ProcessTraffic]) {
    append(text, key);
    append_totals(text, total(parts));
    for (at, part) in parts
        .iter()
        .enumerate()
        .filter(|(_, part)| part.incarnation != ProcessIncarnation::UNKNOWN)
    {
        append(
            text,
            format_args!(" {} {}", part.incarnation.generation, part.incarnation.number),
        );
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
    while let Some(generation) = words.next() {
        let incarnation = ProcessIncarnation {
            generation: generation.parse().ok()?,
            number: words.next()?.parse().ok()?,
        };
        let base = read_totals(&mut words)?;
        let counted = match words.peek() {
            Some(_) => read_totals(&mut words)?,
            None => totals.minus(total(&parts).highest(base)),
        };
        parts.push(ProcessTraffic {
            node,
            incarnation,
            base,
            counted,
        });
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
