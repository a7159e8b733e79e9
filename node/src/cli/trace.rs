//! `holdfast trace`: shows a subscriber's negotiation live, and can write it to a pcap file for Wireshark.

mod pcap;

use std::io;
use std::path::PathBuf;
use std::time::Duration;

use clap::Args;
use holdfast_api::{Reply, Request, TraceLine};
use holdfast_config::values::duration;
use holdfast_telemetry::names;
use time::{OffsetDateTime, UtcOffset};

use super::{CliError, NodeArgs, name_argument, output, request, socket_selection};
use pcap::PcapWriter;

/// The arguments of `holdfast trace`.
#[derive(Debug, Args)]
pub(crate) struct TraceArgs {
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
pub(super) fn trace(args: TraceArgs) -> Result<(), CliError> {
    let TraceArgs { who, time, pcap, packets, node, json } = args;
    let failed = |error: io::Error| CliError::Failure(format!("cannot write the pcap file: {error}"));
    let mut capture = pcap.map(|file| PcapWriter::create(&file)).transpose().map_err(failed)?;
    let mut client = socket_selection::connect(&node)?;
    if !json {
        output::print_stderr(format_args!(
            "tracing {} for {}; ask the subscriber to connect now. Press Ctrl-C to stop.",
            names::printable(&who),
            duration::format(time)
        ));
    }
    let offset = UtcOffset::current_local_offset().unwrap_or(UtcOffset::UTC);
    let mut lines = 0;
    let request = Request::Trace { who, seconds: time.as_secs(), packets: packets.unwrap_or_default() };
    client.request::<CliError>(request, |reply| {
        let Reply::Traced(line) = reply else {
            return Err(request::unexpected_reply());
        };
        if line.text.is_empty() {
            return Ok(());
        }
        lines += 1;
        if let Some(capture) = &mut capture {
            capture.add(&line).map_err(failed)?;
        }
        // `print` flushes each line, because the user is watching live.
        output::print(if json { output::json_line(&line)? } else { format_line(&line, offset) })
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

#[cfg(test)]
mod tests {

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
        assert_eq!(format_line(&line, UtcOffset::UTC), "08:00:00.123 node 2 ada <- LCP Echo-Request 1");
    }
}
