//! `holdfast disconnect`: ends a session, a tunnel, or all sessions of a user or a LAC.

use holdfast_api::frontend::human;
use holdfast_api::frontend::paced_bulk_disconnect::{self, DisconnectRate, LacTunnelsAndSessions, Progress};
use holdfast_api::{ApiError, ClientError, ErrorCode, Reply, Request, TunnelOrSessionId};
use holdfast_telemetry::names;
use tokio::runtime::{Builder, Runtime};
use tokio::signal::unix::{SignalKind, signal};

use super::request::{request_reply, unexpected_reply};
use super::{CliError, NodeArgs, output, socket_selection};

/// Ends all sessions of a user.
pub(super) fn user(node: &NodeArgs, user: String, json: bool) -> Result<(), CliError> {
    let mut client = socket_selection::connect(node)?;
    let ended = runtime()?.block_on(paced_bulk_disconnect::user(&mut client, &user)).map_err(failure)?;
    let user = names::printable(&user);
    match (json, ended) {
        (true, _) => output::print_json(&serde_json::json!({ "sessions": ended })),
        (false, 0) => Err(CliError::Failure(format!("{user} is not online"))),
        (false, _) => {
            output::print(format_args!("disconnected {} of {user}", human::count(ended, "session")))
        }
    }
}

/// Disconnects the sessions of the LAC that matches `name`, at the given rate.
pub(super) fn lac(node: &NodeArgs, name: &str, rate: DisconnectRate, json: bool) -> Result<(), CliError> {
    let (mut client, runtime) = (socket_selection::connect(node)?, runtime()?);
    let selection = runtime.block_on(LacTunnelsAndSessions::of_lac(&mut client, name)).map_err(failure)?;
    let print = |text: String| if json { Ok(()) } else { output::print(text) };
    let total = selection.sessions.len() as u64;
    print(format!(
        "{}: {} in {}; disconnecting them at {rate} takes {}. Press Ctrl-C to stop.",
        selection.what,
        human::count(total, "session"),
        human::count(selection.tunnels.len() as u64, "tunnel"),
        human::duration(rate.turn(selection.sessions.len()).as_secs())
    ))?;
    let interrupt = runtime.block_on(async { signal(SignalKind::interrupt()) });
    let mut interrupt = interrupt.map_err(signal_handler_error)?;
    let (output_closed, mut has_warned) = (tokio::sync::Notify::new(), false);
    let stop = async {
        tokio::select! {
            _ = interrupt.recv() => {}
            () = output_closed.notified() => {}
        }
    };
    let show = |progress: Progress| {
        if print(format!("  {} of {total}", total - progress.left)).is_err() {
            output_closed.notify_one();
        }
        if progress.returned > 0 && !std::mem::replace(&mut has_warned, true) {
            output::print_stderr(format_args!("holdfast: {}", reconnect_warning(progress.returned)));
        }
    };
    let outcome = runtime.block_on(selection.disconnect(&mut client, rate, stop, show));
    let outcome = outcome.map_err(failure)?;
    if json {
        output::print_json(&outcome)?;
    }
    report(&outcome, &print)
}

fn report(outcome: &Progress, print: &impl Fn(String) -> Result<(), CliError>) -> Result<(), CliError> {
    let Progress { sessions, tunnels, left, returned } = outcome;
    let ended = human::count(*sessions, "session");
    if *left > 0 {
        let left = human::count(*left, "session");
        return Err(CliError::Failure(format!(
            "interrupted: {ended} disconnected, {left} left; the tunnels stay open"
        )));
    }
    print(format!("{ended} disconnected, {} closed", human::count(*tunnels, "tunnel")))?;
    if *returned > 0 {
        output::print_stderr(format_args!("holdfast: {}", reconnect_warning(*returned)));
    }
    Ok(())
}

/// Returns the warning that disconnected subscribers have reconnected to this LNS.
fn reconnect_warning(returned: u64) -> String {
    let lines = human::count(returned, "subscriber");
    format!(
        "{lines} reconnected because the LAC still sends calls to this LNS; to move subscribers to another \
         LNS, ask the carrier to prefer that LNS, or set allowed = false in a [[lac]] section for this \
         LAC and reload"
    )
}

fn runtime() -> Result<Runtime, CliError> {
    Builder::new_current_thread().enable_all().build().map_err(signal_handler_error)
}

fn signal_handler_error(error: std::io::Error) -> CliError {
    CliError::Failure(format!("cannot set up the Ctrl-C handler: {error}"))
}

fn failure(error: ApiError) -> CliError {
    match error.code {
        ErrorCode::NotFound => CliError::Usage(error.message),
        _ => ClientError::Refused(error).into(),
    }
}

/// `holdfast disconnect`
pub(super) fn disconnect(node: &NodeArgs, id: TunnelOrSessionId, json: bool) -> Result<(), CliError> {
    let Reply::Disconnected { sessions } = request_reply(node, Request::Disconnect { id })? else {
        return Err(unexpected_reply());
    };
    match (json, id) {
        (true, _) => output::print_json(&serde_json::json!({ "sessions": sessions })),
        (false, TunnelOrSessionId::Session(..)) => output::print(format_args!("disconnecting session {id}")),
        (false, TunnelOrSessionId::Tunnel(_)) => output::print(format_args!(
            "closing tunnel {id} and disconnecting {}",
            human::count(sessions, "session")
        )),
    }
}
