//! Test fixture: a standalone LNS with the daemon's engines, and LACs with subscribers, in virtual time.
//!
//! ```text
//!  Client <-> Lac (Connection) <-- lossy network --> shard, tunnels, sessions --proposals--> table
//!                                                         ^------------ results -------------'
//! ```
//!
//! A test can delay or drop the proposals, and crash the process after any input.

mod bad_radius_records;
mod invariants;
mod process;

use std::collections::BTreeMap;
use std::net::{Ipv4Addr, SocketAddr};
use std::sync::Arc;
use std::time::Duration;

use holdfast_cluster::commands::{FinalTraffic, Finalize, Reclaim};
use holdfast_cluster::log::SimulatedDisk;
use holdfast_cluster::records::TunnelState;
use holdfast_cluster::{Refusal, Table};
use holdfast_config::{Config, test_config};
use holdfast_io::InboundMessage;
use holdfast_lab::caller::{ScriptedLac as Lac, data_message};
use holdfast_lns::Now;
use holdfast_lns::entropy::SeededRng;
use holdfast_lns::session::{AuthorizedLogin, Session};
use holdfast_lns::timer_table::TimerTable;
use holdfast_lns::tunnel::Tunnel;
use holdfast_protocol::header::{self, ControlHeader, Packet};
use holdfast_protocol::message::Message;
use holdfast_protocol::{Connection, SessionId, SessionIds, Settings, TunnelId};
use holdfast_table::handle::TableRequest;
use holdfast_telemetry::metrics::{Counter, Metrics};
use holdfast_testbed::sim::runtime::Runtime;

pub(crate) use bad_radius_records::FIRST_BAD_CALL;

const CONFIGURATION: &str = r#"
    [node]
    listen = ["192.0.2.1:1701"]
    shards = 1
    [ppp]
    auth = ["pap"]
    [[radius]]
    address = "192.0.2.10"
    secret = "known to both the client and the server"
"#;

/// Interval of the session table's periodic tick. Tunnel and session timers fire at their exact deadlines.
const TICK: Duration = Duration::from_millis(100);
/// Time from a proposal to its result.
const COMMIT_LATENCY: Duration = Duration::from_millis(3);
/// One-way network delay.
const NETWORK_DELAY: Duration = Duration::from_millis(5);

/// Network fault rates in percent, for both directions.
#[derive(Clone, Copy, Default)]
pub(crate) struct Impairment {
    pub loss: u64,
    pub duplication: u64,
    pub reordering: u64,
}

pub(crate) const TOTAL_LOSS: Impairment = Impairment { loss: 100, duplication: 0, reordering: 0 };

/// How the fixture delivers proposals (the changes that tunnels and sessions request) to the session table.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum ProposalDelivery {
    /// Proposals are applied, and their results are returned.
    Open,
    /// Proposals are queued until the test releases them.
    Held,
    /// Proposals are dropped.
    Cut,
}

/// What happens to the proposals that are in flight when the LNS crashes.
#[derive(Clone, Copy, Debug)]
pub(crate) enum InFlightProposalFate {
    /// The proposals never reach the table.
    Lost,
    /// The proposals are applied, but their results are lost.
    Applied,
    /// The proposals arrive after the new process has taken over.
    Late,
}

impl InFlightProposalFate {
    pub(crate) const ALL: [Self; 3] = [Self::Lost, Self::Applied, Self::Late];
}

/// A scheduled crash of the LNS.
#[derive(Clone, Copy, Debug)]
pub(crate) struct ScheduledCrash {
    /// Zero-based index of the input after which the LNS crashes.
    pub after: usize,
    /// Whether the outputs of the last input are sent before the crash.
    pub sends_output: bool,
    pub in_flight: InFlightProposalFate,
}

struct TableProposal {
    request: TableRequest,
    process: u64,
}

