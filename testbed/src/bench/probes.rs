//! `bench --probes`: the CPU time, memory and disk space needed to measure the loss and latency of every line
//! with LCP echoes (probes).

use std::time::{Duration, Instant};
use std::{fmt, fs, io};

use holdfast_api::{Reply, Request};
use holdfast_lab::node_api;
use holdfast_lab::node_config::{NodeUnderTest, Settings};
use serde::Serialize;

use super::forwarding::cpu;
use super::session_memory::dial_up_to;
use super::{BenchParams, open_tunnels, start_simulator};
use crate::restart::Error;

pub(super) const OFF: &str = "[quality]\nprobe_interval = '0s'\nhours = 0\ndays = 0\n";
/// Lifts the CPU budget, which would hide the cost by slowing the probes down.
const ON: &str = "[quality]\ncpu_percent = 6400\n";
/// Long enough for probing to reach its steady state on all lines.
const WARM_UP: Duration = Duration::from_secs(10);
/// Longer than a bin (the interval over which a line's results are summed), so that the cost of writing one
/// to disk is included.
const TIME_ON: Duration = Duration::from_secs(101);
const TIME_OFF: Duration = Duration::from_secs(30);

/// Result for a standalone node whose idle subscribers answer every probe.
#[derive(Clone, Debug, PartialEq, Serialize)]
pub(crate) struct ProbeBenchResult {
    pub sessions: u32,
    /// With probing and time series disabled.
    pub off: ProbeCostMeasurement,
    /// With a probe per line and second.
    pub on: ProbeCostMeasurement,
    pub loss_percent: f64,
    /// Size of the newest file, which has one bin per line.
    pub part_bytes: u64,
}

#[derive(Clone, Copy, Debug, PartialEq, Serialize)]
pub(crate) struct ProbeCostMeasurement {
    pub probes_per_second: f64,
    /// CPU use of the whole process, in percent of one core.
    pub cpu_percent: f64,
    /// The highest proportional set size.
    pub memory_bytes: u64,
}

impl fmt::Display for ProbeBenchResult {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let per_line = |bytes: u64| bytes / u64::from(self.sessions.max(1));
        writeln!(f, "probes: {} idle lines on one node", self.sessions)?;
        for (name, phase) in [("off", self.off), ("on", self.on)] {
            let (rate, cpu, memory) =
                (phase.probes_per_second, phase.cpu_percent, per_line(phase.memory_bytes));
            writeln!(
                f,
                "  {name:<4}{rate:>8.0} probes/s, {cpu:>5.1} % of a core, {memory} bytes of memory per line"
            )?;
        }
        write!(
            f,
            "  measured loss {:.3} %; one unmerged bin takes {} bytes per line",
            self.loss_percent,
            per_line(self.part_bytes)
        )
    }
}

pub(crate) fn probes(setting: &BenchParams, sessions: u32) -> Result<ProbeBenchResult, Error> {
    let settings = Settings { sections: OFF.to_owned(), ..Settings::default() };
    let mut node = NodeUnderTest::with(&setting.program, &settings)?;
    node.daemon.start()?;
    let mut simulator = start_simulator(setting, &node, sessions)?;
    open_tunnels(&mut simulator, setting.tunnels)?;
    dial_up_to(&mut simulator, setting, sessions)?;
    let off = measure(&node, TIME_OFF)?;
    node.reload(|text| text.replace(OFF, ON)).map_err(io::Error::other)?;
    std::thread::sleep(WARM_UP);
    let on = measure(&node, TIME_ON)?;
    let lacs = node_api::send_request(&node.socket(), Request::Lacs).map_err(io::Error::other)?.into_iter();
    let losses = Vec::from_iter(
        lacs.filter_map(|reply| if let Reply::Lac(lac) = reply { lac.loss_percent } else { None }),
    );
    let parts = fs::read_dir(node.data_dir().join("quality"))?.flatten();
    Ok(ProbeBenchResult {
        sessions,
        off,
        on,
        loss_percent: losses.iter().sum::<f64>() / losses.len() as f64,
        part_bytes: parts
            .max_by_key(fs::DirEntry::file_name)
            .map_or(Ok(0), |part| part.metadata().map(|meta| meta.len()))?,
    })
}

fn measure(node: &NodeUnderTest, time: Duration) -> Result<ProbeCostMeasurement, Error> {
    let ran = || cpu::process_cpu_time(node.daemon.pid().unwrap_or_default()).map_err(io::Error::other);
    let (sent_before, ran_before, began, mut memory_bytes) = (probes_sent(node)?, ran()?, Instant::now(), 0);
    while began.elapsed() < time {
        std::thread::sleep(Duration::from_secs(1));
        memory_bytes = memory_bytes.max(node.daemon.memory()?.pss);
    }
    let (used, seconds) = (ran()?.saturating_sub(ran_before), began.elapsed().as_secs_f64());
    Ok(ProbeCostMeasurement {
        probes_per_second: (probes_sent(node)? - sent_before) as f64 / seconds,
        cpu_percent: 100.0 * used.as_secs_f64() / seconds,
        memory_bytes,
    })
}

fn probes_sent(node: &NodeUnderTest) -> io::Result<u64> {
    let status = node.status().map_err(io::Error::other)?;
    Ok(node_api::counter(&status, "shard_probes_total"))
}
