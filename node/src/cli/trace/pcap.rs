//! Writes the packets of a trace to a pcap file for Wireshark.
//!
//! `pcap-file` is not used, because it would add syn 1 to the build for two headers of a few integers.

use std::fs::File;
use std::io::{self, BufWriter, Write};
use std::net::{IpAddr, SocketAddr};
use std::os::unix::fs::OpenOptionsExt;
use std::path::PathBuf;

use etherparse::PacketBuilder;
use holdfast_api::TraceLine;

/// Writes the datagrams between LAC and LNS as IP packets to a classic pcap file.
pub(super) struct PcapWriter(BufWriter<File>);

impl PcapWriter {
    pub(super) fn create(file: &PathBuf) -> io::Result<Self> {
        const MAGIC: u32 = 0xa1b2_c3d4;
        const VERSION: [u16; 2] = [2, 4];
        const SNAP_LENGTH: u32 = 65_535;
        /// Packets begin with their IP header.
        const LINK_RAW: u32 = 101;
        // Only the owner may read the capture, because it contains subscribers' data.
        let file = File::options().write(true).create(true).truncate(true).mode(0o600).open(file)?;
        let mut file = BufWriter::new(file);
        file.write_all(&MAGIC.to_le_bytes())?;
        VERSION.iter().try_for_each(|part| file.write_all(&part.to_le_bytes()))?;
        for word in [0, 0, SNAP_LENGTH, LINK_RAW] {
            file.write_all(&word.to_le_bytes())?;
        }
        Ok(Self(file))
    }

    pub(super) fn add(&mut self, line: &TraceLine) -> io::Result<()> {
        let ends = [&line.lac, &line.local].map(|end| end.parse::<SocketAddr>().ok());
        let ([Some(lac), Some(local)], Some(datagram)) = (ends, hex::decode(&line.datagram).ok()) else {
            return Ok(());
        };
        let packet = match line.came {
            true => build_ip_packet(lac, local, &datagram),
            false => build_ip_packet(local, lac, &datagram),
        };
        let Some(packet) = packet.filter(|_| !datagram.is_empty()) else {
            return Ok(());
        };
        let length = packet.len() as u32;
        for word in
            [(line.at_unix_us / 1_000_000) as u32, (line.at_unix_us % 1_000_000) as u32, length, length]
        {
            self.0.write_all(&word.to_le_bytes())?;
        }
        self.0.write_all(&packet)?;
        // Flush each packet, so that the file is complete after Ctrl-C.
        self.0.flush()
    }
}

/// Wraps a datagram in IP and UDP headers.
fn build_ip_packet(from: SocketAddr, to: SocketAddr, datagram: &[u8]) -> Option<Vec<u8>> {
    const HOPS: u8 = 64;
    let ip = match (from.ip(), to.ip()) {
        (IpAddr::V4(from), IpAddr::V4(to)) => PacketBuilder::ipv4(from.octets(), to.octets(), HOPS),
        (IpAddr::V6(from), IpAddr::V6(to)) => PacketBuilder::ipv6(from.octets(), to.octets(), HOPS),
        _ => return None,
    };
    // L2TPv3 over IP has no ports, and is shown as if it used UDP.
    let port = |end: SocketAddr| {
        if end.port() == 0 { holdfast_protocol::iana::UDP_PORT } else { end.port() }
    };
    let mut packet = Vec::new();
    ip.udp(port(from), port(to)).write(&mut packet, datagram).ok()?;
    Some(packet)
}

#[cfg(test)]
mod tests {
    use std::os::unix::fs::MetadataExt;

    use super::*;

    #[test]
    fn pcap_file_contains_complete_ipv4_and_ipv6_packets() {
        let dir = tempfile::tempdir().expect("a temporary directory");
        let file = dir.path().join("trace.pcap");
        let mut capture = PcapWriter::create(&file).expect("a file");
        for (lac, local) in
            [("10.0.0.7:1701", "192.0.2.1:1701"), ("[2001:db8::7]:1701", "[2001:db8::1]:1701")]
        {
            let line = TraceLine {
                datagram: "000200010002c021".to_owned(),
                lac: lac.to_owned(),
                local: local.to_owned(),
                came: true,
                ..TraceLine::default()
            };
            capture.add(&line).expect("room");
        }
        let octets = std::fs::read(file).expect("there");
        assert_eq!(octets.len(), 24 + (16 + 20 + 8 + 8) + (16 + 40 + 8 + 8));
    }

    #[test]
    fn pcap_file_is_private() {
        let directory = tempfile::tempdir().expect("a directory");
        let file = directory.path().join("trace.pcap");
        PcapWriter::create(&file).expect("a file");
        assert_eq!(file.metadata().expect("the file exists").mode() & 0o077, 0);
    }
}
