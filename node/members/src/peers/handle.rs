//! The handle through which the rest of the node sends to other members without blocking, and sees which members are
//! connected.

use std::collections::BTreeMap;
use std::io;
use std::net::{IpAddr, SocketAddr, UdpSocket};
use std::os::fd::{AsFd, BorrowedFd};
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, OnceLock};
use std::thread::JoinHandle;
use std::time::Instant;

use arc_swap::{ArcSwap, ArcSwapOption};
use holdfast_cluster::NodeId;
use holdfast_cluster::replica::Lineage;
use holdfast_config::{ClusterConfig, MemberAddress, MemberConfig};
use holdfast_io::inter_node::{self, Destination, wire};
use holdfast_telemetry::metrics::{Counter, Limit, Metrics};
use parking_lot::Mutex;
use rustls::pki_types::UnixTime;
use tokio::sync::mpsc::{UnboundedSender, unbounded_channel};
use tokio::sync::{Notify, oneshot};

use super::accept::InboundConnection;
use super::datagram::{Encryptor, InboundKeys};
use super::frame::{self, EncodedFrame};
use super::limits::{
    ANCHORED_QUEUE_BYTES_MAX, DUPLICATE_WARNING_LIFETIME, HANDSHAKES_MAX, HEARTBEAT_QUEUE_MAX,
    KEEPALIVE_INTERVAL, LONG_OCTETS_MAX, QUEUE_OCTETS_MAX,
};
use super::refusal::{ConnectionRefusal, RefusalLog};
use super::revocation::{self, Fingerprint, Revocation, RevocationList};
use super::stream::{PeerCertificateChain, map_to_local_family};
use super::thread::{self, Sockets};
use super::tls::{Credentials, ExpectedPeer, TlsRole};
use super::{
    CertificateIdentity, Frame, Hello, PeerEventHandler, PeerStatus, PeersConfig, StartError,
    StoredMembership, credentials,
};

/// The entry point of the peer transport. See [`PeerTransport::start`].
#[derive(Debug)]
pub struct PeerTransport;

/// Sends frames and datagrams to other members. Clones are cheap.
#[derive(Clone, Debug)]
pub struct PeersHandle {
    shared: Arc<TransportState>,
    /// Dropped with the last handle, which ends the thread too.
    running: Arc<Mutex<Option<PeersThread>>>,
}

/// The peers thread, which exits when `stop` is dropped.
#[derive(Debug)]
struct PeersThread {
    stop: oneshot::Sender<()>,
    thread: JoinHandle<()>,
}

/// The state that the handles and the peers thread share.
#[derive(Debug)]
pub(super) struct TransportState {
    /// All members except this node. A reload replaces the map.
    pub(super) members: ArcSwap<BTreeMap<NodeId, Arc<Member>>>,
    /// Passes new members to the peers thread, which connects to them. It is locked while the member list
    /// changes.
    new_members: Mutex<UnboundedSender<Arc<Member>>>,
    /// This node's identity.
    pub(super) own: CertificateIdentity,
    /// This node's certificate and trusted CAs. A reload replaces them for new connections.
    pub(super) credentials: ArcSwap<Credentials>,
    /// The Hello for new connections. Its configuration digest can change.
    pub(super) hello: ArcSwap<Hello>,
    /// The listen address, which is also the source of outbound connections.
    pub(super) listen: SocketAddr,
    udp: UdpSocket,
    /// This node's `[[member]]` address, the only source from which other members accept its connections.
    pub(super) own_address: ArcSwapOption<IpAddr>,
    /// This node's `[[member]]` address, if that is a DNS name.
    pub(super) own_name: ArcSwapOption<MemberAddress>,
    pub(super) revoked: Arc<RevocationList>,
    pub(super) inbound_keys: InboundKeys,
    pub(super) refusals: RefusalLog,
    pub(super) metrics: Arc<Metrics>,
}

