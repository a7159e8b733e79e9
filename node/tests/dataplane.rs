//! Tests of the packet threads over loopback sockets. They use no TUN interface, and need no privileges.

mod packet_harness;

use std::assert_matches;
use std::collections::BTreeSet;
use std::net::{Ipv6Addr, SocketAddr};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use holdfast_cluster::NodeId;
use holdfast_dataplane::mppe::{KeyChain, KeyCheckpoint};
use holdfast_dataplane::sequence::{BLOCK, SendSequence};
use holdfast_dataplane::{DropReason, SharedSessionState, TableUpdate};
use holdfast_io::inbound::INBOUND_CAPACITY;
use holdfast_io::inter_node::{Destination, SenderThreadId, wire};
use holdfast_io::{
    InboundMessage, InterNodeError, InterNodeTransport, PppFrameAddressing, SocketGroup, clock,
};
use holdfast_protocol::TunnelId;
use nix::sys::socket::setsockopt;
use nix::sys::socket::sockopt::{IpRecvTos, Ipv6RecvTClass};

use packet_harness::*;

const SHARDS: usize = 4;

/// The P bit in the first octet of a data message. It is set on PPP control frames and echo replies.
const PRIORITY: u8 = 0x01;

/// Tunnel IDs with several different high bytes, chosen so that every shard (packet thread) gets some.
const TUNNELS: [u16; 8] = [0x0101, 0x0102, 0x0103, 0x0104, 0x2000, 0x2100, 0x7f03, 0xff02];

fn subscriber(tunnel: u16) -> [u8; 4] {
    let [high, low] = tunnel.to_be_bytes();
    [10, 0, high, low]
}

/// An LNS with one session (1) in each of [`TUNNELS`], all of one LAC.
fn with_tunnels(listen: &str) -> (Lns, Lac) {
    let lns = Lns::start(listen, SHARDS, None);
    let lac = Lac::new(listen);
    for tunnel in TUNNELS {
        lns.add_tunnel(tunnel, lac.address(), lns.address());
        lns.add_session(tunnel, 1, subscriber(tunnel));
    }
    (lns, lac)
}

fn tunnels_of(shard: usize) -> u64 {
    TUNNELS.iter().filter(|tunnel| tunnel_id(**tunnel).shard(SHARDS) == shard).count() as u64
}

fn pings_are_answered_on_their_own_shard(listen: &str) {
    let (lns, lac) = with_tunnels(listen);
    for sequence in 0..5 {
        for tunnel in TUNNELS {
            lac.send(&ip_data(tunnel, 1, &ping(subscriber(tunnel), OWN, sequence, 32, 0)), lns.address());
        }
    }
    let mut answered = BTreeSet::new();
    for _ in 0..5 * TUNNELS.len() {
        let (datagram, from) = lac.receive();
        assert_eq!(from, lns.address());
        assert_eq!((&datagram[..2], datagram[4..10].to_vec()), (&[0, 2][..], vec![0, 1, 0xff, 3, 0, 0x21]));
        let tunnel = u16::from_be_bytes([datagram[2], datagram[3]]);
        assert_eq!(datagram[10..][16..20], subscriber(tunnel), "to the subscriber");
        assert_eq!(datagram[10..][20], 0, "an Echo-Reply");
        assert!(answered.insert((tunnel, datagram[10..][27])), "answered twice");
    }
    let totals = lns.wait_for(|shard| shard.uplink, 5 * TUNNELS.len() as u64);
    for (shard, totals) in totals.iter().enumerate() {
        assert_eq!(totals.uplink, 5 * tunnels_of(shard), "shard {shard}");
        assert_eq!(
            (totals.received, totals.handed_over),
            (totals.uplink, 0),
            "the kernel steered every packet"
        );
    }
}

#[test]
fn each_tunnel_stays_on_its_shard_over_ipv4() {
    pings_are_answered_on_their_own_shard("127.0.0.1:0");
}

