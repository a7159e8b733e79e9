//! The `bench` command: forwarding rates compared with l2tpns, session setup rate, and memory and CPU per
//! session. The daemon runs with its durable Raft log.

mod background;
mod churn;
mod cluster;
mod console;
pub(crate) mod forwarding;
mod instructions;
mod mass_reconnect;
mod operations;
mod overload;
mod probes;
pub(crate) mod radius;
mod scale;
mod session_memory;
mod setup;
mod threads;

use std::net::Ipv4Addr;
use std::path::{Path, PathBuf};
use std::process::ExitCode;
use std::sync::atomic::AtomicU8;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;

use holdfast_lab::load_generator::{Command, LoadGeneratorConfig, Simulator};
use holdfast_lab::node_config::{NodeUnderTest, Settings, USER};
use holdfast_lab::{cleanup, node_program};

use crate::restart::Error;

pub(crate) use background::BackgroundThreads;
pub use cluster::cluster;
pub(crate) use forwarding::cpu::CpuTime;
pub(crate) use forwarding::{FAST_PATH_SHARE, ForwardingOptions, ServerKind, quick_case_names, results};
pub(crate) use mass_reconnect::outage;
pub use session_memory::hold;
pub use setup::setup;

/// Timeout for the node to acknowledge the CDNs of all calls.
const RELEASE_TIMEOUT: Duration = Duration::from_secs(60);

/// Number of simulated LACs. Each has its own socket.
const LACS: u16 = 8;

