//! Builds a GSO packet as the kernel delivers it, and the segments that it must be split into.

use etherparse::{Ipv4Header, Ipv6Header, TcpHeader, UdpHeader, ip_number};
use holdfast_dataplane::checksum;
use holdfast_dataplane::offload::vnet::{GsoType, VnetHeader};

use super::packets::{FIN, PSH};

const CWR: u8 = 0x80;
const FROM: [u8; 4] = [192, 0, 2, 9];
const TO: [u8; 4] = [10, 0, 0, 1];
const FROM6: [u8; 16] = [0x20, 1, 0x0d, 0xb8, 0, 0, 0, 1, 0, 0, 0, 0, 0, 0, 0, 9];
const TO6: [u8; 16] = [0x20, 1, 0x0d, 0xb8, 0, 0, 0, 2, 0, 0, 0, 0, 0, 0, 0, 1];

/// Parameters of a GSO packet. The expected segments are built independently, with etherparse.
#[derive(Clone, Debug)]
pub struct GsoPacketSpec {
    pub ipv6: bool,
    pub udp: bool,
    /// Length of the IPv4 options in 32-bit words. For IPv6, any value but 0 adds an extension header.
    pub ip_options: usize,
    /// Length of the TCP options in 32-bit words.
    pub tcp_options: usize,
    pub identification: u16,
    pub sequence: u32,
    pub flags: u8,
    pub payload: Vec<u8>,
    pub segment: u16,
}

impl GsoPacketSpec {
    pub fn new(ipv6: bool, udp: bool, length: usize, segment: u16) -> Self {
        Self {
            ipv6,
            udp,
            ip_options: 0,
            tcp_options: 3,
            identification: 0xfffe,
            sequence: 0xffff_ff00,
            flags: 0x10,
            payload: (0..length).map(|n| (n * 7 + n / 256) as u8).collect(),
            segment,
        }
    }

    fn transport_offset(&self) -> usize {
        match (self.ipv6, self.ip_options) {
            (false, words) => 20 + 4 * words,
            (true, 0) => 40,
            (true, _) => 48,
        }
    }

    fn protocol(&self) -> etherparse::IpNumber {
        if self.udp { ip_number::UDP } else { ip_number::TCP }
    }

    /// Builds one packet of the flow, with a complete checksum.
    fn packet(&self, number: u16, sequence: u32, flags: u8, payload: &[u8]) -> Vec<u8> {
        let tcp = self.tcp(sequence, flags);
        let length = payload.len() + if self.udp { 8 } else { tcp.header_len() };
        let mut out = Vec::new();
        if self.ipv6 {
            let mut ip = Ipv6Header {
                traffic_class: 0x48,
                payload_length: (length + self.transport_offset() - 40) as u16,
                next_header: self.protocol(),
                hop_limit: 61,
                source: FROM6,
                destination: TO6,
                ..Ipv6Header::default()
            };
            let udp = UdpHeader::with_ipv6_checksum(53, 9, &ip, payload);
            let mut tcp = tcp;
            tcp.checksum = tcp.calc_checksum_ipv6(&ip, payload).expect("short");
            if self.ip_options > 0 {
                ip.next_header = ip_number::IPV6_DEST_OPTIONS;
            }
            ip.write(&mut out).expect("write to a Vec");
            if self.ip_options > 0 {
                out.extend_from_slice(&[self.protocol().0, 0, 1, 4, 0, 0, 0, 0]);
            }
            self.write_transport(&mut out, tcp, udp.ok());
        } else {
            let mut ip = Ipv4Header::new(0, 61, self.protocol(), FROM, TO).expect("short");
            ip.identification = self.identification.wrapping_add(number);
            ip.options = vec![1; 4 * self.ip_options].as_slice().try_into().expect("words");
            ip.total_len = (ip.header_len() + length) as u16;
            ip.header_checksum = ip.calc_header_checksum();
            let udp = UdpHeader::with_ipv4_checksum(53, 9, &ip, payload);
            let mut tcp = tcp;
            tcp.checksum = tcp.calc_checksum_ipv4(&ip, payload).expect("short");
            ip.write_raw(&mut out).expect("write to a Vec");
            self.write_transport(&mut out, tcp, udp.ok());
        }
        out.extend_from_slice(payload);
        out
    }

    fn write_transport(&self, out: &mut Vec<u8>, tcp: TcpHeader, udp: Option<UdpHeader>) {
        if self.udp {
            udp.expect("short").write(out).expect("write to a Vec");
        } else {
            tcp.write(out).expect("write to a Vec");
        }
    }

    fn tcp(&self, sequence: u32, flags: u8) -> TcpHeader {
        let mut tcp = TcpHeader::new(80, 4000, sequence, 0x7fff);
        tcp.acknowledgment_number = 0x0102_0304;
        [tcp.fin, tcp.syn, tcp.rst, tcp.psh, tcp.ack, tcp.urg, tcp.ece, tcp.cwr] =
            std::array::from_fn(|bit| flags >> bit & 1 != 0);
        tcp.set_options_raw(&vec![1; 4 * self.tcp_options]).expect("ten words at most");
        tcp
    }

    pub fn packets(&self) -> Vec<Vec<u8>> {
        let pieces: Vec<&[u8]> = self.payload.chunks(self.segment.into()).collect();
        let last = pieces.len() - 1;
        let packet = |(number, piece): (usize, &&[u8])| {
            let mut flags = self.flags;
            if number > 0 {
                flags &= !CWR;
            }
            if number < last {
                flags &= !(FIN | PSH);
            }
            let sequence = self.sequence.wrapping_add((number * usize::from(self.segment)) as u32);
            self.packet(number as u16, sequence, flags, piece)
        };
        pieces.iter().enumerate().map(packet).collect()
    }

    /// Builds the GSO packet as the kernel delivers it: the checksum field holds only the pseudo-header sum.
    pub fn large(&self) -> (VnetHeader, Vec<u8>) {
        let mut packet = self.packet(0, self.sequence, self.flags, &self.payload);
        let transport = self.transport_offset();
        let kind = match (self.udp, self.ipv6) {
            (true, _) => GsoType::Udp,
            (false, false) => GsoType::Tcp4,
            (false, true) => GsoType::Tcp6,
        };
        let offset = if self.udp { 6 } else { 16 };
        let header = VnetHeader {
            kind,
            needs_checksum: true,
            ecn: self.flags & CWR != 0,
            header_length: 0,
            segment: self.segment,
            checksum_start: transport as u16,
            checksum_offset: offset,
        };
        let addresses = if self.ipv6 { 8..40 } else { 12..20 };
        let length = packet.len() - transport;
        let sum = checksum::pseudo_header(&packet[addresses], self.protocol().0, length) as u16;
        let at = transport + usize::from(offset);
        packet[at..at + 2].copy_from_slice(&sum.to_be_bytes());
        (header, packet)
    }
}
