//! The file format of the traffic counters, and the sums that may be reported once the file is written.
//!
//! The file with a node's own counters has a version line, and then one line per session with its accounting ID and
//! four totals.

use std::collections::HashMap;
use std::fmt::Write as _;

use holdfast_planted_bugs::{Bug, is_planted};

use super::{Reports, Totals};

/// Its name in the data folder.
pub const FILE: &str = "counters";
/// Another of the kind, with the totals as they were when forwarding ended after its process.
pub const KEPT_FILE: &str = "counters-kept";

/// First line of the file.
const HEADER: &str = "holdfast counters 1";

/// What is to be written, and what is so once it is.
#[derive(Debug)]
pub struct Figures {
    /// The file of what this node has forwarded itself.
    pub text: String,
    /// The file of what others have reported.
    pub others: String,
    /// By accounting id: what this node has forwarded itself, in all its processes. To be reported.
    pub own: HashMap<String, Totals>,
    /// By accounting id: the sum over all nodes. To be shown.
    pub shown: HashMap<String, Totals>,
}

impl Figures {
    /// For these sessions, by accounting id with what this process has counted. `inherited` is what the processes before it left,
    /// `others` what other nodes have reported.
    pub fn new<'a>(
        inherited: &HashMap<String, Totals>,
        others: &Reports,
        counted: impl Iterator<Item = (&'a str, Totals)>,
    ) -> Self {
        let mut figures = Self {
            text: format!("{HEADER}\n"),
            others: others.to_text(),
            own: HashMap::new(),
            shown: HashMap::new(),
        };
        for (id, counted) in counted {
            let totals = inherited.get(id).copied().unwrap_or_default().plus(counted);
            write_line(&mut figures.text, &[id], totals);
            figures.shown.insert(id.to_owned(), totals.plus(others.of(id)));
            figures.own.insert(id.to_owned(), totals);
        }
        figures
    }
}

/// A file with these totals.
pub fn to_text(all: &HashMap<String, Totals>) -> String {
    let mut text = format!("{HEADER}\n");
    all.iter()
        .for_each(|(id, totals)| write_line(&mut text, &[id], *totals));
    text
}

/// What several files say together. Totals only grow, so the higher one is the later one.
pub fn highest(mut files: impl Iterator<Item = HashMap<String, Totals>>) -> HashMap<String, Totals> {
    let mut all = files.next().unwrap_or_default();
    for (id, totals) in files.flatten() {
        let known = all.entry(id).or_default();
        *known = known.highest(totals);
    }
    all
}

/// A line of a file: words, then the four totals.
pub fn write_line(text: &mut String, words: &[&str], totals: Totals) {
    let Totals {
        rx_packets,
        rx_octets,
        tx_packets,
        tx_octets,
        ..
    } = totals;
    let words = words.join(" ");
    writeln!(text, "{words} {rx_packets} {rx_octets} {tx_packets} {tx_octets}")
        .expect("a String takes what is written");
}

/// What [`write_line`] wrote behind the words.
pub fn read_totals<'a>(words: &mut impl Iterator<Item = &'a str>) -> Option<Totals> {
    let mut number = || words.next()?.parse().ok();
    Some(Totals {
        rx_packets: number()?,
        rx_octets: number()?,
        tx_packets: number()?,
        tx_octets: number()?,
        drops: 0,
    })
}

/// Reads [`Figures::text`]; `None`: it is damaged.
pub fn parse(text: &str) -> Option<HashMap<String, Totals>> {
    let mut lines = text.lines();
    if lines.next()? != HEADER {
        return None;
    }
    lines
        .filter(|_| !is_planted(Bug::CountersForgotten))
        .map(|line| {
            let mut words = line.split(' ');
            Some((words.next()?.to_owned(), read_totals(&mut words)?))
        })
        .collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn what_is_written_is_read_again() {
        let totals = Totals {
            rx_packets: 1,
            rx_octets: u64::MAX,
            tx_packets: 3,
            tx_octets: 4,
            drops: 0,
        };
        let mut text = format!("{HEADER}\n");
        write_line(&mut text, &["00000001abcdef"], totals);
        let read = parse(&text).expect("our own format");
        assert_eq!(read.get("00000001abcdef"), Some(&totals));
    }

    #[test]
    fn damage_is_noticed() {
        assert!(parse("").is_none());
        assert!(parse("holdfast counters 2\n").is_none());
        assert!(parse(&format!("{HEADER}\nid 1 2 3\n")).is_none());
        assert!(parse(&format!("{HEADER}\nid 1 2 3 x\n")).is_none());
    }
}