/// Options of `bench`.
#[derive(Debug, clap::Args)]
pub struct Options {
    #[command(flatten)]
    path: ForwardingOptions,
    /// Measure the setup rate: establish `--sessions` sessions as fast as possible
    #[arg(long)]
    setup: bool,
    /// Use a RADIUS server on loopback for authentication and accounting
    #[arg(long, requires = "setup")]
    radius: bool,
    /// Measure memory with N sessions, then close them and measure the setup rate again
    #[arg(long, value_name = "N")]
    hold: Option<u32>,
    /// Measure the setup rate of a three-node cluster, then its memory with N sessions (needs root)
    #[arg(long, value_name = "N")]
    cluster: Option<u32>,
    /// Measure memory, queries, failover and recovery of a three-node cluster with N dual-stack sessions with
    /// fixed addresses (needs root)
    #[arg(long, value_name = "N", num_args = 0..=1, default_missing_value = "500000", value_parser = clap::value_parser!(u32).range(1_000..=990_000))]
    scale: Option<u32>,
    /// Redial N such sessions in N / 10 tunnels twice, and kill the leader each time (needs root)
    #[arg(long, value_name = "N", num_args = 0..=1, default_missing_value = "200000", value_parser = clap::value_parser!(u32).range(1_000..=490_000))]
    redial: Option<u32>,
    /// With `--scale` or `--redial`, configure no `fixed_blocks`, so that every address and prefix is a route
    #[arg(long)]
    without_blocks: bool,
    /// Measure the CPU time, memory and disk space that probing N lines costs
    #[arg(long, value_name = "N", num_args = 0..=1, default_missing_value = "100000")]
    probes: Option<u32>,
    /// Measure the CPU time and memory for `--sessions` calls with 1, 2 and 64 packet threads, in this many rounds
    #[arg(long, value_name = "ROUNDS", num_args = 0..=1, default_missing_value = "5", value_parser = clap::value_parser!(u32).range(1..))]
    threads: Option<u32>,
    /// Count the instructions, allocations and system calls of one call with callgrind, and keep its profile in FILE
    #[arg(long, value_name = "FILE", num_args = 0..=1)]
    instructions: Option<Option<PathBuf>>,
    /// Measure the CPU time and memory of each command, API route and console page, with N / 10 and N lines
    #[arg(long, value_name = "N", num_args = 0..=1, default_missing_value = "100000", value_parser = clap::value_parser!(u32).range(1_000..))]
    operations: Option<u32>,
    /// Measure the memory while N calls with new user names come and go, `--sessions` at a time
    #[arg(long, value_name = "N", num_args = 0..=1, default_missing_value = "1000000")]
    churn: Option<u32>,
    /// Measure the packet rates of MPPE and sequenced sessions in a cluster of two, in this many rounds (needs root)
    #[arg(long, value_name = "ROUNDS", num_args = 0..=1, default_missing_value = "5", value_parser = clap::value_parser!(u8).range(1..))]
    anchored: Option<u8>,
    /// Measure the frame rates of an Ethernet pseudowire, beside QEMU's, in this many rounds (needs root)
    #[arg(long, value_name = "ROUNDS", num_args = 0..=1, default_missing_value = "5", value_parser = clap::value_parser!(u8).range(1..))]
    ethernet: Option<u8>,
    /// Measure the delay and loss of calls beside TCP transfers at a rate limit, and the same with CAKE
    /// (needs root)
    ///
    /// Runs the cases whose name contains one of the comma-separated patterns, such as "10M-down" or "cake/".
    /// All cases take 25 minutes.
    #[arg(long, value_name = "PATTERNS", num_args = 0..=1, default_missing_value = "")]
    shaping: Option<String>,
    /// Measure downloads over two bonded lines, in the cases whose name has this text (needs root)
    #[arg(long, value_name = "TEXT", num_args = 0..=1, default_missing_value = "")]
    bonding: Option<String>,
    /// Measure how well an aggregate rate holds in a cluster of three, also during failures (needs root)
    #[arg(long)]
    aggregate: bool,
    /// Measure how well three nodes hold a subscriber to one rate, in the cases whose name has this text (needs root)
    #[arg(long, value_name = "TEXT", num_args = 0..=1, default_missing_value = "")]
    one_rate: Option<String>,
    /// Measure the CPU time for an ISP's traffic with rate limits, beside l2tpns, in this many rounds (needs root)
    ///
    /// `--only` selects among its cases, which have names such as "mix/shaped" and "downloads/policed".
    #[arg(long, value_name = "ROUNDS", num_args = 0..=1, default_missing_value = "5", value_parser = clap::value_parser!(u8).range(1..))]
    isp_mix: Option<u8>,
    /// Compare the cost of a packet with Linux's `l2tp_ppp`, as instructions in an emulated machine (needs root)
    ///
    /// If the host's kernel has that module, also compares the CPU time on the host.
    #[arg(long)]
    kernel_l2tp: bool,
    /// Path of a `holdfast` binary to compare with, for `--isp-mix`, `--threads`, `--instructions` and `setup` cases
    #[arg(long, value_name = "PROGRAM", conflicts_with = "setup")]
    baseline: Option<PathBuf>,
    /// Connect N sessions and their tunnels at once, as after an outage
    ///
    /// The benchmark runs first with a tenth of the sessions, then with all sessions on a fresh node.
    #[arg(long, value_name = "N", num_args = 0..=1, default_missing_value = "100000")]
    outage: Option<u32>,
    /// Number of LACs that reconnect [default: one per 20 tunnels]
    #[arg(long, value_name = "N", requires = "outage")]
    outage_lacs: Option<u32>,
    /// Measure mass redials against each bottleneck, or only the runs that match a list such as `disk,cpu/at-once`
    /// (needs root)
    #[arg(long, value_name = "TEXT", num_args = 0..=1, default_missing_value = "")]
    overload: Option<String>,
    /// Number of sessions in a setup rate measurement
    #[arg(long, default_value_t = 10_000)]
    sessions: u32,
    /// Number of tunnels
    #[arg(long, default_value_t = 100)]
    tunnels: u32,
    /// Maximum number of calls in setup at the same time
    #[arg(long, default_value_t = 400)]
    concurrency: u32,
    /// How long `--hold` keeps the sessions up, in seconds
    #[arg(long, default_value_t = 30)]
    seconds: u64,
    /// Path of the `holdfast` binary [default: build it from this workspace]
    #[arg(long)]
    program: Option<PathBuf>,
    /// Print one JSON object per measurement instead of text
    ///
    /// The forwarding benchmark also writes all results to FILE, if given.
    #[arg(long, value_name = "FILE", num_args = 0..=1)]
    json: Option<Option<PathBuf>>,
}

/// The binary under test and the size of the load.
#[derive(Clone, Debug)]
pub struct BenchParams {
    pub program: PathBuf,
    /// The `holdfast-testbed` binary, which is spawned as the simulator.
    pub testbed: PathBuf,
    pub sessions: u32,
    pub tunnels: u32,
    pub concurrency: u32,
}

