//! The fixture's LNS process: drives the daemon's engines, delivers proposals to the table, and simulates
//! crashes and restarts.

use holdfast_aaa::radius::{Builder, Code};
use holdfast_cluster::replica::Transport;
use holdfast_cluster::{NodeId, Replica, ReplicaConfig};
use holdfast_config::radius_attributes::dictionary::attribute;
use holdfast_radius_client::{OutcomeCallback, RadiusOutcome};
use holdfast_table::ProposalReplyTarget;
use holdfast_table::engine::EngineStepResult;
use holdfast_testbed::sim::runtime::{Event, RuntimeParams};

use super::*;

/// Enough Raft ticks for a new process to become leader, upgrade the table to the newest version and claim
/// ownership of its tunnels.
const START_TICKS: u32 = 300;

/// A standalone node sends no Raft messages.
#[derive(Debug)]
struct NullRaftTransport;

impl Transport for NullRaftTransport {
    fn send(&mut self, to: NodeId, _: Vec<u8>) {
        panic!("there is no node {to}");
    }
}

/// Creates a process from the state on `disk`.
pub(super) fn open(
    now: Duration,
    disk: &SimulatedDisk,
    config: &Config,
    metrics: &Arc<Metrics>,
    seed: u64,
) -> Runtime {
    let node = NodeId::new(1);
    let (replica, _) = Replica::open_with(ReplicaConfig::single(node, seed), disk.open(), NullRaftTransport)
        .expect("the log opens");
    Runtime::new(RuntimeParams {
        node,
        now,
        config: Arc::new(config.clone()),
        replica,
        cluster: None,
        metrics: metrics.clone(),
        seed,
    })
}

impl World {
    /// Delivers the oldest `count` held proposals to the table.
    pub(crate) fn release(&mut self, count: usize) {
        let released: Vec<_> = self.held.drain(..count.min(self.held.len())).collect();
        for proposal in released {
            self.at_table(proposal);
            self.run_until_idle();
        }
    }

    /// Delivers all held proposals, and holds no further ones.
    pub(crate) fn open_delivery(&mut self) {
        self.delivery = ProposalDelivery::Open;
        self.release(self.held());
    }

    /// Makes the held proposals lose their results, as when a commit completes only after a loss of the
    /// quorum.
    pub(crate) fn forget_held(&mut self) {
        for proposal in &mut self.held {
            if let TableRequest::Propose(reply, _) = &mut proposal.request {
                *reply = ProposalReplyTarget::Nobody;
            }
        }
    }

    pub(crate) fn held(&self) -> usize {
        self.held.len()
    }

    /// Crashes the process and starts a new one.
    pub(crate) fn restart(&mut self, in_flight: InFlightProposalFate) {
        let is_taken = |_: &_, arrival: &mut ArrivingMessage| {
            matches!(arrival, ArrivingMessage::Table(_)) && !matches!(in_flight, InFlightProposalFate::Late)
        };
        let in_transit: Vec<_> = self.arrivals.extract_if(.., is_taken).collect();
        for (_, arrival) in in_transit {
            if let (ArrivingMessage::Table(proposal), InFlightProposalFate::Applied) = (arrival, in_flight) {
                self.at_table(*proposal);
            }
        }
        self.process += 1;
        let config = self.lns.shared.config.load_full();
        self.lns = open(self.now, &self.disk, &config, &self.metrics, self.rng.next_u64());
        self.start_process();
    }

    pub(super) fn start_process(&mut self) {
        for _ in 0..START_TICKS {
            self.tick_table();
            self.lns.take_groups();
        }
        assert!(self.lns.has_groups());
        while let Some(restore) = self.lns.poll_request() {
            self.lns.table.handle_input(restore);
        }
        self.commit();
        self.run_until_idle();
    }

    pub(super) fn tick_table(&mut self) {
        let ticked = self.lns.table.replica_mut().tick(self.now, self.now);
        ticked.expect("the disk works");
        self.commit();
    }

    /// Delivers a request to the table. The result is discarded if the requesting process has died.
    pub(super) fn at_table(&mut self, TableProposal { request, process }: TableProposal) {
        match request {
            request if process == self.process => self.lns.table.handle_input(request),
            TableRequest::Propose(_, command) => {
                self.lns.table.handle_input(TableRequest::Propose(ProposalReplyTarget::Nobody, command))
            }
            _ => {}
        }
        self.commit();
    }

