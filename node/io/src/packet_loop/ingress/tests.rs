//! Tests of how a packet thread handles datagrams from LACs.

use std::net::UdpSocket;
use std::os::fd::{AsRawFd, OwnedFd};
use std::sync::atomic::Ordering::Relaxed;

use etherparse::PacketBuilder;
use holdfast_dataplane::offload::vnet::VNET_HEADER;
use holdfast_dataplane::offload::{Coalescer, VnetHeader};
use holdfast_dataplane::{SharedSessionState, TableUpdate};
use nix::sys::socket::{
    AddressFamily, ControlMessage, MsgFlags, SockFlag, SockType, SockaddrStorage, sendmsg, socketpair,
};

use super::*;
use crate::inbound::{self, INBOUND_CAPACITY};
use crate::inter_node::tests::LoopbackCluster;
use crate::mailbox::CrossShardDatagrams;
use crate::packet_loop::PollSet;
use crate::packet_loop::egress::tests::join_cluster;
use crate::packet_loop::offload_tests::read_tun_writes;
use crate::packet_loop::stall_recovery::tests::worker;
use crate::poller::Poller;
use crate::samples::entries::{session, tunnel};
use crate::tun::{EnabledOffloads, TunQueue, UringWriter};

/// Creates a worker with TUN offloads and tunnels 4 and 8, each with a session 10. Also returns the LAC's
/// socket and the other end of the TUN queue.
fn worker_with_two_tunnels() -> (Worker, UdpSocket, OwnedFd) {
    let (mut worker, _, _) = worker();
    let (tun, core) =
        socketpair(AddressFamily::Unix, SockType::Datagram, None, SockFlag::SOCK_NONBLOCK).expect("a pair");
    let offload = EnabledOffloads { header: true, tcp: true, udp: true, lacks: 0 };
    worker.shard.tun = Some(TunQueue::new(tun, offload).into());
    worker.coalescer = Coalescer::new(true, true);
    let lac = UdpSocket::bind("127.0.0.1:0").expect("a loopback socket");
    for id in [4, 8] {
        let mut entry = tunnel(id);
        entry.peer = lac.local_addr().expect("a bound socket");
        worker.table.apply(TableUpdate::Tunnel(entry));
        let mut session = session(id, 10, [10, 0, 0, id as u8]);
        session.shared = std::sync::Arc::new(SharedSessionState::new(1, Default::default()));
        worker.table.apply(TableUpdate::Session(session));
    }
    worker.check_for_stall(&mut ReceiveBatch::new());
    (worker, lac, core)
}

/// Builds a data message for `tunnel` that carries a UDP packet from 10.0.0.`source`.
fn data_message(tunnel: u8, source: u8, identification: u16) -> Vec<u8> {
    let mut header =
        etherparse::Ipv4Header::new(28, 64, etherparse::IpNumber(17), [10, 0, 0, source], [192, 0, 2, 9])
            .expect("it is short");
    header.identification = identification;
    let mut packet = vec![0, 2, 0, tunnel, 0, 10, 0xff, 3, 0, 0x21];
    PacketBuilder::ip(etherparse::IpHeaders::Ipv4(header, Default::default()))
        .udp(5000, 53)
        .write(&mut packet, &[7; 20])
        .expect("write to a Vec");
    packet
}

fn send(lac: &UdpSocket, datagrams: &[Vec<u8>], to: SocketAddr) {
    let size = datagrams[0].len() as u16;
    let control = [ControlMessage::UdpGsoSegments(&size)];
    let (whole, to) = (datagrams.concat(), SockaddrStorage::from(to));
    let slices = [std::io::IoSlice::new(&whole)];
    let sent = sendmsg(lac.as_raw_fd(), &slices, &control, MsgFlags::empty(), Some(&to));
    assert_eq!(sent, Ok(whole.len()));
}

/// Returns the GSO segment size (0 without GSO) and the total length of each packet written to the TUN
/// device.
fn tun_write_sizes(core: &OwnedFd) -> Vec<(u16, usize)> {
    let sizes = |write: &Vec<u8>| {
        let (header, packet) = write.split_first_chunk::<VNET_HEADER>().expect("a header comes first");
        (VnetHeader::decode(*header).expect("a valid header").segment, packet.len())
    };
    read_tun_writes(core).iter().map(sizes).collect()
}

