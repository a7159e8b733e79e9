//! The deficiencies that a node can have (a missing filter, missing or unreachable RADIUS servers), and their
//! warning texts.

use std::fmt::Display;

use holdfast_api::{Condition, ConditionCode as Code};
use holdfast_telemetry::logging::EscapedText;
use serde::{Deserialize, Serialize};

/// Something that a node needs for its work and does not have.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(tag = "kind", rename_all = "snake_case")]
pub enum MissingCapability {
    /// A filter that sessions use is not configured.
    Filter { name: String },
    /// No RADIUS server for logins is configured.
    Radius,
    /// Access-Requests get no replies, although those of another member do.
    AccessReplies { group: String },
    /// Accounting-Requests get no replies, although those of another member do.
    AccountingReplies { group: String },
    /// The servers for pending records are not configured, and no other member can send these records.
    AccountingServers { group: String },
    /// An operator has taken the node out of service.
    Maintenance,
    /// A deficiency that a later release has defined.
    #[serde(other)]
    Unknown,
}

impl MissingCapability {
    /// The warning codes for a node's own deficiencies.
    pub const CODES: [Code; 3] = [Code::FilterMissing, Code::RadiusMissing, Code::RadiusUnreachable];

    /// Whether another owner would serve the node's tunnels better.
    pub fn affects_tunnels(&self) -> bool {
        !matches!(self, Self::AccountingReplies { .. })
    }

    /// Whether the node drops subscriber traffic, or may do so at any moment.
    pub(crate) fn affects_forwarding(&self) -> bool {
        matches!(self, Self::Filter { .. } | Self::Maintenance)
    }

    pub fn code(&self) -> Code {
        match self {
            Self::Filter { .. } => Code::FilterMissing,
            Self::Radius | Self::AccountingServers { .. } => Code::RadiusMissing,
            Self::AccessReplies { .. } | Self::AccountingReplies { .. } => Code::RadiusUnreachable,
            Self::Maintenance => Code::Maintenance,
            Self::Unknown => Code::MemberUnhealthy,
        }
    }

    /// Returns the warning, which consists of the code and [`Self::text`].
    pub fn condition(&self, who: impl Display) -> Condition {
        let subject = match self {
            Self::Filter { name } => name.clone(),
            Self::AccessReplies { group } => format!("access {group}"),
            Self::AccountingReplies { group } | Self::AccountingServers { group } => {
                format!("accounting {group}")
            }
            Self::Radius | Self::Maintenance | Self::Unknown => String::new(),
        };
        self.code().about(subject, self.text(who))
    }

    /// Describes the cause, the effect and the remedy. `subject` is "this node" or, for example, "node 2".
    pub fn text(&self, subject: impl Display) -> String {
        let check = "check its route to the servers, firewalls, its client entry on the servers and the shared secret";
        match self {
            Self::Filter { name } => format!(
                "{subject} has no [[filter]] \"{}\", so it drops all packets of the sessions that use this filter; \
                 add the filter to its configuration and run \"holdfast reload\"",
                EscapedText(name.as_bytes())
            ),
            Self::Radius => format!(
                "{subject} has no RADIUS server for logins, although other members do; copy their [[radius]] \
                 and [aaa] sections to its configuration and run \"holdfast reload\""
            ),
            Self::AccessReplies { group } => format!(
                "{subject} gets no replies to logins from the RADIUS server group \"{group}\", which has \
                 answered other members; {check}"
            ),
            Self::AccountingReplies { group } => format!(
                "{subject} gets no accounting replies from the RADIUS server group \"{group}\", so other \
                 members send its records; {check}"
            ),
            Self::AccountingServers { group } => format!(
                "{subject} has no accounting server in the RADIUS server group \"{group}\", and keeps the \
                 records for a member that has one; add the [[radius]] section to its configuration and \
                 run \"holdfast reload\""
            ),
            Self::Maintenance => format!(
                "{subject} is in maintenance; end it with \"holdfast cluster maintenance NODE --end\""
            ),
            Self::Unknown => format!("{subject} cannot do all of its work; run \"holdfast status\" on it"),
        }
    }
}
