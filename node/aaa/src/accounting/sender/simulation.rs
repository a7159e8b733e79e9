//! Simulates accounting with failovers, lost proposals, and a server that loses most requests and is down for a while.
//!
//! In the end, the server must have received for each session a Start before the Stop, Interim-Updates only between the
//! two, and byte counters that never decrease.

use std::collections::VecDeque;

use holdfast_protocol::Group;
use proptest::prelude::*;

use super::tests::{interim, ms, pending_record, traffic, tunnel};
use super::*;

const NODES: usize = 3;
const SESSIONS: u16 = 12;

#[derive(Clone, Copy, Debug)]
enum SimulationStep {
    Open(u16),
    Close(u16),
    Interim(u16),
    /// Completes one request in flight. The request or its reply may be lost.
    Deliver {
        which: usize,
        arrives: bool,
        returns: bool,
    },
    /// Moves a tunnel group to another node. If `dies` is set, the former owner crashes.
    Move {
        group: Group,
        to: usize,
        dies: bool,
    },
    Acknowledge {
        accepted: bool,
    },
    Advance(u64),
}

fn steps() -> impl Strategy<Value = Vec<SimulationStep>> {
    let session = || 0..SESSIONS;
    let step = prop_oneof![
        4 => session().prop_map(SimulationStep::Open),
        3 => session().prop_map(SimulationStep::Close),
        4 => session().prop_map(SimulationStep::Interim),
        12 => (any::<usize>(), any::<bool>(), any::<bool>())
            .prop_map(|(which, arrives, returns)| SimulationStep::Deliver { which, arrives, returns }),
        1 => (0u8..4, 0..NODES, any::<bool>()).prop_map(|(group, to, dies)| SimulationStep::Move { group: Group::new(group), to, dies }),
        4 => any::<bool>().prop_map(|accepted| SimulationStep::Acknowledge { accepted }),
        4 => (0u64..3_000).prop_map(SimulationStep::Advance),
    ];
    proptest::collection::vec(step, 1..300)
}

/// A simulated session: how often it has opened (`generation`), its state and its byte counter.
#[derive(Clone, Debug, Default)]
struct SimulatedSession {
    generation: u32,
    is_open: bool,
    bytes: u64,
}

struct InFlightRequest {
    node: usize,
    key: RequestKey,
    request: Request,
}

#[derive(Default)]
struct AccountingSimulation {
    now: Duration,
    nodes: Vec<Sender>,
    owners: [usize; 4],
    table: BTreeMap<u64, Arc<PendingRecord>>,
    next: u64,
    calls: Vec<SimulatedSession>,
    in_flight: Vec<InFlightRequest>,
    proposed: VecDeque<(usize, Vec<u64>)>,
    /// The requests that the server received for each session, in order: kind, sequence number and byte
    /// count.
    received: BTreeMap<String, Vec<(char, u64, u64)>>,
    moved: bool,
}

impl AccountingSimulation {
    fn new() -> Self {
        Self {
            nodes: (0..NODES).map(|_| Sender::default()).collect(),
            calls: vec![SimulatedSession::default(); usize::from(SESSIONS)],
            ..Self::default()
        }
    }

    fn tunnel_of(session: u16) -> u16 {
        (session % 4) << 8 | 1
    }

    fn owner_of(&self, session: u16) -> usize {
        self.owners[usize::from(session % 4)]
    }

    fn name(&self, session: u16) -> String {
        format!("{session}.{}", self.calls[usize::from(session)].generation)
    }

    fn queue_record(&mut self, session: u16, kind: AccountingKind) {
        let record = pending_record(self.next, kind, &self.name(session), Self::tunnel_of(session));
        self.table.insert(self.next, record.clone());
        let owner = self.owner_of(session);
        self.nodes[owner].enqueue(self.now, &record, Some("isp"));
        if kind == AccountingKind::Stop {
            // As in the real table, the first counters stored for a Stop are final.
            let counters = traffic(self.calls[usize::from(session)].bytes);
            let mut record = PendingRecord::clone(&record);
            record.traffic = Some(counters);
            self.table.insert(self.next, Arc::new(record));
            self.nodes[owner].finalize(self.next, counters);
        }
        self.next += 1;
    }

    fn step(&mut self, step: SimulationStep) {
        match step {
            SimulationStep::Open(session) => {
                let call = &mut self.calls[usize::from(session)];
                if !call.is_open {
                    (call.is_open, call.bytes) = (true, 0);
                    call.generation += 1;
                    self.queue_record(session, AccountingKind::Start);
                }
            }
            SimulationStep::Close(session) => {
                let call = &mut self.calls[usize::from(session)];
                if std::mem::take(&mut call.is_open) {
                    call.bytes += 1;
                    self.queue_record(session, AccountingKind::Stop);
                }
            }
            SimulationStep::Interim(session) => {
                let call = &mut self.calls[usize::from(session)];
                call.bytes += 1;
                let octets = call.bytes;
                if call.is_open {
                    let (owner, name) = (self.owner_of(session), self.name(session));
                    self.nodes[owner].interim("isp", interim(&name, octets));
                }
            }
            SimulationStep::Deliver { which, arrives, returns } if !self.in_flight.is_empty() => {
                let flight = self.in_flight.swap_remove(which % self.in_flight.len());
                self.complete_request(&flight, arrives, returns);
            }
            SimulationStep::Deliver { .. } => {}
            SimulationStep::Move { group, to, dies } => self.move_group(group, to, dies),
            SimulationStep::Acknowledge { accepted } => {
                if let Some((node, sequences)) = self.proposed.pop_front() {
                    if accepted {
                        sequences.iter().for_each(|sequence| drop(self.table.remove(sequence)));
                    }
                    self.nodes[node].acknowledged(self.now, &sequences, accepted);
                }
            }
            SimulationStep::Advance(time) => self.now += ms(time),
        }
        self.poll();
    }

