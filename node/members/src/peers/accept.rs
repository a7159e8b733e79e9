//! Inbound connections from other members: accepts or rejects each one, and reads its frames.

use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;
use std::time::Instant;

use holdfast_cluster::NodeId;
use holdfast_io::clock;
use holdfast_io::tasks::Task;
use holdfast_telemetry::metrics::{Counter, Limit};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::Semaphore;
use tokio::task::AbortHandle;
use tokio::time::timeout;
use tokio_rustls::TlsAcceptor;
use tokio_rustls::server::TlsStream;

use super::datagram::DatagramKeys;
use super::frame::{DecodedFrame, RaftMessageReassembler};
use super::handle::{Member, TransportState};
use super::limits::{HANDSHAKES_MAX, SETUP_TIMEOUT};
use super::refusal::ConnectionRefusal;
use super::stream::{self, ConnectionError, PeerCertificateChain};
use super::{Frame, Hello, PeerEventHandler, StreamPauseTracker, revocation};

/// Maximum bytes drained from a rejected connection. A Hello is much shorter.
const DRAIN_BYTES_MAX: u64 = 64 * 1024;

/// Accepts and authenticates connections from other members.
pub(super) struct Acceptor {
    pub(super) shared: Arc<TransportState>,
    pub(super) events: Arc<dyn PeerEventHandler>,
    /// Handshake slots for unknown addresses and for members' addresses. They are separate so that unknown
    /// hosts cannot lock members out.
    pub(super) slots: [Arc<Semaphore>; 2],
}

/// A member's connection to this node.
#[derive(Debug)]
pub(super) struct InboundConnection {
    task: AbortHandle,
    /// The ID of the connection's datagram key.
    key: u64,
    boot: u64,
    from: IpAddr,
    shown: PeerCertificateChain,
}

impl InboundConnection {
    /// Returns the certificate chain that the member presented.
    pub(super) fn peer_certificate(&self) -> &PeerCertificateChain {
        &self.shown
    }

    pub(super) fn close(&self) {
        self.task.abort();
    }
}

impl Acceptor {
    /// Creates two pools of [`HANDSHAKES_MAX`] handshake slots.
    pub(super) fn handshake_slots() -> [Arc<Semaphore>; 2] {
        std::array::from_fn(|_| Arc::new(Semaphore::new(HANDSHAKES_MAX)))
    }

    /// Accepts connections forever.
    pub(super) async fn run(self: Arc<Self>, listener: Arc<TcpListener>) {
        loop {
            match listener.accept().await {
                Ok((stream, address)) => self.spawn_handshake(stream, address),
                Err(error) => {
                    tracing::warn!("cannot accept a connection from another member: {error}");
                    // The likely cause is a lack of file descriptors, so an immediate retry would only spin.
                    tokio::time::sleep(SETUP_TIMEOUT / 10).await;
                }
            }
        }
    }

    fn spawn_handshake(self: &Arc<Self>, stream: TcpStream, address: SocketAddr) {
        let ip = address.ip().to_canonical();
        let is_known = self.shared.members.load().values().any(|member| member.address().ip() == ip);
        let Ok(permit) = self.slots[usize::from(is_known)].clone().try_acquire_owned() else {
            let metrics = &self.shared.metrics;
            metrics.hit(Limit::PeerHandshakes);
            metrics.count(Counter::PeersRefusedBusy);
            return;
        };
        let acceptor = self.clone();
        tokio::spawn(async move {
            let set_up = timeout(SETUP_TIMEOUT, acceptor.handshake(stream)).await;
            drop(permit);
            let ended = match set_up {
                Ok(Ok((stream, hello, shown))) => {
                    if let Some(member) = acceptor.shared.member(hello.node) {
                        acceptor.shared.refresh_address_for_inbound(&member, address.ip()).await;
                    }
                    return acceptor.admit(stream, hello, shown, address);
                }
                Ok(Err(ended)) => ended,
                Err(_) => {
                    ConnectionRefusal::Protocol("the peer did not send its Hello message in time".to_owned())
                        .into()
                }
            };
            match ended {
                ConnectionError::Refused(refusal) => {
                    let metrics = &acceptor.shared.metrics;
                    acceptor.shared.refusals.record(metrics, address, &refusal);
                }
                other => {
                    tracing::debug!(%address, "an incoming peer connection failed: {other}")
                }
            }
        });
    }

