//! Accounting as the daemon delivers it: each owner has the server receive what its groups owe, with the traffic that all nodes tell of a
//! session that is gone, and takes off the table what the server has confirmed.

use std::time::Duration;

use holdfast::aaa::accounting::sender::Command;
use holdfast::aaa::accounting::{Closing, Key, Request, Sender};
use holdfast::traffic::reports;
use holdfast_cluster::NodeId;
use holdfast_cluster::commands::{Acknowledge, FinalTraffic, Finalize};
use holdfast_cluster::limits::TRAFFIC_FINAL_FROM;
use holdfast_cluster::table::Ownership;

use super::process::Process;
use crate::sim::dice::Dice;
use crate::sim::facts::Fact;

/// Ticks between two looks.
const LOOK_TICKS: u64 = 10;
/// Ticks for which a request is under way, at most: its repetitions are among them.
const FLIGHT_TICKS: u64 = 100;
/// Ticks after which a proposal of accounting has come to nothing.
const VERDICT_TICKS: u64 = 300;
/// How many of a thousand requests the server does not receive, however often they are sent, and how many of its answers are lost.
const LOST: u64 = 250;

/// All that is accounted.
const GROUP: &str = "isp";

#[derive(Debug)]
struct Flight {
    lands_at: u64,
    key: Key,
    request: Request,
}

/// What one process knows of accounting.
#[derive(Debug)]
pub(super) struct Books {
    sender: Sender,
    closing: Closing,
    cursor: u64,
    groups: Vec<Ownership>,
    flights: Vec<Flight>,
    /// Acknowledged and told, and when it is time to look what has come of it.
    asked: Vec<(u64, Vec<u64>)>,
    told: Vec<(u64, u64)>,
    /// From then on the server misses nothing: what is not delivered by the end is not delivered.
    well_from: Duration,
    dice: Dice,
}

impl Books {
    pub(super) fn new(dice: Dice, well_from: Duration) -> Self {
        Self {
            sender: Sender::default(),
            closing: Closing::default(),
            cursor: 0,
            groups: Vec::new(),
            flights: Vec::new(),
            asked: Vec::new(),
            told: Vec::new(),
            well_from,
            dice,
        }
    }
}

impl Process {
    pub(super) fn account(&mut self) {
        if self.counters.is_billing {
            self.begin_counting();
        }
        if !self.ticks.is_multiple_of(LOOK_TICKS) {
            return;
        }
        self.read_outbox();
        self.close_stops();
        self.finalize_stops();
        self.hear_of_proposals();
        self.land_requests();
        self.send_requests();
    }

    fn read_outbox(&mut self) {
        if self.books.groups != self.groups {
            self.books.groups.clone_from(&self.groups);
            let (groups, id, registered) = (self.groups.clone(), self.id, self.runtime.has_groups());
            let books = &mut self.books;
            books
                .sender
                .retain(|tunnel| registered && groups[tunnel.group().index()].owner == NodeId::new(id));
            let sender = &books.sender;
            books.closing.forget(|sequence| !sender.wants_traffic(sequence));
            books.cursor = 0;
        }
        if !self.runtime.has_groups() {
            return;
        }
        let table = self.runtime.table.replica().table();
        let records: Vec<_> = table.outbox_from(self.books.cursor).cloned().collect();
        let next = table.next_owed();
        for owed in records {
            self.books.closing.note_record(self.now, &owed);
            if self.owns(owed.tunnel.group()) {
                let Books { sender, closing, .. } = &mut self.books;
                sender.owe(self.now, &owed, Some(GROUP));
                closing.request_counters(self.now, sender, owed.sequence);
            }
        }
        self.books.cursor = next;
        self.books.closing.seen(next);
    }

    fn close_stops(&mut self) {
        let before = self.books.closing.closed_before();
        let closed = self.books.closing.close_records(self.now);
        let closed_before = self.books.closing.closed_before();
        if closed_before == before && !self.ticks.is_multiple_of(100) {
            return;
        }
        let names = closed.iter().map(|owed| owed.session.acct_session_id.as_str());
        let said = names.map(|name| (name, self.counters.own(name)));
        let frames = reports::encode_closing(Duration::ZERO, said, closed_before);
        self.send_reports(&frames);
    }