#[test]
fn each_tunnel_stays_on_its_shard_over_ipv6() {
    pings_are_answered_on_their_own_shard("[::1]:0");
}

/// A GSO super-packet with several tunnels arrives at one socket, and that shard hands the datagrams to the
/// others.
#[test]
fn datagrams_of_other_shards_are_handed_over() {
    let (lns, lac) = with_tunnels("127.0.0.1:0");
    let each = TUNNELS.map(|tunnel| ip_data(tunnel, 1, &ping(subscriber(tunnel), OWN, 1, 32, 0)));
    let size = each[0].len() as u16;
    send_burst(&lac.socket, &each.concat(), size, lns.address());
    let answered: BTreeSet<Vec<u8>> = TUNNELS.iter().map(|_| lac.receive().0[2..4].to_vec()).collect();
    assert_eq!(answered.len(), TUNNELS.len());
    let totals = lns.wait_for(|shard| shard.uplink, TUNNELS.len() as u64);
    let first = tunnel_id(TUNNELS[0]).shard(SHARDS);
    let foreign = TUNNELS.len() as u64 - tunnels_of(first);
    for (shard, totals) in totals.iter().enumerate() {
        let at_first = shard == first;
        assert_eq!(totals.received, if at_first { TUNNELS.len() as u64 } else { 0 });
        assert_eq!(totals.handed_over, if at_first { foreign } else { 0 });
        assert_eq!(totals.taken_over, if at_first { 0 } else { tunnels_of(shard) });
        assert_eq!(totals.uplink, tunnels_of(shard));
    }
}

#[test]
fn control_messages_are_sharded_by_tunnel_and_sccrqs_by_source_port() {
    let (mut lns, lac) = with_tunnels("127.0.0.1:0");
    for tunnel in TUNNELS {
        let mut datagram = zlb(tunnel);
        datagram.push(0xee); // beyond the message's Length
        lac.send(&datagram, lns.address());
        let message = lns.next(tunnel_id(tunnel).shard(SHARDS));
        let (from, to) = (lac.address(), lns.address());
        assert_eq!(message, InboundMessage::Control { from, to, tunnel, datagram: zlb(tunnel) });
    }
    for _ in 0..4 {
        let foreign = Lac::new("127.0.0.1:0");
        foreign.send(&zlb(0), lns.address());
        let message = lns.next(usize::from(foreign.address().port()) % SHARDS);
        assert_matches!(message, InboundMessage::Control { tunnel: 0, from, .. } if from == foreign.address());
    }
}

#[test]
fn ppp_control_goes_to_the_tunnels_shard() {
    let (mut lns, lac) = with_tunnels("127.0.0.1:0");
    let frame = [0xff, 3, 0xc0, 0x21, 9, 1, 0, 8, 0, 0, 0, 0];
    lac.send(&data(0x0102, 1, &frame), lns.address());
    let (tunnel, session) = (tunnel_id(0x0102), session_id(1));
    assert_eq!(
        lns.next(tunnel.shard(SHARDS)),
        InboundMessage::Ppp { tunnel, session, frame: frame.to_vec() }
    );
}

#[test]
fn s_7_s_8_s_90_unknown_and_spoofed_packets_are_counted_and_not_answered() {
    let (lns, lac) = with_tunnels("127.0.0.1:0");
    let foreign = Lac::new("127.0.0.1:0");
    lac.send(&zlb(0x0909), lns.address());
    lac.send(&data(0x0909, 1, &[0xff, 3, 0xc0, 0x21, 1]), lns.address());
    lac.send(&data(0x0101, 0, &[0xff, 3, 0xc0, 0x21, 1]), lns.address());
    foreign.send(&zlb(0x0101), lns.address());
    foreign.send(&data(0x0101, 1, &[0xff, 3, 0xc0, 0x21, 1]), lns.address());
    lns.wait_for_drops(DropReason::UnknownTunnel, 2);
    lns.wait_for_drops(DropReason::UnknownSession, 1);
    lns.wait_for_drops(DropReason::Spoof, 2);
    assert_eq!(lns.dataplane.totals().iter().map(|shard| shard.sent).sum::<u64>(), 0);
}

