//! Fits the node to its host: the number of shards, and the descriptors, threads and memory that they need.

use std::io;
use std::sync::RwLock;

use holdfast_config::Config;
use holdfast_io::process::{allocator, host};
use holdfast_io::tun::QUEUES_MAX;

use super::StartError;

/// Descriptors that do not depend on the shards: BPF maps, files, listeners and a few connections.
const DESCRIPTORS_BASE: usize = 96;
/// Descriptors of a shard besides its L2TP, cluster and trunk sockets: four for a control thread's runtime,
/// the TUN queue, an eventfd, two rings, and two sockets for route queries.
const DESCRIPTORS_PER_SHARD: usize = 10;
/// More control threads would only wait for the session table's thread.
const CONTROL_THREADS_MAX: usize = 4;
/// Threads that start after the control threads, most of them for temporary blocking work.
const SPARE_THREADS: usize = 12;
/// With more shards, the node does not use transparent huge pages. A shard touches only small parts of its
/// buffers, and huge pages turn these into about 25 MiB.
const HUGE_PAGES_SHARDS_MAX: usize = 4;

/// Prepares the process for its shards, and returns their number.
pub(super) fn prepare(config: &Config) -> Result<usize, StartError> {
    let shards = shard_count(config.node.shards, cpus());
    let (needed, limit) = (descriptors_needed(config, shards), host::raise_descriptor_limit());
    if limit < needed {
        return Err(StartError::Thread(io::Error::other(format!(
            "{shards} packet threads need {needed} file descriptors, but the limit of open files is {limit}; \
             raise the hard limit (LimitNOFILE in systemd, or ulimit -Hn), or lower [node] shards"
        ))));
    }
    allocator::return_free_memory();
    if shards > HUGE_PAGES_SHARDS_MAX {
        allocator::disable_huge_pages();
    }
    Ok(shards)
}

/// The number of control threads. Each has timers, and forms smaller batches if it has fewer tunnels.
pub(crate) fn control_threads(shards: usize) -> usize {
    shards.min(cpus().clamp(2, CONTROL_THREADS_MAX))
}

fn cpus() -> usize {
    std::thread::available_parallelism().map_or(1, usize::from)
}

/// Fails if the process is about to reach its limit of threads. The node would otherwise report that it is
/// ready, and then be unable to write a snapshot.
pub(crate) fn check_spare_threads() -> io::Result<()> {
    let gate = RwLock::new(());
    std::thread::scope(|scope| {
        let _closed = gate.write();
        let spawn = |_| std::thread::Builder::new().spawn_scoped(scope, || drop(gate.read()));
        (0..SPARE_THREADS).map(spawn).try_for_each(|thread| thread.map(drop))
    })
}

/// Returns the remedy for a thread that could not start, as the end of an error message.
pub(crate) fn thread_remedy(error: &io::Error) -> &'static str {
    match error.kind() {
        io::ErrorKind::WouldBlock => {
            "; raise the limit of threads (TasksMax in systemd, the container's PID limit, or ulimit -u), or \
             lower [node] shards"
        }
        _ => "",
    }
}

fn shard_count(configured: usize, cpus: usize) -> usize {
    match configured {
        0 => cpus.min(QUEUES_MAX),
        shards => shards,
    }
}

fn descriptors_needed(config: &Config, shards: usize) -> u64 {
    // Each L2TP socket has a duplicate for the keeper.
    let l2tp = 2 * config.node.listen.len() * (1 + usize::from(config.uses_ip_transport()));
    // One socket receives, and one sends to each other member.
    let cluster = config.members.len();
    let trunks = config.pseudowires.len().min(shards);
    (DESCRIPTORS_BASE + trunks + shards * (DESCRIPTORS_PER_SHARD + l2tp + cluster)) as u64
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn default_is_one_shard_per_cpu_up_to_the_number_of_tun_queues() {
        assert_eq!([1, 64, 256, 384].map(|cpus| shard_count(0, cpus)), [1, 64, 256, 256]);
        assert_eq!(shard_count(8, 384), 8);
    }
}
