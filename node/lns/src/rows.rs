//! Converts between session table rows and the types of the `protocol` and `ppp` crates.

pub mod ethernet;
pub mod expiry;
pub mod grant_row;
pub mod ipsec;
pub mod ipv6;
pub mod mppe;
pub mod multi_line;
pub mod quota;
pub mod service_sources;
pub mod session_kind;
pub mod terminating;
pub mod v3;
pub mod vrf;

use std::hint::black_box;
use std::net::{IpAddr, Ipv4Addr};
use std::sync::Arc;
use std::time::Duration;

use holdfast_cluster::Initiator;
use holdfast_cluster::records::{
    CloseReason as CloseReasonRow, NcpRow, Opened, PppRow, QueuedMessage, SessionRow, SessionState,
    TunnelRow, TunnelState,
};
use holdfast_ppp::{AuthMethod, Cause, Ncp, NcpConfig, OpenLink, OpenNcp};
use holdfast_protocol::avp::{DisconnectCause, ResultCode};
use holdfast_protocol::message::{Cdn, Iccn, Icrq};
use holdfast_protocol::{
    CallSnapshot, CallState, CloseReason, Connection, Peer, SessionId, Snapshot, State, TunnelId,
};

use super::session::SEQUENCE_BLOCK;
use super::{Now, access_line, terminate_cause};
use session_kind::L2tpCall;

/// Builds the snapshot from which a tunnel's connection is restored.
///
/// # Panics
/// If the row has no tunnel ID. Rows from the table always have one.
pub fn snapshot(
    row: &TunnelRow,
    sessions: &[Arc<SessionRow>],
    now: Now,
    connect_timeout: Duration,
) -> Snapshot {
    let left =
        |deadline_ms: u64| now.monotonic + Duration::from_millis(deadline_ms.saturating_sub(now.table_ms));
    Snapshot {
        local: row.id().expect("a row in the table has a tunnel id"),
        peer: Peer {
            tunnel: u16::try_from(row.peer_tunnel_id).ok().and_then(TunnelId::new),
            host_name: row.host_name.clone(),
            vendor_name: (!row.vendor_name.is_empty()).then(|| row.vendor_name.clone()),
            firmware: u16::try_from(row.firmware).ok(),
            framing: row.framing,
            bearer: Some(row.bearer),
            receive_window: saturate_u16(row.peer_window),
        },
        state: connection_state(row),
        deadline: (row.deadline_ms > 0).then(|| left(row.deadline_ms)),
        challenge: row.challenge.as_slice().try_into().ok(),
        ns: row.ns as u16,
        nr: row.nr as u16,
        unacknowledged: row
            .unacknowledged
            .iter()
            .map(|message| (message.ns as u16, message.octets.clone()))
            .collect(),
        calls: sessions.iter().filter_map(|row| call_snapshot(row, now, connect_timeout)).collect(),
    }
}

/// Prefetches rows into the CPU cache. The cache misses overlap here, but would be sequential while each row
/// is processed.
pub fn prefetch<'a>(rows: impl Iterator<Item = &'a Arc<SessionRow>> + Clone) {
    for row in rows.clone() {
        let grant = &row.grant;
        black_box((
            (Arc::strong_count(row), row.session_id, row.line.len(), row.ppp.as_ref().map(|ppp| ppp.opened)),
            (grant.dns6.len(), grant.service.mtu, grant.identity.termination_action, grant.idle_timeout_s),
        ));
    }
    for row in rows {
        let user = row.user().map(|user| user[0]);
        black_box((
            row.is_open(),
            user,
            row.acct_session_id.bytes().next(),
            row.calling_number.first().copied(),
            row.grant.addresses.first().and_then(|prefix| prefix.address.first().copied()),
        ));
    }
}

fn call_snapshot(row: &SessionRow, now: Now, connect_timeout: Duration) -> Option<CallSnapshot> {
    let waits = row.state() == SessionState::WaitConnect;
    let L2tpCall { initiator, role } = L2tpCall::of(row);
    let age = Duration::from_millis(now.table_ms.saturating_sub(row.created_ms));
    Some(CallSnapshot {
        local: row.id()?,
        peer: u16::try_from(row.peer_session_id).ok().and_then(SessionId::new),
        role,
        state: match (waits, initiator) {
            (true, Initiator::Peer) => CallState::WaitConnect,
            (true, Initiator::Local) => CallState::WaitReply,
            (false, _) => CallState::Established,
        },
        deadline: waits.then(|| now.monotonic + connect_timeout.saturating_sub(age)),
        dial: None,
    })
}

