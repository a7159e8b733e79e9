//! The reports on tunnels and sessions.

use holdfast_cluster::NodeId;
use serde::{Deserialize, Serialize};

use super::why::Diagnosis;

/// The IPsec state of a tunnel on one node.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct TunnelIpsec {
    /// `required`, `routed`, or `conflict` if the node's configuration demands another mode than the tunnel has.
    pub mode: String,
    /// The node cannot send to the tunnel's peer.
    pub is_missing: bool,
    /// The SA or interface, or what is missing.
    pub text: String,
}

/// `holdfast tunnels`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct TunnelInfo {
    /// Our id.
    pub tunnel_id: u16,
    /// The peer's id; 0 when not known yet.
    pub peer_tunnel_id: u32,
    /// The L2TP version: 2 or 3.
    pub version: u8,
    /// `udp`, or `ip` for IP protocol 115. `peer` and `local` have the port 0 then.
    pub transport: String,
    /// In L2TPv3: `md5` or `sha1`, if control messages have a digest.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub digest: Option<String>,
    /// Address and port of the LAC.
    pub peer: String,
    /// Address and port that it dialled.
    pub local: String,
    /// The LAC profile that applies.
    pub profile: String,
    /// We have opened it, to another LNS; `profile` is the name of a `[[forward]]` or `[[site]]` then.
    pub dialled: bool,
    /// The LAC's Host Name AVP, with unprintable bytes escaped.
    pub host_name: String,
    /// The LAC's Vendor Name AVP, with unprintable bytes escaped.
    pub vendor_name: String,
    /// `half_open`, `established`, `closing` or `closed`.
    pub state: String,
    /// The node that owns it.
    pub owner: NodeId,
    /// Sessions in it.
    pub sessions: u32,
    /// Packet thread that carries its uplink.
    pub shard: u32,
    /// Next sequence number that we send.
    pub ns: u16,
    /// Next sequence number that we expect.
    pub nr: u16,
    /// Messages under way that the LAC allows.
    pub peer_window: u16,
    /// Our messages that it has not acknowledged yet.
    pub unacknowledged: u32,
    /// Since it was created.
    pub age_seconds: u64,
    /// Only if it uses IPsec.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub ipsec: Option<TunnelIpsec>,
}

/// What an L2TPv3 session has negotiated.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct PseudowireInfo {
    /// The 32-bit Session ID that this side has assigned.
    pub local_session_id: u32,
    /// As text, as a number or in hex.
    pub remote_end_id: String,
    /// Bytes of the cookie in data messages to the peer.
    pub cookie_bytes_down: u8,
    /// The same from the peer.
    pub cookie_bytes_up: u8,
    /// Whether data messages to the peer have the default sublayer.
    pub sublayer: bool,
    /// Whether they have sequence numbers.
    pub sequencing: bool,
    /// `false` while the peer reports its circuit as down or in standby.
    pub circuit_active: bool,
}

/// `holdfast sessions`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct SessionInfo {
    /// Our id of the tunnel.
    pub tunnel_id: u16,
    /// Our id.
    pub session_id: u16,
    /// The peer's id.
    pub peer_session_id: u32,
    /// Only in L2TPv3.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub pseudowire: Option<PseudowireInfo>,
    /// As authenticated, with unprintable bytes escaped; empty before.
    pub user: String,
    /// The subscriber's; `None` before IPCP is open.
    pub address: Option<String>,
    /// The IPv6 prefix of the link; `None` before IPV6CP is open.
    pub link_prefix: Option<String>,
    /// The delegated one; `None` before IPV6CP is open.
    pub delegated_prefix: Option<String>,
    /// `wait_connect`, `negotiating`, `open` or `forwarded`.
    pub state: String,
    /// Calling Number AVP.
    pub calling_number: String,
    /// Called Number AVP.
    pub called_number: String,
    /// Name of the accounting session; outlives takeovers.
    pub acct_session_id: String,
    /// `pap`, `chap-md5`, `ms-chap-v2`; empty before.
    pub auth_method: String,
    /// Whether the session is encrypted with MPPE.
    #[serde(default)]
    pub mppe: bool,
    /// Largest inner packet towards the subscriber, in bytes.
    pub mru: u16,
    /// Policy to which the session is held; empty: none.
    pub policy: String,
    /// The rate from the subscriber; 0: unlimited.
    pub rate_up_bits_per_second: u64,
    /// The rate to the subscriber; 0: unlimited.
    pub rate_down_bits_per_second: u64,
    /// Names of the session's filters, in the order in which they are asked.
    pub filters: Vec<String>,
    /// Rules of its own, which RADIUS has brought along.
    pub filter_rules: Vec<String>,
    /// (Tx) Connect Speed AVP.
    pub tx_bits_per_second: u64,
    /// Rx Connect Speed AVP; 0 when as the other way.
    pub rx_bits_per_second: u64,
    /// Since PPP opened; `None` before.
    pub connected_seconds: Option<u64>,
    /// Since the call arrived.
    pub age_seconds: u64,
    /// From the subscriber.
    pub rx_packets: u64,
    /// From the subscriber, inner packets.
    pub rx_octets: u64,
    /// To the subscriber.
    pub tx_packets: u64,
    /// To the subscriber, inner packets.
    pub tx_octets: u64,
    /// Either way.
    pub drops: u64,
    /// What the subscriber sends now, the mean of some seconds; `None`: not known yet.
    pub rx_rate_bits_per_second: Option<u64>,
    /// The same for what the subscriber receives.
    pub tx_rate_bits_per_second: Option<u64>,
    /// Where it was passed on to: the name of a `[[forward]]`, and the LNS's address; empty: it is served here.
    pub onward: String,
    /// The LAC's Host Name AVP, with unprintable bytes escaped.
    pub lac: String,
    /// Address and port of the LAC.
    pub lac_address: String,
    /// The node that owns the session.
    pub owner: NodeId,
    /// Agent Circuit ID (RFC 5515).
    pub circuit_id: String,
    /// Agent Remote ID.
    pub remote_id: String,
    /// Actual data rate of the access line to the subscriber (RFC 5515); 0: not sent.
    pub line_down_bits_per_second: u64,
    /// The same from the subscriber.
    pub line_up_bits_per_second: u64,
    /// The DNS servers that the subscriber was offered.
    pub dns_servers: Vec<String>,
    /// The `[[site]]` that the session was dialled for; empty for a subscriber.
    pub site: String,
    /// Present in the answers to `why` and `session`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub diagnosis: Option<Diagnosis>,
}

/// The kind of a [`SessionInfo`], whose JSON form only implies it. The daemon decodes rows into `lns::kind::SessionKind` instead.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ReportedKind {
    /// A subscriber whose PPP ends here.
    Terminated,
    /// A subscriber whose PPP ends at another LNS.
    Switched,
    /// A site-to-site link.
    Site,
}

impl SessionInfo {
    /// Decodes `site` and `onward`.
    pub fn kind(&self) -> ReportedKind {
        match (self.site.is_empty(), self.onward.is_empty()) {
            (true, true) => ReportedKind::Terminated,
            (true, false) => ReportedKind::Switched,
            (false, _) => ReportedKind::Site,
        }
    }
}
