//! Stores the traffic counters ([tallies](super::tally)) of all sessions. Any node may forward for any
//! session, so a session's counters are the sum over all nodes.
//!
//! This module also defines the basic report that all releases support, with only the sender's own totals. It
//! carries the final counters of ended sessions, and the path MTUs.
//!
//! A report may name a session that this node's table does not have yet. If the session stays unknown, a
//! [sweep](CounterStore::retain) drops and counts it.

use std::collections::BTreeMap;
use std::net::IpAddr;
use std::sync::OnceLock;
use std::sync::atomic::AtomicUsize;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;

use compact_str::CompactString;
use dashmap::{DashMap, Entry};
use holdfast_cluster::NodeId;
use holdfast_cluster::limits::SESSIONS_MAX;
use holdfast_planted_bugs::{Bug, is_planted};
use parking_lot::Mutex;
use prost::Message;

use super::tally::{ProcessIncarnation, ProcessTraffic, SessionTrafficByProcess, total};
use super::{TrafficTotals, counter_files, file_format};
use crate::peers::proto::{Counters, PathMtu, SessionCounters, SessionTally};

/// Other members can add sessions up to this total. Ended sessions stay until a sweep, so a mass redial needs
/// twice the table's size.
const TALLIES_MAX: usize = 2 * SESSIONS_MAX;

/// Maximum sessions in one frame, which is then about 25 kB.
const SESSIONS_PER_FRAME: usize = 500;

/// Maximum length of an Acct-Session-Id. Holdfast generates 24 octets.
const ID_OCTETS_MAX: usize = 64;

/// Maximum LACs for which a node reports its path MTU. For other LACs, the queried node shows its own path
/// MTU.
const PATH_MTUS_MAX: usize = 4096;

/// First line of the file with the other members' counters.
pub(super) const HEADER: &str = "holdfast counters of others 1";

/// The sessions are split over this many locks, so that a sweep does not hold up the connections to the other members.
const LOCKS: usize = 256;

#[derive(Debug, Default)]
struct StoredSessionCounters {
    /// The session's counters from all nodes. Encoded, they take a quarter of the memory.
    tally: Box<[u8]>,
    /// Whether this node's table has or had the session.
    found: bool,
    /// Whether the entry was used since the last sweep, and so survives the next one.
    is_recent: bool,
}

/// The origin of an update to a tally.
#[derive(Clone, Copy, PartialEq, Eq)]
enum CounterUpdateSource {
    ThisNode,
    Member,
}

/// The result of processing a member's report.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ReportOutcome {
    /// The sender's Unix time, or zero if the report has none.
    pub clock: Duration,
    /// How many sessions were ignored because their ID is invalid or the store is full.
    pub refused: u64,
}

/// The traffic counters of all sessions, and the path MTUs that other members have reported.
#[derive(Debug)]
pub struct CounterStore {
    identity: OnceLock<(NodeId, ProcessIncarnation)>,
    /// The tallies by Acct-Session-Id.
    known: DashMap<CompactString, StoredSessionCounters>,
    /// The length of `known`. `DashMap::len` takes all locks in the same order as a sweep, so it would wait
    /// for the whole sweep.
    known_len: AtomicUsize,
    /// The value of [`Self::closed_before`] for each node.
    closed: Mutex<BTreeMap<NodeId, u64>>,
    /// The path MTU by node and LAC.
    mtus: Mutex<BTreeMap<(NodeId, IpAddr), u16>>,
}

impl Default for CounterStore {
    fn default() -> Self {
        Self {
            identity: OnceLock::new(),
            known: DashMap::with_shard_amount(LOCKS),
            known_len: AtomicUsize::new(0),
            closed: Mutex::default(),
            mtus: Mutex::default(),
        }
    }
}

impl CounterStore {
    /// Sets the identity under which this process counts. Call this after the files have been restored.
    pub fn begin(&self, identity: (NodeId, ProcessIncarnation)) {
        let _ = self.identity.set(identity);
    }

