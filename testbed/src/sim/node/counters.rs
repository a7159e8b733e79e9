//! Traffic and its counters, as the packet threads count it and the daemon's checkpoint keeps it: what is shown was written before.

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use holdfast::traffic::Totals;
use holdfast::traffic::figures::{self, Figures};
use holdfast::traffic::reports::{self, Reports};
use holdfast_cluster::NodeId;
use holdfast_cluster::records::AccountingKind;

use super::process::Process;
use super::wire::Wire;
use crate::sim::facts::Fact;

/// Ticks between two packets of some session.
const PACKET_TICKS: u64 = 5;
/// Ticks between two writings, after which the others are told, too.
const WRITE_TICKS: u64 = 500;

/// The two files in a node's data folder. They outlive its processes.
#[derive(Clone, Debug, Default)]
pub(super) struct Files(Arc<Mutex<(String, String)>>);

/// What one process knows of the traffic.
#[derive(Debug)]
pub(super) struct Counters {
    files: Files,
    inherited: HashMap<String, Totals>,
    counted: BTreeMap<String, Totals>,
    pub(super) reports: Arc<Reports>,
}

impl Counters {
    /// Reads what the process before left.
    pub(super) fn read(files: Files) -> Self {
        let (own, others) = files.0.lock().expect("one thread").clone();
        let reports = Arc::new(Reports::default());
        let mut inherited = HashMap::new();
        if !own.is_empty() {
            inherited = figures::parse(&own).expect("our own format");
            assert!(reports.restore(&others), "our own format");
        }
        Self {
            files,
            inherited,
            counted: BTreeMap::new(),
            reports,
        }
    }

    /// What this node has forwarded of a session itself.
    pub(super) fn own(&self, id: &str) -> Totals {
        let of = |counted: Option<&Totals>| counted.copied().unwrap_or_default();
        of(self.inherited.get(id)).plus(of(self.counted.get(id)))
    }

    /// The same with what the others have told.
    pub(super) fn all(&self, id: &str) -> Totals {
        self.own(id).plus(self.reports.of(id))
    }

    /// Of the sessions whose Stops have lower numbers `node` has said its last word.
    pub(super) fn closed_before(&self, node: u64) -> u64 {
        self.reports.closed_before(NodeId::new(node))
    }

    /// What another node has forwarded itself.
    pub(super) fn take_report(&self, from: u64, report: &[u8]) {
        assert!(
            self.reports.take(NodeId::new(from), report).is_some(),
            "our own format"
        );
    }
}

impl Process {
    /// Any node forwards the data of any session.
    pub(super) fn carry_traffic(&mut self) {
        if self.ticks.is_multiple_of(PACKET_TICKS) {
            let ids: Vec<_> = self.session_ids();
            let at = self.dice.index(ids.len());
            if let Some(id) = ids.into_iter().nth(at) {
                // This traffic is invented even for a cleared call. A received packet would tell an audit that it is alive.
                let packet = Totals {
                    tx_packets: 1,
                    rx_octets: 40 + self.dice.below(1400),
                    ..Totals::default()
                };
                let counted = self.counters.counted.entry(id).or_default();
                *counted = counted.plus(packet);
            }
        }
        if self.ticks.is_multiple_of(WRITE_TICKS) {
            self.count_switched_frames();
            self.write_counters();
        }
    }

    /// The counters are the only way in which an owner learns of the frames that other nodes have switched.
    fn count_switched_frames(&mut self) {
        let tunnels = self.replica().table().tunnels();
        let ids =
            tunnels.flat_map(|(tunnel, found)| found.sessions().map(move |(session, _)| (tunnel, session)));
        let sessions: Vec<_> = ids
            .filter_map(|(tunnel, session)| self.runtime.shared.directory.session(tunnel, session))
            .collect();
        for facts in sessions {
            let counted = self
                .counters
                .counted
                .entry(facts.row.acct_session_id.clone())
                .or_default();
            counted.rx_packets = counted.rx_packets.max(facts.shared.totals().received_packets);
        }
    }

    fn session_ids(&self) -> Vec<String> {
        let tunnels = self.replica().table().tunnels();
        tunnels
            .flat_map(|(_, found)| found.sessions())
            .map(|(_, row)| row.acct_session_id.clone())
            .collect()
    }

    /// Those of the table, and those that are gone while their Stops lack their traffic.
    fn accountable_ids(&self) -> Vec<String> {
        let open_stops = self
            .replica()
            .table()
            .outbox()
            .filter(|owed| owed.kind == AccountingKind::Stop && owed.traffic.is_none());
        let gone = open_stops.map(|owed| owed.session.acct_session_id.clone());
        let ids: BTreeSet<_> = self.session_ids().into_iter().chain(gone).collect();
        ids.into_iter().collect()
    }

    fn write_counters(&mut self) {
        let ids = self.accountable_ids();
        let counters = &self.counters;
        let counted = ids.iter().map(|id| {
            let counted = counters.counted.get(id).copied().unwrap_or_default();
            (id.as_str(), counted)
        });
        let figures = Figures::new(&counters.inherited, &counters.reports, counted);
        *counters.files.0.lock().expect("one thread") = (figures.text, figures.others);
        counters.reports.retain(|id| figures.sums.get(id).is_some());
        // Nobody compares clocks here.
        let frames = reports::encode(Duration::ZERO, figures.sums.changed_since(&Default::default()));
        // Of one that is gone nothing is shown: its Stop says what the log says, which a node that restarts may lack for a moment.
        for id in self.session_ids() {
            let octets = figures.sums.get(&id).expect("it is accountable").shown.rx_octets;
            self.fact(Fact::Counted {
                node: self.id,
                id,
                octets,
            });
        }
        self.send_reports(&frames);
    }

    pub(super) fn send_reports(&mut self, frames: &[Vec<u8>]) {
        for to in self.others() {
            frames
                .iter()
                .for_each(|frame| self.send(to, Wire::Counters(frame.clone())));
        }
    }
}
