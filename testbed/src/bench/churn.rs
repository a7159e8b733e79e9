//! `bench --churn`: whether a node's memory levels off while ever new subscribers come and go.

use std::time::Duration;
use std::{fmt, io};

use holdfast_lab::load_generator::{Command, HangUpMethod, LoadGeneratorConfig, Simulator};
use holdfast_lab::node_config::Settings;
use serde::Serialize;

use super::radius::MockRadiusServer;
use super::{BenchParams, LACS, start_node};
use crate::restart::Error;

/// Much of what a node remembers expires by time, so its level depends on this rate.
const CALLS_PER_SECOND: f64 = 500.0;
/// Each address remembers its last user, so the memory can level off only after all have been used.
const POOL: &str = "100.64.0.0/16";
const SETUP_TIMEOUT: Duration = Duration::from_secs(600);

/// The memory of a standalone node with RADIUS, after a round of calls has ended.
#[derive(Debug, Serialize)]
pub(super) struct MemoryAfterCalls {
    calls: u32,
    mib: u64,
}

impl fmt::Display for MemoryAfterCalls {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "after {:>7} calls: {} MiB (PSS)", self.calls, self.mib)
    }
}

pub(super) fn run(
    setting: &BenchParams,
    calls: u32,
    print: impl Fn(&MemoryAfterCalls) -> serde_json::Result<()>,
) -> Result<(), Error> {
    let radius = MockRadiusServer::start().map_err(io::Error::other)?;
    let node = start_node(
        &setting.program,
        &Settings { sections: radius.section(), pool: POOL, ..Settings::default() },
    )?;
    for round in 1..=calls.div_ceil(setting.sessions) {
        let plan = LoadGeneratorConfig {
            target: node.daemon.address(),
            lacs: LACS,
            tunnels: LACS.into(),
            sessions: setting.sessions,
            user: format!("line{round}-%@isp.example"),
            ..LoadGeneratorConfig::default()
        };
        let mut simulator = Simulator::spawn(&setting.testbed, &plan)?;
        simulator.dial_paced(setting.sessions, CALLS_PER_SECOND)?;
        // A busy host sheds some calls, which leave their traces in memory too.
        simulator.wait_until("the end of the setup", SETUP_TIMEOUT, |it| {
            it.sessions_open + it.sessions_failed >= u64::from(setting.sessions)
        })?;
        // Lines that the LAC reports as down would be an outage, which remembers its subscribers until they are back.
        simulator.request(&Command::HangUp { from: 0, sessions: None, by: HangUpMethod::Terminate })?;
        simulator.wait_until("all sessions down", SETUP_TIMEOUT, |it| it.sessions_open == 0)?;
        simulator.request(&Command::Close)?;
        let memory =
            MemoryAfterCalls { calls: round * setting.sessions, mib: node.daemon.memory()?.pss >> 20 };
        print(&memory).map_err(io::Error::from)?;
    }
    Ok(())
}
