//! The simulation's event loop: nodes, LACs with subscribers, and the router between them, in virtual time.
//!
//! ```text
//!  Lac (Connection, Clients) <──> router (ECMP) <──> Machine (Process over SimulatedDisk) <──> other machines
//! ```
//!
//! Each step handles one entry of the event queue. The components report facts, which the invariant checkers
//! examine after each step.

mod fault_injection;
mod operator;
mod outages;
mod reachability;
mod slow_nodes;
mod survey;

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use holdfast_cluster::replica::Members;
use holdfast_cluster::{NodeId, Table};
use holdfast_config::Config;
use holdfast_members::peers::limits::KEEPALIVE_INTERVAL;
use holdfast_planted_bugs::{Bug, plant};
use holdfast_telemetry::metrics::Metrics;

use crate::sim::configuration;
use crate::sim::event_queue::EventQueue;
use crate::sim::facts::{DatagramOrigin, ObservedEvent};
use crate::sim::faults::Fault;
use crate::sim::lac::Lac;
use crate::sim::links::{RouterLinks, UplinkNetwork};
use crate::sim::network::{Network, NetworkHost};
use crate::sim::node::{CrashKind, Machine, NodeMessage, Process, ProcessInput, ProcessOutput};
use crate::sim::obstacles::{Excuse, Obstacles, Peer, Scope};
use crate::sim::remote_lns::RemoteLns;
use crate::sim::rng::SimRng;
use crate::sim::setup::SimulationParams;
pub use operator::{MembershipCommand, OperatorCommand};
pub use slow_nodes::{ThrottleCycle, TimingFault};

const TICK: Duration = Duration::from_millis(10);
/// How long the router keeps sending to a dead process (BFD).
const WITHDRAWN_DEAD: Duration = Duration::from_millis(40);
/// How long the router keeps sending to a paused process, whose parent process must first detect the hang.
const WITHDRAWN_STOPPED: Duration = Duration::from_millis(350);
/// Time at which the LACs start dialling. It allows for the cluster's first startup.
const LAC_START_DELAY: Duration = Duration::from_secs(3);

/// In the simulated network, remote LNSs are LACs with indexes from this value up.
const REMOTE_LNS_BASE_INDEX: usize = 1_000;

#[derive(Debug)]
enum ScheduledEvent {
    Tick {
        node: u64,
        boot: u64,
    },
    AtNode {
        node: u64,
        arrival: ProcessInput,
    },
    Departure {
        node: u64,
        boot: u64,
        to: u64,
        message: NodeMessage,
    },
    AtLac {
        lac: usize,
        octets: Vec<u8>,
        origin: DatagramOrigin,
    },
    LacTimer(usize),
    AtRemote {
        line: usize,
        octets: Vec<u8>,
    },
    RemoteTimer(usize),
    /// The operator checks the progress of a membership change.
    Operator,
    /// A node that was removed is switched off.
    Retire(u64),
    /// A process is killed and restarts shortly afterwards.
    Kill(u64),
    Start(u64),
    Resume(u64),
    DiskRecovers(u64),
    /// Every LAC sends LCP echoes and performs a random action.
    LacActivity,
    /// The LACs begin to dial.
    StartLacs,
    /// Periodic check, while links are down, of whether the failure still affects service.
    CheckLinks,
    Survey,
    Finalize,
    Fault,
    TimingFault(slow_nodes::TimingFaultStep),
    Outage(outages::OutageStep),
    /// An actor panics, or a CoA or Disconnect request arrives.
    PanicOrCoa(SimRng),
}