    async fn handshake(
        &self,
        tcp: TcpStream,
    ) -> Result<(TlsStream<TcpStream>, Hello, PeerCertificateChain), ConnectionError> {
        stream::set_options(&tcp)?;
        let config = self.shared.credentials.load().server_config(self.shared.expected_peer(None));
        let config = config
            .map_err(|error| ConnectionRefusal::Protocol(format!("local TLS configuration: {error}")))?;
        let mut tls = match TlsAcceptor::from(config).accept(tcp).into_fallible().await {
            Ok(tls) => tls,
            Err((error, tcp)) => {
                drain_and_close(tcp).await;
                return Err(error.into());
            }
        };
        let (certified, shown) = stream::peer_identity(tls.get_ref().1)?;
        let hello = stream::read_hello(&mut tls, &certified).await?;
        if let Err(refusal) = self.shared.check_lineage(&hello, &*self.events) {
            // Send our Hello anyway, so that the peer exits if it belongs to the older generation.
            stream::write_hello(&mut tls, &self.shared.hello.load_full()).await?;
            return Err(refusal.into());
        }
        Ok((tls, hello, shown))
    }

    /// Registers the connection, replacing any earlier one of the same member. If the earlier connection
    /// belongs to another process at another address, the new one is rejected instead. A dead earlier
    /// connection ends within [`super::limits::READ_TIMEOUT`].
    fn admit(
        self: &Arc<Self>,
        stream: TlsStream<TcpStream>,
        hello: Hello,
        shown: PeerCertificateChain,
        address: SocketAddr,
    ) {
        let Some(member) = self.shared.member(hello.node) else {
            return;
        };
        let from = address.ip().to_canonical();
        let mut inbound = member.inbound.lock();
        if self.shared.member(hello.node).is_none() {
            // The member has just been removed.
            return;
        }
        let is_double = |earlier: &&InboundConnection| {
            earlier.boot != hello.boot && earlier.from != from && !earlier.task.is_finished()
        };
        if let Some(earlier) = inbound.as_ref().filter(is_double) {
            self.reject_duplicate_node(&member, &hello, earlier.from, from);
            return;
        }
        let expected = member.address().ip().to_canonical();
        if from != expected {
            let (node, found) = (hello.node, from);
            let refusal = ConnectionRefusal::WrongAddress { node, expected, found };
            member.with_details(|notes| notes.duplicate = Some((Instant::now(), refusal.to_string())));
            self.shared.refusals.record(&self.shared.metrics, address, &refusal);
            return;
        }
        let key = match DatagramKeys::export(stream.get_ref().1) {
            Ok(key) => self.shared.inbound_keys.add(hello.node, key),
            Err(error) => {
                tracing::warn!(%address, "cannot derive the datagram key: {error}");
                return;
            }
        };
        let (node, boot) = (hello.node, hello.boot);
        let serving = self.clone().serve_connection(member.clone(), stream, address, key);
        // A panic closes the connection, and the member dials again.
        let task = tokio::spawn(Task::essential("peers-receive").catch_async(serving));
        let entry = InboundConnection { task: task.abort_handle(), key, boot, from, shown };
        if let Some(earlier) = inbound.replace(entry) {
            // The task is not polled again, so no frame of the old connection follows a frame of the new one.
            earlier.task.abort();
            self.shared.inbound_keys.remove(earlier.key);
            if earlier.boot != boot {
                let (refusals, metrics) = (&self.shared.refusals, &self.shared.metrics);
                refusals.record_message(
                    metrics,
                    Counter::PeersReplaced,
                    format_args!(
                        "a new process of node {node}, at {address}, replaced one that was still connected"
                    ),
                );
            }
        }
        drop(inbound);
        member.with_details(|notes| {
            notes.has_inbound = true;
            notes.hello = Some(hello);
        });
        self.shared.metrics.count(Counter::PeersAccepted);
        // The member is up, so connect to it without waiting for the backoff.
        member.reconnect.notify_one();
    }

    fn reject_duplicate_node(&self, member: &Member, hello: &Hello, first: IpAddr, second: IpAddr) {
        let refusal = ConnectionRefusal::Duplicate { node: hello.node, first, second };
        member.with_details(|notes| notes.duplicate = Some((Instant::now(), refusal.to_string())));
        let (refusals, metrics) = (&self.shared.refusals, &self.shared.metrics);
        refusals.record(metrics, SocketAddr::new(second, 0), &refusal);
    }

