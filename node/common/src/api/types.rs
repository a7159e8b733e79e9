//! The protocol of the control socket: requests and replies.
//!
//! Field names are stable and include their unit. A version may gain new fields. Removing a field or changing its
//! meaning requires a new version.

use std::fmt;
use std::net::Ipv4Addr;
use std::str::FromStr;

use holdfast_cluster::NodeId;
use holdfast_protocol::{SessionId, TunnelId};
use serde::{Deserialize, Deserializer, Serialize, Serializer, de};

use super::cluster::{ClusterOrder, ClusterStatus};
use super::holder::HolderReport;
use super::pseudowire::EthernetInfo;
use super::quality::{LacInfo, SeriesReport, Subject};
pub use super::sessions::{PseudowireInfo, ReportedKind, SessionInfo, TunnelInfo, TunnelIpsec};
use super::site::SiteInfo;
pub use super::status::{
    FastPathStatus, IpsecStatus, PoolStatus, PrefixPoolStatus, RadiusStatus, ShardStatus, StateCount,
    StatusReport, TableStatus, TunStatus,
};
use super::why::{TraceLine, WhyReport};

/// Version of everything in this file.
pub const VERSION: u32 = 1;

/// One line from the client.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Envelope {
    /// [`VERSION`] of the sender.
    pub version: u32,
    /// What is wanted.
    #[serde(flatten)]
    pub request: Request,
}

/// What an operator can ask for.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(tag = "request", rename_all = "snake_case")]
pub enum Request {
    /// Answered by [`Reply::Status`].
    Status {
        /// Whether every counter is wanted.
        #[serde(default)]
        counters: bool,
    },
    /// Answered by a [`Reply::Tunnel`] each.
    Tunnels,
    /// Answered by a [`Reply::Site`] each.
    Sites,
    /// The Ethernet pseudowires.
    Pseudowires,
    /// Answered by a [`Reply::Session`] each.
    Sessions {
        /// Only those of this user.
        #[serde(default)]
        user: Option<String>,
    },
    /// Answered by a [`Reply::Session`] each.
    Find {
        /// A name, part of one, a calling number, an address, a network or a LAC; or one session by its ids.
        who: String,
    },
    /// Answered by [`Reply::Why`].
    Why {
        /// A name, part of one, a calling number, an address or a LAC.
        who: String,
        /// All that is known, of that very name or number.
        #[serde(default)]
        all: bool,
    },
    /// Answered by [`Reply::Holder`].
    Holder {
        address: std::net::IpAddr,
        /// Seconds since 1970.
        at_unix_s: u64,
    },
    /// Answered by [`Reply::Series`].
    Series {
        of: Subject,
        /// How far back it goes. The bins are hourly if the fine ones are not kept for so long.
        seconds: u64,
    },
    /// Answered by a [`Reply::Lac`] each.
    Lacs,
    /// Answered by a [`Reply::Traced`] for each thing that is said, and by one without a text now and then.
    Trace {
        /// As in `Why`.
        who: String,
        /// For how long, an hour at most.
        seconds: u64,
        /// Why the operator has to see the subscriber's own packets, too; empty: he does not.
        #[serde(default)]
        packets: String,
    },
    /// Deletes what is kept of a user's calls, at all members that answer. Answered by [`Reply::Forgotten`].
    Forget {
        /// His whole name.
        user: String,
    },
    /// Answered by [`Reply::Disconnected`].
    Disconnect {
        /// A tunnel with all its sessions, or one session.
        id: Target,
    },
    /// Answered by [`Reply::ShuttingDown`], after which the process ends.
    Shutdown {
        /// Whether sessions are ended properly, rather than kept for the next start.
        disconnect: bool,
    },
    /// Answered by [`Reply::Reloaded`].
    Reload,
    /// Answered by [`Reply::Cluster`].
    Cluster {
        /// What to do first.
        order: ClusterOrder,
    },
    /// Have no member take a certificate any more. Answered by [`Reply::Cluster`].
    Revoke {
        /// Its SHA-256, 64 hexadecimal digits.
        certificate: String,
        /// For which member it was made; 0: not known.
        #[serde(default)]
        node: NodeId,
    },
    /// Answered by [`Reply::Injected`]; for tests. Refused by a process that was not started for fault injection.
    Inject {
        /// What goes wrong.
        fault: Fault,
    },
}

