//! The timeline: past events of the whole cluster, with its session count and traffic.

use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

/// Selects a part of the timeline. The default selects the newest events of all kinds.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct TimelineQuery {
    /// The start of the period, in seconds since 1970. Events that began earlier and lasted into it are included.
    pub since_unix_s: u64,
    /// The last second of the period. `None` leaves it open.
    pub until_unix_s: Option<u64>,
    /// Kinds, or their first words, such as `problem`. An empty list selects all.
    pub kinds: Vec<String>,
    /// How many of the newest events to return. The default is [`Self::LIMIT_DEFAULT`].
    pub limit: Option<usize>,
    /// Whether to include the session count and the traffic.
    pub samples: bool,
}

/// A part of the timeline.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(default)]
pub struct TimelineReport {
    /// Current time on the responding node, in seconds since 1970.
    pub now_unix_s: u64,
    /// The events, the oldest first.
    pub events: Vec<TimelineEvent>,
    /// The number of older events in the period that the limit has left out.
    pub events_more: u64,
    /// The time that each sample covers, in seconds. It grows with the period.
    pub sample_seconds: u64,
    /// The session count and the traffic, the oldest first. Times at which no node ran have no sample.
    pub samples: Vec<TimelineSample>,
    /// Reasons why the timeline may be incomplete, one sentence each.
    pub warnings: Vec<String>,
}

/// Something that has happened. Only `subject`, `detail`, `operator` and `user` can contain personal data.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(default)]
pub struct TimelineEvent {
    /// When it happened or began, in seconds since 1970.
    pub at_unix_s: u64,
    /// When a raised problem or a series of disconnects ended; null for other events and for an open problem.
    pub until_unix_s: Option<u64>,
    /// `problem_raised`, `problem_cleared`, `problem_worsened`, `problem_dismissed`, `failover`, `restart`, `reload`, `upgrade`,
    /// `operator_action`, `mass_disconnect` or `line_switch`. Later releases may add more.
    pub kind: String,
    /// A stable name for the problem, the action or the cause, such as `lac_outage`.
    pub code: String,
    /// The node concerned; 0 for an event of the whole cluster.
    pub node: u64,
    /// What happened, for people, without names and addresses. The wording may change.
    pub text: String,
    /// The highest number of affected subscribers, if that is known.
    pub subscribers: Option<u64>,
    /// The LAC, profile, server, network or session concerned; may be empty.
    pub subject: String,
    /// A fuller description that replaces `text` and `subject`, and may have names and addresses; may be empty.
    pub detail: String,
    /// The login name or account of the operator who did it; may be empty.
    pub operator: String,
    /// The user name of the subscriber concerned; empty if there is none, or if it was erased.
    pub user: String,
}

/// The session count and the traffic of the whole cluster in one interval.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(default)]
pub struct TimelineSample {
    /// The start of the interval, in seconds since 1970.
    pub from_unix_s: u64,
    /// The lowest number of sessions.
    pub sessions_min: u64,
    /// The highest number of sessions.
    pub sessions_max: u64,
    /// The mean rate to the subscribers.
    pub down_bits_per_second: u64,
    /// The mean rate from the subscribers.
    pub up_bits_per_second: u64,
}

/// Links an ended call to the outage or mass disconnect that it was part of.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(default)]
pub struct CallOutage {
    /// The index of the call in `past`.
    pub call: usize,
    /// The event in the timeline.
    pub event: TimelineEvent,
}

macro_rules! kinds {
    ($($variant:ident => $name:literal,)*) => {
        /// The kinds of event of this release. Events carry their kind as text, because another member's release
        /// may have more of them.
        #[derive(Clone, Copy, Debug, PartialEq, Eq)]
        pub enum EventKind {
            $($variant,)*
        }

        impl EventKind {
            pub const NAMES: &[&str] = &[$($name,)*];

            pub const fn name(self) -> &'static str {
                Self::NAMES[self as usize]
            }
        }
    };
}

kinds! {
    ProblemRaised => "problem_raised",
    ProblemCleared => "problem_cleared",
    ProblemWorsened => "problem_worsened",
    ProblemDismissed => "problem_dismissed",
    Failover => "failover",
    Restart => "restart",
    Reload => "reload",
    Upgrade => "upgrade",
    OperatorAction => "operator_action",
    MassDisconnect => "mass_disconnect",
    LineSwitch => "line_switch",
}

impl TimelineQuery {
    /// The default and the maximum of `limit`, in events.
    pub const LIMIT_DEFAULT: usize = 1_000;
    pub const LIMIT_MAX: usize = 100_000;
}

impl EventKind {
    /// Creates an event of the whole cluster, without a time. `text` must not contain personal data.
    pub fn event(self, code: &str, text: impl Into<String>) -> TimelineEvent {
        TimelineEvent {
            kind: self.name().to_owned(),
            code: code.to_owned(),
            text: text.into(),
            ..TimelineEvent::default()
        }
    }
}

impl TimelineEvent {
    pub fn is(&self, kind: EventKind) -> bool {
        self.kind == kind.name()
    }

    /// Keeps only the fields that never contain personal data.
    pub fn without_personal_data(self) -> Self {
        Self {
            at_unix_s: self.at_unix_s,
            until_unix_s: self.until_unix_s,
            kind: self.kind,
            code: self.code,
            node: self.node,
            text: self.text,
            subscribers: self.subscribers,
            ..Self::default()
        }
    }
}
