//! Aggregate rate limits: assigns sessions to their aggregates, and runs the thread that adjusts each
//! aggregate's level (the rate that a session gets per unit of weight). `docs/design/shaping.md` explains the
//! design.

mod control_thread;
mod level_controller;

use std::collections::HashMap;
use std::sync::Arc;
use std::time::Duration;

use holdfast_io::tasks;
use holdfast_protocol::SessionIds;

pub(crate) use self::control_thread::ControlThread;
pub(crate) use self::control_thread::start;
use holdfast_config::Config;
use holdfast_table::RuntimeHandles;
use holdfast_table::indexes::aggregate_membership::is_policed;
use holdfast_table::indexes::directory::TunnelSessionIndex;

/// How often to check whether the configuration has been reloaded.
const RELOAD_POLL_INTERVAL: Duration = Duration::from_millis(100);
/// The table's thread reassigns this many sessions to their aggregates at a time, so that its other work does
/// not wait long.
const REGROUP_BATCH_SIZE: usize = 500;

/// After each reload, updates what the sessions' forwarding entries take from the configuration. Spawn it as a task.
pub(crate) async fn regroup_after_reloads(common: RuntimeHandles) {
    // The first iteration covers a reload that happened before this task started.
    let mut followed: Option<Arc<Config>> = None;
    loop {
        let config = common.config.load_full();
        let is_same = followed.as_ref().is_some_and(|before| {
            Arc::ptr_eq(before, &config)
                || (before.aggregates == config.aggregates
                    && (&before.lacs, &before.login, &before.ppp)
                        == (&config.lacs, &config.login, &config.ppp)
                    && before.policies == config.policies
                    && before.probes_any_line() == config.probes_any_line())
        });
        let of_all =
            |config: &Arc<Config>| (config.ppp.mtu, config.ppp.mss_clamp, config.login.netmask_routes);
        let affects_all = followed.as_ref().is_some_and(|before| of_all(before) != of_all(&config));
        if is_same || regroup(&common, config.clone(), affects_all).await.is_some() {
            followed = Some(config);
        }
        tokio::time::sleep(RELOAD_POLL_INTERVAL).await;
    }
}

/// Applies `config` to the sessions that it affects. Returns `None` if the table's thread was too busy.
async fn regroup(common: &RuntimeHandles, config: Arc<Config>, affects_all: bool) -> Option<()> {
    common.table.follow_renames().then_some(())?;
    // Barrier: after this request, the table's thread no longer uses an older configuration.
    common.table.ask(|_| ()).await?;
    let directory = common.directory.clone();
    let moved = tasks::blocking(move || match affects_all {
        true => directory.all_sessions(),
        false => sessions_to_regroup(&directory, &config),
    })
    .await;
    for batch in moved.chunks(REGROUP_BATCH_SIZE) {
        common.table.regroup(batch.to_vec()).then_some(())?;
        common.table.ask(|_| ()).await?;
    }
    Some(())
}

/// Returns the sessions whose aggregates, weight, rate mode or probing differ from what `config` specifies.
fn sessions_to_regroup(directory: &TunnelSessionIndex, config: &Config) -> Vec<SessionIds> {
    let mut lacs = HashMap::new();
    directory.for_each_tunnel(|tunnel, facts| _ = lacs.insert(tunnel, facts.profile.clone()));
    // Copy the candidates first, because matching takes too long to be done while a part of the session index
    // is locked.
    let mut sessions = Vec::new();
    let is_configured =
        !config.aggregates.is_empty() || config.policies.iter().any(|policy| policy.polices());
    let is_probed = config.probes_any_line();
    directory.for_each_session(|ids, facts| {
        if is_configured || !facts.membership.is_empty() || facts.is_policed || facts.is_probed != is_probed {
            sessions.push((ids, facts.row.clone(), (facts.membership, facts.is_policed, facts.is_probed)));
        }
    });
    sessions.retain(|((tunnel, _), row, known)| {
        lacs.get(tunnel).is_some_and(|lac| {
            (directory.aggregates().membership(config, lac, row), is_policed(config, row), is_probed)
                != *known
        })
    });
    sessions.into_iter().map(|(ids, ..)| ids).collect()
}
