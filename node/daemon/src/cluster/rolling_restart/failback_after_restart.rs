//! Decides whether and when a restarted node takes its share of the tunnel groups back. Marker files in the
//! data directory record how the node stopped.
//!
//! The markers are empty, so that they fit on a full disk. The main thread does not sync them: each write of the
//! traffic counters, including that of a stopping node, syncs their directory.

use std::fs;
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::AtomicBool;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;

use holdfast_control::actors::context::NodeHandles;
use holdfast_io::clock;
use holdfast_members::Members;
use holdfast_members::failback_timing::{RebalanceScope, TunnelGroupReclaimer};
use tokio::time::sleep;

use crate::cluster::handover::failback_driver::{move_share, next_request};

/// With `[cluster] automatic`, a node that returns after an unplanned stop waits this long before it takes
/// its share, so that a flapping node causes no disruption.
const STABILITY_DELAY: Duration = Duration::from_secs(60);

/// Marker file in the data directory: the node takes its share right after it starts, because its stop was
/// planned or it is new.
const TAKE_SHARE_MARKER: &str = "stopped-in-turn";

/// Marker file: the node was drained when it stopped, and stays drained.
const DRAINED_MARKER: &str = "stopped-empty";

/// Marker file: the node takes its share after [`STABILITY_DELAY`]. It has no groups yet, but was not drained.
const WAITING_MARKER: &str = "waits-for-share";

/// A stalled disk must not keep the node from stopping.
const MARKER_TIMEOUT: Duration = Duration::from_secs(2);

/// Whether [`take_share_after_restart`] is still at work.
static IS_RETURNING: AtomicBool = AtomicBool::new(false);

/// Whether a node without tunnel groups will get some without a command.
pub(crate) fn awaits_share(members: &Members) -> bool {
    IS_RETURNING.load(Relaxed) || members.share_claim().is_held() || members.fitness().has_given_up_groups()
}

/// Writes the marker file that makes this node take its share back after the restart, or stay drained. This
/// happens before the lock is granted, because a host shutdown does not wait indefinitely.
pub(super) async fn write_marker_file(shared: &NodeHandles, members: &Members) {
    let config = shared.config.load_full();
    let has_lost_groups = members.share_claim().is_held() || members.fitness().has_given_up_groups();
    let is_empty = shared.table.published().own_groups().next().is_none() && !has_lost_groups;
    // A witness is not marked as drained, because it may be a serving node after the restart.
    let may_be_drained = is_empty && !members.is_witness(config.node.id);
    let write = holdfast_io::tasks::blocking(move || {
        let dir = &config.node.data_dir;
        if may_be_drained && !dir.join(WAITING_MARKER).exists() {
            return create_marker(dir, DRAINED_MARKER, "drain");
        }
        let _ = fs::remove_file(dir.join(DRAINED_MARKER));
        expect_share(dir);
    });
    let _ = tokio::time::timeout(MARKER_TIMEOUT, write).await;
}

/// Writes the marker file that makes the node take its share of the tunnels right after its next start.
pub fn expect_share(data_dir: &Path) {
    create_marker(data_dir, TAKE_SHARE_MARKER, "undrain");
}

/// `remedy` is the subcommand that makes up for a missing marker.
fn create_marker(data_dir: &Path, name: &str, remedy: &str) {
    if let Err(error) = fs::write(data_dir.join(name), "") {
        tracing::warn!(
            "cannot write the restart marker file, so this node may need \"holdfast cluster {remedy}\" after \
             it restarts: {error}"
        );
    }
}

/// Takes this node's share of the tunnel groups after a planned restart, and with `[cluster] automatic` also
/// after an unplanned one. Spawn it as a task.
pub(crate) async fn take_share_after_restart(shared: Arc<NodeHandles>) {
    let Some(members) = &shared.members else { return };
    let config = shared.config.load_full();
    let dir = &config.node.data_dir;
    let mark = dir.join(TAKE_SHARE_MARKER);
    if fs::remove_file(dir.join(DRAINED_MARKER)).is_ok() && !mark.exists() {
        return;
    }
    let was_planned = mark.exists();
    if !was_planned && !config.is_automatic() {
        return;
    }
    IS_RETURNING.store(true, Relaxed);
    if !was_planned {
        create_marker(dir, WAITING_MARKER, "undrain");
        sleep(STABILITY_DELAY).await;
    }
    take_share_as(&shared, members, shared.table.published().incarnation() == 1).await;
    IS_RETURNING.store(false, Relaxed);
}

/// Retries until this node has its share of the groups. Without `[cluster] automatic`, gives up after a
/// timeout.
pub(crate) async fn take_share(shared: &NodeHandles, members: &Members) {
    take_share_as(shared, members, false).await;
}

async fn take_share_as(shared: &NodeHandles, members: &Members, is_new: bool) {
    let config = shared.config.load_full();
    let (node, dir) = (config.node.id, &config.node.data_dir);
    let among = match is_new {
        true => RebalanceScope::AllMembers,
        false => RebalanceScope::FitMembers,
    };
    let mut reclaim = TunnelGroupReclaimer::rejoin(clock::since_boot(), among, config.is_automatic());
    while let Some(among) = next_request(shared, members, &mut reclaim, None).await {
        let moved = match members.is_witness(node) {
            true => Ok(0),
            false => move_share(shared, members, among).await,
        };
        if !reclaim.handle_result(clock::since_boot(), moved.as_ref().ok().copied()) {
            continue;
        }
        match moved {
            Ok(groups) => {
                tracing::info!(groups, "this node has taken over its share of the tunnel groups")
            }
            Err(error) => {
                tracing::warn!("this node could not take over its share of the tunnel groups: {error}");
            }
        }
    }
    for done in [TAKE_SHARE_MARKER, WAITING_MARKER] {
        let _ = fs::remove_file(dir.join(done));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The files are empty, so their names are the whole format.
    #[test]
    fn markers_have_the_names_of_release_e42d45e() {
        assert_eq!(
            [TAKE_SHARE_MARKER, WAITING_MARKER, DRAINED_MARKER],
            ["stopped-in-turn", "waits-for-share", "stopped-empty"]
        );
    }
}
