//! The reports on tunnels and sessions.

use holdfast_cluster::NodeId;
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use super::quota::SessionQuota;
use super::why_report::Diagnosis;

/// The IPsec state of a tunnel on one node.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(default)]
pub struct TunnelIpsec {
    /// `required`, `routed`, or `conflict` if the node's configuration requires a different mode than the tunnel uses.
    pub mode: String,
    /// True if the node lacks the SA or route that it needs to send to the tunnel's peer.
    pub is_missing: bool,
    /// Human-readable description of the SA or interface in use, or of what is missing.
    pub text: String,
}

/// An L2TP tunnel, as listed by `holdfast tunnels`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(default)]
pub struct TunnelInfo {
    /// Local tunnel ID.
    pub tunnel_id: u16,
    /// Tunnel ID assigned by the peer; 0 if not yet known.
    pub peer_tunnel_id: u32,
    /// L2TP version: 2 or 3.
    pub version: u8,
    /// `udp`, or `ip` for IP protocol 115. With `ip`, the port in `peer` and `local` is 0.
    pub transport: String,
    /// Digest algorithm of L2TPv3 control messages: `md5` or `sha1`. Absent if they carry no digest.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub digest: Option<String>,
    /// IP address and port of the peer, usually a LAC.
    pub peer: String,
    /// Local IP address and port of the tunnel, which the LAC connected to.
    pub local: String,
    /// Name of the `[[lac]]` profile that applies, unless `dialled` is true.
    pub profile: String,
    /// True if Holdfast opened the tunnel to another LNS; `profile` then names a `[[forward]]` or `[[site]]`.
    pub dialled: bool,
    /// The peer's Host Name AVP, with unprintable bytes escaped.
    pub host_name: String,
    /// The peer's Vendor Name AVP, with unprintable bytes escaped.
    pub vendor_name: String,
    /// `half_open`, `established`, `closing` or `closed`.
    pub state: String,
    /// ID of the node that owns the tunnel.
    #[schema(value_type = u64)]
    pub owner: NodeId,
    /// Number of sessions in the tunnel.
    pub sessions: u32,
    /// Index of the packet thread that handles the tunnel's upstream traffic.
    pub shard: u32,
    /// Sequence number of the next control message to send (Ns).
    pub ns: u16,
    /// Sequence number of the next control message expected from the peer (Nr).
    pub nr: u16,
    /// The peer's receive window: the number of unacknowledged control messages that it allows.
    pub peer_window: u16,
    /// Number of control messages that the peer has not yet acknowledged.
    pub unacknowledged: u32,
    /// Time since the tunnel was created, in seconds.
    pub age_seconds: u64,
    /// IPsec state of the tunnel. Present only if the tunnel uses IPsec.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub ipsec: Option<TunnelIpsec>,
}

/// The negotiated parameters of an L2TPv3 session.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(default)]
pub struct PseudowireInfo {
    /// Locally assigned 32-bit Session ID.
    pub local_session_id: u32,
    /// Remote End ID, shown as text, as a number or in hexadecimal.
    pub remote_end_id: String,
    /// Length of the cookie in data messages sent to the peer, in bytes.
    pub cookie_bytes_down: u8,
    /// Length of the cookie in data messages received from the peer, in bytes.
    pub cookie_bytes_up: u8,
    /// True if data messages sent to the peer carry the default L2-Specific Sublayer.
    pub sublayer: bool,
    /// True if data messages sent to the peer carry sequence numbers.
    pub sequencing: bool,
    /// False while the peer reports its circuit as down or in standby.
    pub circuit_active: bool,
}

/// How one direction's rate limit follows the speed of the line.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(default)]
pub struct LineLimit {
    /// The percentage of the line's speed that the policy allows.
    pub percent: u8,
    /// The line's speed in bit/s; 0 if the LAC has not reported it, and only the fixed rate limit applies.
    pub speed_bits_per_second: u64,
    /// `ethernet`, `ptm` or `atm`; empty if the speed is not known.
    pub line_type: String,
    /// Bytes that the line adds to each IP packet.
    pub overhead_bytes: u8,
    /// The rate limit from the policy or from RADIUS, in bit/s; 0 means unlimited.
    pub fixed_bits_per_second: u64,
}

