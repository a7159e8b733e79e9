//! `bench --threads`: how the cost of a call depends on the number of packet threads.

use std::path::Path;
use std::time::{Duration, Instant};
use std::{fmt, io};

use holdfast_lab::node_config::Settings;
use serde::Serialize;

use super::forwarding::cpu;
use super::results::MinMedianMax;
use super::{BenchParams, open_tunnels, start_node, start_simulator};
use crate::restart::Error;

const THREADS: [usize; 3] = [1, 2, 64];
/// Long enough for the start-up to end, and for the allocator to return freed memory.
const SETTLE_TIME: Duration = Duration::from_secs(2);
const IDLE_TIME: Duration = Duration::from_secs(3);
const SETUP_TIMEOUT: Duration = Duration::from_secs(180);

/// The cost on a standalone node with local users. Memory is the proportional set size.
#[derive(Debug, Serialize)]
pub(crate) struct ThreadCost {
    is_baseline: bool,
    threads: usize,
    /// Without tunnels, in percent of one core.
    idle_percent: MinMedianMax,
    empty_mib: MinMedianMax,
    call_ms: MinMedianMax,
    session_kib: MinMedianMax,
}

impl fmt::Display for ThreadCost {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let text = |it: MinMedianMax, digits: usize| {
            format!("{:.digits$} ({:.digits$} to {:.digits$})", it.median, it.minimum, it.maximum)
        };
        write!(
            f,
            "{:8} shards = {:2}: {} ms per call, {} KiB per session; idle {} % of a core and {} MiB",
            if self.is_baseline { "baseline" } else { "holdfast" },
            self.threads,
            text(self.call_ms, 3),
            text(self.session_kib, 1),
            text(self.idle_percent, 1),
            text(self.empty_mib, 0),
        )
    }
}

/// Measures the cases alternately.
pub(super) fn run(
    setting: &BenchParams,
    baseline: Option<&Path>,
    rounds: u32,
) -> Result<Vec<ThreadCost>, Error> {
    let programs = || [None].into_iter().chain(baseline.map(Some));
    let cases =
        THREADS.into_iter().flat_map(|threads| programs().map(move |program| (program, threads, Vec::new())));
    let mut cases = Vec::from_iter(cases);
    for _ in 0..rounds {
        for (program, threads, samples) in &mut cases {
            samples.push(measure(setting, program.unwrap_or(&setting.program), *threads)?);
        }
    }
    let costs = cases.into_iter().map(|(program, threads, samples)| {
        let range =
            |at| MinMedianMax::of(&Vec::from_iter(samples.iter().map(|it| it[at]))).unwrap_or_default();
        let [idle_percent, empty_mib, call_ms, session_kib] = std::array::from_fn(range);
        ThreadCost { is_baseline: program.is_some(), threads, idle_percent, empty_mib, call_ms, session_kib }
    });
    Ok(costs.collect())
}

/// Returns the figures of a [`ThreadCost`], in the order of its fields.
fn measure(setting: &BenchParams, program: &Path, shards: usize) -> Result<[f64; 4], Error> {
    let node = start_node(program, &Settings { shards, ..Settings::default() })?;
    let pid = node.daemon.pid().unwrap_or_default();
    let cpu_s = || cpu::process_cpu_time(pid).map(|time| time.as_secs_f64()).map_err(io::Error::other);
    let kib = || node.daemon.memory().map(|memory| memory.pss as f64 / 1024.0);
    std::thread::sleep(SETTLE_TIME);
    let (before, began) = (cpu_s()?, Instant::now());
    std::thread::sleep(IDLE_TIME);
    let (idle, empty_kib) = ((cpu_s()? - before) / began.elapsed().as_secs_f64(), kib()?);

    let mut simulator = start_simulator(setting, &node, setting.sessions)?;
    open_tunnels(&mut simulator, setting.tunnels)?;
    let (before, calls) = (cpu_s()?, f64::from(setting.sessions));
    simulator.dial(setting.sessions, Some(setting.concurrency))?;
    simulator
        .wait_until("all sessions up", SETUP_TIMEOUT, |it| it.sessions_open == u64::from(setting.sessions))?;
    let call_s = (cpu_s()? - before) / calls;
    std::thread::sleep(SETTLE_TIME);
    Ok([100.0 * idle, empty_kib / 1024.0, 1_000.0 * call_s, (kib()? - empty_kib) / calls])
}
