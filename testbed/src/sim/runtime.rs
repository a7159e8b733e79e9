//! Runs the daemon's engines without threads, sockets or actix: the session table, the shards, their tunnels
//! and sessions, and the packet classifier. It decides nothing itself. The simulation's nodes and the tests
//! in `tests/lns` are built on it.
//!
//! ```text
//!  datagram --> classifier --> shard --mail--> tunnels, sessions --requests--> caller --> table
//!                   ^            ^                    '--> events                           |
//!                   '------------'---------------- updates, verdicts, rows -----------------'
//! ```

mod actors;
mod packets;

use std::net::{Ipv4Addr, SocketAddr};
use std::sync::Arc;
use std::sync::atomic::AtomicU64;
use std::sync::atomic::Ordering::Relaxed;
use std::task::Poll;
use std::time::Duration;

use arc_swap::ArcSwap;
use holdfast_aaa::Filters;
use holdfast_aaa::radius::client::RadiusRequest;
use holdfast_cluster::commands::Command;
use holdfast_cluster::records::SessionRow;
use holdfast_cluster::{ApplyResult, NodeId, Refusal, Replica};
use holdfast_config::Config;
use holdfast_control::engine::{
    Clock, ControlPlaneState, EngineHandles, RestoreReason, SessionEngine, TunnelEngine,
};
use holdfast_dataplane::ethernet::Vlan;
use holdfast_dataplane::ethernet::frame::Tag;
use holdfast_dataplane::mppe::KeyChain;
use holdfast_dataplane::vrf::VrfId;
use holdfast_io::InboundMessage;
use holdfast_lns::entropy::SeededRng;
use holdfast_members::peers::TcpForwardedPacket;
use holdfast_members::{ClusterView, relay_codec};
use holdfast_protocol::{SessionIds, TunnelId};
use holdfast_radius_client::OutcomeCallback;
use holdfast_table::ProposalReplyTarget;
use holdfast_table::engine::TableEngine;
use holdfast_table::forwarding::route_sync::RouteSync;
use holdfast_table::handle::{
    self, TAKE_TIMEOUT, TableReceiver, TableRequest, is_taken, raise_command, take_command,
};
use holdfast_table::indexes::directory::TunnelSessionIndex;
use holdfast_table::messages::ShardSender;
use holdfast_telemetry::metrics::Metrics;
use tokio::sync::oneshot;

use self::actors::Shard;
use self::packets::SimulatedPacketPath;

/// The changes per log entry at which the daemon arrives on a slow host.
const SLOW_ENTRY_CAPACITY: usize = 64;

/// A packet that the node sends, or an internal event that tests check.
pub enum Event {
    /// A control message. `tunnel` is `None` for the refusal of an SCCRQ.
    Control {
        tunnel: Option<TunnelId>,
        to: SocketAddr,
        octets: Vec<u8>,
    },
    /// The acknowledgement of a control message that was discarded because the node has no quorum.
    RideThroughReply {
        tunnel: TunnelId,
        to: SocketAddr,
        octets: Vec<u8>,
    },
    /// A tunnel has skipped a gap in its peer's Ns, assuming that those messages were discarded.
    Skipped(TunnelId),
    /// A PPP frame, and the data message that carries it.
    Frame {
        ids: SessionIds,
        to: SocketAddr,
        frame: Vec<u8>,
        message: Vec<u8>,
        /// The state machine's copy of the row, if the session's own state machine sent the frame.
        known: Option<Arc<SessionRow>>,
    },
    RadiusRequest(Option<SessionIds>, Box<RadiusRequest>, OutcomeCallback),
    /// A session's state machine has been started from its row.
    Started(SessionIds),
    /// The table has rejected a session's change.
    Refused {
        ids: SessionIds,
        user: Vec<u8>,
        refusal: Refusal,
    },
    /// An address is reserved for a session.
    Granted(SessionIds, Ipv4Addr),
    /// The MPPE keys from the key chain position `from` up to packet number `until` have been used.
    KeysUsed {
        from: KeyChain,
        until: u64,
    },
}

impl std::fmt::Debug for Event {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        std::mem::discriminant(self).fmt(f)
    }
}

/// Parameters for [`Runtime::new`].
#[derive(Debug)]
pub struct RuntimeParams {
    pub node: NodeId,
    pub now: Duration,
    /// `[node] shards` must not be 0.
    pub config: Arc<Config>,
    pub replica: Replica,
    pub cluster: Option<Arc<dyn ClusterView>>,
    pub metrics: Arc<Metrics>,
    pub seed: u64,
}

/// Nanoseconds since boot, and since 1970.
#[derive(Debug, Default)]
struct VirtualClock([AtomicU64; 2]);

impl Clock for VirtualClock {
    fn since_boot(&self) -> Duration {
        Duration::from_nanos(self.0[0].load(Relaxed))
    }

