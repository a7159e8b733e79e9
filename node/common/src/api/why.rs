//! The reports for `holdfast why` and `holdfast trace`.

use serde::{Deserialize, Serialize};

use super::site::SiteInfo;
use super::types::SessionInfo;

/// All that is known about the subscribers who best match a search text.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct WhyReport {
    /// The node's clock, in seconds since 1970.
    pub now_unix_s: u64,
    /// The subscribers who match, those online first; at most 20.
    pub subscribers: Vec<Subscriber>,
    /// How many match.
    pub subscribers_total: u64,
    /// Whether that number is only a lower bound.
    pub subscribers_more: bool,
    /// The `[[site]]` that has this name.
    pub site: Option<SiteInfo>,
    /// The `[[pseudowire]]` with this name.
    pub pseudowire: Option<super::EthernetInfo>,
    /// A call from the newest call's line that is negotiating now and has sent no user name yet.
    pub unnamed_session: Option<SessionInfo>,
    /// A later call from that line that ended without a user name.
    pub unnamed_call: Option<PastCall>,
    /// The current sessions; at most 20.
    pub sessions: Vec<SessionInfo>,
    /// How many there are.
    pub sessions_total: u64,
    /// Sessions of the newest call's user that do not fit what was asked, such as on another line.
    pub elsewhere: Vec<SessionInfo>,
    /// The calls that have ended, newest first; at most 20.
    pub past: Vec<PastCall>,
    /// How many more are known.
    pub past_more: u64,
    /// How many lines of the newest one's LAC were lost for the same reason within a minute of it, itself among them.
    pub together: u64,
    /// Since when anything is known of anybody.
    pub since_unix_s: Option<u64>,
    /// LACs whose calls were turned away within the last hour, the newest first.
    pub turned_away: Vec<PastCall>,
    /// What keeps this node from doing its whole work, one sentence each.
    pub hindrances: Vec<String>,
    /// Only in an export: the series of the user's lines, fine and hourly.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub series: Vec<super::SeriesReport>,
    /// Whether the user has more lines than that.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub series_more: bool,
}

/// One of the subscribers who match.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Subscriber {
    /// Empty if no call sent one.
    pub user: String,
    /// The `[[site]]`, if it is one.
    pub site: String,
    /// Calling Number AVP.
    pub calling_number: String,
    /// Agent Circuit ID.
    pub circuit_id: String,
    /// Agent Remote ID.
    pub remote_id: String,
    /// `online`, `connecting` or `offline`.
    pub state: String,
    /// When the last call ended, if the subscriber is offline.
    pub over_unix_s: Option<u64>,
    /// Why it ended.
    pub cause: String,
}

/// What the nodes observe about a session right now. Only `why` and `session` collect it.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Diagnosis {
    /// How far a call that is not online has come: `wait_connect`, `lcp`, `authentication`, `held`, `radius`, `ncp`, `switching` or
    /// `terminating`. Empty if it is online, or if its node did not answer.
    pub phase: String,
    /// What is already known to be wrong with such a call.
    pub problem: Option<Problem>,
    /// Dropped packets by reason, summed over all nodes; the largest count first.
    pub dropped: Vec<DropCount>,
    /// Whether packets for the subscriber are being delayed by the rate limit.
    pub is_shaped: bool,
    /// Control messages that the LAC is overdue to acknowledge.
    pub unacknowledged: u32,
    /// The same for the next LNS of a switched session.
    pub unacknowledged_by_next_lns: u32,
    /// The IPsec state of the session's tunnel on its owner, if it uses IPsec.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub ipsec: Option<super::TunnelIpsec>,
    /// The same for the tunnel to the next LNS of a switched session.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub ipsec_to_next_lns: Option<super::TunnelIpsec>,
    /// Whether the session is online with IPv6 only, although it has an IPv4 address.
    pub is_ipcp_down: bool,
    /// The filters that have a portal.
    pub portals: Vec<String>,
    /// The filters that deny everything they do not explicitly permit.
    pub denying_by_default: Vec<String>,
    /// A filter that the configuration does not have, so that nothing passes.
    pub unknown_filter: String,
    /// The nodes that did not answer; their observations are missing.
    pub missing_nodes: Vec<u64>,
    /// The loss and latency of the line, if any of it was measured.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub quality: Option<Box<super::LineQuality>>,
}

/// Why a call that is still there will fail.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Problem {
    /// As [`PastCall::cause`].
    pub cause: String,
    /// As [`PastCall::side_text`].
    pub side_text: String,
    /// As [`PastCall::remedy`].
    pub remedy: String,
}

/// The packets of a session that were dropped for one reason.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct DropCount {
    /// As in the metric `shard_drops_total`; `unknown` if the process that counted them is gone or did not answer.
    pub reason: String,
    /// How many.
    pub packets: u64,
    /// About how long ago the last one was dropped; `None`: not known.
    pub last_seconds_ago: Option<u64>,
}

/// A call that has ended, whether or not it was ever online.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct PastCall {
    /// When it was over.
    pub over_unix_s: u64,
    /// Since the call arrived.
    pub lasted_seconds: u64,
    /// How long the subscriber was online; `None`: never.
    pub online_seconds: Option<u64>,
    /// As the peer sent it: see [`crate::names::text`].
    pub user: String,
    /// Calling Number AVP.
    pub calling_number: String,
    /// Agent Circuit ID.
    pub circuit_id: String,
    /// Agent Remote ID.
    pub remote_id: String,
    /// The `[[site]]` that the call was dialled for.
    pub site: String,
    /// As the LAC calls itself.
    pub lac: String,
    /// Where it is.
    pub lac_address: String,
    /// The subscriber's.
    pub address: Option<String>,
    /// The IPv6 prefix of the link.
    pub link_prefix: Option<String>,
    /// The delegated one.
    pub delegated_prefix: Option<String>,
    /// From the subscriber, as far as it was known at once.
    pub rx_octets: u64,
    /// To the subscriber.
    pub tx_octets: u64,
    /// Octets of the largest packet to the subscriber, as negotiated.
    pub mru: u32,
    /// The policy that applied.
    pub policy: String,
    /// Name of the accounting session.
    pub acct_session_id: String,
    /// For programs, such as `wrong_password`.
    pub why: String,
    /// In words.
    pub cause: String,
    /// Where to look, for programs: `nowhere`, `router`, `line`, `carrier`, `account` or `provider`.
    pub side: String,
    /// The same in words.
    pub side_text: String,
    /// What to do; may be empty.
    pub remedy: String,
}

/// One thing that was said or done while somebody is traced. No secret is in it.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct TraceLine {
    /// Microseconds since 1970.
    pub at_unix_us: u64,
    /// The node that heard or did it.
    pub node: u64,
    /// Our ids; 0: of the tunnel as a whole.
    pub tunnel_id: u16,
    /// See there.
    pub session_id: u16,
    /// User, calling number or LAC, as far as known then.
    pub who: String,
    /// In words; empty: nothing, the trace goes on.
    pub text: String,
    /// It came from the LAC; otherwise we sent or did it.
    pub came: bool,
    /// The L2TP datagram in hexadecimal digits, with nothing in place of secrets; empty: there was none.
    pub datagram: String,
    /// Its ends, address and port.
    pub lac: String,
    /// See there.
    pub local: String,
}