/// Another member.
#[derive(Debug)]
pub(super) struct Member {
    /// The member's configuration. A changed address applies only to new connections.
    pub(super) config: ArcSwap<MemberConfig>,
    /// The last resolved address of a member with a DNS name.
    pub(super) resolved: ArcSwapOption<IpAddr>,
    /// The outbound connection, while it is established.
    pub(super) connection: ArcSwapOption<MemberConnection>,
    /// The inbound connection, while it is established.
    pub(super) inbound: Mutex<Option<InboundConnection>>,
    /// Ends the reconnect backoff early, for example when the member has connected to this node.
    pub(super) reconnect: Notify,
    /// Stops the outbound connection's task when the member is removed.
    pub(super) hang_up: Notify,
    details: Mutex<MemberStatusDetails>,
}

/// Details about a member for status output.
#[derive(Debug, Default)]
pub(super) struct MemberStatusDetails {
    pub(super) hello: Option<Hello>,
    pub(super) has_inbound: bool,
    pub(super) last_error: Option<String>,
    /// When and why another process with this member's ID was last rejected.
    pub(super) duplicate: Option<(Instant, String)>,
}

/// The sending side of an established connection to a member.
#[derive(Debug)]
pub(super) struct MemberConnection {
    pub(super) frames: SendQueue,
    /// The queue of long Raft messages, which are sent in parts.
    pub(super) long: SendQueue,
    /// The remote address. Datagrams keep using it even if the member's configured address has changed.
    address: SocketAddr,
    /// The certificate chain that the member presented.
    pub(super) shown: PeerCertificateChain,
    /// Why the connection must close. It is set before `cut` is notified.
    refusal: OnceLock<ConnectionRefusal>,
    cut: Notify,
    sealer: Encryptor,
    /// Where the packet threads send their datagrams.
    packets: Arc<Destination>,
    since: Instant,
}

/// A send queue of a connection.
#[derive(Debug)]
pub(super) struct SendQueue {
    /// The encoded frames. The channel is unbounded, but senders check `queued` against a limit.
    octets: UnboundedSender<Vec<u8>>,
    /// Bytes that are queued or being written.
    pub(super) queued: AtomicUsize,
}

impl PeerTransport {
    /// Starts the peers thread, which listens and connects to all members until [`PeersHandle::stop`].
    pub fn start(config: PeersConfig, events: impl PeerEventHandler) -> Result<PeersHandle, StartError> {
        let credentials = load(&config.cluster, config.node).map_err(StartError::Credentials)?;
        let revoked = RevocationList::open(config.revoked.clone())
            .map_err(|error| StartError::Credentials(error.to_string()))?;
        let listen = config.cluster.listen;
        let sockets =
            Sockets::open(listen).map_err(|source| StartError::Listen { address: listen, source })?;
        let udp = sockets.udp.try_clone().map_err(StartError::Thread)?;
        let metrics = config.metrics.clone();
        metrics.set_limit(Limit::PeerQueue, QUEUE_OCTETS_MAX as u64);
        metrics.set_limit(Limit::PeerPassed, ANCHORED_QUEUE_BYTES_MAX as u64);
        metrics.set_limit(Limit::PeerHandshakes, HANDSHAKES_MAX as u64);
        let (new_members, to_dial) = unbounded_channel();
        let shared = Arc::new(TransportState {
            members: ArcSwap::default(),
            new_members: Mutex::new(new_members),
            own: CertificateIdentity { cluster_id: config.cluster.id.clone(), node: config.node },
            credentials: ArcSwap::from_pointee(credentials),
            hello: ArcSwap::from_pointee(config.hello.clone()),
            listen,
            udp,
            own_address: ArcSwapOption::empty(),
            own_name: ArcSwapOption::empty(),
            revoked: Arc::new(revoked),
            inbound_keys: InboundKeys::default(),
            refusals: RefusalLog::default(),
            metrics,
        });
        shared.set_members(&config.members);
        let (stop, stopped) = oneshot::channel();
        let thread = thread::start(shared.clone(), sockets, Arc::new(events), to_dial, stopped)?;
        Ok(PeersHandle { shared, running: Arc::new(Mutex::new(Some(PeersThread { stop, thread }))) })
    }
}

