//! Simulates subscriber traffic, its counters and their checkpoints. As in the daemon, a value is reported
//! only after it has been written to disk.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::Duration;

use holdfast_cluster::NodeId;
use holdfast_control::engine::quotas;
use holdfast_members::traffic::counter_files::CounterFileContents;
use holdfast_members::traffic::exchange::CounterExchange;
use holdfast_members::traffic::round::{REPORT_INTERVAL, open_stops};
use holdfast_members::traffic::tally::ProcessIncarnation;
use holdfast_members::traffic::{TotalsBySession, TrafficTotals, counter_store};

use super::process::Process;
use super::wire::NodeMessage;
use crate::sim::facts::{BillingEvent, ObservedEvent};

/// Ticks between two simulated packets.
const PACKET_TICKS: u64 = 5;
/// Ticks between two checkpoints. Each checkpoint is also reported to the other nodes.
const WRITE_TICKS: u64 = REPORT_INTERVAL.as_millis() as u64 / 10;
const QUOTA_TICKS: u64 = quotas::PAUSE_MIN.as_millis() as u64 / 10;

/// The two counter files in a node's data directory. They survive restarts.
#[derive(Clone, Debug, Default)]
pub(super) struct SimulatedCounterFiles(Arc<Mutex<[String; 2]>>);

impl SimulatedCounterFiles {
    pub(super) fn lock(&self) -> MutexGuard<'_, [String; 2]> {
        self.0.lock().expect("not poisoned")
    }
}

/// Traffic counters of one process.
#[derive(Debug)]
pub(super) struct Counters {
    pub(super) files: SimulatedCounterFiles,
    counted: BTreeMap<String, TrafficTotals>,
    pub(super) exchange: Arc<CounterExchange>,
    pub(super) is_billing: bool,
    pub(super) state: super::counter_exchange::CounterExchangeState,
}

impl Counters {
    /// Creates the counters. In a run without billing checks, loads the files at once instead of waiting for
    /// the process's incarnation number.
    pub(super) fn read(files: SimulatedCounterFiles, node: NodeId, is_billing: bool) -> Self {
        let counters = Self {
            files,
            counted: BTreeMap::new(),
            exchange: Arc::default(),
            is_billing,
            state: Default::default(),
        };
        if !is_billing {
            counters.restore((node, ProcessIncarnation::default()));
        }
        counters
    }

    pub(super) fn restore(&self, identity: (NodeId, ProcessIncarnation)) {
        let ([own, others], reports) = (&*self.files.lock(), &self.exchange.reports);
        reports.restore_own(identity, own);
        reports.restore(others);
        reports.begin(identity);
    }

    fn counted(&self, id: &str) -> TrafficTotals {
        self.counted.get(id).copied().unwrap_or_default()
    }

    /// Returns the session's traffic that this node has forwarded.
    pub(super) fn own(&self, id: &str) -> TrafficTotals {
        self.exchange.reports.count_own(id, self.counted(id))
    }

    /// Returns the session's traffic, including the reports of other nodes.
    pub(super) fn all(&self, id: &str) -> TrafficTotals {
        self.exchange.reports.count(id, self.counted(id)).sum()
    }

    pub(super) fn figures(&self, ids: &[String]) -> CounterFileContents {
        CounterFileContents::of(&self.exchange.reports, ids.iter().map(|id| (id.as_str(), self.counted(id))))
    }

    /// Returns the sequence number below which `node` has reported its final counters for all Stops.
    pub(super) fn closed_before(&self, node: u64) -> u64 {
        self.exchange.reports.closed_before(NodeId::new(node))
    }

    /// Stores another node's report of the traffic that it has forwarded.
    pub(super) fn take_report(&self, from: u64, report: &[u8]) {
        assert!(self.exchange.reports.take(NodeId::new(from), report).is_some(), "the report decodes");
    }
}

