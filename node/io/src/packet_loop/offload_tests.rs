//! Tests that a shard forwards the same bytes and counts the same traffic with and without offloads.

use std::net::UdpSocket;
use std::ops::Range;
use std::os::fd::{AsRawFd, OwnedFd};
use std::sync::Arc;

use etherparse::PacketBuilder;
use holdfast_dataplane::offload::vnet::VNET_HEADER;
use holdfast_dataplane::offload::{Coalescer, VnetHeader};
use holdfast_dataplane::sequence::SendSequence;
use holdfast_dataplane::{DropReason, SessionEntry, SessionTotals, SharedSessionState, TableUpdate};
use nix::sys::socket::{MsgFlags, recv};
use proptest::prelude::*;

use super::Worker;
use super::cross_shard::ReceiveMetadata;
use super::from_core::tests::worker_with_offload;
use super::stall_recovery::tests::worker;
use crate::batch::Segments;
use crate::samples::entries::{session, tunnel};
use crate::samples::gso::segments;
use crate::samples::gso_packet::GsoPacketSpec;
use crate::samples::random::{PacketSpec, any_packet_spec, flow, in_order, packets};
use crate::tun::UringWriter;

/// Maximum datagrams per simulated GRO message.
const LONGEST_MESSAGE: usize = 8;

/// Unusual upstream packets to mix in with plain TCP and UDP.
#[derive(Clone, Copy, Debug)]
enum Anomaly {
    Icmp4,
    Icmp6,
    /// Inserts IPv4 options into the original packet.
    IpOptions,
    ExtensionHeader,
    ForeignSource,
    WrongPppProtocol,
    Padding,
}

fn any_anomaly() -> impl Strategy<Value = Option<Anomaly>> {
    let all = [
        Anomaly::Icmp4,
        Anomaly::Icmp6,
        Anomaly::IpOptions,
        Anomaly::ExtensionHeader,
        Anomaly::ForeignSource,
        Anomaly::WrongPppProtocol,
        Anomaly::Padding,
    ];
    prop::option::weighted(0.15, prop::sample::select(all.to_vec()))
}

/// Applies the anomaly to `packet`, and wraps the result in a data message for session 11 of tunnel 4.
fn data_message(mut packet: Vec<u8>, anomaly: Option<Anomaly>) -> Vec<u8> {
    let is_v4 = packet[0] >> 4 == 4;
    let mut padding = 0;
    let mut protocol = if is_v4 { 0x21 } else { 0x57 };
    match anomaly {
        Some(Anomaly::Icmp4) => {
            (packet, protocol) = (Vec::new(), 0x21);
            let builder = PacketBuilder::ipv4([10, 0, 0, 1], [192, 0, 2, 9], 64).icmpv4_echo_request(7, 1);
            builder.write(&mut packet, &[9; 33]).expect("write to a Vec");
        }
        Some(Anomaly::Icmp6) => {
            (packet, protocol) = (Vec::new(), 0x57);
            let builder = PacketBuilder::ipv6([0x20; 16], [0x21; 16], 64).icmpv6_echo_request(7, 1);
            builder.write(&mut packet, &[9; 33]).expect("write to a Vec");
        }
        Some(Anomaly::IpOptions) if is_v4 => {
            packet.splice(20..20, [1; 4]);
            (packet[0], packet[3]) = (0x46, packet[3] + 4);
            holdfast_dataplane::ip::set_checksum(&mut packet[..24]);
        }
        Some(Anomaly::ExtensionHeader) if !is_v4 => {
            packet.splice(40..40, [packet[6], 0, 1, 4, 0, 0, 0, 0]);
            (packet[6], packet[5]) = (60, packet[5] + 8);
        }
        Some(Anomaly::ForeignSource) => packet[if is_v4 { 13 } else { 8 }] ^= 0x40,
        Some(Anomaly::WrongPppProtocol) => protocol ^= 0x21 ^ 0x57,
        Some(Anomaly::Padding) => padding = 5,
        Some(Anomaly::IpOptions | Anomaly::ExtensionHeader) | None => {}
    }
    let header = [0, 2, 0, 4, 0, 11, 0xff, 3, 0, protocol];
    [&header[..], &packet, &vec![0; padding]].concat()
}