    fn unix(&self) -> Duration {
        Duration::from_nanos(self.0[1].load(Relaxed))
    }
}

/// A proposal whose result is pending.
#[derive(Debug)]
pub struct PendingProposal {
    until: Duration,
    result: oneshot::Receiver<ApplyResult>,
}

impl PendingProposal {
    /// The result is `None` if the proposal was lost or has timed out.
    pub(crate) fn poll(&mut self, now: Duration) -> Poll<Option<ApplyResult>> {
        match self.result.try_recv() {
            Err(oneshot::error::TryRecvError::Empty) if now < self.until => Poll::Pending,
            result => Poll::Ready(result.ok()),
        }
    }
}

/// The engines of one daemon process, driven on a single thread in virtual time.
#[derive(Debug)]
pub struct Runtime {
    pub shared: Arc<ControlPlaneState>,
    /// The session table. The caller feeds it from [`Self::poll_request`], and drives its Raft replica.
    pub table: TableEngine,
    requests: TableReceiver,
    clock: Arc<VirtualClock>,
    packets: SimulatedPacketPath,
    shards: Vec<Shard>,
    /// The proposed `Take` with its incarnation number, or the `Raise` that precedes it.
    taking: Option<(Option<u64>, PendingProposal)>,
    events: Vec<Event>,
}

impl Runtime {
    /// Creates the runtime from the replica's table. It owns no groups before [`Self::take_groups`].
    pub fn new(start: RuntimeParams) -> Self {
        let RuntimeParams { config, replica, .. } = start;
        let (table, requests) = handle::channel(start.node, start.metrics.clone());
        let (senders, inboxes): (Vec<_>, Vec<_>) =
            (0..config.node.shards).map(|_| ShardSender::channel()).unzip();
        let clock = Arc::new(VirtualClock::default());
        clock.0[0].store(start.now.as_nanos() as u64, Relaxed);
        let handles = EngineHandles {
            config: Arc::new(ArcSwap::new(config.clone())),
            table,
            directory: Arc::new(TunnelSessionIndex::new(senders.len())),
            shards: senders.clone(),
            cluster: start.cluster,
            clock: clock.clone(),
            metrics: start.metrics,
        };
        let shared = Arc::new(ControlPlaneState::new(handles, replica.table(), true));
        let packets = SimulatedPacketPath::new(&config);
        let reach = RouteSync::default();
        let filters = Arc::new(Filters::new(&config.filters, &Filters::default()));
        let mut forwarding = shared.forwarding(Box::new(packets.clone()), reach, filters);
        forwarding.rebuild(start.now, replica.table());
        let mut entropy = SeededRng::new(start.seed);
        let shard = |(index, inbox)| Shard::new(shared.clone(), index, inbox, SeededRng::new(entropy.seed()));
        Self {
            table: TableEngine::new(&requests, replica, forwarding, senders),
            shards: inboxes.into_iter().enumerate().map(shard).collect(),
            shared,
            requests,
            clock,
            packets,
            taking: None,
            events: Vec::new(),
        }
    }

    /// Sets the virtual clocks. Call before each input.
    pub fn set_time(&self, since_boot: Duration, unix: Duration) {
        self.clock.0[0].store(since_boot.as_nanos() as u64, Relaxed);
        self.clock.0[1].store(unix.as_nanos() as u64, Relaxed);
    }

    /// Whether the forwarding table has a pseudowire attached to this VLAN.
    pub(crate) fn is_attached(&self, trunk: &str, vlan: Vlan) -> bool {
        let table = self.packets.0.lock().expect("not poisoned");
        table.circuits().on_trunk(trunk, Some(Tag::of(vlan, None))).is_some()
    }

    /// The session to which the forwarding table sends the packets for an address.
    pub fn route(&self, vrf: VrfId, address: std::net::IpAddr) -> Option<SessionIds> {
        let table = self.packets.0.lock().expect("not poisoned");
        let session = table.session(table.route_in(vrf, address)?);
        Some((table.tunnel_of(session).id, session.id))
    }

    /// Whether the table has given this process its node's groups.
    pub fn has_groups(&self) -> bool {
        self.shared.table.published().incarnation() != 0
    }

    /// Takes the next step towards [`Self::has_groups`], and then starts the shards.
    pub fn take_groups(&mut self) {
        let (now, published) = (self.clock.since_boot(), self.shared.table.published());
        match &mut self.taking {
            _ if published.incarnation() != 0 => {}
            Some((None, raise)) => {
                if raise.poll(now).is_ready() {
                    self.taking = None;
                }
            }
            Some((Some(incarnation), proposal)) => match proposal.poll(now).map(is_taken) {
                Poll::Ready(Ok(true)) => {
                    published.set_incarnation(*incarnation);
                    published.bear();
                    self.shards.iter_mut().for_each(|shard| shard.restore(RestoreReason::AtStart));
                }
                Poll::Ready(Ok(false)) => self.taking = None,
                Poll::Ready(Err(refusal)) => panic!("the daemon would not start: {refusal}"),
                Poll::Pending => {}
            },
            None if published.caught_up() => {
                let table = self.table.replica().table();
                let take = take_command(table, published.me(), self.shared.cluster.is_some());
                let (incarnation, command) = match raise_command(table) {
                    Some(raise) => (None, raise.into()),
                    None => (Some(take.incarnation), take.into()),
                };
                self.taking = Some((incarnation, self.propose(command, TAKE_TIMEOUT)));
            }
            None => {}
        }
    }