/// A tunnel's first row, from a connection that has just queued its SCCRP.
pub(crate) fn first_tunnel_row(connection: &Connection, now: Now) -> TunnelRow {
    let snapshot = connection.snapshot();
    let left = snapshot.deadline.map_or(0, |deadline| {
        u64::try_from(deadline.saturating_sub(now.monotonic).as_millis()).unwrap_or(u64::MAX)
    });
    TunnelRow {
        tunnel_id: u32::from(snapshot.local.get()),
        state: TunnelState::HalfOpen.into(),
        created_ms: now.table_ms,
        deadline_ms: now.table_ms + left,
        peer_tunnel_id: peer_tunnel_id(connection).unwrap_or(0),
        host_name: snapshot.peer.host_name,
        vendor_name: snapshot.peer.vendor_name.unwrap_or_default(),
        firmware: snapshot.peer.firmware.map_or(0, u32::from),
        framing: snapshot.peer.framing,
        bearer: snapshot.peer.bearer.unwrap_or_default(),
        challenge: snapshot.challenge.map(|challenge| challenge.to_vec()).unwrap_or_default(),
        ns: u32::from(snapshot.ns),
        nr: u32::from(snapshot.nr),
        unacknowledged: snapshot
            .unacknowledged
            .into_iter()
            .map(|(ns, octets)| QueuedMessage { ns: u32::from(ns), octets })
            .collect(),
        protocol_version: 0x0100,
        peer_window: snapshot.peer.receive_window.into(),
        v3: connection.control().map(|control| Box::new(v3::control_row(control))),
        ..TunnelRow::default()
    }
}

/// The ID that the peer has assigned, in either version.
pub(crate) fn peer_tunnel_id(connection: &Connection) -> Option<u32> {
    let id = connection.peer().tunnel?;
    Some(connection.control().map_or(id.get().into(), |control| control.peer_id))
}

/// Converts a connection's state to the state stored in its row.
pub fn tunnel_state(state: State) -> TunnelState {
    match state {
        State::WaitCtlReply | State::WaitCtlConn => TunnelState::HalfOpen,
        State::Established => TunnelState::Established,
        State::Closing => TunnelState::Closing,
        State::Closed | State::Idle => TunnelState::Closed,
    }
}

fn connection_state(row: &TunnelRow) -> State {
    match row.state() {
        TunnelState::HalfOpen => match row.initiator() {
            Initiator::Local => State::WaitCtlReply,
            Initiator::Peer => State::WaitCtlConn,
        },
        TunnelState::Established => State::Established,
        TunnelState::Closing => State::Closing,
        TunnelState::Closed => State::Closed,
    }
}

/// Converts a tunnel's close reason to its stored form.
pub fn close_reason(reason: &CloseReason) -> CloseReasonRow {
    let (result, by_peer) = match reason {
        CloseReason::Peer(result) => (result.as_ref(), true),
        CloseReason::Local(result) => (Some(result), false),
        CloseReason::NoAnswer | CloseReason::TieLost => (None, false),
    };
    let default_text = match reason {
        CloseReason::TieLost => crate::reason::REDUNDANT_LINK_TEXT.into(),
        _ => Vec::new(),
    };
    CloseReasonRow {
        result_code: result.map_or(0, |result| u32::from(result.result)),
        error_code: result.and_then(|result| result.error).map_or(0, u32::from),
        message: result.map_or(default_text, |result| result.text.clone()),
        by_peer,
    }
}

/// Builds a session's first row from its ICRQ.
pub(crate) fn session_from_icrq(
    tunnel: TunnelId,
    session: SessionId,
    icrq: &Icrq,
    acct_session_id: String,
    now_ms: u64,
) -> SessionRow {
    SessionRow {
        session_id: u32::from(session.get()),
        peer_session_id: u32::from(icrq.assigned_session_id.get()),
        state: SessionState::WaitConnect.into(),
        created_ms: now_ms,
        call_serial: icrq.call_serial,
        calling_number: icrq.calling_number.clone().unwrap_or_default(),
        called_number: icrq.called_number.clone().unwrap_or_default(),
        sub_address: icrq.sub_address.clone().unwrap_or_default(),
        bearer_type: icrq.bearer_type.unwrap_or_default(),
        physical_channel: icrq.physical_channel,
        acct_session_id,
        nas_port: u32::from(tunnel.get()) << 16 | u32::from(session.get()),
        line: access_line::from_icrq(icrq),
        ..SessionRow::default()
    }
}

