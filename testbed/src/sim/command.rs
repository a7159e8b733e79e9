//! The `sim` command: runs simulation seeds, and prints the command that reproduces a failure.

use std::error::Error;
use std::ops::Range;
use std::process::ExitCode;
use std::sync::Mutex;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::{Duration, Instant};

use super::run::{RunResult, run};
use super::setup::SimulationParams;
use super::{Bug, ExcuseCounts};

/// Options of `sim`.
#[derive(Clone, Debug, clap::Args)]
pub struct Options {
    /// Number of seeds to run
    #[arg(long, default_value_t = 100)]
    seeds: u64,
    /// First seed to run; add `--seeds 1` to run only this seed [default: a new seed]
    #[arg(long)]
    seed: Option<u64>,
    /// Initial number of nodes [default: derived from the seed]
    #[arg(long, value_parser = clap::value_parser!(u64).range(1..=9))]
    nodes: Option<u64>,
    /// Minutes of virtual time with faults; two minutes without faults follow
    #[arg(long, default_value_t = 3)]
    minutes: u64,
    /// Use long losses of the quorum as the only faults [default: derived from the seed]
    #[arg(long, conflicts_with = "nodes")]
    outages: bool,
    /// Inject a known bug, to check that the simulation detects it
    #[arg(long, value_enum)]
    bug: Option<Bug>,
    /// Print the events and counters in a range of virtual time, in seconds, such as `--trace 35-41`
    #[arg(long, value_parser = parse_trace)]
    trace: Option<Range<Duration>>,
    /// Number of threads; each thread runs one seed at a time
    #[arg(long, default_value_t = 2)]
    threads: usize,
    /// Stop after this many seconds, even if seeds remain
    #[arg(long)]
    seconds: Option<u64>,
    /// Continue after a seed has failed
    #[arg(long)]
    keep_going: bool,
}

impl Options {
    /// Runs the seeds. The exit code is 1 if an invariant was violated.
    pub fn run(self) -> Result<ExitCode, Box<dyn Error>> {
        let first = self.seed.unwrap_or_else(|| rand::random::<u64>() >> 24);
        let minutes = self.minutes;
        println!("{} seeds from {first} on, {minutes} minutes of faults each", self.seeds);
        let start = Instant::now();
        let runs = self.run_all(first, start);
        let virtual_time: Duration = runs.iter().map(|run| run.time).sum();
        let hours = virtual_time.as_secs_f64() / 3600.0;
        let spent = start.elapsed().as_secs_f64();
        println!(
            "{} seeds, {hours:.1} simulated hours in {spent:.1} s: {:.1} hours a minute, {} steps, {} members added or removed",
            runs.len(),
            hours / spent * 60.0,
            runs.iter().map(|run| run.steps).sum::<u64>(),
            runs.iter().map(|run| run.member_changes).sum::<u64>(),
        );
        print_excuses(&runs);
        let passed = runs.iter().filter(|run| run.failure.is_none()).count();
        println!("{passed} of {} seeds passed", runs.len());
        Ok(if passed == runs.len() { ExitCode::SUCCESS } else { ExitCode::FAILURE })
    }

    fn run_all(&self, first: u64, start: Instant) -> Vec<RunResult> {
        let limit = Duration::from_secs(self.seconds.unwrap_or(u64::MAX));
        let (next, failed) = (AtomicU64::new(0), AtomicBool::new(false));
        let runs = Mutex::new(Vec::new());
        let worker = || loop {
            let number = next.fetch_add(1, Ordering::Relaxed);
            if number >= self.seeds || failed.load(Ordering::Relaxed) || start.elapsed() > limit {
                return;
            }
            let seed = first.wrapping_add(number);
            let setup = SimulationParams {
                trace: self.trace.clone(),
                ..SimulationParams::of_seed(seed, self.nodes, self.minutes, self.bug)
            };
            let run = run(&if self.outages { setup.with_outages() } else { setup });
            failed.fetch_or(run.failure.is_some() && !self.keep_going, Ordering::Relaxed);
            let mut runs = runs.lock().expect("a run reports its panic as a failure");
            self.report(&run);
            runs.push(run);
        };
        std::thread::scope(|scope| {
            for _ in 0..self.threads.max(1) {
                scope.spawn(worker);
            }
        });
        runs.into_inner().expect("all threads have ended")
    }

    fn report(&self, run: &RunResult) {
        let Some(failure) = &run.failure else { return };
        println!("FAIL {}: {}", failure.invariant, failure.what);
        println!("at {:.3} s of seed {}, after", failure.at.as_secs_f64(), run.seed);
        failure.trail.iter().for_each(|line| println!("  {line}"));
        let bug = self.bug.and_then(|bug| clap::ValueEnum::to_possible_value(&bug));
        let bug = bug.map_or_else(String::new, |bug| format!(" --bug {}", bug.get_name()));
        let nodes = self.nodes.map_or_else(String::new, |nodes| format!(" --nodes {nodes}"));
        let outages = if self.outages { " --outages" } else { "" };
        println!(
            "repeat: cargo testbed sim --seeds 1 --seed {} --minutes {}{nodes}{outages}{bug}",
            run.seed, self.minutes
        );
    }
}

fn print_excuses(runs: &[RunResult]) {
    let share = runs.iter().map(|run| run.unexcused).sum::<f64>() / runs.len().max(1) as f64;
    println!(
        "The cluster had to answer during {:.0} % of the time with faults. Excuses used:",
        100.0 * share
    );
    let mut used = ExcuseCounts::new();
    runs.iter()
        .flat_map(|run| &run.excuses)
        .for_each(|(excuse, count)| *used.entry(*excuse).or_default() += count);
    used.iter().for_each(|(excuse, count)| println!("{count:>9}  {excuse}"));
}

fn parse_trace(text: &str) -> Result<Range<Duration>, String> {
    let (from, to) = text.split_once('-').ok_or("expected a range of seconds, such as 35-41")?;
    let seconds = |text: &str| {
        let seconds: f64 = text.parse().map_err(|_| format!("{text:?} is not a number of seconds"))?;
        Duration::try_from_secs_f64(seconds).map_err(|error| error.to_string())
    };
    Ok(seconds(from)?..seconds(to)?)
}
