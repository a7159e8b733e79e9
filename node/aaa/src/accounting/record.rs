//! Builds the attributes of an Accounting-Request (RFC 2866, RFC 2867, RFC 2869, RFC 3162, RFC 4372, RFC 4818).
//!
//! Input is traffic from the subscriber and Output is traffic to the subscriber. The octet counters cover the IP
//! packets of both address families. Every node builds the same bytes from the same row: Event-Timestamp gives the time
//! of the event, and Acct-Delay-Time, which would change with each attempt, is not sent.

use std::net::Ipv4Addr;
use std::time::Duration;

use holdfast_cluster::records::{AccountingKind, NextLnsRow, PppRow, SessionRow, SocketAddress, Traffic};
use holdfast_config::radius_attributes::dictionary::{Code, TUNNEL_TYPE_L2TP, attribute, vendor};
use holdfast_lns::rows::ipv6::{self, PrefixKind};
use holdfast_lns::rows::session_kind::SessionKind;

use super::sender::Request;
use crate::radius::request::{
    NasIdentity, ReportedSessionInfo, RequestContent, nas_attributes, session_attributes,
};
use crate::radius::{AttributeTooLong, Builder};

/// Acct-Status-Type.
pub(super) mod status {
    pub(crate) const START: u32 = 1;
    pub(crate) const STOP: u32 = 2;
    pub(crate) const INTERIM_UPDATE: u32 = 3;
    pub(crate) const ACCOUNTING_ON: u32 = 7;
    pub(crate) const ACCOUNTING_OFF: u32 = 8;
    pub(crate) const TUNNEL_LINK_START: u32 = 12;
    pub(crate) const TUNNEL_LINK_STOP: u32 = 13;
}

/// Acct-Authentic.
pub(super) mod authentic {
    pub(crate) const RADIUS: u32 = 1;
    pub(crate) const LOCAL: u32 = 2;
    pub(crate) const REMOTE: u32 = 3;
}

/// The NAS settings for accounting records. They are identical on all nodes of a cluster.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct NasAccountingSettings {
    /// The NAS attributes that every RADIUS request carries.
    pub identity: NasIdentity,
    /// The local L2TP host name.
    pub host_name: String,
    /// Whether switched sessions are reported with Tunnel-Link-Start and Tunnel-Link-Stop (RFC 2867).
    pub tunnel_links: bool,
}

/// Builds an Accounting-Request, with the name of the session's VRF unless that is the default one. The error names
/// the attribute that does not fit.
pub fn build_accounting_request(
    nas: &NasAccountingSettings,
    request: &Request,
    vrf: Option<&str>,
) -> Result<RequestContent, AttributeTooLong> {
    let mut packet = Builder::new(Code::ACCOUNTING_REQUEST, 0);
    write(&mut packet, nas, request);
    if let Some(name) = vrf {
        packet.vendor(vendor::CISCO, vendor::cisco::AV_PAIR, format!("ip:vrf-id={name}").as_bytes());
    }
    packet.fits()?;
    Ok(RequestContent::accounting(packet))
}

/// Whether the session can be reported as a tunnel link (RFC 2867).
pub fn is_tunnel_link(row: &SessionRow) -> bool {
    match SessionKind::of(row) {
        SessionKind::Switched(_) => true,
        SessionKind::Terminated | SessionKind::Site(_) | SessionKind::Ethernet => false,
    }
}

fn write(packet: &mut Builder, nas: &NasAccountingSettings, request: &Request) {
    match request {
        Request::On { unix_s } => write_nas(packet, nas, (status::ACCOUNTING_ON, "on"), *unix_s),
        Request::Off { unix_s } => write_nas(packet, nas, (status::ACCOUNTING_OFF, "off"), *unix_s),
        Request::Pending(record, traffic) => {
            let is_stop = record.kind == AccountingKind::Stop;
            let is_link = nas.tunnel_links && is_tunnel_link(&record.session);
            let status = match (is_stop, is_link) {
                (false, false) => status::START,
                (true, false) => status::STOP,
                (false, true) => status::TUNNEL_LINK_START,
                (true, true) => status::TUNNEL_LINK_STOP,
            };
            let facts = ReportedSessionInfo {
                tunnel: record.tunnel,
                row: &record.session,
                lac: endpoint(&record.peer),
                local: endpoint(&record.local),
                lac_name: &record.host_name,
                own_name: &nas.host_name,
            };
            write_session(packet, nas, status, &facts, record.event_unix_s);
            if is_stop {
                write_usage(packet, traffic.as_ref(), record.lasted());
                packet.u32(attribute::ACCT_TERMINATE_CAUSE, record.terminate_cause);
            }
        }
        Request::Interim(interim) => {
            let tunnel = &interim.tunnel;
            let facts = ReportedSessionInfo {
                tunnel: tunnel.id().expect("a row in the table has a tunnel id"),
                row: &interim.session,
                lac: endpoint(&tunnel.peer),
                local: endpoint(&tunnel.local),
                lac_name: &tunnel.host_name,
                own_name: &nas.host_name,
            };
            write_session(packet, nas, status::INTERIM_UPDATE, &facts, interim.unix_s);
            write_usage(packet, Some(&interim.traffic), interim.lasted);
        }
    }
}

