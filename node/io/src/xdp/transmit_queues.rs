//! Finds the CPUs from which a NIC transmits redirected frames.
//!
//! Some drivers use the CPU's number as the number of the transmit queue, and drop the frame if there is no
//! such queue (`mlx5e_xdp_xmit` and `i40e_xdp_xmit` in Linux 6.12). On such CPUs, the XDP program leaves
//! packets to the slow path.

use std::io;
use std::time::Duration;

use nix::sched::{CpuSet, sched_getaffinity, sched_setaffinity};
use nix::unistd::{Pid, SysconfVar, sysconf};

use super::{ethtool, nic_selection};
use crate::netlink::Link;

const QUEUE_PER_CPU_DRIVERS: [&str; 2] = ["mlx5_core", "i40e"];
/// In tests, an interface with this name counts as having such a driver.
pub(crate) const SIMULATED_NIC: &str = "queue-per-cpu";
/// The CPU limit of a NIC that transmits for every CPU.
pub(crate) const ALL_CPUS: u32 = u32::MAX;
/// How long the warning stays after the last affected packet.
const WARNING_TIME: Duration = Duration::from_secs(60);

/// A NIC that transmits only for the CPUs whose number is below its queue count.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct PerCpuQueues {
    queues: u32,
    queues_max: u32,
    cpus: u32,
    nic: String,
}

impl PerCpuQueues {
    /// The queues of such a NIC, or of the member of a bond that has the fewest queues.
    pub(super) fn of(nic: &Link, links: &[Link]) -> Option<Self> {
        let members = nic_selection::ingress_interfaces(nic, links);
        let members = links.iter().filter(|link| members.contains(&link.index));
        members.filter_map(|link| Self::of_member(&link.name)).min()
    }

    fn of_member(nic: &str) -> Option<Self> {
        let is_simulated = cfg!(test) && nic == SIMULATED_NIC;
        ethtool::driver(nic)
            .filter(|driver| is_simulated || QUEUE_PER_CPU_DRIVERS.contains(&driver.as_str()))?;
        // Every NIC has at least one queue.
        let (queues, queues_max) = ethtool::transmit_channels(nic).unwrap_or((1, 1));
        let cpus = sysconf(SysconfVar::_NPROCESSORS_CONF).ok().flatten();
        Some(Self {
            queues,
            queues_max,
            cpus: cpus.map_or(ALL_CPUS, |cpus| cpus as u32),
            nic: nic.to_owned(),
        })
    }

    /// The cause and the remedy, unless the NIC has a queue for each of the host's CPUs.
    pub(super) fn advice(&self) -> Option<String> {
        let Self { queues, cpus, nic, .. } = self;
        let remedy = match self.queues_max >= *cpus {
            true => format!("run \"ethtool -L {nic} combined {cpus}\", or move"),
            false => "move".to_owned(),
        };
        (queues < cpus).then(|| {
            format!(
                "{nic} has no transmit queue for CPU {queues} and above, so packets that arrive there take the slow path; \
                 {remedy} the interrupts of all fast-path NICs to lower CPUs"
            )
        })
    }
}

/// The NIC transmits for the CPUs with a lower number than this.
pub(crate) fn cpu_limit(queues: Option<&PerCpuQueues>) -> u32 {
    queues.map_or(ALL_CPUS, |nic| nic.queues)
}

/// Runs `work` on a CPU whose number is below `limit`.
///
/// # Errors
/// The process may use no such CPU, or `work` has failed.
pub(crate) fn run_below<T>(limit: u32, work: impl FnOnce() -> io::Result<T>) -> io::Result<T> {
    if limit == ALL_CPUS {
        return work();
    }
    let (thread, mut usable) = (Pid::from_raw(0), CpuSet::new());
    let before = sched_getaffinity(thread)?;
    (0..CpuSet::count().min(limit as usize)).try_for_each(|cpu| usable.set(cpu))?;
    sched_setaffinity(thread, &usable).map_err(|_| {
        io::Error::other("the daemon may not run on a CPU for which the NIC has a transmit queue")
    })?;
    let result = work();
    sched_setaffinity(thread, &before)?;
    result
}

/// Warns only while packets are affected, because a shortage is harmless if no NIC interrupts those CPUs.
#[derive(Debug, Default)]
pub(crate) struct QueueWarnings {
    pub texts: Vec<String>,
    packets: u64,
    until: Duration,
}

impl QueueWarnings {
    /// `packets` is the counter of the outcome that the advice explains.
    pub(super) fn update(&mut self, advice: Vec<String>, packets: u64, now: Duration) {
        if std::mem::replace(&mut self.packets, packets) != packets {
            self.until = now + WARNING_TIME;
        }
        self.texts = if now < self.until { advice } else { Vec::new() };
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn more_queues_are_suggested_only_if_the_nic_can_have_enough() {
        let suggests = |(queues, queues_max)| {
            let nic = PerCpuQueues { queues, queues_max, cpus: 128, nic: "eth1".to_owned() };
            nic.advice().map(|text| text.contains("ethtool -L eth1 combined 128"))
        };
        assert_eq!([(8, 128), (8, 63), (128, 128)].map(suggests), [Some(true), Some(false), None]);
    }

    #[test]
    fn warning_lasts_while_packets_are_affected() {
        let mut warnings = QueueWarnings::default();
        let shown = [(0, 1), (7, 10), (7, 69), (7, 70), (8, 75)].map(|(packets, seconds)| {
            warnings.update(vec![String::new()], packets, Duration::from_secs(seconds));
            warnings.texts.len()
        });
        assert_eq!(shown, [0, 1, 1, 0, 1]);
    }
}
