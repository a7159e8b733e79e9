//! Fuzzes all decoders, either with libFuzzer or with a quick seed mutator that needs no separate build.

mod guided;
mod mutation;
mod seeds;
mod targets;

use std::process::{Command, ExitCode};
use std::time::Duration;

use holdfast_host::command::current_executable;

use self::targets::Target;
use crate::suites::cargo::run_captured;
use crate::suites::parallel::parallel_map;
use crate::suites::{SuiteOutcome, TestRunContext};

/// A target that needs longer for its executions in the test command is considered hung.
const QUICK_LIMIT: FuzzBudget = FuzzBudget::Seconds(600);
const LONG: FuzzBudget = FuzzBudget::Seconds(120);
const PARALLEL_TARGETS: usize = 2;
/// A target that exceeds its time by this much is considered hung.
const OVERTIME: Duration = Duration::from_secs(60);
/// Timeout with `--runs`. Enough for ten million runs of the slowest target.
const RUNS_TIMEOUT: Duration = Duration::from_secs(6 * 3600);
/// Prefix of the line in which libFuzzer reports its number of runs.
const RUNS: &str = "stat::number_of_executed_units:";

#[derive(Debug, clap::Args)]
pub struct Arguments {
    /// Number of executions per target, instead of a time limit
    #[arg(long)]
    runs: Option<u64>,
    /// Time limit per target, in seconds
    #[arg(long, default_value_t = 15)]
    seconds: u32,
    /// Fuzz only this target; may be repeated
    #[arg(long, value_name = "TARGET", value_parser = parse_target)]
    only: Vec<Target>,
    /// Mutate the seed inputs with this random seed, instead of using libFuzzer
    #[arg(long)]
    seed: Option<u64>,
}

/// How long to fuzz each target.
#[derive(Debug, Clone, Copy)]
enum FuzzBudget {
    Seconds(u32),
    Runs(u64),
}

/// Runs the fuzz suite of the test command.
pub fn run(context: &TestRunContext) -> SuiteOutcome {
    let seed = context.seed.to_string();
    // Each target has its own process, so that a hang or an abort names the target.
    let mut outcome = run_all(targets::ALL, QUICK_LIMIT, |target| {
        let mut command = Command::new(current_executable());
        command.args([
            "fuzz",
            "--only",
            target.name,
            "--seed",
            &seed,
            "--runs",
            &quick_runs(target).to_string(),
        ]);
        Ok(command)
    });
    if context.long {
        outcome.merge(with_libfuzzer(targets::ALL, LONG));
    }
    outcome
}

/// The executions in the test command, which take a few seconds at most.
fn quick_runs(target: Target) -> u64 {
    match target.name {
        "commands" | "packet" => 200,
        "log" | "config" => 10_000,
        "table" | "tunnel" | "v3" | "ppp" => 100_000,
        _ => 300_000,
    }
}

/// `holdfast-testbed fuzz`.
pub fn command(arguments: &Arguments) -> ExitCode {
    let extent = arguments.runs.map_or(FuzzBudget::Seconds(arguments.seconds), FuzzBudget::Runs);
    let targets = if arguments.only.is_empty() { targets::ALL } else { &arguments.only };
    let outcome = match arguments.seed {
        Some(seed) => targets
            .iter()
            .map(|target| SuiteOutcome::single(target.name, mutate(*target, seed, extent)))
            .collect(),
        None => with_libfuzzer(targets, extent),
    };
    for failure in &outcome.failures {
        println!("---- {}\n{}\n----", failure.name, failure.output);
    }
    println!("{} passed, {} failed", outcome.passed, outcome.failures.len());
    ExitCode::from(u8::from(!outcome.failures.is_empty()))
}

fn parse_target(name: &str) -> Result<Target, String> {
    let names: Vec<_> = targets::ALL.iter().map(|target| target.name).collect();
    targets::find(name).ok_or_else(|| format!("the targets are {}", names.join(", ")))
}

fn mutate(target: Target, seed: u64, extent: FuzzBudget) -> Result<(), String> {
    let runs = mutation::fuzz(target, &seeds::of(target)?, seed, extent).map_err(|input| {
        let (name, hex) = (target.name, hex::encode(input));
        format!(
            "the target panicked with --seed {seed}; add this input to testbed/fuzz/seeds/{name}.hex:\n{hex}"
        )
    })?;
    println!("{RUNS} {runs}");
    Ok(())
}

fn with_libfuzzer(targets: &[Target], extent: FuzzBudget) -> SuiteOutcome {
    match guided::build() {
        Ok(program) => run_all(targets, extent, |target| guided::command(&program, target, extent)),
        Err(output) => SuiteOutcome::single("build of the libFuzzer program", Err(output)),
    }
}

fn run_all(
    targets: &[Target],
    extent: FuzzBudget,
    command: impl Fn(Target) -> Result<Command, String> + Sync,
) -> SuiteOutcome {
    let run = |target: &Target| {
        SuiteOutcome::single(
            target.name,
            command(*target).and_then(|command| run_one(*target, extent, command)),
        )
    };
    parallel_map(targets, PARALLEL_TARGETS, run).into_iter().collect()
}

fn run_one(target: Target, extent: FuzzBudget, mut command: Command) -> Result<(), String> {
    // The target `log` needs a real lock file. Put it on a tmpfs, to avoid disk access.
    let temporary = tempfile::tempdir_in("/dev/shm").or_else(|_| tempfile::tempdir());
    let temporary = temporary.map_err(|error| format!("a temporary directory: {error}"))?;
    let limit = match extent {
        FuzzBudget::Seconds(seconds) => Duration::from_secs(seconds.into()) + OVERTIME,
        FuzzBudget::Runs(_) => RUNS_TIMEOUT,
    };
    let (success, transcript) = run_captured(command.env("TMPDIR", temporary.path()), limit);
    let runs = transcript.lines().find_map(|line| line.strip_prefix(RUNS));
    let verdict = if success { "ok" } else { "FAILED" };
    println!("    {verdict:6} {:<12} {} executions", target.name, runs.unwrap_or("?").trim());
    if success { Ok(()) } else { Err(transcript) }
}