/// Adds session 11 with an IPv4 address and IPv6 prefixes on a tunnel to `lac`, and enables forwarding.
fn with_session(worker: &mut Worker, lac: &UdpSocket, change: impl Fn(&mut SessionEntry)) {
    let mut tunnel = tunnel(4);
    (tunnel.peer, tunnel.local) = (lac.local_addr().expect("a bound socket"), None);
    worker.table.apply(TableUpdate::Tunnel(tunnel));
    let mut entry = session(4, 11, [10, 0, 0, 1]);
    entry.routes =
        ["2020::/16", "2001:db8:0:2::/64"].map(|prefix| prefix.parse().expect("a prefix")).to_vec();
    entry.shared = Arc::new(SharedSessionState::new(1, SendSequence::new(0, 4096)));
    change(&mut entry);
    worker.table.apply(TableUpdate::Session(entry));
    worker.forwards = true;
}

fn totals(worker: &Worker) -> (SessionTotals, u64, u64, Vec<u64>) {
    let index = worker.table.find_session(4, 11).expect("it exists");
    let shard = worker.shard.counters.totals();
    assert_eq!(shard.dropped(DropReason::TunRefused), 0, "the test's TUN has room");
    (worker.table.session(index).shared.totals(), shard.uplink, shard.downlink, shard.drops)
}

/// Simulates GRO. Returns the concatenated datagrams, and the range and segment size of each message. Only
/// the last datagram of a message may be shorter.
fn simulate_gro(datagrams: &[Vec<u8>]) -> (Vec<u8>, Vec<(Range<usize>, usize)>) {
    let mut octets = Vec::new();
    let mut messages: Vec<(Range<usize>, usize)> = Vec::new();
    for datagram in datagrams {
        let (start, end) = (octets.len(), octets.len() + datagram.len());
        octets.extend(datagram);
        match messages.last_mut() {
            Some((range, size))
                if datagram.len() <= *size
                    && range.len() % *size == 0
                    && range.len() / *size < LONGEST_MESSAGE =>
            {
                range.end = end;
            }
            _ => messages.push((start..end, datagram.len())),
        }
    }
    (octets, messages)
}

pub(super) fn read_tun_writes(core: &OwnedFd) -> Vec<Vec<u8>> {
    let mut buffer = vec![0; 70_000];
    std::iter::from_fn(|| {
        let length = recv(core.as_raw_fd(), &mut buffer, MsgFlags::empty()).ok()?;
        Some(buffer[..length].to_vec())
    })
    .collect()
}

/// Segments TUN writes according to their virtio-net headers, as the kernel does.
fn segment_tun_writes(written: &[Vec<u8>]) -> Vec<Vec<u8>> {
    let split = |octets: &Vec<u8>| {
        let (header, packet) = octets.split_at(VNET_HEADER);
        let header = VnetHeader::decode(*header.first_chunk().expect("a header")).expect("a valid header");
        segments(&(header, packet.to_vec()))
    };
    written.iter().flat_map(split).collect()
}

fn assert_upstream_parity(steps: &[(PacketSpec, Option<Anomaly>)]) {
    let lac = UdpSocket::bind("127.0.0.1:0").expect("a loopback socket");
    let inner: Vec<PacketSpec> = steps.iter().map(|(step, _)| step.clone()).collect();
    let datagrams: Vec<_> = packets(&inner)
        .into_iter()
        .zip(steps)
        .map(|(packet, (_, anomaly))| data_message(packet, *anomaly))
        .collect();
    let (from, to) = (lac.local_addr().expect("a bound socket"), "127.0.0.1:1701");
    let to = to.parse().expect("an address");

    let (mut plain, _, plain_core) = worker();
    plain.coalescer = Coalescer::new(false, false);
    with_session(&mut plain, &lac, |_| {});
    for datagram in &datagrams {
        plain.handle_datagram(&mut datagram.clone(), from, to);
    }

    let (mut offloaded, offloaded_core) = worker_with_offload();
    offloaded.coalescer = Coalescer::new(true, true);
    offloaded.ring = UringWriter::open();
    with_session(&mut offloaded, &lac, |_| {});
    let (mut octets, messages) = simulate_gro(&datagrams);
    for (range, segment) in messages {
        let origin = ReceiveMetadata { via: Default::default(), from, to, segment, tos: 0 };
        offloaded.handle_message(origin, Segments::new(range, segment), &mut octets);
    }
    offloaded.write_coalesced(&mut octets);

    let (expected, found) =
        (read_tun_writes(&plain_core), segment_tun_writes(&read_tun_writes(&offloaded_core)));
    for packet in &expected {
        let Some(of) = flow(packet).filter(|of| of != &[0]) else {
            continue;
        };
        assert_eq!(in_order(&found, &of), in_order(&expected, &of));
    }
    assert_eq!(sorted(found), sorted(expected));
    assert_eq!(totals(&offloaded), totals(&plain));
}

