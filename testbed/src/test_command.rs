//! The `test` command: installs missing packages, runs the suites and prints a summary.

mod progress;
mod report;
mod schedule;
mod worker;

use std::num::NonZero;
use std::path::{Path, PathBuf};
use std::process::ExitCode;
use std::time::Instant;

use holdfast_host::apt::install_missing;
use holdfast_host::toolchain;
use holdfast_lab::cleanup;

use crate::kubernetes;
use crate::suites::{self, Suite, TestRunContext};

pub(crate) use progress::PassedSteps;

/// Programs that the suites run, each with its Debian package.
const NEEDED: &[(&str, &str)] = &[
    ("ip", "iproute2"),
    ("cc", "gcc"),
    ("dpkg-deb", "dpkg"),
    ("tar", "tar"),
    ("chroot", "coreutils"),
    ("bird", "bird2"),
    ("ethtool", "ethtool"),
    ("iperf3", "iperf3"),
    ("curl", "curl"),
    ("setpriv", "util-linux"),
    ("chromium", "chromium"),
    ("chromedriver", "chromium-driver"),
];

/// Default number of concurrent suites that mostly wait. On two cores, more would disturb each other's
/// timers.
const JOBS: usize = 2;
/// The seed without `--long`. It equals the one for property tests in `.cargo/config.toml`.
const FIXED_SEED: u64 = 1;

#[derive(Debug, clap::Args)]
pub struct Arguments {
    /// Run only this suite; may be repeated
    #[arg(long, value_name = "SUITE")]
    only: Vec<String>,
    /// Run only the lab tests whose name contains this text, including those that --ci adds
    #[arg(long, value_name = "TEXT", default_value = "")]
    filter: String,
    /// Also run rustfmt, clippy, the slower suites and more cases, as CI does
    #[arg(long)]
    ci: bool,
    /// Run all scenarios with new seeds; takes hours instead of minutes, and resumes where it stopped
    #[arg(long)]
    long: bool,
    /// With --long, forget what has passed in earlier runs
    #[arg(long, requires = "long")]
    restart: bool,
    /// Number of suites with real processes that run side by side [default: 2; always 1 with --long]
    #[arg(long, value_name = "NUMBER", conflicts_with = "long")]
    jobs: Option<NonZero<usize>>,
    #[command(flatten)]
    kubernetes: kubernetes::KubernetesAccessOptions,
    /// List the suites and exit
    #[arg(long)]
    list: bool,
    /// Internal: runs a scenario of `nics`, or with --only one of `vrf`, with this program inside an emulated machine
    #[arg(long, hide = true, value_name = "PROGRAM")]
    in_emulated_machine: Option<PathBuf>,
    /// Internal: run this suite in this process, and write its result to the scratch directory
    #[arg(long, hide = true, requires = "scratch")]
    worker: Option<String>,
    #[arg(long, hide = true)]
    scratch: Option<PathBuf>,
    #[arg(long, hide = true)]
    progress: Option<PathBuf>,
}

/// Runs the selected suites. The exit code is 1 if any test failed.
pub fn run(arguments: &Arguments) -> ExitCode {
    if let Some(node) = &arguments.in_emulated_machine {
        match arguments.only.is_empty() {
            true => suites::nics::in_emulated_machine(node),
            false => suites::vrf::in_emulated_machine(node, &arguments.filter),
        }
        return ExitCode::SUCCESS;
    }
    if arguments.list {
        suites::ALL.iter().for_each(|suite| println!("{:<12} {}", suite.name, suite.about));
        return ExitCode::SUCCESS;
    }
    if let Some(unknown) =
        arguments.only.iter().find(|name| suites::ALL.iter().all(|suite| suite.name != **name))
    {
        eprintln!("unknown suite {unknown:?}; --list shows all suites");
        return ExitCode::from(2);
    }
    let result = prepare().and_then(|()| match (&arguments.worker, &arguments.scratch) {
        (Some(name), Some(scratch)) => {
            let suite = suites::ALL.iter().find(|suite| suite.name == name).ok_or("unknown suite")?;
            let progress = PassedSteps { directory: arguments.progress.clone() };
            Ok(worker::run_here(suite, &arguments.context(scratch, progress)))
        }
        _ => run_suites(arguments),
    });
    result.unwrap_or_else(|error| {
        eprintln!("{error}");
        ExitCode::FAILURE
    })
}

type Result<T> = std::result::Result<T, Box<dyn std::error::Error>>;

fn is_root() -> bool {
    nix::unistd::Uid::effective().is_root()
}

fn prepare() -> Result<()> {
    if !is_root() {
        return Ok(cleanup::install()?);
    }
    cleanup::install_for_namespaces().map_err(|error| format!("cannot install signal handlers: {error}"))?;
    Ok(install_missing(NEEDED)?)
}

