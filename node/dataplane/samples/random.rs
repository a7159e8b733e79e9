//! Generates random packet sequences from a few flows, for property tests.

use etherparse::IpFragOffset;
use proptest::prelude::*;

use holdfast_dataplane::ip;
use holdfast_dataplane::offload::coalesce::{PacketClass, classify_packet};

use super::packets::{ACK, FIN, PSH, TcpSegmentSpec, udp};

/// Describes one packet: which of a few similar flows it belongs to, and which anomalies it has.
#[derive(Clone, Debug)]
pub struct PacketSpec {
    flow: u8,
    short: bool,
    flags: u8,
    corruption: Option<(usize, u8)>,
    gap: bool,
    fragment: bool,
}

pub fn any_packet_spec() -> impl Strategy<Value = PacketSpec> {
    let flags = prop::sample::select(vec![ACK, ACK, ACK, ACK, ACK, ACK | PSH, ACK | FIN, ACK | 0x80, 0x12]);
    let rare = prop::bool::weighted;
    let corruption = prop::option::weighted(0.1, (0usize..90, 1u8..));
    (0u8..6, rare(0.1), flags, corruption, rare(0.1), rare(0.03)).prop_map(
        |(flow, short, flags, corruption, gap, fragment)| PacketSpec {
            flow,
            short,
            flags,
            corruption,
            gap,
            fragment,
        },
    )
}

/// Builds the packets that `steps` describe. Flows 0 and 1 are TCP/IPv4, 2 is TCP/IPv6, 3 and 4 are UDP/IPv4,
/// and 5 is UDP/IPv6.
pub fn packets(steps: &[PacketSpec]) -> Vec<Vec<u8>> {
    let mut next = [(1u32, 0u16); 6];
    let mut packets = Vec::new();
    for step in steps {
        let (sequence, identification) = &mut next[usize::from(step.flow)];
        let length = if step.short { 17 } else { 40 };
        if step.gap {
            *sequence = sequence.wrapping_add(1);
            *identification = identification.wrapping_add(1);
        }
        let (port, v6) = (u16::from(step.flow), matches!(step.flow, 2 | 5));
        let mut packet = if step.flow < 3 {
            let tcp = TcpSegmentSpec {
                v6,
                port,
                sequence: *sequence,
                identification: *identification,
                flags: step.flags,
                payload: length,
                options: &[],
            };
            tcp.packet()
        } else {
            udp(v6, port, *identification, length)
        };
        *sequence = sequence.wrapping_add(length as u32);
        *identification = identification.wrapping_add(1);
        if step.fragment && !v6 {
            let offset = IpFragOffset::try_new(3).expect("thirteen bits").value();
            packet[6..8].copy_from_slice(&offset.to_be_bytes());
            ip::set_checksum(&mut packet[..20]);
        }
        if let Some((at, bits)) = step.corruption
            && let Some(octet) = packet.get_mut(at)
        {
            *octet ^= bits;
        }
        packets.push(packet);
    }
    packets
}

/// Returns the flow key for ordering checks: IP version, protocol, addresses and ports. Returns `None` if the
/// ports are not visible. Such a packet must stay in order with all flows; see `in_order`.
pub fn flow(packet: &[u8]) -> Option<Vec<u8>> {
    match classify_packet(packet) {
        PacketClass::Flow(layout) if layout.ip == 20 => Some([&[4, packet[9]], &packet[12..24]].concat()),
        PacketClass::Flow(_) => Some([&[6, packet[6]], &packet[8..44]].concat()),
        PacketClass::Other => Some(vec![0]),
        PacketClass::Hidden => None,
    }
}

/// Returns the packets of flow `of`, and all other packets that must stay in order with them.
pub fn in_order(packets: &[Vec<u8>], of: &[u8]) -> Vec<Vec<u8>> {
    let belongs = |packet: &&Vec<u8>| flow(packet).is_none_or(|flow| flow == of);
    packets.iter().filter(belongs).cloned().collect()
}
