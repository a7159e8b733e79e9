//! Reloads the configuration: applies the settings that can change at run time, and reports what changed and what needs
//! a restart.

use std::collections::BTreeSet;
use std::collections::HashSet;
use std::sync::Arc;

use arc_swap::ArcSwap;
use holdfast_aaa::filter_names::FilterScope;
use holdfast_aaa::radius::client::Settings;
use holdfast_aaa::{Filters, LocalUsers, Policies};
use holdfast_cluster::NodeId;
use holdfast_cluster::records::SessionRow;
use holdfast_config::{Config, MemberConfig, ReloadDiff};
use holdfast_control::actors::context::NodeHandles;
use holdfast_control::engine::admission_limits;
use holdfast_io::xdp;
use holdfast_management::api::{EventKind, ReloadReport, TimelineEvent};
use holdfast_monitoring::watchers::unsupported_sections;
use holdfast_runtime::members::Members;
use holdfast_runtime::table::forwarding::route_sync::PoolNetworks;
use holdfast_telemetry::logging::{EscapedText, LogLevelHandle};
use holdfast_telemetry::metrics::Counter;

const LOG_TARGET: &str = "holdfast::operator::reload";

/// Applies a reloaded configuration. Established sessions keep their settings. Users, secrets and limits
/// apply from their next use.
///
/// # Errors
/// The file's member list conflicts with the running cluster, the file removes a filter that is in use, or the
/// session table is too busy. Nothing has changed in that case.
pub fn apply(
    shared: &NodeHandles,
    filters: &ArcSwap<Filters>,
    log: &LogLevelHandle,
    file: &Config,
) -> Result<ReloadReport, String> {
    let ReloadDiff { config, mut applied, mut needs_restart } =
        ReloadDiff::between(&shared.config.load(), file);
    if let Some(members) = &shared.members {
        let own = config.node.id;
        let group = members.group();
        let is_member = |node| !config.is_automatic() && group.contains(node) && !members.is_removed(own);
        if let Some(why) = member_list_error(own, &shared.config.load().members, &config.members, is_member) {
            return Err(why);
        }
    }
    if let Some(why) = filter_in_use(shared, &config).or_else(|| vrf_in_use(shared, &config)) {
        return Err(why);
    }
    let capacity = shared.dataplane.fast().map(|fast| fast.capacity());
    if let Some(capacity) = capacity.filter(|capacity| *capacity < xdp::capacity(&config)) {
        needs_restart.push(format!(
            "l2tp.max_sessions: the limit applies now, but the fast path holds {} sessions until a restart",
            capacity.sessions()
        ));
    }
    let networks = PoolNetworks::of(&config);
    if networks != PoolNetworks::of(&shared.config.load()) && !shared.table.set_pools(networks) {
        // Nothing is applied yet, so the next reload finds the same difference.
        return Err(
            "pool: the session table is too busy to update the routed networks; reload again".to_owned()
        );
    }
    configure_pools(shared, &config);
    {
        let mut admission = shared.engine.gate.admission.lock().expect("not poisoned");
        admission.set_limits(admission_limits(&config));
    }
    if let Err(error) = log.set_level(&config.log.level) {
        tracing::warn!(target: LOG_TARGET, %error, "cannot change the log level");
    }
    shared.radius.configure(Settings::of(&config));
    let policies = Policies::of(&config);
    shared.engine.subscribers.unknown_names().forget_known(&policies);
    shared.engine.subscribers.attribute_counts().forget_ignored(&config.aaa.attributes);
    shared.engine.subscribers.policies.store(Arc::new(policies));
    let new = Arc::new(Filters::new(&config.filters, &filters.load()));
    filters.store(new.clone());
    if !shared.table.set_filters(new) {
        needs_restart
            .push("filter: the session table is too busy to apply the filters; reload again".to_owned());
    }
    shared.engine.subscribers.users.store(Arc::new(LocalUsers::from_config(&config)));
    if let Some(members) = &shared.members {
        members.reconfigure(&config);
        match renew_certificate(members, &config) {
            Some(Ok(text)) => applied.push(text),
            Some(Err(text)) => needs_restart.push(text),
            None => {}
        }
    }
    unsupported_sections::warn(shared, &config);
    shared.ipsec.configure(&config);
    let config = Arc::new(config);
    shared.vrfs.configure(config.clone(), &shared.dataplane);
    shared.config.store(config);
    if !serve_corrected_vrfs(shared) {
        needs_restart
            .push("vrf: the session table is too busy to update the sessions; reload again".to_owned());
    }
    shared.engine.subscribers.link_configs.clear();
    shared.engine.publish_limits();
    shared.metrics.count(Counter::Reloads);
    let report = ReloadReport { applied, needs_restart, warnings: file.warnings() };
    log_report(&report);
    Ok(report)
}

