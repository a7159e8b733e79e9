//! `holdfast shutdown`: stops the node, and waits for its process to exit.

use std::io::ErrorKind::{ConnectionReset, UnexpectedEof};
use std::thread::sleep;
use std::time::{Duration, Instant};

use holdfast_api::frontend::human;
use holdfast_api::{Client, ClientError, ErrorCode, Reply, Request, RequestOptions};
use holdfast_daemon::commands::shutdown::ALREADY_STOPPING;

use super::cluster::wait_for_turn::{self, LockTimeoutArgs, WaitOutcome};
use super::request::unexpected_reply;
use super::{CliError, NodeArgs, output, socket_selection};

/// How long `shutdown` waits for the process to exit. Disconnecting 100,000 sessions cleanly takes a while.
const SHUTDOWN_TIMEOUT: Duration = Duration::from_secs(120);
const EXIT_POLL_INTERVAL: Duration = Duration::from_millis(100);

/// `holdfast shutdown`
pub(super) fn shutdown(node: &NodeArgs, disconnect: bool, force: bool, json: bool) -> Result<(), CliError> {
    // The first request is never forced, because its refusal shows that the sessions are at risk.
    let result = stop(node, disconnect, RequestOptions::default(), json);
    match refusal(&result) {
        None => result,
        Some(_) if force => stop(node, disconnect, RequestOptions { force }, json),
        Some(why) => {
            Err(CliError::Failure(format!("the node keeps running: {why}. To stop it anyway, add --force")))
        }
    }
}

/// `holdfast shutdown --in-turn`. It waits instead of failing, because systemd would then send SIGTERM.
pub(super) fn in_turn(node: &NodeArgs, timeout: LockTimeoutArgs, json: bool) -> Result<(), CliError> {
    // A node that is not running is an error, after which the systemd unit tries the standard socket.
    socket_selection::connect(node)?;
    match stop_in_turn(node, timeout, json) {
        Err(CliError::Client(error)) if means_stopping(&error) => follow_other_stop(node, json),
        result => result,
    }
}

fn stop_in_turn(node: &NodeArgs, timeout: LockTimeoutArgs, json: bool) -> Result<(), CliError> {
    let start = Instant::now();
    while wait_for_turn::wait(node, timeout, start)? == WaitOutcome::Granted {
        let result = stop(node, false, RequestOptions::default(), json);
        if refusal(&result).is_none() {
            return result;
        }
        sleep(wait_for_turn::POLL_INTERVAL);
    }
    shutdown(node, false, true, json)
}

/// Whether the error shows that a node that was running has begun to stop, or has exited.
fn means_stopping(error: &ClientError) -> bool {
    match error {
        ClientError::NoDaemon(_) => true,
        ClientError::Io { source, .. } => matches!(source.kind(), ConnectionReset | UnexpectedEof),
        ClientError::Refused(error) => error.message == ALREADY_STOPPING,
        ClientError::NotAllowed(_) | ClientError::Protocol { .. } => false,
    }
}

/// Returns as soon as the node does not run.
pub(super) fn wait_for_exit(node: &NodeArgs, timeout: Duration) -> Result<(), CliError> {
    let (socket, start) = (socket_selection::socket(node)?, Instant::now());
    while !matches!(Client::connect(&socket), Err(ClientError::NoDaemon(_))) {
        if start.elapsed() >= timeout {
            return Err(still_running());
        }
        sleep(EXIT_POLL_INTERVAL);
    }
    Ok(())
}

/// Waits for a node that something else has stopped. What became of its sessions is unknown.
fn follow_other_stop(node: &NodeArgs, json: bool) -> Result<(), CliError> {
    wait_for_exit(node, SHUTDOWN_TIMEOUT)?;
    if json {
        let report = serde_json::json!({ "sessions": null, "disconnected": null, "forced": false });
        return output::print_json(&report);
    }
    output::print("stopped by a signal, another command or a failure; the node's log has the reason")
}

fn still_running() -> CliError {
    let waited = SHUTDOWN_TIMEOUT.as_secs();
    CliError::Failure(format!("the daemon has not exited after {waited} s; check its log"))
}

/// Returns the node's reason if it has refused to stop.
fn refusal(result: &Result<(), CliError>) -> Option<&str> {
    match result {
        Err(CliError::Client(ClientError::Refused(error))) if error.code == ErrorCode::NotYet => {
            Some(&error.message)
        }
        _ => None,
    }
}

fn stop(node: &NodeArgs, disconnect: bool, options: RequestOptions, json: bool) -> Result<(), CliError> {
    let mut client = socket_selection::connect(node)?;
    let mut sessions = None;
    client.request_with(Request::Shutdown { disconnect }, options, |reply| match reply {
        Reply::ShuttingDown { sessions: number } => {
            sessions = Some(number);
            Ok(())
        }
        _ => Err(unexpected_reply()),
    })?;
    let sessions = sessions.ok_or_else(unexpected_reply)?;
    let error = disconnect.then(|| client.shutdown_error(SHUTDOWN_TIMEOUT)).flatten();
    if !client.wait_for_end(SHUTDOWN_TIMEOUT) {
        return Err(still_running());
    }
    if let Some(error) = error {
        return Err(CliError::Failure(format!("the node has stopped, but {}", error.message)));
    }
    if json {
        let report =
            serde_json::json!({ "sessions": sessions, "disconnected": disconnect, "forced": options.force });
        return output::print_json(&report);
    }
    let action = match () {
        () if disconnect => "disconnected",
        () if options.force => {
            "will be lost unless another node serves, or a quorum returns before the LACs time out"
        }
        () => "kept for the next start",
    };
    output::print(format_args!("stopped; {} {action}", human::count(sessions, "session")))
}