/// What [`Request::Inject`] makes go wrong.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Fault {
    /// The root actor of a shard panics, by its index.
    ShardPanic(u32),
    /// The actor of a tunnel or of a session panics.
    ActorPanic(Target),
    /// The pools take an address for free that the table knows to be in use, and hand it out again.
    ForgetAddress(Ipv4Addr),
}

/// One line from the server. Each answer ends with `End` or `Error`, so one connection may carry several requests.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Reply {
    /// To [`Request::Status`].
    Status(Box<StatusReport>),
    /// One of [`Request::Tunnels`].
    Tunnel(Box<TunnelInfo>),
    /// One of [`Request::Sites`].
    Site(Box<SiteInfo>),
    /// One of [`Request::Pseudowires`].
    Pseudowire(Box<EthernetInfo>),
    /// One of [`Request::Sessions`].
    Session(Box<SessionInfo>),
    /// To [`Request::Why`].
    Why(Box<WhyReport>),
    /// To [`Request::Holder`].
    Holder(Box<HolderReport>),
    /// To [`Request::Series`].
    Series(Box<SeriesReport>),
    /// One of [`Request::Lacs`].
    Lac(Box<LacInfo>),
    /// One of [`Request::Trace`].
    Traced(Box<TraceLine>),
    /// To [`Request::Forget`].
    Forgotten {
        /// Calls that this node had.
        calls: u64,
        /// Sessions of his that are there now; they are noted when they end.
        sessions: u64,
        /// Members that were not reached.
        missing: Vec<NodeId>,
    },
    /// To [`Request::Disconnect`].
    Disconnected {
        /// Sessions that are being ended.
        sessions: u64,
    },
    /// To [`Request::Shutdown`].
    ShuttingDown {
        /// Sessions that are being ended, or kept.
        sessions: u64,
    },
    /// To [`Request::Reload`].
    Reloaded(ReloadReport),
    /// To [`Request::Cluster`].
    Cluster(Box<ClusterStatus>),
    /// To [`Request::Inject`].
    Injected,
    /// Nothing more comes.
    End {
        /// Replies before this one.
        count: u64,
    },
    /// Nothing more comes, for this reason.
    Error(ApiError),
}

/// Why a request failed.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, thiserror::Error)]
#[error("{message}")]
pub struct ApiError {
    /// For programs.
    pub code: ErrorCode,
    /// For people: what, and where possible what to do.
    pub message: String,
}

/// Kinds of [`ApiError`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum ErrorCode {
    /// The request is not understood.
    BadRequest,
    /// The tunnel or session does not exist.
    NotFound,
    /// The process was not started for this.
    NotAllowed,
    /// The configuration has mistakes; nothing changed.
    Configuration,
    /// It will be allowed by itself.
    NotYet,
    /// Not now: starting, shutting down, too many connections.
    Unavailable,
    /// Our own fault.
    Internal,
}

/// What `disconnect` names: `TUNNEL` or `TUNNEL/SESSION`, by our own ids.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Target {
    /// With all its sessions.
    Tunnel(TunnelId),
    /// One session.
    Session(TunnelId, SessionId),
}

/// A part of a long list, so that no list is ever held or written whole.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Page<T> {
    /// In the order of their ids; may be empty.
    pub items: Vec<T>,
    /// Where the next page begins: just after this one. `None` when nothing is left.
    pub after: Option<Target>,
}

/// `holdfast reload`, or SIGHUP.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct ReloadReport {
    /// What took effect, one sentence each.
    pub applied: Vec<String>,
    /// What waits for the next start, one sentence each.
    pub needs_restart: Vec<String>,
    /// What is allowed and hardly meant, one sentence each.
    #[serde(default)]
    pub warnings: Vec<String>,
}

