//! A simulated daemon process. It drives the daemon's I/O-free logic (the engines), and converts the outputs
//! to packets for the network and events for the invariant checkers.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use holdfast_cluster::commands::Command;
use holdfast_cluster::log::SimulatedDisk;
use holdfast_cluster::records::SessionRow;
use holdfast_cluster::replica::VersionCeiling;
use holdfast_cluster::table::Ownership;
use holdfast_cluster::{NodeId, Replica, ReplicaConfig};
use holdfast_config::Config;
use holdfast_lab::caller::v3::without_digest;
use holdfast_members::heartbeat_transports::HeartbeatArrivalTimes;
use holdfast_members::peers::StreamPauseTracker;
use holdfast_members::raft_datagrams::RaftDatagramFilter;
use holdfast_members::remote_session_commands::RemoteSessionCommand;
use holdfast_members::topics::{Topic, TopicListeners};
use holdfast_protocol::{Group, SessionIds};
use holdfast_table::ProposalReplyTarget;
use holdfast_table::thread::failure_detector::decisions::{DetectorCore, MemberSnapshot};
use holdfast_telemetry::metrics::Metrics;

use super::accounting::AccountingState;
use super::cluster::{RelayBudget, SimulatedClusterView};
use super::counters::{Counters, SimulatedCounterFiles};
use super::health::HealthState;
use super::radius::SimulatedRadius;
use super::reachability::{ReachabilityWatcher, SimulatedRoutingState};
use super::reclaim::GroupReclaimTask;
use super::table::{RaftOutbox, TableThreadInput};
use super::trunks::TrunkFailureSchedule;
use super::wire::NodeMessage;
use crate::sim::Bug;
use crate::sim::facts::{DatagramOrigin, ObservedEvent};
use crate::sim::rng::SimRng;
use crate::sim::runtime::{Event, Runtime, RuntimeParams};
use crate::sim::setup::SimulationParams;

/// An output of a process, which the simulation carries out.
#[derive(Debug)]
pub enum ProcessOutput {
    /// A datagram for a LAC.
    Datagram { to: SocketAddr, octets: Vec<u8>, origin: DatagramOrigin },
    /// A message for another node, to be sent after the delay `after`.
    Message { to: u64, after: Duration, message: NodeMessage },
    /// Resumes the table's thread after the delay `after`.
    Resume { after: Duration },
    /// The process takes over tunnel groups, which disturbs calls as a drain or rebalance does.
    GroupsMove,
    /// RADIUS has lost, delayed or rejected a request of this user.
    RadiusFault(u32),
    /// An event for the invariant checkers.
    Event(ObservedEvent),
}

/// The parts of a node that survive a process restart.
#[derive(Debug)]
pub(super) struct PersistentNodeState {
    pub(super) config: Arc<Config>,
    pub(super) metrics: Arc<Metrics>,
    pub(super) disk: SimulatedDisk,
    pub(super) files: SimulatedCounterFiles,
}

/// One run of the daemon on a simulated node.
#[derive(Debug)]
pub struct Process {
    pub(super) id: u64,
    pub(super) boot: u64,
    pub(super) runtime: Runtime,
    pub(super) cluster: Arc<SimulatedClusterView>,
    pub(super) topics: TopicListeners,
    pub(super) detector: DetectorCore,
    /// What the detector has published at its last tick.
    pub(super) members: Arc<MemberSnapshot>,
    /// `[cluster] failure_timeout`.
    pub(super) shortest_timeout: Duration,
    pub(super) raft_copies: RaftDatagramFilter,
    pub(super) heartbeats: HeartbeatArrivalTimes,
    /// Members that vote but own no tunnels.
    pub(super) witnesses: BTreeSet<NodeId>,
    /// There has been no leader or no quorum for a while.
    pub(super) lacks_quorum: bool,
    /// Tasks that ask for this node's tunnel groups back. `None` unless [`SimulationParams::reclaims`] is
    /// set.
    pub(super) reclaims: Option<Vec<GroupReclaimTask>>,
    pub(super) watch: ReachabilityWatcher,
    pub(super) trunk_faults: TrunkFailureSchedule,
    pub(super) health: HealthState,
    pub(super) outbox: RaftOutbox,
    pub(super) inbox: VecDeque<TableThreadInput>,
    pub(super) loses_proposals: bool,
    /// The table's thread waits for its disk.
    pub(super) busy: bool,
    pub(super) cpu_per_step: Duration,
    /// It waits for its CPU time instead.
    pub(super) has_used_cpu: bool,
    /// End of a disk stall, in simulation time.
    pub(super) disk_stalled_until: Duration,
    pub(super) groups: Vec<Ownership>,
    /// For each member that this node has begun to remove: the owners of the groups at that time.
    pub(super) removals: BTreeMap<u64, Vec<Ownership>>,
    pub(super) counters: Counters,
    pub(super) accounting: AccountingState,
    pub(super) radius: SimulatedRadius,
    /// CoA and Disconnect requests that this process has received and not answered yet.
    pub(super) commands: Vec<(holdfast_cluster::replica::PendingRead, RemoteSessionCommand)>,
    pub(super) relay_budget: RelayBudget,
    /// Start time by this node's clock.
    pub(super) started: Duration,
    /// Pauses in the stream from each other node.
    pub(super) pauses: BTreeMap<u64, StreamPauseTracker>,
    pub(super) rng: SimRng,
    /// This node's clock.
    pub(super) now: Duration,
    /// This node's wall clock.
    pub(super) unix: Duration,
    /// The simulation's clock.
    pub(super) sim_time: Duration,
    pub(super) ticks: u64,
    pub(super) out: Vec<ProcessOutput>,
}

