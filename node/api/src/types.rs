//! The protocol of the control socket: requests and replies.
//!
//! Field names are stable and include their unit. A version may gain new fields. Removing a field or changing its
//! meaning requires a new version.

use std::fmt;
use std::net::Ipv4Addr;
use std::str::FromStr;

use holdfast_cluster::NodeId;
use holdfast_protocol::{SessionId, TunnelId};
use holdfast_telemetry::redaction::PersonalData;
use serde::{Deserialize, Deserializer, Serialize, Serializer, de};
use utoipa::ToSchema;

use super::address_history::HolderReport;
use super::cluster::{ClusterOperation, ClusterStatus};
pub use super::configuration::ReloadReport;
use super::line_quality::{LacInfo, QualityQueryTarget, SeriesReport};
use super::pseudowire::EthernetInfo;
pub use super::session_reports::{
    LineLimit, PseudowireInfo, ReportedSessionKind, SessionInfo, TunnelInfo, TunnelIpsec,
};
use super::site::SiteInfo;
pub use super::status_report::{
    FastPathStatus, IpsecStatus, PoolStatus, PrefixPoolStatus, RadiusStatus, ShardStatus, StateCount,
    StatusReport, TableStatus, TunStatus,
};
use super::why_report::{TraceLine, WhyReport};

/// The version of the control socket protocol.
pub const VERSION: u32 = 1;

/// A request with its protocol version, which the client sends as one JSON line.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct VersionedRequest {
    /// [`VERSION`] of the sender.
    pub version: u32,
    #[serde(flatten)]
    pub request: Request,
}

