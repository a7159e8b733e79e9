//! Checks whether this node is fit to own tunnels, for example whether it reaches RADIUS and has all filters
//! in use. Sends the result and the digests of the configuration to the other members.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use holdfast_api::Condition;
use holdfast_cluster::NodeId;
use holdfast_config::{Config, LocalUse};
use holdfast_control::actors::context::NodeHandles;
use holdfast_io::{clock, tasks};
use holdfast_members::Members;
use holdfast_members::config_diff::SettingDigests;
use holdfast_members::fitness::{FitnessInputs, FitnessReport, MissingCapability};
use holdfast_table::RuntimeHandles;
use holdfast_telemetry::metrics::Counter;
use tokio::time::{Instant, sleep};

const INTERVAL: Duration = Duration::from_millis(250);
/// How often unchanged configuration digests are resent, for members that have connected in the meantime.
const SETTINGS_INTERVAL: Duration = Duration::from_secs(2);

/// Assesses this member's fitness periodically, until the task is aborted.
pub async fn run(shared: Arc<NodeHandles>) {
    let Some(members) = &shared.members else { return };
    let (mut before, mut config) = (FitnessReport::default(), shared.config.load_full());
    loop {
        let previous = std::mem::replace(&mut config, shared.config.load_full());
        let view = gather_inputs(&shared, members, &config, !Arc::ptr_eq(&previous, &config));
        let note = members.fitness().assess(clock::since_boot(), view);
        members.send_fitness(&note);
        let wanted = members.fitness().wanted_checks();
        shared.radius.check(wanted);
        log_changes(&shared, &before, &note);
        before = note;
        sleep(INTERVAL).await;
    }
}

/// Sends the digests of this member's configuration until its task is aborted.
pub(crate) async fn send_config_digests(common: RuntimeHandles) {
    let Some(members) = &common.members else { return };
    loop {
        let config = common.config.load_full();
        let copy = config.clone();
        let settings = tasks::blocking(move || SettingDigests::of(&copy)).await;
        let mut due = Instant::now();
        while Arc::ptr_eq(&config, &common.config.load()) {
            if Instant::now() >= due {
                members.publish_key_digests(&settings);
                due = Instant::now() + SETTINGS_INTERVAL;
            }
            sleep(INTERVAL).await;
        }
    }
}

/// Returns what a member or a standalone node is missing, such as a filter or a reachable RADIUS server.
pub fn lacks(common: &RuntimeHandles, node: NodeId) -> BTreeSet<MissingCapability> {
    match &common.members {
        // A maintenance is no fault, and the cluster's status reports it.
        Some(members) => &members.lacks(node) - &[MissingCapability::Maintenance].into(),
        None => common
            .directory
            .missing_filters()
            .into_iter()
            .map(|name| MissingCapability::Filter { name })
            .collect(),
    }
}

/// Returns the result of `lacks` as status warnings, which name the node and the effect on its tunnels.
pub fn conditions(common: &RuntimeHandles, node: NodeId) -> Vec<Condition> {
    let effect = match &common.members {
        Some(members) if members.is_unfit(node) => ". Until then, other members serve its tunnels",
        Some(_) => ". It keeps its tunnels while no healthy member is better off",
        None => "",
    };
    let describe = |missing: &MissingCapability| {
        let mut condition = missing.condition(format_args!("node {node}"));
        condition.node = node.get();
        if missing.affects_tunnels() {
            condition.text += effect;
        }
        condition
    };
    lacks(common, node).iter().map(describe).collect()
}

fn gather_inputs(
    shared: &NodeHandles,
    members: &Members,
    config: &Config,
    is_reloaded: bool,
) -> FitnessInputs {
    let me = config.node.id;
    let others = members.group().all().into_iter().filter(|node| *node != me);
    FitnessInputs {
        me,
        is_witness: members.is_witness(me),
        is_in_maintenance: shared.table.published().is_in_maintenance(me),
        owns_groups: shared.table.published().own_groups().next().is_some(),
        has_radius: config.aaa.local != LocalUse::Only
            && config.radius.iter().any(|server| server.auth_port != 0),
        has_local_users: !config.users.is_empty(),
        is_reloaded,
        missing_filters: shared.directory.missing_filters(),
        reach: shared.radius.reachability(),
        peers: others.map(|node| (node, members.peer(node))).collect(),
    }
}

fn log_changes(shared: &NodeHandles, before: &FitnessReport, now: &FitnessReport) {
    for missing in now.lacks.difference(&before.lacks) {
        match missing {
            MissingCapability::Maintenance => tracing::info!("{}", missing.text("this node")),
            _ => tracing::error!("{}", missing.text("this node")),
        }
    }
    for missing in before.lacks.difference(&now.lacks) {
        let Condition { code, subject, .. } = missing.condition("this node");
        tracing::info!(code, subject, "a problem of this node has ended");
    }
    if now.is_unfit && !before.is_unfit {
        shared.metrics.count(Counter::Unfit);
        tracing::warn!("this node gives up its tunnel groups, because another member can serve them better");
    }
}
