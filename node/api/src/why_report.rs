//! The reports for `holdfast why` and `holdfast trace`.

use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use super::site::SiteInfo;
use super::types::SessionInfo;

/// Everything known about the subscribers that best match a search text.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, ToSchema)]
#[serde(default)]
pub struct WhyReport {
    /// Current time on the responding node, in Unix seconds.
    pub now_unix_s: u64,
    /// Matching subscribers, online ones first; at most 20.
    pub subscribers: Vec<Subscriber>,
    /// Total number of matching subscribers.
    pub subscribers_total: u64,
    /// True if `subscribers_total` is only a lower bound.
    pub subscribers_more: bool,
    /// The `[[site]]` whose name matches the search text; null if there is none.
    pub site: Option<SiteInfo>,
    /// The `[[pseudowire]]` whose name matches the search text; null if there is none.
    pub pseudowire: Option<super::EthernetInfo>,
    /// A session on the line of the latest call that is negotiating and has sent no user name yet; null if none.
    pub unnamed_session: Option<SessionInfo>,
    /// A later call on the line of the latest call that ended without a user name; null if there is none.
    pub unnamed_call: Option<PastCall>,
    /// Current sessions that match; at most 20, except in an export.
    pub sessions: Vec<SessionInfo>,
    /// Total number of current sessions that match.
    pub sessions_total: u64,
    /// Sessions of the latest call's user that do not match the search, for example on another line.
    pub elsewhere: Vec<SessionInfo>,
    /// Matching calls that have ended, newest first; at most 20, except in an export.
    pub past: Vec<PastCall>,
    /// Number of further ended calls that match but are not listed in `past`. A lower bound if
    /// `subscribers_more` is true.
    pub past_more: u64,
    /// Number of calls in a row, up to the latest, that have failed to come online for the same reason.
    pub failed_in_a_row: u64,
    /// What subscribers get from the responding node. Without a quorum, `sessions` has the last known ones.
    pub service: super::Service,
    /// Number of lines on the latest call's LAC that disconnected for the same reason within a minute of that call,
    /// including its own line.
    pub together: u64,
    /// The outages and mass disconnects that calls in `past` were part of, in the order of the calls. Absent if none.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub outages: Vec<super::CallOutage>,
    /// Start of the call history for all subscribers, in Unix seconds; null if the history is empty.
    pub since_unix_s: Option<u64>,
    /// Refused attempts of LACs within the last hour, newest first.
    pub turned_away: Vec<PastCall>,
    /// Problems that impair this node or the nodes that serve the listed sessions, one sentence each.
    pub hindrances: Vec<String>,
    /// The text of the problem `mass_redial`. Absent unless one is in progress.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub mass_redial: Option<String>,
    /// The events of the timeline that name the user. Present only in an export.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub events: Vec<super::TimelineEvent>,
    /// Time series of the user's lines, in 100-second and hourly bins. Present only in an export.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub series: Vec<super::SeriesReport>,
    /// True if the user has more lines than `series` includes; absent otherwise.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub series_more: bool,
}

/// A subscriber that matches the search text.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(default)]
pub struct Subscriber {
    /// User name; empty if no call sent one.
    pub user: String,
    /// Name of the `[[site]]` if the match is a site-to-site tunnel; empty otherwise.
    pub site: String,
    /// Calling Number AVP; empty if the LAC sent none.
    pub calling_number: String,
    /// Agent Circuit ID of the access line (RFC 5515); empty if the LAC sent none.
    pub circuit_id: String,
    /// Agent Remote ID of the access line (RFC 5515); empty if the LAC sent none.
    pub remote_id: String,
    /// `online`, `connecting`, `disconnecting` or `offline`.
    pub state: String,
    /// Time at which the last call ended, in Unix seconds; null unless the subscriber is offline.
    pub over_unix_s: Option<u64>,
    /// Human-readable reason why the last call ended; empty unless the subscriber is offline.
    pub cause: String,
    /// Name of the session's VRF; empty for the default VRF.
    pub vrf: String,
    /// Set if the user name is only a claim.
    pub unverified: Option<super::UnverifiedLogin>,
}

