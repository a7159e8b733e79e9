//! The outbound connection to another member: connects, reconnects after a failure, and writes the queued frames.

use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Instant;

use holdfast_cluster::NodeId;
use holdfast_io::inter_node::Destination;
use holdfast_telemetry::metrics::Counter;
use rand::RngExt;
use rustls::pki_types::ServerName;
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt};
use tokio::net::{TcpSocket, TcpStream};
use tokio::sync::mpsc::{UnboundedReceiver, unbounded_channel};
use tokio::time::timeout;
use tokio_rustls::TlsConnector;
use tokio_rustls::client::TlsStream;

use super::datagram::{DatagramKeys, Encryptor};
use super::frame::{self, KEEPALIVE_FRAME as EMPTY};
use super::handle::{Member, MemberConnection, TransportState};
use super::limits::{KEEPALIVE_INTERVAL, RECONNECT_BACKOFF, SETUP_TIMEOUT};
use super::refusal::ConnectionRefusal;
use super::stream::{self, ConnectionError, PeerCertificateChain};
use super::{Hello, PeerEventHandler};

/// Queued frames are batched into one write, up to about this many bytes.
const WRITE_BATCH_BYTES: usize = 32 * 1024;

/// Maintains the outbound connection to one member.
pub(super) struct Dialler {
    pub(super) node: NodeId,
    pub(super) member: Arc<Member>,
    pub(super) shared: Arc<TransportState>,
    pub(super) events: Arc<dyn PeerEventHandler>,
}

impl Dialler {
    /// Keeps the connection up until the member is removed.
    pub(super) async fn run(&self) {
        let hung_up = async {
            self.member.hang_up.notified().await;
            self.member.connection.load().is_some()
        };
        let was_up = tokio::select! {
            () = self.dial() => return,
            was_up = hung_up => was_up,
        };
        tracing::info!(node = self.node.get(), "closed the connection to a node that is no longer a member");
        if was_up {
            self.shared.metrics.count(Counter::PeersLost);
            self.events.on_down(self.node, false);
        }
    }

    /// Connects and reconnects forever, with backoff.
    async fn dial(&self) {
        let member = &*self.member;
        // Whether `on_down` has already reported that the connection is refused.
        let mut reported = false;
        let mut wait = RECONNECT_BACKOFF.0;
        let mut is_lost = true;
        loop {
            let found = match is_lost {
                true => {
                    self.shared.refresh_own_address().await;
                    member.refresh_address(self.shared.listen).await
                }
                // Reuse the address of the connection that has just ended.
                false => Ok(()),
            };
            is_lost = true;
            let address = member.address();
            let attempt = match found {
                Ok(()) => timeout(SETUP_TIMEOUT, self.connect(address)).await,
                Err(ended) => Ok(Err(ended)),
            };
            let began = Instant::now();
            match attempt.unwrap_or(Err(ConnectionError::TimedOut)) {
                Ok((stream, hello, sealer, shown)) => {
                    let ended = self.run_connection(address, stream, hello, (sealer, shown)).await;
                    self.handle_connection_lost(address, &ended);
                    reported = false;
                    if began.elapsed() >= RECONNECT_BACKOFF.1 {
                        wait = RECONNECT_BACKOFF.0;
                        is_lost = false;
                        // Retry at once: "connection refused" distinguishes an exited process from a network
                        // failure.
                        continue;
                    }
                }
                Err(ended) => {
                    self.handle_connect_failed(address, &ended);
                    if matches!(ended, ConnectionError::NotListening) && !reported {
                        reported = true;
                        self.events.on_down(self.node, true);
                    }
                }
            }
            // Jitter keeps the members from retrying at the same moment.
            let jitter = rand::rng().random_range(0.8..1.2);
            tokio::select! {
                () = tokio::time::sleep(wait.mul_f64(jitter)) => wait = (wait * 2).min(RECONNECT_BACKOFF.1),
                () = member.reconnect.notified() => wait = RECONNECT_BACKOFF.0,
            }
        }
    }

    async fn connect(
        &self,
        address: SocketAddr,
    ) -> Result<(TlsStream<TcpStream>, Hello, Encryptor, PeerCertificateChain), ConnectionError> {
        let local = self.shared.listen;
        let target = stream::map_to_local_family(local, address);
        let socket = if target.is_ipv4() { TcpSocket::new_v4()? } else { TcpSocket::new_v6()? };
        // Bind to this node's configured address, because the other members accept no other source.
        if !local.ip().is_unspecified() {
            socket.bind(SocketAddr::new(local.ip(), 0))?;
        } else if let Some(own) = self.shared.own_address.load_full() {
            // This fails if the address is of another family, or is the outside address of a NAT.
            let _ = socket.bind(stream::map_to_local_family(target, SocketAddr::new(*own, 0)));
        }
        let tcp = socket.connect(target).await?;
        stream::set_options(&tcp)?;
        // The server name is not verified, because nodes are identified by their IDs.
        let name = ServerName::IpAddress(address.ip().into());
        let shared = &self.shared;
        let config = shared.credentials.load().client_config(shared.expected_peer(Some(self.node)));
        let config = config
            .map_err(|error| ConnectionRefusal::Protocol(format!("local TLS configuration: {error}")))?;
        let mut tls = TlsConnector::from(config).connect(name, tcp).await?;
        let (certified, shown) = stream::peer_identity(tls.get_ref().1)?;
        let sealer = DatagramKeys::export(tls.get_ref().1).map_err(|error| {
            ConnectionRefusal::Protocol(format!("cannot derive the datagram key: {error}"))
        })?;
        stream::write_hello(&mut tls, &self.shared.hello.load_full()).await?;
        let hello = match stream::read_hello(&mut tls, &certified).await {
            // A peer that accepts the connection sends its Hello first.
            Err(ConnectionError::Closed) => Err(ConnectionError::RefusedByPeer),
            result => result,
        }?;
        self.shared.check_lineage(&hello, &*self.events)?;
        Ok((tls, hello, Encryptor::new(sealer), shown))
    }