enum ArrivingMessage {
    Lns { lac: usize, datagram: Vec<u8> },
    Lac { lac: usize, datagram: Vec<u8> },
    Table(Box<TableProposal>),
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
enum Timer {
    Tick,
    Lns,
    Lac(usize),
    Client(usize, SessionId),
}

/// The LNS under test, its LACs, and the network between them.
pub(crate) struct World {
    pub now: Duration,
    pub lns: Runtime,
    /// Metrics summed across all restarts of the LNS.
    pub metrics: Arc<Metrics>,
    pub lacs: Vec<Lac>,
    pub delivery: ProposalDelivery,
    pub crash: Option<ScheduledCrash>,
    pub impairment: Impairment,
    /// Whether the LACs require sequenced data messages.
    pub sequencing: bool,
    /// Number of inputs that the LNS has handled.
    pub steps: usize,
    /// Control messages and PPP frames that left the LNS.
    pub sent: Vec<Vec<u8>>,
    /// Changes proposed, resubmissions included.
    pub proposed: usize,
    /// What the table has rejected, and for which user.
    pub refused: Vec<(Vec<u8>, Refusal)>,
    pub authentications: usize,
    /// Overrides of the default authorization, by subscriber number.
    pub records: BTreeMap<u32, fn(&mut AuthorizedLogin)>,
    /// Whether some subscribers get conflicting or invalid authorizations.
    pub bad_records: bool,
    /// Whether the RADIUS server ignores Access-Requests.
    pub radius_silent: bool,
    /// The Session-Octets-Limit of each Access-Accept.
    pub quota: Option<u32>,
    held: Vec<TableProposal>,
    /// By time of arrival, and then in the order of sending.
    arrivals: BTreeMap<(Duration, u64), ArrivingMessage>,
    next_arrival: u64,
    timers: TimerTable<Timer>,
    rng: SeededRng,
    disk: SimulatedDisk,
    process: u64,
    table_time_runs: bool,
}

impl World {
    pub(crate) fn new(seed: u64) -> Self {
        let config = test_config::with(CONFIGURATION);
        let (now, disk, metrics) =
            (Duration::from_secs(1000), SimulatedDisk::new(usize::MAX), Arc::default());
        let mut world = Self {
            now,
            lns: process::open(now, &disk, &config, &metrics, seed),
            metrics,
            lacs: Vec::new(),
            delivery: ProposalDelivery::Open,
            crash: None,
            impairment: Impairment::default(),
            sequencing: false,
            steps: 0,
            sent: Vec::new(),
            proposed: 0,
            refused: Vec::new(),
            authentications: 0,
            records: BTreeMap::new(),
            bad_records: false,
            radius_silent: false,
            quota: None,
            held: Vec::new(),
            arrivals: BTreeMap::new(),
            next_arrival: 0,
            timers: TimerTable::default(),
            rng: SeededRng::new(seed),
            disk,
            process: 0,
            table_time_runs: true,
        };
        world.start_process();
        world.timers.set(Timer::Tick, Some(world.now));
        world
    }

    /// Disables LCP echoes. They are not retransmitted, so with 10 % loss about one idle session in 1,000
    /// would miss three in a row.
    pub(crate) fn send_no_echoes(&mut self) {
        self.configure(|config| config.ppp.echo_interval = Duration::ZERO);
    }

    /// Changes the configuration, before the first LAC dials.
    pub(crate) fn configure(&mut self, change: impl FnOnce(&mut Config)) {
        let mut config = Config::clone(&self.lns.shared.config.load());
        change(&mut config);
        self.lns.shared.config.store(Arc::new(config));
    }

    pub(crate) fn table(&self) -> &Table {
        self.lns.table.replica().table()
    }

    /// The tunnels that have an actor.
    pub(crate) fn tunnels(&self) -> Vec<TunnelId> {
        self.lns.tunnels().collect()
    }

    /// The sessions that have an actor.
    pub(crate) fn sessions(&self) -> Vec<SessionIds> {
        self.lns.sessions().collect()
    }

    /// How often a tunnel was restored because the table had rejected its change, plus how often a tunnel or
    /// session actor was restarted after a panic.
    pub(crate) fn actor_restarts(&self) -> u64 {
        let counters = [Counter::TunnelRebirths, Counter::TunnelActorRestarts, Counter::SessionActorRestarts];
        counters.map(|counter| self.metrics.get(counter)).iter().sum()
    }