/// A request from an operator.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(tag = "request", rename_all = "snake_case")]
pub enum Request {
    /// Gets the state of the node. Answered by [`Reply::Status`].
    Status {
        /// Whether to include all counters.
        #[serde(default)]
        counters: bool,
    },
    /// Lists the tunnels. Answered by one [`Reply::Tunnel`] per tunnel.
    Tunnels,
    /// Lists the site-to-site tunnels. Answered by one [`Reply::Site`] per site.
    Sites,
    /// Lists the Ethernet pseudowires. Answered by one [`Reply::Pseudowire`] per pseudowire.
    Pseudowires,
    /// Lists the sessions. Answered by one [`Reply::Session`] per session.
    Sessions {
        /// If set, only this user's sessions are listed.
        #[serde(default)]
        user: Option<String>,
    },
    /// Lists some of the online sessions. Answered by one [`Reply::Session`] per session.
    Select { selection: crate::SessionSelection },
    /// Ranks the sessions of `list`, which is a [`Self::Sessions`], [`Self::Select`] or [`Self::Find`]. Answered by one
    /// [`Reply::Session`] for each of the first `top`.
    Rank { list: Box<Request>, order: crate::Order, top: usize },
    /// Searches the current sessions. Answered by one [`Reply::Session`] per match.
    Find {
        /// A full or partial user name, a calling number, an address, a network, a LAC, or the IDs of one session.
        who: String,
    },
    /// Explains the state of the matching subscribers. Answered by [`Reply::Why`].
    Why {
        /// A full or partial user name, a calling number, an address or a LAC.
        who: String,
        /// Whether to export everything known about exactly this name or number.
        #[serde(default)]
        all: bool,
    },
    /// Finds the subscribers that held an address at a given time. Answered by [`Reply::Holder`].
    Holder {
        /// The address to look up.
        address: std::net::IpAddr,
        /// The time to look up, in Unix seconds.
        at_unix_s: u64,
    },
    /// Like [`Self::Holder`], in one VRF.
    HolderInVrf {
        /// The address to look up.
        address: std::net::IpAddr,
        /// The name of the VRF.
        vrf: String,
        /// The time to look up, in Unix seconds.
        at_unix_s: u64,
    },
    /// Gets the measurements of a line or a LAC over time. Answered by [`Reply::Series`].
    Series {
        /// The line or LAC.
        of: QualityQueryTarget,
        /// How far back the series goes, in seconds. Bins are hourly if 100-second bins are not kept that long.
        seconds: u64,
    },
    /// Lists the connected LACs. Answered by one [`Reply::Lac`] per LAC.
    Lacs,
    /// Starts a trace. Answered by one [`Reply::Traced`] per event, and periodically by one without text as a
    /// keepalive.
    Trace {
        /// What to trace: a search text as in [`Request::Why`].
        who: String,
        /// Duration of the trace, in seconds; at most one hour.
        seconds: u64,
        /// The operator's reason for also capturing the subscriber's data packets; if empty, they are not captured.
        #[serde(default)]
        packets: String,
    },
    /// Deletes a user's call history on all reachable members. Answered by [`Reply::Forgotten`].
    Forget {
        /// The full user name.
        user: String,
    },
    /// Disconnects a tunnel or a session. Answered by [`Reply::Disconnected`].
    Disconnect {
        /// A tunnel with all its sessions, or one session.
        id: TunnelOrSessionId,
        /// If set, only the session with this ID is meant, because another one may have taken its place.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        acct_session_id: Option<String>,
    },
    /// Stops the daemon. Answered by [`Reply::ShuttingDown`], after which the process exits. If Stops are
    /// left after a disconnect, a [`Reply::Error`] comes just before the exit.
    Shutdown {
        /// Whether to disconnect the sessions cleanly instead of keeping them for the next start.
        disconnect: bool,
    },
    /// Reloads the configuration. Answered by [`Reply::Reloaded`].
    Reload,
    /// Tests or applies a configuration.
    Configuration {
        /// The operation, which names its reply.
        operation: super::ConfigOperation,
    },
    /// Runs a cluster command. Answered by [`Reply::Cluster`].
    Cluster {
        /// The command to run before the cluster status is reported.
        #[serde(rename = "order")]
        operation: ClusterOperation,
    },
    /// Finalizes an upgrade, which rules out a rollback. Also works on a standalone node. Answered by
    /// [`Reply::Finalized`].
    Finalize,
    /// Lists the problems of the whole cluster. Answered by one [`Reply::Problem`] each.
    Problems,
    /// Gets past events of the whole cluster. Answered by [`Reply::Timeline`], also without a quorum.
    Timeline(super::TimelineQuery),
    /// Dismisses problems on all members. Answered by one [`Reply::Problem`] each.
    Dismiss {
        /// The subject of the problems, or the host name or address of a LAC.
        subject: String,
        /// Selects one of the subject's problems.
        #[serde(default)]
        code: Option<String>,
    },
    /// Lists the blackholes. Answered by one [`Reply::Blackhole`] each.
    Blackholes,
    /// Drops the downloads of a subscriber's address. Answered by one [`Reply::Blackhole`].
    Blackhole {
        /// For IPv6, it selects the subscriber's prefix.
        address: std::net::IpAddr,
        /// From now on. 0 ends the blackhole.
        seconds: u64,
    },
    /// Answered by one [`Reply::Intercept`] or [`Reply::InterceptLog`] for each item.
    Intercept {
        /// What to do.
        operation: super::InterceptOperation,
        /// The server sets it from the socket's peer.
        #[serde(skip)]
        operator: String,
    },
    /// Revokes a node certificate on all members. Answered by [`Reply::Cluster`].
    Revoke {
        /// SHA-256 fingerprint of the certificate, as 64 hexadecimal digits.
        certificate: String,
        /// The member that the certificate was issued for; 0 if unknown.
        #[serde(default)]
        node: NodeId,
    },
    /// Gets one node's part of a support bundle. Answered by [`Reply::SupportFacts`].
    SupportFacts {
        /// Another member, or `None` for the node that receives the request.
        node: Option<NodeId>,
        /// Whether the configuration and the routes may have personal data.
        personal_data: PersonalData,
    },
    /// Compares the forwarding tables and the XDP maps with the session table, for tests. Answered by
    /// [`Reply::ForwardingAudit`]. It pauses forwarding, so it is refused in the same way as [`Self::Inject`].
    AuditForwarding,
    /// Injects a fault, for tests. Answered by [`Reply::Injected`]. Refused unless the process was started with fault
    /// injection enabled.
    Inject {
        /// The fault to inject.
        fault: InjectedFault,
    },
}

/// A fault that [`Request::Inject`] can inject.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum InjectedFault {
    /// The root actor of the shard with this index panics.
    ShardPanic(u32),
    /// The actor of a tunnel or of a session panics.
    ActorPanic(TunnelOrSessionId),
    /// The XDP entry of this session is built without its rate limits.
    LoseRateLimit(TunnelOrSessionId),
    /// The pools treat this address as free and assign it again, although it is in use in the session table.
    ForgetAddress(Ipv4Addr),
}