/// Live observations of a session from all nodes. Collected only for a `why` query or a lookup of a single session.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(default)]
pub struct Diagnosis {
    /// Setup phase of a call that is not online: `wait_connect`, `lcp`, `authentication`, `held`, `radius`, `ncp`,
    /// `switching` or `terminating`. Empty if the session is online or its node did not respond.
    pub phase: String,
    /// Known reason why a call that is not online will fail; null if there is none.
    pub problem: Option<Problem>,
    /// Dropped packets by reason, summed over all nodes, largest count first.
    pub dropped: Vec<DropCount>,
    /// True if the rate limit is currently delaying packets to the subscriber.
    pub is_shaped: bool,
    /// The nodes that currently share the session's downstream rate. Absent unless it is busy on several nodes.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub rate_down_nodes: Vec<u64>,
    /// The nodes that currently share the session's upstream rate. Absent unless it is busy on several nodes.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub rate_up_nodes: Vec<u64>,
    /// Number of control messages whose acknowledgement from the LAC is overdue.
    pub unacknowledged: u32,
    /// For a switched session, the number of control messages whose acknowledgement from the next LNS is overdue.
    pub unacknowledged_by_next_lns: u32,
    /// The address and port from which the tunnel's datagrams have begun to come. They are dropped, because that is not
    /// the LAC's address and port. Absent if there is no such source.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub unexpected_source: Option<String>,
    /// IPsec state of the session's tunnel on the node that owns it. Present only if the tunnel uses IPsec.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub ipsec: Option<super::TunnelIpsec>,
    /// For a switched session, the IPsec state of the tunnel to the next LNS. Present only if that tunnel uses IPsec.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub ipsec_to_next_lns: Option<super::TunnelIpsec>,
    /// True if the session is online with IPv6 only, although it has an IPv4 address.
    pub is_ipcp_down: bool,
    /// True if the CPE has asked for multilink PPP since the session's last restart or failover.
    pub wants_multilink: bool,
    /// Present while the subscriber is flooded.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub flood: Option<super::Flood>,
    /// The subscriber's networks whose downloads an operator has stopped.
    pub blackholes: Vec<super::BlackholeInfo>,
    /// What the CPE has asked for in IPv6, what it is offered, and what was withheld.
    pub ipv6: super::Ipv6Diagnosis,
    /// Names of the session's filters that have a captive portal.
    pub portals: Vec<String>,
    /// Names of the session's filters that deny all traffic that they do not explicitly permit.
    pub denying_by_default: Vec<String>,
    /// Name of a session filter that is missing from the configuration, which blocks all traffic; empty if none.
    pub unknown_filter: String,
    /// Where the session's rate limits and named filters come from.
    pub sources: super::SessionSources,
    /// The nodes that do not serve the session because they cannot decode its stored state. Absent if there are none.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub unserved: Vec<Unserved>,
    /// IDs of the nodes that did not respond. Their observations are missing.
    pub missing_nodes: Vec<u64>,
    /// Loss and latency of the line. Absent if nothing was measured.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub quality: Option<Box<super::LineQuality>>,
}

/// A node that does not serve a session, because it cannot decode the session's stored state.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(default)]
pub struct Unserved {
    /// ID of the node.
    pub node: u64,
    /// Human-readable name of the stored value that the node cannot decode.
    pub undecodable: String,
}

/// The reason why a call that is still in progress will fail.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(default)]
pub struct Problem {
    /// Human-readable cause of the failure.
    pub cause: String,
    /// Human-readable description of where to look for the fault.
    pub side_text: String,
    /// Suggested action; may be empty.
    pub remedy: String,
}

