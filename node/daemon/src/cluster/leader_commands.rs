//! Commands that only the leader can execute. Any node accepts them: a follower forwards the command to the leader and
//! relays the reply.

use std::sync::Arc;
use std::time::Duration;

use holdfast_api::{ApiError, ClusterOperation};
use holdfast_cluster::NodeId;
use holdfast_control::actors::context::NodeHandles;
use holdfast_io::tasks::Task;
use holdfast_members::Members;
use holdfast_members::leader_messages::{
    LeaderCommandOutcome, LeaderMessage, LeaderReply, LeaderRequest, QueuedRequest,
};
use holdfast_members::peers::Frame;
use holdfast_telemetry::metrics::{Counter, Metrics};
use tokio::sync::mpsc;
use tokio::time::{Instant, sleep, timeout_at};

use super::{add_and_remove, rolling_restart};

/// How long a command may take, including changes of leader. The client waits for 30 s.
const COMMAND_TIMEOUT: Duration = Duration::from_secs(26);

/// The number of leaders to try. A leader that is being removed transfers the leadership, and its successor
/// completes the command.
const LEADERS_MAX: u32 = 2;

/// How long to wait for a leader to be elected.
const ELECTION_TIMEOUT: Duration = Duration::from_secs(2);

/// How often to check whether there is a leader.
const POLL_INTERVAL: Duration = Duration::from_millis(50);

/// Executes a command on the leader, which may be this node. Returns the number of groups moved.
pub(crate) async fn execute_on_leader(
    shared: &NodeHandles,
    members: &Members,
    operation: ClusterOperation,
) -> Result<u32, ApiError> {
    let until = Instant::now() + COMMAND_TIMEOUT;
    let mut moved = 0;
    for _ in 0..LEADERS_MAX {
        let leader = wait_for_leader(shared).await?;
        let outcome = if leader == shared.config.load().node.id {
            execute(shared, members, operation, until).await?
        } else {
            forward_to_leader(members, leader, operation, until).await?
        };
        match outcome {
            LeaderCommandOutcome::Done { groups_moved } => return Ok(moved + groups_moved),
            LeaderCommandOutcome::HandedOver { groups_moved } => moved += groups_moved,
        }
    }
    Err(ApiError::unavailable(
        "the membership was not changed because the leader keeps changing; run the command again",
    ))
}

/// Executes the commands that other nodes forward to this one. Spawn it as a task.
pub(crate) async fn serve(shared: Arc<NodeHandles>) {
    let Some(members) = &shared.members else { return };
    let Some(mut inbox) = members.leader_orders().inbox() else {
        return;
    };
    while Task::essential("leader-commands").must_restart(serve_inbox(&shared, members, &mut inbox)).await {}
}

async fn serve_inbox(
    shared: &Arc<NodeHandles>,
    members: &Members,
    inbox: &mut mpsc::Receiver<QueuedRequest>,
) {
    let (later, mut requests) = mpsc::channel(1);
    let sort = async {
        while let Some(waiting) = inbox.recv().await {
            // A request for the restart lock must not queue behind the addition of a member, which is slow.
            match waiting.asked.operation {
                ClusterOperation::TakeTurn { .. } => reply(shared, members, waiting).await,
                _ => _ = later.send(waiting).await,
            }
        }
    };
    let work = async {
        while let Some(waiting) = requests.recv().await {
            let (node, operation) = (waiting.from.get(), describe_command(waiting.asked.operation));
            tracing::info!(node, operation, "received a cluster command from another node");
            reply(shared, members, waiting).await;
        }
    };
    tokio::join!(sort, work);
}

async fn reply(shared: &NodeHandles, members: &Members, waiting: QueuedRequest) {
    let QueuedRequest { from, asked, until } = waiting;
    let LeaderRequest { token, operation, .. } = asked;
    let answer = execute_forwarded(shared, members, operation, Instant::from_std(until)).await;
    // If the connection is lost, the sender reports that the outcome is unknown.
    let _ = members
        .peers()
        .send(from, Frame::Message(LeaderMessage::Answered(LeaderReply { token, answer }).encode()));
}

/// Executes a forwarded command, unless its deadline has passed. By then, the operator has seen a timeout and
/// may have issued another command.
async fn execute_forwarded(
    shared: &NodeHandles,
    members: &Members,
    operation: ClusterOperation,
    until: Instant,
) -> Result<LeaderCommandOutcome, ApiError> {
    let is_for_leader = matches!(
        operation,
        ClusterOperation::Add { .. } | ClusterOperation::Remove { .. } | ClusterOperation::TakeTurn { .. }
    );
    if !is_for_leader {
        let text = "this command cannot be forwarded to the leader";
        return Err(ApiError::bad_request(text));
    }
    let leader = wait_for_leader(shared).await?;
    if leader != shared.config.load().node.id {
        let text =
            format!("nothing was done: node {leader} has just become the leader; run the command again");
        return Err(ApiError::unavailable(text));
    }
    check_deadline(&shared.metrics, until)?;
    execute(shared, members, operation, until).await
}

