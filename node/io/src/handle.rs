//! The handle through which the rest of the node starts the packet threads and sends them updates and messages.

use std::io;
use std::net::{Ipv4Addr, SocketAddr};
use std::sync::atomic::{AtomicBool, AtomicU64, AtomicUsize, Ordering};
use std::sync::{Arc, OnceLock};
use std::thread::JoinHandle;
use std::time::Duration;

use crossbeam_channel::TrySendError;
use holdfast_dataplane::counters::lines_per_session;
use holdfast_dataplane::rate::division::RateSamples;
use holdfast_dataplane::uplink::ShardSettings;
use holdfast_dataplane::{ShardCounters, ShardTotals, SharedSessionState, TableUpdate};
use holdfast_protocol::{SessionId, TunnelId};
use parking_lot::Mutex;
use tokio::sync::{mpsc, watch};

use super::clock;
use super::host_state::OwnLoss;
use super::idle_watch::{self, Sleeper, THREADS_AWAKE, WatcherClock};
use super::inbound::InboundMessage;
use super::inter_node::{self, InterNodeTransport, TlsPacketSink};
use super::mailbox::{self, Mailbox, MailboxSender, OutgoingMessage};
use super::mirror::MirrorQueue;
use super::packet_capture::PacketCapture;
use super::packet_loop::PacketThreadResources;
use super::pool_probe::PoolProbes;
use super::process::thread_progress::{ProgressProxy, ThreadProgressRegistry};
use super::shared_table::SharedTable;
use super::socket::SocketGroup;
use super::tasks::Task;
use super::trunk::{SharedTrunkState, Trunk};
use super::tun::Tun;
use super::vrf::TapQueue;
use super::xdp::{FastPath, FastPathConfig, FastPathError, RingBufferReader, UsableTrunk, XdpRestartState};

pub mod audit;

/// The addressing for the outgoing PPP frames of one session. It is independent of the forwarding table, so
/// that the last frame of a removed session can still be sent.
#[derive(Clone, Debug)]
pub struct PppFrameAddressing {
    /// The local tunnel ID, which determines the sending shard.
    pub tunnel: TunnelId,
    /// The local session ID.
    pub session: SessionId,
    /// The address and port we send from, as in [`holdfast_dataplane::TunnelEntry::local`].
    pub local: Option<SocketAddr>,
    /// The LAC's address and port.
    pub peer: SocketAddr,
    /// The L2TP version and the LAC's IDs for the session.
    pub encapsulation: holdfast_dataplane::Encapsulation,
    /// Whether the LAC required sequence numbers (AVP 39).
    pub sequencing: bool,
    /// The shared state from the session's forwarding entry.
    pub shared: Arc<SharedSessionState>,
}

/// A packet thread that makes no progress for this long is considered hung, and the node's routes are
/// withdrawn. Progress is reported every 50 ms; the factor of ten allows for a host that is short of CPU.
const PACKET_THREAD_HANG_TIMEOUT: Duration = Duration::from_millis(500);

/// The reason why a message could not be queued.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum SendError {
    /// The shard has [`mailbox::OUTGOING_CAPACITY`] messages waiting; this one is dropped and counted.
    #[error("the packet thread's send queue is full")]
    Full,
    /// The packet threads have ended.
    #[error("the packet threads have stopped")]
    Ended,
}

/// The channels and counters of one shard.
struct ShardHandle {
    remote: MailboxSender,
    ring: crossbeam_channel::Sender<RingBufferReader>,
    vrf_queue: crossbeam_channel::Sender<TapQueue>,
    counters: Arc<ShardCounters>,
}