impl Process {
    /// Starts a process from the state on disk. The function is long because it initializes every field.
    pub(super) fn start(
        now: Duration,
        (id, boot): (u64, u64),
        setup: &SimulationParams,
        installed: &PersistentNodeState,
        mut rng: SimRng,
    ) -> Self {
        let (node, outbox) = (NodeId::new(id), RaftOutbox::new(installed.disk.clone()));
        let config = ReplicaConfig { node_id: node, members: NodeId::each(setup.first_members(id)), boot };
        let (mut replica, _) = Replica::open_with(config, installed.disk.open(), outbox.clone())
            .expect("the synced log has everything that Raft expects");
        if setup.bug == Some(Bug::BlockLeasedTwice) {
            replica.leave_addresses_unchecked();
        }
        replica
            .set_version_ceiling(setup.first_version.map_or(VersionCeiling::Unlimited, VersionCeiling::At));
        let detector = DetectorCore::new(now, node, boot, &replica.members(), setup.isolation_limit);
        let counters = Counters::read(installed.files.clone(), node, setup.billing);
        let cluster = Arc::new(SimulatedClusterView::new(setup, counters.exchange.clone()));
        cluster.set_group(replica.members());
        let runtime = Runtime::new(RuntimeParams {
            node,
            now,
            config: installed.config.clone(),
            replica,
            cluster: Some(cluster.clone()),
            metrics: installed.metrics.clone(),
            seed: rng.seed(),
        });
        let rng_for = |part: u64| SimRng::new(setup.seed, part | id << 32 | boot);
        let mut process = Self {
            id,
            boot,
            runtime,
            cluster,
            topics: TopicListeners::default(),
            detector,
            members: Arc::default(),
            shortest_timeout: Duration::ZERO,
            raft_copies: RaftDatagramFilter::default(),
            heartbeats: HeartbeatArrivalTimes::default(),
            witnesses: NodeId::each(setup.witness),
            lacks_quorum: false,
            reclaims: setup.reclaims.then(Vec::new),
            watch: ReachabilityWatcher::default(),
            trunk_faults: TrunkFailureSchedule::of(setup),
            health: HealthState::default(),
            outbox,
            inbox: VecDeque::new(),
            loses_proposals: setup.loses_proposals,
            busy: false,
            has_used_cpu: false,
            cpu_per_step: setup.bottlenecks.cpu_per_step,
            disk_stalled_until: Duration::ZERO,
            groups: Vec::new(),
            removals: BTreeMap::new(),
            counters,
            accounting: AccountingState::new(rng_for(0), setup.fault_phase),
            radius: SimulatedRadius::new(now, &installed.config, rng_for(1 << 60), setup),
            commands: Vec::new(),
            relay_budget: RelayBudget::default(),
            pauses: BTreeMap::new(),
            started: now,
            rng,
            now,
            unix: Duration::ZERO,
            sim_time: Duration::ZERO,
            ticks: 0,
            out: Vec::new(),
        };
        let published = process.runtime.shared.table.published();
        process.topics.listen(Topic::LastHeard, published.accounting.stop_times.clone());
        process.topics.listen(Topic::Discarded, published.ride_through.discarded.clone());
        process.topics.listen(Topic::LateSccrq, published.late_sccrqs.clone());
        process.topics.listen(Topic::MassRedial, published.mass_redial.clone());
        process.runtime.set_cpu_per_step(process.cpu_per_step);
        process.read_table();
        process
    }

    pub fn replica(&self) -> &Replica {
        self.runtime.table.replica()
    }

    pub fn mass_redial(&self) -> Option<holdfast_table::mass_redial::MassRedial> {
        self.runtime.shared.table.published().mass_redial.current()
    }

    /// Returns the boot number, which distinguishes the successive processes of a node.
    pub(crate) fn boot(&self) -> u64 {
        self.boot
    }

    pub(crate) fn take_out(&mut self) -> Vec<ProcessOutput> {
        std::mem::take(&mut self.out)
    }

