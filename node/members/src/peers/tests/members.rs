//! Tests of the traffic between legitimate members.

use holdfast_cluster::NodeId;
use holdfast_config::MemberAddress;
use holdfast_telemetry::metrics::{Counter, Limit};
use tokio::net::TcpListener;

use super::fixture::{RecordedPeerEvent, RunningMember, TestCluster, hello, identity, runtime, wait_until};
use crate::peers::limits::{
    ANCHORED_QUEUE_BYTES_MAX, DATAGRAM_OCTETS_MAX, FRAME_OCTETS_MAX, LONG_OCTETS_MIN, QUEUE_OCTETS_MAX,
    RAFT_OCTETS_MAX,
};
use crate::peers::stream::{read_hello, write_hello};
use crate::peers::{Frame, RelayedControlMessage, TcpForwardedPacket};

fn anchored_packet(octets: usize) -> Frame {
    Frame::Passed(TcpForwardedPacket { tunnel: 0x0102, packet: vec![0x45; octets] })
}

fn relay() -> Frame {
    Frame::Relay(RelayedControlMessage {
        epoch: 7,
        from: "192.0.2.1:1701".parse().expect("an address"),
        to: "[2001:db8::1]:1701".parse().expect("an address"),
        tunnel: 0x0102,
        session: Some(0),
        octets: vec![0xc8, 2],
    })
}

/// The frames that a member has received, each with its sender.
fn received_frames(member: &RunningMember) -> impl Iterator<Item = (u64, Frame)> {
    member.events.events().into_iter().filter_map(|event| match event {
        RecordedPeerEvent::Frame(from, frame) => Some((from, frame)),
        _ => None,
    })
}

#[test]
fn frames_arrive_in_order_and_datagrams_arrive_in_both_directions() {
    let world = TestCluster::new(2);
    let nodes = world.start_all();
    for (here, remote) in [(0, 1), (1, 0)] {
        let (me, you) = (here as u64 + 1, remote as u64 + 1);
        let mut expected =
            vec![relay(), Frame::Message(vec![1]), Frame::Counters(Vec::new()), anchored_packet(1)];
        expected.extend((0..500_u32).map(|n| Frame::Raft(n.to_be_bytes().repeat(n as usize))));
        expected.push(Frame::Raft(vec![9; LONG_OCTETS_MIN]));
        for frame in &expected {
            assert!(nodes[here].handle.send(NodeId::new(you), frame.clone()));
        }
        assert!(nodes[here].handle.send_datagram(NodeId::new(you), vec![5; DATAGRAM_OCTETS_MAX]));
        let datagram = RecordedPeerEvent::Datagram(me, vec![5; DATAGRAM_OCTETS_MAX]);
        wait_until("the last", || {
            nodes[remote].events.has(&datagram)
                && nodes[remote].count(Counter::PeersFramesReceived) == expected.len() as u64
        });
        assert!(received_frames(&nodes[remote]).eq(expected.into_iter().map(|frame| (me, frame))));
        wait_until("the queue is empty", || nodes[here].handle.status()[0].queued_octets == 0);
    }
}

#[test]
fn oversized_frames_and_frames_for_unconnected_nodes_are_dropped() {
    let world = TestCluster::new(2);
    let node = world.start(1, 1);
    assert!(!node.handle.send(NodeId::new(2), Frame::Message(vec![1])));
    assert!(!node.handle.send(NodeId::new(3), Frame::Message(vec![1])));
    assert!(!node.handle.send_datagram(NodeId::new(2), vec![1]));
    assert_eq!(node.count(Counter::PeersFramesUnreachable), 2);
    let _other = world.start(2, 1);
    wait_until("connected", || node.connected() == [2]);
    assert!(!node.handle.send(NodeId::new(2), Frame::Message(vec![0; FRAME_OCTETS_MAX])));
    assert!(!node.handle.send(NodeId::new(2), Frame::Raft(vec![0; RAFT_OCTETS_MAX + 1])));
    assert!(!node.handle.send_datagram(NodeId::new(2), vec![0; DATAGRAM_OCTETS_MAX + 1]));
    assert_eq!(node.count(Counter::PeersFramesDropped), 2);
    assert_eq!(node.count(Counter::PeersDatagramsDropped), 2);
}