struct SharedDataplaneState {
    links: Vec<ShardHandle>,
    table: Arc<SharedTable>,
    /// See [`Dataplane::sending_shard`].
    sending_shards: AtomicUsize,
    stop: Arc<AtomicBool>,
    forward_until_ms: Arc<AtomicU64>,
    synced_until_ms: Arc<AtomicU64>,
    refused: AtomicU64,
    capture: Arc<PacketCapture>,
    pool_probes: Arc<PoolProbes>,
    mirror: Arc<MirrorQueue>,
    own_loss: Arc<OwnLoss>,
    rate_samples: Option<Arc<RateSamples>>,
    trunks: Arc<SharedTrunkState>,
    addresses: Vec<SocketAddr>,
    fast: OnceLock<Result<FastPath, FastPathError>>,
    threads: Mutex<Vec<JoinHandle<()>>>,
    panicked: watch::Sender<Option<usize>>,
}

/// A guard that reports a panic of the thread that holds it.
struct PanicNotifier {
    shard: usize,
    died: watch::Sender<Option<usize>>,
}

impl Drop for PanicNotifier {
    fn drop(&mut self) {
        if std::thread::panicking() {
            self.died.send_replace(Some(self.shard));
        }
    }
}

/// A handle on the packet threads; clones share them.
#[derive(Clone)]
pub struct Dataplane {
    inner: Arc<SharedDataplaneState>,
}

impl std::fmt::Debug for Dataplane {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Dataplane").field("addresses", &self.inner.addresses).finish_non_exhaustive()
    }
}