/// Describes a reload for the timeline. It has only the first word of each change, which is a key or a section,
/// because the rest may name a user.
pub(crate) fn event(report: &ReloadReport) -> TimelineEvent {
    let keys = |changes: &[String]| {
        let keys = BTreeSet::from_iter(changes.iter().filter_map(|it| it.split([' ', ':']).next()));
        Vec::from_iter(keys).join(", ")
    };
    let parts = [("changed", keys(&report.applied)), ("waiting for a restart", keys(&report.needs_restart))];
    let parts = parts.iter().filter(|(_, keys)| !keys.is_empty());
    let changes = String::from_iter(parts.map(|(what, keys)| format!("; {what}: {keys}")));
    let changes = if changes.is_empty() { " without changes" } else { &changes };
    EventKind::Reload.event("applied", format!("the configuration was reloaded{changes}"))
}

fn configure_pools(shared: &NodeHandles, config: &Config) {
    let subscribers = &shared.engine.subscribers;
    holdfast_aaa::vrf::configure_pools(
        config,
        &mut subscribers.lock_pools(),
        &mut subscribers.lock_prefixes(),
    );
}

/// Returns an error if the reload would change the name, ID, device or table of a VRF that has sessions.
fn vrf_in_use(shared: &NodeHandles, config: &Config) -> Option<String> {
    let running = shared.config.load();
    shared.directory.vrfs().in_use().into_keys().find_map(|(id, name)| {
        let [before, after] = [&running, config].map(|config| config.space(id)?.vrf);
        let kept = match (before, after) {
            (Some(old), Some(new)) if old.name == new.name => {
                let has_moved = old.name == name && (&old.device, old.table) != (&new.device, new.table);
                has_moved.then(|| format!("device = \"{}\" and table = {}", old.device, old.table))?
            }
            (_, Some(new)) if new.name == name => return None,
            (old, None) if old.is_none_or(|old| old.name != name) => return None,
            _ => "its name and its id".to_owned(),
        };
        Some(format!(
            "vrf: sessions still use the VRF \"{name}\" with id = {id}: keep {kept}, or disconnect them first"
        ))
    })
}

/// Serves the sessions whose VRF's ID had another name in the previous configuration. Returns `false` if the session
/// table is too busy.
fn serve_corrected_vrfs(shared: &NodeHandles) -> bool {
    let directory = &shared.directory;
    if directory.vrfs().in_use().is_empty() {
        return true;
    }
    let unserved = directory.select(usize::MAX, |_, session| !session.is_served);
    unserved.is_empty() || shared.table.regroup(unserved.into_iter().map(|(ids, _)| ids).collect())
}

/// Loads the node's certificate again. Returns a message for the reload report if it has changed or cannot be
/// used.
fn renew_certificate(members: &Members, config: &Config) -> Option<Result<String, String>> {
    match members.peers().renew(config.cluster.as_ref()?) {
        Ok(true) => Some(Ok(
            "cluster.certificate: renewed; new connections use it, and existing connections stay open if \
             the peer's certificate is still accepted"
                .to_owned(),
        )),
        Ok(false) => None,
        Err(text) => Some(Err(format!("cluster.certificate: the previous certificate stays in use: {text}"))),
    }
}

fn log_report(report: &ReloadReport) {
    for change in &report.applied {
        tracing::info!(target: LOG_TARGET, "reload: {change}");
    }
    for change in &report.needs_restart {
        tracing::warn!(target: LOG_TARGET, "reload: needs a restart: {change}");
    }
    if report.applied.is_empty() && report.needs_restart.is_empty() {
        tracing::info!(target: LOG_TARGET, "reload: nothing has changed");
    }
    for warning in &report.warnings {
        tracing::warn!(target: LOG_TARGET, "reload: {warning}");
    }
}

