//! Measures each kind of benchmark case on a running server with established sessions.

use std::time::Duration;

use holdfast_host::{Error, Result};
use holdfast_lab::daemon::MemoryUsage;
use holdfast_lab::error::expect_that;
use holdfast_lab::node_config::NodeUnderTest;

use super::cases::{BackgroundLoad, BenchCase, Direction, PacketSize, RATE_PACKET_BYTES, SendMode};
use super::cores::CpuCoreAssignment;
use super::frame_loop::NapiThreads;
use super::load_builder::{self, LoadProfile};
use super::next_lns::FreezeGuard;
use super::results::{BetterDirection, MEMORY, MeasuredValue, Metric, RATE_EXCESS, SESSION_MEMORY};
use super::run::BenchRunParams;
use super::server::{Server, ServerKind};
use super::sessions::EstablishedSessions;
use super::topology::{BenchTopology, LACS};
use super::{fast_path, first_packet, latency, rate_limit, tcp, udp};

/// Wait before measuring memory, so that logs and allocators settle.
const SETTLE_TIME: Duration = Duration::from_secs(5);
/// The background load for latency probes. It runs at half its peak rate.
const BACKGROUND_LOAD: (SendMode, PacketSize) = (SendMode::Plain, PacketSize::Octets(512));

pub(super) const PACKET_RATE: Metric = higher_is_better("", "packets/s");
const BIT_RATE: Metric = higher_is_better("", "bit/s");
const RATE_DEVIATION: Metric = lower_is_better("", RATE_EXCESS);
pub(super) const SETUP_RATE: Metric = higher_is_better("", "sessions/s");
const BYTES_PER_SESSION: Metric = lower_is_better("", SESSION_MEMORY);

pub(super) const fn higher_is_better(name: &'static str, unit: &'static str) -> Metric {
    Metric { name, unit, better: BetterDirection::Higher }
}

pub(super) const fn lower_is_better(name: &'static str, unit: &'static str) -> Metric {
    Metric { name, unit, better: BetterDirection::Lower }
}

/// Creates a reading without a note.
pub(super) fn reading(metric: Metric, value: f64) -> MeasuredValue {
    MeasuredValue { metric, value, note: None }
}

/// Returns the throughput and the CPU utilization, which shows whether the server was the bottleneck.
pub(super) fn tcp_reading(transfer: tcp::TransferResult) -> Vec<MeasuredValue> {
    vec![
        reading(BIT_RATE, transfer.bits_per_second),
        reading(lower_is_better("server-cores", "% busy"), transfer.server_busy),
        reading(lower_is_better("other-cores", "% busy"), transfer.others_busy),
    ]
}

/// A server under test, with its topology and sessions.
#[derive(Debug)]
pub(super) struct ServerFixture<'a> {
    pub bed: &'a BenchTopology,
    pub cores: &'a CpuCoreAssignment,
    pub plan: &'a BenchRunParams,
    pub kind: ServerKind,
    pub server: Server,
    /// The next LNS, in the tunnel switching cases.
    pub next: Option<NodeUnderTest>,
    pub sessions: EstablishedSessions,
    /// The server's downstream encapsulation overhead in bytes.
    pub overhead: usize,
    /// Bytes per session and total bytes of the process, once measured.
    pub memory: Option<(f64, f64)>,
    /// The NAPI threads of the server, LAC and core interfaces, in the frame loop cases.
    pub threads: Option<&'a NapiThreads>,
    /// Rate limit per session in Mbit/s.
    pub rate: Option<u32>,
}