impl Options {
    /// Runs the requested benchmarks. The exit code is 1 if a session did not come up or was lost.
    pub fn run(self) -> Result<ExitCode, Box<dyn std::error::Error>> {
        // Measure the release build, because users install that build.
        let program = node_program::find_or_build_in("release", self.program.as_deref())?;
        let sized = [self.hold, self.outage, self.probes, self.operations, self.threads, self.churn];
        let is_on_loopback = self.setup || self.instructions.is_some() || sized.iter().any(Option::is_some);
        // These install their own cleanup.
        let has_own_bed = self.anchored.or(self.ethernet).or(self.isp_mix).is_some()
            || self.cluster.or(self.scale).or(self.redial).is_some()
            || [&self.overload, &self.bonding, &self.shaping, &self.one_rate].iter().any(|it| it.is_some())
            || self.kernel_l2tp
            || self.aggregate;
        if is_on_loopback {
            cleanup::install()?;
        } else if !has_own_bed {
            return Ok(self.path.run(&program, self.baseline.as_deref(), self.json.flatten().as_deref())?);
        }
        let setting = BenchParams {
            program,
            testbed: std::env::current_exe()?,
            sessions: self.sessions,
            tunnels: self.tunnels,
            concurrency: self.concurrency,
        };
        let mut passed = true;
        if self.setup {
            let result = setup(&setting, self.radius)?;
            passed &= result.is_complete();
            self.print(&result)?;
        }
        if let Some(profile) = &self.instructions {
            holdfast_host::apt::install_missing(&[("valgrind", "valgrind")])?;
            let costs = instructions::run_all(&setting, self.baseline.as_deref(), profile.as_deref())?;
            costs.iter().try_for_each(|cost| self.print(cost))?;
        }
        if let Some(count) = self.hold {
            let result = hold(&setting, count, Duration::from_secs(self.seconds))?;
            passed &= result.is_complete();
            self.print(&result)?;
        }
        if let Some(count) = self.cluster {
            let result = cluster(&setting, count)?;
            passed &= result.is_complete();
            self.print(&result)?;
        }
        if let Some(count) = self.scale {
            let result = scale::hold(&setting, count, !self.without_blocks)?;
            passed &= result.violations.is_empty();
            self.print(&result)?;
        }
        if let Some(count) = self.redial {
            let result = scale::redial(&setting, count, !self.without_blocks)?;
            passed &= result.violations.is_empty();
            self.print(&result)?;
        }
        if let Some(count) = self.outage {
            let result = outage(&setting, count, self.outage_lacs)?;
            passed &= result.is_complete();
            self.print(&result)?;
        }
        if let Some(filter) = &self.overload {
            crate::chaos::prepare()?;
            passed &= overload::run(&setting, filter, |result| Ok(self.print(result)?))?;
        }
        if let Some(count) = self.probes {
            let result = probes::probes(&setting, count)?;
            passed &= result.on.probes_per_second > 0.0;
            self.print(&result)?;
        }
        if let Some(rounds) = self.threads {
            threads::run(&setting, self.baseline.as_deref(), rounds)?
                .iter()
                .try_for_each(|row| self.print(row))?;
        }
        if let Some(count) = self.operations {
            holdfast_host::apt::install_missing(&[("time", "time")])?;
            let result = operations::run(&setting, count)?;
            passed &= result.flood.sessions_lost == 0;
            self.print(&result)?;
        }
        if let Some(calls) = self.churn {
            churn::run(&setting, calls, |memory| self.print(memory))?;
        }
        if let Some(rounds) = self.anchored {
            crate::chaos::prepare()?;
            let result = forwarding::anchored(&setting.program, usize::from(rounds))?;
            passed &= result.is_complete();
            self.print(&result)?;
        }
        if let Some(rounds) = self.ethernet {
            crate::chaos::prepare()?;
            self.print(&forwarding::ethernet(&setting.program, usize::from(rounds))?)?;
        }
        if self.kernel_l2tp {
            let results = forwarding::kernel_l2tp(&setting.program).map_err(|error| error.to_string())?;
            results.iter().try_for_each(|result| self.print(result))?;
        }
        if self.aggregate {
            crate::chaos::prepare()?;
            holdfast_host::apt::install_missing(&[("ethtool", "ethtool")])?;
            self.print(&forwarding::aggregate(&setting.program)?)?;
        }
        if let Some(filter) = &self.one_rate {
            crate::chaos::prepare()?;
            holdfast_host::apt::install_missing(&[("ethtool", "ethtool")])?;
            for (_, result) in forwarding::one_rate(&setting.program, filter) {
                self.print(&result?)?;
            }
        }
        if let Some(filter) = &self.bonding {
            crate::chaos::prepare()?;
            holdfast_host::apt::install_missing(&[("ethtool", "ethtool")])?;
            for (_, result) in forwarding::bonding(&setting.program, filter) {
                self.print(&result?)?;
            }
        }
        if let Some(rounds) = self.isp_mix {
            crate::chaos::prepare()?;
            holdfast_host::apt::install_missing(&[("ethtool", "ethtool"), ("chrt", "util-linux")])?;
            let result = forwarding::isp_mix(
                &setting.program,
                self.baseline.as_deref(),
                rounds.into(),
                &self.path.only,
            );
            self.print(&result.map_err(|error| error.to_string())?)?;
        }
        if let Some(patterns) = &self.shaping {
            crate::chaos::prepare()?;
            holdfast_host::apt::install_missing(&[("iperf3", "iperf3"), ("ethtool", "ethtool")])?;
            self.print(&forwarding::shaping(&setting.program, patterns).map_err(|error| error.to_string())?)?;
        }
        Ok(if passed { ExitCode::SUCCESS } else { ExitCode::FAILURE })
    }