    pub(super) fn has_begun(&self) -> bool {
        self.identity.get().is_some()
    }

    pub(super) fn identity(&self) -> (NodeId, ProcessIncarnation) {
        self.identity.get().copied().unwrap_or((NodeId::NONE, ProcessIncarnation::default()))
    }

    /// Merges a report with another node's own totals. Returns `None` if it is malformed.
    pub fn take(&self, node: NodeId, report: &[u8]) -> Option<ReportOutcome> {
        Some(self.merge_report(node, Counters::decode(report).ok()?))
    }

    pub(super) fn merge_report(&self, node: NodeId, report: Counters) -> ReportOutcome {
        let (admits, mut refused) = (self.admission(), 0);
        let closed_before = report.closed_before;
        self.store_path_mtus(node, &report.path_mtus);
        for session in report.sessions {
            let totals = TrafficTotals {
                rx_packets: session.rx_packets,
                rx_octets: session.rx_octets,
                tx_packets: session.tx_packets,
                tx_octets: session.tx_octets,
                drops: session.drops,
            };
            let (id, part) = (&session.acct_session_id, ProcessTraffic::at_least(node, totals));
            refused += u64::from(
                !(admits(id) && self.change(id, CounterUpdateSource::Member, |tally| tally.add(part))),
            );
        }
        let mut closed = self.closed.lock();
        let before = closed.entry(node).or_default();
        *before = closed_before.max(*before);
        drop(closed);
        ReportOutcome { clock: Duration::from_millis(report.unix_ms), refused }
    }

    /// Merges tallies from another member. Returns how many were refused.
    pub(super) fn merge(&self, sessions: &[SessionTally]) -> u64 {
        let admits = self.admission();
        let is_merged = |SessionTally { acct_session_id: id, tally }: &SessionTally| {
            let theirs = SessionTrafficByProcess::decode(tally).filter(|_| admits(id));
            theirs.is_some_and(|theirs| {
                self.change(id, CounterUpdateSource::Member, |tally| tally.merge(&theirs))
            })
        };
        sessions.iter().filter(|session| !is_merged(session)).count() as u64
    }

    /// Decides which sessions of one message may be stored.
    fn admission(&self) -> impl Fn(&str) -> bool {
        let fits = self.known_len.load(Relaxed) < TALLIES_MAX;
        move |id| is_valid_id(id) && (fits || self.known.contains_key(id))
    }

    fn store_path_mtus(&self, node: NodeId, mtus: &[PathMtu]) {
        if mtus.is_empty() {
            return;
        }
        let mut known = self.mtus.lock();
        known.retain(|(of, _), _| *of != node);
        let reported = mtus.iter().take(PATH_MTUS_MAX).filter_map(|path| {
            let lac = match path.lac.len() {
                4 => IpAddr::from(<[u8; 4]>::try_from(path.lac.as_slice()).ok()?),
                _ => IpAddr::from(<[u8; 16]>::try_from(path.lac.as_slice()).ok()?),
            };
            Some(((node, lac), u16::try_from(path.mtu).ok()?))
        });
        known.extend(reported);
    }

    /// Returns the path MTU in bytes from `node` to a LAC, if that node has reported it.
    pub fn path_mtu_of(&self, node: NodeId, lac: IpAddr) -> Option<u16> {
        self.mtus.lock().get(&(node, lac)).copied()
    }

    /// Returns a record sequence number. For sessions whose Stop is below it, `node` has reported its final
    /// counters.
    pub fn closed_before(&self, node: NodeId) -> u64 {
        self.closed.lock().get(&node).copied().unwrap_or(0)
    }

    /// Records what this process has counted for a session. Returns the session's tally.
    pub fn count(&self, id: &str, counted: TrafficTotals) -> SessionTrafficByProcess {
        let (node, incarnation) = self.identity();
        self.change(id, CounterUpdateSource::ThisNode, |tally| {
            tally.count(node, incarnation, counted);
            tally.clone()
        })
    }