impl ServerFixture<'_> {
    /// Sets up the sessions and checks forwarding. If `few` is set, also measures the memory growth from
    /// `few` sessions to all.
    pub(super) fn prepare(&mut self, sessions: u32, few: Option<u32>) -> Result<()> {
        self.sessions.open_tunnels()?;
        let before = few.map(|few| {
            self.sessions.dial(few)?;
            self.memory_now()
        });
        let before = before.transpose()?;
        self.sessions.dial(sessions)?;
        if let (Some(few), Some(before)) = (few, before) {
            let all = self.memory_now()?;
            self.memory = Some(((all - before) / f64::from(sessions - few), all));
        }
        self.sessions.expect_forwarding()?;
        self.overhead = first_packet::overhead(self.bed, &self.sessions)?;
        Ok(())
    }

    fn memory_now(&self) -> Result<f64> {
        std::thread::sleep(SETTLE_TIME);
        let memory = MemoryUsage::of(self.server.pid()).map_err(|source| Error::io("memory", source))?;
        Ok(memory.pss as f64)
    }

    /// Adds the server's name and last log lines to an error.
    pub(crate) fn with_server_log(&self, error: Error) -> Error {
        Error::unmet(format!("{}: {error}\n{}", self.kind, self.server.log_tail()))
    }

    pub(crate) fn measure(&self, cell: &BenchCase) -> Result<Vec<MeasuredValue>> {
        match *cell {
            BenchCase::Udp { direction, send_mode, size, sessions } => {
                let shape = LoadProfile { direction, sending: send_mode, size, train: self.plan.train };
                self.udp(shape, sessions)
            }
            BenchCase::Tcp { direction, flows } => self.tcp(direction, flows),
            BenchCase::Latency { direction, background } => self.latency(direction, background),
            // l2tpns preallocates its tables at start, so report the total as well as the growth per session.
            BenchCase::Memory => Ok(self.memory.map_or_else(Vec::new, |(session, all)| {
                vec![reading(BYTES_PER_SESSION, session), reading(lower_is_better("all", MEMORY), all)]
            })),
            BenchCase::Rate { direction } => self.rate(direction),
            BenchCase::FrameLoop(wheel) => fast_path::measure(self, &wheel),
            // Setup cases start their own server.
            BenchCase::Setup { .. } => Ok(Vec::new()),
        }
    }

    /// Builds the load for `sessions` sessions. Up to 100 sessions use a single LAC.
    fn path<'b>(
        &'b self,
        shape: LoadProfile,
        sessions: usize,
        cpus: &'b [usize],
    ) -> Result<udp::LoadWithRxCounter<'b>> {
        let lacs = if sessions > 100 { LACS } else { 1 };
        let subscribers = self.sessions.first_subscribers(lacs, sessions);
        load_builder::through_server(self.bed, &self.sessions, &subscribers, shape, self.overhead, cpus)
    }

    fn udp(&self, shape: LoadProfile, sessions: usize) -> Result<Vec<MeasuredValue>> {
        let mut path = self.path(shape, sessions, &self.cores.others)?;
        let asleep = self.next.as_ref().map(FreezeGuard::new).transpose()?;
        if asleep.is_some() {
            path.growth = 0;
        }
        let result = path.measure(self.server.pid(), self.plan.times)?;
        expect_that(result.found.rate > 0.0, || {
            format!("forwards nothing in {} direction", shape.direction)
        })?;
        let note = result.found.generator_bound.then(|| "limited by the load generator".to_owned());
        Ok(vec![
            MeasuredValue { note, ..reading(PACKET_RATE, result.found.rate) },
            reading(lower_is_better("user", "ns/packet"), result.user_ns),
            reading(lower_is_better("system", "ns/packet"), result.system_ns),
            reading(lower_is_better("machine", "ns/packet"), result.machine_ns),
        ])
    }

    /// Measures how far the throughput deviates from the sum of the sessions' rate limits.
    fn rate(&self, direction: Direction) -> Result<Vec<MeasuredValue>> {
        let Some(rate) = self.rate else {
            return Ok(Vec::new());
        };
        // No batching, because a batch would exceed the burst allowance of a low rate limit.
        let (sending, size, train) = (SendMode::Plain, PacketSize::Octets(RATE_PACKET_BYTES), 1);
        let shape = LoadProfile { direction, sending, size, train };
        let sessions = self.sessions.subscribers.len();
        let path = self.path(shape, sessions, &self.cores.others)?;
        let allowed = f64::from(rate) * 1e6 * sessions as f64;
        let found = rate_limit::measure(&path, RATE_PACKET_BYTES.into(), allowed, self.server.pid())?;
        Ok(vec![
            reading(RATE_DEVIATION, (found.bits_per_second / allowed - 1.0) * 100.0),
            reading(lower_is_better("server", "% of a core"), found.server_busy),
        ])
    }

    fn tcp(&self, direction: Direction, flows: u32) -> Result<Vec<MeasuredValue>> {
        let seconds = self.plan.tcp_seconds;
        let transfer = tcp::through_server(self.bed, self.cores, &self.sessions, direction, flows, seconds)?;
        Ok(tcp_reading(transfer))
    }

    fn latency(&self, direction: Direction, background: BackgroundLoad) -> Result<Vec<MeasuredValue>> {
        let (core, cpus) =
            self.cores.others.split_first().ok_or_else(|| Error::unmet("no core for the probes"))?;
        let time = self.plan.latency;
        let probe = || latency::measure(self.bed, &self.sessions, direction, *core, time);
        let before = fast_path::fast_path_packets(&self.server)?;
        let (latency, note) = match background {
            BackgroundLoad::Nothing => (probe()?, None),
            BackgroundLoad::HalfPeak if cpus.is_empty() => return Ok(Vec::new()),
            BackgroundLoad::HalfPeak => {
                let shape = LoadProfile {
                    direction,
                    sending: BACKGROUND_LOAD.0,
                    size: BACKGROUND_LOAD.1,
                    train: self.plan.train,
                };
                let path = self.path(shape, 1, cpus)?;
                let rate = path.search(self.plan.times)?.rate / 2.0;
                let latency = std::thread::scope(|scope| {
                    // The load runs slightly longer than the probes.
                    let load = scope.spawn(|| path.load.run(cpus, rate, time + Duration::from_millis(400)));
                    let latency = probe();
                    load.join().expect("a generator does not panic")?;
                    latency
                })?;
                (latency, Some(format!("background load: {rate:.0} packets/s, packet size {}", shape.size)))
            }
        };
        let lost = (latency.lost > 0.0).then(|| format!("{:.2} % of the probes lost", latency.lost * 100.0));
        let p50 = MeasuredValue { note, ..reading(lower_is_better("p50", "us"), latency.p50) };
        let p99 = MeasuredValue { note: lost, ..reading(lower_is_better("p99", "us"), latency.p99) };
        let part = fast_path::fast_path_share_since(&self.server, before, latency.sent as u64)?;
        Ok([p50, p99].into_iter().chain(part).collect())
    }
}
