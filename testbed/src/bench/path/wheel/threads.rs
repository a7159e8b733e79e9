//! All that works for the server on its core, and for the far ends on another: also what the kernel does for their interfaces, which gets
//! threads of its own (threaded NAPI), so that it can be kept apart and its time be read.

use std::collections::BTreeSet;
use std::fs;
use std::process::Command;
use std::time::Duration;

use holdfast_host::command::run;
use holdfast_host::{Error, Result};
use holdfast_lab::namespace::Namespace;

use super::super::bed::Bed;
use super::super::cores::{self, Cores};
use super::super::cpu;

/// The kernel's threads, by their ids.
#[derive(Debug)]
pub struct Threads {
    near: Vec<u32>,
    far: Vec<u32>,
}

impl Threads {
    /// Gives the bed's interfaces threads for as long as it lives.
    pub fn pin(bed: &Bed, cores: &Cores) -> Result<Self> {
        // An interface that does not sum up has nothing to do there that a thread could.
        bed.set_far_offload(true)?;
        let near = [(&bed.server, "access"), (&bed.server, "core")];
        Self::of(&near, &[(&bed.lac, "eth0"), (&bed.core, "eth0")], cores)
    }

    /// The same for any interfaces that have GRO.
    pub fn of(near: &[(&Namespace, &str)], far: &[(&Namespace, &str)], cores: &Cores) -> Result<Self> {
        let threads = |interfaces: &[(&Namespace, &str)], cores| -> Result<Vec<u32>> {
            interfaces
                .iter()
                .map(|(namespace, name)| thread_of(namespace, name, cores))
                .collect()
        };
        let (mut near, far) = (threads(near, &cores.server)?, threads(far, &cores.others)?);
        // Soft interrupts that are too much for whom they interrupt.
        for core in &cores.server {
            let name = format!("ksoftirqd/{core}");
            near.extend(kernel_threads(|own| own == name));
        }
        Ok(Self { near, far })
    }

    /// Lets the receiving threads preempt processes, as the interrupts of a NIC do. Otherwise their rings overflow.
    pub fn preempt_processes(&self) -> Result<()> {
        let receiving = kernel_threads(|name| name.starts_with("napi/"));
        let all = self.near.iter().chain(&self.far);
        all.filter(|thread| receiving.contains(thread))
            .try_for_each(|thread| {
                run(Command::new("chrt").args(["--fifo", "--pid", "1", &thread.to_string()])).map(drop)
            })
    }

    /// Processor time up to now: of what works for the server, its process included, and for the far ends.
    pub fn used(&self, server: impl IntoIterator<Item = u32>) -> Result<[Duration; 2]> {
        let sum = |ids: &mut dyn Iterator<Item = u32>| ids.map(cpu::ran).sum::<Result<Duration>>();
        Ok([
            sum(&mut self.near.iter().copied().chain(server))?,
            sum(&mut self.far.iter().copied())?,
        ])
    }
}

/// Has a thread receive for an interface, on these cores.
fn thread_of(namespace: &Namespace, interface: &str, cores: &[usize]) -> Result<u32> {
    let name = format!("napi/{interface}-");
    let all = || kernel_threads(|own| own.starts_with(&name));
    let before = all();
    let switch = format!("echo 1 > /sys/class/net/{interface}/threaded");
    run(namespace.command("sh").args(["-c", &switch]))?;
    let new: Vec<u32> = all().difference(&before).copied().collect();
    // Interfaces in others' namespaces may have this name.
    let [thread] = new[..] else {
        return Err(Error::unmet(format!(
            "{} new threads receive for an interface {interface}",
            new.len()
        )));
    };
    cores::pin_thread(thread, cores)?;
    // Where others work on the machine too, `nice` in front of the bench is for all that is measured.
    let niceness = cpu::own_niceness()?.to_string();
    run(Command::new("renice").args(["-n", &niceness, "-p", &thread.to_string()]))?;
    Ok(thread)
}

/// Threads of the kernel by their names.
fn kernel_threads(is_meant: impl Fn(&str) -> bool) -> BTreeSet<u32> {
    let processes = fs::read_dir("/proc").into_iter().flatten().flatten();
    let ids = processes.filter_map(|entry| entry.file_name().to_str()?.parse().ok());
    ids.filter(|id| {
        fs::read_to_string(format!("/proc/{id}/comm")).is_ok_and(|name| is_meant(name.trim_end()))
    })
    .collect()
}
