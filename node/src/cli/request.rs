//! Sends a subcommand's request to a running node, and receives the replies.

use holdfast_api::{ClusterStatus, Reply, Request, StatusReport};
use serde::Serialize;
use serde::de::DeserializeOwned;

use super::output::list::ListPrinter;
use super::{CliError, NodeArgs, socket_selection};

/// Sends a request, and prints each reply as a row when it arrives.
pub(super) fn list<T: Serialize + DeserializeOwned, const N: usize>(
    node: &NodeArgs,
    request: Request,
    mut list: ListPrinter<T, N>,
    pick: impl Fn(Reply) -> Option<T>,
) -> Result<(), CliError> {
    socket_selection::connect(node)?
        .request(request, |reply| list.row(&pick(reply).ok_or_else(unexpected_reply)?))?;
    list.finish()
}

/// Sends a request to the node, and returns its single reply.
pub(crate) fn request_reply(node: &NodeArgs, request: Request) -> Result<Reply, CliError> {
    let mut answer = None;
    socket_selection::connect(node)?.request::<CliError>(request, |reply| {
        answer = Some(reply);
        Ok(())
    })?;
    answer.ok_or_else(unexpected_reply)
}

pub(super) fn node_status(node: &NodeArgs, counters: bool) -> Result<StatusReport, CliError> {
    match request_reply(node, Request::Status { counters })? {
        Reply::Status(status) => Ok(*status),
        _ => Err(unexpected_reply()),
    }
}

/// Sends any request whose reply is the cluster status.
pub(super) fn cluster_status(node: &NodeArgs, request: Request) -> Result<ClusterStatus, CliError> {
    match request_reply(node, request)? {
        Reply::Cluster(status) => Ok(*status),
        _ => Err(unexpected_reply()),
    }
}

/// Returns the error for a reply of the wrong type. The most likely cause is a daemon of another release.
pub(crate) fn unexpected_reply() -> CliError {
    CliError::Failure(
        "unexpected reply from the node; check that this binary and the running daemon are the same version"
            .to_owned(),
    )
}