/// Adds the ICCN's values to the row. The LAC never resends an acknowledged ICCN, so everything is stored
/// except the proxy AVPs, which contain passwords.
pub(crate) fn add_iccn(row: &mut SessionRow, iccn: &Iccn) {
    row.state = SessionState::Connected.into();
    row.tx_speed = u64::from(iccn.tx_speed);
    row.rx_speed = u64::from(iccn.rx_speed.unwrap_or(iccn.tx_speed));
    row.framing_type = iccn.framing_type;
    row.private_group = iccn.private_group.clone().unwrap_or_default();
    row.sequencing_required = iccn.sequencing_required;
    if iccn.sequencing_required {
        row.sequence_reserved = SEQUENCE_BLOCK;
    }
}

/// Builds the PPP part of the row when a link opens.
pub fn ppp_row(link: &OpenLink, opened: Opened) -> PppRow {
    let ncp = |ncp| {
        let open = link.ncps.iter().find(|open| open.config.ncp() == ncp).map(ncp_row);
        open.or_else(|| link.granted.iter().find(|config| config.ncp() == ncp).map(granted_row)).map(Box::new)
    };
    PppRow {
        local_magic: link.local_magic,
        peer_magic: link.peer_magic,
        local_mru: u32::from(link.local_mru),
        peer_mru: u32::from(link.peer_mru),
        peer_pfc: link.peer_pfc,
        peer_acfc: link.peer_acfc,
        auth_method: link.auth.map_or(0, auth_number),
        user: link.user.clone(),
        ipcp: ncp(Ncp::Ipcp),
        ipv6cp: ncp(Ncp::Ipv6cp),
        opened: Some(opened),
        ..PppRow::default()
    }
}

/// The PPP part of a switched session or an Ethernet pseudowire that comes up now.
pub(crate) fn passing_frames(user: Vec<u8>, now: Now) -> PppRow {
    let opened = Some(Opened { table_ms: now.table_ms, elapsed_ms: now.elapsed_ms });
    PppRow { user, passes_frames: true, opened, ..PppRow::default() }
}

/// Returns the downstream MTU in bytes: the lowest of the peer's MRU, the session's own MTU and the
/// configured MTU, allowing for MPPE.
pub fn link_mtu(row: &SessionRow, configured: u16) -> u16 {
    let Some(ppp) = &row.ppp else { return configured };
    let lower = |mtu: u16, limit: u32| {
        if limit > 0 { mtu.min(saturate_u16(limit)) } else { mtu }
    };
    let link = lower(configured, ppp.peer_mru).saturating_sub(mppe::overhead(ppp));
    lower(link, row.grant.service.mtu)
}

/// Reads the state from which an open PPP link is restored.
pub fn open_link(ppp: &PppRow) -> OpenLink {
    let ncps = [Ncp::Ipcp, Ncp::Ipv6cp]
        .into_iter()
        .filter_map(|ncp| ncp_of(ppp, ncp).and_then(|row| Some((ncp_config(ncp, row)?, row))));
    let open = |(config, row): (NcpConfig, &NcpRow)| OpenNcp {
        config,
        request_id: row.request_id as u8,
        request_hash: row.request_hash,
    };
    OpenLink {
        local_magic: ppp.local_magic,
        peer_magic: ppp.peer_magic,
        local_mru: saturate_u16(ppp.local_mru),
        peer_mru: saturate_u16(ppp.peer_mru),
        peer_pfc: ppp.peer_pfc,
        peer_acfc: ppp.peer_acfc,
        auth: auth_method(ppp.auth_method),
        user: ppp.user.clone(),
        ncps: ncps.clone().filter(|(_, row)| row.open).map(open).collect(),
        granted: ncps.filter(|(_, row)| !row.open).map(|(config, _)| config).collect(),
    }
}

fn ncp_row(ncp: &OpenNcp) -> NcpRow {
    NcpRow {
        open: true,
        request_id: u32::from(ncp.request_id),
        request_hash: ncp.request_hash,
        ..granted_row(&ncp.config)
    }
}

fn granted_row(config: &NcpConfig) -> NcpRow {
    match config {
        NcpConfig::Ipcp(config) => NcpRow {
            local: config.local.octets().to_vec(),
            peer: config.peer.octets().to_vec(),
            dns: config
                .dns
                .iter()
                .map(|dns| dns.map_or_else(Vec::new, |dns| dns.octets().to_vec()))
                .collect(),
            ..NcpRow::default()
        },
        NcpConfig::Ipv6cp(config) => NcpRow {
            local: config.local.to_vec(),
            peer: config.peer.to_vec(),
            fixed: config.fixed,
            ..NcpRow::default()
        },
    }
}

fn ncp_of(ppp: &PppRow, ncp: Ncp) -> Option<&NcpRow> {
    match ncp {
        Ncp::Ipcp => ppp.ipcp.as_deref(),
        Ncp::Ipv6cp => ppp.ipv6cp.as_deref(),
    }
}

