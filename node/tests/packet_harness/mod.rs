//! The test fixture for the data plane: a LAC's socket and an LNS's packet threads, without a control plane.

#![allow(dead_code)] // each test binary uses only a part

use std::io::{IoSlice, IoSliceMut};
use std::net::{Ipv4Addr, SocketAddr, UdpSocket};
use std::os::fd::AsRawFd;
use std::sync::Arc;
use std::time::{Duration, Instant};

use etherparse::PacketBuilder;
use holdfast_dataplane::sequence::SendSequence;
use holdfast_dataplane::{
    DropReason, MagicNumbers, SessionEntry, ShardTotals, SharedSessionState, SharedTunnelState, TableUpdate,
    TunnelEntry,
};
use holdfast_io::{
    Dataplane, InboundMessage, InterNodeTransport, PppFrameAddressing, SendError, SocketGroup,
    ThreadProgressRegistry, Tun, inbound,
};
use holdfast_protocol::{SessionId, TunnelId};
use nix::sys::socket::{ControlMessage, ControlMessageOwned, MsgFlags, SockaddrStorage, recvmsg, sendmsg};
use tokio::sync::mpsc;

/// The node's own address in all sessions.
pub(crate) const OWN: Ipv4Addr = Ipv4Addr::new(10, 255, 0, 1);

/// The LCP magic numbers of all sessions.
pub(crate) const MAGICS: MagicNumbers = MagicNumbers { local: 7, peer: 9 };

/// How long a test waits for an expected event.
pub(crate) const WAIT_TIMEOUT: Duration = Duration::from_secs(30);

pub(crate) fn tunnel_id(id: u16) -> TunnelId {
    TunnelId::new(id).expect("not zero")
}

pub(crate) fn session_id(id: u16) -> SessionId {
    SessionId::new(id).expect("not zero")
}

pub(crate) struct Lns {
    pub dataplane: Dataplane,
    pub inbound: Vec<mpsc::Receiver<InboundMessage>>,
}

impl Lns {
    pub(crate) fn start(listen: &str, shards: usize, tun: Option<Tun>) -> Self {
        Self::start_in_cluster(listen, shards, tun, None)
    }

    pub(crate) fn start_in_cluster(
        listen: &str,
        shards: usize,
        tun: Option<Tun>,
        transport: Option<Arc<dyn InterNodeTransport>>,
    ) -> Self {
        let listen: SocketAddr = listen.parse().expect("an address");
        let sockets = SocketGroup::open(&[listen], shards).expect("the address is free");
        let (senders, inbound) = inbound::channels(shards);
        let dataplane =
            Dataplane::start(OWN, sockets, tun, senders, transport, &ThreadProgressRegistry::default())
                .expect("threads start");
        Self { dataplane, inbound }
    }

    pub(crate) fn address(&self) -> SocketAddr {
        self.dataplane.addresses()[0]
    }

    pub(crate) fn send_ppp(
        &self,
        route: PppFrameAddressing,
        frame: Vec<u8>,
        fresh_until: Option<Duration>,
    ) -> Result<(), SendError> {
        let shard = route.tunnel.shard(self.dataplane.shards());
        self.dataplane.queue_ppp(route, frame, fresh_until)?;
        self.dataplane.wake(shard);
        Ok(())
    }

    pub(crate) fn add_tunnel(&self, id: u16, peer: SocketAddr, local: SocketAddr) {
        let entry = TunnelEntry {
            ipsec: None,
            is_dialled: false,
            tunnel: tunnel_id(id),
            peer,
            local: Some(local),
            is_v3: false,
            shared: Arc::new(SharedTunnelState::default()),
        };
        self.update(TableUpdate::Tunnel(entry));
    }

    /// An open session whose ids are the same on both sides.
    pub(crate) fn session(&self, tunnel: u16, session: u16, address: [u8; 4]) -> SessionEntry {
        SessionEntry {
            vrf: Default::default(),
            tunnel: tunnel_id(tunnel),
            session: session_id(session),
            encapsulation: holdfast_dataplane::Encapsulation::V2(tunnel_id(tunnel), session_id(session)),
            open: true,
            ipv6: true,
            interface_id: 1,
            address: Some(address.into()),
            routes: Vec::new(),
            name_servers: Arc::default(),
            mtu: 1400,
            mss_clamp: true,
            is_mirrored: false,
            is_probed: true,
            shared_address: None,
            bond: None,
            sequencing: false,
            mppe: None,
            filters: 0,
            limits: holdfast_dataplane::rate::RateLimits::default(),
            magics: MAGICS,
            shared: Arc::new(SharedSessionState::new(self.dataplane.shards(), SendSequence::default())),
        }
    }

    pub(crate) fn add_session(&self, tunnel: u16, session: u16, address: [u8; 4]) -> Arc<SharedSessionState> {
        let entry = self.session(tunnel, session, address);
        let shared = Arc::clone(&entry.shared);
        self.update(TableUpdate::Session(entry));
        shared
    }

    pub(crate) fn update(&self, update: TableUpdate) {
        self.dataplane.update(update).expect("the threads run");
    }

    /// Waits until the totals of all shards satisfy `condition`.
    pub(crate) fn wait(&self, what: &str, condition: impl Fn(&[ShardTotals]) -> bool) -> Vec<ShardTotals> {
        let deadline = Instant::now() + WAIT_TIMEOUT;
        loop {
            let totals = self.dataplane.totals();
            if condition(&totals) {
                return totals;
            }
            assert!(Instant::now() < deadline, "{what}: {totals:?}");
            std::thread::sleep(Duration::from_millis(2));
        }
    }