/// The complete state of one simulation run.
#[derive(Debug)]
pub struct World {
    pub setup: SimulationParams,
    config: Arc<Config>,
    /// Metrics shared by all nodes.
    pub metrics: Arc<Metrics>,
    now: Duration,
    queue: EventQueue<ScheduledEvent>,
    machines: BTreeMap<u64, Machine>,
    /// When each dead or paused machine stopped responding to the router.
    down_since: BTreeMap<u64, Duration>,
    lacs: Vec<Lac>,
    /// The earliest timer of each LAC in the event queue.
    lac_timers: Vec<Option<Duration>>,
    /// The remote LNSs of the site-to-site tunnels, followed by the next LNS. `remote_timers` has their earliest
    /// queued timers.
    remotes: Vec<RemoteLns>,
    remote_timers: Vec<Option<Duration>>,
    network: Network,
    links: RouterLinks,
    outages: outages::OutageState,
    /// For each stream between nodes: the arrival time of its last message, and that of the last one actually
    /// delivered (most heartbeat copies are skipped). Keyed by sender, sender's boot number and receiver.
    streams: BTreeMap<(u64, u64, u64), (Duration, Duration)>,
    /// The streams, by sender and receiver, that were reset or have timed out, and that have not connected again.
    reset_streams: BTreeSet<(u64, u64)>,
    /// Each heartbeat is sent as a datagram and then on the stream. This is the datagram's arrival time, kept
    /// until the stream copy is sent.
    heartbeat_arrival: Option<Duration>,
    /// When the last datagram arrives on each path between a peer and a node.
    arrivals: BTreeMap<(NetworkHost, NetworkHost), Duration>,
    rng: SimRng,
    faults_active: bool,
    /// Pending membership changes. The first is in progress.
    commands: VecDeque<MembershipCommand>,
    commands_done: u64,
    /// Periods affected by faults, sorted and non-overlapping.
    disturbances: Vec<(Duration, Duration)>,
    pub obstacles: Obstacles,
    /// Why the latest time for a failover was allowed, and from when it counts.
    failover: (Excuse, Duration),
    full_disks: BTreeSet<u64>,
    /// The logins that had found the pool empty by the last survey.
    refused_by_pool: u64,
    events: Vec<ObservedEvent>,
    steps: u64,
    /// Log of injected faults, for failure reports.
    pub fault_log: Vec<(Duration, String)>,
}

impl World {
    pub fn new(setup: SimulationParams) -> Self {
        let seed = setup.seed;
        super::panics::install_hook();
        plant(setup.bug.into_iter().chain(setup.shared_block.then_some(Bug::SliceShared)));
        let (config, metrics) = (Arc::new(configuration::for_setup(&setup)), Arc::<Metrics>::default());
        let mut world = Self {
            now: Duration::ZERO,
            queue: EventQueue::default(),
            machines: (1..=setup.nodes)
                .map(|id| (id, Machine::new(id, &setup, config.clone(), metrics.clone())))
                .collect(),
            down_since: BTreeMap::new(),
            lacs: Vec::new(),
            lac_timers: Vec::new(),
            remotes: (0..setup.sites + usize::from(setup.switching))
                .map(|line| {
                    let rng = SimRng::new(seed, 0x3000 + line as u64);
                    RemoteLns::new(line, line == setup.sites, setup.echoes, rng)
                })
                .collect(),
            remote_timers: vec![None; setup.sites + usize::from(setup.switching)],
            network: Network::new(setup.inside, setup.outside, SimRng::new(seed, 2)),
            links: RouterLinks::default(),
            outages: outages::OutageState::default(),
            streams: BTreeMap::new(),
            reset_streams: BTreeSet::new(),
            heartbeat_arrival: None,
            arrivals: BTreeMap::new(),
            rng: SimRng::new(seed, 3),
            faults_active: true,
            commands: VecDeque::new(),
            commands_done: 0,
            disturbances: vec![(Duration::ZERO, Duration::from_secs(5))],
            obstacles: Obstacles::default(),
            failover: (Excuse::NoQuorum, Duration::ZERO),
            full_disks: BTreeSet::new(),
            refused_by_pool: 0,
            events: Vec::new(),
            steps: 0,
            fault_log: Vec::new(),
            config,
            metrics,
            setup,
        };
        for node in 1..=world.setup.nodes {
            let at = world.rng.millis(0, 300);
            world.queue.schedule(at, ScheduledEvent::Start(node));
        }
        world.queue.schedule(LAC_START_DELAY, ScheduledEvent::StartLacs);
        world.queue.schedule(Duration::ZERO, ScheduledEvent::Survey);
        if world.setup.first_version.is_some() {
            let at = world.rng.between(LAC_START_DELAY, world.setup.fault_phase);
            world.queue.schedule(at, ScheduledEvent::Finalize);
        }
        let first =
            world.rng.between(Duration::from_secs(5), world.setup.fault_every * 2 + Duration::from_secs(5));
        match world.setup.outages {
            true => world
                .queue
                .schedule(first + 5 * LAC_START_DELAY, ScheduledEvent::Outage(outages::OutageStep::Draw)),
            false => world.queue.schedule(first, ScheduledEvent::Fault),
        }
        // Skip this in a run without faults, which would otherwise still get the final panics that follow the
        // fault phase.
        if world.setup.panics_and_coa && !world.setup.fault_phase.is_zero() {
            world.queue.schedule(2 * LAC_START_DELAY, ScheduledEvent::PanicOrCoa(SimRng::new(seed, 12)));
        }
        if world.setup.timing_faults {
            let draw = slow_nodes::TimingFaultStep::Draw(SimRng::new(seed, 10));
            world.queue.schedule(2 * LAC_START_DELAY, ScheduledEvent::TimingFault(draw));
        }
        world
    }

