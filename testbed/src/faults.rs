//! The `faults` command: tests a standalone node against panics, stalls, shutdowns, hostile peers, disk
//! failures and start-up errors.
//!
//! Each scenario has its own node. No established session may be lost or renegotiated. When the node cannot
//! continue or refuses something, it must report the cause and the remedy.

mod datagrams;
mod disk;
mod error;
mod fixture;
mod flood;
mod frozen;
mod log_corruption;
mod old_data_dirs;
mod panics;
mod peers;
mod private_mount;
mod redial;
mod shards;
mod shutdown;
mod stall;
mod startup;

use std::path::PathBuf;
use std::process::ExitCode;
use std::time::Instant;

use holdfast_lab::node_program;

use error::ScenarioOutcome;

pub(crate) use error::Error;

/// A scenario's name, description and entry point.
type Scenario = (&'static str, &'static str, fn(&ScenarioRunOptions) -> Result<ScenarioOutcome, Error>);

const SCENARIOS: &[Scenario] = &[
    (
        "panics",
        "20 panics each in a session, a tunnel and a shard do not affect any subscriber",
        panics::twenty_each,
    ),
    ("panic-loop", "a session and a tunnel that keep panicking are closed and counted", panics::panic_loop),
    (
        "shards",
        "each tunnel's upstream traffic stays on one shard; 100 tunnels spread evenly over 4 shards",
        shards::spread,
    ),
    ("sigterm", "repeated SIGTERM while calls arrive loses no session", shutdown::sigterm_storm),
    (
        "disconnect",
        "disconnect and shutdown --disconnect notify every subscriber and leave no session behind",
        shutdown::disconnect,
    ),
    (
        "stall",
        "a node that was suspended discards the packets queued in the meantime; sessions stay up",
        stall::discards_backlog,
    ),
    (
        "frozen",
        "the daemon and its parent process freeze; `holdfast anycast watch` withdraws the routes",
        frozen::with_its_parent,
    ),
    ("secret", "a wrong tunnel secret", peers::wrong_secret),
    ("lac", "a LAC that no profile allows", peers::unknown_lac),
    ("garbage", "malformed packets from the address of a connected LAC", peers::garbage),
    ("pool", "an exhausted address pool", peers::full_pool),
    (
        "address",
        "the pools hand out addresses that are in use; the session table rejects them",
        peers::address_in_use,
    ),
    ("flood-one", "half-open tunnels from one source; other LACs can still connect", flood::one_source),
    ("flood-many", "half-open tunnels from 100 sources; new calls still succeed", flood::many_sources),
    (
        "flood-forged",
        "half-open tunnels with a LAC's spoofed address; the real LAC can still connect",
        flood::forged_lac,
    ),
    ("redial", "thousands of tunnels close and reconnect at once, repeatedly", redial::waves),
    (
        "redial-endless",
        "a CPE with a wrong user name redials endlessly; other subscribers can still log in",
        redial::endless,
    ),
    ("disk-full", "a full disk under load, with a restart in between", disk::full),
    ("disk-read-only", "a read-only data directory", disk::read_only),
    ("core", "core dumps are disabled", startup::without_core_dumps),
    ("port", "a port in use", startup::port_in_use),
    ("second", "a second daemon on the same data directory", startup::second_daemon),
    ("tun-denied", "no permission to create the TUN device", startup::tun_denied),
    ("tun-missing", "no /dev/net/tun", startup::tun_missing),
    ("log-damaged", "a corrupt byte in the Raft log", log_corruption::damaged),
    ("log-torn", "a torn write at the end of the Raft log", log_corruption::torn),
    ("stored", "data directories of earlier releases load completely", old_data_dirs::earlier_releases),
    ("log-newer", "a Raft log written by a newer version", log_corruption::newer),
];

/// Options of `faults`.
#[derive(Debug, clap::Args)]
pub struct Options {
    /// Run only this scenario; may be repeated [default: all]
    #[arg(long, value_name = "NAME")]
    scenario: Vec<String>,
    /// List the scenarios and exit
    #[arg(long)]
    list: bool,
    /// Random seed, to reproduce an earlier run [default: a new seed]
    #[arg(long)]
    seed: Option<u64>,
    /// Keep the data directories and logs of the nodes
    #[arg(long)]
    keep: bool,
    /// Path of the `holdfast` binary [default: build it from this workspace]
    #[arg(long)]
    program: Option<PathBuf>,
}

/// The binaries, seed and options with which every fault scenario runs.
#[derive(Clone, Debug)]
struct ScenarioRunOptions {
    /// The `holdfast` program.
    program: PathBuf,
    /// The `holdfast-testbed` binary, which is spawned as the simulator.
    testbed: PathBuf,
    seed: u64,
    keep: bool,
}

impl Options {
    /// Runs the scenarios in sequence. The exit code is 1 if any of them found a violation.
    pub fn run(self) -> Result<ExitCode, Box<dyn std::error::Error>> {
        if self.list {
            for (name, what, _) in SCENARIOS {
                println!("{name:<15} {what}");
            }
            return Ok(ExitCode::SUCCESS);
        }
        let known = |name: &String| SCENARIOS.iter().any(|(known, ..)| known == name);
        if let Some(name) = self.scenario.iter().find(|name| !known(name)) {
            return Err(format!("unknown scenario {name}; see --list").into());
        }
        let setting = ScenarioRunOptions {
            program: node_program::find_or_build(self.program.as_deref())?,
            testbed: std::env::current_exe()?,
            seed: self.seed.unwrap_or_else(rand::random),
            keep: self.keep,
        };
        let mut passed = true;
        for scenario in SCENARIOS {
            if self.scenario.is_empty() || self.scenario.iter().any(|name| name == scenario.0) {
                passed &= run_scenario(scenario, &setting);
            }
        }
        Ok(if passed { ExitCode::SUCCESS } else { ExitCode::FAILURE })
    }
}

pub(crate) fn scenario_names() -> impl Iterator<Item = &'static str> {
    SCENARIOS.iter().map(|(name, ..)| *name)
}

/// Runs one scenario and prints its result. Returns `false` if it failed.
fn run_scenario((name, _, scenario): &Scenario, setting: &ScenarioRunOptions) -> bool {
    let start = Instant::now();
    match scenario(setting) {
        Ok(ScenarioOutcome::Held(what)) => {
            println!("ok   {name}: {what} ({:.1} s)", start.elapsed().as_secs_f64())
        }
        Ok(ScenarioOutcome::Skipped(why)) => println!("skip {name}: {why}"),
        Err(error) => {
            println!("FAIL {name}: {error} (seed {})", setting.seed);
            return false;
        }
    }
    true
}
