//! Measures TCP throughput through the tunnel with iperf3, between a TUN device in the LAC namespace and a
//! host in the core.

use std::net::Ipv4Addr;
use std::process::Stdio;
use std::time::Duration;

use holdfast_host::command::run;
use holdfast_host::{Error, Result};
use holdfast_lab::process::ProcessGroup;
use serde::Deserialize;

use super::cases::Direction;
use super::cores::CpuCoreAssignment;
use super::cpu;
use super::packet::{ANY_CALL, data_header};
use super::sessions::{EstablishedSessions, Subscriber};
use super::steering::LacSockets;
use super::topology::{BenchTopology, CORE, FIRST_SUBSCRIBER, POOL, SERVER, lac_address};
use super::tun_forwarder::{TunForwarder, TunnelEndpoint};

/// Names of the TUN devices of the subscriber and of the bare forwarder, a minimal baseline that replaces the
/// server.
const DEVICE: &str = "sub0";
const BARE_DEVICE: &str = "bare0";
const PORT: &str = "5201";
/// Initial seconds that are excluded from the result.
const WARM_UP: u64 = 1;
/// Extra time that a transfer may take before iperf3 is killed.
const TIMEOUT_MARGIN_SECONDS: u64 = 20;
/// How long the iperf3 server may take to listen.
const LISTEN: Duration = Duration::from_millis(300);

/// Result of one transfer.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(crate) struct TransferResult {
    /// Throughput at the receiver.
    pub bits_per_second: f64,
    /// Utilization of the server's cores in percent. `others_busy` covers the remaining cores.
    pub server_busy: f64,
    pub others_busy: f64,
}

/// A subscriber whose traffic comes from the kernel's TCP stack.
#[derive(Debug)]
pub(crate) struct TcpSubscriber<'a> {
    bed: &'a BenchTopology,
    cores: &'a CpuCoreAssignment,
    address: Ipv4Addr,
    forwarder: TunForwarder,
}

impl<'a> TcpSubscriber<'a> {
    /// Connects the subscriber's session to a TUN device.
    pub(super) fn start(
        bed: &'a BenchTopology,
        cores: &'a CpuCoreAssignment,
        lac: &LacSockets,
        subscriber: &Subscriber,
    ) -> Result<Self> {
        let io = |source| Error::io("a LAC's socket", source);
        lac.receive_load().map_err(io)?;
        let ends = TunnelEndpoint {
            socket: lac.load.try_clone().map_err(io)?,
            peer: SERVER,
            header: data_header(&subscriber.ids),
        };
        let count = cores.others.len();
        // Use the last of the non-server cores, because the first is the busiest.
        let cpus = [cores.others[count - 1], cores.others[count.saturating_sub(2)]];
        let forwarder = TunForwarder::start(&bed.lac, DEVICE, ends, cpus)?;
        bed.lac.ip(&format!("addr add {}/32 dev {DEVICE}", subscriber.address))?;
        bed.lac.ip(&format!("link set {DEVICE} up"))?;
        bed.lac.ip(&format!("route replace {CORE}/32 dev {DEVICE} src {}", subscriber.address))?;
        bed.set_peer_gro(true)?;
        bed.set_sender_segmentation(true)?;
        Ok(Self { bed, cores, address: subscriber.address, forwarder })
    }

    fn transfer(&mut self, direction: Direction, flows: u32, seconds: u64) -> Result<TransferResult> {
        let mut server = self.bed.core.command("iperf3");
        server.args(["--server", "--one-off", "--port", PORT]);
        let _server = ProcessGroup::spawn(server.stdin(Stdio::null()).stdout(Stdio::null()))?;
        std::thread::sleep(LISTEN);
        // iperf3 would wait forever if the server stopped forwarding.
        let mut client = self.bed.lac.command("timeout");
        client
            .args([&(seconds + WARM_UP + TIMEOUT_MARGIN_SECONDS).to_string(), "iperf3"])
            .args(["--client", &CORE.to_string(), "--port", PORT])
            .args(["--bind", &self.address.to_string(), "--json"])
            .args(["--time", &seconds.to_string(), "--omit", &WARM_UP.to_string()])
            .args(["--parallel", &flows.to_string()]);
        if direction == Direction::Down {
            client.arg("--reverse");
        }
        let before = (cpu::CoreTicks::now(&self.cores.server)?, cpu::CoreTicks::now(&self.cores.others)?);
        let text = run(&mut client)?;
        let server_busy = cpu::CoreTicks::now(&self.cores.server)?.busy_since(before.0);
        let others_busy = cpu::CoreTicks::now(&self.cores.others)?.busy_since(before.1);
        self.forwarder.check()?;
        let report = IperfReport::parse(&text)?;
        Ok(TransferResult {
            bits_per_second: report.end.sum_received.bits_per_second,
            server_busy,
            others_busy,
        })
    }