    /// Waits until a counter's sum over all shards equals `expected`. A counter may be updated after its
    /// packet was sent.
    pub(crate) fn wait_for(&self, metric: fn(&ShardTotals) -> u64, expected: u64) -> Vec<ShardTotals> {
        self.wait("a figure", |totals| sum(totals, metric) == expected)
    }

    pub(crate) fn wait_for_drops(&self, reason: DropReason, count: u64) {
        self.wait(reason.name(), |totals| dropped(totals, reason) == count);
    }

    /// Waits for the next message from `shard` to the control plane.
    pub(crate) fn next(&mut self, shard: usize) -> InboundMessage {
        let deadline = Instant::now() + WAIT_TIMEOUT;
        loop {
            if let Ok(message) = self.inbound[shard].try_recv() {
                return message;
            }
            assert!(Instant::now() < deadline, "nothing for the control side of shard {shard}");
            std::thread::sleep(Duration::from_millis(1));
        }
    }
}

pub(crate) fn sum(totals: &[ShardTotals], metric: impl Fn(&ShardTotals) -> u64) -> u64 {
    totals.iter().map(metric).sum()
}

pub(crate) fn dropped(totals: &[ShardTotals], reason: DropReason) -> u64 {
    totals.iter().map(|shard| shard.dropped(reason)).sum()
}

pub(crate) struct Lac {
    pub socket: UdpSocket,
}

impl Lac {
    pub(crate) fn new(address: &str) -> Self {
        let socket = UdpSocket::bind(address).expect("a loopback socket");
        socket.set_read_timeout(Some(WAIT_TIMEOUT)).expect("a timeout");
        Self { socket }
    }

    pub(crate) fn address(&self) -> SocketAddr {
        self.socket.local_addr().expect("it is bound")
    }

    pub(crate) fn send(&self, datagram: &[u8], to: SocketAddr) {
        self.socket.send_to(datagram, to).expect("sending on loopback");
    }

    pub(crate) fn receive(&self) -> (Vec<u8>, SocketAddr) {
        let mut buffer = [0; 4096];
        let (length, from) = self.socket.recv_from(&mut buffer).expect("a datagram arrives");
        (buffer[..length].to_vec(), from)
    }

    /// A datagram and the TOS or Traffic Class of its IP header.
    pub(crate) fn receive_with_tos(&self) -> (Vec<u8>, u8) {
        let mut buffer = [0; 4096];
        let mut control = nix::cmsg_space!(i32, i32);
        let mut slices = [IoSliceMut::new(&mut buffer)];
        let fd = self.socket.as_raw_fd();
        let message = recvmsg::<SockaddrStorage>(fd, &mut slices, Some(&mut control), MsgFlags::empty())
            .expect("a datagram arrives");
        let tos = message.cmsgs().expect("whole control messages").find_map(|message| match message {
            ControlMessageOwned::Ipv4Tos(tos) => Some(tos),
            ControlMessageOwned::Ipv6TClass(class) => Some(class as u8),
            _ => None,
        });
        let (length, tos) = (message.bytes, tos.expect("the kernel reports the TOS"));
        (buffer[..length].to_vec(), tos)
    }
}

/// Sends `payload` in one call with UDP GSO, as datagrams of `size` bytes.
pub(crate) fn send_burst(socket: &UdpSocket, payload: &[u8], size: u16, to: SocketAddr) {
    let (slices, control) = ([IoSlice::new(payload)], [ControlMessage::UdpGsoSegments(&size)]);
    let to = SockaddrStorage::from(to);
    let sent = sendmsg(socket.as_raw_fd(), &slices, &control, MsgFlags::empty(), Some(&to));
    assert_eq!(sent, Ok(payload.len()));
}

/// An unsequenced data message.
pub(crate) fn data(tunnel: u16, session: u16, frame: &[u8]) -> Vec<u8> {
    let [t1, t2] = tunnel.to_be_bytes();
    let [s1, s2] = session.to_be_bytes();
    [&[0, 2, t1, t2, s1, s2], frame].concat()
}

/// An IPv4 packet in a data message.
pub(crate) fn ip_data(tunnel: u16, session: u16, packet: &[u8]) -> Vec<u8> {
    data(tunnel, session, &[&[0xff, 3, 0, 0x21], packet].concat())
}

/// An acknowledgement without a body.
pub(crate) fn zlb(tunnel: u16) -> Vec<u8> {
    let [t1, t2] = tunnel.to_be_bytes();
    vec![0xc8, 2, 0, 12, t1, t2, 0, 0, 0, 1, 0, 1]
}

/// An Echo-Request with `payload` octets of payload and the given TOS.
pub(crate) fn ping(from: [u8; 4], to: Ipv4Addr, sequence: u16, payload: usize, tos: u8) -> Vec<u8> {
    let mut packet = Vec::new();
    PacketBuilder::ipv4(from, to.octets(), 64)
        .icmpv4_echo_request(7, sequence)
        .write(&mut packet, &vec![0x5a; payload])
        .expect("writing to a Vec");
    packet[1] = tos;
    set_checksum(&mut packet);
    packet
}

/// Recomputes the checksum of an IPv4 header without options.
pub(crate) fn set_checksum(packet: &mut [u8]) {
    let header = etherparse::Ipv4HeaderSlice::from_slice(packet).expect("well formed").to_header();
    packet[10..12].copy_from_slice(&header.calc_header_checksum().to_be_bytes());
}
