//! The traffic counters that other members report. Any node may forward for any session, so a session's counters are
//! the sum over all nodes.
//!
//! Each node reports totals since the start of the session, never deltas, so a lost, duplicated or late report does no
//! harm. The highest value of each counter is kept, so a sum never decreases.
//!
//! A report may name a session that this node's table does not have yet. Such a report is kept until the next sweep of
//! the sessions, which runs every few seconds. If the session is still unknown then, the report is dropped and
//! counted.

use std::collections::BTreeMap;
use std::net::IpAddr;
use std::sync::{Mutex, PoisonError};
use std::time::Duration;

use compact_str::CompactString;
use dashmap::DashMap;
use holdfast_cluster::NodeId;
use holdfast_cluster::limits::SESSIONS_MAX;
use prost::Message;

use super::Totals;
use super::figures::{read_totals, write_line};
use crate::peers::proto::{Counters, SessionCounters, Way};

/// Sessions in one frame: some 25 kB.
const SESSIONS_PER_FRAME: usize = 500;

/// Octets of an accounting id; ours have 24.
const ID_OCTETS_MAX: usize = 64;

/// LACs to which a node tells its way; of others the way of the node that is asked is shown.
const WAYS_MAX: usize = 4096;

/// First line of the file that they are kept in.
pub(super) const HEADER: &str = "holdfast counters of others 1";

/// The sessions are split over this many locks, so that a sweep does not hold up the connections to the other members.
const LOCKS: usize = 256;

#[derive(Clone, Debug, Default)]
struct Session {
    by_node: Vec<(NodeId, Totals)>,
    /// The table here has or had it.
    found: bool,
    /// It was written to the file since the last sweep, which then need not look it up.
    is_written: bool,
}

/// A report that was taken.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Taken {
    /// The other node's wall clock since 1970; zero if it does not say.
    pub clock: Duration,
    /// Its sessions that were passed over: an id that can be none, or more of them than a table has.
    pub refused: u64,
}

/// What others have reported.
#[derive(Debug)]
pub struct Reports {
    /// By accounting id.
    known: DashMap<CompactString, Session>,
    /// By node, the Stop before which it has said its last word of all sessions.
    closed: Mutex<BTreeMap<NodeId, u64>>,
    /// By node and LAC, the largest IP packet that gets there.
    ways: Mutex<BTreeMap<(NodeId, IpAddr), u16>>,
}

impl Default for Reports {
    fn default() -> Self {
        Self {
            known: DashMap::with_shard_amount(LOCKS),
            closed: Mutex::default(),
            ways: Mutex::default(),
        }
    }
}

impl Reports {
    /// Takes a report of another node; `None`: it makes no sense.
    pub fn take(&self, node: NodeId, report: &[u8]) -> Option<Taken> {
        let report = Counters::decode(report).ok()?;
        let mut count = self.known.len();
        let mut refused = 0;
        let closed_before = report.closed_before;
        self.take_ways(node, &report.ways);
        for session in report.sessions {
            let has_room = count < SESSIONS_MAX || self.known.contains_key(session.acct_session_id.as_str());
            if !has_room || !is_id(&session.acct_session_id) {
                refused += 1;
                continue;
            }
            let totals = Totals {
                rx_packets: session.rx_packets,
                rx_octets: session.rx_octets,
                tx_packets: session.tx_packets,
                tx_octets: session.tx_octets,
                drops: session.drops,
            };
            count += usize::from(self.note(&session.acct_session_id, node, totals, false));
        }
        let mut closed = self.closed.lock().unwrap_or_else(PoisonError::into_inner);
        let before = closed.entry(node).or_default();
        *before = closed_before.max(*before);
        drop(closed);
        Some(Taken {
            clock: Duration::from_millis(report.unix_ms),
            refused,
        })
    }

    fn take_ways(&self, node: NodeId, ways: &[Way]) {
        if ways.is_empty() {
            return;
        }
        let mut known = self.ways.lock().unwrap_or_else(PoisonError::into_inner);
        known.retain(|(of, _), _| *of != node);
        let told = ways.iter().take(WAYS_MAX).filter_map(|way| {
            let lac = match way.lac.len() {
                4 => IpAddr::from(<[u8; 4]>::try_from(way.lac.as_slice()).ok()?),
                _ => IpAddr::from(<[u8; 16]>::try_from(way.lac.as_slice()).ok()?),
            };
            Some(((node, lac), u16::try_from(way.mtu).ok()?))
        });
        known.extend(told);
    }