    /// Sets the simulation time and this node's monotonic and wall clocks. Call before every input.
    pub fn set_time(&mut self, world: Duration, now: Duration, unix: Duration) {
        (self.sim_time, self.now, self.unix) = (world, now, unix);
        self.runtime.set_time(now, unix);
    }

    /// Runs the periodic work. Ticks are at least 10 ms apart.
    pub(crate) fn on_tick(&mut self, routes: SimulatedRoutingState) {
        self.ticks += 1;
        self.inbox.push_back(TableThreadInput::Tick);
        self.poll_reachability(routes);
        if self.check_health() {
            self.detect_failures();
            self.runtime.take_groups();
            self.check_trunk();
            self.reclaim_groups();
            self.account();
            self.carry_traffic();
        }
        self.decide_ride_through();
        self.update_announcement();
        self.poll_radius();
        self.retry_coa_requests();
        self.runtime.handle_timeout();
        self.drain();
    }

    /// Processes a datagram from a LAC.
    pub(crate) fn on_datagram(&mut self, from: SocketAddr, octets: Vec<u8>) {
        self.relay_budget.note_datagram(&octets);
        self.runtime.handle_datagram(from, octets);
        self.drain();
    }

    pub(super) fn node(&self) -> NodeId {
        NodeId::new(self.id)
    }

    /// Returns whether this process is the active owner of `group`.
    pub(super) fn owns(&self, group: Group) -> bool {
        self.runtime.has_groups() && self.groups[group.index()].owner == self.node()
    }

    pub(super) fn fact(&mut self, event: ObservedEvent) {
        self.out.push(ProcessOutput::Event(event));
    }

    /// Proposes a command and ignores the result.
    pub(in crate::sim) fn propose(&mut self, command: impl Into<Command>) {
        self.runtime.table.propose(ProposalReplyTarget::Nobody, command.into());
    }

    /// Runs the engines and the table's thread until both have to wait.
    pub(super) fn drain(&mut self) {
        loop {
            self.run_engines();
            let events = self.runtime.take_events();
            let may_have_answers = !events.is_empty();
            events.into_iter().for_each(|event| self.on_event(event));
            self.send_frames();
            if !self.round() && !may_have_answers {
                return;
            }
        }
    }

    fn on_event(&mut self, event: Event) {
        match event {
            Event::Control { tunnel: None, to, octets } => {
                let is_full = self.runtime.shared.table.published().reserve_in_use();
                assert!(is_full, "a tunnel is refused although the disk has space");
                self.out.push(ProcessOutput::Datagram { to, octets, origin: DatagramOrigin::Refusal });
            }
            Event::Control { tunnel: Some(tunnel), to, octets } => {
                let node = self.id;
                self.fact(ObservedEvent::Control { node, tunnel, to, octets: without_digest(&octets) });
                self.out.push(ProcessOutput::Datagram { to, octets, origin: DatagramOrigin::Tunnel(tunnel) });
            }
            Event::RideThroughReply { tunnel, to, octets } => {
                self.fact(ObservedEvent::RideThroughReply {
                    node: self.id,
                    octets: without_digest(&octets),
                    is_in_time: Some(self.now) < self.members.forward_until,
                });
                let origin = DatagramOrigin::RideThrough(tunnel);
                self.out.push(ProcessOutput::Datagram { to, octets, origin });
            }
            Event::Skipped(tunnel) => self.fact(ObservedEvent::Skipped { tunnel }),
            Event::Frame { ids, to, frame, message, known } => {
                if let Some(about) = self.note_frame(ids, frame, known) {
                    self.out.push(ProcessOutput::Datagram { to, octets: message, origin: about });
                }
            }
            Event::KeysUsed { from, until } => self.fact(ObservedEvent::KeysUsed { from, until }),
            Event::RadiusRequest(_, request, callback) => self.ask_radius(*request, callback),
            Event::Started((tunnel, session)) => self.fact(ObservedEvent::PppStarted { tunnel, session }),
            Event::Refused { ids: (tunnel, session), refusal, .. } => {
                self.fact(ObservedEvent::Refused { tunnel, session, refusal })
            }
            Event::Granted((tunnel, session), address) => {
                self.fact(ObservedEvent::Granted { tunnel, session, address })
            }
        }
    }

    fn note_frame(
        &mut self,
        (tunnel, session): SessionIds,
        octets: Vec<u8>,
        known: Option<Arc<SessionRow>>,
    ) -> Option<DatagramOrigin> {
        let row = self.runtime.shared.directory.session(tunnel, session)?.row;
        let (node, about) = (self.id, DatagramOrigin::Call(row.call_serial));
        if let Some(known) = known {
            self.fact(ObservedEvent::Frame { node, tunnel, session, row, known, octets });
        }
        Some(about)
    }
}