impl Dataplane {
    /// Starts one packet thread per shard. Without `tun`, no user data is forwarded, and the threads answer
    /// subscribers' pings to `own_address`. `inbound` has one sender per control thread
    /// ([`super::inbound::channels`]). `transport` provides inter-node forwarding in a cluster. The threads
    /// report their progress to `progress`.
    ///
    /// All shards are built before the first thread starts, because each needs the channels of all others.
    ///
    /// # Errors
    /// An eventfd, a socket on the cluster port or a thread could not be created.
    ///
    /// # Panics
    /// If `sockets` and `tun` are not for the same number of shards, or `inbound` is empty.
    pub fn start(
        own_address: Ipv4Addr,
        sockets: SocketGroup,
        tun: Option<Tun>,
        inbound: Vec<mpsc::Sender<InboundMessage>>,
        transport: Option<Arc<dyn InterNodeTransport>>,
        progress: &ThreadProgressRegistry,
    ) -> io::Result<Self> {
        let shards = sockets.shards();
        assert!(!inbound.is_empty(), "a node has a control thread");
        let addresses = sockets.addresses().to_vec();
        let (has_tun, has_backlog) = (tun.is_some(), sockets.is_adopted);
        let accepted = tun.as_ref().map(Tun::accepted).unwrap_or_default();
        let mut queues: Vec<_> =
            tun.map(Tun::into_queues).unwrap_or_default().into_iter().map(Arc::new).map(Some).collect();
        let pool_probes =
            Arc::new(PoolProbes::new(queues.iter().flatten().next().map(Arc::downgrade).unwrap_or_default()));
        assert!(!has_tun || queues.len() == shards, "one TUN queue per shard");
        queues.resize_with(shards, || None);
        let stop = Arc::new(AtomicBool::new(false));
        let forward_until_ms = Arc::new(AtomicU64::new(u64::MAX));
        let synced_until_ms = Arc::new(AtomicU64::new(0));
        let (capture, trunks) = (Arc::<PacketCapture>::default(), Arc::<SharedTrunkState>::default());
        let mirror = Arc::<MirrorQueue>::default();
        let rate_samples = transport.is_some().then(Arc::<RateSamples>::default);
        let mailboxes: Vec<(Mailbox, MailboxSender)> =
            (0..shards).map(|_| mailbox::open()).collect::<io::Result<_>>()?;
        let remotes: Vec<MailboxSender> = mailboxes.iter().map(|(_, remote)| remote.clone()).collect();
        let table = SharedTable::new(&addresses, remotes.iter().map(|remote| remote.wake.clone()));
        let (watch, own_loss) = (Arc::<WatcherClock>::default(), Arc::<OwnLoss>::default());
        let cluster =
            transport.as_ref().map(|transport| inter_node::sockets::open(transport.socket(), shards));
        let mut cluster = cluster.transpose()?.unwrap_or_default().into_iter();
        let (mut links, mut ready) = (Vec::new(), Vec::new());
        let given = mailboxes.into_iter().zip(sockets.into_shards()).zip(queues);
        for (index, (((mailbox, remote), sockets), tun)) in given.enumerate() {
            let counters = Arc::new(ShardCounters::default());
            let (ring, ring_receiver) = crossbeam_channel::bounded(1);
            let (vrf_queue, vrf_queue_receiver) = crossbeam_channel::bounded(1);
            links.push(ShardHandle { vrf_queue, remote, ring, counters: Arc::clone(&counters) });
            let progress =
                progress.sign_on(&thread_name(index), PACKET_THREAD_HANG_TIMEOUT, clock::since_boot());
            ready.push(PacketThreadResources {
                settings: ShardSettings { shard: index, shards, own_address, has_tun },
                sockets,
                tun,
                ring_receiver,
                vrf_queue_receiver,
                has_backlog,
                mailbox,
                shards: remotes.clone(),
                inbound: inbound.clone(),
                transport: transport.clone().zip(cluster.next()),
                counters,
                stop: Arc::clone(&stop),
                forward_until_ms: Arc::clone(&forward_until_ms),
                synced_until_ms: Arc::clone(&synced_until_ms),
                accepted,
                capture: Arc::clone(&capture),
                pool_probes: Arc::clone(&pool_probes),
                mirror: Arc::clone(&mirror),
                own_loss: Arc::clone(&own_loss),
                rate_samples: rate_samples.clone(),
                trunks: Arc::clone(&trunks),
                table: table.reader(index),
                watch: watch.clone(),
                sleeper: (index >= THREADS_AWAKE).then(|| {
                    Arc::new(Sleeper::new(ProgressProxy::of(&progress), remotes[index].wake.clone()))
                }),
                progress,
            });
        }
        let inner = SharedDataplaneState {
            links,
            sending_shards: inbound.len().min(shards).into(),
            table,
            stop,
            forward_until_ms,
            synced_until_ms,
            refused: AtomicU64::new(0),
            capture,
            pool_probes,
            mirror,
            own_loss,
            rate_samples,
            trunks,
            addresses,
            fast: OnceLock::new(),
            threads: Mutex::default(),
            panicked: watch::Sender::default(),
        };
        // If a thread cannot be spawned, dropping `inner` stops those already running.
        inner.spawn_idle_watch(watch, ready.iter().filter_map(|shard| shard.sleeper.clone()).collect())?;
        ready.into_iter().try_for_each(|shard| inner.spawn(shard))?;
        Ok(Self { inner: Arc::new(inner) })
    }

    pub fn own_loss(&self) -> Arc<OwnLoss> {
        self.inner.own_loss.clone()
    }

    pub fn mirror(&self) -> &Arc<MirrorQueue> {
        &self.inner.mirror
    }

    pub fn pool_probes(&self) -> &PoolProbes {
        &self.inner.pool_probes
    }

    /// Starts the fast path. If that fails, the packet threads forward everything. Must be called before the
    /// first [`Self::update`].
    pub fn start_fast_path(&self, config: FastPathConfig<'_>, succession: XdpRestartState) {
        let inner = &self.inner;
        let (until, tap) = (inner.forward_until_ms.clone(), inner.capture.clone());
        let started = FastPath::start(config, until, tap, succession);
        match &started {
            Err(why) if config.interfaces.is_empty() => {
                tracing::info!("fast path: off: {why}")
            }
            Err(why) => tracing::warn!("fast path: off: {why}"),
            Ok(fast) => {
                let (threads, wakes): (_, Vec<_>) =
                    inner.links.iter().map(|link| (link.ring.clone(), link.remote.wake.clone())).unzip();
                fast.read_copies(Arc::downgrade(&inner.mirror));
                fast.open_rings(threads, move || wakes.iter().for_each(|wake| wake.notify()));
            }
        }
        let _ = inner.fast.set(started);
    }

