//! Scenarios with FreeRADIUS while nodes fail. The accounting records are checked after each failure
//! ([`record_checks`]).

mod coa;
pub(crate) mod counters;
mod database;
mod kills;
mod record_checks;
pub(crate) mod unfit;

use std::time::{Duration, Instant};

use holdfast_host::wait;
use holdfast_lab::cluster::error::Result;
use holdfast_lab::cluster::features::radius::name_of;
use holdfast_lab::cluster::fixture::ChaosFixture;
use holdfast_lab::cluster::standing_checks::is_canary_tunnel;
use holdfast_lab::load_generator::SessionState;
use holdfast_lab::node_api;

use record_checks::OnlineUsers;

pub(crate) use coa::coa_and_disconnect;
pub(crate) use database::failovers;
pub(crate) use kills::kills;

/// Longer than the interim interval plus its jitter.
const WAIT_TIMEOUT: Duration = Duration::from_secs(100);
/// How long accounting records may take to reach the server after a fault. A lost record is retransmitted
/// within seconds.
const ACCOUNTING_TIMEOUT: Duration = Duration::from_secs(30);
const POLL_INTERVAL: Duration = Duration::from_millis(10);

/// Returns the subscribers that are online according to the simulator.
fn online_users(fixture: &mut ChaosFixture) -> Result<OnlineUsers> {
    let sessions = fixture.simulator.sessions()?;
    let open = sessions.into_iter().filter(|session| session.state == SessionState::Open);
    Ok(open.filter_map(|session| Some((name_of(session.subscriber), session.address?.to_string()))).collect())
}

/// Waits until the accounting records and all session tables agree with the subscribers, then checks the
/// records for consistency.
pub(super) fn check_accounting(fixture: &mut ChaosFixture, when: &str) -> Result<()> {
    let deadline = Instant::now() + ACCOUNTING_TIMEOUT;
    let mut found = loop {
        let found = differences(fixture)?;
        if found.is_empty() || Instant::now() > deadline {
            break found;
        }
        std::thread::sleep(POLL_INTERVAL * 20);
    };
    found.extend(record_checks::inconsistencies(&subscriber_records(fixture)?));
    let records = fixture.bed.radius()?.accounting();
    let on = records.iter().filter(|record| record["Acct-Status-Type"] == "Accounting-On").count();
    if on > 1 {
        found.push(format!("{on} times Accounting-On: the cluster was founded once, nodes were restarted"));
    }
    for what in found {
        fixture.violation(format!("{when}: {what}"));
    }
    Ok(())
}

/// How the server's records and the nodes' tables differ from what the subscribers see.
pub(super) fn differences(fixture: &mut ChaosFixture) -> Result<Vec<String>> {
    let online = online_users(fixture)?;
    Ok([record_checks::missing(&subscriber_records(fixture)?, &online), table_differences(fixture, &online)?]
        .concat())
}

/// The Acct-Session-Ids of these subscribers' sessions that have no Stop yet.
pub(super) fn open_sessions_of(
    fixture: &ChaosFixture,
    subscribers: std::ops::Range<u32>,
) -> Result<Vec<String>> {
    let (names, mut records) = (Vec::from_iter(subscribers.map(name_of)), subscriber_records(fixture)?);
    records.retain(|record| names.contains(&record["User-Name"]));
    Ok(record_checks::open(&records).into_iter().map(str::to_owned).collect())
}

/// The Unix time up to which each of these sessions is billed.
pub(super) fn billed_ends(fixture: &ChaosFixture, sessions: &[String]) -> Result<Vec<i64>> {
    let records = subscriber_records(fixture)?;
    Ok(sessions.iter().filter_map(|id| record_checks::billed_end(&records, id)?.try_into().ok()).collect())
}

/// Lists the differences between each node's session table and the online subscribers.
fn table_differences(fixture: &ChaosFixture, online: &OnlineUsers) -> Result<Vec<String>> {
    let mut wrong = Vec::new();
    for node in fixture.bed.nodes.values() {
        let mut sessions = node.sessions()?;
        // Exclude the canaries (the testbed's background test calls) by tunnel, because one that is logging
        // in has no user name yet.
        let mut canaries = node_api::tunnels(&node.socket())?;
        canaries.retain(is_canary_tunnel);
        sessions.retain(|session| canaries.iter().all(|tunnel| tunnel.tunnel_id != session.tunnel_id));
        sessions.retain(|session| session.user.is_empty() || session.user.starts_with('r'));
        for session in &sessions {
            let address = session.address.clone().unwrap_or_default();
            if online.get(&session.user) != Some(&address) {
                let (id, user, state) = (node.id, &session.user, &session.state);
                wrong.push(format!(
                    "node {id} has a session ({state}) of {user:?} with {address:?}, but the subscriber has {:?}",
                    online.get(user)
                ));
            }
        }
        for user in online.keys() {
            let count = sessions.iter().filter(|session| session.user == *user).count();
            if count != 1 {
                wrong.push(format!("node {} has {count} sessions of {user}", node.id));
            }
        }
    }
    Ok(wrong)
}

/// Returns the accounting records of the scenario's subscribers.
fn subscriber_records(fixture: &ChaosFixture) -> Result<Vec<record_checks::AccountingRecord>> {
    let mut records = fixture.bed.radius()?.accounting();
    records.retain(|record| record.get("User-Name").is_some_and(|user| user.starts_with('r')));
    Ok(records)
}

fn wait_until(
    fixture: &mut ChaosFixture,
    what: &str,
    holds: impl Fn(&ChaosFixture) -> Result<bool>,
) -> Result<()> {
    wait::wait_until(what, WAIT_TIMEOUT, || holds(fixture))
}
