//! Enables threaded NAPI and pins the receive threads: the server's to its core, those of the LAC and core
//! interfaces to other cores. This separates the kernel's receive work and makes its CPU time measurable.

use std::collections::BTreeSet;
use std::fs;
use std::process::Command;
use std::time::Duration;

use holdfast_host::command::run;
use holdfast_host::{Error, Result};
use holdfast_lab::namespace::Namespace;

use super::super::cores::{self, CpuCoreAssignment};
use super::super::cpu;
use super::super::topology::BenchTopology;

/// IDs of the kernel threads that work for the server (`near`) and for its peers (`far`).
#[derive(Debug)]
pub(crate) struct NapiThreads {
    near: Vec<u32>,
    far: Vec<u32>,
}

impl NapiThreads {
    /// Gives each interface of the topology a pinned NAPI thread.
    pub(crate) fn pin(bed: &BenchTopology, cores: &CpuCoreAssignment) -> Result<Self> {
        // A veth uses NAPI only if GRO is on.
        bed.set_peer_gro(true)?;
        let near = [(&bed.server, "access"), (&bed.server, "core")];
        Self::of(&near, &[(&bed.lac, "eth0"), (&bed.core, "eth0")], cores)
    }

    /// Like [`Self::pin`], for any interfaces that have GRO on.
    pub(crate) fn of(
        near: &[(&Namespace, &str)],
        far: &[(&Namespace, &str)],
        cores: &CpuCoreAssignment,
    ) -> Result<Self> {
        let threads = |interfaces: &[(&Namespace, &str)], cores| -> Result<Vec<u32>> {
            interfaces.iter().map(|(namespace, name)| start_napi_thread(namespace, name, cores)).collect()
        };
        let (mut near, far) = (threads(near, &cores.server)?, threads(far, &cores.others)?);
        // Include softirq work that the kernel defers to ksoftirqd.
        for core in &cores.server {
            let name = format!("ksoftirqd/{core}");
            near.extend(kernel_threads(|own| own == name));
        }
        Ok(Self { near, far })
    }

    /// Lets the receiving threads preempt processes, as the interrupts of a NIC do. Otherwise their rings overflow.
    pub(crate) fn preempt_processes(&self) -> Result<()> {
        let receiving = kernel_threads(|name| name.starts_with("napi/"));
        let all = self.near.iter().chain(&self.far);
        all.filter(|thread| receiving.contains(thread)).try_for_each(|thread| {
            run(Command::new("chrt").args(["--fifo", "--pid", "1", &thread.to_string()])).map(drop)
        })
    }

    /// Returns the cumulative CPU time of the server side, including the processes in `server`, and of the
    /// peer side.
    pub(crate) fn cpu_times(&self, server: impl IntoIterator<Item = u32>) -> Result<[Duration; 2]> {
        let sum =
            |ids: &mut dyn Iterator<Item = u32>| ids.map(cpu::process_cpu_time).sum::<Result<Duration>>();
        Ok([sum(&mut self.near.iter().copied().chain(server))?, sum(&mut self.far.iter().copied())?])
    }
}

/// Enables threaded NAPI on an interface, pins the new thread to `cores`, and returns its ID.
fn start_napi_thread(namespace: &Namespace, interface: &str, cores: &[usize]) -> Result<u32> {
    let name = format!("napi/{interface}-");
    let all = || kernel_threads(|own| own.starts_with(&name));
    let before = all();
    let switch = format!("echo 1 > /sys/class/net/{interface}/threaded");
    run(namespace.command("sh").args(["-c", &switch]))?;
    let new: Vec<u32> = all().difference(&before).copied().collect();
    // An interface in another namespace may have the same name.
    let [thread] = new[..] else {
        return Err(Error::unmet(format!("{} new threads receive for an interface {interface}", new.len())));
    };
    cores::pin_thread(thread, cores)?;
    // On a shared machine, running the benchmark under `nice` must affect all measured threads.
    let niceness = cpu::own_niceness()?.to_string();
    run(Command::new("renice").args(["-n", &niceness, "-p", &thread.to_string()]))?;
    Ok(thread)
}

/// Returns the IDs of the kernel threads whose names match.
fn kernel_threads(matches: impl Fn(&str) -> bool) -> BTreeSet<u32> {
    let processes = fs::read_dir("/proc").into_iter().flatten().flatten();
    let ids = processes.filter_map(|entry| entry.file_name().to_str()?.parse().ok());
    ids.filter(|id| fs::read_to_string(format!("/proc/{id}/comm")).is_ok_and(|name| matches(name.trim_end())))
        .collect()
}