#[test]
fn gro_datagrams_are_classified_separately_and_coalesced_by_flow() {
    let (mut worker, lac, core) = worker_with_two_tunnels();
    let to = worker.shard.sockets[0].address;
    let datagrams = [
        data_message(4, 4, 1),
        data_message(8, 8, 1),
        data_message(4, 99, 2),
        data_message(4, 4, 2),
        data_message(9, 4, 3),
        data_message(8, 8, 2),
        data_message(4, 4, 3),
    ];
    send(&lac, &datagrams, to);
    lac.send_to(&data_message(4, 4, 4), to).expect("send on loopback");
    worker.receive(0, &mut ReceiveBatch::new());
    assert_eq!(tun_write_sizes(&core), [(20, 28 + 4 * 20), (20, 28 + 2 * 20)]);
    let totals = worker.shard.counters.totals();
    assert_eq!((totals.received, totals.uplink), (8, 6));
    assert_eq!(totals.dropped(DropReason::SourceAddress), 1);
    assert_eq!(totals.dropped(DropReason::UnknownTunnel), 1);
    let of_session = |tunnel| {
        let index = worker.table.find_session(tunnel, 10).expect("it exists");
        worker.table.session(index).shared.totals().received_packets
    };
    assert_eq!((of_session(4), of_session(8)), (4, 2));
}

#[test]
fn rejected_gso_write_is_counted_per_segment() {
    let (mut worker, lac, core) = worker_with_two_tunnels();
    drop(core);
    send(&lac, &[1, 2, 3].map(|at| data_message(4, 4, at)), worker.shard.sockets[0].address);
    worker.receive(0, &mut ReceiveBatch::new());
    let totals = worker.shard.counters.totals();
    assert_eq!((totals.uplink, totals.dropped(DropReason::TunRefused)), (0, 3));
}

/// Runs with and without io_uring.
#[test]
fn packets_of_many_flows_are_all_written_in_order() {
    for with_ring in [false, true] {
        let (mut worker, lac, core) = worker_with_two_tunnels();
        worker.ring =
            with_ring.then(|| UringWriter::open().expect("io_uring is permitted where the tests run"));
        let datagrams: Vec<_> = (0..40u8)
            .map(|at| [data_message(4, 4, 1), data_message(8, 8, 1)][usize::from(at) % 2].clone())
            .enumerate()
            .map(|(at, mut datagram)| {
                // Vary the port, except in the last ten packets. This also invalidates the checksums, so
                // nothing is coalesced.
                datagram[31] = at.min(30) as u8;
                datagram
            })
            .collect();
        send(&lac, &datagrams, worker.shard.sockets[0].address);
        worker.receive(0, &mut ReceiveBatch::new());
        assert_eq!(worker.ring.is_some(), with_ring);
        let without_gso = |datagram: &Vec<u8>| [&[0; VNET_HEADER][..], &datagram[10..]].concat();
        assert_eq!(read_tun_writes(&core), Vec::from_iter(datagrams.iter().map(without_gso)));
        let totals = worker.shard.counters.totals();
        assert_eq!((totals.uplink, totals.dropped(DropReason::TunRefused)), (40, 0));
    }
}

#[test]
fn rejected_io_uring_writes_are_counted_per_packet() {
    let (mut worker, lac, core) = worker_with_two_tunnels();
    worker.ring = Some(UringWriter::open().expect("io_uring is permitted where the tests run"));
    drop(core);
    let datagrams: Vec<_> = (0..6).map(|at| data_message(4 + 4 * (at % 2), 4 + 4 * (at % 2), 7)).collect();
    send(&lac, &datagrams, worker.shard.sockets[0].address);
    worker.receive(0, &mut ReceiveBatch::new());
    let totals = worker.shard.counters.totals();
    assert_eq!((totals.uplink, totals.dropped(DropReason::TunRefused)), (0, 6));
}

