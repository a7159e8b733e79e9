//! The last accounting records of a node that ends its sessions on purpose (`shutdown --disconnect`): the Stops, and an
//! Accounting-Off if the whole cluster stops.
//!
//! A node waits until the servers have confirmed its own records. If all other nodes are stopping too, it also waits
//! for their records, because without a quorum no node could end a session or confirm a record. The leader then sends
//! the Accounting-Off. Records that are not confirmed in time stay in the table, and are delivered after the next
//! start.

use std::sync::Arc;
use std::time::Duration;

use holdfast_aaa::accounting::{Request, server_group};
use holdfast_io::clock;
use tokio::time::{Instant, sleep};

use super::{AccountingClient, AccountingOutcome, DirectAccountingClient};
use holdfast_radius_client::RadiusHandle;
use holdfast_table::RuntimeHandles;

/// How long a node waits for its last records to be confirmed.
const STOPS_TIMEOUT: Duration = Duration::from_secs(20);

/// How long a member waits to learn whether the others stop too. They would need it for their quorum.
const NOTICE_TIMEOUT: Duration = Duration::from_secs(5);

const POLL_INTERVAL: Duration = Duration::from_millis(100);

/// The sessions and pending accounting records that remain in the table.
#[derive(Clone, Copy, Debug)]
struct RemainingAccountingWork {
    /// Sessions of all nodes.
    sessions: usize,
    /// Pending records of all nodes.
    records: usize,
    /// Pending records of this node.
    own_records: usize,
    /// Those of them that go to a server. A local user's records do not.
    own_bills: usize,
    /// Sessions of this node that could not be ended, and whose Stop is therefore still to come.
    own_sessions: usize,
}

/// Waits until the Stops of the ended sessions are confirmed, and sends Accounting-Off if the whole cluster
/// stops.
///
/// `others` is the additional time to wait for other nodes that are also stopping.
pub async fn flush_at_shutdown(common: &RuntimeHandles, radius: &Arc<RadiusHandle>, others: Duration) {
    let _ = common.table.published().accounting.at_shutdown.set(flush(common, radius, others).await);
}

/// The error says what is left.
async fn flush(common: &RuntimeHandles, radius: &Arc<RadiusHandle>, others: Duration) -> Result<(), String> {
    common.table.published().accounting.delivery.lock().is_flushing = true;
    let started = Instant::now();
    let (own_end, whole_end) = (started + STOPS_TIMEOUT, started + STOPS_TIMEOUT + others);
    while !is_cluster_stopping(common) && started.elapsed() < NOTICE_TIMEOUT {
        sleep(POLL_INTERVAL).await;
    }
    loop {
        let left = count_remaining(common).await;
        let left = left.ok_or("its session table has failed, so Stops may be undelivered; check its log")?;
        let now = Instant::now();
        if left.sessions == 0 && left.records == 0 {
            break;
        }
        let others_end = is_cluster_stopping(common) && has_connected_peers(common) && now < whole_end;
        if others_end || left.own_records > 0 && now < own_end {
            sleep(POLL_INTERVAL).await;
            continue;
        }
        let RemainingAccountingWork { own_bills: records, own_sessions: sessions, .. } = left;
        if records + sessions == 0 {
            return Ok(());
        }
        tracing::warn!(
            records,
            sessions,
            "no server has acknowledged the pending accounting records; they are kept for the next start"
        );
        return Err(format!(
            "accounting is incomplete (undelivered records: {records}, sessions without a Stop: {sessions}). Keep the \
             data directory, restore the accounting servers and the quorum, start the node, and repeat this command"
        ));
    }
    let sends_off = common.members.is_none() || common.table.published().leads();
    if sends_off && is_cluster_stopping(common) {
        send_accounting_off(common, radius).await;
    }
    Ok(())
}

/// Returns whether the whole cluster stops, which means that no other member could take over.
fn is_cluster_stopping(common: &RuntimeHandles) -> bool {
    let members = common.members.as_ref();
    members.is_none_or(|members| !members.could_take_over())
}

fn has_connected_peers(common: &RuntimeHandles) -> bool {
    let members = common.members.as_ref();
    members.is_some_and(|members| !members.peers().connected().is_empty())
}

async fn count_remaining(common: &RuntimeHandles) -> Option<RemainingAccountingWork> {
    let own = common.clone();
    let remaining = move |table: &holdfast_cluster::Table| {
        let is_own = |tunnel| own.table.published().owns(tunnel);
        let records = || table.outbox().filter(|record| is_own(record.tunnel));
        let rows = table.tunnels().filter(|(id, _)| is_own(*id)).flat_map(|(_, tunnel)| tunnel.sessions());
        RemainingAccountingWork {
            sessions: table.session_count(),
            records: table.outbox_len(),
            own_records: records().count(),
            own_bills: records().filter(|record| server_group(&record.session).is_some()).count(),
            own_sessions: rows.filter(|(_, row)| server_group(row).is_some()).count(),
        }
    };
    common.table.ask(remaining).await
}

async fn send_accounting_off(common: &RuntimeHandles, radius: &Arc<RadiusHandle>) {
    let servers = DirectAccountingClient::for_the_end(common.config.clone(), radius.clone());
    let unix_s = clock::unix().as_secs();
    for group in servers.groups() {
        let outcome = servers.deliver(&group, Request::Off { unix_s }, Arc::default()).await;
        match outcome {
            AccountingOutcome::Confirmed => {
                tracing::info!(group, "Accounting-Off acknowledged")
            }
            AccountingOutcome::Impossible(why) => {
                tracing::warn!(group, "cannot send the Accounting-Off: {why}")
            }
            AccountingOutcome::Unanswered
            | AccountingOutcome::NoServer
            | AccountingOutcome::Cancelled
            | AccountingOutcome::Discarded => {
                tracing::warn!(group, "no server acknowledged the Accounting-Off")
            }
        }
    }
}