impl PeersHandle {
    /// Queues a frame for a member, without blocking and without a guarantee of delivery. Returns `false` and
    /// counts the drop if the member is not connected, its queue is full or the frame is too long.
    pub fn send(&self, to: NodeId, frame: Frame) -> bool {
        let metrics = &self.shared.metrics;
        let Some(connection) = self.shared.connection(to) else {
            metrics.count(Counter::PeersFramesUnreachable);
            return false;
        };
        let (limit, named) = match frame {
            Frame::Passed(_) => (ANCHORED_QUEUE_BYTES_MAX, Limit::PeerPassed),
            _ => (QUEUE_OCTETS_MAX, Limit::PeerQueue),
        };
        let (octets, lane, limit) = match frame.encode() {
            Ok(EncodedFrame::Frame(octets)) => (octets, &connection.frames, limit),
            Ok(EncodedFrame::Long(octets)) => (octets, &connection.long, LONG_OCTETS_MAX),
            Err(_) => {
                metrics.count(Counter::PeersFramesDropped);
                return false;
            }
        };
        let length = octets.len();
        let queued = lane.queued.fetch_add(length, Ordering::Relaxed);
        if queued > 0 && queued + length > limit {
            lane.queued.fetch_sub(length, Ordering::Relaxed);
            metrics.hit(named);
            metrics.count(Counter::PeersFramesDropped);
            return false;
        }
        if lane.octets.send(octets).is_err() {
            metrics.count(Counter::PeersFramesUnreachable);
            return false;
        }
        metrics.count(Counter::PeersFramesSent);
        true
    }

    /// Sends a `Frame::Message` to all connected members, except those whose queue is full.
    pub fn broadcast(&self, message: &[u8]) {
        for node in self.connected() {
            self.send(node, Frame::Message(message.to_vec()));
        }
    }

    /// Sends a heartbeat or its reply over both UDP and TCP, because a firewall or a small path MTU may block
    /// one of them. The TCP copy is skipped if a backlog would delay it.
    pub fn send_probe(&self, to: NodeId, octets: Vec<u8>) {
        // A failed send is treated like packet loss, because the next heartbeat follows soon.
        let _ = self.send_datagram(to, octets.clone());
        self.send_at_leisure(to, Frame::Probe(octets));
    }

    /// Sends a low-priority frame, or drops it if the connection has a backlog.
    pub fn send_at_leisure(&self, to: NodeId, frame: Frame) {
        let connection = self.shared.connection(to);
        if connection.is_some_and(|connection| connection.frames.queued() < HEARTBEAT_QUEUE_MAX) {
            let _ = self.send(to, frame);
        }
    }

    /// Encrypts and sends a datagram of at most 1,200 bytes. Returns `false` and counts the drop if it was
    /// not sent.
    pub(crate) fn send_datagram(&self, to: NodeId, octets: Vec<u8>) -> bool {
        let shared = &self.shared;
        let sent = shared.connection(to).is_some_and(|connection| {
            let target = map_to_local_family(shared.listen, connection.address);
            // A send error may be the ICMP error of an earlier datagram. The caller repeats lost datagrams.
            let sealed = connection.sealer.encrypt(&octets);
            sealed.is_some_and(|sealed| shared.udp.send_to(&sealed, target).is_ok())
        });
        let counter = if sent { Counter::PeersDatagramsSent } else { Counter::PeersDatagramsDropped };
        shared.metrics.count(counter);
        sent
    }

    /// Where the packet threads send their datagrams for a member.
    pub fn packet_destination(&self, to: NodeId) -> Option<Arc<Destination>> {
        self.shared.packet_destination(to)
    }

    /// The member whose packet threads use the key with this ID, and the key.
    pub fn packet_source(&self, key: u64) -> Option<(NodeId, Arc<wire::Key>)> {
        self.shared.inbound_keys.packet_source(key)
    }

    /// Confirms to a member that the datagrams of one of its packet threads arrive.
    pub fn confirm_packets(&self, to: NodeId, lane: inter_node::SenderThreadId) {
        let connection = self.shared.connection(to);
        if let Some(connection) =
            connection.filter(|connection| connection.frames.queued() < QUEUE_OCTETS_MAX)
        {
            connection.push(frame::encode_confirmation(lane));
        }
    }

