//! Simulates the daemon's delivery of accounting records. Each node sends the pending records of the tunnels
//! that it owns, and removes them from the session table when the server confirms them. A Stop includes the
//! traffic that all nodes report for the session.

use std::time::Duration;

use holdfast_aaa::accounting::sender::Command;
use holdfast_aaa::accounting::{FinalCounterTracker, Request, RequestKey, Sender};
use holdfast_cluster::NodeId;
use holdfast_cluster::commands::{Acknowledge, FinalTraffic, Finalize};
use holdfast_cluster::limits::TRAFFIC_FINAL_FROM;
use holdfast_cluster::table::Ownership;
use holdfast_runtime::traffic::counter_store;

use super::process::Process;
use crate::sim::facts::ObservedEvent;
use crate::sim::rng::SimRng;

/// Ticks between two accounting rounds.
const POLL_TICKS: u64 = 10;
/// Maximum ticks for which a request is in flight, including retransmissions.
const FLIGHT_TICKS: u64 = 100;
/// Ticks after which an accounting proposal is considered lost.
const PROPOSAL_TIMEOUT_TICKS: u64 = 300;
/// Probability, per mille, that a request is lost despite retransmissions. Responses are lost with the same
/// probability.
const LOSS_PER_MILLE: u64 = 250;

/// The RADIUS server group that receives all records.
const GROUP: &str = "isp";

#[derive(Debug)]
struct InFlightRequest {
    arrives_at: u64,
    key: RequestKey,
    request: Request,
}

/// Accounting state of one process.
#[derive(Debug)]
pub(super) struct AccountingState {
    sender: Sender,
    closing: FinalCounterTracker,
    cursor: u64,
    groups: Vec<Ownership>,
    in_flight: Vec<InFlightRequest>,
    /// Pending `Acknowledge` proposals, which remove delivered records, each with the tick at which it times
    /// out. `pending_finals` holds the `Finalize` proposals, which set a Stop's counters.
    pending_acks: Vec<(u64, Vec<u64>)>,
    pending_finals: Vec<(u64, u64)>,
    /// No request is lost after this time, so a record that is undelivered at the end of the run is a real
    /// failure.
    faults_end: Duration,
    rng: SimRng,
}

impl AccountingState {
    pub(super) fn new(rng: SimRng, faults_end: Duration) -> Self {
        Self {
            sender: Sender::default(),
            closing: FinalCounterTracker::default(),
            cursor: 0,
            groups: Vec::new(),
            in_flight: Vec::new(),
            pending_acks: Vec::new(),
            pending_finals: Vec::new(),
            faults_end,
            rng,
        }
    }
}

impl Process {
    pub(super) fn account(&mut self) {
        if self.counters.is_billing {
            self.begin_counting();
        }
        if !self.ticks.is_multiple_of(POLL_TICKS) {
            return;
        }
        self.read_outbox();
        self.close_stops();
        self.finalize_stops();
        self.check_proposals();
        self.complete_requests();
        self.send_requests();
    }

    fn read_outbox(&mut self) {
        if self.accounting.groups != self.groups {
            self.accounting.groups.clone_from(&self.groups);
            let (groups, id, registered) = (self.groups.clone(), self.id, self.runtime.has_groups());
            let accounting = &mut self.accounting;
            accounting
                .sender
                .retain(|tunnel| registered && groups[tunnel.group().index()].owner == NodeId::new(id));
            let sender = &accounting.sender;
            accounting
                .closing
                .forget(|sequence| !sender.wants_traffic(sequence));
            accounting.cursor = 0;
        }
        if !self.runtime.has_groups() {
            return;
        }
        let table = self.runtime.table.replica().table();
        let records: Vec<_> = table.outbox_from(self.accounting.cursor).cloned().collect();
        let next = table.next_owed();
        for record in records {
            self.accounting.closing.note_record(self.now, &record);
            if self.owns(record.tunnel.group()) {
                let AccountingState { sender, closing, .. } = &mut self.accounting;
                sender.owe(self.now, &record, Some(GROUP));
                closing.request_counters(self.now, sender, record.sequence);
            }
        }
        self.accounting.cursor = next;
        self.accounting.closing.seen(next);
    }

    fn close_stops(&mut self) {
        let before = self.accounting.closing.closed_before();
        let closed = self.accounting.closing.close_records(self.now);
        let closed_before = self.accounting.closing.closed_before();
        if closed_before == before && !self.ticks.is_multiple_of(100) {
            return;
        }
        let names = closed
            .iter()
            .map(|record| record.session.acct_session_id.as_str());
        let totals = names.map(|name| (name, self.counters.own(name)));
        let frames = counter_store::encode_closing(Duration::ZERO, totals, closed_before);
        self.send_reports(&frames);
    }