#[test]
fn replies_are_sent_from_the_requests_destination_address() {
    let mut lns = Lns::start("0.0.0.0:0", SHARDS, None);
    let lac = Lac::new("127.0.0.1:0");
    let target = format!("127.0.0.7:{}", lns.address().port()).parse().expect("an address");
    lac.send(&zlb(0), target);
    let shard = usize::from(lac.address().port()) % SHARDS;
    let InboundMessage::Control { from, to, .. } = lns.next(shard) else {
        panic!("expected a control message")
    };
    assert_eq!((from, to), (lac.address(), target));
    lns.dataplane.send_control(shard, Some(to), from, zlb(9)).expect("the queue has capacity");
    assert_eq!(lac.receive(), (zlb(9), target));
    lns.add_tunnel(0x0101, from, to);
    lns.add_session(0x0101, 1, [10, 0, 0, 1]);
    lac.send(&ip_data(0x0101, 1, &ping([10, 0, 0, 1], OWN, 1, 8, 0)), target);
    assert_eq!(lac.receive().1, target, "user data too");
}

#[test]
fn ipv6_wildcard_socket_reports_the_destination_address() {
    let mut lns = Lns::start("[::]:0", SHARDS, None);
    let lac = Lac::new("[::1]:0");
    let target = SocketAddr::new(Ipv6Addr::LOCALHOST.into(), lns.address().port());
    lac.send(&zlb(0), target);
    let shard = usize::from(lac.address().port()) % SHARDS;
    let InboundMessage::Control { from, to, .. } = lns.next(shard) else {
        panic!("expected a control message")
    };
    assert_eq!((from, to), (lac.address(), target));
    lns.dataplane.send_control(shard, Some(to), from, zlb(9)).expect("the queue has capacity");
    assert_eq!(lac.receive(), (zlb(9), target));
}

#[test]
fn dscp_is_copied_to_the_outer_header_but_ecn_is_not() {
    for listen in ["127.0.0.1:0", "[::1]:0"] {
        let (lns, lac) = with_tunnels(listen);
        if lac.address().is_ipv6() {
            setsockopt(&lac.socket, Ipv6RecvTClass, &true).expect("an option");
        } else {
            setsockopt(&lac.socket, IpRecvTos, &true).expect("an option");
        }
        for tos in [0xb8, 0x2b, 0] {
            lac.send(&ip_data(0x0101, 1, &ping(subscriber(0x0101), OWN, 1, 8, tos)), lns.address());
            let (datagram, outer) = lac.receive_with_tos();
            assert_eq!((datagram[11], outer), (tos, tos & 0xfc));
        }
    }
}

#[test]
fn s_101_an_answer_larger_than_the_mtu_comes_in_fragments() {
    let (lns, lac) = with_tunnels("127.0.0.1:0");
    lac.send(&ip_data(0x0101, 1, &ping(subscriber(0x0101), OWN, 1, 1472, 0)), lns.address());
    let lengths = [lac.receive().0.len(), lac.receive().0.len()];
    assert_eq!(lengths, [10 + 1396, 10 + 124]);
}

fn route(lns: &Lns, lac: &Lac, sequencing: bool, shared: Arc<SharedSessionState>) -> PppFrameAddressing {
    PppFrameAddressing {
        tunnel: tunnel_id(0x0101),
        session: session_id(2),
        local: Some(lns.address()),
        peer: lac.address(),
        encapsulation: holdfast_dataplane::Encapsulation::V2(tunnel_id(0x0a0b), session_id(0x0c0d)),
        sequencing,
        shared,
    }
}

