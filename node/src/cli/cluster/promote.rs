//! `holdfast cluster promote`: asks the daemon to restart as a one-member cluster, and waits until it serves again.

use std::thread::sleep;
use std::time::{Duration, Instant};

use clap::Args;
use holdfast_api::frontend::human;
use holdfast_api::{ClientError, ClusterOperation, ClusterStatus, NodeStatus, Request};
use holdfast_protocol::Group;

use crate::cli::{CliError, NodeArgs, output, request};

/// Long enough for a restart with the largest session table.
const RESTART_TIMEOUT: Duration = Duration::from_secs(180);
const POLL_INTERVAL: Duration = Duration::from_millis(100);

/// Options of `cluster promote`.
#[derive(Debug, Args)]
pub(crate) struct PromoteArgs {
    /// Confirm that the other members are powered off; without this flag, only show what would be done
    #[arg(long)]
    force: bool,
    #[command(flatten)]
    node: NodeArgs,
    /// Print JSON
    #[arg(long)]
    json: bool,
}

/// Promotes the node, and waits until it owns all tunnel groups.
pub(crate) fn promote(args: &PromoteArgs) -> Result<(), CliError> {
    let send = |operation| request::cluster_status(&args.node, Request::Cluster { operation });
    send(ClusterOperation::Promote { force: args.force }).inspect_err(|error| {
        if matches!(error, CliError::Client(ClientError::NoDaemon(_))) {
            output::print_stderr(
                "holdfast: promote needs a running node; for a stopped one, use \
                 \"holdfast cluster recover --config FILE\"",
            );
        }
    })?;
    let deadline = Instant::now() + RESTART_TIMEOUT;
    while Instant::now() < deadline {
        sleep(POLL_INTERVAL);
        // Errors are expected while the daemon restarts.
        let status = send(ClusterOperation::Show).unwrap_or_default();
        match promoted(&status) {
            Some(_) if args.json => return output::print_json(&status),
            Some(own) => return output::print(next_steps(own)),
            None => {}
        }
    }
    Err(CliError::Failure(format!(
        "the node does not serve {} s after the promotion began; check its log and \"holdfast status\"",
        RESTART_TIMEOUT.as_secs()
    )))
}

/// Returns the node's status once the promotion is complete. The node must be the only voter, because the old
/// process may also have been the leader and owned all groups.
fn promoted(status: &ClusterStatus) -> Option<&NodeStatus> {
    let voters = status.nodes.iter().filter(|node| node.membership == "voter");
    let own = status.nodes.iter().find(|node| node.id == status.node)?;
    (own.leader && own.groups as usize == Group::COUNT && voters.count() == 1).then_some(own)
}

fn next_steps(own: &NodeStatus) -> String {
    format!(
        "Node {} is now the only member of the cluster. It serves {} and takes new calls.\n\
         Keep the [[member]] sections of the other nodes. To add one of them again:\n\
         1. Set [cluster] join = true on that node, and start it. If it has its old data, it exits once;\n   \
         its next start moves that data aside.\n\
         2. Run here: holdfast cluster add NODE, holdfast cluster rebalance\n\
         With [cluster] automatic, it is enough to start the node.",
        own.id,
        human::count(own.sessions, "session"),
    )
}
