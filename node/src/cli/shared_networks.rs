//! `holdfast clear-shared-network`, and the shared networks in `holdfast status`. The network of a
//! Framed-IP-Netmask counts as shared once two users were online in it, and is then no longer routed to one
//! subscriber.

use holdfast_management::api::{Reply, Request};
use ipnet::Ipv4Net;

use super::output::{self, BufferedStdout};
use super::request::{request_reply, unexpected_reply};
use super::{CliError, NodeArgs};

/// The maximum number of networks that `holdfast status` prints without `--json`.
const SHOWN_MAX: usize = 32;

/// Makes all members forget that the network is shared.
pub(super) fn clear(node: &NodeArgs, network: Ipv4Net, json: bool) -> Result<(), CliError> {
    match request_reply(node, Request::ClearSharedNetwork { network })? {
        Reply::SharedNetworkCleared if json => output::print_json(&serde_json::json!({ "cleared": network })),
        Reply::SharedNetworkCleared => output::print(format!("{network} is no longer a shared network.")),
        _ => Err(unexpected_reply()),
    }
}

/// Prints the shared networks, or nothing if there are none.
pub(crate) fn print_shared(networks: &[String], output: &mut BufferedStdout) -> Result<(), CliError> {
    let list = match networks.len() {
        0 => return Ok(()),
        1..=SHOWN_MAX => networks.join(", "),
        all => format!("{} and {} more (see --json)", networks[..SHOWN_MAX].join(", "), all - SHOWN_MAX),
    };
    output.line(format_args!("netmasks   shared by several users, so not routed: {list}"))
}