    pub fn now(&self) -> Duration {
        self.now
    }

    pub fn steps(&self) -> u64 {
        self.steps
    }

    /// Returns the number of completed membership changes.
    pub(crate) fn membership_changes_done(&self) -> u64 {
        self.commands_done
    }

    pub fn digest(&self) -> u64 {
        self.network.digest()
    }

    pub(crate) fn remote_lnss(&self) -> &[RemoteLns] {
        &self.remotes
    }

    pub fn lacs(&self) -> &[Lac] {
        &self.lacs
    }

    pub fn machines(&self) -> impl Iterator<Item = &Machine> {
        self.machines.values()
    }

    /// The process of a node, whether it runs or is stopped.
    pub fn process(&self, node: u64) -> Option<&Process> {
        self.machines.get(&node)?.process()
    }

    /// Whether a quorum's disks hold a log entry, so that no loss of power can undo it.
    pub(crate) fn is_durable(&self, index: u64, members: &Members) -> bool {
        let holds = |id: &&NodeId| {
            let machine = self.machines.get(&id.get());
            machine.is_some_and(|machine| machine.disk().holds(self.now, index))
        };
        let of = |voters: &[NodeId]| voters.iter().filter(holds).count() > voters.len() / 2;
        of(&members.voters) && (!members.is_joint() || of(&members.outgoing))
    }

    /// The nodes whose disks hold a log entry.
    pub(crate) fn holders(&self, index: u64) -> Vec<u64> {
        let holds = |machine: &&Machine| machine.disk().holds(self.now, index);
        self.machines.values().filter(holds).map(Machine::id).collect()
    }

    /// Returns the table with the highest applied index among running and paused processes.
    pub fn furthest_table(&self) -> Option<&Table> {
        let processes = self.machines.values().filter_map(Machine::process);
        let tables = processes.map(|process| process.replica().table());
        tables.max_by_key(|table| table.applied())
    }

    /// Returns whether no fault is active and the recovery time of the last one has passed.
    pub(crate) fn is_calm(&self) -> bool {
        self.disturbances.last().is_none_or(|(_, end)| *end <= self.now)
    }

    /// Returns whether no fault affected the period from `begin` to `end`.
    pub(crate) fn was_calm(&self, begin: Duration, end: Duration) -> bool {
        self.disturbances.iter().all(|(from, to)| *to <= begin || *from >= end)
    }

    pub(crate) fn trunk_schedule(&self) -> super::node::trunks::TrunkFailureSchedule {
        super::node::trunks::TrunkFailureSchedule::of(&self.setup)
    }

    /// Returns the next LNS, if this LAC's sessions are switched.
    pub(crate) fn next_lns(&self, lac: usize) -> Option<&RemoteLns> {
        self.remotes.last().filter(|_| self.setup.switching && lac == 0)
    }