#[test]
fn isolated_node_drops_all_upstream_packets() {
    let (mut worker, lac, core) = worker_with_two_tunnels();
    worker.shard.forward_until_ms.store(0, Relaxed);
    let mut receive = ReceiveBatch::new();
    worker.check_for_stall(&mut receive);
    send(&lac, &[1, 2, 3].map(|at| data_message(4, 4, at)), worker.shard.sockets[0].address);
    worker.receive(0, &mut receive);
    assert_eq!(worker.shard.counters.totals().dropped(DropReason::Isolated), 3);
    assert_eq!(tun_write_sizes(&core), []);
    let index = worker.table.find_session(4, 10).expect("it exists");
    assert_eq!(worker.table.session(index).shared.totals().received_packets, 0);
}

/// A batch that exceeds the coalescer's capacity is written in several parts.
#[test]
fn batch_larger_than_the_coalescer_is_written_completely() {
    let (mut worker, lac, core) = worker_with_two_tunnels();
    let mut receive = ReceiveBatch::new();
    let messages = holdfast_dataplane::offload::coalesce::CAPACITY / 64 + 2;
    for message in 0..messages as u16 {
        let datagrams: Vec<_> = (0..64).map(|at| data_message(4, 4, message * 64 + at)).collect();
        send(&lac, &datagrams, worker.shard.sockets[0].address);
    }
    worker.receive(0, &mut receive);
    // The socket pair that replaces the TUN device cannot hold all packets. The rejected ones must be
    // counted.
    let totals = worker.shard.counters.totals();
    let packets: usize = tun_write_sizes(&core).iter().map(|(_, length)| (length - 28) / 20).sum();
    assert_eq!(totals.received, messages as u64 * 64);
    assert_eq!(packets as u64, totals.uplink);
    assert_eq!(totals.uplink + totals.dropped(DropReason::TunRefused), totals.received);
    assert!(totals.uplink > 0);
}

/// Datagrams from another shard are older than those in this shard's socket.
#[test]
fn cross_shard_datagrams_are_handled_before_the_socket() {
    let (mut worker, lac, core) = worker_with_two_tunnels();
    let (from, to) = (lac.local_addr().expect("a bound socket"), worker.shard.sockets[0].address);
    let octets = data_message(4, 4, 1);
    let handed_over =
        CrossShardDatagrams { via: IpsecPath::Plain, from, to, segment: octets.len(), octets, tos: 0 };
    let neighbour = &worker.shard.shards[0].handed_over;
    neighbour.try_send(handed_over).expect("not full");
    let mut longer = data_message(4, 4, 2);
    longer[13] += 1; // changes the length and breaks the checksum, which prevents coalescing
    longer.push(0);
    lac.send_to(&longer, to).expect("send on loopback");
    let mut poller = Poller::default();
    let mut ready = PollSet {
        vrfs: usize::MAX,
        trunks: 2 + worker.shard.sockets.len(),
        ring: poller.reserve(),
        wake: poller.add(&*worker.shard.mailbox.wake),
        sockets: worker.shard.sockets.iter().map(|socket| poller.add(socket)).collect(),
        members: None,
        tun: None,
        poller,
    };
    worker.run_iteration(&mut ready, &mut ReceiveBatch::new());
    assert_eq!(tun_write_sizes(&core), [(0, 48), (0, 49)]);
}

#[test]
fn ppp_frame_flood_does_not_block_control_messages() {
    let (mut worker, lac, _core) = worker_with_two_tunnels();
    let (from, to) = (lac.local_addr().expect("a bound socket"), worker.shard.sockets[0].address);
    let (inbound, _control_side) = inbound::channels(1);
    worker.shard.inbound = inbound;
    let frame = [0, 2, 0, 4, 0, 10, 0xff, 3, 0xc0, 0x21, 9, 1, 0, 4];
    for _ in 0..INBOUND_CAPACITY {
        worker.handle_datagram(&mut frame.clone(), from, to);
    }
    let hello = [0xc8, 2, 0, 12, 0, 4, 0, 0, 0, 1, 0, 1];
    worker.handle_datagram(&mut hello.clone(), from, to);
    let totals = worker.shard.counters.totals();
    assert_eq!((totals.ppp, totals.control), (INBOUND_CAPACITY as u64 * 3 / 4, 1));
    assert_eq!(totals.dropped(DropReason::InboundFull), INBOUND_CAPACITY as u64 / 4);
}

