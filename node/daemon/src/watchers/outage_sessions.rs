//! Disconnects this node's sessions from a RADIUS outage when [`Recovery`] allows it.

use std::collections::HashMap;
use std::sync::Arc;
use std::time::Duration;

use holdfast_aaa::accounting::server_group;
use holdfast_aaa::unverified::{Recovery, UnconfirmedStops};
use holdfast_cluster::records::{AccountingKind, SessionRow};
use holdfast_config::Config;
use holdfast_control::actors::context::NodeHandles;
use holdfast_io::tasks;
use holdfast_protocol::SessionIds;
use holdfast_table::messages::SessionCommand;
use holdfast_telemetry::metrics::Limit;

/// The most accounting records that one query reads on the table's thread.
const RECORDS_PER_QUERY: usize = 4_096;
/// The pace for sessions whose `outage_policy` a reload has removed.
const WITHDRAWN_PER_ROUND: usize = 50;

/// Runs until the node stops. Spawn it as a task.
pub(crate) async fn run(shared: Arc<NodeHandles>) {
    let mut recovery = Recovery::default();
    loop {
        tokio::time::sleep(Recovery::ROUND).await;
        let [outage, rejected] = shared.directory.unverified().counts();
        shared.metrics.set_current(Limit::UnverifiedSessions, (outage + rejected) as u64);
        shared.metrics.set_current(Limit::RejectedSessions, rejected as u64);
        // A line must be able to come back at once.
        let takes_calls = shared.members.as_ref().is_none_or(|members| members.has_lease())
            && !shared.table.published().reserve_in_use();
        let is_overloaded = !takes_calls || shared.table.published().mass_redial.current().is_some();
        recovery.begin_round(&shared.engine.radius_availability.load(), is_overloaded);
        if outage > 0 && takes_calls {
            let stops = if recovery.has_budget() { unconfirmed_stops(&shared).await } else { None };
            let shared = shared.clone();
            let round = tasks::blocking(move || {
                disconnect(&shared, &shared.config.load_full(), &mut recovery, stops);
                recovery
            });
            recovery = round.await;
        }
    }
}

async fn unconfirmed_stops(shared: &NodeHandles) -> Option<UnconfirmedStops> {
    let (mut stops, mut next) = (UnconfirmedStops::default(), 0);
    loop {
        let page = shared.table.peek(move |table| {
            let records = table.outbox_from(next).take(RECORDS_PER_QUERY);
            Vec::from_iter(records.map(|it| (it.sequence, it.kind, it.session.clone())))
        });
        let page = page.await?;
        for (sequence, kind, row) in &page {
            next = sequence + 1;
            if *kind == AccountingKind::Stop && server_group(row).is_some() {
                stops.add(row);
            }
        }
        if page.len() < RECORDS_PER_QUERY {
            return Some(stops);
        }
    }
}

fn disconnect(
    shared: &NodeHandles,
    config: &Config,
    recovery: &mut Recovery,
    mut stops: Option<UnconfirmedStops>,
) {
    let (directory, mut lacs, mut withdrawn) = (&shared.directory, HashMap::new(), 0..WITHDRAWN_PER_ROUND);
    let own =
        directory.unverified().of_outages().into_iter().filter(|ids| shared.table.published().owns(ids.0));
    let mut sessions =
        Vec::from_iter(own.filter_map(|ids| Some((ids, directory.session(ids.0, ids.1)?.row))));
    stops.iter_mut().for_each(|stops| stops.forget_shared(sessions.iter().map(|(_, row)| &**row)));
    // A line whose last disconnect was in vain comes last.
    sessions.sort_by_cached_key(|(_, row)| row.created_ms);
    for (ids, row) in sessions.into_iter().filter(|(_, row)| row.is_open()) {
        let lac =
            lacs.entry(ids.0).or_insert_with(|| directory.read_tunnel(ids.0, |it| it.lac(config)).flatten());
        let (lac, name) = (lac.map_or("", |lac| &lac.name), row.user().unwrap_or_default());
        let is_due = match config.has_outage_policy(lac, name) {
            true => {
                stops.as_ref().is_some_and(|it| !it.precede(&row))
                    && !may_have_dead_session(shared, config, ids, &row)
                    && recovery.take(config.radius_groups(lac, name))
            }
            false => withdrawn.next().is_some(),
        };
        if is_due {
            shared.engine.command_session(ids, SessionCommand::EndOutageSession);
        }
    }
}

/// Whether the user has an older session that the keepalive may still end. Such a session has no Stop yet. A redial
/// replaces it at once, unless the LAC has changed the line's ID.
fn may_have_dead_session(shared: &NodeHandles, config: &Config, ids: SessionIds, row: &SessionRow) -> bool {
    let age = Duration::from_millis(shared.table.published().table_ms().saturating_sub(row.created_ms));
    let mut others = shared.directory.latest_of_user(row.user().unwrap_or_default(), ids);
    age < config.ppp.echo_interval * (config.ppp.echo_failures + 2)
        && others.any(|(_, other)| other.row.created_ms < row.created_ms)
}
