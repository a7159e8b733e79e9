//! Sends forwarded packets to other members: collects them in batches, and chooses between UDP and the TLS
//! connection.

use std::io;
use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;

use holdfast_cluster::NodeId;
use holdfast_protocol::TunnelId;
use holdfast_telemetry::throttled;

use super::sockets::{LocalEndpoint, SendingSocket};
use super::wire::Batch;
use super::{Destination, InterNodeError, InterNodeTransport, STREAM_PACKETS_PER_SECOND, SenderThreadId};
use crate::event_limiter::PerSecondLimiter;

/// The time between two probes, which test whether UDP datagrams reach a member. They are sent only while
/// there are packets for that member.
const PROBE_INTERVAL: Duration = Duration::from_millis(200);

/// If a probe is not confirmed within this time, packets use the TLS connection until one is.
const PROBE_TIMEOUT: Duration = Duration::from_millis(500);

/// How a packet travels to the node that owns its session: in a UDP datagram, or over the TLS stream.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Transport {
    Datagram,
    Stream,
}

/// The sending side of inter-node forwarding in one packet thread.
pub(crate) struct Sender {
    transport: Arc<dyn InterNodeTransport>,
    lane: SendState,
    /// One for each member that this thread has had packets for.
    outboxes: Vec<Outbox>,
    stream_limit: PerSecondLimiter,
}

/// What the outboxes of a thread share.
struct SendState {
    id: SenderThreadId,
    local: LocalEndpoint,
    /// Packets that the kernel has refused since the last flush.
    refused: u64,
}

struct Outbox {
    node: NodeId,
    destination: Option<Arc<Destination>>,
    /// Connected to `destination`. A probe opens it.
    socket: Option<SendingSocket>,
    /// Sequence number of the next datagram. It is part of the nonce, so it is never reset. Each member has
    /// its own count, because a gap means loss to the receiver.
    number: u64,
    batch: Batch,
    probing: UdpReachability,
    /// When `transport` was chosen.
    chosen: Option<Duration>,
    transport: Transport,
}

/// Tracks whether UDP datagrams reach one member.
#[derive(Debug, Default)]
struct UdpReachability {
    confirmations: u32,
    last_probe: Option<Duration>,
    /// When the first probe after the last confirmation was sent.
    unconfirmed_since: Option<Duration>,
}

impl Sender {
    pub(crate) fn new(
        transport: Arc<dyn InterNodeTransport>,
        local: LocalEndpoint,
        id: SenderThreadId,
    ) -> Self {
        Self {
            transport,
            lane: SendState { id, local, refused: 0 },
            outboxes: Vec::new(),
            stream_limit: PerSecondLimiter::default(),
        }
    }

    /// Queues a packet for the owner of `tunnel`. A datagram leaves with the next [`Self::flush`] at the latest.
    pub(crate) fn send(
        &mut self,
        now: Duration,
        tunnel: TunnelId,
        packet: &[u8],
    ) -> Result<Transport, InterNodeError> {
        let node = self.transport.owner(tunnel).ok_or(InterNodeError::NoOwner)?;
        self.send_to(now, node, tunnel, packet)
    }

    /// See [`InterNodeTransport::round_trip`].
    pub(crate) fn round_trip(&self, node: NodeId) -> Option<Duration> {
        self.transport.round_trip(node)
    }

    /// Like [`Self::send`], but sends to `node` instead of the tunnel's owner.
    pub(crate) fn send_to(
        &mut self,
        now: Duration,
        node: NodeId,
        tunnel: TunnelId,
        packet: &[u8],
    ) -> Result<Transport, InterNodeError> {
        let at = self.outboxes.iter().position(|outbox| outbox.node == node);
        let at = at.unwrap_or_else(|| {
            self.outboxes.push(Outbox::new(node));
            self.outboxes.len() - 1
        });
        let outbox = &mut self.outboxes[at];
        if outbox.batch.packets() == 0 && outbox.chosen.replace(now) != Some(now) {
            outbox.choose_transport(now, self.transport.destination(node), &self.lane);
        }
        if outbox.transport == Transport::Stream {
            let is_sent = self.stream_limit.take(now, STREAM_PACKETS_PER_SECOND)
                && self.transport.send_by_stream(node, tunnel, packet);
            return is_sent.then_some(Transport::Stream).ok_or(InterNodeError::Full);
        }
        if !outbox.batch.has_room(packet) {
            outbox.send(&mut self.lane);
        }
        outbox.batch.push(tunnel.get(), packet);
        Ok(Transport::Datagram)
    }

