//! `holdfast shutdown`: stops the node, and waits for its process to exit.

use std::time::Duration;

use holdfast_management::api::{Reply, Request};
use holdfast_service::human;

use super::request::unexpected_reply;
use super::{CliError, NodeArgs, output, socket_selection};

/// How long `shutdown` waits for the process to exit. Disconnecting 100,000 sessions cleanly takes a while.
const SHUTDOWN_TIMEOUT: Duration = Duration::from_secs(120);

/// `holdfast shutdown`
pub fn shutdown(node: &NodeArgs, disconnect: bool, json: bool) -> Result<(), CliError> {
    let mut client = socket_selection::connect(node)?;
    let mut sessions = None;
    client.request(Request::Shutdown { disconnect }, |reply| match reply {
        Reply::ShuttingDown { sessions: number } => {
            sessions = Some(number);
            Ok(())
        }
        _ => Err(unexpected_reply()),
    })?;
    let sessions = sessions.ok_or_else(unexpected_reply)?;
    if !client.wait_for_end(SHUTDOWN_TIMEOUT) {
        let waited = SHUTDOWN_TIMEOUT.as_secs();
        return Err(CliError::Failure(format!("the daemon has not exited after {waited} s; check its log")));
    }
    if json {
        return output::print_json(&serde_json::json!({ "sessions": sessions, "disconnected": disconnect }));
    }
    let action = if disconnect { "disconnected" } else { "kept for the next start" };
    output::print(format_args!("stopped; {} {action}", human::count(sessions, "session")))
}
