//! Simulates the exchange of traffic counters between members, with queries for Stops and Interim-Updates,
//! and one unreliable disk.
//!
//! It is used only if [`SimulationParams::billing`](crate::sim::SimulationParams::billing) is set. Other runs
//! send counter reports in the previous release's format.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use holdfast_cluster::NodeId;
use holdfast_cluster::table::PendingRecord;
use holdfast_members::peers::limits::READ_TIMEOUT;
use holdfast_members::traffic::counter_files::CounterFileContents;
use holdfast_members::traffic::exchange::{CounterExchangePeer, PendingCounterQuery, QUERY_TIMEOUT};
use holdfast_members::traffic::interim_totals::InterimTotals;
use holdfast_members::traffic::member_report_times::report_timeout;
use holdfast_members::traffic::round::{CheckpointRoundState, REPORT_INTERVAL};
use holdfast_members::traffic::tally::{ProcessIncarnation, total};

use super::process::Process;
use super::wire::NodeMessage;
use crate::sim::facts::{BillingEvent, ObservedEvent};

/// The ID of the node whose counter files are often truncated, and whose disk is often too full to write
/// them.
pub(crate) const UNRELIABLE_DISK: u64 = 1;

/// Ticks between Interim-Updates. Far shorter than a RADIUS server could ask for, so that most failovers fall
/// between two closely spaced records.
const INTERIM_TICKS: u64 = 100;

#[derive(Debug, Default)]
pub(super) struct CounterExchangeState {
    pub(super) has_started: bool,
    is_disk_full: bool,
    last_seen: BTreeMap<u64, Duration>,
    round: CheckpointRoundState,
    pending: Vec<(Duration, PendingCounterQuery, CounterQueryPurpose)>,
}

#[derive(Debug)]
enum CounterQueryPurpose {
    /// The Stops, and for each the nodes that have seen its session end.
    Stops(Vec<Arc<PendingRecord>>, Vec<Vec<u64>>),
    Interims(InterimTotals),
}

impl Process {
    /// Loads the counter files once the process has its incarnation number, which distinguishes it from the
    /// node's earlier processes.
    pub(super) fn begin_counting(&mut self) {
        let number = self.runtime.shared.table.published().incarnation();
        if self.counters.state.has_started || number == 0 {
            return;
        }
        if self.id == UNRELIABLE_DISK {
            self.counters.state.is_disk_full = self.rng.happens(300);
            for text in self.counters.files.lock().iter_mut() {
                text.truncate(self.rng.index(text.len() * 3 / 2 + 1));
            }
        }
        let recovery_id = self.replica().table().recovery_id();
        self.counters.restore((self.node(), ProcessIncarnation { recovery_id, number }));
        self.runtime.shared.counters.get_or_init(|| self.counters.exchange.reports.clone());
        self.counters.state.has_started = true;
        self.billing(BillingEvent::Started);
    }

    /// Records a stream message from a node. After a long silence, tells that node that the stream has
    /// reconnected and may have lost messages.
    pub(super) fn note_stream(&mut self, from: u64) {
        let before = self.counters.state.last_seen.insert(from, self.now);
        if self.counters.is_billing && before.is_none_or(|at| at + READ_TIMEOUT < self.now) {
            self.send(NodeId::new(from), NodeMessage::Connected);
        }
    }

    pub(super) fn on_tallies(&mut self, from: NodeId, message: &[u8]) {
        let handled = self.counters.exchange.handle_message(self.now, from, message);
        for reply in handled.expect("a valid encoding").replies {
            self.send(from, NodeMessage::Tallies(reply));
        }
    }

    /// Reports the counters to the other members and writes the counter files, as the daemon does
    /// periodically.
    pub(super) fn report_and_write(&mut self, ids: &[String]) {
        let (exchange, peers) = (self.counters.exchange.clone(), self.peers());
        let timeout = report_timeout(self.cluster.isolation_limit, REPORT_INTERVAL);
        exchange.freshness.set_members(self.now, &peers, timeout);
        let plan = exchange.plan(self.now, &peers);
        let CounterFileContents { text, others, sums } = self.counters.figures(ids);
        let before = self.counters.state.round.reported.clone();
        for (peer, scope) in &plan.recipients {
            for message in exchange.report(&plan, *scope, &sums, &before) {
                self.send(peer.node, NodeMessage::Tallies(message));
            }
        }
        if !self.counters.state.is_disk_full {
            *self.counters.files.lock() = [text, others];
        }
        if self.id != UNRELIABLE_DISK {
            self.show_counters(&sums);
            for id in ids {
                let tally = exchange.reports.tally(id);
                let by_node =
                    tally.by_node().map(|parts| (parts[0].node.get(), total(parts).rx_octets)).collect();
                self.billing(BillingEvent::Stored { id: id.clone(), by_node });
            }
        }
        let round = &mut self.counters.state.round;
        round.reported = Arc::new(sums);
        round.sweep(self.now, &exchange.reports, Some(&exchange));
    }