    /// Returns a session's sum over all nodes as it is recorded, and as it would be after [`Self::count`].
    pub fn preview(&self, id: &str, counted: TrafficTotals) -> [TrafficTotals; 2] {
        let ((node, incarnation), mut tally) = (self.identity(), self.tally(id));
        let recorded = tally.sum();
        tally.count(node, incarnation, counted);
        [recorded, tally.sum()]
    }

    /// Like [`Self::count`], but returns what all processes of this node have forwarded.
    pub fn count_own(&self, id: &str, counted: TrafficTotals) -> TrafficTotals {
        total(self.count(id, counted).of(self.identity().0))
    }

    /// Raises [`SessionTrafficByProcess::billed`] to at least these totals, and returns it.
    pub fn bill(&self, id: &str, totals: TrafficTotals) -> TrafficTotals {
        self.change(id, CounterUpdateSource::ThisNode, |tally| {
            tally.billed = tally.billed.highest(totals.without_drops());
            tally.billed
        })
    }

    /// Merges the file [`counter_files::CounterFileContents::others`]. Returns `false` if lines had to be skipped.
    pub fn restore(&self, text: &str) -> bool {
        file_format::read_each(text, HEADER, |words| {
            let (id, node) = (words.next()?, words.next()?.parse().ok()?);
            self.restore_parts(id, file_format::read_parts(node, words)?)
        })
    }

    /// Merges a file that this node's earlier processes have written. Returns `false` if lines had to be skipped.
    pub fn restore_own(&self, (node, incarnation): (NodeId, ProcessIncarnation), text: &str) -> bool {
        file_format::read_each(text, counter_files::HEADER, |words| {
            let (id, mut parts) = (words.next()?, file_format::read_parts(node, words)?);
            // If the file is newer than the session table, only its totals can be used.
            parts.retain(|part| !(incarnation..ProcessIncarnation::UNKNOWN).contains(&part.incarnation));
            self.restore_parts(id, parts)
        })
    }

    fn restore_parts(&self, id: &str, parts: Vec<ProcessTraffic>) -> Option<()> {
        let mut parts = parts.into_iter().filter(|_| !is_planted(Bug::CountersForgotten));
        let restore = |tally: &mut SessionTrafficByProcess| {
            let fits = parts.all(|part| tally.add(part));
            // The files do not record how much of this traffic an Interim-Update has reported, so assume all
            // of it.
            tally.billed = tally.billed.highest(tally.sum().without_drops());
            fits
        };
        (is_valid_id(id) && self.change(id, CounterUpdateSource::ThisNode, restore)).then_some(())
    }

    /// Returns a session's counters from all nodes.
    pub fn tally(&self, id: &str) -> SessionTrafficByProcess {
        self.known.get(id).map(|session| session.tally()).unwrap_or_default()
    }

    /// What all other nodes have counted for a session.
    pub fn of(&self, acct_session_id: &str) -> TrafficTotals {
        let tally = self.tally(acct_session_id);
        tally.sum().minus(total(tally.of(self.identity().0)))
    }

    /// The sessions that have a tally.
    pub fn ids(&self) -> Vec<CompactString> {
        self.known.iter().map(|session| session.key().clone()).collect()
    }

    pub(super) fn encoded(&self, id: &str) -> SessionTally {
        if is_planted(Bug::CountersNotPassedOn) {
            let mut own = self.tally(id).only(self.identity().0);
            own.billed = self.tally(id).billed;
            return SessionTally { acct_session_id: id.to_owned(), tally: own.encode() };
        }
        let known = self.known.get(id).map(|session| session.tally.to_vec());
        SessionTally {
            acct_session_id: id.to_owned(),
            tally: known.unwrap_or_else(|| SessionTrafficByProcess::default().encode()),
        }
    }

