//! Starts this crate's background tasks for a node that has become ready.

use std::sync::Arc;

use holdfast_control::actors::context::NodeHandles;
use holdfast_io::process::allocator;
use holdfast_io::tasks::{Task, Tasks};

use crate::backup_lines;
use crate::history::{self, CallHistory};
use crate::quality::LineQualityHandle;
use crate::watchers::disk_space::{self, DiskSpace};
use crate::watchers::reachability::{self, TunState};
use crate::watchers::readiness::{self, ReadinessSources};
use crate::watchers::{
    certificate_log, fitness_poll, ipsec_channels, outage_sessions, path_mtu_poll_and_warning, quota_poll,
    removed_members, test_logins, trunks, unsupported_sections,
};

/// Starts the periodic checks.
pub fn spawn_watchers(
    tasks: &mut Tasks,
    node: &Arc<NodeHandles>,
    sources: &ReadinessSources,
    space: &Arc<DiskSpace>,
    has_tun: bool,
) {
    let common = &node.common;
    let device = match (has_tun, node.engine.gate.carries) {
        (true, _) => TunState::Open,
        (false, false) => TunState::Missing,
        (false, true) => TunState::None,
    };
    tasks.spawn(Task::essential("reachability"), &(sources.clone(), device), |(sources, device)| {
        reachability::run(sources.common, sources.outlook, device)
    });
    tasks.spawn(Task::essential("removed-members"), common, removed_members::run);
    tasks.spawn(Task::essential("quotas"), node, quota_poll::run);
    tasks.spawn(Task::essential("fitness"), node, fitness_poll::run);
    tasks.spawn(Task::essential("test-logins"), node, test_logins::run);
    tasks.spawn(Task::essential("outage-sessions"), node, outage_sessions::run);
    tasks.spawn(Task::essential("path-mtu"), common, path_mtu_poll_and_warning::run);
    tasks.spawn(Task::essential("trunks"), common, trunks::run);
    tasks.spawn(Task::essential("ipsec-channels"), node, ipsec_channels::run);
    tasks.spawn(Task::optional("config-digests"), common, fitness_poll::send_config_digests);
    tasks.spawn(Task::optional("certificate-expiry"), &node.config, certificate_log::run);
    tasks.spawn(Task::optional("readiness-log"), sources, readiness::log_problems);
    tasks.spawn(Task::optional("unsupported-sections"), common, unsupported_sections::check_after_startup);
    tasks.spawn(Task::optional("free-memory"), &(), |()| allocator::purge_periodically());
    let disk = (space.clone(), node.config.load().node.data_dir.clone(), node.metrics.clone());
    tasks.spawn(Task::optional("disk-space"), &disk, |(space, dir, metrics)| {
        disk_space::run(space, dir, metrics)
    });
}

/// Starts the tasks that work with the call history and the timeline.
pub fn spawn_recorders(
    tasks: &mut Tasks,
    node: &Arc<NodeHandles>,
    calls: &CallHistory,
    quality: &Arc<LineQualityHandle>,
) {
    let lines = (node.clone(), calls.timeline().clone());
    tasks
        .spawn(Task::essential("backup-lines"), &lines, |(node, timeline)| backup_lines::run(node, timeline));
    let outages = (calls.outages().clone(), node.clone());
    tasks.spawn(Task::optional("outages"), &outages, |(monitor, node)| monitor.run(node));
    let samples = (calls.timeline().clone(), quality.clone());
    tasks.spawn(Task::optional("timeline-samples"), &samples, |(timeline, quality)| {
        timeline.keep_sampling(quality)
    });
    tasks.spawn(Task::optional("history-expiry"), &node.common, history::prune_periodically);
}