fn run_suites(arguments: &Arguments) -> Result<ExitCode> {
    let (suites, need_root) = arguments.select(is_root())?;
    let (start, scratch) = (Instant::now(), cleanup::temporary_dir("holdfast-test-")?);
    let context = arguments.context(scratch.path(), arguments.progress()?);
    // Build the daemon first, because a suite may later hold cargo's lock for minutes.
    context.node()?;
    // Run serially with --long, because those suites replace the built binary and load the machine to its
    // limit.
    let is_serial = arguments.long || suites.len() == 1;
    let jobs = if is_serial { 1 } else { arguments.jobs.map_or(JOBS, NonZero::get) };
    let results = worker::run_all(suites, jobs, &context);
    if arguments.only.is_empty() && !arguments.long {
        println!("\nOnly one scenario of each kind was run. Use `--long` to run all scenarios.");
        if !arguments.ci {
            println!("`--ci` adds more cases, and these suites: {}.", suites::ONLY_IN_CI.join(", "));
        }
    }
    let code = report::summarize(&results, start.elapsed());
    if !is_root() && arguments.only.is_empty() {
        println!(
            "Not run without root: the tests marked `skip` above, and the suites {}.",
            need_root.join(", ")
        );
    }
    if code == ExitCode::SUCCESS && arguments.only.is_empty() {
        context.progress.clear()?;
    }
    Ok(code)
}

impl Arguments {
    /// Returns the suites to run, and the names of those that are left out because they need root. Only the default
    /// run may leave any out: a pass with `--ci`, `--long` or `--only` must mean that the suites have run.
    fn select(&self, is_root: bool) -> Result<(Vec<&'static Suite>, Vec<&'static str>)> {
        let wanted = suites::ALL.iter().filter(|suite| self.wants(suite));
        let (possible, others): (Vec<_>, Vec<_>) =
            wanted.partition(|suite| is_root || suites::WITHOUT_ROOT.contains(&suite.name));
        let others = Vec::from_iter(others.iter().map(|suite| suite.name));
        if !others.is_empty() && (self.ci || self.long || !self.only.is_empty()) {
            let names = others.join(", ");
            return Err(format!(
                "these suites create namespaces or install packages, so run them as root: {names}"
            )
            .into());
        }
        Ok((possible, others))
    }

    fn wants(&self, suite: &Suite) -> bool {
        match self.only.is_empty() {
            true if suites::ONLY_IN_LONG.contains(&suite.name) => self.long,
            true if suite.name == "kubernetes" && self.kubernetes.context.is_some() => true,
            true if suites::ONLY_IN_CI.contains(&suite.name) => self.ci || self.long,
            true => true,
            false => self.only.iter().any(|name| name == suite.name),
        }
    }

    /// Returns the stored progress for `--long`. A filtered run stores none, because it does not run whole
    /// suites.
    fn progress(&self) -> std::io::Result<PassedSteps> {
        if !self.long || !self.filter.is_empty() {
            return Ok(PassedSteps::default());
        }
        let progress = PassedSteps::of_sources()?;
        if self.restart {
            progress.clear()?;
        }
        Ok(progress)
    }

    fn context(&self, scratch: &Path, progress: PassedSteps) -> TestRunContext {
        TestRunContext {
            workspace: toolchain::workspace().to_path_buf(),
            filter: self.filter.clone(),
            ci: self.ci || self.long || !self.filter.is_empty(),
            long: self.long,
            seed: if self.long { rand::random() } else { FIXED_SEED },
            is_root: is_root(),
            kubernetes: self.kubernetes.clone(),
            progress,
            scratch: scratch.to_owned(),
        }
    }
}

#[cfg(test)]
mod tests {
    use clap::{Args, FromArgMatches};

    use super::*;

    fn parse(line: &str) -> Arguments {
        let matches = Arguments::augment_args(clap::Command::new("test")).get_matches_from(line.split(' '));
        Arguments::from_arg_matches(&matches).unwrap()
    }

    #[test]
    fn only_the_default_run_leaves_out_the_suites_that_need_root() {
        let (run, left_out) = parse("test").select(false).unwrap();
        assert!(run.iter().any(|suite| suite.name == "unit") && left_out.contains(&"chaos"));
        assert_eq!(parse("test").select(true).unwrap().0.len(), run.len() + left_out.len());
        assert!(parse("test --only unit").select(false).is_ok());
        for line in ["test --ci", "test --long", "test --only chaos"] {
            assert!(parse(line).select(false).unwrap_err().to_string().contains("chaos"), "{line}");
        }
    }

    #[test]
    fn only_the_long_run_draws_new_seeds() {
        let seed = |line| parse(line).context(Path::new(""), PassedSteps::default()).seed;
        assert_eq!([seed("test"), seed("test --ci")], [FIXED_SEED; 2]);
        assert_ne!(seed("test --long"), seed("test --long"));
    }
}