fn check_deadline(metrics: &Metrics, until: Instant) -> Result<(), ApiError> {
    if Instant::now() < until {
        return Ok(());
    }
    metrics.count(Counter::CommandsLate);
    let text =
        "nothing was done: the command timed out before the leader could start it; run the command again";
    tracing::warn!("dropped a cluster command from another node: {text}");
    Err(ApiError::unavailable(text))
}

async fn execute(
    shared: &NodeHandles,
    members: &Members,
    operation: ClusterOperation,
    until: Instant,
) -> Result<LeaderCommandOutcome, ApiError> {
    match operation {
        ClusterOperation::Add { node } => add_and_remove::add(shared, members, node, until).await?,
        ClusterOperation::Remove { node } => {
            return add_and_remove::remove(shared, members, node, until).await;
        }
        ClusterOperation::TakeTurn { node } => rolling_restart::grant_lock(shared, members, node)?,
        _ => {}
    }
    Ok(LeaderCommandOutcome::Done { groups_moved: 0 })
}

/// Returns the leader, waiting briefly for an election if there is none.
pub(crate) async fn wait_for_leader(shared: &NodeHandles) -> Result<NodeId, ApiError> {
    let until = Instant::now() + ELECTION_TIMEOUT;
    loop {
        match shared.table.published().status().leader_id {
            NodeId::NONE if Instant::now() < until => sleep(POLL_INTERVAL).await,
            NodeId::NONE => {
                let text = "nothing was done: the membership cannot be changed while the cluster has no \
                     leader; see \"holdfast cluster status\"";
                return Err(ApiError::unavailable(text));
            }
            leader => return Ok(leader),
        }
    }
}

/// Forwards a command to `leader`, and waits for the reply.
pub(crate) async fn forward_to_leader(
    members: &Members,
    leader: NodeId,
    operation: ClusterOperation,
    until: Instant,
) -> Result<LeaderCommandOutcome, ApiError> {
    let (token, answer) = members.leader_orders().expect();
    let remaining = until.saturating_duration_since(Instant::now()).as_millis();
    let request = LeaderRequest { token, operation, remaining_ms: remaining as u64 };
    let question = LeaderMessage::Ask(request).encode();
    if !members.peers().send(leader, Frame::Message(question)) {
        let text = format!(
            "nothing was done: the leader, node {leader}, is unreachable from this node; run the command on \
             another node"
        );
        return Err(ApiError::unavailable(text));
    }
    match timeout_at(until, answer).await {
        Ok(Ok(answer)) => answer,
        Ok(Err(_)) | Err(_) => Err(ApiError::unavailable(format!(
            "the leader, node {leader}, did not reply, so the command may or may not have taken effect; \
             check \"holdfast cluster status\" and run the command again if necessary"
        ))),
    }
}

/// Describes a command for the log.
pub(crate) fn describe_command(operation: ClusterOperation) -> String {
    match operation {
        ClusterOperation::Show => "show the status".to_owned(),
        ClusterOperation::Promote { .. } => "promote this node".to_owned(),
        ClusterOperation::Rebalance => "rebalance".to_owned(),
        ClusterOperation::Drain { node } => format!("drain node {node}"),
        ClusterOperation::Undrain { node } => format!("undrain node {node}"),
        ClusterOperation::BeginMaintenance { node } => format!("begin the maintenance of node {node}"),
        ClusterOperation::EndMaintenance { node } => format!("end the maintenance of node {node}"),
        ClusterOperation::TakeTurn { node } => format!("let node {node} restart"),
        ClusterOperation::Add { node } => format!("add node {node}"),
        ClusterOperation::Remove { node } => format!("remove node {node}"),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn command_past_its_deadline_is_not_executed() {
        let metrics = Metrics::default();
        let now = Instant::now();
        assert!(check_deadline(&metrics, now + COMMAND_TIMEOUT).is_ok());
        assert_eq!(metrics.get(Counter::CommandsLate), 0);
        let error = check_deadline(&metrics, now).expect_err("too late");
        assert!(error.message.contains("nothing was done"), "{error:?}");
        assert_eq!(metrics.get(Counter::CommandsLate), 1);
    }
}
