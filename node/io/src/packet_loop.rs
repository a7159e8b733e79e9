//! The event loop of a packet thread (the slow path), with its sockets, its TUN queue and its version of the
//! forwarding table.
//!
//! Each iteration waits, applies table updates, sends the control plane's messages, and then handles one
//! bounded batch from each source. User data needs no allocation and no lock per packet; only packets for the
//! control plane, for another shard or for another node are copied. Packets for the TUN queue are written at
//! the end of their batch, so none waits for a later packet.
//!
//! Updates are applied again between receiving a batch and processing it, so every update that was published
//! before a datagram arrived applies to that datagram.
//!
//! Before each batch, the thread checks whether this node may still forward. A node that has been isolated
//! from its cluster for too long drops all user data and answers no echo requests, because the addresses may
//! have been reassigned.
//!
//! After a stall, the thread first clears the packets that have queued up ([`stall_recovery`]).

use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::Duration;

use holdfast_dataplane::offload::Coalescer;
use holdfast_dataplane::rate::division::RateSamples;
use holdfast_dataplane::table::sharing::ThreadNeeds;
use holdfast_dataplane::uplink::ShardSettings;
use holdfast_dataplane::{DropReason, ForwardingTable, ShardCounters};
use tokio::sync::mpsc;

use super::batch::{ReceiveBatch, SendBatch};
use super::event_limiter::PerSecondLimiter;
use super::icmp_source::AcceptedSources;
use super::idle_watch::{LONGEST_SLEEP, Sleeper, WatcherClock};
use super::inbound::InboundMessage;
use super::inter_node::InterNodeTransport;
use super::inter_node::bundle::PacketBundle;
use super::inter_node::sockets::Sockets;
use super::mailbox::{Mailbox, MailboxSender};
use super::packet_capture::PacketCapture;
use super::path_mtu_query::PathMtuQuery;
use super::poller::Poller;
use super::process::stall::{LONGEST_WAIT, StallDetector};
use super::process::thread_progress::ProgressReporter;
use super::shared_table::TableReader;
use super::socket::ShardSocket;
use super::trunk::SharedTrunkState;
use super::tun::{TunQueue, UringWriter};
use super::vrf::TapQueue;
use super::xdp::RingBufferReader;
use super::{MAX_DATAGRAM, clock};
use anchored_sessions::InterNodeIo;
use ethernet::TrunkIoState;
use icmp_errors::IcmpErrorGenerator;
use line_probes::LineProbingState;
use shaping::Shapers;
use socket_pause::L2tpSocketPause;
use stall_recovery::BacklogFilter;
use trace_capture::PacketTracer;

mod anchored_sessions;
mod cross_shard;
mod echo_replies;
mod egress;
mod ethernet;
mod filtering;
mod from_core;
mod icmp_errors;
mod ingress;
mod line_probes;
mod mac_announcements;
mod mppe_encryption;
#[cfg(test)]
mod offload_tests;
mod path_mtu_retry;
mod shaping;
mod socket_pause;
pub(crate) mod stall_recovery;
mod table_updates;
mod trace_capture;
mod tunnel_switching;
#[cfg(test)]
mod update_order_tests;
mod vrfs;