    fn finalize_stops(&mut self) {
        let members: Vec<u64> = self
            .others()
            .iter()
            .map(|node| self.counters.closed_before(node.get()))
            .collect();
        let mut known = self.books.closing.take_final(self.now, &members);
        if self.counters.is_billing {
            known = self.gather(known);
        }
        let records: Vec<_> = known
            .into_iter()
            .filter_map(|sequence| {
                let name = &self.books.sender.owed(sequence)?.session.acct_session_id;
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
                true => self.books.told.push((self.ticks + VERDICT_TICKS, *sequence)),
                false => self.books.sender.finalize(*sequence, traffic.unwrap_or_default()),
            }
        }
        if by_log {
            self.propose(Finalize { records });
        }
    }

    /// Begins the queries for these Stops, and returns the Stops whose queries have succeeded.
    fn gather(&mut self, closed: Vec<u64>) -> Vec<u64> {
        let mut gathered = Vec::new();
        for (sequence, has_majority) in self.finish_queries() {
            match has_majority {
                _ if !self.books.sender.wants_traffic(sequence) => {}
                true => gathered.push(sequence),
                false => self.books.closing.want(self.now, sequence),
            }
        }
        for sequence in closed {
            if let Some(owed) = self.books.sender.owed(sequence) {
                self.query_stop(sequence, owed.session.acct_session_id.clone());
            }
        }
        gathered
    }

    /// The table says what it has accepted.
    fn hear_of_proposals(&mut self) {
        let table = self.runtime.table.replica().table();
        let (ticks, now) = (self.ticks, self.now);
        let Books {
            sender,
            closing,
            asked,
            told,
            ..
        } = &mut self.books;
        told.retain(|(give_up_at, sequence)| {
            match table.owed(*sequence).map(|owed| owed.traffic) {
                None => sender.forget(*sequence),
                Some(Some(traffic)) => sender.finalize(*sequence, traffic),
                Some(None) if ticks < *give_up_at => return true,
                Some(None) => closing.request_counters(now, sender, *sequence),
            }
            false
        });
        asked.retain(|(give_up_at, sequences)| {
            let gone = sequences.iter().all(|sequence| table.owed(*sequence).is_none());
            if gone || ticks >= *give_up_at {
                sender.acknowledged(now, sequences, gone);
                return false;
            }
            true
        });
    }

    fn land_requests(&mut self) {
        let ticks = self.ticks;
        let landed: Vec<Flight> = self
            .books
            .flights
            .extract_if(.., |flight| flight.lands_at <= ticks)
            .collect();
        for flight in landed {
            let lost = if self.world < self.books.well_from {
                LOST
            } else {
                0
            };
            let (is_received, is_answered) = (!self.books.dice.happens(lost), !self.books.dice.happens(lost));
            if let Request::Owed(owed, traffic) = flight.request
                && is_received
            {
                self.fact(Fact::Accounted {
                    sequence: owed.sequence,
                    kind: owed.kind,
                    id: owed.session.acct_session_id.clone(),
                    octets: traffic.map(|traffic| traffic.input_octets),
                });
            }
            match is_received && is_answered {
                true => self.books.sender.answered(self.now, flight.key),
                false => self.books.sender.unanswered(self.now, flight.key),
            }
        }
    }

    fn send_requests(&mut self) {
        while let Some(command) = self.books.sender.poll_output(self.now) {
            match command {
                Command::Send { key, request, .. } => {
                    let lands_at = self.ticks + 1 + self.books.dice.below(FLIGHT_TICKS);
                    self.books.flights.push(Flight {
                        lands_at,
                        key,
                        request,
                    });
                }
                Command::Acknowledge(sequences) => {
                    self.books
                        .asked
                        .push((self.ticks + VERDICT_TICKS, sequences.clone()));
                    self.propose(Acknowledge { sequences });
                }
            }
        }
    }
}