    /// Adds a LAC whose subscribers start dialling at once. Returns its index.
    pub fn add_lac(&mut self) -> usize {
        let number = self.lacs.len();
        let rng = SimRng::new(self.setup.seed, 0x2000 + number as u64);
        let mut lac = Lac::new(self.now, number, &self.setup, rng);
        if !self.faults_active {
            lac.stop_random_actions();
        }
        self.lacs.push(lac);
        self.lac_timers.push(None);
        self.flush_lac(number);
        number
    }

    /// See [`Lac::add_subscribers`].
    pub fn add_subscribers(&mut self, lac: usize, count: u32, interval: Duration) {
        self.lacs[lac].add_subscribers(self.now, count, interval);
        self.flush_lac(lac);
    }

    /// Ends the fault phase: restarts or resumes all nodes, repairs the network, and stops random hang-ups.
    pub fn end_faults(&mut self) {
        self.faults_active = false;
        self.network.heal(self.now);
        self.links.heal(self.now);
        let ids: Vec<u64> = self.machines.keys().copied().collect();
        for id in ids {
            self.queue.schedule(self.now, ScheduledEvent::Resume(id));
            self.queue.schedule(self.now, ScheduledEvent::Start(id));
            self.queue.schedule(self.now, ScheduledEvent::DiskRecovers(id));
        }
        for lac in &mut self.lacs {
            lac.stop_random_actions();
        }
        self.record_disturbance(Duration::ZERO);
        self.note("calm");
    }

    /// Makes all LACs close their tunnels permanently.
    pub fn dismiss_lacs(&mut self) {
        for lac in 0..self.lacs.len() {
            self.lacs[lac].leave(self.now);
            self.flush_lac(lac);
        }
        self.note("the LACs leave");
    }

    /// Handles the next event up to time `end` and returns its facts. Returns `None` if there is no such
    /// event.
    pub fn step(&mut self, end: Duration) -> Option<Vec<ObservedEvent>> {
        let Some((at, event)) = self.queue.pop_until(end) else {
            self.now = end;
            return None;
        };
        self.now = at;
        self.steps += 1;
        self.handle(event);
        Some(std::mem::take(&mut self.events))
    }