/// One line from the server. Each response ends with `End` or `Error`, so one connection can carry several requests.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Reply {
    /// The response to [`Request::Status`].
    Status(Box<StatusReport>),
    /// One item of the response to [`Request::Tunnels`].
    Tunnel(Box<TunnelInfo>),
    /// One item of the response to [`Request::Sites`].
    Site(Box<SiteInfo>),
    /// One item of the response to [`Request::Pseudowires`].
    Pseudowire(Box<EthernetInfo>),
    /// One item of the response to [`Request::Sessions`] or [`Request::Find`].
    Session(Box<SessionInfo>),
    /// The response to [`Request::Why`].
    Why(Box<WhyReport>),
    /// The response to [`Request::Holder`].
    Holder(Box<HolderReport>),
    /// The response to [`Request::Series`].
    Series(Box<SeriesReport>),
    /// One item of the response to [`Request::Lacs`].
    Lac(Box<LacInfo>),
    /// One item of the response to [`Request::Trace`].
    Traced(Box<TraceLine>),
    /// The response to [`Request::Forget`].
    Forgotten {
        /// Number of calls deleted from this node's history.
        calls: u64,
        /// Number of the user's current sessions. They are added to the history when they end.
        sessions: u64,
        /// Members that could not be reached.
        missing: Vec<NodeId>,
    },
    /// The response to [`Request::Disconnect`].
    Disconnected {
        /// Number of sessions being disconnected.
        sessions: u64,
    },
    /// The response to [`Request::Shutdown`].
    ShuttingDown {
        /// Number of sessions being disconnected, or kept for the next start.
        sessions: u64,
    },
    /// The response to [`Request::Reload`].
    Reloaded(ReloadReport),
    /// What a reload of a file would do.
    FileChecked(super::MemberReload),
    /// The result of a reload with options.
    ReloadedMembers(super::ClusterReloadReport),
    /// The progress in applying the policies' rates.
    RatesApplied(super::AppliedRates),
    /// The checks of all members.
    Verified { checks: Vec<super::VerifiedItem> },
    /// The response to [`Request::Finalize`].
    Finalized(super::Finalized),
    /// One item of the response to [`Request::Problems`] or [`Request::Dismiss`].
    Problem(Box<super::Condition>),
    /// One item of the response to [`Request::Blackholes`] or [`Request::Blackhole`].
    Blackhole(super::BlackholeInfo),
    /// An order in the response to [`Request::Intercept`].
    Intercept(Box<super::InterceptOrder>),
    /// An entry of the audit log in the response to [`Request::Intercept`].
    InterceptLog(Box<super::InterceptLogEntry>),
    /// The response to [`Request::Timeline`].
    Timeline(Box<super::TimelineReport>),
    /// The response to [`Request::Cluster`] or [`Request::Revoke`].
    Cluster(Box<ClusterStatus>),
    /// The response to [`Request::SupportFacts`].
    SupportFacts(Box<super::SupportFacts>),
    /// The response to [`Request::AuditForwarding`].
    ForwardingAudit {
        /// Number of sessions in the session table.
        sessions: u64,
        /// Number of sessions in the XDP maps.
        fast_sessions: u64,
        /// One sentence each. A session that has changed during the audit may be listed, but not in the next one.
        differences: Vec<String>,
    },
    /// The response to [`Request::Inject`].
    Injected,
    /// Ends a successful response.
    End {
        /// Number of replies that preceded this one.
        count: u64,
    },
    /// Ends a response with an error.
    Error(ApiError),
}

/// The reason why a request failed.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, thiserror::Error, ToSchema)]
#[error("{message}")]
pub struct ApiError {
    /// Machine-readable error code.
    pub code: ErrorCode,
    /// Human-readable description of the error and, where possible, how to fix it.
    pub message: String,
}

/// Machine-readable category of an error.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "snake_case")]
pub enum ErrorCode {
    /// The request is malformed or invalid.
    BadRequest,
    /// The requested object, such as a tunnel or session, does not exist.
    NotFound,
    /// The operation is not permitted, for example because the process was not started with it enabled.
    NotAllowed,
    /// The configuration has errors; nothing was changed.
    Configuration,
    /// The operation is not allowed yet, but will be without operator action. Retry later.
    NotYet,
    /// The node is temporarily unavailable: it is starting, is shutting down or has too many connections.
    Unavailable,
    /// An internal error occurred in Holdfast.
    Internal,
    /// HTTP only: the token or login is missing or invalid.
    Unauthenticated,
    /// HTTP only: the client has sent too many requests or wrong passwords.
    RateLimited,
    /// HTTP only: the request exceeds the size limit.
    TooLarge,
}

/// A tunnel or a session, as given to `disconnect`: `TUNNEL` or `TUNNEL/SESSION`, using local IDs.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum TunnelOrSessionId {
    /// A tunnel with all its sessions.
    Tunnel(TunnelId),
    /// One session.
    Session(TunnelId, SessionId),
}

/// One page of a long list, so that the full list is never held in memory or written at once.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Page<T> {
    /// The items, ordered by ID; may be empty.
    pub items: Vec<T>,
    /// The cursor for the next page, which starts just after this ID. `None` on the last page.
    pub after: Option<TunnelOrSessionId>,
}

