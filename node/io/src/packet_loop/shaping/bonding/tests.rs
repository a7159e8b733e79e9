//! Bonds on a packet thread with a simulated clock. Each line has its own tunnel and LAC.

use std::collections::BTreeSet;
use std::net::UdpSocket;
use std::os::fd::OwnedFd;
use std::time::Duration;

use etherparse::PacketBuilder;
use holdfast_dataplane::offload::VnetHeader;
use holdfast_dataplane::rate::RateLimits;
use holdfast_dataplane::xdp::{MapUpdate, XdpSessionCapacity, XdpUpdateTranslator};
use holdfast_dataplane::{SessionEntry, SessionRoute, TableUpdate};

use super::*;
use crate::packet_loop::from_core::tests::worker_with_offload;
use crate::samples::entries::{session, tunnel};

const ADDRESS: [u8; 4] = [10, 0, 7, 1];
const SERVER: [u8; 4] = [192, 0, 2, 9];
/// The lines carry two and four packets of 1,000 bytes in this time. The slower one is the first line.
const TICK: Duration = Duration::from_millis(4);

struct Bed {
    worker: Worker,
    core: OwnedFd,
    lines: [SessionEntry; 2],
    lacs: [UdpSocket; 2],
}

fn route(text: &str) -> SessionRoute {
    text.parse().expect("a prefix")
}

fn lines(mode: BondMode) -> [SessionEntry; 2] {
    [(8, 4_000_000), (12, 8_000_000)].map(|(tunnel, rate)| SessionEntry {
        shared_address: Some(route("10.0.7.1/32")),
        routes: vec![route("10.7.0.0/16"), route("2001::/16")],
        bond: Some(mode.into()),
        limits: RateLimits::new((0, 0), (rate, 0)),
        ..session(tunnel, 1, ADDRESS)
    })
}

fn udp(to: [u8; 4], port: u16, bytes: usize) -> Vec<u8> {
    let mut packet = Vec::new();
    let builder = PacketBuilder::ipv4(SERVER, to, 64).udp(port, 9);
    builder.write(&mut packet, &vec![0; bytes - 28]).expect("write to a Vec");
    packet
}

fn tcp6() -> Vec<u8> {
    let (mut packet, address) = (Vec::new(), |last: u128| (0x2001 << 112 | last).to_be_bytes());
    let builder = PacketBuilder::ipv6(address(1), address(2), 64).tcp(1, 9, 0, 0);
    builder.write(&mut packet, &[0; 940]).expect("write to a Vec");
    packet
}

impl Bed {
    fn new(mode: BondMode, change: impl Fn(&mut [SessionEntry; 2])) -> Self {
        let ((mut worker, core), mut lines) = (worker_with_offload(), lines(mode));
        change(&mut lines);
        worker.now = Duration::from_secs(100);
        let lacs = lines.each_ref().map(|line| {
            let lac = UdpSocket::bind("127.0.0.1:0").expect("a loopback socket");
            lac.set_read_timeout(Some(Duration::from_secs(10))).expect("a timeout");
            let mut tunnel = tunnel(line.tunnel.get());
            (tunnel.peer, tunnel.local) = (lac.local_addr().expect("a bound socket"), None);
            worker.table.apply(TableUpdate::Tunnel(tunnel));
            worker.table.apply(TableUpdate::Session(line.clone()));
            lac
        });
        Self { worker, core, lines, lacs }
    }

    /// Offers each packet so many times per tick. Returns the packets that each line was billed for, as its LAC got
    /// them.
    fn run(&mut self, ticks: usize, offered: &[(&Vec<u8>, usize)]) -> [Vec<Vec<u8>>; 2] {
        let (mut received, mut buffer) = ([Vec::new(), Vec::new()], [0; 1_500]);
        for _ in 0..ticks {
            let before = self.lines.each_ref().map(|line| line.shared.totals().sent_packets);
            self.worker.now += TICK;
            for packet in offered.iter().flat_map(|(packet, times)| vec![packet; *times]) {
                nix::unistd::write(&self.core, &[&VnetHeader::default().encode()[..], packet].concat())
                    .expect("not full");
                self.worker.read_tun();
            }
            self.worker.send_shaped();
            self.worker.flush();
            for (at, line) in self.lines.iter().enumerate() {
                for _ in before[at]..line.shared.totals().sent_packets {
                    let length = self.lacs[at].recv(&mut buffer).expect("a datagram");
                    received[at].push(buffer[V2_DATA_HEADERS_LEN..length].to_vec());
                }
            }
        }
        received
    }

    /// The packets on each line in 50 ticks of overload, after the bursts.
    fn saturate(&mut self, packet: &Vec<u8>) -> [usize; 2] {
        self.run(20, &[(packet, 8)]);
        self.run(50, &[(packet, 8)]).map(|packets| packets.len())
    }
}

#[test]
fn one_flow_fills_every_line_and_light_traffic_stays_on_the_first() {
    for packet in [udp(ADDRESS, 1, 1_000), udp([10, 7, 0, 1], 1, 1_000), tcp6()] {
        let mut bed = Bed::new(BondMode::Packets, |_| {});
        assert_eq!(bed.run(20, &[(&packet, 1)]).map(|packets| packets.len()), [20, 0]);
        assert_eq!(bed.saturate(&packet), [100, 200]);
    }
}

