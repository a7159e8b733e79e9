//! Commands that only the leader can execute. Any node accepts them: a follower forwards the command to the leader and
//! relays the reply.

use std::sync::Arc;
use std::time::Duration;

use holdfast_cluster::NodeId;
use holdfast_control::actors::context::Shared;
use holdfast_management::api::{ApiError, ClusterOrder, ErrorCode};
use holdfast_runtime::members::Members;
use holdfast_runtime::members::leader_commands::{Answered, Asked, Message, Outcome, Waiting};
use holdfast_runtime::peers::Frame;
use holdfast_telemetry::metrics::{Counter, Metrics};
use tokio::sync::mpsc;
use tokio::time::{Instant, sleep, timeout_at};

use super::{membership, rolling_restart};

const LOG_TARGET: &str = "holdfast::operator::leader_orders";

/// How long a command may take, including changes of leader. The client waits for 30 s.
const PATIENCE: Duration = Duration::from_secs(26);

/// The number of leaders to try. A leader that is being removed transfers the leadership, and its successor
/// completes the command.
const LEADERS_MAX: u32 = 2;

/// How long to wait for a leader to be elected.
const ELECTION: Duration = Duration::from_secs(2);

/// How often to check whether there is a leader.
const LOOK: Duration = Duration::from_millis(50);

/// Executes a command on the leader, which may be this node. Returns the number of groups moved.
pub async fn carry_out(shared: &Shared, members: &Members, order: ClusterOrder) -> Result<u32, ApiError> {
    let until = Instant::now() + PATIENCE;
    let mut moved = 0;
    for _ in 0..LEADERS_MAX {
        let leader = leader(shared).await?;
        let outcome = if leader == shared.config.load().node.id {
            execute(shared, members, order, until).await?
        } else {
            ask(members, leader, order, until).await?
        };
        match outcome {
            Outcome::Done { groups_moved } => return Ok(moved + groups_moved),
            Outcome::HandedOver { groups_moved } => moved += groups_moved,
        }
    }
    Err(ApiError::new(
        ErrorCode::Unavailable,
        "the membership was not changed because the leader keeps changing; run the command again",
    ))
}

/// Executes the commands that other nodes forward to this one. Spawn it as a task.
pub async fn serve(shared: Arc<Shared>) {
    let Some(members) = &shared.members else { return };
    let Some(mut inbox) = members.leader_orders().inbox() else {
        return;
    };
    let (later, mut orders) = mpsc::channel(1);
    let sort = async {
        while let Some(waiting) = inbox.recv().await {
            // A request for the restart lock must not queue behind the addition of a member, which is slow.
            match waiting.asked.order {
                ClusterOrder::TakeTurn { .. } => reply(&shared, members, waiting).await,
                _ => _ = later.send(waiting).await,
            }
        }
    };
    let work = async {
        while let Some(waiting) = orders.recv().await {
            let (node, order) = (waiting.from.get(), in_words(waiting.asked.order));
            tracing::info!(target: LOG_TARGET, node, order, "received a cluster command from another node");
            reply(&shared, members, waiting).await;
        }
    };
    tokio::join!(sort, work);
}

async fn reply(shared: &Shared, members: &Members, waiting: Waiting) {
    let Waiting { from, asked, until } = waiting;
    let Asked { token, order, .. } = asked;
    let answer = answer(shared, members, order, Instant::from_std(until)).await;
    // If the connection is lost, the sender reports that the outcome is unknown.
    let _ = members.peers().send(
        from,
        Frame::Order(Message::Answered(Answered { token, answer }).encode()),
    );
}

/// Executes a forwarded command, unless its deadline has passed. By then, the operator has seen a timeout and
/// may have issued another command.
async fn answer(
    shared: &Shared,
    members: &Members,
    order: ClusterOrder,
    until: Instant,
) -> Result<Outcome, ApiError> {
    let is_for_leader = matches!(
        order,
        ClusterOrder::Add { .. } | ClusterOrder::Remove { .. } | ClusterOrder::TakeTurn { .. }
    );
    if !is_for_leader {
        let text = "this command cannot be forwarded to the leader";
        return Err(ApiError::new(ErrorCode::BadRequest, text));
    }
    let leader = leader(shared).await?;
    if leader != shared.config.load().node.id {
        let text =
            format!("nothing was done: node {leader} has just become the leader; run the command again");
        return Err(ApiError::new(ErrorCode::Unavailable, text));
    }
    must_be_in_time(&shared.metrics, until)?;
    execute(shared, members, order, until).await
}