    async fn serve_connection(
        self: Arc<Self>,
        member: Arc<Member>,
        mut stream: TlsStream<TcpStream>,
        address: SocketAddr,
        key: u64,
    ) {
        let node = member.config.load().id;
        let _guard = InboundConnectionGuard { member: &member, shared: &self.shared, key };
        let ended = match stream::write_hello(&mut stream, &self.shared.hello.load_full()).await {
            Ok(()) => self.read(node, &mut stream).await,
            Err(ended) => ended,
        };
        if let ConnectionError::Refused(refusal) = &ended {
            self.shared.refusals.record(&self.shared.metrics, address, refusal);
        }
        tracing::debug!(node = node.get(), %address, "the incoming connection from a member closed: {ended}");
    }

    /// Applies the frame and returns `true` if it lists revoked certificates. The transport handles such
    /// frames itself.
    fn handle_revocations(&self, frame: &Frame) -> bool {
        let Frame::Message(message) = frame else {
            return false;
        };
        let Some(revocations) = revocation::decode(message) else {
            return false;
        };
        let shared = self.shared.clone();
        // The disk write must not delay heartbeats.
        tokio::task::spawn_blocking(move || {
            if let Err(error) = shared.revoke(&revocations) {
                tracing::error!("cannot store a certificate revocation: {error}");
            }
        });
        true
    }

    async fn read(&self, node: NodeId, stream: &mut TlsStream<TcpStream>) -> ConnectionError {
        let (mut assembly, mut pauses) =
            (RaftMessageReassembler::default(), StreamPauseTracker::new(clock::since_boot()));
        loop {
            let received = stream::read(stream).await;
            pauses.note_frame(clock::since_boot());
            match received {
                Ok(DecodedFrame::Beat) => {}
                Ok(DecodedFrame::LaneConfirmed(lane)) => {
                    if let Some(destination) = self.shared.packet_destination(node) {
                        destination.note_confirmed(lane);
                    }
                }
                Ok(DecodedFrame::Frame(Frame::Relay(relay))) if pauses.is_stale(&relay) => {
                    self.shared.metrics.count(Counter::SetupStale);
                    self.shared.metrics.count(Counter::PeersFramesReceived);
                }
                Ok(DecodedFrame::Part(part, last)) => match assembly.add(part, last) {
                    Ok(None) => {}
                    Ok(Some(frame)) => {
                        self.events.on_frame(node, frame);
                        self.shared.metrics.count(Counter::PeersFramesReceived);
                    }
                    Err(error) => return ConnectionRefusal::Protocol(error.to_string()).into(),
                },
                Ok(DecodedFrame::Frame(frame)) => {
                    let may_be_report = matches!(frame, Frame::Message(_) | Frame::Counters(_));
                    if !self.handle_revocations(&frame) {
                        self.events.on_frame(node, frame);
                    }
                    self.shared.metrics.count(Counter::PeersFramesReceived);
                    // A report of traffic counters has up to thousands of frames, and this thread must send
                    // heartbeats between them.
                    if may_be_report {
                        tokio::task::yield_now().await;
                    }
                }
                Ok(DecodedFrame::Hello(_)) => {
                    return ConnectionRefusal::Protocol("the peer sent a second Hello message".to_owned())
                        .into();
                }
                Err(ended) => return ended,
            }
        }
    }
}

/// Drains and closes a rejected connection. Closing it with unread data would send a reset, and the TLS alert
/// would be lost.
async fn drain_and_close(mut tcp: TcpStream) {
    let drain = async {
        tcp.shutdown().await?;
        let mut rest = (&mut tcp).take(DRAIN_BYTES_MAX);
        tokio::io::copy(&mut rest, &mut tokio::io::sink()).await
    };
    // The connection is closed regardless of the result.
    drop(timeout(SETUP_TIMEOUT / 4, drain).await);
}

/// Unregisters an inbound connection when its task ends, unless a newer connection has replaced it.
struct InboundConnectionGuard<'m> {
    member: &'m Member,
    shared: &'m TransportState,
    key: u64,
}

impl Drop for InboundConnectionGuard<'_> {
    fn drop(&mut self) {
        self.shared.inbound_keys.remove(self.key);
        let mut inbound = self.member.inbound.lock();
        if inbound.as_ref().is_some_and(|inbound| inbound.key == self.key) {
            *inbound = None;
            self.member.with_details(|notes| notes.has_inbound = false);
        }
    }
}
