//! The attributes that describe the NAS, a session and its tunnel in Access-Requests and Accounting-Requests
//! (RFC 2865, 2868, 2869).

use core::fmt::NumBuffer;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr};

use holdfast_cluster::records::SessionRow;
use holdfast_config::Config;
use holdfast_config::radius_attributes::dictionary::{
    FRAMED_PROTOCOL_PPP, NAS_PORT_TYPE_VIRTUAL, TUNNEL_MEDIUM_IPV4, TUNNEL_MEDIUM_IPV6, TUNNEL_TYPE_L2TP,
    attribute, service_type,
};
use holdfast_protocol::TunnelId;

use crate::radius::access_line;
use crate::radius::attributes::MAX_VALUE_LEN;
use crate::radius::builder::Builder;

/// The attributes of a session's inbound tunnel are untagged (RFC 2868 §3).
const NO_TAG: u8 = 0;

/// The attributes that identify this NAS to a server.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct NasIdentity {
    /// NAS-Identifier.
    pub identifier: String,
    /// NAS-IP-Address.
    pub ipv4: Option<Ipv4Addr>,
    /// NAS-IPv6-Address.
    pub ipv6: Option<Ipv6Addr>,
}

impl NasIdentity {
    /// Reads the identity from the configuration. A session's requests use the stored one instead; see
    /// [`crate::accounting::stored_nas`].
    pub fn of(config: &Config) -> Self {
        let cluster = config.cluster.as_ref().map(|cluster| &cluster.id);
        let identifier = config.aaa.nas_identifier.as_ref().or(cluster);
        Self {
            identifier: identifier.unwrap_or(&config.node.name).clone(),
            ipv4: config.nas_ipv4(),
            ipv6: config.aaa.nas_ipv6_address,
        }
    }
}

/// The details of a session and its inbound tunnel that RADIUS requests report.
#[derive(Clone, Copy, Debug)]
pub struct ReportedSessionInfo<'a> {
    /// The local tunnel ID.
    pub tunnel: TunnelId,
    /// The session's row in the table.
    pub row: &'a SessionRow,
    /// The LAC's address.
    pub lac: Option<SocketAddr>,
    /// The local address that the LAC sends to.
    pub local: Option<SocketAddr>,
    /// The LAC's host name.
    pub lac_name: &'a [u8],
    /// The local L2TP host name.
    pub own_name: &'a str,
}

/// Appends the attributes that identify the NAS.
pub fn nas_attributes(packet: &mut Builder, nas: &NasIdentity) {
    if let Some(address) = nas.ipv4 {
        packet.ipv4(attribute::NAS_IP_ADDRESS, address);
    }
    if let Some(address) = nas.ipv6 {
        packet.ipv6(attribute::NAS_IPV6_ADDRESS, address);
    }
    packet.text(attribute::NAS_IDENTIFIER, &nas.identifier);
}

/// Appends the NAS, session and tunnel attributes that Access-Requests and Accounting-Requests share.
pub(crate) fn session_attributes(packet: &mut Builder, nas: &NasIdentity, facts: &ReportedSessionInfo<'_>) {
    let row = facts.row;
    nas_attributes(packet, nas);
    packet
        .u32(attribute::NAS_PORT, row.nas_port)
        .formatted(attribute::NAS_PORT_ID, format_args!("{}/{}", facts.tunnel, row.session_id))
        .u32(attribute::NAS_PORT_TYPE, NAS_PORT_TYPE_VIRTUAL)
        .u32(attribute::SERVICE_TYPE, service_type::FRAMED);
    if !row.is_ethernet() {
        packet.u32(attribute::FRAMED_PROTOCOL, FRAMED_PROTOCOL_PPP);
    }
    packet
        .clipped(attribute::CALLED_STATION_ID, &row.called_number)
        .clipped(attribute::CALLING_STATION_ID, &row.calling_number)
        .text(attribute::ACCT_SESSION_ID, &row.acct_session_id);
    if row.tx_speed > 0 {
        packet.formatted(attribute::CONNECT_INFO, format_args!("{}/{}", row.tx_speed, row.rx_speed));
    }
    access_line::append_attributes(packet, row.line.iter());
    tunnel_attributes(packet, facts);
}

/// Appends the attributes of the session's inbound tunnel (RFC 2868, RFC 2867 §4).
fn tunnel_attributes(packet: &mut Builder, facts: &ReportedSessionInfo<'_>) {
    packet.tagged_u24(attribute::TUNNEL_TYPE, NO_TAG, TUNNEL_TYPE_L2TP);
    let address = |of: Option<SocketAddr>| of.map(|address| address.ip().to_canonical());
    let (lac, local) = (address(facts.lac), address(facts.local));
    if let Some(address) = lac {
        let medium = match address {
            IpAddr::V4(_) => TUNNEL_MEDIUM_IPV4,
            IpAddr::V6(_) => TUNNEL_MEDIUM_IPV6,
        };
        packet.tagged_u24(attribute::TUNNEL_MEDIUM_TYPE, NO_TAG, medium);
    }
    for (kind, address) in
        [(attribute::TUNNEL_CLIENT_ENDPOINT, lac), (attribute::TUNNEL_SERVER_ENDPOINT, local)]
    {
        // The first character of an address cannot be taken for a tag.
        if let Some(address) = address {
            packet.formatted(kind, format_args!("{address}"));
        }
    }
    packet
        .text(attribute::ACCT_TUNNEL_CONNECTION, facts.row.call_serial.format_into(&mut NumBuffer::new()))
        .tagged_octets(
            attribute::TUNNEL_ASSIGNMENT_ID,
            NO_TAG,
            facts.tunnel.get().format_into(&mut NumBuffer::new()).as_bytes(),
        )
        .tagged_octets(attribute::TUNNEL_CLIENT_AUTH_ID, NO_TAG, clipped_tagged(facts.lac_name))
        .tagged_octets(attribute::TUNNEL_SERVER_AUTH_ID, NO_TAG, clipped_tagged(facts.own_name.as_bytes()));
}

/// Truncates a value to the maximum attribute length, minus one octet for a tag.
fn clipped_tagged(octets: &[u8]) -> &[u8] {
    &octets[..octets.len().min(MAX_VALUE_LEN - 1)]
}
