//! Runs l2tpns for comparison, with a RADIUS server that accepts every user.

use holdfast_host::Result;
use holdfast_lab::l2tpns;

use super::topology::{BenchTopology, FIRST_SUBSCRIBER, SERVER};
use crate::bench::radius::{self, MockRadiusServer};

/// A running l2tpns with its RADIUS server; both end when dropped.
#[derive(Debug)]
pub(crate) struct L2tpns {
    server: l2tpns::L2tpns,
    pub radius: MockRadiusServer,
}

impl L2tpns {
    /// Starts l2tpns on `cores` and waits until it answers LACs.
    pub(super) fn start(bed: &BenchTopology, cores: &str) -> Result<Self> {
        let radius = MockRadiusServer::start_in(&bed.server, FIRST_SUBSCRIBER)?;
        // l2tpns requires a pool, although RADIUS assigns the addresses.
        let server = l2tpns::L2tpns::start(
            &bed.server,
            &startup_config(),
            "10.10.10.0/24\n",
            &["taskset", "-c", cores],
        )?;
        Ok(Self { server, radius })
    }

    pub(super) fn pid(&self) -> u32 {
        self.server.pid()
    }
}

/// Returns the l2tpns configuration. Like Holdfast, l2tpns uses CHAP and sends accounting records.
fn startup_config() -> String {
    format!(
        "set debug 1\n\
         set hostname \"l2tpns\"\n\
         set bind_address {server}\n\
         set peer_address {server}\n\
         set primary_radius 127.0.0.1\n\
         set radius_secret \"{secret}\"\n\
         set radius_authtypes \"chap\"\n\
         set radius_accounting yes\n\
         set allow_duplicate_users yes\n\
         set send_garp no\n\
         set cluster_interface core\n\
         set cluster_hb_interval 1\n\
         set cluster_hb_timeout 15\n\
         set cli_bind_address 127.0.0.1\n\
         set ppp_restart_time 1\n",
        server = SERVER.ip(),
        secret = radius::SECRET,
    )
}
