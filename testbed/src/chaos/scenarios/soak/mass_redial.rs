//! A further carrier whose subscribers all dial at once, during the faults of an episode.

use std::net::Ipv4Addr;
use std::time::Duration;

use holdfast_lab::cluster::error::Result;
use holdfast_lab::cluster::topology::{ChaosLab, FIRST_LAC, LACS};
use holdfast_lab::error::expect_that;
use holdfast_lab::load_generator::{Command, LacProfiles, LoadGeneratorConfig, Simulator};

use crate::chaos::scenarios::steps::spawn_lacs;

/// More than the initial setup windows of three nodes, so that calls must wait.
pub(super) const LINES: u32 = 2_000;
const TUNNELS: u16 = 8;
/// After the faults, a call can need its timeout of 30 s, and a LAC twice as long to give up a half-open tunnel.
const ONLINE_TIMEOUT: Duration = Duration::from_secs(120);

/// The LACs of that carrier.
pub(crate) struct RedialledCarrier {
    lacs: Simulator,
    /// The sessions that were lost or renegotiated in earlier redials.
    disturbed: u64,
}

impl RedialledCarrier {
    pub(super) fn start(bed: &ChaosLab, seed: u64) -> Result<Self> {
        let plan = bed.with_version(LoadGeneratorConfig {
            lacs: TUNNELS,
            source: Ipv4Addr::from_bits(FIRST_LAC.to_bits() + u32::from(LACS)).into(),
            host_name: "storm%".into(),
            user: "storm%".into(),
            tunnels: TUNNELS.into(),
            sessions: LINES,
            profiles: Some(LacProfiles::Vendors),
            redial: true,
            seed,
            ..bed.plan()
        });
        Ok(Self { lacs: spawn_lacs(bed, &plan)?, disturbed: 0 })
    }

    pub(crate) fn dial_all(&mut self) -> Result<()> {
        Ok(self.lacs.dial(LINES, None)?)
    }

    /// Requires that every line gets online and stays so, and then closes the tunnels.
    pub(super) fn finish(&mut self) -> Result<()> {
        let online = self.lacs.wait_until("the end of the mass redial", ONLINE_TIMEOUT, |report| {
            report.sessions_open == u64::from(LINES)
        });
        self.lacs.request(&Command::Close)?;
        let report = online?;
        let all = report.sessions_lost + report.sessions_renegotiated + report.addresses_duplicated;
        let disturbed = all - std::mem::replace(&mut self.disturbed, all);
        Ok(expect_that(disturbed == 0, || {
            format!("{disturbed} sessions of the mass redial were disturbed: {:?}", report.losses)
        })?)
    }
}
