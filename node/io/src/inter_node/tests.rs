//! Tests of inter-node forwarding over real loopback sockets, with a mock TLS connection.

use std::net::UdpSocket;
use std::os::fd::AsFd;
use std::sync::Mutex;
use std::sync::atomic::AtomicBool;
use std::time::Duration;

use holdfast_dataplane::uplink::ShardSettings;
use socket2::{Domain, Socket, Type};

use super::receiver::{Receiver, RejectedDatagram};
use super::sender::{Sender, Transport};
use super::*;
use crate::batch::ReceiveBatch;
use crate::socket::ShardSocket;

const OWNER: NodeId = NodeId::new(2);

/// A mock cluster in which another node owns every tunnel. Datagrams for that node loop back to this node's
/// cluster port.
pub(crate) struct LoopbackCluster {
    socket: UdpSocket,
    destination: Arc<Destination>,
    /// The cluster port of every member except the owner.
    other: (UdpSocket, Arc<Destination>),
    pub(crate) is_old_release: AtomicBool,
    pub(crate) by_stream: Mutex<Vec<Vec<u8>>>,
}

impl LoopbackCluster {
    pub(crate) fn new() -> Arc<Self> {
        let socket = Socket::new(Domain::IPV4, Type::DGRAM, None).expect("a socket");
        let any: SocketAddr = "127.0.0.1:0".parse().expect("an address");
        // Set SO_REUSEPORT only after binding, so that the kernel does not choose the port of another test.
        socket.bind(&any.into()).expect("a free port");
        socket.set_reuse_port(true).expect("SO_REUSEPORT is supported");
        let socket = UdpSocket::from(socket);
        let key = Arc::new(wire::Key::new(9, &[4; wire::KEY_BYTES]));
        let other = UdpSocket::bind(any).expect("a free port");
        let other_key = Arc::new(wire::Key::new(10, &[5; wire::KEY_BYTES]));
        let to_other = Destination::new(other.local_addr().expect("a bound socket"), other_key);
        Arc::new(Self {
            other: (other, Arc::new(to_other)),
            destination: Arc::new(Destination::new(socket.local_addr().expect("a bound socket"), key)),
            socket,
            is_old_release: AtomicBool::new(false),
            by_stream: Mutex::default(),
        })
    }
}

impl InterNodeTransport for LoopbackCluster {
    fn round_trip(&self, _: NodeId) -> Option<std::time::Duration> {
        None
    }

    fn owner(&self, _: TunnelId) -> Option<NodeId> {
        Some(OWNER)
    }

    fn destination(&self, node: NodeId) -> Option<Arc<Destination>> {
        let destination = if node == OWNER { &self.destination } else { &self.other.1 };
        (!self.is_old_release.load(Relaxed)).then(|| destination.clone())
    }

    fn send_by_stream(&self, _: NodeId, _: TunnelId, packet: &[u8]) -> bool {
        self.by_stream.lock().expect("not poisoned").push(packet.to_vec());
        true
    }

    fn source(&self, key: u64) -> Option<(NodeId, Arc<wire::Key>)> {
        (key == 9).then(|| (OWNER, self.destination.key.clone()))
    }

    fn confirm(&self, _: NodeId, lane: SenderThreadId) {
        self.destination.note_confirmed(lane);
    }

    fn socket(&self) -> BorrowedFd<'_> {
        self.socket.as_fd()
    }
}

/// The sender of packet thread 4, and a receiver in the second of the owner's three packet threads.
struct InterNodeFixture {
    cluster: Arc<LoopbackCluster>,
    sender: Sender,
    receiver: Receiver,
    sockets: Vec<ShardSocket>,
}

const POLICY: ShardSettings =
    ShardSettings { shard: 1, shards: 3, own_address: std::net::Ipv4Addr::UNSPECIFIED, has_tun: true };

impl InterNodeFixture {
    fn new() -> Self {
        let cluster = LoopbackCluster::new();
        let sockets = sockets::open(cluster.socket(), POLICY.shards).expect("the sockets open");
        let (sockets, mut sending): (Vec<_>, Vec<_>) =
            sockets.into_iter().map(|both| (both.receiving, both.sending)).unzip();
        Self {
            sender: Sender::new(cluster.clone(), sending.remove(0), 4),
            receiver: Receiver::new(cluster.clone()),
            cluster,
            sockets,
        }
    }

    fn send(&mut self, ms: u64, packet: &[u8]) -> Result<Transport, InterNodeError> {
        let tunnel = TunnelId::new(7).expect("not zero");
        self.sender.send(Duration::from_millis(ms), tunnel, packet)
    }

    /// The datagrams that have reached the second thread's socket.
    fn datagrams(&mut self) -> Vec<Vec<u8>> {
        assert_eq!(self.sender.flush(), 0);
        let (mut batch, mut datagrams) = (ReceiveBatch::new(), Vec::new());
        while let count @ 1.. = batch.receive(&self.sockets[1]).expect("a socket") {
            for at in 0..count {
                let message = batch.get(at).expect("a source address");
                datagrams.extend(message.segments.map(|range| batch.octets()[range].to_vec()));
            }
        }
        datagrams
    }