fn sorted(mut packets: Vec<Vec<u8>>) -> Vec<Vec<u8>> {
    packets.sort();
    packets
}

/// Sends `flows` from the core, as GSO packets if `large` is set. Returns the datagrams at the LAC, the
/// packets sent back to the core, and the counters.
fn run_downstream(
    flows: &[GsoPacketSpec],
    large: bool,
    change: impl Fn(&mut SessionEntry),
) -> DownstreamResult {
    let lac = UdpSocket::bind("127.0.0.1:0").expect("a loopback socket");
    lac.set_nonblocking(true).expect("a socket");
    let (mut worker, core) = if large {
        worker_with_offload()
    } else {
        let (worker, _, core) = worker();
        (worker, core)
    };
    with_session(&mut worker, &lac, change);
    for flow in flows {
        let reads = if large {
            let (header, packet) = flow.large();
            vec![[&header.encode()[..], &packet].concat()]
        } else {
            flow.packets()
        };
        for octets in reads {
            nix::unistd::write(&core, &octets).expect("not full");
            worker.read_tun();
        }
    }
    worker.flush();
    let mut buffer = [0; 70_000];
    let datagrams: Vec<_> =
        std::iter::from_fn(|| lac.recv(&mut buffer).ok().map(|length| buffer[..length].to_vec())).collect();
    let back = read_tun_writes(&core);
    let back = if large { segment_tun_writes(&back) } else { back };
    // Compare the families separately: their flows have different TOS values, so their datagrams may be
    // reordered.
    let (of_v4, of_v6) = datagrams.into_iter().partition(|datagram| {
        let numbered = datagram[0] & 0x08 != 0;
        datagram[if numbered { 13 } else { 9 }] == 0x21
    });
    DownstreamResult { of_v4, of_v6, back, totals: totals(&worker) }
}

#[derive(Debug, PartialEq)]
struct DownstreamResult {
    of_v4: Vec<Vec<u8>>,
    of_v6: Vec<Vec<u8>>,
    back: Vec<Vec<u8>>,
    totals: (SessionTotals, u64, u64, Vec<u64>),
}

fn any_downstream_flow() -> impl Strategy<Value = GsoPacketSpec> {
    let sizes = (1usize..2000, 50u16..1500);
    (any::<(bool, bool)>(), sizes, 0usize..4, 0usize..4, any::<u8>()).prop_map(
        |((ipv6, udp), (length, segment), ip_options, tcp_options, flags)| {
            let mut flow = GsoPacketSpec::new(ipv6, udp, length, segment);
            (flow.ip_options, flow.tcp_options, flow.flags) = (ip_options, tcp_options, flags);
            flow
        },
    )
}

proptest! {
    #[test]
    fn upstream_is_identical_with_and_without_offloads(steps in prop::collection::vec((any_packet_spec(), any_anomaly()), 0..50)) {
        assert_upstream_parity(&steps);
    }

    #[test]
    fn downstream_is_identical_with_and_without_offloads(
        flows in prop::collection::vec(any_downstream_flow(), 1..4), mtu in prop::sample::select(vec![576u16, 1280, 1400]), sequencing: bool,
    ) {
        let change = |entry: &mut SessionEntry| (entry.mtu, entry.sequencing) = (mtu, sequencing);
        prop_assert_eq!(run_downstream(&flows, true, change), run_downstream(&flows, false, change));
    }
}