    /// Stops the forwarder and restores the settings for the UDP cases.
    pub(crate) fn stop(self, lac: &LacSockets) -> Result<()> {
        drop(self.forwarder);
        lac.drop_load().map_err(|source| Error::io("a LAC's socket", source))?;
        self.bed.set_peer_gro(false)
    }
}

/// The relevant fields of iperf3's JSON report.
#[derive(Debug, Deserialize)]
pub(crate) struct IperfReport {
    pub end: IperfEndSection,
}

#[derive(Debug, Deserialize)]
pub(crate) struct IperfEndSection {
    pub sum_sent: IperfTotals,
    pub sum_received: IperfTotals,
}

#[derive(Debug, Deserialize)]
pub(crate) struct IperfTotals {
    pub bits_per_second: f64,
    #[serde(default)]
    pub retransmits: u64,
}

impl IperfReport {
    pub(super) fn parse(text: &str) -> Result<Self> {
        serde_json::from_str(text).map_err(|error| Error::unmet(format!("iperf3: {error}: {text}")))
    }
}

/// Measures one transfer through the running server.
pub(crate) fn through_server(
    bed: &BenchTopology,
    cores: &CpuCoreAssignment,
    sessions: &EstablishedSessions,
    direction: Direction,
    flows: u32,
    seconds: u64,
) -> Result<TransferResult> {
    let subscriber = sessions.subscribers.first().ok_or_else(|| Error::unmet("no session is up"))?;
    let lac = &sessions.sockets[usize::from(subscriber.ids.lac)];
    let mut endpoint = TcpSubscriber::start(bed, cores, lac, subscriber)?;
    let rate = endpoint.transfer(direction, flows, seconds);
    endpoint.stop(lac)?;
    rate
}

/// Measures one transfer with the bare forwarder instead of a server. Both its threads run on the server's
/// first core.
pub(crate) fn through_bare_forwarder(
    bed: &BenchTopology,
    cores: &CpuCoreAssignment,
    direction: Direction,
    flows: u32,
    seconds: u64,
) -> Result<TransferResult> {
    let io = |source| Error::io("the bare forwarder", source);
    let subscriber = Subscriber { ids: ANY_CALL, address: FIRST_SUBSCRIBER };
    let lac = bed.lac.enter(|| LacSockets::bind(lac_address(0).into()))?.map_err(io)?;
    let server = bed.server.enter(|| LacSockets::bind(SERVER.into()))?.map_err(io)?;
    server.receive_load().map_err(io)?;
    let ends = TunnelEndpoint {
        socket: server.load.try_clone().map_err(io)?,
        peer: lac_address(0),
        header: data_header(&ANY_CALL),
    };
    let _forwarder = TunForwarder::start(&bed.server, BARE_DEVICE, ends, [cores.server[0]; 2])?;
    bed.server.ip(&format!("link set {BARE_DEVICE} up"))?;
    bed.server.ip(&format!("route replace {POOL} dev {BARE_DEVICE}"))?;
    let mut endpoint = TcpSubscriber::start(bed, cores, &lac, &subscriber)?;
    let rate = endpoint.transfer(direction, flows, seconds);
    endpoint.stop(&lac)?;
    rate
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn received_rate_is_parsed_from_iperf3_report() {
        let text = r#"{"start": {}, "end": {"sum_sent": {"bits_per_second": 9}, "sum_received": {"bits_per_second": 8.5e9}}}"#;
        let report: IperfReport = serde_json::from_str(text).unwrap();
        assert_eq!(report.end.sum_received.bits_per_second, 8.5e9);
    }
}
