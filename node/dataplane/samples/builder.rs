//! Builds test packets between any two addresses. etherparse computes their lengths and checksums.

use std::net::IpAddr;

use etherparse::{IpHeaders, PacketBuilder, PacketBuilderStep, TcpHeader};

/// The IP header of a packet. Each method completes the packet.
#[derive(Clone, Copy, Debug)]
pub struct IpPacket {
    from: IpAddr,
    to: IpAddr,
    hop_limit: u8,
}

pub fn ip_packet(from: impl Into<IpAddr>, to: impl Into<IpAddr>, hop_limit: u8) -> IpPacket {
    IpPacket { from: from.into(), to: to.into(), hop_limit }
}

impl IpPacket {
    pub fn udp(self, source_port: u16, destination_port: u16, payload: &[u8]) -> Vec<u8> {
        let mut packet = Vec::new();
        self.header().udp(source_port, destination_port).write(&mut packet, payload).expect("write to a Vec");
        packet
    }

    pub fn tcp(self, header: TcpHeader, payload: &[u8]) -> Vec<u8> {
        let mut packet = Vec::new();
        self.header().tcp_header(header).write(&mut packet, payload).expect("write to a Vec");
        packet
    }

    /// A TCP SYN from port 4000, without options.
    pub fn syn(self, port: u16) -> Vec<u8> {
        self.tcp(TcpHeader { syn: true, ..TcpHeader::new(4000, port, 1, 1000) }, &[])
    }

    /// An ICMP or ICMPv6 message, in which four zero bytes follow the checksum.
    pub fn icmp(self, kind: u8, code: u8, payload: &[u8]) -> Vec<u8> {
        self.icmp_with(kind, code, [0; 4], payload)
    }

    pub fn echo_request(self, id: u8, sequence: u8, payload: &[u8]) -> Vec<u8> {
        self.icmp_with(if self.to.is_ipv4() { 8 } else { 128 }, 0, [0, id, 0, sequence], payload)
    }

    fn icmp_with(self, kind: u8, code: u8, rest: [u8; 4], payload: &[u8]) -> Vec<u8> {
        let mut packet = Vec::new();
        let written = match self.to {
            IpAddr::V4(_) => self.header().icmpv4_raw(kind, code, rest).write(&mut packet, payload),
            IpAddr::V6(_) => self.header().icmpv6_raw(kind, code, rest).write(&mut packet, payload),
        };
        written.expect("write to a Vec");
        packet
    }

    fn header(self) -> PacketBuilderStep<IpHeaders> {
        match (self.from, self.to) {
            (IpAddr::V4(from), IpAddr::V4(to)) => {
                PacketBuilder::ipv4(from.octets(), to.octets(), self.hop_limit)
            }
            (IpAddr::V6(from), IpAddr::V6(to)) => {
                PacketBuilder::ipv6(from.octets(), to.octets(), self.hop_limit)
            }
            _ => panic!("both addresses are of one family"),
        }
    }
}
