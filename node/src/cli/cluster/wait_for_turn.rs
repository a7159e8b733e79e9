//! `holdfast shutdown --in-turn`: waits for the cluster's restart lock, that is, until the cluster can run
//! without this node. The packaged systemd unit uses this command for every stop.

use std::thread::sleep;
use std::time::{Duration, Instant};

use clap::Args;
use holdfast_api::{ClientError, ClusterOperation, ErrorCode, Reply, Request};
use holdfast_cluster::NodeId;
use holdfast_config::values::duration;
use holdfast_io::process::service_manager;

use crate::cli::{CliError, NodeArgs, output, request};

pub(crate) const POLL_INTERVAL: Duration = Duration::from_secs(1);
/// Each notification extends the service manager's stop timeout by this much.
const STOP_TIMEOUT_EXTENSION: Duration = Duration::from_secs(60);
/// The longest time for which a host shutdown is delayed. The other hosts may be shutting down too, and may
/// not return sooner.
const HOST_SHUTDOWN_TIMEOUT: Duration = Duration::from_secs(15 * 60);

/// The argument that limits the wait for the restart lock.
#[derive(Clone, Copy, Debug, Default, Args)]
pub(crate) struct LockTimeoutArgs {
    /// Stop waiting for the other members after this time, such as 2m [default: no timeout]
    #[arg(long, value_name = "TIME", value_parser = duration::parse)]
    patience: Option<Duration>,
}

/// How the wait has ended.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum WaitOutcome {
    Granted,
    TimedOut,
}

/// Blocks until the node may stop. The node keeps serving in the meantime. The timeouts count from `start`.
pub(crate) fn wait(
    node: &NodeArgs,
    LockTimeoutArgs { patience: timeout }: LockTimeoutArgs,
    start: Instant,
) -> Result<WaitOutcome, CliError> {
    let mut printed = String::new();
    // The first reply can take seconds if a leader is being elected or does not respond.
    service_manager::extend_stop_timeout(
        "checking whether the cluster can run without this node",
        STOP_TIMEOUT_EXTENSION,
    );
    while let Some(reason) = reason_to_wait(node)? {
        let text = format!(
            "the node keeps running its current binary and waits for its turn to stop: {reason} (\"holdfast \
             shutdown --force\" stops it without waiting)"
        );
        if text != printed {
            output::print_stderr(format_args!("holdfast: {text}"));
        }
        service_manager::extend_stop_timeout(&text, STOP_TIMEOUT_EXTENSION);
        printed = text;
        if start.elapsed() > HOST_SHUTDOWN_TIMEOUT && service_manager::is_host_shutting_down() {
            output::print_stderr(
                "holdfast: the host is shutting down and cannot wait any longer; the node stops now",
            );
            return Ok(WaitOutcome::TimedOut);
        }
        if timeout.is_some_and(|timeout| start.elapsed() >= timeout) {
            output::print_stderr("holdfast: the wait for the other members timed out; the node stops now");
            return Ok(WaitOutcome::TimedOut);
        }
        sleep(POLL_INTERVAL);
    }
    Ok(WaitOutcome::Granted)
}

/// Requests the restart lock. Returns the reason why the node must wait, or `None` if it may stop.
fn reason_to_wait(node: &NodeArgs) -> Result<Option<String>, CliError> {
    let operation = ClusterOperation::TakeTurn { node: NodeId::NONE };
    match request::request_reply(node, Request::Cluster { operation }) {
        Err(CliError::Client(ClientError::Refused(error))) => {
            // Any other error comes from a standalone node, or from a node that serves no subscribers yet.
            Ok((error.code == ErrorCode::NotYet).then_some(error.message))
        }
        Ok(Reply::Cluster(status))
            if status.nodes.iter().filter(|it| it.membership == "voter").count() == 2 =>
        {
            output::print_stderr(
                "holdfast: the other node of this pair has no quorum while this node is down: it takes no new calls, \
                 and stops forwarding at [cluster] isolation_limit unless it is promoted",
            );
            Ok(None)
        }
        answer => answer.map(|_| None),
    }
}