    fn receive(&mut self, ms: u64) -> Vec<Vec<u8>> {
        let mut packets = Vec::new();
        for mut datagram in self.datagrams() {
            let take = |_, packet: &[u8]| packets.push(packet.to_vec());
            let received = self.receiver.receive(Duration::from_millis(ms), &POLICY, &mut datagram, take);
            assert_eq!(received, Ok(()));
        }
        packets
    }
}

#[test]
fn packets_use_tls_until_a_udp_probe_is_confirmed() {
    let mut bed = InterNodeFixture::new();
    assert_eq!(bed.send(0, b"first"), Ok(Transport::Stream));
    assert!(bed.receive(0).is_empty());
    let packets: Vec<_> = (0..200_usize).map(|at| vec![at as u8; [1_500, 64, 9_000][at % 3]]).collect();
    for some in packets.chunks(20) {
        for packet in some {
            assert_eq!(bed.send(1, packet), Ok(Transport::Datagram));
        }
        assert_eq!(bed.receive(1), some);
    }
    assert_eq!(bed.send(3_600_000, b"after an idle hour"), Ok(Transport::Datagram));
    assert_eq!(*bed.cluster.by_stream.lock().expect("not poisoned"), [b"first"]);
}

#[test]
fn packets_fall_back_to_tls_while_udp_is_blocked() {
    let mut bed = InterNodeFixture::new();
    let mut step = |ms, is_blocked| {
        let transport = bed.send(ms, b"data").expect("it is sent");
        _ = if is_blocked { bed.datagrams() } else { bed.receive(ms) };
        transport
    };
    use Transport::{Datagram, Stream};
    let steps = [(0, false), (200, true), (600, true), (700, true), (5_000, false), (5_001, false)];
    let transports = steps.map(|(ms, is_blocked)| step(ms, is_blocked));
    assert_eq!(transports, [Stream, Datagram, Datagram, Stream, Stream, Datagram]);
}

#[test]
fn older_release_gets_rate_limited_tls_and_no_udp() {
    let mut bed = InterNodeFixture::new();
    bed.cluster.is_old_release.store(true, Relaxed);
    for ms in [7_000, 8_000] {
        let sent = (0..STREAM_PACKETS_PER_SECOND + 3).filter(|_| bed.send(ms, b"data").is_ok());
        assert_eq!(sent.count(), STREAM_PACKETS_PER_SECOND as usize);
    }
    assert!(bed.datagrams().is_empty());
}

#[test]
fn a_replay_is_refused_by_every_thread() {
    let mut bed = InterNodeFixture::new();
    bed.send(0, b"data").expect("it is sent");
    let probe = bed.datagrams().remove(0);
    let mut receive = |shard| {
        let policy = ShardSettings { shard, ..POLICY };
        bed.receiver.receive(Duration::ZERO, &policy, &mut probe.clone(), |_, _| {})
    };
    assert_eq!([0, 1, 1].map(&mut receive), [Err(RejectedDatagram), Ok(()), Err(RejectedDatagram)]);
}

#[test]
fn other_datagrams_still_reach_the_cluster_socket() {
    let bed = InterNodeFixture::new();
    let socket = &bed.cluster.socket;
    socket.set_read_timeout(Some(Duration::from_secs(20))).expect("a valid timeout");
    for length in 1..40 {
        let member = UdpSocket::bind("127.0.0.1:0").expect("a socket");
        let to = socket.local_addr().expect("a bound socket");
        member.send_to(&vec![length; length.into()], to).expect("send on loopback");
        assert_eq!(socket.recv(&mut [0; 64]).expect("a datagram arrives"), usize::from(length));
    }
}

#[test]
fn datagrams_for_another_member_do_not_look_like_loss() {
    let mut bed = InterNodeFixture::new();
    let tunnel = TunnelId::new(7).expect("not zero");
    for ms in [0, 200, 400] {
        bed.sender.send_to(Duration::from_millis(ms), NodeId::new(3), tunnel, b"other").expect("it is sent");
        bed.send(ms, b"data").expect("it is sent");
        assert_eq!(bed.receive(ms).len(), usize::from(ms > 0));
        assert!(!bed.receiver.take_gap());
    }
}

#[test]
fn an_icmp_error_does_not_fail_the_next_datagram() {
    let cluster = LoopbackCluster::new();
    let (member, destination) = &cluster.other;
    // Connected to itself, the port is unreachable for other sockets.
    member.connect(destination.address).expect("loopback");
    let local = sockets::open(cluster.socket(), 1).expect("the sockets open")[0].sending;
    let mut socket = local.connect(destination.address).expect("loopback");
    assert!((0..3).all(|_| socket.send(b"data").is_ok()));
}

#[test]
fn packets_use_tls_if_the_socket_cannot_connect() {
    let mut cluster = LoopbackCluster::new();
    let other_family =
        Destination::new("[::1]:0".parse().expect("an address"), cluster.destination.key.clone());
    other_family.note_confirmed(0);
    Arc::get_mut(&mut cluster).expect("not shared yet").destination = Arc::new(other_family);
    let local = sockets::open(cluster.socket(), 1).expect("the sockets open")[0].sending;
    let (mut sender, tunnel) = (Sender::new(cluster, local, 0), TunnelId::new(7).expect("not zero"));
    for ms in [0, 1, 200] {
        assert_eq!(sender.send(Duration::from_millis(ms), tunnel, b"data"), Ok(Transport::Stream));
    }
}
