//! Builds TCP and UDP test packets with valid checksums.

use etherparse::{IpNumber, Ipv4Header, Ipv6Header, TcpHeader};

use holdfast_dataplane::checksum::{add, pseudo_header, sum};
use holdfast_dataplane::ip::{self, TCP, UDP};

/// TCP flag bits, and the offset of the flags in the TCP header.
pub const FIN: u8 = 0x01;
pub const PSH: u8 = 0x08;
pub const ACK: u8 = 0x10;
const TCP_FLAGS: usize = 13;

pub const A: [u8; 4] = [10, 0, 0, 1];
pub const B: [u8; 4] = [192, 0, 2, 9];

/// Parameters of a TCP segment. The default is IPv4 with DF set.
#[derive(Clone, Copy, Debug)]
pub struct TcpSegmentSpec {
    pub v6: bool,
    pub port: u16,
    pub sequence: u32,
    pub identification: u16,
    pub flags: u8,
    pub payload: usize,
    pub options: &'static [u8],
}

impl Default for TcpSegmentSpec {
    fn default() -> Self {
        Self {
            v6: false,
            port: 4000,
            sequence: 1000,
            identification: 7,
            flags: ACK,
            payload: 100,
            options: &[],
        }
    }
}

impl TcpSegmentSpec {
    pub fn packet(self) -> Vec<u8> {
        let mut header = TcpHeader::new(self.port, 80, self.sequence, 512);
        header.acknowledgment_number = 99;
        header.set_options_raw(self.options).expect("options fit");
        let mut packet = ip_header(self.v6, TCP, header.header_len() + self.payload, self.identification);
        let start = packet.len();
        header.write(&mut packet).expect("write to a Vec");
        packet.extend(payload(self.sequence, self.payload));
        packet[start + TCP_FLAGS] = self.flags;
        fix_checksums(&mut packet);
        packet
    }

    /// Builds `count` consecutive segments.
    pub fn train(self, count: usize) -> Vec<Vec<u8>> {
        let segment = |at: usize| Self {
            sequence: self.sequence.wrapping_add((at * self.payload) as u32),
            identification: self.identification.wrapping_add(at as u16),
            ..self
        };
        (0..count).map(|at| segment(at).packet()).collect()
    }
}

pub fn payload(seed: u32, length: usize) -> impl Iterator<Item = u8> {
    (0..length).map(move |at| (seed as usize + at * 31) as u8)
}

fn ip_header(v6: bool, protocol: u8, length: usize, identification: u16) -> Vec<u8> {
    let mut packet = Vec::new();
    if v6 {
        let header = Ipv6Header {
            payload_length: length as u16,
            next_header: IpNumber(protocol),
            hop_limit: 64,
            source: [0x20; 16],
            destination: [0x21; 16],
            ..Ipv6Header::default()
        };
        header.write(&mut packet).expect("write to a Vec");
    } else {
        let mut header = Ipv4Header::new(length as u16, 64, IpNumber(protocol), A, B).expect("length fits");
        header.identification = identification;
        header.dont_fragment = true;
        header.write(&mut packet).expect("write to a Vec");
    }
    packet
}

pub fn udp(v6: bool, port: u16, identification: u16, length: usize) -> Vec<u8> {
    let mut packet = ip_header(v6, UDP, 8 + length, identification);
    packet.extend(port.to_be_bytes());
    packet.extend(53u16.to_be_bytes());
    packet.extend(((8 + length) as u16).to_be_bytes());
    packet.extend([0, 0]);
    packet.extend(payload(u32::from(identification), length));
    fix_checksums(&mut packet);
    packet
}

/// Recomputes all checksums of `packet`.
pub fn fix_checksums(packet: &mut [u8]) {
    let (ip, protocol, addresses) = if packet[0] >> 4 == 4 {
        let header = usize::from(packet[0] & 15) * 4;
        ip::set_checksum(&mut packet[..header]);
        (header, packet[9], 12..20)
    } else {
        (40, packet[6], 8..40)
    };
    let at = ip + if protocol == UDP { 6 } else { 16 };
    packet[at..at + 2].fill(0);
    let pseudo = pseudo_header(&packet[addresses], protocol, packet.len() - ip);
    let mut checksum = !(add(pseudo, sum(&packet[ip..])) as u16);
    if protocol == UDP && checksum == 0 {
        checksum = 0xffff;
    }
    packet[at..at + 2].copy_from_slice(&checksum.to_be_bytes());
}