    pub(super) fn query_stops(&mut self, stops: Vec<Arc<PendingRecord>>) {
        let closed = Vec::from_iter(stops.iter().map(|stop| {
            let peers = self.peers().into_iter().map(|peer| peer.node.get());
            let closed = peers.filter(|node| self.counters.closed_before(*node) > stop.sequence);
            closed.chain([self.id]).collect()
        }));
        let ids = Vec::from_iter(stops.iter().map(|stop| stop.session.acct_session_id.clone()));
        self.query(ids, CounterQueryPurpose::Stops(stops, closed));
    }

    pub(super) fn query_interims(&mut self) {
        let is_counting = self
            .counters
            .state
            .pending
            .iter()
            .any(|(.., purpose)| matches!(purpose, CounterQueryPurpose::Interims(_)));
        let has_lease = self.members.lease_until > self.now;
        if !self.ticks.is_multiple_of(INTERIM_TICKS) || is_counting || !has_lease {
            return;
        }
        let own = self.replica().table().tunnels().filter(|(tunnel, _)| self.owns(tunnel.group()));
        let open = own.flat_map(|(_, tunnel)| tunnel.sessions()).filter(|(_, row)| row.is_open());
        let ids: Vec<_> = open.map(|(_, row)| row.acct_session_id.clone()).collect();
        let reported = &self.counters.state.round.reported;
        let shown = ids.iter().map(|id| (id.as_str(), reported.get(id).unwrap_or_default().shown));
        let proposed = InterimTotals::propose(&self.counters.exchange.reports, shown);
        self.query(ids, CounterQueryPurpose::Interims(proposed));
    }

    /// Ends the queries that are answered or late. Returns the Stops among them, and whether a majority has answered.
    pub(super) fn finish_queries(&mut self) -> Vec<(Vec<Arc<PendingRecord>>, bool)> {
        let (exchange, now, mut stops) = (self.counters.exchange.clone(), self.now, Vec::new());
        let pending = &mut self.counters.state.pending;
        let over: Vec<_> = pending
            .extract_if(.., |(until, query, _)| *until <= now || exchange.is_answered(query))
            .collect();
        for (_, query, purpose) in over {
            let answered = query.recipients().filter(|_| exchange.is_answered(&query));
            let responders: Vec<_> = answered.map(NodeId::get).chain([self.id]).collect();
            match (purpose, exchange.finish(query)) {
                (CounterQueryPurpose::Stops(batch, closed), has_majority) => {
                    for (stop, closed) in batch.iter().zip(closed).filter(|_| has_majority) {
                        self.billing(BillingEvent::Stop {
                            id: stop.session.acct_session_id.clone(),
                            octets: self.counters.all(&stop.session.acct_session_id).rx_octets,
                            responders: responders.clone(),
                            closed,
                        });
                    }
                    stops.push((batch, has_majority));
                }
                (CounterQueryPurpose::Interims(_), false) => {}
                (CounterQueryPurpose::Interims(mut proposed), true) => {
                    if !proposed.confirm(&exchange.reports) {
                        let ids = proposed.totals.iter().map(|(id, _)| id.clone()).collect();
                        self.query(ids, CounterQueryPurpose::Interims(proposed));
                        continue;
                    }
                    for (id, totals) in proposed.totals {
                        self.billing(BillingEvent::Interim {
                            id,
                            octets: totals.rx_octets,
                            responders: responders.clone(),
                        });
                    }
                }
            }
        }
        stops
    }

    pub(super) fn billing(&mut self, what: BillingEvent) {
        self.fact(ObservedEvent::Billing { node: self.id, event: what });
    }

    fn query(&mut self, ids: Vec<String>, purpose: CounterQueryPurpose) {
        let (query, messages) = self.counters.exchange.query(self.peers(), ids.iter().map(String::as_str));
        for node in query.recipients() {
            messages.iter().for_each(|message| self.send(node, NodeMessage::Tallies(message.clone())));
        }
        self.billing(BillingEvent::Queried {
            ids,
            is_for_stop: matches!(purpose, CounterQueryPurpose::Stops(..)),
        });
        self.counters.state.pending.push((self.now + QUERY_TIMEOUT, query, purpose));
    }

    fn peers(&self) -> Vec<CounterExchangePeer> {
        let members = self.replica().members();
        let peer = |node: NodeId| {
            let last_seen = self.counters.state.last_seen.get(&node.get());
            let is_alive = last_seen.is_some_and(|at| self.now <= *at + READ_TIMEOUT);
            CounterExchangePeer {
                node,
                is_connected: is_alive,
                is_heard: is_alive,
                votes: members.voters.contains(&node),
                forwards: !self.witnesses.contains(&node),
            }
        };
        members.all().into_iter().filter(|node| *node != self.node()).map(peer).collect()
    }
}