/// The settings, descriptors and channels that a packet thread starts with.
pub(crate) struct PacketThreadResources {
    pub(crate) settings: ShardSettings,
    pub(crate) sockets: Vec<ShardSocket>,
    pub(crate) tun: Option<Arc<TunQueue>>,
    /// Delivers the ring buffer through which the XDP program passes packets for shaping, if one is ever
    /// created.
    pub(crate) ring_receiver: crossbeam_channel::Receiver<RingBufferReader>,
    /// Delivers a queue of the VRFs' TAP interface whenever that interface is created.
    pub(crate) vrf_queue_receiver: crossbeam_channel::Receiver<TapQueue>,
    /// Whether packets may have queued up in the sockets and the TUN device while no daemon was running.
    pub(crate) has_backlog: bool,
    pub(crate) mailbox: Mailbox,
    /// Mailboxes of all shards, including this one.
    pub(crate) shards: Vec<MailboxSender>,
    /// Channels to all control threads.
    pub(crate) inbound: Vec<mpsc::Sender<InboundMessage>>,
    /// Inter-node forwarding in a cluster, and this thread's sockets for it. Both are moved into the worker.
    pub(crate) transport: Option<(Arc<dyn InterNodeTransport>, Sockets)>,
    pub(crate) counters: Arc<ShardCounters>,
    pub(crate) stop: Arc<AtomicBool>,
    /// Milliseconds since boot until which user data may be forwarded.
    pub(crate) forward_until_ms: Arc<AtomicU64>,
    /// Milliseconds since boot until which this node's table is current enough to report an address as
    /// unassigned.
    pub(crate) synced_until_ms: Arc<AtomicU64>,
    /// The local source addresses that the kernel accepts from the TUN device.
    pub(crate) accepted: AcceptedSources,
    /// The trunks (local interfaces) of Ethernet pseudowires, and the ownership lease without which this node
    /// must not use them.
    pub(crate) trunks: Arc<SharedTrunkState>,
    /// Selects the packets to copy for an operator's packet trace.
    pub(crate) capture: Arc<PacketCapture>,
    pub(crate) own_loss: Arc<crate::host_state::OwnLoss>,
    pub(crate) pool_probes: Arc<crate::pool_probe::PoolProbes>,
    pub(crate) mirror: Arc<crate::mirror::MirrorQueue>,
    /// Takes the samples that reveal busy sessions. `None` on a standalone node.
    pub(crate) rate_samples: Option<Arc<RateSamples>>,
    /// Reports progress to the thread watchdog on each wakeup.
    pub(crate) progress: ProgressReporter,
    /// Set if the thread may sleep for longer than [`LONGEST_WAIT`].
    pub(crate) sleeper: Option<Arc<Sleeper>>,
    pub(crate) watch: Arc<WatcherClock>,
    pub(crate) table: TableReader,
}

impl PacketThreadResources {
    /// Runs the event loop until `stop` is set.
    pub(crate) fn run(self) {
        let mut poller = Poller::default();
        let wake = poller.add(&*self.mailbox.wake);
        let sockets = self.sockets.iter().map(|socket| poller.add(socket)).collect();
        let tun = self.tun.as_ref().map(|tun| poller.add(tun));
        let members = self.transport.as_ref().map(|(_, sockets)| poller.add(&sockets.receiving));
        let (ring, vrfs) = (poller.reserve(), poller.reserve());
        let mut worker = Worker::new(self);
        let mut receive = ReceiveBatch::new();
        let mut ready = PollSet { trunks: poller.len(), poller, wake, sockets, members, tun, ring, vrfs };
        if worker.shard.has_backlog {
            worker.clear_backlog(&mut receive, BacklogFilter::Nothing);
        }
        while !worker.shard.stop.load(Ordering::Acquire) {
            worker.run_iteration(&mut ready, &mut receive);
        }
        worker.drain_outgoing();
    }
}

/// The descriptors and their indexes in the poller.
struct PollSet {
    poller: Poller,
    wake: usize,
    sockets: Vec<usize>,
    members: Option<usize>,
    tun: Option<usize>,
    ring: usize,
    vrfs: usize,
    /// Index of the first trunk. The trunks come last, because they change.
    trunks: usize,
}