    fn finalize_stops(&mut self) {
        let members: Vec<u64> = self
            .others()
            .iter()
            .map(|node| self.counters.closed_before(node.get()))
            .collect();
        let mut known = self.accounting.closing.take_final(self.now, &members);
        if self.counters.is_billing {
            known = self.gather(known);
        }
        let records: Vec<_> = known
            .into_iter()
            .filter_map(|sequence| {
                let name = &self.accounting.sender.owed(sequence)?.session.acct_session_id;
                let traffic = Some(self.counters.all(name).into());
                Some(FinalTraffic { sequence, traffic })
            })
            .collect();
        if records.is_empty() {
            return;
        }
        let by_log = self.runtime.table.replica().table().version() >= TRAFFIC_FINAL_FROM;
        for FinalTraffic { sequence, traffic } in &records {
            match by_log {
                true => self
                    .accounting
                    .pending_finals
                    .push((self.ticks + PROPOSAL_TIMEOUT_TICKS, *sequence)),
                false => self
                    .accounting
                    .sender
                    .finalize(*sequence, traffic.unwrap_or_default()),
            }
        }
        if by_log {
            self.propose(Finalize { records });
        }
    }

    /// Asks the other members for the counters of these Stops, and returns the Stops whose earlier query a
    /// majority has answered.
    fn gather(&mut self, closed: Vec<u64>) -> Vec<u64> {
        let mut gathered = Vec::new();
        for (sequence, has_majority) in self.finish_queries() {
            match has_majority {
                _ if !self.accounting.sender.wants_traffic(sequence) => {}
                true => gathered.push(sequence),
                false => self.accounting.closing.want(self.now, sequence),
            }
        }
        for sequence in closed {
            if let Some(record) = self.accounting.sender.owed(sequence) {
                self.query_stop(sequence, record.session.acct_session_id.clone());
            }
        }
        gathered
    }

    /// Checks the table for the results of pending proposals.
    fn check_proposals(&mut self) {
        let table = self.runtime.table.replica().table();
        let (ticks, now) = (self.ticks, self.now);
        let AccountingState {
            sender,
            closing,
            pending_acks,
            pending_finals,
            ..
        } = &mut self.accounting;
        pending_finals.retain(|(deadline, sequence)| {
            match table.owed(*sequence).map(|record| record.traffic) {
                None => sender.forget(*sequence),
                Some(Some(traffic)) => sender.finalize(*sequence, traffic),
                Some(None) if ticks < *deadline => return true,
                Some(None) => closing.request_counters(now, sender, *sequence),
            }
            false
        });
        pending_acks.retain(|(deadline, sequences)| {
            let removed = sequences.iter().all(|sequence| table.owed(*sequence).is_none());
            if removed || ticks >= *deadline {
                sender.acknowledged(now, sequences, removed);
                return false;
            }
            true
        });
    }

    fn complete_requests(&mut self) {
        let ticks = self.ticks;
        let arrived: Vec<InFlightRequest> = self
            .accounting
            .in_flight
            .extract_if(.., |flight| flight.arrives_at <= ticks)
            .collect();
        for flight in arrived {
            let lost = if self.sim_time < self.accounting.faults_end {
                LOSS_PER_MILLE
            } else {
                0
            };
            let (is_received, is_answered) = (
                !self.accounting.rng.happens(lost),
                !self.accounting.rng.happens(lost),
            );
            if let Request::Owed(record, traffic) = flight.request
                && is_received
            {
                self.fact(ObservedEvent::Accounted {
                    sequence: record.sequence,
                    kind: record.kind,
                    id: record.session.acct_session_id.clone(),
                    octets: traffic.map(|traffic| traffic.input_octets),
                });
            }
            match is_received && is_answered {
                true => self.accounting.sender.answered(self.now, flight.key),
                false => self.accounting.sender.unanswered(self.now, flight.key),
            }
        }
    }

    fn send_requests(&mut self) {
        while let Some(command) = self.accounting.sender.poll_output(self.now) {
            match command {
                Command::Send { key, request, .. } => {
                    let arrives_at = self.ticks + 1 + self.accounting.rng.below(FLIGHT_TICKS);
                    self.accounting.in_flight.push(InFlightRequest {
                        arrives_at,
                        key,
                        request,
                    });
                }
                Command::Acknowledge(sequences) => {
                    self.accounting
                        .pending_acks
                        .push((self.ticks + PROPOSAL_TIMEOUT_TICKS, sequences.clone()));
                    self.propose(Acknowledge { sequences });
                }
            }
        }
    }
}