#[test]
fn line_that_must_not_carry_a_packet_is_skipped() {
    let changes: [fn(&mut [SessionEntry; 2]); 7] = [
        |lines| lines[1].routes[0].metric = 1,
        |lines| lines[1].routes.clear(),
        |lines| lines[0].routes.push(route("10.7.0.0/24")),
        |lines| lines[1].open = false,
        |lines| lines[1].bond = None,
        |lines| lines[0].bond = None,
        // An unknown filter set denies everything.
        |lines| lines[1].filters = 9,
    ];
    let packet = udp([10, 7, 0, 1], 1, 1_000);
    for mode in [BondMode::Packets, BondMode::Flows] {
        for (at, change) in changes.iter().enumerate() {
            assert_eq!(Bed::new(mode, change).saturate(&packet), [100, 0], "{mode:?} {at}");
        }
        assert_eq!(Bed::new(mode, |lines| lines[0].filters = 9).saturate(&packet), [0, 0]);
    }
}

#[test]
fn calls_stay_on_the_first_line_even_beyond_their_priority_allowance() {
    let mut marked = udp(ADDRESS, 2, 600);
    marked[1] = 46 << 2;
    for (call, times) in [(udp(ADDRESS, 2, 200), 4), (marked, 2), (udp(ADDRESS, 2, 700), 1)] {
        let [first, second] = Bed::new(BondMode::Packets, |_| {}).run(100, &[(&tcp6(), 8), (&call, times)]);
        assert!(first.iter().filter(|packet| **packet == call).count() >= 97 * times);
        assert!(second.len() > 300 && !second.contains(&call), "{}", second.len());
    }
}

#[test]
fn a_short_burst_stays_in_order_and_a_flood_of_small_packets_uses_both_lines() {
    let (mut bed, frame) = (Bed::new(BondMode::Packets, |_| {}), udp(ADDRESS, 2, 700));
    bed.saturate(&tcp6());
    assert!(!bed.run(1, &[(&frame, 3)])[1].contains(&frame));
    assert!(!bed.run(10, &[(&tcp6(), 8)])[1].contains(&frame));
    let flood = [(&udp(ADDRESS, 3, 500), 16)];
    bed.run(100, &flood);
    let second = bed.run(50, &flood)[1].concat().len();
    assert!(second > 190_000, "{second}");
}

#[test]
fn remaining_line_takes_over_while_packets_are_queued() {
    for (gone, expected) in [(0, [0, 200]), (1, [100, 0])] {
        let mut bed = Bed::new(BondMode::Packets, |_| {});
        bed.saturate(&tcp6());
        bed.worker.table.apply(TableUpdate::RemoveTunnel(bed.lines[gone].tunnel));
        assert_eq!(bed.saturate(&tcp6()), expected);
        bed.run(200, &[]);
        assert_eq!(bed.worker.shapers.next_due(), None);
    }
}

#[test]
fn whole_flows_use_the_fastest_line_first_and_then_stay_apart() {
    let mut bed = Bed::new(BondMode::Flows, |_| {});
    let [one, two, voice] = [(1, 1_000), (2, 1_000), (3, 100)].map(|(port, bytes)| udp(ADDRESS, port, bytes));
    assert!(bed.run(300, &[(&one, 5)])[0].is_empty());
    let all = [(&one, 3), (&two, 3), (&voice, 1)];
    assert!(!bed.run(400, &all)[0].contains(&voice));
    let [slow, fast] = bed.run(300, &all).map(BTreeSet::from_iter);
    assert!((slow.len(), fast.len()) == (1, 2) && slow.is_disjoint(&fast));
    let alone = [(slow.first().expect("a flow"), 3)];
    bed.run(600, &alone);
    assert!(bed.run(10, &alone)[0].is_empty(), "the last flow returns to the faster line");
}

#[test]
fn fast_path_follows_the_smallest_mtu_and_leaves_out_bonds_by_flow() {
    let mut xdp = XdpUpdateTranslator::new(tunnel(8).local.as_slice(), XdpSessionCapacity::new(16));
    let mut written_mtus = |update| {
        Vec::from_iter(xdp.apply(update).iter().filter_map(|change| match change {
            MapUpdate::Write(pair, _) => Some(pair.both[1].mtu),
            _ => None,
        }))
    };
    let [first, second] = lines(BondMode::Packets);
    written_mtus(TableUpdate::Tunnel(tunnel(8)));
    written_mtus(TableUpdate::Tunnel(tunnel(12)));
    assert_eq!(written_mtus(TableUpdate::Session(first.clone())), [1_400]);
    assert_eq!(written_mtus(TableUpdate::Session(SessionEntry { mtu: 1_300, ..second })), [1_300; 2]);
    assert_eq!(written_mtus(TableUpdate::RemoveTunnel(tunnel(12).tunnel)), [1_400]);
    let bond = Some(BondMode::Flows.into());
    written_mtus(TableUpdate::Session(SessionEntry { bond, ..first }));
    assert_eq!(xdp.taken(), 0);
}
