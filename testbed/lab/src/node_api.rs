//! Queries a node, and injects faults, through its control socket.

use std::collections::BTreeMap;
use std::path::Path;

use holdfast_api::{
    Client, ClientError, InjectedFault, Reply, Request, SessionInfo, StatusReport, TunnelInfo,
    TunnelOrSessionId,
};
use holdfast_protocol::{SessionId, TunnelId};

/// Sends `request` and returns all replies.
pub fn send_request(socket: &Path, request: Request) -> Result<Vec<Reply>, ClientError> {
    let mut replies = Vec::new();
    Client::connect(socket)?.request::<ClientError>(request, |reply| {
        replies.push(reply);
        Ok(())
    })?;
    holdfast_host::wait::show_reply(|| format!("{}: {replies:?}", socket.display()));
    Ok(replies)
}

/// Returns the node's status, including counters.
pub fn status(socket: &Path) -> Result<StatusReport, ClientError> {
    let replies = send_request(socket, Request::Status { counters: true })?;
    let report = replies.into_iter().find_map(|reply| match reply {
        Reply::Status(report) => Some(*report),
        _ => None,
    });
    Ok(report.unwrap_or_default())
}

pub fn tunnels(socket: &Path) -> Result<Vec<TunnelInfo>, ClientError> {
    let replies = send_request(socket, Request::Tunnels)?;
    let tunnels = replies.into_iter().filter_map(|reply| match reply {
        Reply::Tunnel(tunnel) => Some(*tunnel),
        _ => None,
    });
    Ok(tunnels.collect())
}

pub fn sessions(socket: &Path) -> Result<Vec<SessionInfo>, ClientError> {
    let replies = send_request(socket, Request::Sessions { user: None })?;
    let sessions = replies.into_iter().filter_map(|reply| match reply {
        Reply::Session(session) => Some(*session),
        _ => None,
    });
    Ok(sessions.collect())
}

/// Injects a fault into the node.
pub fn inject(socket: &Path, fault: InjectedFault) -> Result<(), ClientError> {
    send_request(socket, Request::Inject { fault }).map(drop)
}

/// Returns a fault that makes a tunnel's actor panic.
pub fn tunnel_panic(tunnel: u16) -> InjectedFault {
    InjectedFault::ActorPanic(TunnelOrSessionId::Tunnel(tunnel_id(tunnel)))
}

/// Returns a fault that makes a session's actor panic.
pub fn session_panic(session: &SessionInfo) -> InjectedFault {
    let id = SessionId::new(session.session_id).expect("a session's id is not zero");
    InjectedFault::ActorPanic(TunnelOrSessionId::Session(tunnel_id(session.tunnel_id), id))
}

fn tunnel_id(tunnel: u16) -> TunnelId {
    TunnelId::new(tunnel).expect("a tunnel's id is not zero")
}

/// Returns the non-zero error counters and limit hits, by name.
pub fn error_counters(status: &StatusReport) -> BTreeMap<String, u64> {
    const KINDS: [&str; 7] =
        ["dropped", "refused", "repeated", "retransmitted", "duplicate", "timeout", "unknown"];
    let mut errors = BTreeMap::new();
    let counters = status.counters.iter();
    for row in counters.filter(|row| KINDS.iter().any(|kind| row.name.contains(kind))) {
        let reason = row.labels.get("reason");
        let name = reason.map_or_else(|| row.name.clone(), |reason| format!("{} {reason}", row.name));
        *errors.entry(name).or_default() += row.value;
    }
    for limit in &status.limits {
        *errors.entry(format!("limit {}", limit.name)).or_default() += limit.hits;
    }
    errors.retain(|_, count| *count > 0);
    errors
}

/// The counter, summed over its labels.
pub fn counter(status: &StatusReport, name: &str) -> u64 {
    let rows = status.counters.iter().filter(|row| row.name == name);
    rows.map(|row| row.value).sum()
}

/// Packets dropped for this reason, by all shards.
pub fn drops(status: &StatusReport, reason: &str) -> u64 {
    let rows = status.counters.iter().filter(|row| {
        row.name == "shard_drops_total" && row.labels.get("reason").is_some_and(|label| label == reason)
    });
    rows.map(|row| row.value).sum()
}