    fn handle(&mut self, event: ScheduledEvent) {
        match event {
            ScheduledEvent::Tick { node, boot } => {
                if self.process(node).is_some_and(|process| process.boot() == boot) {
                    self.queue.schedule(self.now + TICK, ScheduledEvent::Tick { node, boot });
                    self.update_routes(node);
                    self.at_node(node, ProcessInput::Tick { boot });
                }
            }
            ScheduledEvent::AtNode { node, arrival } => self.at_node(node, arrival),
            ScheduledEvent::Departure { node, boot, to, message } => {
                let machine = &self.machines[&node];
                if machine.process().is_some_and(|process| process.boot() == boot) {
                    // Send even if the process has been paused since: it could already have passed the
                    // message to the kernel.
                    self.send_wire(node, to, message);
                }
            }
            ScheduledEvent::AtLac { lac, octets, origin } => {
                self.lacs[lac].handle_input(self.now, &octets, origin);
                self.flush_lac(lac);
            }
            ScheduledEvent::LacTimer(lac) => {
                self.lac_timers[lac] = None;
                if self.lacs[lac].poll_timeout().is_some_and(|at| at <= self.now) {
                    self.lacs[lac].handle_timeout(self.now);
                }
                self.flush_lac(lac);
            }
            ScheduledEvent::AtRemote { line, octets } => {
                self.remotes[line].handle_input(self.now, &octets);
                self.flush_remote_lns(line);
            }
            ScheduledEvent::RemoteTimer(line) => {
                self.remote_timers[line] = None;
                if self.remotes[line].poll_timeout().is_some_and(|at| at <= self.now) {
                    self.remotes[line].handle_timeout(self.now);
                }
                self.flush_remote_lns(line);
            }
            ScheduledEvent::StartLacs => {
                for _ in 0..self.setup.lacs {
                    self.add_lac();
                }
            }
            ScheduledEvent::LacActivity => {
                for lac in 0..self.lacs.len() {
                    self.lacs[lac].send_burst(self.now);
                    self.flush_lac(lac);
                }
            }
            ScheduledEvent::Operator => self.advance_membership_change(),
            ScheduledEvent::CheckLinks => self.check_links(),
            ScheduledEvent::Survey => {
                self.queue.schedule(self.now + survey::SURVEY_INTERVAL, ScheduledEvent::Survey);
                self.survey();
            }
            ScheduledEvent::Finalize => self.queue_membership_changes(&[MembershipCommand::Finalize]),
            ScheduledEvent::Retire(node) => self.retire(node),
            ScheduledEvent::Kill(node) => {
                let back = self.rng.millis(20, 200);
                self.die(node, CrashKind::Killed, back);
            }
            ScheduledEvent::Start(node) => self.start(node),
            ScheduledEvent::Resume(node) => self.resume(node),
            ScheduledEvent::DiskRecovers(node) => {
                let time = self.rng.between(Duration::from_micros(50), Duration::from_micros(1500));
                self.machines[&node].disk().set_sync_time(time);
                self.machines[&node].disk().set_full(false);
                self.full_disks.remove(&node);
            }
            ScheduledEvent::Fault if self.faults_active => {
                let mut rng = self.rng.clone();
                let fault = Fault::draw(&mut rng, self);
                self.rng = rng;
                self.inject_fault(fault);
                let every = self.setup.fault_every;
                // Faults often come in quick succession.
                let next = match self.rng.happens(300) {
                    true => self.now + self.rng.millis(0, 200),
                    false => self.now + self.rng.between(every / 10, every * 2),
                };
                self.queue.schedule(next, ScheduledEvent::Fault);
            }
            ScheduledEvent::Fault => {}
            ScheduledEvent::TimingFault(step) => self.continue_timing_fault(step),
            ScheduledEvent::Outage(step) => self.continue_outage(step),
            ScheduledEvent::PanicOrCoa(rng) => self.inject_panic_or_coa(rng),
        }
    }

    fn at_node(&mut self, node: u64, arrival: ProcessInput) {
        let now = self.now;
        let machine = self.machines.get_mut(&node).expect("the node exists");
        let out = machine.handle(now, arrival);
        self.send_all(node, out);
    }

    fn send_all(&mut self, node: u64, out: Vec<ProcessOutput>) {
        let Some(boot) = self.process(node).map(Process::boot) else {
            return;
        };
        for out in out {
            match out {
                ProcessOutput::Datagram { to, octets, origin } => {
                    if let DatagramOrigin::RideThrough(tunnel) = origin {
                        self.outages.discarded.insert(tunnel, Some((node, boot)));
                    }
                    if let Some(peer) = self.peer_at(to) {
                        self.send_to_peer(node, peer, &octets, origin);
                    }
                }
                ProcessOutput::Message { to, after, message } if after == Duration::ZERO => {
                    self.send_wire(node, to, message)
                }
                ProcessOutput::Message { to, after, message } => {
                    let departure = ScheduledEvent::Departure { node, boot, to, message };
                    self.queue.schedule(self.now + after, departure);
                }
                ProcessOutput::Resume { after } => {
                    let arrival = ProcessInput::Resume { boot };
                    self.queue.schedule(self.now + after, ScheduledEvent::AtNode { node, arrival });
                }
                ProcessOutput::GroupsMove => self.record_disturbance(Duration::ZERO),
                ProcessOutput::RadiusFault(user) => {
                    self.obstacles.add(Scope::User(user), Excuse::RadiusFailed, self.now..self.now)
                }
                ProcessOutput::Event(event) => self.events.push(event),
            }
        }
    }