/// The packets of a session that were dropped for one reason.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(default)]
pub struct DropCount {
    /// Drop reason, as in the metric `shard_drops_total`; `unknown` if the process that counted the packets has exited
    /// or did not respond.
    pub reason: String,
    /// Number of packets dropped.
    pub packets: u64,
    /// Approximate time since the last drop, in seconds; null if unknown.
    pub last_seconds_ago: Option<u64>,
}

/// A call that has ended, whether or not it was ever online.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, ToSchema)]
#[serde(default)]
pub struct PastCall {
    /// Time at which the call ended, in Unix seconds.
    pub over_unix_s: u64,
    /// Time from the arrival of the call to its end, in seconds.
    pub lasted_seconds: u64,
    /// Time for which the subscriber was online, in seconds; null if the call never came online.
    pub online_seconds: Option<u64>,
    /// User name as sent by the peer. NUL, bytes that are not valid UTF-8, and a backslash that would be read as the
    /// start of an escape are escaped in the form `\x{fc}`.
    pub user: String,
    /// Calling Number AVP; empty if the LAC sent none.
    pub calling_number: String,
    /// Agent Circuit ID of the access line (RFC 5515); empty if the LAC sent none.
    pub circuit_id: String,
    /// Agent Remote ID of the access line (RFC 5515); empty if the LAC sent none.
    pub remote_id: String,
    /// Name of the `[[site]]` that the call was dialled for; empty for a subscriber.
    pub site: String,
    /// Host name that the LAC reported.
    pub lac: String,
    /// IP address of the LAC; empty if unknown.
    pub lac_address: String,
    /// IPv4 address of the subscriber; null if there was none.
    pub address: Option<String>,
    /// IPv6 prefix of the PPP link; null if there was none.
    pub link_prefix: Option<String>,
    /// IPv6 prefix delegated to the subscriber; null if there was none.
    pub delegated_prefix: Option<String>,
    /// IPv6 address of the subscriber for DHCPv6; null if there was none.
    pub ipv6_address: Option<String>,
    /// Bytes received from the subscriber, as known when the call ended.
    pub rx_octets: u64,
    /// Bytes sent to the subscriber, as known when the call ended.
    pub tx_octets: u64,
    /// Negotiated size of the largest packet to the subscriber, in bytes.
    pub mru: u32,
    /// Name of the policy that applied; empty if there was none.
    pub policy: String,
    /// RADIUS Acct-Session-Id of the session.
    pub acct_session_id: String,
    /// Machine-readable reason why the call ended, such as `wrong_password`.
    pub why: String,
    /// Human-readable reason why the call ended.
    pub cause: String,
    /// Where to look for the fault: `nowhere` (no fault), `router` (the CPE), `line`, `carrier`, `account`,
    /// `provider`, `next_lns` (of a switched session) or `far_end` (of a site-to-site tunnel).
    pub side: String,
    /// Human-readable form of `side`.
    pub side_text: String,
    /// Suggested action; may be empty.
    pub remedy: String,
    /// Name of the session's VRF; empty for the default VRF.
    pub vrf: String,
    /// Set if the user name is only a claim.
    pub unverified: Option<super::UnverifiedLogin>,
}

/// One message or event in a trace. It contains no secrets.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(default)]
pub struct TraceLine {
    /// Time of the event, in microseconds since the Unix epoch.
    pub at_unix_us: u64,
    /// ID of the node that recorded the event.
    pub node: u64,
    /// Local tunnel ID.
    pub tunnel_id: u16,
    /// Local session ID; 0 if the event concerns the tunnel as a whole.
    pub session_id: u16,
    /// User name, calling number or LAC, as far as known at the time of the event.
    pub who: String,
    /// Human-readable description of the event; empty in a keepalive, which only shows that the trace is running.
    pub text: String,
    /// True if the message came from the LAC; false for a message sent or an action taken by Holdfast.
    pub came: bool,
    /// The L2TP datagram in hexadecimal, with secrets blanked out; empty if the event has no datagram.
    pub datagram: String,
    /// IP address and port of the LAC's end of the datagram.
    pub lac: String,
    /// IP address and port of the local end of the datagram.
    pub local: String,
}