/// An L2TP session, as listed by `holdfast sessions`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(default)]
pub struct SessionInfo {
    /// Local ID of the session's tunnel.
    pub tunnel_id: u16,
    /// Local session ID.
    pub session_id: u16,
    /// Session ID assigned by the peer.
    pub peer_session_id: u32,
    /// Negotiated L2TPv3 parameters. Present only for L2TPv3 sessions.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub pseudowire: Option<PseudowireInfo>,
    /// Authenticated user name, with unprintable bytes escaped; empty before authentication.
    pub user: String,
    /// IPv4 address of the subscriber; null until IPCP is open.
    pub address: Option<String>,
    /// IPv6 prefix of the PPP link, or a single address as a /128; null until IPV6CP is open, or if there is none.
    pub link_prefix: Option<String>,
    /// IPv6 prefix delegated to the subscriber; null until IPV6CP is open, or if there is none.
    pub delegated_prefix: Option<String>,
    /// The link's prefixes and single addresses after `link_prefix`. Absent if there are none.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub further_link_prefixes: Vec<String>,
    /// The delegated prefixes after `delegated_prefix`. Absent if there are none.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub further_delegated_prefixes: Vec<String>,
    /// The IPv6 addresses that DHCPv6 leases to the subscriber on request. Absent if there are none.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub ipv6_addresses: Vec<String>,
    /// `wait_connect`, `negotiating`, `open`, `disconnecting`, or `forwarded` (switched to another LNS).
    pub state: String,
    /// Calling Number AVP; empty if the LAC sent none.
    pub calling_number: String,
    /// Called Number AVP; empty if the LAC sent none.
    pub called_number: String,
    /// RADIUS Acct-Session-Id of the session. It does not change on failover.
    pub acct_session_id: String,
    /// Authentication method: `pap`, `chap-md5` or `ms-chap-v2`; empty before authentication.
    pub auth_method: String,
    /// True if the session is encrypted with MPPE.
    #[serde(default)]
    pub mppe: bool,
    /// Size of the largest inner packet that can be sent to the subscriber, in bytes; 0 until PPP is open.
    pub mru: u16,
    /// Name of the policy applied to the session; empty if there is none.
    pub policy: String,
    /// Rate limit for traffic from the subscriber (upstream), in bit/s; 0 means unlimited.
    pub rate_up_bits_per_second: u64,
    /// Rate limit for traffic to the subscriber (downstream), in bit/s; 0 means unlimited.
    pub rate_down_bits_per_second: u64,
    /// Present and true if the session's policy has `rate_mode = "police"`.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub policed: bool,
    /// Present if the upstream rate limit follows the line. `rate_up_bits_per_second` is then the result for
    /// full-size packets.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub line_limit_up: Option<LineLimit>,
    /// Present if the downstream rate limit follows the line. `rate_down_bits_per_second` is then the result
    /// for full-size packets.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub line_limit_down: Option<LineLimit>,
    /// The aggregate rates that the session counts towards. Absent if there are none.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub aggregates: Vec<super::SessionAggregate>,
    /// Names of the session's filters, in order of evaluation.
    pub filters: Vec<String>,
    /// Per-session filter rules received from RADIUS.
    pub filter_rules: Vec<String>,
    /// Downstream speed reported by the LAC in the (Tx) Connect Speed AVP, in bit/s.
    pub tx_bits_per_second: u64,
    /// Upstream speed from the Rx Connect Speed AVP, in bit/s; equals `tx_bits_per_second` if the LAC sent none.
    pub rx_bits_per_second: u64,
    /// Time since PPP opened, in seconds; null until then.
    pub connected_seconds: Option<u64>,
    /// Time until the expiry date from RADIUS, in seconds; null if the session has none.
    pub expires_in_seconds: Option<u64>,
    /// The data volume from RADIUS; null if the session has none.
    pub quota: Option<SessionQuota>,
    /// Time since the call arrived, in seconds.
    pub age_seconds: u64,
    /// Packets received from the subscriber.
    pub rx_packets: u64,
    /// Bytes received from the subscriber, counting inner packets only.
    pub rx_octets: u64,
    /// Packets sent to the subscriber.
    pub tx_packets: u64,
    /// Bytes sent to the subscriber, counting inner packets only.
    pub tx_octets: u64,
    /// Packets dropped, in both directions.
    pub drops: u64,
    /// Current throughput from the subscriber, in bit/s, averaged over a few seconds; null if not yet known.
    pub rx_rate_bits_per_second: Option<u64>,
    /// Current throughput to the subscriber, in bit/s, averaged over a few seconds; null if not yet known.
    pub tx_rate_bits_per_second: Option<u64>,
    /// For a switched session, the name of the `[[forward]]` and the address of the next LNS, such as `shops at
    /// 192.0.2.7:1701`. Empty if the session terminates here.
    pub onward: String,
    /// Why a `[[forward]]` with a share or pinned users has or has not switched the session, or why the next login will be
    /// placed elsewhere.
    #[serde(skip_serializing_if = "String::is_empty")]
    pub placement: String,
    /// The LAC's Host Name AVP, with unprintable bytes escaped.
    pub lac: String,
    /// IP address and port of the LAC.
    pub lac_address: String,
    /// ID of the node that owns the session.
    #[schema(value_type = u64)]
    pub owner: NodeId,
    /// Agent Circuit ID of the access line (RFC 5515); empty if the LAC sent none.
    pub circuit_id: String,
    /// Agent Remote ID of the access line (RFC 5515); empty if the LAC sent none.
    pub remote_id: String,
    /// Actual downstream data rate of the access line (RFC 5515), in bit/s; 0 if the LAC did not send it.
    pub line_down_bits_per_second: u64,
    /// Actual upstream data rate of the access line (RFC 5515), in bit/s; 0 if the LAC did not send it.
    pub line_up_bits_per_second: u64,
    /// Addresses of the DNS servers offered to the subscriber.
    pub dns_servers: Vec<String>,
    /// Networks that are routed to the subscriber, including that of a Framed-IP-Netmask.
    pub routes: Vec<String>,
    /// The `metric` of the session's policy. Present only if the session has `multi_line`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub line_metric: Option<u32>,
    /// Present if the session is open and is meant to be bonded.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub bond: Option<super::BondState>,
    /// The line group. Absent unless the session has `multi_line` and such a group.
    #[serde(skip_serializing_if = "String::is_empty")]
    pub line_group: String,
    /// The customer's lines including this one, the active ones first. Absent if no other session has the same
    /// address, prefix or route.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub lines: Vec<super::CustomerLine>,
    /// Name of the `[[site]]` that the session was dialled for; empty for a subscriber.
    pub site: String,
    /// Live diagnosis. Present only in the result of a `why` query or of a lookup of a single session.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub diagnosis: Option<Diagnosis>,
    /// Name of the session's VRF; empty for the default VRF.
    pub vrf: String,
    /// Set if the user name is only a claim.
    pub unverified: Option<super::UnverifiedLogin>,
}

/// The kind of a [`SessionInfo`], whose JSON form only implies it. The daemon decodes rows into
/// `holdfast_lns::rows::session_kind::SessionKind` instead.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ReportedSessionKind {
    /// A subscriber whose PPP session terminates on this LNS.
    Terminated,
    /// A subscriber whose session is switched to another LNS.
    Switched,
    /// A site-to-site link.
    Site,
}

impl SessionInfo {
    /// Derives the kind of session from the fields `site` and `onward`.
    pub fn kind(&self) -> ReportedSessionKind {
        match (self.site.is_empty(), self.onward.is_empty()) {
            (true, true) => ReportedSessionKind::Terminated,
            (true, false) => ReportedSessionKind::Switched,
            (false, _) => ReportedSessionKind::Site,
        }
    }
}