    /// The largest IP packet, octets, that gets from `node` to a LAC, if it has told.
    pub fn way(&self, node: NodeId, lac: IpAddr) -> Option<u16> {
        let ways = self.ways.lock().unwrap_or_else(PoisonError::into_inner);
        ways.get(&(node, lac)).copied()
    }

    /// Of the sessions whose Stops have lower numbers `node` has said its last word.
    pub fn closed_before(&self, node: NodeId) -> u64 {
        let closed = self.closed.lock().unwrap_or_else(PoisonError::into_inner);
        closed.get(&node).copied().unwrap_or(0)
    }

    /// Writes one line for each node that has reported a session: the accounting id, the node and four totals. Returns their sum.
    pub(super) fn write_lines(&self, text: &mut String, id: &str) -> Totals {
        let Some(mut session) = self.known.get_mut(id) else {
            return Totals::default();
        };
        session.is_written = true;
        for (node, totals) in &session.by_node {
            write_line(text, format_args!("{id} {node}"), *totals);
        }
        session.sum()
    }

    /// Takes a file as [`super::figures::Figures::others`] has it. `false`, and nothing is taken: it is damaged.
    pub fn restore(&self, text: &str) -> bool {
        let mut lines = text.lines();
        if lines.next() != Some(HEADER) {
            return false;
        }
        let read = |line: &str| {
            let mut words = line.split(' ');
            let (id, node) = (words.next()?, words.next()?.parse().ok()?);
            Some((id.to_owned(), node, read_totals(&mut words)?))
        };
        let Some(read) = lines.map(read).collect::<Option<Vec<_>>>() else {
            return false;
        };
        for (id, node, totals) in read {
            self.note(&id, node, totals, true);
        }
        true
    }

    /// What all others have counted for a session.
    pub fn of(&self, acct_session_id: &str) -> Totals {
        self.known
            .get(acct_session_id)
            .map(|session| session.sum())
            .unwrap_or_default()
    }

    /// Forgets the sessions that were not just written and for which `lives` is false. Returns how many of them never lived.
    pub fn retain(&self, lives: impl Fn(&str) -> bool) -> u64 {
        let mut never = 0;
        self.known.retain(|id, session| {
            let lives = std::mem::take(&mut session.is_written) || lives(id);
            never += u64::from(!lives && !session.found);
            session.found |= lives;
            lives
        });
        never
    }

    /// Returns whether the session is new here.
    fn note(&self, id: &str, node: NodeId, totals: Totals, found: bool) -> bool {
        let mut session = self.known.entry(id.into()).or_default();
        session.found |= found;
        let is_new = session.by_node.is_empty();
        match session.by_node.iter_mut().find(|(reporter, _)| *reporter == node) {
            Some((_, before)) => *before = before.highest(totals),
            None => {
                session.by_node.reserve_exact(1);
                session.by_node.push((node, totals));
            }
        }
        is_new
    }
}

impl Session {
    fn sum(&self) -> Totals {
        self.by_node
            .iter()
            .fold(Totals::default(), |sum, (_, totals)| sum.plus(*totals))
    }
}

/// Whether it can be one: it goes into a file of words and lines.
fn is_id(text: &str) -> bool {
    (1..=ID_OCTETS_MAX).contains(&text.len()) && text.bytes().all(|octet| octet.is_ascii_graphic())
}

/// Reports of these sessions, ready to be sent: one at least, for it tells our wall clock, too.
pub fn encode<'a>(unix: Duration, sessions: impl Iterator<Item = (&'a str, Totals)>) -> Vec<Vec<u8>> {
    encode_closing(unix, sessions, 0)
}