/// A short message that is sent after a snapshot arrives before it.
#[test]
fn a_long_message_does_not_keep_short_ones_waiting() {
    let world = TestCluster::new(2);
    let nodes = world.start_all();
    let long = Frame::Raft((0..100_000_000_u32).map(|n| (n >> 8) as u8).collect());
    let short = Frame::Raft(vec![1]);
    // Clone first, so that the three sends follow each other without delay.
    let (sent, another, sent_short) = (long.clone(), long.clone(), short.clone());
    let taken = [sent, another, sent_short].map(|frame| nodes[0].handle.send(NodeId::new(2), frame));
    assert_eq!(taken, [true, false, true], "one long message at a time");
    wait_until("both", || nodes[1].count(Counter::PeersFramesReceived) == 2);
    assert!(received_frames(&nodes[1]).eq([(1, short), (1, long)]));
}

#[test]
fn member_is_reported_down_and_reconnects_after_a_restart() {
    let world = TestCluster::new(3);
    let mut nodes = world.start_all();
    for node in &nodes {
        node.events.clear();
    }
    drop(nodes.pop());
    for node in &nodes {
        wait_until("refused", || node.events.has(&RecordedPeerEvent::Down(3, true)));
        assert!(node.events.has(&RecordedPeerEvent::Down(3, false)));
    }
    assert_eq!(nodes[0].connected(), [2]);
    assert!(nodes[0].handle.status()[1].last_error.is_some());
    let third = world.start(3, 2);
    for node in &nodes {
        wait_until("up again", || node.events.has(&RecordedPeerEvent::Up(3, 2)));
    }
    wait_until("up there", || third.connected() == [1, 2]);
    assert!(nodes[0].handle.send(NodeId::new(3), Frame::Message(vec![3])));
    assert!(nodes[0].handle.send_datagram(NodeId::new(3), vec![3]));
    wait_until("frame and datagram", || {
        third.events.has(&RecordedPeerEvent::Frame(1, Frame::Message(vec![3])))
            && third.events.has(&RecordedPeerEvent::Datagram(1, vec![3]))
    });
    let downs = |node: u64| {
        let events = nodes[0].events.events();
        events.iter().filter(|event| matches!(event, RecordedPeerEvent::Down(n, _) if *n == node)).count()
    };
    assert_eq!((downs(2), downs(3)), (0, 2));
}

/// The third member's process has stopped reading. Only its own send queue fills up.
#[test]
fn stalled_peer_has_a_bounded_queue_and_is_disconnected() {
    let world = TestCluster::new(3);
    let issued = world.issue(3);
    let runtime = runtime();
    let listener = runtime.block_on(TcpListener::bind(world.address(3))).expect("bound");
    let (first, second) = (world.start(1, 1), world.start(2, 1));
    let stalled = runtime.block_on(async {
        let acceptor = world.acceptor(&issued);
        loop {
            let (tcp, from) = listener.accept().await.expect("a connection");
            if from.ip() != world.address(1).ip() {
                continue;
            }
            let mut tls = acceptor.accept(tcp).await.expect("a handshake");
            read_hello(&mut tls, &identity(1)).await.expect("a Hello");
            write_hello(&mut tls, &hello(3, 1)).await.expect("written");
            return (listener, tls);
        }
    });
    wait_until("up", || first.connected() == [2, 3]);
    let mut packets = 0;
    while first.handle.send(NodeId::new(3), anchored_packet(60_000)) {
        packets += 1;
        assert!(packets < 2_000, "subscriber packets have no separate queue limit");
    }
    assert!(first.handle.status()[1].queued_octets <= ANCHORED_QUEUE_BYTES_MAX);
    assert!(first.metrics.hits(Limit::PeerPassed) > 0 && first.metrics.hits(Limit::PeerQueue) == 0);
    let frame = || Frame::Raft(vec![0; 1_000_000]);
    let mut sent = 0;
    while first.handle.send(NodeId::new(3), frame()) {
        sent += 1;
        assert!(sent < 200, "the queue is unbounded");
    }
    assert!(first.handle.status()[1].queued_octets <= QUEUE_OCTETS_MAX);
    assert!(first.count(Counter::PeersFramesDropped) > 0 && first.metrics.hits(Limit::PeerQueue) > 0);
    assert!(first.handle.send(NodeId::new(2), Frame::Message(vec![1])));
    wait_until("node 2 receives the frame", || {
        second.events.has(&RecordedPeerEvent::Frame(1, Frame::Message(vec![1])))
    });
    wait_until("dropped", || first.events.has(&RecordedPeerEvent::Down(3, false)));
    assert!(!first.events.has(&RecordedPeerEvent::Down(3, true)), "it still listens");
    drop(stalled);
}