    /// Returns the fast path or the reason why it failed to start, or `None` if it was never requested.
    pub fn fast_path(&self) -> Option<&Result<FastPath, FastPathError>> {
        self.inner.fast.get()
    }

    /// Returns the fast path if it has started.
    pub fn fast(&self) -> Option<&FastPath> {
        self.fast_path()?.as_ref().ok()
    }

    /// Returns the packet threads' samples of rate-limited traffic, or `None` on a standalone node.
    pub fn rate_samples(&self) -> Option<&RateSamples> {
        self.inner.rate_samples.as_deref()
    }

    /// Returns the tap that copies subscriber packets for an operator's trace.
    pub fn tap(&self) -> &PacketCapture {
        &self.inner.capture
    }

    /// Returns the state of the trunks: the local interfaces that Ethernet pseudowires attach to.
    pub fn trunks(&self) -> &SharedTrunkState {
        &self.inner.trunks
    }

    /// Sets the trunks that the fast path and the slow path use.
    pub fn set_trunks(&self, usable: Vec<Trunk>) {
        if let Some(fast) = self.fast() {
            let faultless = usable.iter().filter(|trunk| trunk.refused.is_empty());
            let trunk = |trunk: &Trunk| UsableTrunk {
                interface: trunk.sockets.interface,
                is_whole: trunk.sockets.is_whole,
            };
            fast.note_trunks(faultless.map(trunk).collect());
        }
        self.inner.trunks.set(usable);
        (0..self.shards()).for_each(|shard| self.wake(shard));
    }

    /// Gives each packet thread its queue of the VRFs' TAP interface.
    pub(crate) fn set_vrf_queues(&self, queues: Vec<TapQueue>) {
        for (link, queue) in self.inner.links.iter().zip(queues) {
            // This fails only if the thread has stopped.
            let _ = link.vrf_queue.send(queue);
            link.remote.wake.notify();
        }
    }

    /// How many shards there are.
    pub fn shards(&self) -> usize {
        self.inner.links.len()
    }

    /// Returns a channel that reports the shard whose packet thread has panicked, if any. That shard's
    /// tunnels no longer work.
    pub fn deaths(&self) -> watch::Receiver<Option<usize>> {
        self.inner.panicked.subscribe()
    }

    /// Returns the L2TP listen addresses, with the ports actually bound.
    pub fn addresses(&self) -> &[SocketAddr] {
        &self.inner.addresses
    }

    /// Returns the forwarding table that the packet threads share.
    pub fn table(&self) -> &Arc<SharedTable> {
        &self.inner.table
    }

    /// Changes the forwarding table for every datagram that arrives later. During a [batch](SharedTable::batch), a
    /// change can wait until the batch ends or a message is sent. Only one thread at a time may update sessions.
    ///
    /// # Errors
    /// [`SendError::Ended`].
    ///
    /// # Panics
    /// If the counters of a session are for too few shards.
    pub fn update(&self, update: TableUpdate) -> Result<(), SendError> {
        if let TableUpdate::Session(entry) = &update {
            self.check_counters(&entry.shared);
            if entry.sequencing || entry.mppe.is_some() {
                self.inner.sending_shards.store(self.shards(), Ordering::Release);
            }
        }
        if let TableUpdate::Attach(_, false) = update {
            self.inner.trunks.note_detach();
        }
        self.inner.table.write_settings(&update);
        if let Some(fast) = self.fast() {
            fast.update(update.clone());
        }
        self.inner.table.follow(update);
        if self.inner.stop.load(Ordering::Acquire) { Err(SendError::Ended) } else { Ok(()) }
    }

    fn check_counters(&self, session: &SharedSessionState) {
        assert!(
            session.shards() >= lines_per_session(self.shards()),
            "a single line of counters has a single writer"
        );
    }

