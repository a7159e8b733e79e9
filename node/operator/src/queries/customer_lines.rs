//! Reports the lines that have a network in common with a session.

use std::collections::BTreeMap;

use holdfast_control::actors::context::NodeHandles;
use holdfast_lns::rows::multi_line::METRIC_MAX;
use holdfast_management::api::{CustomerLine, LineRole};
use holdfast_protocol::SessionIds;
use holdfast_telemetry::names;

/// Returns the customer's lines, the active ones first, or nothing if there is only this one.
pub(super) fn of(shared: &NodeHandles, ids: SessionIds) -> Vec<CustomerLine> {
    let mut found = BTreeMap::<SessionIds, (u32, Vec<String>)>::new();
    let index = shared.directory.customer_lines();
    for (network, own) in index.shared_by(ids) {
        for (position, rank) in index.ranking(network).into_iter().chain([own]).enumerate() {
            let (metric, active_for) = found.entry(rank.ids).or_insert((METRIC_MAX, Vec::new()));
            *metric = (rank.metric & METRIC_MAX).min(*metric);
            active_for.extend((position == 0).then(|| network.to_string()));
        }
    }
    drop(index);
    let described = found
        .into_iter()
        .filter_map(|(ids, (metric, active_for))| describe(shared, ids, metric, active_for));
    let mut lines = Vec::from_iter(described);
    lines.sort_by_key(|line| (line.role, line.metric));
    lines
}

fn describe(
    shared: &NodeHandles,
    ids: SessionIds,
    metric: u32,
    active_for: Vec<String>,
) -> Option<CustomerLine> {
    let line = shared.directory.customer_lines().get(ids)?.clone();
    let now_s = shared.engine.wall_time().unix_s;
    Some(CustomerLine {
        tunnel_id: ids.0.get(),
        session_id: ids.1.get(),
        user: names::text(line.row.user().unwrap_or_default()),
        lac: shared
            .directory
            .read_tunnel(ids.0, |lac| names::text(&lac.host_name))?,
        role: match () {
            () if !line.row.is_open() => LineRole::Negotiating,
            () if line.state.silence.is_some() => LineRole::Silent,
            () if active_for.is_empty() => LineRole::Standby,
            () => LineRole::Active,
        },
        metric,
        active_for,
        silent_seconds: line
            .state
            .silence
            .map(|silence| now_s.saturating_sub(silence.since_unix_s)),
    })
}