    fn commit(&mut self) {
        let table = &mut self.lns.table;
        self.disk.begin_turn(self.now);
        loop {
            table.replica_mut().exchange().expect("the disk works");
            while !matches!(table.step(self.now).expect("the entry is valid"), EngineStepResult::Idle) {}
            table.publish();
            if table.is_idle() {
                return;
            }
        }
    }

    /// Runs the engines until no input is queued.
    pub(super) fn run_until_idle(&mut self) {
        self.carry_out();
        while self.lns.step() {
            self.input_done();
        }
    }

    /// Counts a handled input, and performs the scheduled crash before or after its outputs are sent.
    pub(super) fn input_done(&mut self) {
        let crash = self.crash.take_if(|crash| crash.after == self.steps);
        self.steps += 1;
        if crash.is_none_or(|crash| crash.sends_output) {
            self.carry_out();
        }
        if let Some(crash) = crash {
            self.restart(crash.in_flight);
        }
    }

    fn carry_out(&mut self) {
        // An answer from RADIUS may bring further events.
        while let events = self.lns.take_events()
            && !events.is_empty()
        {
            events.into_iter().for_each(|event| self.on_event(event));
        }
        while let Some(request) = self.lns.poll_request() {
            self.proposed +=
                usize::from(matches!(request, TableRequest::Propose(ProposalReplyTarget::Change { .. }, _)));
            let delivery = if matches!(request, TableRequest::Propose(..)) {
                self.delivery
            } else {
                ProposalDelivery::Open
            };
            let proposal = TableProposal { request, process: self.process };
            match delivery {
                ProposalDelivery::Open => {
                    self.schedule(COMMIT_LATENCY, ArrivingMessage::Table(Box::new(proposal)))
                }
                ProposalDelivery::Held => self.held.push(proposal),
                ProposalDelivery::Cut => {}
            }
        }
    }

    fn on_event(&mut self, event: Event) {
        match event {
            Event::Control { tunnel, to, octets } => {
                tunnel.inspect(|tunnel| self.check_control(*tunnel, &octets));
                self.sent.push(octets.clone());
                self.send_to_lac(to, octets);
            }
            Event::Frame { ids, to, frame, message, known } => {
                known.inspect(|_| self.check_frame(ids.0, ids.1, &frame));
                self.sent.push(frame);
                self.send_to_lac(to, message);
            }
            Event::RadiusRequest(None, ..) => {}
            Event::RadiusRequest(Some(ids), _, callback) => {
                self.authentications += 1;
                if !self.radius_silent {
                    self.answer(ids, callback);
                }
            }
            Event::Refused { user, refusal, .. } => self.refused.push((user, refusal)),
            Event::RideThroughReply { .. } | Event::Skipped(_) => {
                panic!("a standalone node never rides through")
            }
            Event::Started(_) | Event::Granted(..) | Event::KeysUsed { .. } => {}
        }
    }

    /// Accepts every login, with an address derived from the user name. Authorizations that no RADIUS reply
    /// could produce are passed to the engine directly.
    fn answer(&mut self, ids: SessionIds, callback: OutcomeCallback) {
        let mut number = 0;
        self.lns.at_session(ids, |session| {
            let name = String::from_utf8_lossy(session.core().expect("the session is running").name());
            number = name.parse().expect("user names are numeric");
        });
        let address = Ipv4Addr::from(0x0a00_0000 + number);
        if let Some(grant) = self.custom_grant(ids, number, address) {
            return self.lns.at_session(ids, |session| session.decide(Ok(grant)));
        }
        let mut accept = Builder::new(Code::ACCESS_ACCEPT, 0);
        accept.octets(attribute::FRAMED_IP_ADDRESS, &address.octets());
        if let Some(bytes) = self.quota {
            accept.u32(227, bytes);
        }
        callback(RadiusOutcome::Reply {
            group: "default".into(),
            server: "radius".into(),
            octets: accept.finish_reply(b"", &[0; 16]).expect("the reply fits"),
        });
    }

    fn send_to_lac(&mut self, to: SocketAddr, datagram: Vec<u8>) {
        let tunnel = match header::decode(&datagram).expect("the LNS sends L2TP") {
            Packet::Control(packet) => packet.header.tunnel,
            Packet::Data(packet) => packet.tunnel,
        };
        let matches = |lac: &Lac| lac.address == to && Some(lac.line.connection.local()) == tunnel;
        if let Some(lac) = self.lacs.iter().position(matches) {
            self.send(|| ArrivingMessage::Lac { lac, datagram: datagram.clone() });
        }
    }
}