    /// Sends a control message from `local` (see [`holdfast_dataplane::TunnelEntry::local`]) to `peer` through
    /// `shard`.
    ///
    /// # Errors
    /// The message could not be queued, and is dropped.
    pub fn send_control(
        &self,
        shard: usize,
        local: Option<SocketAddr>,
        peer: SocketAddr,
        datagram: Vec<u8>,
    ) -> Result<(), SendError> {
        let queued = self.queue_control(shard, None, local, peer, datagram);
        self.wake(shard);
        queued
    }

    /// Like [`Self::send_control`], but the caller must call [`Self::wake`] after queueing its messages. The
    /// message gets the IPsec protection of its `tunnel`.
    ///
    /// # Errors
    /// The message could not be queued, and is dropped.
    pub fn queue_control(
        &self,
        shard: usize,
        tunnel: Option<TunnelId>,
        local: Option<SocketAddr>,
        peer: SocketAddr,
        datagram: Vec<u8>,
    ) -> Result<(), SendError> {
        self.queue(shard, OutgoingMessage::Control { tunnel, local, peer, datagram })
    }

    /// Queues a PPP frame, which its shard sends after [`Self::wake`], with a sequence number if the session
    /// is sequenced. A frame that is still queued at `fresh_until` (see [`super::clock::since_boot`]) is
    /// dropped and counted as `stale`.
    ///
    /// # Errors
    /// The frame could not be queued, and is dropped.
    ///
    /// # Panics
    /// If the counters of the session are for too few shards.
    pub fn queue_ppp(
        &self,
        route: PppFrameAddressing,
        frame: Vec<u8>,
        fresh_until: Option<Duration>,
    ) -> Result<(), SendError> {
        self.queue_ppp_on(route.tunnel.shard(self.shards()), route, frame, fresh_until)
    }

    /// The shard that should send a tunnel's control messages and PPP frames, which must stay in order. Each control
    /// thread uses one shard, so that a batch wakes one thread. Once the node has had an anchored session, this is the
    /// tunnel's own shard, which alone may send for such a session.
    pub fn sending_shard(&self, tunnel: TunnelId) -> usize {
        tunnel.shard(self.inner.sending_shards.load(Ordering::Acquire))
    }

    /// Like [`Self::queue_ppp`], through the [sending shard](Self::sending_shard).
    ///
    /// # Errors
    /// The frame could not be queued, and is dropped.
    pub fn queue_ppp_on(
        &self,
        shard: usize,
        route: PppFrameAddressing,
        frame: Vec<u8>,
        fresh_until: Option<Duration>,
    ) -> Result<(), SendError> {
        self.check_counters(&route.shared);
        self.queue(shard, OutgoingMessage::Ppp { route, frame, fresh_until })
    }

    /// Wakes a shard so that it sends its queued messages.
    pub fn wake(&self, shard: usize) {
        if let Some(link) = self.inner.links.get(shard) {
            link.remote.wake.notify();
        }
    }

    /// Sets the forwarding deadline (time since boot). After it, user data and echoes are dropped and counted
    /// as `isolated`. The deadline can be changed at any time, and initially there is none.
    pub fn set_forward_until(&self, until: Duration) {
        let until = u64::try_from(until.as_millis()).unwrap_or(u64::MAX);
        let before = self.inner.forward_until_ms.swap(until, Ordering::Relaxed);
        // Tell the XDP program at once if the deadline moves closer or forwarding resumes. A mere extension
        // can wait for the next periodic renewal.
        let is_urgent = until < before || before == 0 && until > 0;
        if let Some(fast) = self.fast().filter(|_| is_urgent) {
            fast.renew();
        }
    }

    /// Returns whether there is no forwarding deadline, as on a standalone node.
    pub fn forwards_for_ever(&self) -> bool {
        self.inner.forward_until_ms.load(Ordering::Relaxed) == u64::MAX
    }

