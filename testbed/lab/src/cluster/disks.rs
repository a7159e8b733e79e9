//! Simulates lost disks and damaged files, and runs the operator's recovery procedures.

use std::fs::File;

use holdfast_host::Error;

use super::error::Result;
use super::topology::ChaosLab;
use crate::capture::retry;

/// Replaces the `[cluster]` header to turn on automatic membership.
pub const AUTOMATIC: &str = "[cluster]\nautomatic = true\n";

impl ChaosLab {
    /// Replaces a dead node by one with the next ID, as operations.md describes, and returns that ID. The nodes'
    /// configuration files are written again.
    pub fn replace_node(&mut self, dead: u8) -> Result<u8> {
        let new = self.nodes.keys().last().map_or(1, |last| last + 1);
        self.command_cluster("remove", dead)?;
        self.remove_node(dead)?;
        let members: Vec<u8> = self.nodes.keys().copied().chain([new]).collect();
        self.set_members(&members)?;
        for node in self.nodes.values().filter(|node| node.pid().is_some()) {
            node.run_cli(&["reload"])?;
        }
        self.start_joining_node(new, &members)?;
        self.command_cluster("add", new)?;
        self.node(new)?.wait_ready()?;
        self.command_cluster("undrain", new)?;
        Ok(new)
    }

    /// Starts a dead node with an empty data directory. All nodes must run with [`AUTOMATIC`].
    pub fn replace_disk(&mut self, dead: u8) -> Result<()> {
        self.node(dead)?.lose_data()?;
        self.node(dead)?.start()?;
        self.command_cluster("undrain", dead)
    }

    /// Truncates the counter files of a dead node to a third of their length.
    pub fn truncate_counters(&self, dead: u8) -> Result<()> {
        let data = self.directory().join(format!("node{dead}/data"));
        for name in ["counters", "counters-of-others", "counters-kept"] {
            let file = File::options().append(true).create(true).open(data.join(name))?;
            file.set_len(file.metadata()?.len() / 3)?;
            // Replace the file with a copy. Otherwise the keeper process, which outlives the daemon and has
            // the file open, would write its totals into it again.
            std::fs::copy(data.join(name), data.join("truncated"))?;
            std::fs::rename(data.join("truncated"), data.join(name))?;
        }
        Ok(())
    }

    /// Runs `holdfast cluster VERB NODE` on another node, and repeats it while the cluster is not ready for it.
    pub fn command_cluster(&self, verb: &str, about: u8) -> Result<()> {
        let mut others = self.nodes.values().filter(|node| node.id != about);
        let other =
            others.find(|node| node.pid().is_some()).ok_or_else(|| Error::unmet("no other node runs"))?;
        retry(|| other.run_cli(&["cluster", verb, &about.to_string()]).map_err(Error::unmet))?;
        Ok(())
    }
}
