//! The `restart` command: kills a node with SIGKILL, restarts it on the same data, and checks that
//! subscribers are unaffected.
//!
//! Every scenario establishes sessions before the first kill. None may be lost or renegotiated, no control
//! channel may be stuck, and all must respond at the end. Calls that arrive during a restart may be delayed.
//! Those that fail are counted and reported.

mod fixture;
mod scenario_result;
mod storm;
mod timed_kills;

use std::path::PathBuf;
use std::process::ExitCode;

use holdfast_lab::node_program;

pub(crate) use fixture::{Error, RestartParams};
pub(crate) use scenario_result::RestartResult;
pub(crate) use storm::restart_storm;
pub(crate) use timed_kills::{KillPoint, run_timed_kills};

/// Which scenarios to run.
#[derive(Clone, Copy, Debug, PartialEq, Eq, clap::ValueEnum)]
pub(crate) enum Scenario {
    All,
    /// Kill at random times, with many sessions and a steady stream of new calls
    Storm,
    /// Kill after the node receives control messages and before it acknowledges them
    Unacknowledged,
    /// Kill right after the node acknowledges a HELLO
    Hello,
    /// Kill during a burst of 200 calls in 0.1 s
    Burst,
    /// Kill while the clients or the node delay their IPCP Configure-Ack
    Held,
    /// Kill right after IPCP opens at a client
    Opened,
}

/// Options of `restart`.
#[derive(Debug, clap::Args)]
pub struct Options {
    /// Scenario to run
    #[arg(long, value_enum, default_value = "all")]
    scenario: Scenario,
    /// Random seed, to reproduce an earlier run [default: a new seed]
    #[arg(long)]
    seed: Option<u64>,
    /// Number of kills [default: 20 for storm, 10 for the other scenarios]
    #[arg(long)]
    rounds: Option<u32>,
    /// Number of sessions before the first kill [default: 1000 for storm, 200 for the other scenarios]
    #[arg(long)]
    sessions: Option<u32>,
    /// Number of tunnels
    #[arg(long, default_value_t = 20)]
    tunnels: u32,
    /// Path of the `holdfast` binary [default: build it from this workspace]
    #[arg(long)]
    program: Option<PathBuf>,
    /// Erase the node's data before each start, to check that every scenario detects lost sessions
    #[arg(long)]
    sabotage: bool,
    /// Print one JSON object per scenario instead of text
    #[arg(long)]
    json: bool,
}

impl Options {
    /// Runs the scenarios one after the other. Exit code 1 if one of them found a violation.
    pub fn run(self) -> Result<ExitCode, Box<dyn std::error::Error>> {
        let program = node_program::find_or_build(self.program.as_deref())?;
        let seed = self.seed.unwrap_or_else(rand::random);
        let mut passed = true;
        for scenario in self.scenario.expand() {
            let verdict = scenario.run(&self.setting(scenario, program.clone(), seed)?)?;
            passed &= verdict.passed();
            if self.json {
                println!("{}", serde_json::to_string(&verdict)?);
            } else {
                println!("{verdict}");
            }
        }
        Ok(if passed { ExitCode::SUCCESS } else { ExitCode::FAILURE })
    }

    fn setting(&self, scenario: Scenario, program: PathBuf, seed: u64) -> std::io::Result<RestartParams> {
        let (sessions, rounds) = if scenario == Scenario::Storm { (1000, 20) } else { (200, 10) };
        Ok(RestartParams {
            program,
            testbed: Some(std::env::current_exe()?),
            seed,
            rounds: self.rounds.unwrap_or(rounds),
            sessions: self.sessions.unwrap_or(sessions),
            tunnels: self.tunnels,
            sabotage: self.sabotage,
        })
    }
}

impl Scenario {
    fn expand(self) -> Vec<Self> {
        match self {
            Self::All => {
                vec![Self::Storm, Self::Unacknowledged, Self::Hello, Self::Burst, Self::Held, Self::Opened]
            }
            one => vec![one],
        }
    }

    fn run(self, setting: &RestartParams) -> Result<RestartResult, Error> {
        match self {
            Self::All | Self::Storm => restart_storm(setting),
            Self::Unacknowledged => run_timed_kills(KillPoint::Unacknowledged, setting),
            Self::Hello => run_timed_kills(KillPoint::Hello, setting),
            Self::Burst => run_timed_kills(KillPoint::Burst, setting),
            Self::Held => run_timed_kills(KillPoint::Held, setting),
            Self::Opened => run_timed_kills(KillPoint::Opened, setting),
        }
    }
}