#[test]
fn ppp_frame_is_sent_unless_its_deadline_has_passed() {
    let (lns, lac) = with_tunnels("127.0.0.1:0");
    let shared = Arc::new(SharedSessionState::new(SHARDS, SendSequence::default()));
    let route = route(&lns, &lac, false, shared);
    let frame = vec![0xff, 3, 0xc0, 0x21, 1, 1, 0, 4];
    let now = clock::since_boot();
    let send = |fresh_until| lns.send_ppp(route.clone(), frame.clone(), fresh_until);
    send(Some(now - Duration::from_millis(1))).expect("the queue has capacity");
    lns.wait_for_drops(DropReason::Stale, 1);
    send(Some(now + Duration::from_secs(60))).expect("the queue has capacity");
    send(None).expect("the queue has capacity");
    let expected = [&[PRIORITY, 2, 0x0a, 0x0b, 0x0c, 0x0d], &frame[..]].concat();
    assert_eq!([lac.receive().0, lac.receive().0], [expected.clone(), expected]);
}

#[test]
fn ppp_control_and_data_draw_from_one_block_of_sequence_numbers() {
    let (mut lns, lac) = with_tunnels("127.0.0.1:0");
    let mut entry = lns.session(0x0101, 2, [10, 0, 0, 2]);
    entry.sequencing = true;
    entry.shared = Arc::new(SharedSessionState::new(SHARDS, SendSequence::new(BLOCK, BLOCK + 3)));
    let shared = Arc::clone(&entry.shared);
    lns.update(TableUpdate::Session(entry));
    let route = route(&lns, &lac, true, Arc::clone(&shared));
    let ppp = || lns.send_ppp(route.clone(), vec![0xff, 3, 0xc0, 0x21, 1, 1, 0, 4], None);
    let ns = |lac: &Lac| {
        let datagram = lac.receive().0;
        assert_eq!((datagram[0] & !PRIORITY, datagram[1]), (0x08, 2));
        u64::from(u16::from_be_bytes([datagram[6], datagram[7]]))
    };
    ppp().expect("the queue has capacity");
    assert_eq!(ns(&lac), BLOCK);
    lac.send(&sequenced_ping(0), lns.address());
    assert_eq!(ns(&lac), BLOCK + 1);
    ppp().expect("the queue has capacity");
    assert_eq!(ns(&lac), BLOCK + 2);
    ppp().expect("the queue has capacity");
    lac.send(&sequenced_ping(1), lns.address());
    lns.wait_for_drops(DropReason::SequenceExhausted, 2);
    let (tunnel, session, reserved) = (tunnel_id(0x0101), session_id(2), BLOCK + 3);
    let shard = tunnel.shard(SHARDS);
    assert_eq!(lns.next(shard), InboundMessage::SequenceLow { tunnel, session, reserved });
    assert!(lns.inbound[shard].try_recv().is_err(), "only one request");
    shared.sequence.grant(2 * BLOCK);
    lns.send_ppp(route, vec![0xff, 3, 0xc0, 0x21, 1, 1, 0, 4], None).expect("the queue has capacity");
    assert_eq!(ns(&lac), BLOCK + 3);
}

#[test]
fn mppe_session_drops_clear_text_and_holds_packets_until_it_has_keys() {
    let (mut lns, lac) = with_tunnels("127.0.0.1:0");
    let (tunnel, down, up) = (tunnel_id(0x0101), [1; 16], [2; 16]);
    let mut entry = lns.session(0x0101, 2, [10, 0, 0, 2]);
    let stored = KeyCheckpoint::new(&down, &up);
    entry.mppe = Some(Box::new(stored));
    lns.update(TableUpdate::Anchor(tunnel.group(), true));
    lns.update(TableUpdate::Session(entry.clone()));

    let packet = ping([10, 0, 0, 2], OWN, 1, 8, 0);
    lac.send(&ip_data(0x0101, 2, &packet), lns.address());
    lns.wait_for_drops(DropReason::Unencrypted, 1);
    let mut frame = [&[0xff, 3, 0, 0xfd, 0, 0, 0, 0x21], &packet[..]].concat();
    let mut forged = frame.clone();
    KeyChain::new(&down).encrypt(&mut forged[4..]);
    lac.send(&data(0x0101, 2, &forged), lns.address());
    lns.wait_for_drops(DropReason::Undecryptable, 1);

    KeyChain::new(&up).encrypt(&mut frame[4..]);
    lac.send(&data(0x0101, 2, &frame), lns.address());
    let InboundMessage::Mppe { request, .. } = lns.next(tunnel.shard(SHARDS)) else {
        panic!("the answer needs a key")
    };
    let totals = lns.wait("nothing", |_| true);
    assert_eq!(sum(&totals, |shard| shard.downlink), 0);
    entry.mppe = stored.after(&request).map(Box::new);
    lns.update(TableUpdate::Session(entry));
    let mut answer = lac.receive().0;
    assert_eq!(answer[6..12], [0xff, 3, 0, 0xfd, 0x90, 0]);
    // RC4 decrypts by encrypting again.
    KeyChain::new(&down).encrypt(&mut answer[10..]);
    assert_eq!((&answer[12..15], &answer[30..34]), (&[0, 0x21, 0x45][..], &[10, 0, 0, 2][..]));
}