fn ncp_config(ncp: Ncp, row: &NcpRow) -> Option<NcpConfig> {
    match ncp {
        Ncp::Ipcp => {
            let dns = |index: usize| row.dns.get(index).and_then(|octets| ipv4(octets));
            Some(NcpConfig::Ipcp(holdfast_ppp::IpcpConfig {
                local: ipv4(&row.local)?,
                peer: ipv4(&row.peer)?,
                dns: [dns(0), dns(1)],
            }))
        }
        Ncp::Ipv6cp => Some(NcpConfig::Ipv6cp(holdfast_ppp::Ipv6cpConfig {
            local: row.local.as_slice().try_into().ok()?,
            peer: row.peer.as_slice().try_into().ok()?,
            fixed: row.fixed,
        })),
    }
}

/// Returns the IPv4 and IPv6 DNS servers that were assigned to the subscriber.
pub fn dns_servers(row: &SessionRow) -> Vec<IpAddr> {
    let v4 = row.ppp.iter().flat_map(|ppp| &ppp.ipcp).flat_map(|ncp| &ncp.dns);
    let v4 = v4.filter_map(|octets| Some(ipv4(octets)?.into()));
    let v6 =
        row.grant.dns6.iter().filter_map(|octets| Some(<[u8; 16]>::try_from(octets.as_slice()).ok()?.into()));
    v4.chain(v6).collect()
}

/// Returns the link's local and peer IPv4 addresses, where IPCP has negotiated them.
pub fn ipv4_addresses(row: &SessionRow) -> [Option<Ipv4Addr>; 2] {
    let open = row.ppp.as_ref().and_then(|ppp| ppp.ipcp.as_ref()).filter(|ncp| ncp.open);
    let address = |octets: &Vec<u8>| ipv4(octets).filter(|address| !address.is_unspecified());
    open.map_or([None; 2], |ncp| [address(&ncp.local), address(&ncp.peer)])
}

/// Returns whether the row marks this NCP as open.
pub fn is_ncp_open(row: &SessionRow, ncp: Ncp) -> bool {
    row.ppp.as_ref().and_then(|ppp| ncp_of(ppp, ncp)).is_some_and(|row| row.open)
}

fn ipv4(octets: &[u8]) -> Option<Ipv4Addr> {
    <[u8; 4]>::try_from(octets).ok().map(Ipv4Addr::from)
}

/// Encodes an authentication method for the row: PPP protocol << 8 | algorithm.
fn auth_number(method: AuthMethod) -> u32 {
    let algorithm: u32 = match method {
        AuthMethod::Pap => 0,
        AuthMethod::ChapMd5 => 0x05,
        AuthMethod::MsChapV2 => 0x81,
    };
    u32::from(method.protocol()) << 8 | algorithm
}

/// The inverse of [`auth_number`].
pub fn auth_method(number: u32) -> Option<AuthMethod> {
    [AuthMethod::Pap, AuthMethod::ChapMd5, AuthMethod::MsChapV2]
        .into_iter()
        .find(|method| auth_number(*method) == number)
}

/// Converts the ICCN's proxy LCP and authentication AVPs to the `ppp` crate's type.
pub(crate) fn ppp_proxy(proxy: &holdfast_protocol::message::Proxy) -> holdfast_ppp::Proxy {
    holdfast_ppp::Proxy {
        initial_received: proxy.initial_received_confreq.clone(),
        last_sent: proxy.last_sent_confreq.clone(),
        last_received: proxy.last_received_confreq.clone(),
        authen_type: proxy.authen_type,
        authen_name: proxy.authen_name.clone(),
        authen_challenge: proxy.authen_challenge.clone(),
        authen_id: proxy.authen_id.map(|id| id as u8),
        authen_response: proxy.authen_response.clone().map(holdfast_ppp::Secret::new),
    }
}

/// Returns the CDN for the LAC and the Acct-Terminate-Cause (RFC 2866 §5.10) for a link that ended with
/// `cause`.
pub fn cdn(cause: Cause) -> (Cdn, u32) {
    let mut cdn = Cdn::new(ResultCode::new(cause.cdn_result()));
    cdn.disconnect.push(DisconnectCause {
        code: cause.code(),
        protocol: cause.protocol(),
        direction: cause.direction() as u8,
        text: Vec::new(),
    });
    (cdn, terminate_cause::of_link(cause))
}

/// Returns the address of the tunnel's peer.
pub fn peer(row: &TunnelRow) -> Option<std::net::SocketAddr> {
    row.peer_address()
}

const fn saturate_u16(value: u32) -> u16 {
    if value > u16::MAX as u32 { u16::MAX } else { value as u16 }
}
