//! Command-line options of the forwarding benchmarks (`bench` without `--setup`, `--hold` or `--cluster`):
//! case selection and output.

use std::fs;
use std::path::Path;
use std::process::{Command, ExitCode};
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use holdfast_host::apt::install_missing;
use holdfast_host::{Error, Result};
use holdfast_lab::{cleanup, l2tpns};

use super::cases::{self, SendMode};
use super::results::{FORMAT, JsonReport, MachineInfo, Results, comparisons};
use super::run::{self, BenchRunParams};
use super::server::ServerKind;
use super::table;
use super::udp::PhaseDurations;

/// Required programs and their Debian packages.
const REQUIRED_PROGRAMS: &[(&str, &str)] = &[
    ("ip", "iproute2"),
    ("ethtool", "ethtool"),
    ("iperf3", "iperf3"),
    ("dpkg-deb", "dpkg"),
    ("taskset", "util-linux"),
    ("renice", "bsdutils"),
];

const QUICK: PhaseDurations =
    PhaseDurations { step: Duration::from_millis(150), steady: Duration::from_millis(500) };
const FULL: PhaseDurations =
    PhaseDurations { step: Duration::from_millis(250), steady: Duration::from_secs(1) };

/// Options of the forwarding benchmarks.
#[derive(Clone, Debug, clap::Args)]
pub(crate) struct ForwardingOptions {
    /// Run only eight forwarding cases: 64 and 1400 bytes, TCP and fast path, upstream and downstream
    #[arg(long)]
    pub quick: bool,
    /// Run only the forwarding cases whose name contains one of these comma-separated patterns
    #[arg(long, value_name = "PATTERN", default_value = "", value_delimiter = ',')]
    pub only: Vec<String>,
    /// Number of measurements of each LNS; the LNSs take turns
    #[arg(long, default_value_t = 2)]
    pub rounds: usize,
    /// Type of load for the `--quick` cases
    #[arg(long, value_enum, default_value_t = SendMode::Plain)]
    pub load: SendMode,
    /// Number of LACs for cases with 1,000 sessions; cases with up to 100 sessions use one LAC
    #[arg(long, default_value_t = 10)]
    pub lacs: u16,
    /// Number of datagrams that arrive back to back under plain load
    ///
    /// This imitates interrupt coalescing in a NIC. With 1, each datagram arrives separately.
    #[arg(long, default_value_t = 16)]
    pub train: usize,
    /// Measure only this LNS; may be repeated
    #[arg(long, value_enum, value_name = "SERVER")]
    pub server: Vec<ServerKind>,
}

impl ForwardingOptions {
    /// Runs the selected cases and prints the results. Also writes them to the file `json`, if given.
    pub(crate) fn run(
        &self,
        program: &Path,
        baseline: Option<&Path>,
        json: Option<&Path>,
    ) -> Result<ExitCode> {
        if !nix::unistd::Uid::effective().is_root() {
            return Err(Error::unmet(
                "the data path is measured in network namespaces: run the bench as root",
            ));
        }
        cleanup::install_for_namespaces().map_err(|source| Error::io("signals", source))?;
        install_missing(REQUIRED_PROGRAMS)?;
        let plan = self.plan(program, baseline);
        let has_setup = plan.stages.iter().any(|group| group.sessions == 0 && !group.cells.is_empty());
        if baseline.is_some() && !has_setup {
            return Err(Error::unmet(
                "--baseline needs --isp-mix or a setup case, such as --only setup-radius-t100",
            ));
        }
        let versions = versions(&plan)?;
        let (results, settings) = run::run(&plan)?;
        println!("\n{}", table::render(results.rows()));
        print!("{}", table::render_comparisons(&comparisons(results.rows())));
        if let Some(file) = json {
            let document = document(results, settings, versions);
            let text = serde_json::to_string_pretty(&document).expect("serializable");
            fs::write(file, text).map_err(|source| Error::io(file, source))?;
        }
        Ok(ExitCode::SUCCESS)
    }

    fn plan(&self, program: &Path, baseline: Option<&Path>) -> BenchRunParams {
        let mut stages = if self.quick { cases::quick(self.load) } else { cases::full() };
        stages.iter_mut().for_each(|group| group.retain_matching(&self.only));
        let servers = if self.server.is_empty() {
            vec![ServerKind::Holdfast, ServerKind::L2tpns]
        } else {
            self.server.clone()
        };
        BenchRunParams {
            program: program.to_owned(),
            baseline: baseline.map(Path::to_owned),
            stages,
            rounds: self.rounds,
            times: if self.quick { QUICK } else { FULL },
            tcp_seconds: if self.quick { 2 } else { 5 },
            latency: Duration::from_secs(if self.quick { 1 } else { 3 }),
            train: self.train,
            servers,
            lacs: self.lacs,
        }
    }
}

fn versions(plan: &BenchRunParams) -> Result<Vec<(ServerKind, String)>> {
    let mut versions = Vec::new();
    if plan.servers.contains(&ServerKind::Holdfast) {
        let text = holdfast_host::command::run(Command::new(&plan.program).arg("--version"))?;
        versions.push((ServerKind::Holdfast, text.trim().to_owned()));
    }
    if let Some(baseline) = &plan.baseline {
        let text = holdfast_host::command::run(Command::new(baseline).arg("--version"))?;
        versions.push((ServerKind::Baseline, text.trim().to_owned()));
    }
    if plan.servers.contains(&ServerKind::L2tpns) {
        versions.push((ServerKind::L2tpns, l2tpns::version()?));
    }
    for (kind, version) in &versions {
        println!("{kind}: {version}");
    }
    Ok(versions)
}

fn document(results: Results, settings: Vec<String>, versions: Vec<(ServerKind, String)>) -> JsonReport {
    let time = SystemTime::now().duration_since(UNIX_EPOCH).map_or(0, |time| time.as_secs());
    JsonReport {
        format: FORMAT,
        time,
        machine: machine(),
        versions,
        settings,
        rows: results.rows().to_vec(),
        comparisons: comparisons(results.rows()),
    }
}

fn machine() -> MachineInfo {
    let processor = fs::read_to_string("/proc/cpuinfo").unwrap_or_default();
    let model = processor
        .lines()
        .find_map(|line| line.strip_prefix("model name"))
        .map_or("", |rest| rest.trim_start_matches([' ', '\t', ':']));
    MachineInfo {
        processor: model.to_owned(),
        cores: super::cores::allowed().map_or(0, |cores| cores.len()),
        kernel: fs::read_to_string("/proc/sys/kernel/osrelease").unwrap_or_default().trim().to_owned(),
    }
}
