//! The `simulate` command. It either reads commands line by line, or sets up calls, waits and prints a
//! report.

use std::error::Error;
use std::io;
use std::os::fd::AsFd;
use std::process::ExitCode;
use std::time::Duration;

use super::handle::{Simulator, serve};
use super::plan::LoadGeneratorConfig;
use super::{Command, CommandStreams};

/// How long the calls may take to come up or fail.
const SETUP_TIMEOUT: Duration = Duration::from_secs(120);

/// Options of `simulate`.
#[derive(Debug, clap::Args)]
pub struct Options {
    /// Read the plan (first line) and commands from standard input, one JSON object per line
    #[arg(long)]
    commands: bool,
    /// How long to stay connected after all subscribers have dialled, in seconds
    #[arg(long, default_value_t = 10)]
    stay: u64,
    /// Calls per second [default: as fast as the LNS accepts them]
    #[arg(long)]
    rate: Option<f64>,
    /// Maximum number of calls in setup at the same time
    #[arg(long)]
    concurrency: Option<u32>,
    #[command(flatten)]
    plan: LoadGeneratorConfig,
}

impl Options {
    /// Runs until the input ends or `--stay` has elapsed. The exit code is 1 if a session failed, was lost or
    /// renegotiated.
    pub fn run(self) -> Result<ExitCode, Box<dyn Error>> {
        if self.commands {
            let input = io::stdin().as_fd().try_clone_to_owned()?;
            let output = io::stdout().as_fd().try_clone_to_owned()?;
            serve(CommandStreams::new(input, output))?;
            return Ok(ExitCode::SUCCESS);
        }
        let mut simulator = Simulator::start_thread(&self.plan)?;
        let sessions = self.plan.sessions;
        simulator.request(&Command::Dial { sessions, rate: self.rate, concurrency: self.concurrency })?;
        let all = u64::from(sessions);
        simulator.wait_until("call setup to finish", SETUP_TIMEOUT, |report| {
            report.sessions_asked == all && report.sessions_pending == 0
        })?;
        std::thread::sleep(Duration::from_secs(self.stay));
        let report = simulator.report()?;
        simulator.request(&Command::Close)?;
        println!("{}", serde_json::to_string_pretty(&report)?);
        let intact = report.sessions_open == all && report.sessions_renegotiated == 0;
        Ok(if intact { ExitCode::SUCCESS } else { ExitCode::FAILURE })
    }
}
