//! The simple subcommands that send a request to a running node: `tunnels`, `sites`, `disconnect`, `reload` and
//! `shutdown`.

use std::time::Duration;

use holdfast_management::api::{ReloadReport, Reply, Request, SiteInfo, TunnelInfo, TunnelOrSessionId};
use holdfast_service::human;
use serde::Serialize;
use serde::de::DeserializeOwned;

use super::output::list::{ListFormat, ListPrinter};
use super::output::text_table::Align::{Left, Right};
use super::output::text_table::TextTable;
use super::output::{self, BufferedStdout};
use super::{CliError, NodeArgs, connect};

/// How long `shutdown` waits for the process to exit. Disconnecting 100,000 sessions cleanly takes a while.
const SHUTDOWN_TIMEOUT: Duration = Duration::from_secs(120);

/// `holdfast tunnels`
pub fn tunnels(node: &NodeArgs, format: ListFormat) -> Result<(), CliError> {
    let table = TextTable::new([
        ("TUNNEL", Right),
        ("PEER", Left),
        ("HOST NAME", Left),
        ("PROFILE", Left),
        ("STATE", Left),
        ("SESSIONS", Right),
        ("SHARD", Right),
        ("NS", Right),
        ("NR", Right),
        ("UNACKED", Right),
        ("WINDOW", Right),
        ("AGE", Right),
        ("L2TP", Left),
        ("IPSEC", Left),
    ]);
    let pick = |reply| match reply {
        Reply::Tunnel(info) => Some(*info),
        _ => None,
    };
    list(
        node,
        Request::Tunnels,
        ListPrinter::new(format, "tunnel", table, tunnel_row),
        pick,
    )
}

fn tunnel_row(info: &TunnelInfo) -> [String; 14] {
    [
        info.tunnel_id.to_string(),
        info.peer.clone(),
        info.host_name.clone(),
        info.profile.clone(),
        info.state.clone(),
        info.sessions.to_string(),
        info.shard.to_string(),
        info.ns.to_string(),
        info.nr.to_string(),
        info.unacknowledged.to_string(),
        info.peer_window.to_string(),
        human::duration(info.age_seconds),
        match (info.version, info.transport.as_str()) {
            (3, transport) => format!("v3/{transport}"),
            _ => "v2".to_owned(),
        },
        info.ipsec
            .as_ref()
            .map_or_else(String::new, |ipsec| ipsec.text.clone()),
    ]
}

/// `holdfast sites`
pub fn sites(node: &NodeArgs, format: ListFormat) -> Result<(), CliError> {
    let table = TextTable::new([
        ("SITE", Left),
        ("STATE", Left),
        ("UPTIME", Right),
        ("ENDPOINT", Left),
        ("ADDRESS", Left),
        ("PREFIX", Left),
        ("SESSION", Left),
        ("LAST FAILURE", Left),
    ]);
    let pick = |reply| match reply {
        Reply::Site(info) => Some(*info),
        _ => None,
    };
    list(
        node,
        Request::Sites,
        ListPrinter::new(format, "site", table, site_row),
        pick,
    )
}

fn site_row(info: &SiteInfo) -> [String; 8] {
    let is_up = info.state == "up";
    let session = format!("{}/{}", info.tunnel_id, info.session_id);
    [
        info.name.clone(),
        info.state.clone(),
        if is_up {
            human::duration(info.age_seconds)
        } else {
            String::new()
        },
        info.endpoint.clone(),
        info.address.clone(),
        info.prefix.clone(),
        if info.session_id > 0 {
            session
        } else {
            String::new()
        },
        info.last_end.clone(),
    ]
}

/// Sends a request, and prints each reply as a row when it arrives.
pub fn list<T: Serialize + DeserializeOwned, const N: usize>(
    node: &NodeArgs,
    request: Request,
    mut list: ListPrinter<T, N>,
    pick: impl Fn(Reply) -> Option<T>,
) -> Result<(), CliError> {
    connect::connect(node)?.request(request, |reply| {
        list.row(&pick(reply).ok_or_else(unexpected_reply)?)
    })?;
    list.finish()
}

/// `holdfast disconnect`
pub fn disconnect(node: &NodeArgs, id: TunnelOrSessionId, json: bool) -> Result<(), CliError> {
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

/// `holdfast reload`
pub fn reload(node: &NodeArgs, json: bool) -> Result<(), CliError> {
    let Reply::Reloaded(report) = request_reply(node, Request::Reload)? else {
        return Err(unexpected_reply());
    };
    if json {
        return output::print_json(&report);
    }
    let ReloadReport {
        applied,
        needs_restart,
        warnings,
    } = report;
    let mut output = BufferedStdout::new();
    if applied.is_empty() && needs_restart.is_empty() {
        output.line("nothing has changed")?;
    }
    for (title, texts) in [
        ("applied:", applied),
        ("needs a restart:", needs_restart),
        ("warnings:", warnings),
    ] {
        if !texts.is_empty() {
            output.line(title)?;
        }
        for text in texts {
            output.line(format_args!("  {text}"))?;
        }
    }
    output.finish()
}

/// `holdfast shutdown`
pub fn shutdown(node: &NodeArgs, disconnect: bool, json: bool) -> Result<(), CliError> {
    let mut client = connect::connect(node)?;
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
        return Err(CliError::Failure(format!(
            "the daemon has not exited after {waited} s; check its log"
        )));
    }
    if json {
        return output::print_json(&serde_json::json!({ "sessions": sessions, "disconnected": disconnect }));
    }
    let action = if disconnect {
        "disconnected"
    } else {
        "kept for the next start"
    };
    output::print(format_args!(
        "stopped; {} {action}",
        human::count(sessions, "session")
    ))
}

/// Sends a request to the node, and returns its single reply.
pub fn request_reply(node: &NodeArgs, request: Request) -> Result<Reply, CliError> {
    let mut answer = None;
    connect::connect(node)?.request::<CliError>(request, |reply| {
        answer = Some(reply);
        Ok(())
    })?;
    answer.ok_or_else(unexpected_reply)
}

/// Returns the error for a reply of the wrong type. The most likely cause is a daemon of another release.
pub fn unexpected_reply() -> CliError {
    CliError::Failure(
        "unexpected reply from the node; check that this binary and the running daemon are the same version"
            .to_owned(),
    )
}