    pub(super) fn encoded_own(&self, id: &str) -> SessionTally {
        SessionTally {
            acct_session_id: id.to_owned(),
            tally: self.tally(id).only(self.identity().0).encode(),
        }
    }

    /// Forgets the sessions that were not used since the last call and for which `is_live` is false. Returns
    /// how many of them this node's table never had.
    pub fn retain(&self, is_live: impl Fn(&str) -> bool) -> u64 {
        let mut never = 0;
        self.known.retain(|id, session| {
            if std::mem::take(&mut session.is_recent) {
                return true;
            }
            let is_live = is_live(id);
            never += u64::from(!is_live && !session.found);
            session.found |= is_live;
            if !is_live {
                self.known_len.fetch_sub(1, Relaxed);
            }
            is_live
        });
        never
    }

    /// See [`SessionTrafficByProcess::compact`].
    pub fn compact(&self) {
        for mut session in self.known.iter_mut() {
            let mut tally = session.tally();
            tally.compact();
            session.store(&tally);
        }
    }

    /// Applies `change` to a session's tally. An empty tally is not stored, so a session without traffic
    /// takes no memory.
    fn change<R>(
        &self,
        id: &str,
        source: CounterUpdateSource,
        change: impl FnOnce(&mut SessionTrafficByProcess) -> R,
    ) -> R {
        let entry = self.known.entry(id.into());
        let mut tally = match &entry {
            Entry::Occupied(session) => session.get().tally(),
            Entry::Vacant(_) => SessionTrafficByProcess::default(),
        };
        let result = change(&mut tally);
        if tally != SessionTrafficByProcess::default() {
            if matches!(entry, Entry::Vacant(_)) {
                self.known_len.fetch_add(1, Relaxed);
            }
            let mut session = entry.or_default();
            session.store(&tally);
            session.found |= source == CounterUpdateSource::ThisNode;
            session.is_recent = true;
        }
        result
    }
}

impl StoredSessionCounters {
    fn tally(&self) -> SessionTrafficByProcess {
        SessionTrafficByProcess::decode(&self.tally).expect("`store` has encoded it")
    }

    fn store(&mut self, tally: &SessionTrafficByProcess) {
        let bytes = tally.encode();
        // Several threads update a tally, and reallocating it each time would fragment their heaps.
        match bytes.len() == self.tally.len() {
            true => self.tally.copy_from_slice(&bytes),
            false => self.tally = bytes.as_slice().into(),
        }
    }
}

/// Returns whether `text` is a valid Acct-Session-Id. It must be safe to write into a file of space-separated
/// words.
fn is_valid_id(text: &str) -> bool {
    (1..=ID_OCTETS_MAX).contains(&text.len()) && text.bytes().all(|octet| octet.is_ascii_graphic())
}

/// Encodes these sessions' totals as reports. There is always at least one, because it also carries this
/// node's wall clock.
pub fn encode<'a>(unix: Duration, sessions: impl Iterator<Item = (&'a str, TrafficTotals)>) -> Vec<Vec<u8>> {
    encode_closing(unix, sessions, 0)
}

/// Like [`encode`], and also declares the counters final for all sessions whose Stop is below
/// `closed_before`.
pub fn encode_closing<'a>(
    unix: Duration,
    sessions: impl Iterator<Item = (&'a str, TrafficTotals)>,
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
            // The counters are final only once the last frame has arrived.
            closed_before: if counters.peek().is_none() { closed_before } else { 0 },
            path_mtus: Vec::new(),
        };
        frames.push(report.encode_to_vec());
    }
    frames
}