    fn send_wire(&mut self, from: u64, to: u64, wire: NodeMessage) {
        let stream = wire.is_stream();
        let sooner = self.heartbeat_arrival.take().filter(|_| matches!(wire, NodeMessage::StreamProbe(_)));
        let boot = self.process(from).map_or(0, Process::boot);
        // Unlike a stalled connection, one that was reset delivers no backlog.
        if stream && self.reset_streams.contains(&(from, to)) && !self.network.connects(self.now, from, to) {
            return;
        }
        let copies = self.network.send(
            self.now,
            NetworkHost::Node(from),
            NetworkHost::Node(to),
            wire.octets(),
            stream,
        );
        for after in copies {
            let (mut at, mut wire) = (self.now + after, wire.clone());
            if stream {
                if (self.reset_streams.remove(&(from, to)) || !self.streams.contains_key(&(from, boot, to)))
                    && let Some(machine) = self.machines.get_mut(&to)
                {
                    machine.accept_connection(self.now, from);
                }
                // A stream delivers in order.
                let (last, delivered) = self.streams.entry((from, boot, to)).or_default();
                at = at.max(*last);
                *last = at;
                // Skip most stream copies of heartbeats. They only show that the stream is alive, and would
                // be half of all messages.
                if sooner.is_some_and(|sooner| sooner <= at) {
                    if at < *delivered + KEEPALIVE_INTERVAL {
                        continue;
                    }
                    wire = NodeMessage::Beat;
                }
                *delivered = at;
            }
            if matches!(wire, NodeMessage::Probe(_)) {
                self.heartbeat_arrival = Some(self.heartbeat_arrival.map_or(at, |sooner| sooner.min(at)));
            }
            let arrival = ProcessInput::Wire { from, wire };
            if self.machines.get(&to).is_some_and(|machine| !machine.is_dead()) {
                self.queue.schedule(at, ScheduledEvent::AtNode { node: to, arrival });
            }
        }
    }

    fn flush_lac(&mut self, lac: usize) {
        for octets in self.lacs[lac].take_out() {
            self.send_to_cluster(Peer::Lac(lac), self.lacs[lac].address, octets);
        }
        self.events.extend(self.lacs[lac].take_facts());
        let due = self.lacs[lac].poll_timeout();
        let scheduled = self.lac_timers[lac];
        if let Some(due) = due.filter(|due| scheduled.is_none_or(|at| *due < at)) {
            let at = due.max(self.now);
            self.lac_timers[lac] = Some(at);
            self.queue.schedule(at, ScheduledEvent::LacTimer(lac));
        }
    }

    fn flush_remote_lns(&mut self, line: usize) {
        let from = self.remotes[line].address;
        for octets in self.remotes[line].take_out() {
            self.send_to_cluster(Peer::Remote(line), from, octets);
        }
        self.events.extend(self.remotes[line].take_facts());
        let due = self.remotes[line].poll_timeout();
        let scheduled = self.remote_timers[line];
        if let Some(due) = due.filter(|due| scheduled.is_none_or(|at| *due < at)) {
            let at = due.max(self.now);
            self.remote_timers[line] = Some(at);
            self.queue.schedule(at, ScheduledEvent::RemoteTimer(line));
        }
    }

    pub fn peer_at(&self, address: SocketAddr) -> Option<Peer> {
        let remote = self.remotes.iter().position(|far| far.address == address).map(Peer::Remote);
        remote.or_else(|| self.lacs.iter().position(|lac| lac.address == address).map(Peer::Lac))
    }

    fn send_to_peer(&mut self, node: u64, peer: Peer, octets: &[u8], origin: DatagramOrigin) {
        if !self.links.carries_from_node(self.now, node, UplinkNetwork::Lacs) {
            return self.note_lost(peer, octets);
        }
        for after in self.carry(peer, (NetworkHost::Node(node), NetworkHost::Lac(flow(peer))), octets) {
            let octets = octets.to_vec();
            let arrival = match peer {
                Peer::Lac(lac) => ScheduledEvent::AtLac { lac, octets, origin },
                Peer::Remote(line) => ScheduledEvent::AtRemote { line, octets },
            };
            self.queue.schedule(self.now + after, arrival);
        }
    }