    /// Adds a LAC that opens a tunnel with the ID `tunnel` and then places `calls` calls.
    pub(crate) fn add_lac(&mut self, tunnel: u16, calls: u16) -> usize {
        self.add_lac_with(tunnel, calls, Settings::default())
    }

    pub(crate) fn add_lac_with(&mut self, tunnel: u16, calls: u16, settings: Settings) -> usize {
        let lac = self.lacs.len();
        let address = SocketAddr::from((Ipv4Addr::from(0xc633_6400 + u32::from(tunnel)), 1701));
        self.lacs.push(Lac::new(self.now, address, tunnel, calls, settings));
        self.lacs[lac].line.sequencing = self.sequencing;
        self.flush_lac(lac);
        lac
    }

    /// Opens another tunnel from the address and port of `lac`.
    pub(crate) fn add_lac_at(&mut self, lac: usize, tunnel: u16) -> usize {
        self.push_lac(self.lacs[lac].address, tunnel)
    }

    /// Adds a LAC with a different address and port.
    pub(crate) fn add_lac_elsewhere(&mut self, tunnel: u16) -> usize {
        self.push_lac(SocketAddr::from(([203, 0, 113, 9], 40_000)), tunnel)
    }

    fn push_lac(&mut self, address: SocketAddr, tunnel: u16) -> usize {
        self.lacs.push(Lac::new(self.now, address, tunnel, 0, Settings::default()));
        self.flush_lac(self.lacs.len() - 1);
        self.lacs.len() - 1
    }

    pub(crate) fn stop_table_time(&mut self) {
        self.table_time_runs = false;
    }

    pub(crate) fn start_table_time(&mut self) {
        self.table_time_runs = true;
    }

    /// Discards the LAC's state, and opens a new tunnel with the same ID and port.
    pub(crate) fn restart_lac(&mut self, lac: usize, calls: u16) {
        let tunnel = self.lacs[lac].line.connection.local().get();
        for session in self.lacs[lac].line.calls.keys() {
            self.timers.set(Timer::Client(lac, *session), None);
        }
        self.lacs[lac] = Lac::new(self.now, self.lacs[lac].address, tunnel, calls, Settings::default());
        self.flush_lac(lac);
    }

    /// Runs `act` on a LAC and sends the resulting messages.
    pub(crate) fn at_lac(&mut self, lac: usize, act: impl FnOnce(&mut Lac, Duration)) {
        act(&mut self.lacs[lac], self.now);
        self.flush_lac(lac);
    }

    /// Runs `act` on a subscriber's PPP client and sends the resulting frames.
    pub(crate) fn at_client(
        &mut self,
        lac: usize,
        session: u16,
        act: impl FnOnce(&mut holdfast_ppp_client::Client, Duration),
    ) {
        let session = SessionId::new(session).expect("not zero");
        act(&mut self.lacs[lac].call(session).client, self.now);
        self.flush_client(lac, session);
    }

    /// Sends a raw datagram from the LAC's address, bypassing its control connection.
    pub(crate) fn inject(&mut self, lac: usize, datagram: Vec<u8>) {
        self.schedule(NETWORK_DELAY, ArrivingMessage::Lns { lac, datagram });
    }

    /// Sends an exact copy of the LAC's SCCRQ.
    pub(crate) fn repeat_sccrq(&mut self, lac: usize) {
        let local = self.lacs[lac].line.connection.local();
        let mut again = Connection::initiate(Settings::default(), self.now, local);
        again.accept(self.now, again.progress());
        let datagram = again.poll_transmit(self.now).expect("an SCCRQ");
        self.inject(lac, datagram);
    }

    /// Sends a message with the LAC's next Ns, bypassing its control connection. The LAC's own next message
    /// is then out of sequence.
    pub(crate) fn inject_message(&mut self, lac: usize, session: Option<SessionId>, message: Message) {
        self.inject_ahead(lac, session, message, 0);
    }

