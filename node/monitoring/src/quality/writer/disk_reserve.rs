//! Limits the measurements to the disk space that the Raft log does not need.

use std::io;

use holdfast_io::clock;
use holdfast_telemetry::metrics::Limit;

use crate::disk_space;
use crate::quality::LineQualityHandle;

/// The free space that the series leave for the Raft log, in addition to space for two snapshots. It is twice
/// the level at which a node warns.
const RESERVE_BYTES: u64 = (2 * disk_space::FREE_SPACE_MIN_MIB) << 20;

/// Deletes old files until `bytes` more fit within the quota and the Raft log's reserve stays free. Returns
/// `false` if they would not fit even with all files deleted. In that case, it deletes only what already
/// exceeds the limits.
pub(super) fn free_space_for(quality: &LineQualityHandle, bytes: u64) -> io::Result<bool> {
    let (common, store) = (&quality.common, &quality.store);
    let (quota_mib, used) = (common.config.load().quality.megabytes, store.catalog().bytes());
    common.metrics.set_limit(Limit::QualityDisk, quota_mib);
    common.metrics.set_current(Limit::QualityDisk, used >> 20);
    let reserve = RESERVE_BYTES + 2 * common.table.published().status().snapshot_octets;
    let free = disk_space::free_bytes(store.directory())?;
    let allowed = (quota_mib << 20).min(free.saturating_add(used).saturating_sub(reserve));
    let fits = bytes <= allowed;
    let excess = (used + if fits { bytes } else { 0 }).saturating_sub(allowed);
    if excess > 0 {
        common.metrics.hit(Limit::QualityDisk);
        let victims = store.catalog().victims(excess, quality.retention(), clock::unix().as_secs());
        store.delete(&victims)?;
    }
    Ok(fits)
}
