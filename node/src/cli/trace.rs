//! `holdfast trace`: shows a subscriber's negotiation live, and can write it to a pcap file for Wireshark.

use std::fs::File;
use std::io::{self, BufWriter, Write};
use std::net::SocketAddr;
use std::os::unix::fs::OpenOptionsExt;
use std::path::PathBuf;
use std::time::Duration;

use clap::Args;
use holdfast_config::values::duration;
use holdfast_management::api::{Reply, Request, TraceLine};
use holdfast_telemetry::names;
use time::{OffsetDateTime, UtcOffset};

use super::output::{self, BufferedStdout};
use super::{CliError, NodeArgs, connect, name_argument, query};

/// The arguments of `holdfast trace`.
#[derive(Debug, Args)]
pub struct TraceArgs {
    /// User name or part of it, calling number, circuit ID, remote ID, address or LAC
    #[arg(value_parser = name_argument())]
    who: String,
    /// Stop tracing after this time, at most 1h
    #[arg(long = "for", value_name = "TIME", default_value = "5m", value_parser = parse_trace_duration)]
    time: Duration,
    /// Also write the packets to this pcap file, for Wireshark
    #[arg(long, value_name = "FILE")]
    pcap: Option<PathBuf>,
    /// Also show the subscriber's data packets; the reason is logged with your login name
    ///
    /// A node shows data packets only if its configuration has [history] trace_packets = true.
    #[arg(long, value_name = "REASON", value_parser = parse_reason)]
    packets: Option<String>,
    #[command(flatten)]
    node: NodeArgs,
    /// Print JSON, one object per line
    #[arg(long)]
    json: bool,
}

fn parse_trace_duration(text: &str) -> Result<Duration, String> {
    let time = duration::parse(text)?;
    match time.as_secs() {
        1..=3_600 => Ok(time),
        _ => Err("must be between 1s and 1h".to_owned()),
    }
}

fn parse_reason(text: &str) -> Result<String, String> {
    match text.trim() {
        "" => Err("a reason is required, such as a ticket number".to_owned()),
        reason => Ok(reason.to_owned()),
    }
}

/// Prints the trace until its time expires or the user interrupts it.
pub fn trace(args: TraceArgs) -> Result<(), CliError> {
    let TraceArgs {
        who,
        time,
        pcap,
        packets,
        node,
        json,
    } = args;
    let failed = |error: io::Error| CliError::Failure(format!("cannot write the pcap file: {error}"));
    let mut capture = pcap
        .map(|file| PcapWriter::create(&file))
        .transpose()
        .map_err(failed)?;
    let mut client = connect::connect(&node)?;
    if !json {
        output::print_stderr(format_args!(
            "tracing {} for {}; ask the subscriber to connect now. Press Ctrl-C to stop.",
            names::printable(&who),
            duration::format(time)
        ));
    }
    let offset = UtcOffset::current_local_offset().unwrap_or(UtcOffset::UTC);
    let mut lines = 0;
    let request = Request::Trace {
        who,
        seconds: time.as_secs(),
        packets: packets.unwrap_or_default(),
    };
    client.request::<CliError>(request, |reply| {
        let Reply::Traced(line) = reply else {
            return Err(query::unexpected_reply());
        };
        if line.text.is_empty() {
            return Ok(());
        }
        lines += 1;
        if let Some(capture) = &mut capture {
            capture.add(&line).map_err(failed)?;
        }
        // Flush each line, because the user is watching live.
        let mut output = BufferedStdout::new();
        match json {
            true => output.line(output::json_line(&line)?)?,
            false => output.line(format_line(&line, offset))?,
        }
        output.finish()
    })?;
    if lines == 0 && !json {
        output::print_stderr(
            "no matching packets arrived; if the subscriber tried to connect, the fault is in the \
             CPE, on the line or at the carrier",
        );
    }
    Ok(())
}

/// Formats a trace line, such as `14:02:31.123 node 1 ada <- LCP Configure-Request 1: MRU 1492`.
fn format_line(line: &TraceLine, offset: UtcOffset) -> String {
    let seconds = i64::try_from(line.at_unix_us / 1_000_000).unwrap_or_default();
    let time = OffsetDateTime::from_unix_timestamp(seconds).unwrap_or(OffsetDateTime::UNIX_EPOCH);
    let time = time.to_offset(offset);
    let arrow = match (line.datagram.is_empty(), line.came) {
        (true, _) => "--",
        (false, true) => "<-",
        (false, false) => "->",
    };
    format!(
        "{:02}:{:02}:{:02}.{:03} node {} {} {arrow} {}",
        time.hour(),
        time.minute(),
        time.second(),
        line.at_unix_us / 1_000 % 1_000,
        line.node,
        names::printable(&line.who),
        line.text
    )
}

