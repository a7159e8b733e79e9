//! Periodic checks of threads, routes, files, disk space and certificates. They report changes to the log, the other
//! members or the packet threads.

pub mod announcement_damping;
mod certificate_log;
pub mod fitness_poll;
pub mod frozen_member_poll;
mod ipsec_channels;
mod outage_sessions;
mod packet_losses;
pub mod path_mtu_poll_and_warning;
pub mod protected_addresses;
mod quota_poll;
pub mod reachability;
pub mod readiness;
pub mod reload_on_change;
pub mod removed_members;
pub mod ride_through_status;
mod test_logins;
pub mod thread_health;
mod trunks;

use std::sync::Arc;

use holdfast_control::actors::context::NodeHandles;
use holdfast_io::process::allocator;
use holdfast_io::tasks::{Task, Tasks};
use holdfast_monitoring::disk_space;

use self::reachability::TunState;
use self::readiness::ReadinessSources;
use crate::ProcessState;

/// Starts the periodic checks.
pub fn spawn_watchers(
    tasks: &mut Tasks,
    node: &Arc<NodeHandles>,
    sources: &ReadinessSources,
    process: &Arc<ProcessState>,
) {
    let common = &node.common;
    let device = match (process.has_tun, node.engine.gate.carries) {
        (true, _) => TunState::Open,
        (false, false) => TunState::Missing,
        (false, true) => TunState::None,
    };
    tasks.spawn(
        Task::essential("reachability"),
        &(sources.clone(), device, process.host.clone()),
        |(sources, device, host)| reachability::run(sources.common, sources.outlook, device, host),
    );
    tasks.spawn(Task::essential("removed-members"), common, removed_members::run);
    tasks.spawn(Task::essential("quotas"), node, quota_poll::run);
    tasks.spawn(Task::essential("fitness"), node, fitness_poll::run);
    tasks.spawn(Task::essential("test-logins"), node, test_logins::run);
    tasks.spawn(Task::essential("outage-sessions"), node, outage_sessions::run);
    tasks.spawn(Task::essential("path-mtu"), common, path_mtu_poll_and_warning::run);
    tasks.spawn(Task::essential("trunks"), common, trunks::run);
    tasks.spawn(Task::essential("ipsec-channels"), node, ipsec_channels::run);
    tasks.spawn(Task::optional("packet-losses"), &(node.clone(), process.clone()), |(node, process)| {
        packet_losses::run(node, process)
    });
    tasks.spawn(Task::optional("config-digests"), common, fitness_poll::send_config_digests);
    tasks.spawn(Task::optional("certificate-expiry"), &node.config, certificate_log::run);
    tasks.spawn(Task::optional("readiness-log"), sources, readiness::log_problems);
    tasks.spawn(Task::optional("free-memory"), &(), |()| allocator::purge_periodically());
    let disk = (process.space.clone(), node.config.load().node.data_dir.clone(), node.metrics.clone());
    tasks.spawn(Task::optional("disk-space"), &disk, |(space, dir, metrics)| {
        disk_space::run(space, dir, metrics)
    });
}