/// The same, with the Stop before which this node has said its last word once all of this is said.
pub fn encode_closing<'a>(
    unix: Duration,
    sessions: impl Iterator<Item = (&'a str, Totals)>,
    closed_before: u64,
) -> Vec<Vec<u8>> {
    let unix_ms = u64::try_from(unix.as_millis()).unwrap_or(u64::MAX);
    let mut counters = sessions
        .map(|(id, totals)| SessionCounters {
            acct_session_id: id.to_owned(),
            rx_packets: totals.rx_packets,
            rx_octets: totals.rx_octets,
            tx_packets: totals.tx_packets,
            tx_octets: totals.tx_octets,
            drops: totals.drops,
        })
        .peekable();
    let mut frames = Vec::new();
    while frames.is_empty() || counters.peek().is_some() {
        let report = Counters {
            sessions: counters.by_ref().take(SESSIONS_PER_FRAME).collect(),
            unix_ms,
            // True once the last part is there.
            closed_before: if counters.peek().is_none() {
                closed_before
            } else {
                0
            },
            ways: Vec::new(),
        };
        frames.push(report.encode_to_vec());
    }
    frames
}

/// What gets from this node to the LACs, ready to be sent.
pub fn encode_ways(unix: Duration, ways: impl IntoIterator<Item = (IpAddr, u16)>) -> Vec<u8> {
    let octets = |lac| match lac {
        IpAddr::V4(lac) => lac.octets().to_vec(),
        IpAddr::V6(lac) => lac.octets().to_vec(),
    };
    let ways = ways.into_iter().take(WAYS_MAX).map(|(lac, mtu)| Way {
        lac: octets(lac),
        mtu: mtu.into(),
    });
    let report = Counters {
        ways: ways.collect(),
        unix_ms: u64::try_from(unix.as_millis()).unwrap_or(u64::MAX),
        ..Counters::default()
    };
    report.encode_to_vec()
}

#[cfg(test)]
mod tests {
    use std::collections::HashMap;

    use super::*;
    use crate::traffic::figures::{Figures, parse};

    const NOW: Duration = Duration::from_secs(1_800_000_000);

    fn totals(rx_octets: u64) -> Totals {
        Totals {
            rx_octets,
            ..Totals::default()
        }
    }

    fn file(reports: &Reports, ids: &[&str]) -> String {
        Figures::new(&HashMap::new(), reports, ids.iter().map(|id| (*id, totals(0)))).others
    }

    #[test]
    fn sums_over_nodes_and_never_goes_back() {
        let reports = Reports::default();
        for (node, octets) in [(2, 100), (3, 7), (2, 130), (2, 110)] {
            let frames = encode(NOW, [("a", totals(octets))].into_iter());
            let taken = Taken {
                clock: NOW,
                refused: 0,
            };
            assert_eq!(reports.take(NodeId::new(node), &frames[0]), Some(taken));
        }
        assert_eq!(reports.of("a"), totals(137));
        assert_eq!(reports.of("b"), Totals::default());
        reports.retain(|id| id != "a");
        assert_eq!(reports.of("a"), Totals::default());
    }

    #[test]
    fn a_process_that_starts_again_shows_no_less_than_its_predecessor() {
        let reports = Reports::default();
        let frames = encode(NOW, [("a", totals(100))].into_iter());
        assert!((2..=3).all(|node| reports.take(NodeId::new(node), &frames[0]).is_some()));
        let counted = || [("a", totals(7))].into_iter();
        let figures = Figures::new(&HashMap::new(), &reports, counted());
        assert_eq!(figures.sums.get("a").expect("it is listed").shown, totals(207));

        let (reports, inherited) = (Reports::default(), parse(&figures.text).expect("our own format"));
        assert!(reports.restore(&figures.others));
        let next = Figures::new(&inherited, &reports, counted());
        assert_eq!(
            next.sums.get("a").map(|sum| (sum.shown, sum.own)),
            Some((totals(214), totals(14)))
        );
    }

    #[test]
    fn damage_to_what_is_kept_is_noticed() {
        let reports = Reports::default();
        for text in [
            "",
            "holdfast counters of others 2\n",
            "holdfast counters of others 1\na 2 1 2 3\n",
        ] {
            assert!(!reports.restore(text), "{text:?}");
        }
    }

