//! Reloads the configuration: applies the settings that can change at run time, and reports what changed and what needs
//! a restart.

mod all_members;
mod conflicts;
mod pending;
mod plan;
pub(crate) mod radius_names;
mod rates;
mod session_effects;
mod tunnel_effects;

use std::collections::BTreeSet;
use std::sync::Arc;

use holdfast_aaa::radius::client::Settings;
use holdfast_aaa::{Filters, LocalUsers, Policies};
use holdfast_api::{ApiError, ErrorCode, EventKind, ReloadReport, TimelineEvent};
use holdfast_config::Config;
use holdfast_control::actors::context::NodeHandles;
use holdfast_control::engine::admission_limits;
use holdfast_members::Members;
use holdfast_table::forwarding::route_sync::PoolNetworks;
use holdfast_telemetry::metrics::Counter;

pub use self::all_members::reload_members;
pub(crate) use self::all_members::{Fingerprint, validate};
pub(crate) use self::pending::ReloadState;
pub(crate) use self::pending::{conditions, watch_bird};
use self::plan::Plan;
pub(crate) use self::plan::check_file;
pub use self::rates::apply_rates;
use crate::NodeBackend;
use crate::cluster::frozen_queries;

/// Reads this node's file and applies it. With `expected`, the file must be the one that was validated.
pub(crate) async fn run(
    backend: &NodeBackend,
    expected: Option<Fingerprint>,
) -> Result<ReloadReport, ApiError> {
    frozen_queries::refuse_if_frozen(&backend.shared)?;
    let _alone = backend.process.reloads.in_progress.lock().await;
    let outcome = Plan::of_own_file(backend, expected.is_some()).await.and_then(|plan| match () {
        () if !plan.errors.is_empty() => Err(plan.errors.join("\n")),
        () if plan.fingerprint != expected => {
            Err("the file has changed since its validation; reload again".to_owned())
        }
        () => apply(backend, plan),
    });
    let timeline = backend.process.history.timeline();
    outcome.inspect(|report| timeline.record_here(event(report))).map_err(|errors| {
        // The errors may quote the file, so only the log has them.
        let text = "a reload was refused, and nothing changed; the node's log has the errors";
        timeline.record_here(EventKind::Reload.event("refused", text));
        backend.shared.metrics.count(Counter::ReloadsFailed);
        tracing::error!("reload: nothing has changed: {errors}");
        ApiError::new(ErrorCode::Configuration, errors)
    })
}

/// Fails, and changes nothing, if the session table is too busy.
fn apply(backend: &NodeBackend, plan: Plan) -> Result<ReloadReport, String> {
    let (shared, filters, log) = (&backend.shared, &backend.process.filters, &backend.log);
    let Plan { config, mut report, bird_version, .. } = plan;
    let ReloadReport { applied, needs_restart, warnings, .. } = &mut report;
    let networks = PoolNetworks::of(&config);
    if networks != PoolNetworks::of(&shared.config.load()) && !shared.table.set_pools(networks) {
        // Nothing is applied yet, so the next reload finds the same difference.
        return Err(
            "pool: the session table is too busy to update the routed networks; reload again".to_owned()
        );
    }
    backend.process.reloads.note(shared, &config, bird_version);
    configure_pools(shared, &config);
    {
        let mut admission = shared.engine.gate.admission.lock().expect("not poisoned");
        admission.set_limits(admission_limits(&config));
    }
    if let Err(error) = log.set_level(&config.log.level) {
        tracing::warn!(%error, "cannot change the log level");
    }
    shared.radius.configure(Settings::of(&config));
    let policies = Policies::of(&config);
    shared.engine.subscribers.unknown_names().forget_known(&policies);
    shared.engine.subscribers.attribute_counts().forget_ignored(&config.aaa.attributes);
    shared.engine.subscribers.policies.store(Arc::new(policies));
    let new = Arc::new(Filters::new(&config.filters, &filters.load()));
    filters.store(new.clone());
    if !shared.table.set_filters(new) {
        warnings.push("filter: the session table is too busy to apply the filters; reload again".to_owned());
    }
    shared.engine.subscribers.users.store(Arc::new(LocalUsers::from_config(&config)));
    if let Some(members) = &shared.members {
        members.reconfigure(&config);
        match renew_certificate(members, &config) {
            Some(Ok(text)) => applied.push(text),
            Some(Err(text)) => warnings.push(text),
            None => {}
        }
    }
    shared.ipsec.configure(&config);
    let config = Arc::new(config);
    shared.vrfs.configure(config.clone(), &shared.dataplane);
    shared.config.store(config);
    // The next query shows the new names. If the table is too busy now, a background task tries again.
    shared.table.follow_renames();
    if !serve_corrected_vrfs(shared) {
        warnings.push("vrf: the session table is too busy to update the sessions; reload again".to_owned());
    }
    shared.engine.subscribers.link_configs.clear();
    shared.engine.publish_limits();
    shared.metrics.count(Counter::Reloads);
    backend.process.reloads.set_keys_for_restart(keys(needs_restart));
    log_report(&report);
    Ok(report)
}

/// The first word of each change, which is a key or a section. The rest may name a user.
fn keys(changes: &[String]) -> String {
    Vec::from_iter(BTreeSet::from_iter(changes.iter().filter_map(|it| it.split([' ', ':']).next())))
        .join(", ")
}

fn event(report: &ReloadReport) -> TimelineEvent {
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
        tracing::info!("reload: {change}");
    }
    for change in &report.needs_restart {
        tracing::warn!("reload: needs a restart: {change}");
    }
    if report.applied.is_empty() && report.needs_restart.is_empty() {
        tracing::info!("reload: nothing has changed");
    }
    for warning in report.effects.iter().chain(&report.warnings) {
        tracing::warn!("reload: {warning}");
    }
}