impl ApiError {
    pub fn new(code: ErrorCode, message: impl Into<String>) -> Self {
        Self { code, message: message.into() }
    }

    pub fn bad_request(message: impl Into<String>) -> Self {
        Self::new(ErrorCode::BadRequest, message)
    }

    pub fn not_found(message: impl Into<String>) -> Self {
        Self::new(ErrorCode::NotFound, message)
    }

    pub fn unavailable(message: impl Into<String>) -> Self {
        Self::new(ErrorCode::Unavailable, message)
    }
}

impl TunnelOrSessionId {
    /// Creates a session target from the IDs in a report. Returns `None` if either ID is 0.
    pub fn session(tunnel_id: u16, session_id: u16) -> Option<Self> {
        Some(Self::Session(TunnelId::new(tunnel_id)?, SessionId::new(session_id)?))
    }
}

impl fmt::Display for TunnelOrSessionId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Tunnel(tunnel) => write!(f, "{tunnel}"),
            Self::Session(tunnel, session) => write!(f, "{tunnel}/{session}"),
        }
    }
}

impl FromStr for TunnelOrSessionId {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        let invalid = || {
            format!(
                "\"{text}\" is neither TUNNEL nor TUNNEL/SESSION, such as 4711 or 4711/23 (IDs from 1 to \
                 65535); to disconnect the sessions of a LAC, use --lac NAME"
            )
        };
        let number = |text: &str| text.parse::<u16>().map_err(|_| invalid());
        let (tunnel, session) = match text.split_once('/') {
            Some((tunnel, session)) => (tunnel, Some(session)),
            None => (text, None),
        };
        let tunnel = TunnelId::new(number(tunnel)?).ok_or_else(invalid)?;
        match session {
            None => Ok(Self::Tunnel(tunnel)),
            Some(session) => {
                let session = SessionId::new(number(session)?).ok_or_else(invalid)?;
                Ok(Self::Session(tunnel, session))
            }
        }
    }
}

impl Serialize for TunnelOrSessionId {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.collect_str(self)
    }
}

impl<'de> Deserialize<'de> for TunnelOrSessionId {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        String::deserialize(deserializer)?.parse().map_err(de::Error::custom)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn requests_round_trip_through_json() {
        let target: TunnelOrSessionId = "4711/23".parse().unwrap();
        let cases = [
            (Request::Status { counters: true }, r#"{"version":1,"request":"status","counters":true}"#),
            (Request::Tunnels, r#"{"version":1,"request":"tunnels"}"#),
            (Request::Sessions { user: None }, r#"{"version":1,"request":"sessions","user":null}"#),
            (
                Request::Disconnect { id: target, acct_session_id: None },
                r#"{"version":1,"request":"disconnect","id":"4711/23"}"#,
            ),
            (
                Request::Shutdown { disconnect: true },
                r#"{"version":1,"request":"shutdown","disconnect":true}"#,
            ),
            (Request::Reload, r#"{"version":1,"request":"reload"}"#),
        ];
        for (request, text) in cases {
            let envelope = VersionedRequest { version: VERSION, request };
            assert_eq!(serde_json::to_string(&envelope).unwrap(), text);
            assert_eq!(serde_json::from_str::<VersionedRequest>(text).unwrap(), envelope);
        }
    }

    #[test]
    fn an_older_client_may_leave_out_fields() {
        let envelope: VersionedRequest =
            serde_json::from_str(r#"{"version":1,"request":"sessions"}"#).unwrap();
        assert_eq!(envelope.request, Request::Sessions { user: None });
    }

    #[test]
    fn replies_round_trip_through_json() {
        let replies = [
            Reply::Status(Box::default()),
            Reply::Tunnel(Box::default()),
            Reply::Session(Box::new(SessionInfo {
                address: Some("100.64.0.2".into()),
                ..SessionInfo::default()
            })),
            Reply::Disconnected { sessions: 3 },
            Reply::End { count: 7 },
            Reply::Error(ApiError::not_found("no tunnel 7")),
        ];
        for reply in replies {
            let text = serde_json::to_string(&reply).unwrap();
            assert_eq!(serde_json::from_str::<Reply>(&text).unwrap(), reply);
        }
    }

    #[test]
    fn target_parses_tunnel_and_session_ids_and_rejects_other_text() {
        let text = |text: &str| text.parse::<TunnelOrSessionId>().map(|target| target.to_string());
        assert_eq!(text("4711").as_deref(), Ok("4711"));
        assert_eq!(text("4711/23").as_deref(), Ok("4711/23"));
        for wrong in ["", "0", "1/0", "65536", "1/2/3", "a", "1/", "/1", "-1"] {
            assert!(text(wrong).is_err(), "{wrong}");
        }
    }
}