    /// Like `inject_message`, but skips `ahead` sequence numbers.
    pub(crate) fn inject_ahead(
        &mut self,
        lac: usize,
        session: Option<SessionId>,
        message: Message,
        ahead: u16,
    ) {
        let connection = &self.lacs[lac].line.connection;
        let progress = connection.progress();
        let header = ControlHeader {
            tunnel: connection.peer().tunnel,
            session,
            ns: progress.queued.wrapping_add(ahead),
            nr: progress.received,
        };
        self.inject(lac, message.encode(header, None));
    }

    /// Returns the number of control messages that the LNS has sent.
    pub(crate) fn control_messages_sent(&self) -> usize {
        let control = |octets: &&Vec<u8>| matches!(header::decode(octets), Ok(Packet::Control(_)));
        self.sent.iter().filter(control).count()
    }

    /// Raises the tunnel's generation (its fencing token) in the table, as if another actor had taken the
    /// tunnel over.
    pub(crate) fn reclaim_by_other_actor(&mut self, tunnel: TunnelId) {
        let generation = self.lns.shared.new_generation(tunnel).expect("the node owns all groups");
        let (tunnel_id, reply) = (tunnel.get().into(), holdfast_table::ProposalReplyTarget::Nobody);
        self.lns.table.propose(reply, Reclaim { tunnel_id, generation: generation.get() }.into());
        self.tick_table();
        assert_eq!(self.table().tunnel(tunnel).expect("in the table").row().generation, generation.get());
    }

    /// Gives the pending Stops their final counters, as accounting does before it sends them.
    pub(crate) fn finalize_stops(&mut self) {
        let last = |sequence| FinalTraffic { sequence, traffic: Some(Default::default()) };
        let records = self.table().outbox().map(|record| last(record.sequence)).collect();
        self.lns.table.propose(holdfast_table::ProposalReplyTarget::Nobody, Finalize { records }.into());
        self.tick_table();
    }

    /// Calls the state machine of a tunnel.
    pub(crate) fn at_tunnel(&mut self, tunnel: TunnelId, act: impl FnOnce(&mut Tunnel, Now)) {
        self.lns.at_tunnel(tunnel, |engine| engine.run(act));
        self.input_done();
        self.run_until_idle();
    }

    /// Calls the state machine of a session.
    pub(crate) fn at_session(
        &mut self,
        tunnel: TunnelId,
        session: SessionId,
        act: impl FnOnce(&mut Session, Now),
    ) {
        self.lns.at_session((tunnel, session), |engine| engine.run(act));
        self.input_done();
        self.run_until_idle();
    }

    /// The only tunnel of the LNS.
    pub(crate) fn tunnel(&self) -> TunnelId {
        let (id, _) = self.table().tunnels().next().expect("a tunnel in the table");
        id
    }

    pub(crate) fn state(&self, tunnel: TunnelId) -> TunnelState {
        self.table().tunnel(tunnel).expect("in the table").row().state()
    }

    pub(crate) fn run_for(&mut self, duration: Duration) {
        let end = self.now + duration;
        while self.step_until(end) {}
        self.set_time(end);
    }

    /// Runs until `done`; panics if that takes longer than `limit`.
    pub(crate) fn run_until(&mut self, limit: Duration, mut done: impl FnMut(&Self) -> bool) {
        let end = self.now + limit;
        while !done(self) {
            assert!(self.step_until(end), "not done after {limit:?}");
        }
    }

    /// Handles the next event up to time `end`. Returns `false` if there is none.
    fn step_until(&mut self, end: Duration) -> bool {
        self.timers.set(Timer::Lns, self.lns.poll_timeout());
        let arrival = self.arrivals.keys().next().map(|(at, _)| *at);
        let timer = self.timers.poll_timeout();
        let Some(next) = arrival.into_iter().chain(timer).min().filter(|next| *next <= end) else {
            return false;
        };
        self.set_time(self.now.max(next));
        if arrival == Some(next) {
            let (_, arrival) = self.arrivals.pop_first().expect("it is due");
            self.on_arrival(arrival);
        } else if let Some(timer) = self.timers.pop_due(self.now) {
            self.on_timer(timer);
        }
        self.run_until_idle();
        true
    }