    /// Writes the queued frames until the connection ends.
    async fn run_connection(
        &self,
        address: SocketAddr,
        stream: TlsStream<TcpStream>,
        hello: Hello,
        (sealer, shown): (Encryptor, PeerCertificateChain),
    ) -> ConnectionError {
        let member = &*self.member;
        let (frames, queue) = unbounded_channel();
        let (long, long_queue) = unbounded_channel();
        let target = stream::map_to_local_family(self.shared.listen, address);
        let packets = Destination::new(target, sealer.packet_key());
        let connection = Arc::new(MemberConnection::new(frames, long, address, (sealer, packets), shown));
        // Send the whole revocation list, because the member may have been disconnected when a certificate
        // was revoked.
        let revoked = self.shared.revoked.all();
        if !revoked.is_empty() {
            connection.send_revocations(&revoked);
        }
        member.connection.store(Some(connection.clone()));
        let _down = OutboundConnectionGuard(member);
        let node = self.node;
        tracing::info!(node = node.get(), %address, program = hello.program, "connected to a member");
        member.with_details(|notes| {
            notes.hello = Some(hello.clone());
            notes.last_error = None;
        });
        self.shared.metrics.count(Counter::PeersConnected);
        self.events.on_up(node, hello);
        let (reader, writer) = tokio::io::split(stream);
        // Read and write concurrently, so that a closed connection is noticed while a write blocks.
        tokio::select! {
            ended = wait_for_close(reader) => ended,
            ended = write(writer, queue, long_queue, &connection) => ended,
            refusal = connection.wait_for_rejection() => refusal.into(),
        }
    }

    fn handle_connection_lost(&self, address: SocketAddr, ended: &ConnectionError) {
        let node = self.node;
        tracing::warn!(node = node.get(), %address, "lost the connection to a member: {ended}");
        self.member.with_details(|notes| notes.last_error = Some(ended.to_string()));
        self.shared.metrics.count(Counter::PeersLost);
        self.events.on_down(node, false);
    }

    fn handle_connect_failed(&self, address: SocketAddr, ended: &ConnectionError) {
        let node = self.node;
        let metrics = &self.shared.metrics;
        if let ConnectionError::Refused(refusal) = ended {
            self.shared.refusals.record(metrics, address, refusal);
        }
        metrics.count(Counter::PeersDialFailed);
        // Log only when the reason changes.
        let text = ended.to_string();
        let changed = self.member.with_details(|notes| {
            let changed = notes.last_error.as_ref() != Some(&text);
            notes.last_error = Some(text);
            changed
        });
        if changed {
            tracing::warn!(node = node.get(), %address, "cannot reach a member: {ended}");
        }
    }
}

/// Unregisters the outbound connection when its task ends.
struct OutboundConnectionGuard<'m>(&'m Member);

impl Drop for OutboundConnectionGuard<'_> {
    fn drop(&mut self) {
        self.0.connection.store(None);
    }
}

/// Waits for the connection to end. The peer sends nothing after its Hello, so any data is a protocol error.
async fn wait_for_close(mut reader: impl AsyncRead + Unpin) -> ConnectionError {
    match reader.read_u8().await {
        Ok(_) => {
            ConnectionRefusal::Protocol("the peer sent unexpected data on a one-way connection".to_owned())
                .into()
        }
        Err(error) => error.into(),
    }
}

/// Writes the queued frames. A long message is interleaved with them in parts, so that a snapshot does not
/// delay heartbeats.
async fn write(
    mut writer: impl AsyncWrite + Unpin,
    mut frames: UnboundedReceiver<Vec<u8>>,
    mut long_frames: UnboundedReceiver<Vec<u8>>,
    connection: &MemberConnection,
) -> ConnectionError {
    // A long message, and how much of it is written.
    let mut long: Option<(Vec<u8>, usize)> = None;
    loop {
        let mut octets = Vec::new();
        if long.is_none() {
            // The connection holds the other ends of both queues, so that neither is ever closed.
            tokio::select! {
                biased;
                Some(frame) = frames.recv() => octets = frame,
                Some(message) = long_frames.recv() => long = Some((message, 0)),
                () = tokio::time::sleep(KEEPALIVE_INTERVAL) => octets = EMPTY.to_vec(),
            }
        }
        // A keepalive is not included in the queue's byte count.
        let mut taken = if octets == EMPTY { 0 } else { octets.len() };
        while octets.len() < WRITE_BATCH_BYTES
            && let Ok(more) = frames.try_recv()
        {
            taken += more.len();
            octets.extend_from_slice(&more);
        }
        let mut finished = 0;
        if let Some((message, offset)) = &mut long {
            match frame::encode_part(message, *offset) {
                Ok((part, next)) => {
                    octets.extend_from_slice(&part);
                    *offset = next;
                }
                Err(error) => return ConnectionRefusal::Protocol(error.to_string()).into(),
            }
            if *offset == message.len() {
                finished = message.len();
                long = None;
            }
        }
        let written = async {
            writer.write_all(&octets).await?;
            writer.flush().await
        };
        if let Err(error) = written.await {
            return error.into();
        }
        connection.frames.queued.fetch_sub(taken, Ordering::Relaxed);
        connection.long.queued.fetch_sub(finished, Ordering::Relaxed);
    }
}