/// Writes the datagrams between LAC and LNS as IP packets to a classic pcap file.
struct PcapWriter(BufWriter<File>);

impl PcapWriter {
    fn create(file: &PathBuf) -> io::Result<Self> {
        const MAGIC: u32 = 0xa1b2_c3d4;
        const VERSION: [u16; 2] = [2, 4];
        const SNAP_LENGTH: u32 = 65_535;
        /// Packets begin with their IP header.
        const LINK_RAW: u32 = 101;
        // Only the owner may read the capture, because it contains subscribers' data.
        let file = File::options()
            .write(true)
            .create(true)
            .truncate(true)
            .mode(0o600)
            .open(file)?;
        let mut file = BufWriter::new(file);
        file.write_all(&MAGIC.to_le_bytes())?;
        VERSION
            .iter()
            .try_for_each(|part| file.write_all(&part.to_le_bytes()))?;
        for word in [0, 0, SNAP_LENGTH, LINK_RAW] {
            file.write_all(&word.to_le_bytes())?;
        }
        Ok(Self(file))
    }

    fn add(&mut self, line: &TraceLine) -> io::Result<()> {
        let ends = [&line.lac, &line.local].map(|end| end.parse::<SocketAddr>().ok());
        let ([Some(lac), Some(local)], Some(datagram)) = (ends, decode_hex(&line.datagram)) else {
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
        for word in [
            (line.at_unix_us / 1_000_000) as u32,
            (line.at_unix_us % 1_000_000) as u32,
            length,
            length,
        ] {
            self.0.write_all(&word.to_le_bytes())?;
        }
        self.0.write_all(&packet)?;
        // Flush each packet, so that the file is complete after Ctrl-C.
        self.0.flush()
    }
}

fn decode_hex(digits: &str) -> Option<Vec<u8>> {
    let pairs = digits.as_bytes().chunks(2);
    pairs
        .map(|pair| u8::from_str_radix(std::str::from_utf8(pair).ok()?, 16).ok())
        .collect()
}

/// Wraps a datagram in IP and UDP headers. The checksums stay zero, which pcap readers tolerate, as they do
/// for captured outgoing packets.
fn build_ip_packet(from: SocketAddr, to: SocketAddr, datagram: &[u8]) -> Option<Vec<u8>> {
    const UDP: u8 = 17;
    const HOPS: u8 = 64;
    let length = u16::try_from(datagram.len() + 8).ok()?;
    let mut packet = match (from, to) {
        (SocketAddr::V4(from), SocketAddr::V4(to)) => {
            let total = length.checked_add(20)?.to_be_bytes();
            let head = [0x45, 0, total[0], total[1], 0, 0, 0x40, 0, HOPS, UDP, 0, 0];
            [&head[..], &from.ip().octets(), &to.ip().octets()].concat()
        }
        (SocketAddr::V6(from), SocketAddr::V6(to)) => {
            let [high, low] = length.to_be_bytes();
            let head = [0x60, 0, 0, 0, high, low, UDP, HOPS];
            [&head[..], &from.ip().octets(), &to.ip().octets()].concat()
        }
        _ => return None,
    };
    // L2TPv3 over IP has no ports, and is shown as if it used UDP.
    let port = |end: SocketAddr| {
        if end.port() == 0 {
            holdfast_protocol::iana::UDP_PORT
        } else {
            end.port()
        }
    };
    for word in [port(from), port(to), length, 0] {
        packet.extend(word.to_be_bytes());
    }
    packet.extend_from_slice(datagram);
    Some(packet)
}

#[cfg(test)]
mod tests {
    use std::os::unix::fs::MetadataExt;

    use super::*;

    #[test]
    fn trace_line_shows_time_node_user_direction_and_text() {
        let line = TraceLine {
            at_unix_us: 1_800_000_000_123_456,
            node: 2,
            who: "ada".to_owned(),
            text: "LCP Echo-Request 1".to_owned(),
            came: true,
            datagram: "0002".to_owned(),
            ..TraceLine::default()
        };
        assert_eq!(
            format_line(&line, UtcOffset::UTC),
            "08:00:00.123 node 2 ada <- LCP Echo-Request 1"
        );
    }

    #[test]
    fn pcap_file_contains_complete_ipv4_and_ipv6_packets() {
        let dir = tempfile::tempdir().expect("a folder");
        let file = dir.path().join("trace.pcap");
        let mut capture = PcapWriter::create(&file).expect("a file");
        for (lac, local) in [
            ("10.0.0.7:1701", "192.0.2.1:1701"),
            ("[2001:db8::7]:1701", "[2001:db8::1]:1701"),
        ] {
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