    fn send_to_cluster(&mut self, peer: Peer, from: SocketAddr, octets: Vec<u8>) {
        let node = match self.next_hop(peer, &self.announcing()) {
            Some(node) if self.links.carries_to_node(self.now, node, UplinkNetwork::Lacs) => node,
            // The network is not to blame if the nodes announce nothing over working links.
            None if self.has_all_links() => return,
            Some(_) | None => return self.note_lost(peer, &octets),
        };
        for after in self.carry(peer, (NetworkHost::Lac(flow(peer)), NetworkHost::Node(node)), &octets) {
            let arrival = ProcessInput::Datagram { from, octets: octets.clone() };
            self.queue.schedule(self.now + after, ScheduledEvent::AtNode { node, arrival });
        }
    }

    /// Delivers a LAC's datagram to this node, whatever the router would choose.
    pub fn deliver(&mut self, lac: usize, node: u64, octets: Vec<u8>) {
        self.at_node(node, ProcessInput::Datagram { from: self.lacs[lac].address, octets });
    }

    /// Returns the delay of each copy of a datagram that arrives.
    fn carry(&mut self, peer: Peer, (from, to): (NetworkHost, NetworkHost), octets: &[u8]) -> Vec<Duration> {
        let mut copies = self.network.send(self.now, from, to, octets, false);
        let Some(first) = copies.first_mut() else {
            self.note_lost(peer, octets);
            return copies;
        };
        let latest = self.arrivals.entry((from, to)).or_default();
        if !self.faults_active || self.setup.outside.reordering == 0 {
            *first = latest.saturating_sub(self.now).max(*first);
        } else if self.now + *first < *latest {
            // PPP assumes a link that keeps the order, and discards a frame that comes too early.
            self.obstacles.add(Scope::Data(peer), Excuse::Reordered, self.now..self.now);
        }
        *latest = (self.now + *first).max(*latest);
        if !is_control(octets) {
            // PPP would take a duplicate request for a renegotiation.
            copies.truncate(1);
        }
        copies
    }

    /// The node that the router selects for a peer's flow.
    fn next_hop(&self, peer: Peer, announcing: &[u64]) -> Option<u64> {
        self.outages.forced_route.or(self.network.route(flow(peer), announcing))
    }

    /// Returns the next hops of the LACs' router, including failed nodes whose routes are not yet withdrawn.
    pub fn announcing(&self) -> Vec<u64> {
        let has_routes = |id| self.links.has_routes(self.now, id, UplinkNetwork::Lacs);
        let level = |machine: &Machine| {
            let process = machine.process().filter(|_| has_routes(machine.id()));
            process.and_then(Process::route_preference)
        };
        // Last-resort routes are used only while no node is ready.
        let best = self.machines.values().filter_map(level).max();
        let announces = |(id, machine): (&u64, &Machine)| {
            let down_for = self.down_since.get(id).map(|since| self.now.saturating_sub(*since));
            let seen = match (machine.is_dead(), machine.is_stopped()) {
                _ if !has_routes(*id) => false,
                (true, _) => down_for.is_some_and(|down_for| down_for < WITHDRAWN_DEAD),
                (false, true) => down_for.is_some_and(|down_for| down_for < WITHDRAWN_STOPPED),
                (false, false) => level(machine).is_some_and(|level| Some(level) == best),
            };
            seen.then_some(*id)
        };
        self.machines.iter().filter_map(announces).collect()
    }

    fn note(&mut self, what: &str) {
        self.fault_log.push((self.now, what.to_owned()));
    }

    /// Returns the leader. If several nodes claim the leadership, returns the one with the highest term.
    pub fn leader(&self) -> Option<u64> {
        let leading = self.machines.values().filter_map(|machine| {
            let leadership = machine.running()?.replica().leadership();
            leadership.is_self.then_some((leadership.term, machine.id()))
        });
        leading.max().map(|(_, node)| node)
    }
}

/// A peer's number in the simulated network.
fn flow(peer: Peer) -> usize {
    match peer {
        Peer::Lac(lac) => lac,
        Peer::Remote(line) => REMOTE_LNS_BASE_INDEX + line,
    }
}

fn is_control(datagram: &[u8]) -> bool {
    datagram[0] & 0x80 != 0
}
