//! `holdfast-testbed test`: installs what is needed, runs the suites, reports.

use std::path::PathBuf;
use std::process::ExitCode;
use std::time::Instant;

use crate::kubernetes;
use crate::lab::{apt, cleanup};
use crate::suites::{self, Context, KUBERNETES, Outcome, Suite};

/// Programs that the suites call and the packages that bring them.
const NEEDED: &[(&str, &str)] = &[
    ("ip", "iproute2"),
    ("cc", "gcc"),
    ("g++", "g++"),
    ("dpkg-deb", "dpkg"),
    ("tar", "tar"),
    ("chroot", "coreutils"),
    ("bird", "bird2"),
    ("ethtool", "ethtool"),
    ("iperf3", "iperf3"),
];

/// Of each end of a failure's output, in the summary.
const EXCERPT_LINES: usize = 10;

#[derive(Debug, clap::Args)]
pub struct Arguments {
    /// Run only this suite; may be repeated
    #[arg(long, value_name = "SUITE")]
    only: Vec<String>,
    /// Run only the lab tests whose name contains this text
    #[arg(long, value_name = "TEXT", default_value = "")]
    filter: String,
    /// Run all scenarios and more seeds; takes hours instead of minutes
    #[arg(long)]
    long: bool,
    #[command(flatten)]
    kubernetes: kubernetes::Place,
    /// List the suites and exit
    #[arg(long)]
    list: bool,
    /// Internal: the suite `nics` runs its scenario with this program inside an emulated machine
    #[arg(long, hide = true, value_name = "PROGRAM")]
    in_emulated_machine: Option<PathBuf>,
}

/// Runs what was asked for; the exit code is 1 if any test failed.
pub fn run(arguments: &Arguments) -> ExitCode {
    if let Some(node) = &arguments.in_emulated_machine {
        suites::nics::in_emulated_machine(node);
        return ExitCode::SUCCESS;
    }
    if arguments.list {
        suites::ALL
            .iter()
            .for_each(|suite| println!("{:<12} {}", suite.name, suite.about));
        return ExitCode::SUCCESS;
    }
    if let Some(unknown) = arguments
        .only
        .iter()
        .find(|name| suites::ALL.iter().all(|suite| suite.name != **name))
    {
        eprintln!("unknown suite {unknown:?}; --list shows all suites");
        return ExitCode::from(2);
    }
    if let Err(message) = prepare() {
        eprintln!("{message}");
        return ExitCode::FAILURE;
    }
    let wanted = |suite: &&Suite| match arguments.only.is_empty() {
        true => suite.name != KUBERNETES || arguments.kubernetes.context.is_some(),
        false => arguments.only.iter().any(|name| name == suite.name),
    };
    let context = Context::new(
        arguments.filter.clone(),
        arguments.long,
        arguments.kubernetes.clone(),
    );
    if suites::ALL
        .iter()
        .filter(wanted)
        .any(|suite| suite.name == "fuzz")
    {
        context.begin_fuzz_targets();
    }
    let results: Vec<_> = suites::ALL
        .iter()
        .filter(wanted)
        .map(|suite| run_suite(suite, &context))
        .collect();
    if arguments.only.is_empty() && !arguments.long {
        println!("\nOnly one scenario of each kind was run. Use `--long` to run all scenarios.");
    }
    if arguments.only.is_empty() && arguments.kubernetes.context.is_none() {
        println!(
            "The kubernetes suite was skipped. To run it, use `--context NAME` with a Kubernetes cluster \
             whose nodes may be destroyed."
        );
    }
    summarize(&results)
}

fn prepare() -> Result<(), String> {
    if !nix::unistd::Uid::effective().is_root() {
        return Err("the tests create network namespaces and install packages; run them as root".to_owned());
    }
    cleanup::install().map_err(|error| format!("cannot install signal handlers: {error}"))?;
    apt::install_missing(NEEDED).map_err(|error| error.to_string())
}

struct Finished {
    name: &'static str,
    outcome: Outcome,
    seconds: f32,
}

fn run_suite(suite: &Suite, context: &Context) -> Finished {
    println!("{:<12} {} ...", suite.name, suite.about);
    let start = Instant::now();
    let finished = Finished {
        name: suite.name,
        outcome: (suite.run)(context),
        seconds: start.elapsed().as_secs_f32(),
    };
    println!("{}", finished.line());
    for failure in &finished.outcome.failures {
        println!(
            "---- {}: {}\n{}\n----",
            suite.name,
            failure.name,
            failure.output.trim_end()
        );
    }
    finished
}

impl Finished {
    fn line(&self) -> String {
        let failed = self.outcome.failures.len();
        let verdict = if failed == 0 { "ok" } else { "FAILED" };
        let passed = self.outcome.passed;
        format!(
            "{:<12} {verdict:<6} {passed:5} passed {failed:4} failed {:8.1} s",
            self.name, self.seconds
        )
    }
}

fn summarize(results: &[Finished]) -> ExitCode {
    println!("\nSummary");
    results
        .iter()
        .for_each(|finished| println!("{}", finished.line()));
    for finished in results {
        for failure in &finished.outcome.failures {
            println!("  failed: {} {}", finished.name, failure.name);
            for line in excerpt(&failure.output) {
                println!("      {line}");
            }
        }
    }
    let passed: usize = results.iter().map(|finished| finished.outcome.passed).sum();
    let failed: usize = results
        .iter()
        .map(|finished| finished.outcome.failures.len())
        .sum();
    println!("{passed} passed, {failed} failed");
    if failed == 0 {
        ExitCode::SUCCESS
    } else {
        ExitCode::FAILURE
    }
}

/// Beginning and end of what a failure has said, for those who see the end of a long log alone.
fn excerpt(output: &str) -> Vec<&str> {
    let mut lines: Vec<&str> = output.trim().lines().collect();
    if lines.len() > 2 * EXCERPT_LINES + 1 {
        lines.splice(EXCERPT_LINES..lines.len() - EXCERPT_LINES, ["..."]);
    }
    lines
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_summary_has_both_ends_of_a_long_failure() {
        assert_eq!(excerpt("cause\nlog\n"), ["cause", "log"]);
        let long = format!("cause\n{}verdict\n", "log\n".repeat(500));
        let short = excerpt(&long);
        assert_eq!(short.len(), 2 * EXCERPT_LINES + 1);
        assert_eq!(
            (short[0], short[EXCERPT_LINES], short[2 * EXCERPT_LINES]),
            ("cause", "...", "verdict")
        );
    }
}