/// Writes an Accounting-On or Accounting-Off. These concern the whole NAS, but still require an
/// Acct-Session-Id (RFC 2866 §5.5).
fn write_nas(packet: &mut Builder, nas: &NasAccountingSettings, (status, name): (u32, &str), unix_s: u64) {
    packet.u32(attribute::ACCT_STATUS_TYPE, status);
    nas_attributes(packet, &nas.identity);
    packet
        .text(attribute::ACCT_SESSION_ID, &format!("{name}-{unix_s:x}"))
        .u32(attribute::EVENT_TIMESTAMP, seconds(unix_s));
}

fn write_session(
    packet: &mut Builder,
    nas: &NasAccountingSettings,
    status: u32,
    facts: &ReportedSessionInfo<'_>,
    unix_s: u64,
) {
    packet.u32(attribute::ACCT_STATUS_TYPE, status);
    // The timestamp is 0 until the leader has first written its wall clock to the session table. Without the
    // attribute, the server uses the arrival time.
    if unix_s > 0 {
        packet.u32(attribute::EVENT_TIMESTAMP, seconds(unix_s));
    }
    session_attributes(packet, &nas.identity, facts);
    if let Some(ppp) = &facts.row.ppp {
        write_subscriber(packet, ppp, facts.row);
    }
}

/// Writes tagged attributes for the tunnel to the next LNS (RFC 2868 §3). The attributes of the LAC's tunnel
/// have no tag.
fn write_next_lns(packet: &mut Builder, next_lns: &NextLnsRow) {
    const TAG: u8 = 1;
    let endpoint = endpoint(&next_lns.endpoint).map(|endpoint| endpoint.ip().to_string());
    packet
        .tagged_u24(attribute::TUNNEL_TYPE, TAG, TUNNEL_TYPE_L2TP)
        .tagged_octets(attribute::TUNNEL_SERVER_ENDPOINT, TAG, endpoint.unwrap_or_default().as_bytes())
        .tagged_octets(attribute::TUNNEL_ASSIGNMENT_ID, TAG, next_lns.name.as_bytes());
}

fn write_subscriber(packet: &mut Builder, ppp: &PppRow, row: &SessionRow) {
    let (grant, next_lns) = (&row.grant, SessionKind::of(row).next_lns());
    if let Some(next_lns) = next_lns {
        write_next_lns(packet, next_lns);
    }
    let identity = &grant.identity;
    let user = match identity.accounted_user.is_empty() {
        true => &ppp.user,
        false => &identity.accounted_user,
    };
    let granted_by = match (next_lns, identity.server_group.is_empty()) {
        (Some(_), _) => authentic::REMOTE,
        (None, true) => authentic::LOCAL,
        (None, false) => authentic::RADIUS,
    };
    packet
        .clipped(attribute::USER_NAME, user)
        .u32(attribute::ACCT_AUTHENTIC, granted_by)
        .clipped(attribute::CHARGEABLE_USER_IDENTITY, &identity.chargeable_user);
    for class in &grant.classes {
        packet.octets(attribute::CLASS, class);
    }
    if let Some(address) = grant.ipv4_address() {
        packet
            .ipv4(attribute::FRAMED_IP_ADDRESS, address)
            .ipv4(attribute::FRAMED_IP_NETMASK, Ipv4Addr::BROADCAST);
    }
    let ipv6cp = ppp.ipv6cp.as_deref().filter(|ncp| ncp.open);
    if let Some(ipv6cp) = ipv6cp {
        packet.octets(attribute::FRAMED_INTERFACE_ID, &ipv6cp.peer);
    }
    for (kind, prefix) in ipv6::prefixes(grant) {
        match kind {
            PrefixKind::Link if ipv6::is_address(&prefix) => {}
            PrefixKind::Link => _ = packet.prefix(attribute::FRAMED_IPV6_PREFIX, prefix),
            PrefixKind::Delegated => _ = packet.prefix(attribute::DELEGATED_IPV6_PREFIX, prefix),
        }
    }
    for address in ipv6::addresses(row) {
        packet.ipv6(attribute::FRAMED_IPV6_ADDRESS, address);
    }
}

pub(super) fn write_usage(packet: &mut Builder, traffic: Option<&Traffic>, lasted: Duration) {
    packet.u32(attribute::ACCT_SESSION_TIME, seconds(lasted.as_secs()));
    let Some(traffic) = traffic else { return };
    // S-161: the low 32 bits go into the Octets attributes, and the high bits into Gigawords.
    packet
        .u32(attribute::ACCT_INPUT_OCTETS, traffic.input_octets as u32)
        .u32(attribute::ACCT_INPUT_GIGAWORDS, (traffic.input_octets >> 32) as u32)
        .u32(attribute::ACCT_OUTPUT_OCTETS, traffic.output_octets as u32)
        .u32(attribute::ACCT_OUTPUT_GIGAWORDS, (traffic.output_octets >> 32) as u32)
        .u32(attribute::ACCT_INPUT_PACKETS, traffic.input_packets as u32)
        .u32(attribute::ACCT_OUTPUT_PACKETS, traffic.output_packets as u32);
}

fn endpoint(address: &Option<SocketAddress>) -> Option<std::net::SocketAddr> {
    address.as_ref()?.to_std()
}

pub(super) fn seconds(seconds: u64) -> u32 {
    u32::try_from(seconds).unwrap_or(u32::MAX)
}

#[cfg(test)]
mod tests;