impl Process {
    /// Counts a packet for a random session, because any node can forward any session's data. Also writes
    /// checkpoints.
    pub(super) fn carry_traffic(&mut self) {
        if self.counters.is_billing {
            if !self.counters.state.has_started {
                return;
            }
            self.query_interims();
            if self.ticks.is_multiple_of(QUOTA_TICKS) {
                quotas::check(&self.runtime.shared);
            }
        }
        if self.ticks.is_multiple_of(PACKET_TICKS) {
            let at = self.rng.index(self.runtime.shared.directory.sessions());
            let row = self.replica().table().tunnels().flat_map(|(_, found)| found.sessions()).nth(at);
            if let Some(id) = row.map(|(_, row)| row.acct_session_id.clone()) {
                self.count_packet(id);
            }
        }
        if self.ticks.is_multiple_of(WRITE_TICKS) {
            self.count_switched_frames();
            self.write_counters();
            let closed_before = self.runtime.shared.table.published().accounting.closed_before();
            let last = counter_store::encode_closing(self.unix, std::iter::empty(), closed_before);
            self.send_reports(&last);
        }
    }

    fn count_packet(&mut self, id: String) {
        // Leave `rx_packets` at zero. This traffic is invented even for a call that the LAC has
        // cleared, and a received packet would make that session look alive.
        let packet =
            TrafficTotals { tx_packets: 1, rx_octets: 40 + self.rng.below(1400), ..TrafficTotals::default() };
        // A replaced session forwards nothing, but keeps its row until its owner has cleared the call.
        if open_stops(self.replica().table()).any(|stop| stop.session.acct_session_id == id) {
            return;
        }
        if self.counters.is_billing {
            self.billing(BillingEvent::Forwarded { id: id.clone(), octets: packet.rx_octets });
        }
        let counted = self.counters.counted.entry(id).or_default();
        *counted = counted.plus(packet);
    }

    /// Copies the frame counts of tunnel-switched sessions into the counters. Only through these does a
    /// session's owner learn of frames that other nodes have relayed.
    fn count_switched_frames(&mut self) {
        let tunnels = self.replica().table().tunnels();
        let ids =
            tunnels.flat_map(|(tunnel, found)| found.sessions().map(move |(session, _)| (tunnel, session)));
        let sessions: Vec<_> = ids
            .filter_map(|(tunnel, session)| self.runtime.shared.directory.session(tunnel, session))
            .collect();
        for facts in sessions {
            let counted = self.counters.counted.entry(facts.row.acct_session_id.clone()).or_default();
            counted.rx_packets = counted.rx_packets.max(facts.shared.totals().received_packets);
        }
    }

    fn session_ids(&self) -> Vec<String> {
        let tunnels = self.replica().table().tunnels();
        tunnels.flat_map(|(_, found)| found.sessions()).map(|(_, row)| row.acct_session_id.clone()).collect()
    }

    /// Returns the IDs of sessions in the table, and of ended sessions whose Stop has no traffic totals yet.
    fn accountable_ids(&self) -> Vec<String> {
        let ended = open_stops(self.replica().table()).map(|record| record.session.acct_session_id.clone());
        let ids: BTreeSet<_> = self.session_ids().into_iter().chain(ended).collect();
        ids.into_iter().collect()
    }

    fn write_counters(&mut self) {
        let ids = self.accountable_ids();
        if self.counters.is_billing {
            return self.report_and_write(&ids);
        }
        let totals = self.counters.figures(&ids);
        *self.counters.files.lock() = [totals.text, totals.others];
        self.counters.exchange.reports.retain(|id| totals.sums.get(id).is_some());
        // The timestamp is unused here.
        let frames = counter_store::encode(Duration::ZERO, totals.sums.changed_since(&Default::default()));
        self.show_counters(&totals.sums);
        self.send_reports(&frames);
    }

    pub(super) fn show_counters(&mut self, sums: &TotalsBySession) {
        // Skip ended sessions. Their Stop takes its totals from the Raft log, which a restarting node may
        // briefly lack.
        for id in self.session_ids() {
            let octets = sums.get(&id).expect("the session has counters").shown.rx_octets;
            self.fact(ObservedEvent::Counted { node: self.id, id, octets });
        }
    }

    fn send_reports(&mut self, frames: &[Vec<u8>]) {
        for to in self.others() {
            frames.iter().for_each(|frame| self.send(to, NodeMessage::Counters(frame.clone())));
        }
    }
}
