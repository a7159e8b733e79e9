//! `bench --cluster`: setup rate and memory of three nodes behind ECMP routers, with every change synced to
//! disk on a quorum. The nodes and the LACs share the machine's cores.

use std::collections::BTreeMap;
use std::fmt;

use holdfast_lab::cluster::{self, ChaosLab};
use holdfast_lab::daemon::MemoryUsage;
use holdfast_lab::load_generator::{LoadGeneratorConfig, Simulator};
use serde::Serialize;

use super::session_memory::{BASELINE_SESSIONS, CHECK_TIMEOUT, dial_up_to};
use super::setup::{self, SessionSetupResult};
use super::{BenchParams, hang_up_all, open_tunnels};
use crate::chaos;

const NODES: u8 = 3;
const BFD_MS: u32 = 100;

/// Result of `bench --cluster`.
#[derive(Clone, Debug, Serialize)]
pub struct ClusterBenchResult {
    pub nodes: u8,
    pub setup: SessionSetupResult,
    /// Number of sessions held after the setup measurement.
    pub sessions: u32,
    pub sessions_lost: u64,
    pub sessions_silent: u64,
    /// Memory use by node ID.
    pub memory: BTreeMap<u8, NodeMemory>,
}

/// Memory use of one node, with few sessions and with all sessions.
#[derive(Clone, Copy, Debug, Serialize)]
pub struct NodeMemory {
    pub few: MemoryUsage,
    pub all: MemoryUsage,
    /// Growth of the proportional set size from `few` to `all`, in bytes per session of the cluster.
    pub bytes_per_session: f64,
}

impl ClusterBenchResult {
    /// Whether every session came up, stayed and answered.
    pub(crate) fn is_complete(&self) -> bool {
        self.setup.is_complete() && self.sessions_lost == 0 && self.sessions_silent == 0
    }
}

impl fmt::Display for ClusterBenchResult {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        writeln!(f, "cluster of {} nodes", self.nodes)?;
        writeln!(f, "  {}", self.setup)?;
        write!(
            f,
            "  hold: {} sessions, {} lost, {} unresponsive",
            self.sessions, self.sessions_lost, self.sessions_silent
        )?;
        let mebibytes = |memory: MemoryUsage| memory.pss as f64 / f64::from(1 << 20);
        for (node, memory) in &self.memory {
            write!(
                f,
                "\n  node {node}: {:.1} MiB (PSS) at {BASELINE_SESSIONS} sessions, {:.1} MiB at {} sessions; \
                 {:.0} bytes per session",
                mebibytes(memory.few),
                mebibytes(memory.all),
                self.sessions,
                memory.bytes_per_session
            )?;
        }
        Ok(())
    }
}

/// Sets up `setting.sessions` sessions at full speed, then holds `all` sessions and measures memory.
pub fn cluster(setting: &BenchParams, all: u32) -> Result<ClusterBenchResult, Box<dyn std::error::Error>> {
    chaos::prepare()?;
    let bed = ChaosLab::build(&cluster::ChaosLabSettings {
        program: setting.program.clone(),
        nodes: NODES,
        bfd_ms: BFD_MS,
        ..Default::default()
    })?;
    let plan =
        LoadGeneratorConfig { tunnels: setting.tunnels, sessions: setting.sessions.max(all), ..bed.plan() };
    let mut simulator = Simulator::spawn_by(bed.lac.command(&setting.testbed), &plan)?;
    open_tunnels(&mut simulator, setting.tunnels)?;
    let setup = setup::measure(&mut simulator, setting)?;
    hang_up_all(&mut simulator)?;
    dial_up_to(&mut simulator, setting, BASELINE_SESSIONS.min(all))?;
    let few = memory(&bed)?;
    dial_up_to(&mut simulator, setting, all)?;
    let held = memory(&bed)?;
    let before = simulator.report()?;
    let checked = simulator.check(CHECK_TIMEOUT)?;
    let of_node = |(node, at_all): (u8, MemoryUsage)| {
        let at_few = few[&node];
        let growth = at_all.pss as f64 - at_few.pss as f64;
        let memory = NodeMemory {
            few: at_few,
            all: at_all,
            bytes_per_session: growth / f64::from(all.saturating_sub(BASELINE_SESSIONS).max(1)),
        };
        (node, memory)
    };
    Ok(ClusterBenchResult {
        nodes: NODES,
        setup,
        sessions: all,
        sessions_lost: before.sessions_lost,
        sessions_silent: checked.sessions_silent(),
        memory: held.into_iter().map(of_node).collect(),
    })
}

/// Returns the memory use of each running node.
fn memory(bed: &ChaosLab) -> std::io::Result<BTreeMap<u8, MemoryUsage>> {
    let pids = bed.nodes.iter().filter_map(|(id, node)| Some((*id, node.pid()?)));
    pids.map(|(id, pid)| Ok((id, MemoryUsage::of(pid)?))).collect()
}