#[test]
fn members_can_be_added_removed_and_readdressed_at_run_time() {
    let mut world = TestCluster::new(3);
    let new_member = world.members[2].clone();
    world.members.pop();
    let nodes = world.start_all();
    world.members.push(new_member);
    let third = world.start(3, 1);
    let told = |members: &[holdfast_config::MemberConfig]| {
        nodes.iter().for_each(|node| node.handle.set_members(members));
    };
    told(&world.members);
    wait_until("the third has come", || {
        let status = nodes.iter().flat_map(|node| node.handle.status());
        third.connected() == [1, 2] && status.into_iter().all(|peer| peer.heard && peer.connected.is_some())
    });
    let boot = |node: &RunningMember| node.handle.status()[0].connected;
    let before = boot(&nodes[0]);
    // The new address of member 2 affects neither its established connection nor its datagrams.
    let mut moved = world.members.clone();
    moved[1].address = MemberAddress::At(([127, 0, 0, 1], 1710).into());
    nodes[0].handle.set_members(&moved);
    assert_eq!(nodes[0].handle.status()[0].member, moved[1]);
    assert!(nodes[0].handle.send_datagram(NodeId::new(2), vec![7]));
    wait_until("the datagram", || nodes[1].events.has(&RecordedPeerEvent::Datagram(1, vec![7])));
    assert!(boot(&nodes[0]) >= before && before.is_some());
    told(&world.members[..2]);
    wait_until("node 3 is disconnected", || {
        third.connected().is_empty()
            && third.handle.status().iter().all(|peer| !peer.heard)
            && nodes.iter().all(|node| node.count(Counter::PeersLost) == 1)
    });
    assert_eq!((nodes[0].connected(), nodes[1].connected()), (vec![2], vec![1]));
    assert!(!nodes[0].handle.send(NodeId::new(3), Frame::Message(vec![1])));
    wait_until("node 3 is rejected as unknown", || nodes[0].count(Counter::PeersRefusedNode) > 0);
    // A removed member can be added again.
    told(&world.members);
    wait_until("the third is back", || third.connected() == [1, 2]);
}

#[test]
fn member_with_a_dns_name_is_resolved_and_connected() {
    let mut world = TestCluster::new(2);
    let free = std::net::TcpListener::bind("127.0.0.1:0").and_then(|listener| listener.local_addr());
    let address = free.expect("a free port");
    world.members[1].address = MemberAddress::At(address);
    let second = world.start(2, 1);
    world.members[1].address = MemberAddress::Named { host: "localhost".to_owned(), port: address.port() };
    let first = world.start(1, 1);
    wait_until("both know each other", || {
        first.connected() == [2] && second.connected() == [1] && first.handle.status()[0].heard
    });
    assert_eq!(first.handle.addresses(), [(NodeId::new(2), address.ip())]);
}