#[test]
fn queued_control_messages_survive_only_a_short_stall() {
    let hello = vec![0xc8, 2, 0, 12, 0, 4, 0, 0, 0, 1, 0, 1];
    let sccrq = vec![0xc8, 2, 0, 12, 0, 0, 0, 0, 0, 0, 0, 0];
    let configure_request = vec![0, 2, 0, 4, 0, 10, 0xff, 3, 0xc0, 0x21, 1, 1, 0, 4];
    for (stalled_ms, expected) in [(250, (2, 1, 1)), (2_000, (1, 0, 3)), (30_000, (0, 0, 4))] {
        let (mut worker, lac, core) = worker_with_two_tunnels();
        let (inbound, _control_side) = inbound::channels(1);
        worker.shard.inbound = inbound;
        for datagram in [&data_message(4, 4, 1), &hello, &sccrq, &configure_request] {
            let sent = lac.send_to(datagram, worker.shard.sockets[0].address);
            sent.expect("send on loopback");
        }
        let stalled = std::time::Duration::from_millis(stalled_ms);
        let last_run = crate::clock::since_boot().saturating_sub(stalled);
        worker.stall = crate::process::stall::StallDetector::new(last_run);
        worker.check_for_stall(&mut ReceiveBatch::new());
        let totals = worker.shard.counters.totals();
        let handled = (totals.control, totals.ppp, totals.dropped(DropReason::Backlog));
        assert_eq!(handled, expected, "after {stalled_ms} ms");
        assert_eq!(tun_write_sizes(&core), []);
    }
}

/// Clients of stale sessions retry forever. Only a standalone node can be sure that such a session does not
/// exist.
#[test]
fn unknown_session_frames_are_rate_limited_and_kept_only_in_a_cluster() {
    let (mut worker, lac, _core) = worker_with_two_tunnels();
    let (from, to) = (lac.local_addr().expect("a bound socket"), worker.shard.sockets[0].address);
    let (inbound, _control_side) = inbound::channels(1);
    worker.shard.inbound = inbound;
    worker.now = std::time::Duration::from_secs(7);
    let frame = [0, 2, 0, 4, 0, 99, 0xff, 3, 0xc0, 0x21, 1, 1, 0, 4];
    let mut counted = |is_member: bool| {
        if is_member {
            join_cluster(&mut worker, &LoopbackCluster::new());
        }
        for _ in 0..EARLY_FRAMES_PER_SECOND + 3 {
            worker.handle_datagram(&mut frame.clone(), from, to);
        }
        let totals = worker.shard.counters.totals();
        (totals.ppp, totals.dropped(DropReason::UnknownSession))
    };
    let all = u64::from(EARLY_FRAMES_PER_SECOND);
    assert_eq!(counted(false), (0, all + 3));
    assert_eq!(counted(true), (all, all + 3 + 3));
}

#[test]
fn only_a_member_passes_on_the_first_messages_of_an_unknown_tunnel() {
    let (mut worker, lac, _core) = worker_with_two_tunnels();
    let (from, to) = (lac.local_addr().expect("a bound socket"), worker.shard.sockets[0].address);
    let (inbound, _control_side) = inbound::channels(1);
    worker.shard.inbound = inbound;
    worker.now = std::time::Duration::from_secs(7);
    let scccn = |nr| [0xc8, 2, 0, 20, 0, 99, 0, 0, 0, 1, 0, nr, 0x80, 8, 0, 0, 0, 0, 0, 3];
    let counted = |worker: &mut Worker, message: &[u8], copies| {
        (0..copies).for_each(|_| worker.handle_datagram(&mut message.to_vec(), from, to));
        let totals = worker.shard.counters.totals();
        (totals.control, totals.dropped(DropReason::UnknownTunnel))
    };
    assert_eq!(counted(&mut worker, &scccn(1), 1), (0, 1));
    join_cluster(&mut worker, &LoopbackCluster::new());
    assert_eq!(counted(&mut worker, &scccn(2), 1), (0, 2));
    assert_eq!(counted(&mut worker, &[0xc8, 2, 0, 12, 0, 99, 0, 0, 0, 1, 0, 1], 1), (0, 3));
    let limit = EARLY_MESSAGES_PER_SECOND;
    assert_eq!(counted(&mut worker, &scccn(1), limit + 2), (limit.into(), 5));
}