    /// Sends all batches. Returns how many packets the kernel has refused since the last call.
    pub(crate) fn flush(&mut self) -> u64 {
        for outbox in &mut self.outboxes {
            if outbox.batch.packets() > 0 {
                outbox.send(&mut self.lane);
            }
        }
        std::mem::take(&mut self.lane.refused)
    }
}

impl Outbox {
    fn new(node: NodeId) -> Self {
        Self {
            node,
            destination: None,
            socket: None,
            number: 0,
            batch: Batch::new(),
            probing: UdpReachability::default(),
            chosen: None,
            transport: Transport::Stream,
        }
    }

    /// Chooses the transport, and sends a probe if one is due. The batch must be empty.
    fn choose_transport(&mut self, now: Duration, destination: Option<Arc<Destination>>, lane: &SendState) {
        if destination.as_ref().map(Arc::as_ptr) != self.destination.as_ref().map(Arc::as_ptr) {
            (self.destination, self.probing) = (destination, UdpReachability::default());
            self.socket = None;
        }
        let Some(destination) = &self.destination else {
            return self.transport = Transport::Stream;
        };
        let confirmations = destination.confirmations[usize::from(lane.id)].load(Relaxed);
        self.transport = self.probing.transport(now, confirmations);
        if self.socket.is_none() {
            self.transport = Transport::Stream;
        }
        if !self.probing.take_probe(now) {
            return;
        }
        if self.probing.is_overdue(now) {
            // Connect again, because the route may now need another source address.
            self.socket = None;
            throttled!(
                warn,
                node = self.node.get(),
                address = %destination.address,
                "UDP datagrams with subscriber packets do not reach this member, so each packet thread passes at \
                 most 5,000 packets per second over TLS; permit UDP from any source port to the cluster port, \
                 and check that the path has an MTU of at least 1400 bytes"
            );
        }
        if let Err(error) = self.probe(destination.address, lane)
            && error.kind() != io::ErrorKind::WouldBlock
        {
            // The next probe connects again, because the socket's source address may be gone.
            (self.socket, self.transport) = (None, Transport::Stream);
            throttled!(
                warn,
                node = self.node.get(),
                "cannot send UDP datagrams to this member, so subscriber packets use the TLS connection: {error}"
            );
        }
    }

    fn probe(&mut self, address: SocketAddr, lane: &SendState) -> io::Result<()> {
        if self.socket.is_none() {
            self.socket = Some(lane.local.connect(address)?);
        }
        self.batch.push_probe();
        self.try_send(lane.id)
    }

    fn send(&mut self, lane: &mut SendState) {
        let packets = self.batch.packets();
        if self.try_send(lane.id).is_err() {
            lane.refused += packets;
        }
    }

    fn try_send(&mut self, lane: SenderThreadId) -> io::Result<()> {
        let connected = self.destination.as_ref().zip(self.socket.as_mut());
        let (destination, socket) = connected.expect("only a connected outbox collects datagrams");
        let sent = socket.send(self.batch.seal(&destination.key, lane, &mut self.number));
        self.batch.clear();
        sent
    }
}

impl UdpReachability {
    fn transport(&mut self, now: Duration, confirmations: u32) -> Transport {
        if std::mem::replace(&mut self.confirmations, confirmations) != confirmations {
            self.unconfirmed_since = None;
        }
        match confirmations > 0 && !self.is_overdue(now) {
            true => Transport::Datagram,
            false => Transport::Stream,
        }
    }

    fn is_overdue(&self, now: Duration) -> bool {
        self.unconfirmed_since.is_some_and(|since| now >= since + PROBE_TIMEOUT)
    }

    /// Whether a probe is due. The caller must then send it.
    fn take_probe(&mut self, now: Duration) -> bool {
        let is_due = self.last_probe.is_none_or(|last| now >= last + PROBE_INTERVAL);
        if is_due {
            self.last_probe = Some(now);
            self.unconfirmed_since.get_or_insert(now);
        }
        is_due
    }
}