/// The control plane sends an SCCRP right after its update, so the LAC's reply must find the tunnel.
#[test]
fn table_update_applies_before_the_next_datagram() {
    let lns = Lns::start("127.0.0.1:0", SHARDS, None);
    let lac = Lac::new("127.0.0.1:0");
    for tunnel in 1..=2000 {
        lns.add_tunnel(tunnel, lac.address(), lns.address());
        lac.send(&zlb(tunnel), lns.address());
    }
    let totals = lns.wait("2000 messages", |totals| sum(totals, |shard| shard.received) == 2000);
    assert_eq!(dropped(&totals, DropReason::UnknownTunnel), 0);
}

/// Sends `datagram` `count` times, no faster than the thread reads.
fn flood(lns: &Lns, lac: &Lac, datagram: &[u8], count: u64) {
    let before = lns.dataplane.totals()[0].received;
    for sent in 1..=count {
        lac.send(datagram, lns.address());
        if sent % 64 == 0 || sent == count {
            lns.wait("the thread to keep up", |totals| totals[0].received == before + sent);
        }
    }
}

#[test]
fn full_control_queue_drops_sccrqs_before_other_messages() {
    let lns = Lns::start("127.0.0.1:0", 1, None);
    let lac = Lac::new("127.0.0.1:0");
    lns.add_tunnel(1, lac.address(), lns.address());
    let half = INBOUND_CAPACITY as u64 / 2;
    flood(&lns, &lac, &zlb(0), half + 10);
    lns.wait_for_drops(DropReason::SetupFull, 10);
    flood(&lns, &lac, &zlb(1), half + 10);
    lns.wait_for_drops(DropReason::InboundFull, 10);
    lns.wait_for(|shard| shard.control, 2 * half);
}

#[test]
fn shutdown_flushes_queued_messages_and_frees_the_address() {
    let lns = Lns::start("127.0.0.1:0", SHARDS, None);
    let lac = Lac::new("127.0.0.1:0");
    for shard in 0..SHARDS {
        lns.dataplane.send_control(shard, None, lac.address(), zlb(9)).expect("the queue has capacity");
    }
    lns.dataplane.shutdown();
    for _ in 0..SHARDS {
        assert_eq!(lac.receive(), (zlb(9), lns.address()));
    }
    SocketGroup::open(&[lns.address()], 1).expect("the address is free again");
    assert!(lns.dataplane.send_control(0, None, lac.address(), zlb(9)).is_err());
}

/// A mock of the other node that owns the sessions with data sequence numbers, and must therefore send their
/// packets. Like an older release, it receives those packets only over TCP. It records or refuses them.
struct MockSessionOwner {
    passed: Mutex<Vec<(TunnelId, Vec<u8>)>>,
    refuses: Mutex<Option<InterNodeError>>,
    socket: std::net::UdpSocket,
}

