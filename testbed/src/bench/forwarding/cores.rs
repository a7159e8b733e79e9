//! Divides the CPU cores between the server under test and the load, and pins threads.

use std::fmt;

use holdfast_host::{Error, Result};
use nix::sched::{CpuSet, sched_getaffinity, sched_setaffinity};
use nix::unistd::Pid;

/// A division of the cores that this process may use.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct CpuCoreAssignment {
    /// Reserved for the server, if the machine has enough cores.
    pub server: Vec<usize>,
    /// Cores for the generator, the receivers and the simulator. Never empty.
    pub others: Vec<usize>,
}

impl CpuCoreAssignment {
    /// Gives the server the last `wanted` cores of `all`, the process's initial affinity set.
    pub(crate) fn divide(all: &[usize], wanted: usize) -> Self {
        let first = all.len().saturating_sub(wanted);
        let server = all[first..].to_vec();
        // With too few cores, all are shared. The benchmark still runs, but its results mean little.
        let others = if first == 0 { all } else { &all[..first] };
        Self { server, others: others.to_vec() }
    }

    /// Formats the server's cores for `taskset -c`.
    pub(crate) fn server_list(&self) -> String {
        let names: Vec<String> = self.server.iter().map(ToString::to_string).collect();
        names.join(",")
    }
}

impl fmt::Display for CpuCoreAssignment {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "LNS on cores {:?}, all other processes on cores {:?}", self.server, self.others)
    }
}

/// The cores that the calling thread may use.
pub(crate) fn allowed() -> Result<Vec<usize>> {
    let set = sched_getaffinity(Pid::from_raw(0)).map_err(|error| Error::io("cores", error.into()))?;
    Ok((0..CpuSet::count()).filter(|core| set.is_set(*core).unwrap_or(false)).collect())
}

/// Pins the calling thread. Threads and processes that it starts inherit the affinity.
pub(crate) fn pin(cores: &[usize]) -> Result<()> {
    pin_thread(0, cores)
}

/// Pins a thread by its id.
pub(crate) fn pin_thread(thread: u32, cores: &[usize]) -> Result<()> {
    let mut set = CpuSet::new();
    for core in cores {
        set.set(*core).map_err(|error| Error::io("cores", error.into()))?;
    }
    sched_setaffinity(Pid::from_raw(thread.cast_signed()), &set)
        .map_err(|error| Error::io("pinning", error.into()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn server_gets_dedicated_cores_if_there_are_enough() {
        let divided = |all: &[usize], wanted| {
            let cores = CpuCoreAssignment::divide(all, wanted);
            (cores.server, cores.others)
        };
        assert_eq!(divided(&[0, 1, 2, 3], 1), (vec![3], vec![0, 1, 2]));
        assert_eq!(divided(&[0, 1, 2, 3], 3), (vec![1, 2, 3], vec![0]));
        assert_eq!(divided(&[4, 6], 2), (vec![4, 6], vec![4, 6]));
        assert_eq!(divided(&[0], 1), (vec![0], vec![0]));
    }
}
