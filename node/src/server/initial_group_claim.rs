//! Claims the node's tunnel groups (the sets of tunnels that it owns) in the session table before a starting
//! process serves them, so that the process cannot race its predecessor. An older table is first raised to the
//! minimum version, so no other code has to handle one.

use std::time::Duration;

use holdfast_cluster::{ApplyResult, NodeId};
use holdfast_config::Config;
use holdfast_members::Members;
use holdfast_table::handle::{TAKE_TIMEOUT, is_taken, raise_command, take_command};
use holdfast_table::{ProposalReplyTarget, TableHandle};
use tokio::sync::oneshot::{self, error::TryRecvError};
use tokio::time::{Instant, sleep, timeout};

use super::startup_status::describe_wait_reason;

/// How long a standalone node may take to become leader and take its groups. A cluster member waits for a
/// quorum without a timeout.
const STANDALONE_TIMEOUT: Duration = Duration::from_secs(10);

/// How often to check whether the session table has caught up.
const POLL_INTERVAL: Duration = Duration::from_millis(10);

/// How long to wait for the Hello of every member before an older table is raised.
const HELLO_TIMEOUT: Duration = Duration::from_secs(2);

/// How often a node that waits for a quorum logs a warning.
const WARNING_INTERVAL: Duration = Duration::from_secs(10);

/// An error in taking ownership of the node's groups.
#[derive(Debug)]
pub(crate) enum GroupOwnershipError {
    /// The session table does not answer, or rejects the proposal.
    NotReady(String),
    /// This node's configuration conflicts with the cluster's.
    Disagrees(String),
}

/// Claims the tunnel groups that this node owned before, or all groups on a standalone node. Returns the
/// incarnation number, which distinguishes this process from the node's earlier ones.
pub(super) async fn take(
    table: &TableHandle,
    config: &Config,
    members: Option<&Members>,
) -> Result<u64, GroupOwnershipError> {
    let (node, in_cluster) = (config.node.id, members.is_some());
    let (started, mut logged) = (Instant::now(), Instant::now());
    let mut late = LateAttempts::default();
    loop {
        if table.published().stopped() || table.published().failure().is_some() {
            let why = table.published().failure();
            return Err(GroupOwnershipError::NotReady(
                why.unwrap_or("the session table thread has exited").into(),
            ));
        }
        if !in_cluster && started.elapsed() > STANDALONE_TIMEOUT {
            let text = format!("no answer within {} s", STANDALONE_TIMEOUT.as_secs());
            return Err(GroupOwnershipError::NotReady(text));
        }
        if logged.elapsed() > WARNING_INTERVAL {
            logged = Instant::now();
            log_wait_reason(node, started.elapsed(), members);
        }
        if table.published().caught_up() {
            let leader = table.published().status().leader_id;
            // The leader's Hello is available here, because it arrives before the leader confirms that this
            // node has caught up.
            if let Some(why) = members.and_then(|members| members.agreements().refusal(leader)) {
                return Err(GroupOwnershipError::Disagrees(why));
            }
            match table.ask(|table| (raise_command(table), table.known_nodes().next().is_some())).await {
                Some((Some(raise), has_served)) => {
                    let is_patient = has_served && started.elapsed() < HELLO_TIMEOUT;
                    if members.map_or(Ok(true), |members| may_raise(node, members, is_patient))? {
                        // The next round reads the outcome from the table.
                        let (waiter, reply) = oneshot::channel();
                        table.propose(ProposalReplyTarget::Waiter(waiter), raise);
                        let _ = timeout(TAKE_TIMEOUT, reply).await;
                    }
                }
                Some((None, _)) => {
                    let taken = take_once(table, node, in_cluster, &mut late).await;
                    if let Some(incarnation) = taken.map_err(GroupOwnershipError::NotReady)? {
                        return Ok(incarnation);
                    }
                }
                None => {}
            }
        }
        sleep(POLL_INTERVAL).await;
    }
}

/// Fails if a running member would stop at the raised table. If `is_patient`, every member must have sent its Hello.
fn may_raise(node: NodeId, members: &Members, is_patient: bool) -> Result<bool, GroupOwnershipError> {
    let heard = members.agreements().pasts();
    if let Some(why) = members.agreements().outdated_member() {
        return Err(GroupOwnershipError::Disagrees(why));
    }
    Ok(!is_patient || members.group().all().iter().all(|other| *other == node || heard.contains_key(other)))
}

fn log_wait_reason(node: NodeId, waited: Duration, members: Option<&Members>) {
    tracing::warn!(waited_seconds = waited.as_secs(), "{}", describe_wait_reason(node, members));
}

/// Proposes `Take`, the command that claims the groups, once. Returns the incarnation number, or `None` if
/// the caller must retry.
async fn take_once(
    table: &TableHandle,
    node: NodeId,
    in_cluster: bool,
    late: &mut LateAttempts,
) -> Result<Option<u64>, String> {
    let Some((take, recovery_id)) =
        table.ask(move |table| (take_command(table, node, in_cluster), table.recovery_id())).await
    else {
        return Ok(None);
    };
    if let Some(incarnation) = late.accepted(take.incarnation) {
        return Ok(Some(incarnation));
    }
    table.published().set_recovery_id(recovery_id);
    let (incarnation, (waiter, mut reply)) = (take.incarnation, oneshot::channel());
    table.propose(ProposalReplyTarget::Waiter(waiter), take);
    let Ok(result) = timeout(TAKE_TIMEOUT, &mut reply).await else {
        late.0.push((incarnation, reply));
        return Ok(None);
    };
    let is_taken = is_taken(result.ok()).map_err(|refusal| refusal.to_string())?;
    Ok(is_taken.then_some(incarnation))
}

/// The attempts that have timed out but may still be accepted, each with its incarnation. Another claim after such a
/// success would be just as slow, and would make a node's first start look like a restart.
#[derive(Default)]
struct LateAttempts(Vec<(u64, oneshot::Receiver<ApplyResult>)>);

impl LateAttempts {
    /// Returns the incarnation of an accepted attempt. Forgets those that a claim with `next` supersedes.
    fn accepted(&mut self, next: u64) -> Option<u64> {
        let mut accepted = None;
        self.0.retain_mut(|(incarnation, result)| match result.try_recv() {
            Ok(ApplyResult::Accepted { .. }) => {
                accepted = Some(*incarnation);
                false
            }
            Err(TryRecvError::Empty) => *incarnation == next,
            Ok(ApplyResult::Refused(_)) | Err(TryRecvError::Closed) => false,
        });
        accepted
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn late_success_counts_unless_a_newer_claim_has_been_proposed() {
        for (proposed_meanwhile, expected) in [(1, Some(1)), (2, None)] {
            let (table, result) = oneshot::channel();
            let mut late = LateAttempts(vec![(1, result)]);
            assert_eq!(late.accepted(proposed_meanwhile), None);
            let _ = table.send(ApplyResult::Accepted { index: 7 });
            assert_eq!(late.accepted(2), expected);
        }
    }
}