impl ApiError {
    /// An error of a kind.
    pub fn new(code: ErrorCode, message: impl Into<String>) -> Self {
        Self {
            code,
            message: message.into(),
        }
    }
}

impl fmt::Display for Target {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Tunnel(tunnel) => write!(f, "{tunnel}"),
            Self::Session(tunnel, session) => write!(f, "{tunnel}/{session}"),
        }
    }
}

impl FromStr for Target {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        let mistake = || {
            format!(
                "\"{text}\" is neither TUNNEL nor TUNNEL/SESSION, such as 4711 or 4711/23 (IDs from 1 to \
                 65535); to disconnect the sessions of a LAC, use --lac NAME"
            )
        };
        let number = |text: &str| text.parse::<u16>().map_err(|_| mistake());
        let (tunnel, session) = match text.split_once('/') {
            Some((tunnel, session)) => (tunnel, Some(session)),
            None => (text, None),
        };
        let tunnel = TunnelId::new(number(tunnel)?).ok_or_else(mistake)?;
        match session {
            None => Ok(Self::Tunnel(tunnel)),
            Some(session) => {
                let session = SessionId::new(number(session)?).ok_or_else(mistake)?;
                Ok(Self::Session(tunnel, session))
            }
        }
    }
}

impl Serialize for Target {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.collect_str(self)
    }
}

impl<'de> Deserialize<'de> for Target {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        String::deserialize(deserializer)?
            .parse()
            .map_err(de::Error::custom)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn requests_both_ways() {
        let target: Target = "4711/23".parse().unwrap();
        let cases = [
            (
                Request::Status { counters: true },
                r#"{"version":1,"request":"status","counters":true}"#,
            ),
            (Request::Tunnels, r#"{"version":1,"request":"tunnels"}"#),
            (
                Request::Sessions { user: None },
                r#"{"version":1,"request":"sessions","user":null}"#,
            ),
            (
                Request::Disconnect { id: target },
                r#"{"version":1,"request":"disconnect","id":"4711/23"}"#,
            ),
            (
                Request::Shutdown { disconnect: true },
                r#"{"version":1,"request":"shutdown","disconnect":true}"#,
            ),
            (Request::Reload, r#"{"version":1,"request":"reload"}"#),
        ];
        for (request, text) in cases {
            let envelope = Envelope {
                version: VERSION,
                request,
            };
            assert_eq!(serde_json::to_string(&envelope).unwrap(), text);
            assert_eq!(serde_json::from_str::<Envelope>(text).unwrap(), envelope);
        }
    }

    #[test]
    fn an_older_client_may_leave_out_fields() {
        let envelope: Envelope = serde_json::from_str(r#"{"version":1,"request":"sessions"}"#).unwrap();
        assert_eq!(envelope.request, Request::Sessions { user: None });
    }

    #[test]
    fn replies_both_ways() {
        let replies = [
            Reply::Status(Box::default()),
            Reply::Tunnel(Box::default()),
            Reply::Session(Box::new(SessionInfo {
                address: Some("100.64.0.2".into()),
                ..SessionInfo::default()
            })),
            Reply::Disconnected { sessions: 3 },
            Reply::End { count: 7 },
            Reply::Error(ApiError::new(ErrorCode::NotFound, "no tunnel 7")),
        ];
        for reply in replies {
            let text = serde_json::to_string(&reply).unwrap();
            assert_eq!(serde_json::from_str::<Reply>(&text).unwrap(), reply);
        }
    }

    #[test]
    fn targets() {
        let text = |text: &str| text.parse::<Target>().map(|target| target.to_string());
        assert_eq!(text("4711").as_deref(), Ok("4711"));
        assert_eq!(text("4711/23").as_deref(), Ok("4711/23"));
        for wrong in ["", "0", "1/0", "65536", "1/2/3", "a", "1/", "/1", "-1"] {
            assert!(text(wrong).is_err(), "{wrong}");
        }
    }
}