    /// The UDP socket of the cluster port.
    pub fn socket(&self) -> BorrowedFd<'_> {
        self.shared.udp.as_fd()
    }

    /// Returns the boot ID, a random number that identifies this process.
    pub fn boot(&self) -> u64 {
        self.shared.hello.load().boot
    }

    /// Returns the members to which frames can be sent now, sorted by ID.
    pub fn connected(&self) -> Vec<NodeId> {
        let connected =
            |(id, member): (&NodeId, &Arc<Member>)| member.connection.load().is_some().then_some(*id);
        self.shared.members.load().iter().filter_map(connected).collect()
    }

    /// Returns the last known IP addresses of the other members.
    pub fn addresses(&self) -> Vec<(NodeId, IpAddr)> {
        let members = self.shared.members.load();
        let found = members.iter().map(|(id, member)| (*id, member.address().ip()));
        found.filter(|(_, ip)| !ip.is_unspecified()).collect()
    }

    /// Returns the status of all other members, sorted by ID.
    pub fn status(&self) -> Vec<PeerStatus> {
        let members = self.shared.members.load();
        members.values().map(|member| member.status()).collect()
    }

    /// Replaces the member list, which may include this node. Connects to new members and disconnects removed
    /// ones. A changed address applies only to the member's next connection.
    pub fn set_members(&self, members: &[MemberConfig]) {
        self.shared.set_members(members);
    }

    /// Sets the configuration digest for future Hello messages.
    pub(crate) fn set_configuration(&self, configuration: Vec<u8>) {
        self.amend_hello(|hello| hello.configuration.clone_from(&configuration));
    }

    /// Sets the stored membership for future Hello messages.
    pub fn set_past(&self, past: StoredMembership) {
        self.amend_hello(|hello| hello.past.clone_from(&past));
    }

    fn amend_hello(&self, amend: impl Fn(&mut Hello)) {
        self.shared.hello.rcu(|hello| {
            let mut hello = Hello::clone(hello);
            amend(&mut hello);
            hello
        });
    }

    /// Reloads the certificate, the key and the CA for new connections. An established connection is closed
    /// only if its peer's certificate is no longer accepted. Returns `false` if nothing has changed.
    ///
    /// # Errors
    /// The files are invalid. The previous credentials stay in use.
    pub fn renew(&self, cluster: &ClusterConfig) -> Result<bool, String> {
        let shared = &self.shared;
        let credentials = load(cluster, shared.own.node)?;
        if credentials.is_same(&shared.credentials.load()) {
            return Ok(false);
        }
        shared.credentials.store(Arc::new(credentials));
        shared.revalidate_connections();
        Ok(true)
    }

    /// Revokes a certificate on this node at once, and sends the revocation to the other members.
    ///
    /// # Errors
    /// The revocation list cannot be written, or is full.
    pub fn revoke(&self, revocation: Revocation) -> io::Result<()> {
        self.shared.revoke(&[revocation])
    }

    /// Returns the revoked certificates.
    pub fn revoked(&self) -> Vec<Revocation> {
        self.shared.revoked.all()
    }

    /// This node's own certificate.
    pub fn own_certificate(&self) -> Fingerprint {
        Fingerprint::of(&self.shared.credentials.load().chain[0])
    }

    /// Sets the recovery ID of this node's log for future Hello messages.
    pub fn set_lineage(&self, lineage: Lineage) {
        self.amend_hello(|hello| hello.lineage = lineage);
    }

    /// Ends all connections and waits for the thread. Not to be called by [`PeerEventHandler`].
    pub fn stop(&self) {
        let running = self.running.lock().take();
        if let Some(PeersThread { stop, thread }) = running {
            drop(stop);
            // A panic there has been reported by the thread itself.
            drop(thread.join());
        }
    }
}

fn load(cluster: &ClusterConfig, node: NodeId) -> Result<Credentials, String> {
    credentials::load(cluster, node).map_err(|findings| {
        let texts: Vec<_> = findings.into_iter().map(|finding| finding.text).collect();
        texts.join("; ")
    })
}