    /// Proposes a command whose result the caller needs.
    pub fn propose(&mut self, command: Command, timeout: Duration) -> PendingProposal {
        let ((waiter, result), until) = (oneshot::channel(), self.clock.since_boot() + timeout);
        self.table.propose(ProposalReplyTarget::Waiter(waiter), command);
        PendingProposal { until, result }
    }

    /// Whether [`Self::poll_request`] has something.
    pub(crate) fn has_requests(&self) -> bool {
        self.requests.has_requests()
    }

    /// The next request for the table.
    pub fn poll_request(&self) -> Option<TableRequest> {
        self.requests.poll_request()
    }

    /// Processes a datagram from a LAC or from another LNS.
    pub fn handle_datagram(&mut self, from: SocketAddr, octets: Vec<u8>) {
        if let Some(packet) = self.packets.classify(&self.shared, from, octets, &mut self.events) {
            self.handle_packet(packet);
        }
    }

    /// Processes a packet that another node has passed on because only the session's owner can handle it, as
    /// with MPPE.
    pub(crate) fn handle_passed(&mut self, passed: TcpForwardedPacket) {
        if let Some(packet) = self.packets.handle_inter_node_packet(&self.shared, passed, &mut self.events) {
            self.handle_packet(packet);
        }
    }

    /// Queues a packet for the control plane of its shard.
    pub fn handle_packet(&mut self, packet: InboundMessage) {
        let shard = relay_codec::tunnel_of(&packet).map_or(0, |tunnel| tunnel.shard(self.shards.len()));
        self.shards[shard].queue_packet(packet);
    }

    /// Runs the shards' periodic work, and queues the delayed messages that are due.
    pub fn handle_timeout(&mut self) {
        for shard in &mut self.shards {
            shard.handle_timeout(&mut self.events);
        }
    }

    /// Returns the earliest time at which a tunnel or session needs [`Self::handle_timeout`].
    pub fn poll_timeout(&self) -> Option<Duration> {
        self.shards.iter().filter_map(Shard::poll_timeout).min()
    }

    /// Delivers one input to one engine. Returns `false` if no input is queued.
    pub fn step(&mut self) -> bool {
        self.step_with(&|_| false)
    }

    /// Like [`Self::step`]. `is_queued` tells whether a RADIUS request waits for a busy server.
    pub(crate) fn step_with(&mut self, is_queued: &dyn Fn(u64) -> bool) -> bool {
        self.shards.iter_mut().any(|shard| shard.step(is_queued, &mut self.events))
    }

    /// From now on, the shards need time for their inputs, and their queues can overflow.
    pub(crate) fn set_cpu_per_step(&mut self, cost: Duration) {
        self.shards.iter_mut().for_each(|shard| shard.cpu_per_step = cost);
        if !cost.is_zero() {
            self.table.set_entry_capacity(SLOW_ENTRY_CAPACITY);
        }
    }

    pub fn take_events(&mut self) -> Vec<Event> {
        self.events.retain(|event| self.packets.may_send(event));
        std::mem::take(&mut self.events)
    }

    /// The tunnels that have an actor.
    pub fn tunnels(&self) -> impl Iterator<Item = TunnelId> {
        self.shards.iter().flat_map(|shard| shard.tunnels.keys().copied())
    }

    /// The sessions that have an actor.
    pub fn sessions(&self) -> impl Iterator<Item = SessionIds> {
        self.shards.iter().flat_map(|shard| shard.sessions.keys().copied())
    }

    /// Whether a state machine runs the session's PPP.
    pub(crate) fn has_core(&self, ids: SessionIds) -> bool {
        let engine = self.shards[ids.0.shard(self.shards.len())].sessions.get(&ids);
        engine.is_some_and(|engine| engine.borrow().core().is_some())
    }

    /// Calls a tunnel's engine directly.
    pub fn at_tunnel(&mut self, id: TunnelId, act: impl FnOnce(&mut TunnelEngine)) {
        let shard = id.shard(self.shards.len());
        self.shards[shard].at_tunnel(id, act, &mut self.events);
    }

    /// Calls a session's engine directly.
    pub fn at_session(&mut self, ids: SessionIds, act: impl FnOnce(&mut SessionEngine)) {
        let shard = ids.0.shard(self.shards.len());
        self.shards[shard].at_session(ids, act, &mut self.events);
    }
}
