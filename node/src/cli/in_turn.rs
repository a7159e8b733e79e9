//! `holdfast shutdown --in-turn`: waits until the cluster can spare this node. The packaged systemd unit stops the node
//! this way, whatever triggers the stop.

use std::thread::sleep;
use std::time::{Duration, Instant};

use clap::Args;
use holdfast_cluster::NodeId;

use super::{CliError, NodeArgs, output, query};
use crate::api::{ClientError, ClusterOrder, ErrorCode, Reply, Request};
use crate::config::duration;
use crate::io::service_manager;

const LOOK: Duration = Duration::from_secs(1);
/// The service manager gives up after so long a silence.
const SIGN: Duration = Duration::from_secs(60);
/// A host that goes down is not held up longer: the others may go down as well, and not come back before.
const HOST_PATIENCE: Duration = Duration::from_secs(15 * 60);

/// How long the turn is waited for.
#[derive(Clone, Copy, Debug, Default, Args)]
pub struct Patience {
    /// Stop waiting for the other members after this time, such as 2m [default: no timeout]
    #[arg(long, value_name = "TIME", value_parser = duration::parse)]
    patience: Option<Duration>,
}

/// Returns when the node may stop. It serves on meanwhile.
pub fn wait(node: &NodeArgs, Patience { patience }: Patience) -> Result<(), CliError> {
    let begun = Instant::now();
    let mut said = String::new();
    // The first answer may take seconds, where a leader is being elected or does not answer.
    service_manager::stop_waits("checking whether the cluster can run without this node", SIGN);
    while let Some(reason) = must_wait(node)? {
        let text = format!(
            "the node keeps running its current binary and waits for its turn to stop: {reason} (\"holdfast \
             shutdown\" stops it without waiting)"
        );
        if text != said {
            output::complain(format_args!("holdfast: {text}"));
        }
        service_manager::stop_waits(&text, SIGN);
        said = text;
        if begun.elapsed() > HOST_PATIENCE && service_manager::host_stops() {
            output::complain(
                "holdfast: the host is shutting down and cannot wait any longer; the node stops now",
            );
            return Ok(());
        }
        if patience.is_some_and(|patience| begun.elapsed() >= patience) {
            output::complain("holdfast: the wait for the other members timed out; the node stops now");
            return Ok(());
        }
        sleep(LOOK);
    }
    Ok(())
}

/// What the node has to wait for, if anything.
fn must_wait(node: &NodeArgs) -> Result<Option<String>, CliError> {
    let order = ClusterOrder::TakeTurn { node: NodeId::NONE };
    match query::ask(node, Request::Cluster { order }) {
        Err(CliError::Client(ClientError::Refused(error))) => {
            // Any other refusal is of a node alone, or of one that serves nobody yet.
            Ok((error.code == ErrorCode::NotYet).then_some(error.message))
        }
        Ok(Reply::Cluster(status))
            if status.nodes.iter().filter(|it| it.membership == "voter").count() == 2 =>
        {
            output::complain(
                "holdfast: the other node of this pair has no quorum while this node is down: it takes no new calls, \
                 and stops forwarding at [cluster] isolation_limit unless it is promoted",
            );
            Ok(None)
        }
        answer => answer.map(|_| None),
    }
}