/// Encodes a report with this node's path MTU to each LAC.
pub(crate) fn encode_path_mtus(unix: Duration, mtus: impl IntoIterator<Item = (IpAddr, u16)>) -> Vec<u8> {
    let octets = |lac| match lac {
        IpAddr::V4(lac) => lac.octets().to_vec(),
        IpAddr::V6(lac) => lac.octets().to_vec(),
    };
    let mtus =
        mtus.into_iter().take(PATH_MTUS_MAX).map(|(lac, mtu)| PathMtu { lac: octets(lac), mtu: mtu.into() });
    let report = Counters {
        path_mtus: mtus.collect(),
        unix_ms: u64::try_from(unix.as_millis()).unwrap_or(u64::MAX),
        ..Counters::default()
    };
    report.encode_to_vec()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::traffic::counter_files::{CounterFileContents, salvage, to_text};

    const NOW: Duration = Duration::from_secs(1_800_000_000);

    fn totals(rx_octets: u64) -> TrafficTotals {
        TrafficTotals { rx_octets, ..TrafficTotals::default() }
    }

    fn sweep_twice(reports: &CounterStore, is_live: fn(&str) -> bool) -> u64 {
        assert_eq!(reports.retain(is_live), 0, "recent sessions survive one sweep");
        let unknown = reports.retain(is_live);
        assert_eq!(reports.known_len.load(Relaxed), reports.known.len());
        unknown
    }

    #[test]
    fn admission_of_a_report_does_not_wait_for_a_sweep() {
        let (store, (done, admitted)) = (CounterStore::default(), std::sync::mpsc::channel());
        store.bill("a", totals(1));
        std::thread::scope(|scope| {
            let _locked_as_in_a_sweep = store.known.get_mut("a").expect("stored");
            scope.spawn(|| done.send(store.admission()("b")));
            assert_eq!(admitted.recv_timeout(Duration::from_secs(60)), Ok(true));
        });
    }

    fn file(reports: &CounterStore, ids: &[&str]) -> String {
        CounterFileContents::of(reports, ids.iter().map(|id| (*id, totals(0)))).others
    }

    #[test]
    fn totals_are_summed_over_nodes_and_never_decrease() {
        let reports = CounterStore::default();
        for (node, octets) in [(2, 100), (3, 7), (2, 130), (2, 110)] {
            let frames = encode(NOW, [("a", totals(octets))].into_iter());
            let taken = ReportOutcome { clock: NOW, refused: 0 };
            assert_eq!(reports.take(NodeId::new(node), &frames[0]), Some(taken));
        }
        assert_eq!(reports.of("a"), totals(137));
        assert_eq!(reports.of("b"), TrafficTotals::default());
        sweep_twice(&reports, |id| id != "a");
        assert_eq!(reports.of("a"), TrafficTotals::default());
    }

    #[test]
    fn totals_do_not_decrease_after_a_restart() {
        let reports = CounterStore::default();
        let frames = encode(NOW, [("a", totals(100))].into_iter());
        assert!((2..=3).all(|node| reports.take(NodeId::new(node), &frames[0]).is_some()));
        let counted = || [("a", totals(7))].into_iter();
        let contents = CounterFileContents::of(&reports, counted());
        assert_eq!(contents.sums.get("a").expect("it is listed").shown, totals(207));

        let (reports, (inherited, is_intact)) = (CounterStore::default(), salvage(&contents.text));
        assert!(is_intact && reports.restore(&contents.others));
        assert!(reports.restore_own(reports.identity(), &to_text(&inherited)));
        let next = CounterFileContents::of(&reports, counted());
        assert_eq!(next.sums.get("a").map(|sum| (sum.shown, sum.own)), Some((totals(214), totals(14))));
    }

    #[test]
    fn damaged_counter_file_is_detected() {
        let reports = CounterStore::default();
        for text in ["", "holdfast counters of others 2\n", "holdfast counters of others 1\na 2 1 2 3\n"] {
            assert!(!reports.restore(text), "{text:?}");
        }
    }

    #[test]
    fn many_sessions_take_several_frames_and_garbage_is_refused() {
        let ids: Vec<String> = (0..1001).map(|id| format!("{id}")).collect();
        assert_eq!(encode(NOW, std::iter::empty()).len(), 1, "the clock is always sent");
        let frames = encode(NOW, ids.iter().map(|id| (id.as_str(), totals(1))));
        assert_eq!(frames.len(), 3);
        let reports = CounterStore::default();
        assert!(frames.iter().all(|frame| reports.take(NodeId::new(9), frame).is_some()));
        assert_eq!(reports.of("1000"), totals(1));
        assert_eq!(reports.take(NodeId::new(9), &[0xff; 7]), None);
    }

    #[test]
    fn path_mtus_are_stored_per_node_and_lac() {
        let [four, six, other] =
            ["192.0.2.1", "2001:db8::1", "192.0.2.2"].map(|text| text.parse().expect("an address"));
        let reports = CounterStore::default();
        assert!(reports.take(NodeId::new(2), &encode_path_mtus(NOW, [(four, 1500), (six, 1480)])).is_some());
        assert!(reports.take(NodeId::new(3), &encode_path_mtus(NOW, [(four, 9000)])).is_some());
        assert!(
            reports.take(NodeId::new(2), &encode(NOW, std::iter::empty())[0]).is_some(),
            "a report without path MTUs is valid"
        );
        let reported = |lac| [2, 3].map(|node| reports.path_mtu_of(NodeId::new(node), lac));
        assert_eq!([four, six].map(reported), [[Some(1500), Some(9000)], [Some(1480), None]]);
        assert!(reports.take(NodeId::new(2), &encode_path_mtus(NOW, [(other, 1400)])).is_some());
        assert_eq!([four, other].map(reported), [[None, Some(9000)], [Some(1400), None]]);
    }

    #[test]
    fn counters_become_final_only_with_the_last_frame() {
        let ids: Vec<String> = (0..501).map(|id| format!("{id}")).collect();
        let frames = encode_closing(NOW, ids.iter().map(|id| (id.as_str(), totals(1))), 7);
        let reports = CounterStore::default();
        let decoded: Vec<_> = frames
            .iter()
            .map(|frame| reports.take(NodeId::new(2), frame).map(|_| reports.closed_before(NodeId::new(2))))
            .collect();
        assert_eq!(decoded, [Some(0), Some(7)]);
        assert!(reports.take(NodeId::new(2), &encode(NOW, std::iter::empty())[0]).is_some());
        assert_eq!((reports.closed_before(NodeId::new(2)), reports.closed_before(NodeId::new(3))), (7, 0));
    }

    #[test]
    fn invalid_session_ids_are_ignored_and_do_not_corrupt_the_file() {
        let long = "f".repeat(ID_OCTETS_MAX + 1);
        let ids = ["0000002a00000000deadbeef", "", "a b", "a\n", "\u{e9}", &long];
        let frames = encode(NOW, ids.iter().map(|id| (*id, totals(1))));
        let reports = CounterStore::default();
        let taken = reports.take(NodeId::new(2), &frames[0]).expect("decodes");
        assert_eq!(taken.refused, 5);
        assert_eq!(reports.of(ids[0]), totals(1));
        assert!(CounterStore::default().restore(&file(&reports, &ids)), "the file can be restored");
    }

    #[test]
    fn counters_of_an_unknown_session_are_discarded_and_reported() {
        let reports = CounterStore::default();
        let frames = encode(NOW, ["ours", "nobodys"].into_iter().map(|id| (id, totals(1))));
        assert!(reports.take(NodeId::new(2), &frames[0]).is_some());
        assert_eq!(sweep_twice(&reports, |id| id == "ours"), 1);
        assert_eq!((reports.of("ours"), reports.of("nobodys")), (totals(1), TrafficTotals::default()));
        let kept = file(&reports, &["ours", "nobodys"]);
        assert_eq!(sweep_twice(&reports, |_| false), 0, "the session has ended");
        assert!(reports.restore(&kept));
        assert_eq!(sweep_twice(&reports, |_| false), 0, "the session ended while this node was down");
    }
}