    /// Whether the packet threads may forward user data now.
    pub fn is_forwarding(&self) -> bool {
        clock::since_boot().as_millis() < self.inner.forward_until_ms.load(Ordering::Relaxed).into()
    }

    /// Sets until when (time since boot) the forwarding table is known to be in sync with the cluster. Only
    /// until then do packets to unassigned addresses get an ICMP Unreachable. Initially none do.
    pub fn set_knows_until(&self, until: Duration) {
        let until = u64::try_from(until.as_millis()).unwrap_or(u64::MAX);
        self.inner.synced_until_ms.store(until, Ordering::Relaxed);
    }

    /// Returns the handle that delivers packets from other nodes to the shards.
    pub fn entrance(&self) -> TlsPacketSink {
        TlsPacketSink::new(self.inner.links.iter().map(|link| link.remote.clone()))
    }

    /// Returns the counter totals of each shard.
    pub fn totals(&self) -> Vec<ShardTotals> {
        self.inner.links.iter().map(|link| link.counters.totals()).collect()
    }

    /// How many messages were refused because a shard had too many waiting.
    pub fn refused(&self) -> u64 {
        self.inner.refused.load(Ordering::Relaxed)
    }

    /// Stops the packet threads and waits for them. Queued messages are sent first, and then the sockets and
    /// the TUN device are closed.
    ///
    /// Dropping the last handle has the same effect.
    pub fn shutdown(&self) {
        self.inner.shutdown();
    }

    fn queue(&self, shard: usize, message: OutgoingMessage) -> Result<(), SendError> {
        let link = self.inner.links.get(shard).ok_or(SendError::Ended)?;
        // The peer may answer at once, and every thread must then know the session.
        self.inner.table.publish();
        link.remote.outgoing.try_send(Box::new(message)).map_err(|refused| match refused {
            TrySendError::Full(_) => {
                self.inner.refused.fetch_add(1, Ordering::Relaxed);
                SendError::Full
            }
            TrySendError::Disconnected(_) => SendError::Ended,
        })
    }
}

impl SharedDataplaneState {
    fn spawn_idle_watch(&self, watch: Arc<WatcherClock>, sleepers: Vec<Arc<Sleeper>>) -> io::Result<()> {
        if !sleepers.is_empty() {
            let stop = self.stop.clone();
            Task::essential("idle-watch").spawn_thread(move || idle_watch::run(&watch, &sleepers, &stop))?;
        }
        Ok(())
    }

    fn spawn(&self, shard: PacketThreadResources) -> io::Result<()> {
        let last_words = PanicNotifier { shard: shard.settings.shard, died: self.panicked.clone() };
        let thread =
            std::thread::Builder::new().name(thread_name(shard.settings.shard)).spawn(move || {
                let _last_words = last_words;
                shard.run();
            })?;
        self.threads.lock().push(thread);
        Ok(())
    }

    fn shutdown(&self) {
        self.stop.store(true, Ordering::Release);
        for link in &self.links {
            link.remote.wake.notify();
        }
        let threads = std::mem::take(&mut *self.threads.lock());
        for thread in threads {
            if thread.join().is_err() {
                tracing::error!("a packet thread panicked");
            }
        }
    }
}

/// Returns the name of a shard's packet thread.
fn thread_name(shard: usize) -> String {
    format!("packets-{shard}")
}

impl Drop for SharedDataplaneState {
    fn drop(&mut self) {
        self.shutdown();
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn thread_panic_is_reported_but_a_normal_exit_is_not() {
        let died = watch::Sender::default();
        let panics = died.subscribe();
        let words = |shard| PanicNotifier { shard, died: died.clone() };
        drop(words(0));
        assert_eq!(*panics.borrow(), None);
        let last_words = words(1);
        let ended = std::thread::spawn(move || {
            let _last_words = last_words;
            std::panic::resume_unwind(Box::new(()));
        });
        assert!(ended.join().is_err());
        assert_eq!(*panics.borrow(), Some(1));
    }
}
