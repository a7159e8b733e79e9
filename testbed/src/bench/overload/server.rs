//! The LNS under test, with its RADIUS server and its bottleneck.

use std::net::{Ipv4Addr, UdpSocket};
use std::path::Path;
use std::sync::{Arc, OnceLock};
use std::time::Instant;

use holdfast_lab::cluster::process_faults::ProcessFault;
use holdfast_lab::cluster::{CORE, ChaosLab, ChaosLabSettings};
use holdfast_lab::l2tpns::L2tpns;
use holdfast_lab::load_generator::LoadGeneratorConfig;

use super::Result;
use super::cases::Case;
use super::cpu_quota::CpuQuota;
use crate::bench::radius::SECRET;

const RADIUS_PORT: u16 = 1812;

#[derive(Debug)]
pub(crate) struct ServerUnderTest {
    pub quotas: Vec<CpuQuota>,
    /// It runs on the host in the core, and the lab's only node stays idle.
    l2tpns: Option<L2tpns>,
    radius_stall: Option<Arc<OnceLock<Instant>>>,
    pub bed: ChaosLab,
}

impl ServerUnderTest {
    pub(super) fn start(case: &Case, program: &Path) -> Result<Self> {
        let section =
            |_| format!("[[radius]]\naddress = '{CORE}'\nacct_port = {RADIUS_PORT}\nsecret = '{SECRET}'\n");
        let bed = ChaosLab::build(&ChaosLabSettings {
            program: program.to_owned(),
            nodes: case.nodes.unwrap_or(1),
            bfd_ms: 300,
            sessions: 2 * case.lines,
            radius: case.radius.is_none(),
            sections: case.radius.map(section).unwrap_or_default(),
            ..Default::default()
        })?;
        // Proxy authentication counts only from LACs that a profile identifies.
        for node in bed.nodes.values().filter(|_| case.proxy) {
            node.reconfigure(|text| {
                format!("[[lac]]\nname = 'listed'\naddresses = ['10.10.0.0/16']\n{text}")
            })?;
        }
        let radius_stall = match case.radius {
            Some(speed) => Some(
                speed.start(bed.core.enter(|| UdpSocket::bind((Ipv4Addr::UNSPECIFIED, RADIUS_PORT)))??)?,
            ),
            None => None,
        };
        let l2tpns =
            case.nodes.is_none().then(|| L2tpns::start(&bed.core, &l2tpns_config(), "100.96.0.0/18\n", &[]));
        Ok(Self { quotas: Vec::new(), l2tpns: l2tpns.transpose()?, radius_stall, bed })
    }

    pub(super) fn plan(&self) -> LoadGeneratorConfig {
        let mut plan = self.bed.plan();
        if self.l2tpns.is_some() {
            plan.target.set_ip(CORE.into());
        }
        plan
    }

    /// Applies the bottleneck. RADIUS answers from `radius_from` on.
    pub(crate) fn throttle(&mut self, case: &Case, radius_from: Instant) -> Result<()> {
        self.radius_stall.iter().for_each(|stall| _ = stall.set(radius_from));
        for node in self.bed.nodes.values() {
            if let Some((pid, percent)) = node.pid().zip(case.cpu_percent) {
                self.quotas.push(CpuQuota::apply(pid, percent)?);
            }
            if case.has_slow_disks {
                node.inject_fault(ProcessFault::SlowDisk)?;
            }
        }
        Ok(())
    }

    pub(crate) fn kill_leader(&mut self) -> Result<()> {
        let leader = self.bed.cluster_view()?.leader;
        Ok(self.bed.node(leader)?.kill()?)
    }

    /// The texts of the problems that the first running node reports.
    pub(crate) fn problems(&self) -> Result<Vec<String>> {
        let node = self.bed.nodes.values().find(|node| node.pid().is_some()).ok_or("no node runs")?;
        let status = node.status()?;
        Ok(status.conditions.into_iter().filter(|it| it.code != "unsupervised").map(|it| it.text).collect())
    }

    /// The highest resident memory that a server process has had.
    pub(crate) fn peak_memory_mb(&self) -> u64 {
        let peak_kb = |pid: u32| {
            let status = std::fs::read_to_string(format!("/proc/{pid}/status")).ok()?;
            status.split_once("VmHWM:")?.1.split_whitespace().next()?.parse::<u64>().ok()
        };
        let pids =
            self.bed.nodes.values().filter_map(|node| self.l2tpns.as_ref().map(L2tpns::pid).or(node.pid()));
        pids.filter_map(peak_kb).max().unwrap_or(0) / 1_024
    }
}

/// The defaults, apart from short timers for the start. Unlike Holdfast, l2tpns sends no accounting here.
fn l2tpns_config() -> String {
    format!(
        "set debug 1\nset primary_radius 127.0.0.1\nset primary_radius_port {RADIUS_PORT}\nset radius_secret \"{SECRET}\"\n\
         set radius_authtypes \"chap\"\nset peer_address {CORE}\nset cluster_interface lo\nset cluster_hb_interval 1\n\
         set cluster_hb_timeout 15\nset cli_bind_address 127.0.0.1\n"
    )
}