impl TransportState {
    /// Returns the identities that are acceptable for the peer of a connection.
    pub(super) fn expected_peer(&self, dialled: Option<NodeId>) -> ExpectedPeer {
        ExpectedPeer {
            own: self.own.clone(),
            members: self.members.load().keys().copied().collect(),
            dialled,
            revoked: self.revoked.clone(),
        }
    }

    /// Adds certificates to the revocation list, sends the new entries to the other members, and closes the
    /// connections that use these certificates.
    pub(super) fn revoke(&self, revocations: &[Revocation]) -> io::Result<()> {
        let new = self.revoked.add(revocations)?;
        if new.is_empty() {
            return self.revoked.save();
        }
        for Revocation { certificate, node, .. } in &new {
            tracing::warn!(%certificate, node = node.get(), "a member's certificate was revoked");
        }
        for member in self.members.load().values() {
            // Send this before closing any connection, because the member's own certificate may need
            // replacing.
            if let Some(connection) = &*member.connection.load() {
                connection.send_revocations(&new);
            }
        }
        self.revalidate_connections();
        self.revoked.save()
    }

    /// Closes the connections whose peer certificates are no longer accepted.
    fn revalidate_connections(&self) {
        let credentials = self.credentials.load();
        let now = UnixTime::now();
        let verify = |PeerCertificateChain(shown): &PeerCertificateChain, role| {
            let (own, between) = shown.split_first().expect("TLS requires a peer certificate");
            let identity = credentials.trust.verify(own, between, now, role)?;
            self.revoked.check(own, identity.node)
        };
        for member in self.members.load().values() {
            if let Some(connection) = member.connection.load_full()
                && let Err(refusal) = verify(&connection.shown, TlsRole::Acceptor)
            {
                let _ = connection.refusal.set(refusal);
                connection.cut.notify_one();
            }
            let inbound = member.inbound.lock();
            if let Some(inbound) = inbound.as_ref()
                && let Err(refusal) = verify(inbound.peer_certificate(), TlsRole::Dialler)
            {
                self.refusals.record(&self.metrics, member.address(), &refusal);
                inbound.close();
            }
        }
    }

    /// Returns a member, or `None` for this node and for unknown IDs.
    pub(super) fn member(&self, node: NodeId) -> Option<Arc<Member>> {
        self.members.load().get(&node).cloned()
    }

    pub(super) fn packet_destination(&self, to: NodeId) -> Option<Arc<Destination>> {
        Some(self.connection(to)?.packets.clone())
    }

    fn connection(&self, to: NodeId) -> Option<Arc<MemberConnection>> {
        self.members.load().get(&to)?.connection.load_full()
    }

    fn set_members(&self, configured: &[MemberConfig]) {
        let new_members = self.new_members.lock();
        let earlier = self.members.load_full();
        let own = configured.iter().find(|member| member.id == self.own.node);
        let (address, name) = match own.map(|own| &own.address) {
            Some(MemberAddress::At(address)) => (Some(address.ip()), None),
            Some(name) => (None, Some(name.clone())),
            None => (None, None),
        };
        self.own_address.store(address.map(Arc::new));
        self.own_name.store(name.map(Arc::new));
        let others = configured.iter().filter(|member| member.id != self.own.node);
        let members: BTreeMap<NodeId, Arc<Member>> = others
            .map(|config| {
                let member = earlier.get(&config.id).cloned();
                let member = member.unwrap_or_else(|| Arc::new(Member::new(config.clone())));
                member.configure(config);
                (config.id, member)
            })
            .collect();
        // Store the list first, so that a removed member cannot reconnect.
        self.members.store(Arc::new(members.clone()));
        for (_, removed) in earlier.iter().filter(|(node, _)| !members.contains_key(node)) {
            removed.disconnect();
        }
        for (_, member) in members.into_iter().filter(|(node, _)| !earlier.contains_key(node)) {
            // This fails only while the peers thread is stopping.
            let _ = new_members.send(member);
        }
    }