    #[test]
    fn many_sessions_take_several_frames_and_garbage_is_refused() {
        let ids: Vec<String> = (0..1001).map(|id| format!("{id}")).collect();
        assert_eq!(encode(NOW, std::iter::empty()).len(), 1, "the clock at least");
        let frames = encode(NOW, ids.iter().map(|id| (id.as_str(), totals(1))));
        assert_eq!(frames.len(), 3);
        let reports = Reports::default();
        assert!(
            frames
                .iter()
                .all(|frame| reports.take(NodeId::new(9), frame).is_some())
        );
        assert_eq!(reports.of("1000"), totals(1));
        assert_eq!(reports.take(NodeId::new(9), &[0xff; 7]), None);
    }

    #[test]
    fn a_node_tells_what_gets_to_the_lacs_from_there() {
        let [four, six, other] =
            ["192.0.2.1", "2001:db8::1", "192.0.2.2"].map(|text| text.parse().expect("an address"));
        let reports = Reports::default();
        assert!(
            reports
                .take(NodeId::new(2), &encode_ways(NOW, [(four, 1500), (six, 1480)]))
                .is_some()
        );
        assert!(
            reports
                .take(NodeId::new(3), &encode_ways(NOW, [(four, 9000)]))
                .is_some()
        );
        assert!(
            reports
                .take(NodeId::new(2), &encode(NOW, std::iter::empty())[0])
                .is_some(),
            "says nothing of them"
        );
        let told = |lac| [2, 3].map(|node| reports.way(NodeId::new(node), lac));
        assert_eq!(
            [four, six].map(told),
            [[Some(1500), Some(9000)], [Some(1480), None]]
        );
        assert!(
            reports
                .take(NodeId::new(2), &encode_ways(NOW, [(other, 1400)]))
                .is_some()
        );
        assert_eq!([four, other].map(told), [[None, Some(9000)], [Some(1400), None]]);
    }

    #[test]
    fn the_last_word_comes_with_the_last_frame() {
        let ids: Vec<String> = (0..501).map(|id| format!("{id}")).collect();
        let frames = encode_closing(NOW, ids.iter().map(|id| (id.as_str(), totals(1))), 7);
        let reports = Reports::default();
        let said: Vec<_> = frames
            .iter()
            .map(|frame| {
                reports
                    .take(NodeId::new(2), frame)
                    .map(|_| reports.closed_before(NodeId::new(2)))
            })
            .collect();
        assert_eq!(said, [Some(0), Some(7)]);
        assert!(
            reports
                .take(NodeId::new(2), &encode(NOW, std::iter::empty())[0])
                .is_some()
        );
        assert_eq!(
            (
                reports.closed_before(NodeId::new(2)),
                reports.closed_before(NodeId::new(3))
            ),
            (7, 0)
        );
    }

    #[test]
    fn what_can_be_no_id_is_passed_over_and_damages_nothing() {
        let long = "f".repeat(ID_OCTETS_MAX + 1);
        let ids = ["0000002a00000000deadbeef", "", "a b", "a\n", "\u{e9}", &long];
        let frames = encode(NOW, ids.iter().map(|id| (*id, totals(1))));
        let reports = Reports::default();
        let taken = reports.take(NodeId::new(2), &frames[0]).expect("decodes");
        assert_eq!(taken.refused, 5);
        assert_eq!(reports.of(ids[0]), totals(1));
        assert!(
            Reports::default().restore(&file(&reports, &ids)),
            "it is read again"
        );
    }

    #[test]
    fn a_session_that_the_table_never_had_is_forgotten_and_counted() {
        let reports = Reports::default();
        let frames = encode(NOW, ["ours", "nobodys"].into_iter().map(|id| (id, totals(1))));
        assert!(reports.take(NodeId::new(2), &frames[0]).is_some());
        assert_eq!(reports.retain(|id| id == "ours"), 1);
        assert_eq!(
            (reports.of("ours"), reports.of("nobodys")),
            (totals(1), Totals::default())
        );
        let kept = file(&reports, &["ours", "nobodys"]);
        assert_eq!(reports.retain(|_| false), 0, "it has ended");
        assert!(reports.restore(&kept));
        assert_eq!(
            reports.retain(|_| false),
            0,
            "it ended while this node did not run"
        );
    }
}
