//! Drives the daemon's delivery of accounting records, and simulates a lossy path to the server.

use std::collections::BTreeMap;
use std::task::Poll;
use std::time::Duration;

use holdfast_aaa::accounting::sender::Command;
use holdfast_aaa::accounting::{Request, RequestKey};
use holdfast_accounting::outbox::{OutboxDelivery, OutboxPage, PROPOSAL_TIMEOUT, read_stops};
use holdfast_cluster::commands::Acknowledge;
use holdfast_members::ClusterView;

use super::process::{Process, ProcessOutput};
use crate::sim::configuration::user_number;
use crate::sim::facts::ObservedEvent;
use crate::sim::rng::SimRng;
use crate::sim::runtime::PendingProposal;

/// Ticks between two accounting rounds.
const POLL_TICKS: u64 = 10;
/// Maximum ticks for which a request is in flight, including retransmissions.
const FLIGHT_TICKS: u64 = 100;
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

#[derive(Debug)]
enum ProposalKind {
    Acknowledge,
    Finalize,
}

/// Accounting state of one process.
#[derive(Debug)]
pub(super) struct AccountingState {
    outbox: OutboxDelivery,
    in_flight: Vec<InFlightRequest>,
    /// The users of the pending records that the server has lost or is slow to confirm. Their logins wait for that.
    delayed: BTreeMap<u64, u32>,
    /// Each proposal has the sequence numbers of its records.
    proposals: Vec<(ProposalKind, Vec<u64>, PendingProposal)>,
    /// No request is lost after this time, so a record that is undelivered at the end of the run is a real
    /// failure.
    faults_end: Duration,
    rng: SimRng,
}

impl AccountingState {
    pub(super) fn new(rng: SimRng, faults_end: Duration) -> Self {
        Self {
            outbox: OutboxDelivery::default(),
            in_flight: Vec::new(),
            delayed: BTreeMap::new(),
            proposals: Vec::new(),
            faults_end,
            rng,
        }
    }

    fn note_delay(&mut self, request: &Request) {
        if let Request::Pending(record, _) = request {
            self.delayed
                .extend(record.session.user().and_then(user_number).map(|user| (record.sequence, user)));
        }
    }
}

impl Process {
    pub(super) fn account(&mut self) {
        if self.counters.is_billing {
            self.begin_counting();
        }
        if !self.ticks.is_multiple_of(POLL_TICKS) || !self.runtime.has_groups() {
            return;
        }
        self.read_outbox();
        self.finalize_stops();
        self.check_proposals();
        self.complete_requests();
        self.send_requests();
        let table = self.runtime.table.replica().table();
        let sender = &self.accounting.outbox.sender;
        // A server that has stopped answering gets only probes, so its silence delays the other records too.
        if sender.silent().next().is_some() {
            let held = table.outbox().filter(|record| sender.pending_record(record.sequence).is_some());
            self.accounting.delayed.extend(
                held.filter_map(|record| Some((record.sequence, user_number(record.session.user()?)?))),
            );
        }
        self.accounting.delayed.retain(|sequence, _| table.pending_record(*sequence).is_some());
        self.out.extend(self.accounting.delayed.values().copied().map(ProcessOutput::RadiusFault));
    }

    fn read_outbox(&mut self) {
        let (outbox, published) = (&mut self.accounting.outbox, self.runtime.shared.table.published());
        outbox.sync_owned_groups(published);
        let page = OutboxPage::read(self.runtime.table.replica().table(), published, outbox.cursor());
        outbox.handle_page(self.now, published, &page, |_| Some(GROUP));
        for frame in outbox.close_stops(self.now, self.unix, published, |_, id| self.counters.own(id)) {
            for to in self.others() {
                self.cluster.send(to, frame.clone());
            }
        }
    }

    fn finalize_stops(&mut self) {
        let others = self.others().into_iter();
        let closed = Vec::from_iter(others.map(|node| self.counters.closed_before(node.get())));
        let is_outage = self.lacks_quorum && self.cluster.fresh_until() <= self.now;
        let mut gathered = self.finish_queries();
        match self.accounting.outbox.poll_gather(self.now, is_outage, &closed) {
            Some(stops) if self.counters.is_billing => self.query_stops(stops),
            stops => gathered.extend(stops.map(|stops| (stops, true))),
        }
        let AccountingState { outbox, proposals, .. } = &mut self.accounting;
        for (stops, is_complete) in gathered {
            let published = self.runtime.shared.table.published();
            let totals = |_, id: &str| self.counters.all(id);
            let finalize = outbox.handle_gathered(self.now, published, &stops, is_complete, totals);
            if let Some((command, sequences)) = finalize {
                let proposal = self.runtime.propose(command, PROPOSAL_TIMEOUT);
                proposals.push((ProposalKind::Finalize, sequences, proposal));
            }
        }
    }

    fn check_proposals(&mut self) {
        let (outbox, table) = (&mut self.accounting.outbox, self.runtime.table.replica().table());
        self.accounting.proposals.retain_mut(|(kind, sequences, proposal)| {
            let Poll::Ready(result) = proposal.poll(self.now) else {
                return true;
            };
            let is_accepted = result.is_some_and(|result| result.is_accepted());
            match kind {
                ProposalKind::Acknowledge => outbox.sender.acknowledged(self.now, sequences, is_accepted),
                ProposalKind::Finalize => {
                    let stored = is_accepted.then(|| read_stops(table, sequences));
                    outbox.handle_finalized(self.now, sequences, stored);
                }
            }
            false
        });
    }

    fn complete_requests(&mut self) {
        let ticks = self.ticks;
        let arrived: Vec<InFlightRequest> =
            self.accounting.in_flight.extract_if(.., |flight| flight.arrives_at <= ticks).collect();
        for flight in arrived {
            let lost = if self.sim_time < self.accounting.faults_end { LOSS_PER_MILLE } else { 0 };
            let (is_received, is_answered) =
                (!self.accounting.rng.happens(lost), !self.accounting.rng.happens(lost));
            if !(is_received && is_answered) {
                self.accounting.note_delay(&flight.request);
            }
            if let Request::Pending(record, traffic) = flight.request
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
                true => self.accounting.outbox.sender.answered(self.now, flight.key),
                false => self.accounting.outbox.sender.unanswered(self.now, flight.key),
            }
        }
    }

    fn send_requests(&mut self) {
        while let Some(command) = self.accounting.outbox.sender.poll_output(self.now) {
            match command {
                Command::Send { key, request, .. } => {
                    let arrives_at = self.ticks + 1 + self.accounting.rng.below(FLIGHT_TICKS);
                    if arrives_at > self.ticks + FLIGHT_TICKS / 2 {
                        self.accounting.note_delay(&request);
                    }
                    self.accounting.in_flight.push(InFlightRequest { arrives_at, key, request });
                }
                Command::Acknowledge(sequences) => {
                    let command = Acknowledge { sequences: sequences.clone() };
                    let proposal = self.runtime.propose(command.into(), PROPOSAL_TIMEOUT);
                    let pending = (ProposalKind::Acknowledge, sequences, proposal);
                    self.accounting.proposals.push(pending);
                }
            }
        }
    }
}