impl Default for MockSessionOwner {
    fn default() -> Self {
        let socket = std::net::UdpSocket::bind("127.0.0.1:0").expect("a free port");
        nix::sys::socket::setsockopt(&socket, nix::sys::socket::sockopt::ReusePort, &true)
            .expect("an option");
        Self { passed: Mutex::default(), refuses: Mutex::default(), socket }
    }
}

impl InterNodeTransport for MockSessionOwner {
    fn round_trip(&self, _: NodeId) -> Option<std::time::Duration> {
        None
    }

    fn owner(&self, _: TunnelId) -> Option<NodeId> {
        (*self.refuses.lock().expect("not poisoned") != Some(InterNodeError::NoOwner))
            .then_some(NodeId::new(2))
    }

    fn destination(&self, _: NodeId) -> Option<Arc<Destination>> {
        None
    }

    fn send_by_stream(&self, _: NodeId, tunnel: TunnelId, packet: &[u8]) -> bool {
        let is_taken = self.refuses.lock().expect("not poisoned").is_none();
        let mut passed = self.passed.lock().expect("not poisoned");
        passed.extend(is_taken.then(|| (tunnel, packet.to_vec())));
        is_taken
    }

    fn source(&self, _: u64) -> Option<(NodeId, Arc<wire::Key>)> {
        None
    }

    fn confirm(&self, _: NodeId, _: SenderThreadId) {}

    fn socket(&self) -> std::os::fd::BorrowedFd<'_> {
        std::os::fd::AsFd::as_fd(&self.socket)
    }
}

/// Starts a node with the sequenced session 0x0101/2, whose sequence numbers `owner` assigns.
fn with_sequenced(owner: Option<Arc<MockSessionOwner>>) -> (Lns, Lac, Arc<SharedSessionState>) {
    let transport = owner.map(|owner| owner as Arc<dyn InterNodeTransport>);
    let lns = Lns::start_in_cluster("127.0.0.1:0", SHARDS, None, transport);
    let lac = Lac::new("127.0.0.1:0");
    lns.add_tunnel(0x0101, lac.address(), lns.address());
    let mut entry = lns.session(0x0101, 2, [10, 0, 0, 2]);
    entry.sequencing = true;
    entry.shared = Arc::new(SharedSessionState::new(SHARDS, SendSequence::elsewhere(BLOCK)));
    let shared = Arc::clone(&entry.shared);
    lns.update(TableUpdate::Session(entry));
    (lns, lac, shared)
}

/// Builds a sequenced ping from the subscriber to the node. Its reply is a downstream packet.
fn sequenced_ping(ns: u8) -> Vec<u8> {
    let packet = ping([10, 0, 0, 2], OWN, 1, 8, 0);
    [&[0x08, 2, 1, 1, 0, 2, 0, ns, 0, 0, 0xff, 3, 0, 0x21], &packet[..]].concat()
}

#[test]
fn packets_of_a_sequenced_session_are_forwarded_unchanged_to_its_owner() {
    let owner = Arc::new(MockSessionOwner::default());
    let (lns, lac, shared) = with_sequenced(Some(owner.clone()));
    // This node must not use a block of sequence numbers that is reserved for the owner.
    shared.sequence.grant(2 * BLOCK);
    lac.send(&sequenced_ping(0), lns.address());
    lns.wait("it is passed", |totals| sum(totals, |shard| shard.passed_on) == 1);
    let passed = owner.passed.lock().expect("not poisoned").pop().expect("one");
    assert_eq!((passed.0, &passed.1[16..20], passed.1[20]), (tunnel_id(0x0101), &[10, 0, 0, 2][..], 0));
    *owner.refuses.lock().expect("not poisoned") = Some(InterNodeError::NoOwner);
    lac.send(&sequenced_ping(1), lns.address());
    lns.wait_for_drops(DropReason::NoOwner, 1);
    *owner.refuses.lock().expect("not poisoned") = Some(InterNodeError::Full);
    lac.send(&sequenced_ping(2), lns.address());
    lns.wait_for_drops(DropReason::PassFull, 1);
    // This node takes over, and starts after the block that the former owner may have used.
    *owner.refuses.lock().expect("not poisoned") = None;
    shared.sequence.begin_here();
    lac.send(&sequenced_ping(3), lns.address());
    lns.wait_for_drops(DropReason::SequenceExhausted, 1);
    shared.sequence.grant(3 * BLOCK);
    lac.send(&sequenced_ping(4), lns.address());
    let datagram = lac.receive().0;
    assert_eq!((&datagram[..2], &datagram[6..8]), (&[0x08, 2][..], &(2 * BLOCK as u16).to_be_bytes()[..]));
    let totals = lns.wait("one is sent", |totals| sum(totals, |shard| shard.sent) == 1);
    assert_eq!(sum(&totals, |shard| shard.downlink), 1);
}

