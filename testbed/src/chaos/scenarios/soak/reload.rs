//! A reload of the whole cluster that concerns every tunnel, and that later restarts and failovers must preserve.

use std::time::Duration;

use holdfast_host::wait;
use holdfast_lab::cluster::error::Result;
use holdfast_lab::cluster::topology::ChaosLab;
use holdfast_lab::node_api;

const SECTION: &str = "[[lac]]\nname = \"";
const RENAME_TIMEOUT: Duration = Duration::from_secs(10);

/// Renames the only `[[lac]]`. The open tunnels must follow it on every node.
pub(crate) fn rename_lac(bed: &ChaosLab, name: &str) -> Result<()> {
    let rename = |text: String| {
        let (before, rest) = text.split_once(SECTION).expect("the lab has a LAC profile");
        format!("{before}{SECTION}{name}{}", rest.trim_start_matches(|it| it != '"'))
    };
    bed.nodes.values().try_for_each(|node| node.edit_configuration(rename))?;
    bed.nodes.values().next().expect("a cluster has nodes").run_cli(&["reload", "--all"])?;
    bed.nodes.values().try_for_each(|node| {
        wait::wait_until("the tunnels have the new profile", RENAME_TIMEOUT, || {
            let tunnels = node_api::tunnels(&node.socket())?;
            Ok(tunnels.iter().all(|it| it.profile == name || it.dialled || it.state != "established"))
        })
    })
}