/// A CE mark from the carrier's network is copied to the inner packet. A packet that is not ECN-capable is
/// dropped instead.
#[test]
fn outer_ecn_mark_is_propagated_to_the_inner_packet() {
    let (mut worker, lac, core) = worker_with_two_tunnels();
    let to = worker.shard.sockets[0].address;
    let send = |ecn_inside: u8, tos: i32| {
        let mut datagram = data_message(4, 4, 1);
        datagram[11] = ecn_inside;
        datagram[20..22].fill(0);
        let sum = holdfast_dataplane::checksum::of(&datagram[10..30]);
        datagram[20..22].copy_from_slice(&sum.to_be_bytes());
        let set = nix::sys::socket::setsockopt(&lac, nix::sys::socket::sockopt::Ipv4Tos, &tos);
        set.expect("IP_TOS is supported");
        lac.send_to(&datagram, to).expect("send on loopback");
    };
    let received = |worker: &mut Worker| {
        worker.receive(0, &mut ReceiveBatch::new());
        Vec::from_iter(read_tun_writes(&core).iter().map(|write| write[VNET_HEADER + 1]))
    };
    for (inside, outside, expected) in [(2, 0, Some(2)), (2, 3, Some(3)), (0, 2, Some(0)), (0, 3, None)] {
        send(inside, outside);
        assert_eq!(received(&mut worker), expected.as_slice(), "{inside} in {outside}");
    }
    let totals = worker.shard.counters.totals();
    assert_eq!((totals.uplink, totals.dropped(DropReason::Congestion)), (3, 1));
}

#[test]
fn oversized_datagram_is_counted_as_truncated() {
    let (mut worker, lac, _core) = worker_with_two_tunnels();
    let long = vec![0; MAX_DATAGRAM + 1];
    lac.send_to(&long, worker.shard.sockets[0].address).expect("send on loopback");
    worker.receive(0, &mut ReceiveBatch::new());
    let totals = worker.shard.counters.totals();
    assert_eq!((totals.received, totals.dropped(DropReason::Truncated)), (1, 1));
}

#[test]
fn socket_is_left_out_of_one_wait_only_without_user_data_and_with_a_busy_control_thread() {
    let (mut worker, lac, _core) = worker_with_two_tunnels();
    let (senders, _control_thread) = inbound::channels(1);
    worker.shard.inbound = senders;
    let (mut poller, to) = (Poller::default(), worker.shard.sockets[0].address);
    let socket = poller.add(&worker.shard.sockets[0]);
    let (zlb, data) = (&[0xc8, 2, 0, 12, 0, 4, 0, 0, 0, 0, 0, 0][..], data_message(4, 4, 1));
    let mut was_paused = false;
    for (batch, pauses) in [
        (vec![zlb; 8], false),
        (vec![zlb], true),
        (vec![zlb, &data], false),
        (vec![zlb; crate::batch::BATCH], false),
        (vec![zlb], true),
    ] {
        for datagram in &batch {
            lac.send_to(datagram, to).expect("send on loopback");
        }
        for is_ready in [!was_paused, true] {
            let timeout = worker.socket_pause.prepare_wait(&mut poller, &[socket]);
            poller.wait(timeout.min(std::time::Duration::from_secs(30))).expect("an open socket");
            assert_eq!(poller.is_ready(socket), is_ready, "before {} datagrams", batch.len());
        }
        assert_eq!(worker.receive(0, &mut ReceiveBatch::new()), batch.len());
        was_paused = pauses;
    }
}