struct Worker {
    shard: PacketThreadResources,
    table: ForwardingTable,
    /// What this thread has set up for the sessions in its table.
    prepared: ThreadNeeds,
    send: SendBatch,
    /// Collects the packets of the current batch that will be written to the TUN device.
    coalescer: Coalescer,
    /// Writes many packets to the TUN device in one system call, if the kernel allows it.
    ring: Option<UringWriter>,
    /// Datagrams of the current GRO message that belong to other shards, indexed by shard.
    redirected: Vec<Vec<u8>>,
    /// Whether `redirected` may have any, which saves a scan of all shards.
    has_redirected: bool,
    /// Delivers the packets that the fast path redirects to the shaping queues.
    fast_ring: Option<RingBufferReader>,
    vrf_queue: Option<TapQueue>,
    /// Packets from this iteration that another shard must handle, because it has their session's sequence
    /// numbers or MPPE keys. Indexed by shard.
    bundles: Vec<PacketBundle>,
    has_bundles: bool,
    /// Inter-node forwarding state. `None` on a standalone node.
    inter_node: Option<InterNodeIo>,
    /// The end of the ownership lease (the leader's short permission to act as the owner of tunnels), as read
    /// before the latest table updates were applied. Trunks and MPPE keys may be used only until then.
    lease: Duration,
    ethernet: TrunkIoState,
    probing: LineProbingState,
    /// Set while the send batch has MPPE packets: the time by which they must leave.
    encrypted_until: Option<Duration>,
    /// Holds the packet that is being fragmented.
    scratch: Vec<u8>,
    /// Start of the current iteration, as time since boot.
    now: Duration,
    /// Whether user data may be forwarded. Checked before each batch.
    forwards: bool,
    errors: IcmpErrorGenerator,
    filter_answers: PerSecondLimiter,
    lcp_echoes: PerSecondLimiter,
    early_frames: PerSecondLimiter,
    early_messages: PerSecondLimiter,
    /// Rate limit for log lines about datagrams that should have been encrypted.
    clear_text: PerSecondLimiter,
    tracer: PacketTracer,
    socket_pause: L2tpSocketPause,
    stall: StallDetector,
    /// Set while the backlog of a stall is cleared.
    backlog: Option<BacklogFilter>,
    shapers: Shapers,
    paths: PathMtuQuery,
    /// Set while a packet that its session has already been billed for is sent again.
    is_retrying: bool,
    /// Whether the thread has just slept. The first packet may then be the only one, so it is forwarded
    /// before the thread reads more.
    slept: bool,
}

/// A poll that takes longer than this has slept. A poll that returns immediately takes a tenth of this time.
const SLEEP_THRESHOLD: Duration = Duration::from_micros(5);

impl Worker {
    /// Counts dropped packets for the shard, and for the session at this index.
    fn count_drops_of(&self, session: u32, reason: DropReason, packets: u32) {
        self.shard.counters.count_drops(reason, packets.into());
        let shared = &self.table.session(session).shared;
        shared.count_drops(self.shard.settings.shard, reason, packets);
    }

    fn new(mut shard: PacketThreadResources) -> Self {
        let listen: Vec<SocketAddr> = shard.sockets.iter().map(|socket| socket.address).collect();
        let table = ForwardingTable::new(&listen);
        let now = clock::since_boot();
        let offload = shard.tun.as_deref().map(TunQueue::offload).unwrap_or_default();
        let send = SendBatch::new(&shard.sockets);
        let ring = offload.header.then(UringWriter::open);
        let fallbacks =
            usize::from(offload.lacks) + send.sockets_without_gso() + usize::from(matches!(ring, Some(None)));
        shard.counters.count_fallbacks(fallbacks as u64);
        Self {
            table,
            prepared: ThreadNeeds::default(),
            send,
            coalescer: Coalescer::new(offload.tcp, offload.udp),
            ring: ring.flatten(),
            redirected: vec![Vec::new(); shard.settings.shards],
            has_redirected: false,
            has_bundles: false,
            fast_ring: None,
            vrf_queue: None,
            bundles: (0..shard.settings.shards).map(|_| PacketBundle::default()).collect(),
            inter_node: shard.transport.take().map(|transport| InterNodeIo::new(transport, &shard.settings)),
            lease: Duration::ZERO,
            ethernet: TrunkIoState::default(),
            probing: LineProbingState::new(now, &shard.settings),
            encrypted_until: None,
            scratch: vec![0; MAX_DATAGRAM],
            now,
            forwards: false,
            errors: IcmpErrorGenerator::new(shard.accepted, shard.settings.own_address),
            filter_answers: PerSecondLimiter::default(),
            lcp_echoes: PerSecondLimiter::default(),
            early_frames: PerSecondLimiter::default(),
            early_messages: PerSecondLimiter::default(),
            clear_text: PerSecondLimiter::default(),
            tracer: PacketTracer::new(Arc::clone(&shard.capture)),
            socket_pause: L2tpSocketPause::new(shard.settings.shards, shard.inbound.len()),
            stall: StallDetector::new(now),
            backlog: None,
            shapers: Shapers::default(),
            paths: PathMtuQuery::default(),
            is_retrying: false,
            slept: false,
            shard,
        }
    }

