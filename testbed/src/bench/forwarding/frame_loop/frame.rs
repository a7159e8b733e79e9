//! Builds the per-session frame templates for `testbed/bpf/wheel.bpf.c`.

use std::net::{IpAddr, SocketAddrV4, SocketAddrV6};

use holdfast_host::Result;
use holdfast_lab::load_generator::CallIds;

use super::super::cases::Direction;
use super::super::packet::{HEADERS, PPP_IPV6, data_message, udp, udp6};
use super::super::topology::{
    BenchTopology, CORE, CORE6, SERVER, SINK, SINK6, hardware_address, lac_address,
};

/// Size of `struct session`. Its first `TEMPLATE_LEN` bytes are the frame template.
pub(crate) const SESSION_ENTRY_LEN: usize = 120;
pub(crate) const TEMPLATE_LEN: usize = 104;
/// Position of the UDP checksum in an IPv4 packet.
const UDP_SUM: std::ops::Range<usize> = HEADERS - 2..HEADERS;
/// Position of the PPP protocol field in a data message.
const PPP_PROTOCOL: std::ops::Range<usize> = 8..10;
/// EtherTypes.
const IPV4: [u8; 2] = [0x08, 0x00];
const IPV6: [u8; 2] = [0x86, 0xdd];
/// Source and destination port of all inner packets.
const PORT: u16 = SINK.port();

/// A subscriber whose packets are looped.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct LoopSubscriber {
    pub address: IpAddr,
    /// The subscriber's session. `None` for plain kernel routing without L2TP.
    pub ids: Option<CallIds>,
}

/// The traffic in the loop.
#[derive(Clone, Copy, Debug)]
pub(crate) struct FrameLoopTraffic<'a> {
    pub direction: Direction,
    /// Size of an inner packet.
    pub octets: u16,
    /// The frames rotate through these subscribers.
    pub members: &'a [LoopSubscriber],
}

impl FrameLoopTraffic<'_> {
    /// Whether the frames have L2TP headers when they reach the server.
    pub(crate) fn is_tunnelled(&self) -> bool {
        self.direction == Direction::Up && self.members.iter().any(|member| member.ids.is_some())
    }

    /// Builds the entries of the XDP program's `sessions` map.
    pub(crate) fn sessions(&self, bed: &BenchTopology) -> Result<Vec<[u8; SESSION_ENTRY_LEN]>> {
        let (near, far) = match self.direction {
            Direction::Up => ("access", &bed.lac),
            Direction::Down => ("core", &bed.core),
        };
        let ends = [hardware_address(&bed.server, near)?, hardware_address(far, "eth0")?];
        let octets = ends.iter().flat_map(|address| address.split(':'));
        let octets = octets.filter_map(|octet| u8::from_str_radix(octet, 16).ok());
        let ethernet: Vec<u8> = octets.collect();
        Ok(self.sessions_with_macs(&ethernet))
    }

    /// Like [`Self::sessions`], with the given destination and source MAC addresses.
    pub(crate) fn sessions_with_macs(&self, ethernet: &[u8]) -> Vec<[u8; SESSION_ENTRY_LEN]> {
        let members = self.members.iter().zip(0..);
        members.map(|(member, number)| self.session(ethernet, member, number)).collect()
    }

    fn session(&self, ethernet: &[u8], member: &LoopSubscriber, number: u32) -> [u8; SESSION_ENTRY_LEN] {
        let mut packet = self.inner(member.address, &number.to_ne_bytes());
        // The fields that the XDP program expects in the forwarded packet.
        let (address, ids, port) = match &member.ids {
            Some(ids) if self.direction == Direction::Down => lac_side(ids),
            _ => (packet_source(&packet), [0; 4], [0; 2]),
        };
        if let (Some(ids), Direction::Up) = (&member.ids, self.direction) {
            packet = encapsulate(ids, &packet);
        }
        let kind = if packet[0] >> 4 == 6 { IPV6 } else { IPV4 };
        let frame = [ethernet, &kind, &packet].concat();
        let mut session = [0; SESSION_ENTRY_LEN];
        let head = frame.len().min(TEMPLATE_LEN);
        session[..head].copy_from_slice(&frame[..head]);
        session[TEMPLATE_LEN..].copy_from_slice(&[&address[..], &ids, &port, &[0; 6]].concat());
        session
    }

    /// Builds an inner packet from or to a subscriber.
    fn inner(&self, subscriber: IpAddr, payload: &[u8]) -> Vec<u8> {
        let octets = usize::from(self.octets);
        match subscriber {
            IpAddr::V4(address) => {
                let near = SocketAddrV4::new(address, PORT);
                match self.direction {
                    Direction::Up => udp(near, SINK, 0, octets, payload),
                    Direction::Down => udp(SocketAddrV4::new(CORE, PORT), near, 0, octets, payload),
                }
            }
            IpAddr::V6(address) => {
                let [near, core, sink] = [address, CORE6, SINK6].map(|ip| SocketAddrV6::new(ip, PORT, 0, 0));
                match self.direction {
                    Direction::Up => udp6(near, sink, octets, payload),
                    Direction::Down => udp6(core, near, octets, payload),
                }
            }
        }
    }
}

