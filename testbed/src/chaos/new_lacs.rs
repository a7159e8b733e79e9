//! Previously unknown LACs that dial during a fault, each with one tunnel and one subscriber.

use std::net::Ipv4Addr;
use std::time::Duration;

use holdfast_host::command::current_executable;
use holdfast_lab::cluster::error::Result;
use holdfast_lab::cluster::topology::{ChaosLab, FIRST_LAC, LACS};
use holdfast_lab::load_generator::{Command, LacProfiles, LoadGeneratorConfig, Simulator};

const COUNT: u16 = 40;
/// Calls per second.
const RATE: f64 = 10.0;
/// Timeout of the liveness check. Longer than a LAC's full retransmission cycle.
const CHECK_TIMEOUT: Duration = Duration::from_secs(35);

/// A batch of new LACs. Dropping it stops them without closing their tunnels.
#[derive(Debug)]
pub(crate) struct NewLacBatch {
    simulator: Simulator,
}

/// Results of a batch of new LACs.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct NewLacReport {
    pub up: u64,
    /// Descriptions of the violations.
    pub wrong: Vec<String>,
}

impl NewLacBatch {
    /// Starts dialling, spread over a few seconds. `batch` numbers the batches within a scenario.
    pub(super) fn dial(bed: &ChaosLab, batch: u8) -> Result<Self> {
        let first = u32::from(FIRST_LAC) + u32::from(LACS) + u32::from(batch) * u32::from(COUNT);
        let plan = LoadGeneratorConfig {
            lacs: COUNT,
            source: Ipv4Addr::from(first).into(),
            tunnels: COUNT.into(),
            sessions: COUNT.into(),
            host_name: format!("new{batch}-%"),
            profiles: Some(LacProfiles::Vendors),
            ..bed.plan()
        };
        let mut simulator = Simulator::spawn_by(bed.lac.command(current_executable()), &plan)?;
        simulator.dial_paced(COUNT.into(), RATE)?;
        Ok(Self { simulator })
    }

    /// Checks every tunnel and session, then closes the tunnels.
    pub(crate) fn check_and_close(mut self) -> Result<NewLacReport> {
        let checked = self.simulator.check(CHECK_TIMEOUT)?;
        let report = self.simulator.report()?;
        let counts = [
            (report.sessions_failed + report.sessions_pending, "calls did not come up"),
            (report.sessions_lost, "sessions lost"),
            (report.sessions_renegotiated, "sessions renegotiated"),
            (checked.control_channels_stuck(&report), "control channels stuck"),
            (checked.sessions_silent(), "sessions silent"),
        ];
        let wrong = counts.iter().filter(|(count, _)| *count > 0);
        let noticed = NewLacReport {
            up: report.sessions_open,
            wrong: wrong
                .map(|(count, what)| format!("{count} {what} of LACs that had never dialled before"))
                .collect(),
        };
        self.simulator.request(&Command::Close)?;
        Ok(noticed)
    }
}