#[test]
fn standalone_node_drops_packets_that_another_node_must_process() {
    let (lns, lac, _) = with_sequenced(None);
    lac.send(&sequenced_ping(0), lns.address());
    lns.wait_for_drops(DropReason::NoOwner, 1);
}

#[test]
fn packets_from_other_nodes_are_sent_or_dropped_but_never_relayed_again() {
    let owner = Arc::new(MockSessionOwner::default());
    let (lns, lac, shared) = with_sequenced(Some(owner.clone()));
    let sink = lns.dataplane.entrance();
    let packet = ping([10, 1, 1, 1], [10, 0, 0, 2].into(), 1, 8, 0);
    let (tunnel, other) = (tunnel_id(0x0101), ping([10, 1, 1, 1], [10, 0, 0, 9].into(), 1, 8, 0));
    assert!(sink.take(tunnel, &packet));
    lns.wait_for_drops(DropReason::PassAstray, 1);
    shared.sequence.begin_here();
    shared.sequence.grant(2 * BLOCK);
    assert!(sink.take(tunnel, &packet));
    let expected = [&[0x08, 2, 1, 1, 0, 2, 0x10, 0, 0, 0, 0xff, 3, 0, 0x21], &packet[..]].concat();
    assert_eq!(lac.receive().0, expected);
    for (packet, reason) in [
        (other, DropReason::NoRoute),
        (Vec::new(), DropReason::MalformedIp),
        (vec![0x45; 10_000], DropReason::Oversize),
    ] {
        assert!(sink.take(tunnel, &packet));
        lns.wait_for_drops(reason, 1);
    }
    let totals = lns.wait_for(|shard| shard.passed_in, 5);
    assert_eq!(sum(&totals, |shard| shard.passed_on), 0);
    assert!(owner.passed.lock().expect("not poisoned").is_empty());
}

#[test]
fn lcp_echo_is_answered_by_the_packet_thread() {
    let (mut lns, lac) = with_tunnels("127.0.0.1:0");
    let request = [&[0xff, 3, 0xc0, 0x21, 9, 77, 0, 12][..], &MAGICS.peer.to_be_bytes(), b"data"].concat();
    lac.send(&data(0x0101, 1, &request), lns.address());
    let reply = [&[0xff, 3, 0xc0, 0x21, 10, 77, 0, 12][..], &MAGICS.local.to_be_bytes(), b"data"].concat();
    let mut expected = data(0x0101, 1, &reply);
    expected[0] |= PRIORITY;
    assert_eq!(lac.receive(), (expected, lns.address()));
    let totals = lns.wait_for(|shard| shard.lcp_echoes, 1);
    assert_eq!(sum(&totals, |shard| shard.ppp), 0);
    // An unknown magic number, as after a failover that this node has not seen yet. The packet thread does
    // not reply, and passes the frame to the control plane.
    let foreign = [&[0xff, 3, 0xc0, 0x21, 9, 78, 0, 12][..], &[0, 0, 0, 8], b"data"].concat();
    lac.send(&data(0x0101, 1, &foreign), lns.address());
    let InboundMessage::Ppp { frame, .. } = lns.next(tunnel_id(0x0101).shard(SHARDS)) else {
        panic!("no PPP frame");
    };
    assert_eq!(frame, foreign);
}