    fn set_time(&mut self, now: Duration) {
        self.now = now;
        self.lns.set_time(now, now);
    }

    fn on_arrival(&mut self, arrival: ArrivingMessage) {
        match arrival {
            ArrivingMessage::Table(proposal) => self.at_table(*proposal),
            ArrivingMessage::Lns { lac, datagram } => match header::decode(&datagram) {
                // The LAC does not number its own data messages, so the classifier would drop them.
                Ok(Packet::Data(packet)) if self.sequencing => self.lns.handle_packet(InboundMessage::Ppp {
                    tunnel: packet.tunnel.expect("not zero"),
                    session: packet.session.expect("not zero"),
                    frame: packet.payload.to_vec(),
                }),
                _ => self.lns.handle_datagram(self.lacs[lac].address, datagram),
            },
            ArrivingMessage::Lac { lac, datagram } => match header::decode(&datagram) {
                Ok(Packet::Data(packet)) => {
                    let session = packet.session.expect("not zero");
                    if self.lacs[lac].line.calls.get(&session).is_some_and(|call| !call.over) {
                        self.at_client(lac, session.get(), |client, now| {
                            client.handle_input(now, packet.payload)
                        });
                    }
                }
                _ => self.at_lac(lac, |lac, now| lac.handle_input(now, &datagram)),
            },
        }
    }

    fn on_timer(&mut self, timer: Timer) {
        match timer {
            Timer::Tick => {
                self.timers.set(Timer::Tick, Some(self.now + TICK));
                if self.table_time_runs {
                    self.tick_table();
                }
                self.lns.handle_timeout();
            }
            Timer::Lns => self.lns.handle_timeout(),
            Timer::Lac(lac) => self.at_lac(lac, |lac, now| lac.line.connection.handle_timeout(now)),
            Timer::Client(lac, session) => {
                self.at_client(lac, session.get(), |client, now| client.handle_timeout(now));
            }
        }
    }

    fn schedule(&mut self, after: Duration, arrival: ArrivingMessage) {
        self.next_arrival += 1;
        self.arrivals.insert((self.now + after, self.next_arrival), arrival);
    }

    fn send(&mut self, arrival: impl Fn() -> ArrivingMessage) {
        let Impairment { loss, duplication, reordering } = self.impairment;
        let mut chance = |percent: u64| percent > 0 && self.rng.next_u64() % 100 < percent;
        let (lost, twice, late) = (chance(loss), chance(duplication), chance(reordering));
        if lost {
            return;
        }
        if twice {
            self.schedule(NETWORK_DELAY * 3, arrival());
        }
        self.schedule(if late { NETWORK_DELAY * 2 } else { NETWORK_DELAY }, arrival());
    }

    fn flush_lac(&mut self, lac: usize) {
        let now = self.now;
        let started = self.lacs[lac].process_events(now);
        while let Some(datagram) = self.lacs[lac].line.connection.poll_transmit(now) {
            self.send(|| ArrivingMessage::Lns { lac, datagram: datagram.clone() });
        }
        self.timers.set(Timer::Lac(lac), self.lacs[lac].line.connection.poll_timeout());
        for session in started {
            self.flush_client(lac, session);
        }
    }

    fn flush_client(&mut self, lac: usize, session: SessionId) {
        let tunnel = self.lacs[lac].line.connection.peer().tunnel;
        let call = self.lacs[lac].call(session);
        let frames = std::mem::take(&mut call.client.out);
        let (peer, over) = (call.peer, call.over);
        let deadline = call.client.poll_timeout().filter(|_| !over);
        self.timers.set(Timer::Client(lac, session), deadline);
        if let (Some(tunnel), Some(session), false) = (tunnel, peer, over) {
            for frame in frames {
                self.send(|| ArrivingMessage::Lns { lac, datagram: data_message(tunnel, session, &frame) });
            }
        }
    }
}