    fn move_group(&mut self, group: Group, to: usize, dies: bool) {
        let from = std::mem::replace(&mut self.owners[group.index()], to);
        if from == to {
            return;
        }
        self.moved = true;
        if dies {
            self.nodes[from] = Sender::default();
            self.in_flight.retain(|flight| flight.node != from);
            self.proposed.retain(|(node, _)| *node != from);
            for owner in &mut self.owners {
                if *owner == from {
                    *owner = to;
                }
            }
        }
        let owners = self.owners;
        let is_own = |node: usize| move |tunnel: TunnelId| owners[tunnel.group().index()] == node;
        self.nodes[from].retain(is_own(from));
        for record in self.table.values().filter(|record| is_own(to)(record.tunnel)) {
            self.nodes[to].enqueue(self.now, record, Some("isp"));
        }
    }

    fn complete_request(&mut self, flight: &InFlightRequest, arrives: bool, returns: bool) {
        if arrives {
            let (name, what) = match &flight.request {
                Request::Pending(record, None) => (&record.session, ('+', record.sequence, 0)),
                Request::Pending(record, Some(traffic)) => {
                    (&record.session, ('-', record.sequence, traffic.input_octets))
                }
                Request::Interim(interim) => (&interim.session, ('=', 0, interim.traffic.input_octets)),
                Request::On { .. } | Request::Off { .. } => {
                    unreachable!("the simulation sends no Accounting-On or -Off")
                }
            };
            self.received.entry(name.acct_session_id.clone()).or_default().push(what);
        }
        let node = &mut self.nodes[flight.node];
        match arrives && returns {
            true => node.answered(self.now, flight.key),
            false => node.unanswered(self.now, flight.key),
        }
    }

    fn poll(&mut self) {
        for (node, sender) in self.nodes.iter_mut().enumerate() {
            while let Some(command) = sender.poll_output(self.now) {
                match command {
                    Command::Send { key, request, .. } => {
                        self.in_flight.push(InFlightRequest { node, key, request })
                    }
                    Command::Acknowledge(sequences) => self.proposed.push_back((node, sequences)),
                }
            }
            assert!(sender.in_flight.len() <= WINDOW);
        }
    }

    /// Closes all sessions, and runs without loss until every record is delivered.
    fn run_to_completion(&mut self) {
        for session in 0..SESSIONS {
            self.step(SimulationStep::Close(session));
        }
        for _ in 0..2_000 {
            while let Some(flight) = self.in_flight.pop() {
                self.complete_request(&flight, true, true);
            }
            self.step(SimulationStep::Acknowledge { accepted: true });
            self.step(SimulationStep::Advance(40_000));
        }
        assert!(self.table.is_empty(), "not delivered: {:?}", self.table.keys());
        for sender in &self.nodes {
            assert_eq!((sender.waiting(), sender.poll_timeout()), (0, None));
            assert!(sender.queues.is_empty() && sender.in_flight.is_empty() && sender.interims.is_empty());
        }
    }

    fn check(&self) {
        for (name, received) in &self.received {
            let of = |kind| received.iter().filter(move |(received, ..)| *received == kind);
            let starts: BTreeSet<_> = of('+').collect();
            let stops: BTreeSet<_> = of('-').collect();
            assert_eq!(
                (starts.len(), stops.len()),
                (1, 1),
                "{name}: one of each, or the same again: {received:?}"
            );
            let first = |kind| received.iter().position(|(received, ..)| *received == kind);
            assert!(first('+') < first('-'), "{name}: {received:?}");
            if !self.moved {
                let octets: Vec<_> = received.iter().map(|(.., octets)| *octets).collect();
                assert!(octets.is_sorted(), "{name}: byte counters decrease: {received:?}");
                assert!(
                    received.iter().rposition(|(kind, ..)| *kind == '=') < first('-'),
                    "{name}: {received:?}"
                );
            }
        }
        let sessions: u32 = self.calls.iter().map(|call| call.generation).sum();
        assert_eq!(self.received.len(), sessions as usize, "the server received no record for some sessions");
    }
}

proptest! {
    #[test]
    fn server_receives_consistent_records_for_every_session(steps in steps()) {
        let mut world = AccountingSimulation::new();
        for step in steps {
            world.step(step);
        }
        world.run_to_completion();
        world.check();
    }
}

#[test]
fn simulated_tunnel_ids_map_to_the_expected_groups() {
    assert!((0..SESSIONS).all(|session| {
        tunnel(AccountingSimulation::tunnel_of(session)).group().index() == usize::from(session % 4)
    }));
}