/// Returns the four source address bytes that the XDP program compares.
fn packet_source(packet: &[u8]) -> [u8; 4] {
    *packet[12..].first_chunk().expect("the IP header is complete")
}

/// Encapsulates a subscriber's packet as a LAC does, without an outer UDP checksum.
fn encapsulate(ids: &CallIds, packet: &[u8]) -> Vec<u8> {
    let mut message = data_message(ids, packet);
    if packet[0] >> 4 == 6 {
        message[PPP_PROTOCOL].copy_from_slice(&PPP_IPV6);
    }
    let mut outer = udp(lac_address(ids.lac), SERVER, 0, 0, &message);
    outer[UDP_SUM].fill(0);
    outer
}

/// Returns the LAC address, IDs and port of a session's downstream packets.
fn lac_side(ids: &CallIds) -> ([u8; 4], [u8; 4], [u8; 2]) {
    let [tunnel, session] = [ids.tunnel, ids.session].map(u16::to_be_bytes);
    let lac = lac_address(ids.lac);
    (lac.ip().octets(), [tunnel[0], tunnel[1], session[0], session[1]], lac.port().to_be_bytes())
}

#[cfg(test)]
pub(crate) mod tests {
    use super::*;

    /// Returns a subscriber with a session on the second LAC.
    pub(crate) fn member(number: u8) -> LoopSubscriber {
        LoopSubscriber {
            address: IpAddr::from([100, 64, 0, number]),
            ids: Some(CallIds {
                is_v3: false,
                lac: 1,
                tunnel: 0x0102,
                session: number.into(),
                peer_tunnel: 0x0304,
                peer_session: 0x0506,
            }),
        }
    }

    fn session(direction: Direction) -> [u8; SESSION_ENTRY_LEN] {
        let load = FrameLoopTraffic { direction, octets: 64, members: &[member(7)] };
        load.sessions_with_macs(&[2; 12])[0]
    }

    #[test]
    fn upstream_frame_is_tunnelled_and_matched_by_source_address() {
        let session = session(Direction::Up);
        assert_eq!(session[..14], [2, 2, 2, 2, 2, 2, 2, 2, 2, 2, 2, 2, 0x08, 0x00]);
        assert_eq!(session[26..34], [10, 72, 0, 3, 10, 72, 0, 1], "from LAC to LNS");
        let data = [0x00, 0x02, 0x03, 0x04, 0x05, 0x06, 0xff, 0x03, 0x00, 0x21, 0x45];
        assert_eq!(session[42..53], data);
        assert_eq!(session[TEMPLATE_LEN..], [100, 64, 0, 7, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0]);
    }

    #[test]
    fn downstream_frame_is_plain_ip_and_matched_by_lac_and_ids() {
        let session = session(Direction::Down);
        assert_eq!(session[26..34], [203, 0, 113, 2, 100, 64, 0, 7]);
        let known = [10, 72, 0, 3, 0x01, 0x02, 0, 7, 0x06, 0xa5, 0, 0, 0, 0, 0, 0];
        assert_eq!(session[TEMPLATE_LEN..], known);
    }
}
