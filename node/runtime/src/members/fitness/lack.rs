//! The things that a node can lack, and how operators are told about them.

use std::fmt::Display;

use serde::{Deserialize, Serialize};

use crate::api::{Condition, ConditionCode as Code};
use crate::logging::Escaped;

/// Something that a node needs for its work and does not have.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(tag = "kind", rename_all = "snake_case")]
pub enum Lack {
    /// A filter that sessions use.
    Filter { name: String },
    /// Any RADIUS server for logins.
    Radius,
    /// Replies to Access-Requests, which another member gets.
    AccessReplies { group: String },
    /// Replies to Accounting-Requests, which another member gets.
    AccountingReplies { group: String },
    /// The servers for pending records that no other member can send on this node's behalf.
    AccountingServers { group: String },
    /// Something that only a later release knows.
    #[serde(other)]
    Unknown,
}

impl Lack {
    /// The codes of the conditions that a node can have itself.
    pub const CODES: [Code; 3] = [Code::FilterMissing, Code::RadiusMissing, Code::RadiusUnreachable];

    /// Whether another owner would serve the node's tunnels better.
    pub fn affects_tunnels(&self) -> bool {
        !matches!(self, Self::AccountingReplies { .. })
    }

    /// Whether the node drops subscriber traffic.
    pub fn affects_forwarding(&self) -> bool {
        matches!(self, Self::Filter { .. })
    }

    pub fn code(&self) -> Code {
        match self {
            Self::Filter { .. } => Code::FilterMissing,
            Self::Radius | Self::AccountingServers { .. } => Code::RadiusMissing,
            Self::AccessReplies { .. } | Self::AccountingReplies { .. } => Code::RadiusUnreachable,
            Self::Unknown => Code::MemberUnhealthy,
        }
    }

    /// The same as [`Self::text`], with its code.
    pub fn condition(&self, who: impl Display) -> Condition {
        let subject = match self {
            Self::Filter { name } => name.clone(),
            Self::AccessReplies { group } => format!("access {group}"),
            Self::AccountingReplies { group } | Self::AccountingServers { group } => {
                format!("accounting {group}")
            }
            Self::Radius | Self::Unknown => String::new(),
        };
        self.code().about(subject, self.text(who))
    }

    /// The cause, the effect and the remedy. `who` is "this node" or, for example, "node 2".
    pub fn text(&self, who: impl Display) -> String {
        let check = "check its route to the servers, firewalls, its client entry on the servers and the shared secret";
        match self {
            Self::Filter { name } => format!(
                "{who} has no [[filter]] \"{}\", so it drops all packets of the sessions that use this filter; \
                 add the filter to its configuration and run \"holdfast reload\"",
                Escaped(name.as_bytes())
            ),
            Self::Radius => format!(
                "{who} has no RADIUS server for logins, although other members do; copy their [[radius]] \
                 and [aaa] sections to its configuration and run \"holdfast reload\""
            ),
            Self::AccessReplies { group } => format!(
                "{who} gets no replies to logins from the RADIUS server group \"{group}\", which has \
                 answered other members; {check}"
            ),
            Self::AccountingReplies { group } => format!(
                "{who} gets no accounting replies from the RADIUS server group \"{group}\", so other \
                 members send its records; {check}"
            ),
            Self::AccountingServers { group } => format!(
                "{who} has no accounting server in the RADIUS server group \"{group}\", and keeps the \
                 records for a member that has one; add the [[radius]] section to its configuration and \
                 run \"holdfast reload\""
            ),
            Self::Unknown => format!("{who} cannot do all of its work; run \"holdfast status\" on it"),
        }
    }
}
