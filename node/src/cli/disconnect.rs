//! `holdfast disconnect`: ends a session, a tunnel, all sessions of a user or a LAC, or selected sessions.

use clap::Args;
use holdfast_api::frontend::human;
use holdfast_api::frontend::paced_bulk_disconnect::{self, BulkDisconnect, DisconnectRate, Progress, Scope};
use holdfast_api::{ApiError, ClientError, ErrorCode, Reply, Request, SessionSelection, TunnelOrSessionId};
use holdfast_telemetry::names;
use tokio::runtime::{Builder, Runtime};
use tokio::signal::unix::{SignalKind, signal};

use super::output::list::ListFormat;
use super::request::{request_reply, unexpected_reply};
use super::{CliError, NodeArgs, name_argument, output, socket_selection};

#[derive(Debug, Args)]
#[command(group = clap::ArgGroup::new("single").args(["id", "user"]).conflicts_with_all(["lac", "selection", "rate", "dry_run"]))]
pub(super) struct DisconnectArgs {
    /// Session (TUNNEL/SESSION) or tunnel (TUNNEL), as listed by `holdfast sessions` and `holdfast
    /// tunnels`
    id: Option<TunnelOrSessionId>,
    /// Disconnect all sessions of this LAC one by one, then close its tunnels
    ///
    /// NAME is the LAC's host name, its address, or the name of a [[lac]] section.
    #[arg(long, value_name = "NAME", value_parser = name_argument(), conflicts_with = "selection")]
    lac: Option<String>,
    /// Disconnect all sessions of this user
    #[arg(long, value_name = "NAME", value_parser = name_argument())]
    user: Option<String>,
    #[command(flatten)]
    selection: SessionSelection,
    /// With --lac or a selection, disconnect sessions at this rate, such as 600/min or 5000/h; at most 50/s
    #[arg(long, value_name = "RATE", default_value = "20/s")]
    rate: DisconnectRate,
    /// With --lac or a selection, only list the sessions
    #[arg(long)]
    dry_run: bool,
    #[command(flatten)]
    node: NodeArgs,
    /// Print JSON
    #[arg(long)]
    json: bool,
}

pub(super) fn run(args: DisconnectArgs) -> Result<(), CliError> {
    let DisconnectArgs { id, lac, user, selection, rate, dry_run, node, json } = args;
    let scope = match (id, user, lac) {
        (Some(id), ..) => return one(&node, id, json),
        (_, Some(user), _) => return of_user(&node, user, json),
        (.., Some(lac)) => Scope::Lac(lac),
        _ if selection.is_empty() => {
            return Err(CliError::Usage(
                "name a session or a tunnel, or give --user, --lac or a selector such as --pool".to_owned(),
            ));
        }
        _ => Scope::Selection(selection.into()),
    };
    if dry_run { preview(&node, scope, rate, json) } else { paced(&node, scope, rate, json) }
}

/// Ends all sessions of a user.
fn of_user(node: &NodeArgs, user: String, json: bool) -> Result<(), CliError> {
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

fn preview(node: &NodeArgs, scope: Scope, rate: DisconnectRate, json: bool) -> Result<(), CliError> {
    let (mut list, mut printed) =
        (super::sessions::printer(ListFormat { json, csv: false }).without_count(), Ok(()));
    let show = |info| printed = std::mem::replace(&mut printed, Ok(())).and_then(|()| list.row(&info));
    let selection = runtime()?
        .block_on(BulkDisconnect::of(&mut socket_selection::connect(node)?, scope, show))
        .map_err(failure)?;
    printed.and_then(|()| list.finish())?;
    if json {
        Ok(())
    } else {
        output::print(format_args!("{} Nothing was disconnected.", plan(&selection, rate)))
    }
}

fn plan(selection: &BulkDisconnect, rate: DisconnectRate) -> String {
    let tunnels = match selection.scope {
        Scope::Lac(_) => format!(" in {}", human::count(selection.tunnels.len() as u64, "tunnel")),
        Scope::Selection(_) => String::new(),
    };
    format!(
        "{}: {}{tunnels}; disconnecting them at {rate} takes {}.",
        selection.what,
        human::count(selection.sessions.len() as u64, "session"),
        human::duration(rate.turn(selection.sessions.len()).as_secs())
    )
}

/// Disconnects the sessions at the given rate.
fn paced(node: &NodeArgs, scope: Scope, rate: DisconnectRate, json: bool) -> Result<(), CliError> {
    let (mut client, runtime) = (socket_selection::connect(node)?, runtime()?);
    let selection = runtime.block_on(BulkDisconnect::of(&mut client, scope, drop)).map_err(failure)?;
    let print = |text: String| if json { Ok(()) } else { output::print(text) };
    let (total, scope) = (selection.sessions.len() as u64, &selection.scope);
    print(format!("{} Press Ctrl-C to stop.", plan(&selection, rate)))?;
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
            output::print_stderr(format_args!("holdfast: {}", reconnect_warning(scope, progress.returned)));
        }
    };
    let outcome = runtime.block_on(selection.disconnect(&mut client, rate, stop, show));
    let outcome = outcome.map_err(failure)?;
    if json {
        output::print_json(&outcome)?;
    }
    report(scope, &outcome, &print)
}

fn report(
    scope: &Scope,
    outcome: &Progress,
    print: &impl Fn(String) -> Result<(), CliError>,
) -> Result<(), CliError> {
    let Progress { sessions, tunnels, left, returned } = outcome;
    let ended = human::count(*sessions, "session");
    if *left > 0 {
        let left = human::count(*left, "session");
        return Err(CliError::Failure(format!(
            "interrupted: {ended} disconnected, {left} left; the tunnels stay open"
        )));
    }
    print(match scope {
        Scope::Lac(_) => format!("{ended} disconnected, {} closed", human::count(*tunnels, "tunnel")),
        Scope::Selection(_) => format!("{ended} disconnected"),
    })?;
    if *returned > 0 {
        output::print_stderr(format_args!("holdfast: {}", reconnect_warning(scope, *returned)));
    }
    Ok(())
}

/// Returns the warning that disconnected subscribers have reconnected to this LNS.
fn reconnect_warning(scope: &Scope, returned: u64) -> String {
    let lines = human::count(returned, "subscriber");
    if matches!(scope, Scope::Selection(_)) {
        return format!("{lines} logged in meanwhile, and met the selection; they stay online");
    }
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

fn one(node: &NodeArgs, id: TunnelOrSessionId, json: bool) -> Result<(), CliError> {
    let Reply::Disconnected { sessions } =
        request_reply(node, Request::Disconnect { id, acct_session_id: None })?
    else {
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
