//! Builds the pages of the tunnel and session lists.

use holdfast_api::{TunnelInfo, TunnelOrSessionId};
use holdfast_cluster::records::{SessionRow, TunnelRow, TunnelState};
use holdfast_cluster::{Initiator, NodeId, Table};
use holdfast_control::actors::context::NodeHandles;
use holdfast_lns::rows::session_kind::SessionKind;
use holdfast_protocol::TunnelId;
use holdfast_telemetry::names;

use crate::queries::search::FoundSession;

pub(super) fn rows_after(table: &Table, after: Option<TunnelOrSessionId>, limit: usize) -> Vec<FoundSession> {
    let first = match after {
        None => None,
        Some(TunnelOrSessionId::Tunnel(tunnel) | TunnelOrSessionId::Session(tunnel, _)) => Some(tunnel),
    };
    table
        .tunnels()
        .filter(|(id, _)| first.is_none_or(|first| *id >= first))
        .flat_map(|(id, entry)| entry.sessions().map(move |(session, row)| (id, session, row)))
        .filter(|(_, _, row)| SessionKind::of(row).is_listed())
        .filter(|(id, session, _)| {
            after.is_none_or(|after| TunnelOrSessionId::Session(*id, *session) > after)
        })
        .take(limit)
        .map(|(id, session, row)| ((id, session), row.clone()))
        .collect()
}

/// Returns the sessions of one user, or of all users. Searches the in-memory session index, so that the
/// table's thread does not have to scan every session.
pub(crate) fn list_sessions(shared: &NodeHandles, user: Option<&[u8]>) -> Vec<FoundSession> {
    let users = shared.engine.subscribers.users.load_full();
    let matches = |_, row: &SessionRow| {
        let is_of = |user| row.user().is_some_and(|name| users.same_user().matches(name, user));
        user.is_none_or(is_of) && SessionKind::of(row).is_listed()
    };
    shared.directory.select_among(usize::MAX, |_, _| true, matches)
}

/// Returns the first `limit` sessions whose IDs follow `after`, sorted by ID.
pub(crate) fn page_of(
    mut all: Vec<FoundSession>,
    after: Option<TunnelOrSessionId>,
    limit: usize,
) -> Vec<FoundSession> {
    all.retain(|((tunnel, session), _)| Some(TunnelOrSessionId::Session(*tunnel, *session)) > after);
    all.sort_unstable_by_key(|(ids, _)| *ids);
    all.truncate(limit);
    all
}

pub(crate) const fn tunnel_state(state: TunnelState) -> &'static str {
    match state {
        TunnelState::HalfOpen => "half_open",
        TunnelState::Established => "established",
        TunnelState::Closing => "closing",
        TunnelState::Closed => "closed",
    }
}

pub(super) fn tunnel_info(
    id: TunnelId,
    row: &TunnelRow,
    sessions: usize,
    shards: usize,
    now_ms: u64,
) -> TunnelInfo {
    let shown = |address: Option<&holdfast_cluster::records::SocketAddress>| {
        address.and_then(|address| address.to_std()).map_or_else(String::new, |address| address.to_string())
    };
    TunnelInfo {
        tunnel_id: id.get(),
        peer_tunnel_id: row.peer_tunnel_id,
        version: if row.is_v3() { 3 } else { 2 },
        transport: if row.peer.as_ref().is_some_and(|peer| peer.port == 0) { "ip" } else { "udp" }.into(),
        digest: holdfast_lns::rows::v3::control(row)
            .and_then(|control| Some(format!("{:?}", control.digest?).to_lowercase())),
        peer: shown(holdfast_lns::rows::peer(row).map(Into::into).as_ref()),
        local: shown(row.local.as_ref()),
        profile: row.profile.clone(),
        dialled: row.initiator() == Initiator::Local,
        host_name: names::text(&row.host_name),
        vendor_name: names::text(&row.vendor_name),
        state: tunnel_state(row.state()).into(),
        // These are not in the row, so the caller fills them in.
        owner: NodeId::NONE,
        ipsec: None,
        sessions: sessions as u32,
        shard: id.shard(shards) as u32,
        ns: row.ns as u16,
        nr: row.nr as u16,
        peer_window: row.peer_window as u16,
        unacknowledged: row.unacknowledged.len() as u32,
        age_seconds: now_ms.saturating_sub(row.created_ms) / 1000,
    }
}