    /// Checks that the peer has this node's recovery ID; each recovery from a lost
    /// quorum begins a new one. Notifies `events` if the cluster was recovered without this node.
    pub(super) fn check_lineage(
        &self,
        theirs: &Hello,
        events: &dyn PeerEventHandler,
    ) -> Result<(), ConnectionRefusal> {
        let ours = self.hello.load().lineage;
        if ours.goes_with(theirs.lineage) {
            return Ok(());
        }
        if ours.is_superseded_by(theirs.lineage) {
            events.on_superseded(theirs.node);
        }
        Err(ConnectionRefusal::Lineage { node: theirs.node, earlier: theirs.lineage.is_superseded_by(ours) })
    }
}

impl Member {
    fn new(config: MemberConfig) -> Self {
        Self {
            config: ArcSwap::from_pointee(config),
            resolved: ArcSwapOption::empty(),
            connection: ArcSwapOption::empty(),
            inbound: Mutex::default(),
            reconnect: Notify::new(),
            hang_up: Notify::new(),
            details: Mutex::default(),
        }
    }

    fn configure(&self, config: &MemberConfig) {
        let earlier = self.config.load_full();
        if *earlier != *config {
            if earlier.address != config.address {
                self.resolved.store(None);
            }
            self.config.store(Arc::new(config.clone()));
            // Retry an unreachable member at its new address at once.
            self.reconnect.notify_one();
        }
    }

    /// Closes the connections in both directions.
    fn disconnect(&self) {
        self.hang_up.notify_one();
        let inbound = self.inbound.lock();
        if let Some(inbound) = inbound.as_ref() {
            inbound.close();
        }
    }

    /// Runs `change` on the locked status details.
    pub(super) fn with_details<T>(&self, change: impl FnOnce(&mut MemberStatusDetails) -> T) -> T {
        change(&mut self.details.lock())
    }

    fn status(&self) -> PeerStatus {
        let connection = self.connection.load();
        let notes = self.details.lock();
        PeerStatus {
            member: MemberConfig::clone(&self.config.load()),
            hello: notes.hello.clone(),
            connected: connection.as_ref().map(|connection| connection.since.elapsed()),
            heard: notes.has_inbound,
            certificate: connection.as_ref().map(|connection| Fingerprint::of(&connection.shown.0[0])),
            queued_octets: connection
                .as_ref()
                .map_or(0, |connection| connection.frames.queued() + connection.long.queued()),
            last_error: notes.last_error.clone(),
            doubled: notes
                .duplicate
                .as_ref()
                .filter(|(at, _)| at.elapsed() < DUPLICATE_WARNING_LIFETIME)
                .map(|(_, text)| text.clone()),
        }
    }
}

impl MemberConnection {
    pub(super) fn new(
        frames: UnboundedSender<Vec<u8>>,
        long: UnboundedSender<Vec<u8>>,
        address: SocketAddr,
        (sealer, packets): (Encryptor, Destination),
        shown: PeerCertificateChain,
    ) -> Self {
        let lane = |octets| SendQueue { octets, queued: AtomicUsize::new(0) };
        Self {
            frames: lane(frames),
            long: lane(long),
            address,
            shown,
            refusal: OnceLock::new(),
            cut: Notify::new(),
            sealer,
            packets: Arc::new(packets),
            since: Instant::now(),
        }
    }

    /// Queues an encoded frame, ignoring the queue limit.
    fn push(&self, octets: Vec<u8>) {
        self.frames.queued.fetch_add(octets.len(), Ordering::Relaxed);
        // This fails only if the connection has already ended.
        let _ = self.frames.octets.send(octets);
    }

    /// Sends a list of revoked certificates to the member.
    pub(super) fn send_revocations(&self, revocations: &[Revocation]) {
        if let Ok(EncodedFrame::Frame(message)) = Frame::Message(revocation::encode(revocations)).encode() {
            self.push(message);
        }
    }

    /// Completes shortly after the member's certificate has been rejected. The delay lets the revocation
    /// reach the member.
    pub(super) async fn wait_for_rejection(&self) -> ConnectionRefusal {
        self.cut.notified().await;
        tokio::time::sleep(KEEPALIVE_INTERVAL).await;
        let refusal = self.refusal.get().cloned();
        refusal.expect("it is set before anyone is notified")
    }
}

impl SendQueue {
    fn queued(&self) -> usize {
        self.queued.load(Ordering::Relaxed)
    }
}