    fn run_iteration(&mut self, ready: &mut PollSet, receive: &mut ReceiveBatch) {
        self.sync_trunks(&mut ready.poller, ready.trunks);
        self.wait(ready, receive);
        self.apply_table_updates();
        self.send_outgoing();
        // Handle datagrams from other shards first, because most are older than those in the sockets. They
        // reach the wrong shard when GRO coalesces one LAC's datagrams for several tunnels.
        if !self.shard.mailbox.handed_over.is_empty() {
            self.check_for_stall(receive);
            self.receive_cross_shard();
        }
        for (socket, index) in ready.sockets.iter().enumerate() {
            if ready.poller.is_ready(*index) {
                self.check_for_stall(receive);
                self.receive(socket, receive);
            }
        }
        if !self.shard.mailbox.passed.is_empty() {
            self.check_for_stall(receive);
            self.receive_forwarded();
        }
        if ready.members.is_some_and(|index| ready.poller.is_ready(index)) {
            self.check_for_stall(receive);
            self.receive_from_members(receive);
        }
        if let Some(index) = ready.tun {
            if ready.poller.is_broken(index) {
                tracing::error!(
                    shard = self.shard.settings.shard,
                    "the TUN device was removed; this packet thread cannot forward packets to or from the \
                     core"
                );
                ready.poller.disable(index);
            } else if ready.poller.is_ready(index) {
                self.check_for_stall(receive);
                self.read_tun();
            }
        }
        self.serve_ring(ready, receive);
        self.serve_vrfs(ready, receive);
        self.read_trunks(|trunk| ready.poller.is_ready(ready.trunks + trunk));
        self.announce();
        self.send_shaped();
        self.flush();
        self.send_probes();
        self.retry_oversized_datagrams();
    }

    /// Reads the fast path's ring, once there is one.
    fn serve_ring(&mut self, ready: &mut PollSet, receive: &mut ReceiveBatch) {
        if let Some(ring) = &self.fast_ring {
            ring.send_heartbeat(self.now);
            if ready.poller.is_ready(ready.ring) {
                self.check_for_stall(receive);
                self.read_ring();
            }
        } else if let Ok(ring) = self.shard.ring_receiver.try_recv() {
            ready.poller.set(ready.ring, &ring);
            self.fast_ring = Some(ring);
            self.read_ring();
        }
    }

    /// Waits for a ready descriptor or a timer, and starts the iteration.
    fn wait(&mut self, ready: &mut PollSet, receive: &mut ReceiveBatch) {
        let now = self.check_for_stall(receive);
        let mailbox = &self.shard.mailbox;
        let idle = mailbox.outgoing.is_empty() && mailbox.handed_over.is_empty() && mailbox.passed.is_empty();
        let timeout = if idle {
            let timers = self.ethernet.announcements.wait(now).min(self.probing.wait(now));
            let ring = self.fast_ring.as_ref().map_or(Duration::MAX, |ring| ring.wait(now));
            self.shapers.wait(now).min(timers).min(ring)
        } else {
            Duration::ZERO
        };
        let timeout = timeout.min(self.socket_pause.prepare_wait(&mut ready.poller, &ready.sockets));
        self.sleep(&mut ready.poller, now, timeout.min(LONGEST_SLEEP));
        if ready.poller.is_ready(ready.wake) {
            self.shard.mailbox.wake.clear();
            self.answer_audit();
        }
        self.now = self.check_for_stall(receive);
        self.slept = self.now.saturating_sub(now) > SLEEP_THRESHOLD;
        self.shard.progress.beat(self.now);
    }

    fn sleep(&mut self, poller: &mut Poller, now: Duration, timeout: Duration) {
        if self.shard.watch.has_become_late(now) {
            self.shard.shards.iter().for_each(|shard| shard.wake.notify());
        }
        let sleeper = self.shard.sleeper.as_ref().filter(|it| {
            timeout > LONGEST_WAIT && self.shard.watch.is_on_time() && it.begin(poller, now + timeout)
        });
        let short = timeout.min(LONGEST_WAIT);
        let timeout = if sleeper.is_some() { timeout } else { short };
        let mut poll = || poller.wait(timeout).expect("poll(2) accepts all open descriptors");
        match self.fast_ring.as_ref().filter(|_| !timeout.is_zero()) {
            Some(ring) => ring.sleep_in(poll),
            None => poll(),
        }
        self.stall.begin_wait(sleeper.map_or(now, |sleeper| sleeper.end().max(now)), short);
    }
}