    fn print(&self, result: &(impl serde::Serialize + std::fmt::Display)) -> serde_json::Result<()> {
        if self.json.is_some() {
            println!("{}", serde_json::to_string(result)?);
        } else {
            println!("{result}");
        }
        Ok(())
    }
}

fn start_node(program: &Path, settings: &Settings) -> Result<NodeUnderTest, Error> {
    let mut node = NodeUnderTest::with(program, settings)?;
    node.daemon.start()?;
    Ok(node)
}

/// Starts a simulator with `sessions` subscribers for a running node. Each simulator gets a new source
/// address, because the node throttles subscribers that redial repeatedly within seconds.
fn start_simulator(setting: &BenchParams, node: &NodeUnderTest, sessions: u32) -> Result<Simulator, Error> {
    start_simulator_as(setting, node, sessions, USER)
}

/// Like [`start_simulator`], with a user name in which `%` is replaced by the subscriber's number.
fn start_simulator_as(
    setting: &BenchParams,
    node: &NodeUnderTest,
    sessions: u32,
    user: &str,
) -> Result<Simulator, Error> {
    static NEXT_SOURCE_HOST: AtomicU8 = AtomicU8::new(1);
    let plan = LoadGeneratorConfig {
        target: node.daemon.address(),
        source: Ipv4Addr::new(127, 0, 0, NEXT_SOURCE_HOST.fetch_add(1, Relaxed)).into(),
        lacs: LACS,
        tunnels: setting.tunnels,
        sessions,
        user: user.into(),
        password: USER.into(),
        ..LoadGeneratorConfig::default()
    };
    Ok(Simulator::spawn(Path::new(&setting.testbed), &plan)?)
}

/// Opens each tunnel with one call and then ends those calls, so that measurements exclude tunnel setup.
fn open_tunnels(simulator: &mut Simulator, tunnels: u32) -> Result<(), Error> {
    simulator.dial(tunnels, None)?;
    simulator.wait_until("all tunnels up", Duration::from_secs(60), |report| {
        report.sessions_open == u64::from(tunnels)
    })?;
    hang_up_all(simulator)?;
    simulator.request(&Command::ResetMeasurements)?;
    Ok(())
}

/// Ends every call and waits until the node has acknowledged each CDN.
fn hang_up_all(simulator: &mut Simulator) -> Result<(), Error> {
    simulator.request(&Command::HangUp { from: 0, sessions: None, by: Default::default() })?;
    // The check sends a HELLO after the last CDN, so its acknowledgement covers all CDNs.
    simulator.check(RELEASE_TIMEOUT)?;
    Ok(())
}