/// Returns an error message if `config` removes a filter that sessions still use. All traffic of those
/// sessions would be dropped.
fn filter_in_use(shared: &NodeHandles, config: &Config) -> Option<String> {
    let running = shared.config.load();
    let known: HashSet<&str> = running.filters.iter().map(|filter| filter.name.as_str()).collect();
    let mut removed = known.clone();
    for filter in &config.filters {
        removed.remove(filter.name.as_str());
    }
    if removed.is_empty() {
        return None;
    }
    let removed_of = |row: &SessionRow| {
        let service = row.ppp.as_ref()?.service.as_ref()?;
        let mut names =
            service.filters.iter().filter_map(|name| FilterScope::resolve(name, |name| known.contains(name)));
        names.find(|(name, _)| removed.contains(name)).map(|(name, _)| name.to_owned())
    };
    let (_, row) = shared.directory.select(1, |_, facts| removed_of(&facts.row).is_some()).pop()?;
    let name = removed_of(&row)?;
    Some(format!(
        "filter: [[filter]] \"{name}\" was removed, but sessions still use it, for example that of user \
         \"{}\": keep the filter until no session uses it (rules = [] permits everything)",
        EscapedText(row.user().unwrap_or_default())
    ))
}

/// Returns an error message if the new member list is invalid. `own` is this node. A node for which `is_member`
/// is true is still in the Raft group, and must stay in the list.
fn member_list_error(
    own: NodeId,
    running: &[MemberConfig],
    members: &[MemberConfig],
    is_member: impl Fn(NodeId) -> bool,
) -> Option<String> {
    let is_listed = |id: NodeId| members.iter().any(|member| member.id == id);
    let missing = running.iter().find(|member| !is_listed(member.id) && is_member(member.id));
    if let Some(MemberConfig { id, address, .. }) = missing {
        return Some(format!(
            "member: the file has no [[member]] with id = {id} ({address}), but node {id} is still a member \
             of the cluster: restore the section, or run \"holdfast cluster remove {id}\" first"
        ));
    }
    // The addresses in the file are distinct, but this node keeps its old address until it restarts.
    let of_own = &members.iter().find(|member| member.id == own)?.address;
    let taken = members.iter().find(|member| member.id != own && member.address == *of_own)?;
    Some(format!(
        "member: {of_own} is this node's address until this node restarts, so node {} cannot use it yet",
        taken.id
    ))
}

#[cfg(test)]
mod tests {
    use holdfast_config::MemberAddress;

    use super::*;

    fn member(id: u64, host: u8) -> MemberConfig {
        MemberConfig {
            id: NodeId::new(id),
            address: MemberAddress::At(([10, 0, 0, host], 1710).into()),
            witness: false,
        }
    }

    #[test]
    fn reload_cannot_drop_a_current_member_from_the_list() {
        let running = [member(1, 1), member(2, 2), member(3, 3)];
        let mistyped = [member(1, 1), member(2, 2), member(33, 3)];
        let why =
            member_list_error(NodeId::new(1), &running, &mistyped, |id| id.get() <= 3).expect("a mistake");
        assert!(why.contains("no [[member]] with id = 3 (10.0.0.3:1710)"), "{why}");
        assert!(why.contains("holdfast cluster remove 3"), "{why}");
        assert_eq!(member_list_error(NodeId::new(1), &running, &mistyped, |id| id.get() < 3), None);
        let grown = [member(1, 1), member(2, 2), member(3, 9), member(4, 4)];
        assert_eq!(member_list_error(NodeId::new(1), &running, &grown, |id| id.get() <= 3), None);
    }

    #[test]
    fn reload_cannot_give_this_nodes_address_to_another_member() {
        let running = [member(1, 1), member(2, 2)];
        let swapped = [member(1, 1), member(2, 1)];
        let why = member_list_error(NodeId::new(1), &running, &swapped, |_| true).expect("a mistake");
        assert!(why.contains("10.0.0.1:1710 is this node's address"), "{why}");
    }
}
