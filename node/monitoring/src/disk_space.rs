//! Checks the free space on the data directory's volume, and warns before the Raft log runs out of space.
//!
//! Low space causes only a warning, and the node serves normally as long as it can allocate log segments. If
//! low space moved tunnels away, nodes that share a volume would all give up their tunnels at once. A member
//! gives them up only when an allocation fails (`cluster/src/liveness/degraded.rs`).

use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::AtomicU64;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;

use holdfast_telemetry::metrics::{Limit, Metrics};
use nix::sys::statvfs::statvfs;
use tokio::time::{MissedTickBehavior, interval};

/// Less free space than this causes a warning. It is enough for 16 segments of the Raft log.
pub const FREE_SPACE_MIN_MIB: u64 = 256;

/// How often the free space is checked.
const INTERVAL: Duration = Duration::from_secs(5);

/// The free space at the last check.
#[derive(Debug)]
pub struct DiskSpace {
    /// `u64::MAX` before the first successful check.
    free_mib: AtomicU64,
}

impl Default for DiskSpace {
    fn default() -> Self {
        Self { free_mib: AtomicU64::new(u64::MAX) }
    }
}

/// Checks the free space periodically. Spawn it as a task.
pub async fn run(space: Arc<DiskSpace>, dir: PathBuf, metrics: Arc<Metrics>) {
    metrics.set_limit(Limit::FreeSpace, FREE_SPACE_MIN_MIB);
    let mut ticks = interval(INTERVAL);
    ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
    loop {
        ticks.tick().await;
        let path = dir.clone();
        // The call can block on a network file system.
        if let Ok(Some(free_mib)) = tokio::task::spawn_blocking(move || free_mib(&path)).await {
            space.record_free_space(free_mib, &metrics);
        }
    }
}

fn free_mib(dir: &Path) -> Option<u64> {
    Some(free_bytes(dir).ok()? >> 20)
}

/// Returns the bytes that are available to an unprivileged process on a directory's volume.
pub fn free_bytes(dir: &Path) -> std::io::Result<u64> {
    let found = statvfs(dir)?;
    Ok(found.blocks_available().saturating_mul(found.fragment_size()))
}

impl DiskSpace {
    fn record_free_space(&self, free_mib: u64, metrics: &Metrics) {
        let was_low = self.is_low();
        self.free_mib.store(free_mib, Relaxed);
        metrics.set_current(Limit::FreeSpace, free_mib);
        match (was_low, self.warning()) {
            (false, Some(warning)) => {
                metrics.hit(Limit::FreeSpace);
                tracing::warn!("{warning}");
            }
            (true, None) => {
                tracing::info!(free_mib, "the volume of the data directory has enough free space again")
            }
            (true, Some(_)) | (false, None) => {}
        }
    }

    fn is_low(&self) -> bool {
        self.free_mib.load(Relaxed) < FREE_SPACE_MIN_MIB
    }

    /// Returns a warning with the remedy while free space is low.
    pub fn warning(&self) -> Option<String> {
        self.is_low().then(|| {
            format!(
                "the volume of this node's data directory has {} MiB left, less than {FREE_SPACE_MIN_MIB} \
                 MiB; free some space. When the volume is full, this node refuses new calls and, in a \
                 cluster, its tunnel groups move to other nodes",
                self.free_mib.load(Relaxed)
            )
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn low_space_warns_until_space_is_freed() {
        let (space, metrics) = (DiskSpace::default(), Metrics::default());
        let hits = || metrics.limits().iter().map(|row| row.hits).sum::<u64>();
        assert_eq!(space.warning(), None);
        space.record_free_space(FREE_SPACE_MIN_MIB, &metrics);
        assert_eq!((space.warning(), hits()), (None, 0));
        for free_mib in [FREE_SPACE_MIN_MIB - 1, 3, 0] {
            space.record_free_space(free_mib, &metrics);
            let warning = space.warning().expect("a warning");
            assert!(warning.contains(&format!("has {free_mib} MiB left")), "{warning}");
            // The counter increases only when the free space falls below the threshold.
            assert_eq!(hits(), 1);
        }
        space.record_free_space(FREE_SPACE_MIN_MIB, &metrics);
        assert_eq!(space.warning(), None);
        space.record_free_space(0, &metrics);
        assert_eq!(hits(), 2);
    }

    #[test]
    fn free_space_is_known_only_for_an_existing_directory() {
        assert!(free_mib(Path::new("/")).is_some());
        assert_eq!(free_mib(Path::new("/no/such/directory")), None);
    }
}