fn must_be_in_time(metrics: &Metrics, until: Instant) -> Result<(), ApiError> {
    if Instant::now() < until {
        return Ok(());
    }
    metrics.count(Counter::OrdersLate);
    let text =
        "nothing was done: the command timed out before the leader could start it; run the command again";
    tracing::warn!(target: LOG_TARGET, "dropped a cluster command from another node: {text}");
    Err(ApiError::new(ErrorCode::Unavailable, text))
}

async fn execute(
    shared: &Shared,
    members: &Members,
    order: ClusterOrder,
    until: Instant,
) -> Result<Outcome, ApiError> {
    match order {
        ClusterOrder::Add { node } => {
            membership::add(shared, members, node, until).await?;
            Ok(Outcome::Done { groups_moved: 0 })
        }
        ClusterOrder::Remove { node } => membership::remove(shared, members, node, until).await,
        ClusterOrder::TakeTurn { node } => {
            rolling_restart::judge(shared, members, node)?;
            Ok(Outcome::Done { groups_moved: 0 })
        }
        _ => Ok(Outcome::Done { groups_moved: 0 }),
    }
}

/// Returns the leader, waiting briefly for an election if there is none.
pub(crate) async fn leader(shared: &Shared) -> Result<NodeId, ApiError> {
    let until = Instant::now() + ELECTION;
    loop {
        match shared.table.published().status().leader_id {
            NodeId::NONE if Instant::now() < until => sleep(LOOK).await,
            NodeId::NONE => {
                let text = "nothing was done: the membership cannot be changed while the cluster has no \
                     leader; see \"holdfast cluster status\"";
                return Err(ApiError::new(ErrorCode::Unavailable, text));
            }
            leader => return Ok(leader),
        }
    }
}

/// Forwards a command to `leader`, and waits for the reply.
pub(crate) async fn ask(
    members: &Members,
    leader: NodeId,
    order: ClusterOrder,
    until: Instant,
) -> Result<Outcome, ApiError> {
    let (token, answer) = members.leader_orders().expect();
    let remaining = until.saturating_duration_since(Instant::now()).as_millis();
    let asked = Asked {
        token,
        order,
        remaining_ms: u64::try_from(remaining).ok(),
    };
    let question = Message::Ask(asked).encode();
    if !members.peers().send(leader, Frame::Order(question)) {
        let text = format!(
            "nothing was done: the leader, node {leader}, is unreachable from this node; run the command on \
             another node"
        );
        return Err(ApiError::new(ErrorCode::Unavailable, text));
    }
    match timeout_at(until, answer).await {
        Ok(Ok(answer)) => answer,
        Ok(Err(_)) | Err(_) => Err(ApiError::new(
            ErrorCode::Unavailable,
            format!(
                "the leader, node {leader}, did not reply, so the command may or may not have taken effect; \
                 check \"holdfast cluster status\" and run the command again if necessary"
            ),
        )),
    }
}

/// Describes a command for the log.
pub(crate) fn in_words(order: ClusterOrder) -> String {
    match order {
        ClusterOrder::Show => "show the status".to_owned(),
        ClusterOrder::Promote { .. } => "promote this node".to_owned(),
        ClusterOrder::Rebalance => "rebalance".to_owned(),
        ClusterOrder::Drain { node } => format!("drain node {node}"),
        ClusterOrder::Undrain { node } => format!("undrain node {node}"),
        ClusterOrder::TakeTurn { node } => format!("let node {node} restart"),
        ClusterOrder::Add { node } => format!("add node {node}"),
        ClusterOrder::Remove { node } => format!("remove node {node}"),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_order_whose_asker_has_given_up_is_not_carried_out() {
        let metrics = Metrics::default();
        let now = Instant::now();
        assert!(must_be_in_time(&metrics, now + PATIENCE).is_ok());
        assert_eq!(metrics.get(Counter::OrdersLate), 0);
        let error = must_be_in_time(&metrics, now).expect_err("too late");
        assert!(error.message.contains("nothing was done"), "{error:?}");
        assert_eq!(metrics.get(Counter::OrdersLate), 1);
    }
}
