//! The ways in which another member's configuration or clock can differ, and their warning texts.

use holdfast_cluster::NodeId;

use super::format_rough_duration;

/// The smallest clock difference that is reported, in seconds.
pub(super) const CLOCK_SKEW_MIN_S: u64 = 60;

/// A difference between a member and this node.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum MemberMismatch {
    /// The two nodes support no common session table version.
    Versions {
        /// The member's software version.
        program: String,
        /// The oldest and newest table versions that the member supports.
        theirs: (u32, u32),
        /// The oldest and newest table versions that this node supports.
        ours: (u32, u32),
    },
    /// Names, prefixes and gateways of `[[pool]]`.
    Pools,
    /// `[[member]]`, or `[cluster] isolation_limit`
    Members,
    /// `[[lac]]`, `[[user]]`, policies or filters, including secrets and passwords.
    Subscribers,
    /// The offset of the member's wall clock in seconds, positive if it is ahead.
    Clock(i64),
    /// The configuration sections that differ, each with its keys if only a few differ.
    Sections(Vec<String>),
}

impl MemberMismatch {
    /// Returns whether this difference prevents a node from joining the cluster.
    pub fn is_grave(&self) -> bool {
        matches!(self, Self::Versions { .. } | Self::Pools)
    }

    /// Describes the difference and its remedy.
    pub fn text(&self, node: NodeId) -> String {
        match self {
            Self::Versions { program, theirs, ours } if theirs.1 < ours.0 => format!(
                "node {node} (version {program}) supports session table versions up to {}, but this node needs \
                 version {}: upgrade all members to Holdfast 0.4.0 first, or stop all members and upgrade them \
                 together",
                theirs.1, ours.0
            ),
            Self::Versions { program, theirs, ours } => format!(
                "node {node} (version {program}) supports session table versions {} to {}, but this node \
                 (version {}) supports {} to {}: the two nodes are incompatible; upgrade the older one",
                theirs.0,
                theirs.1,
                env!("CARGO_PKG_VERSION"),
                ours.0,
                ours.1
            ),
            Self::Pools => format!(
                "node {node} has different pools: use the same [[pool]] name, prefixes and gateway in the \
                 configuration of all members, then run \"holdfast reload\" on the running members and start \
                 the others"
            ),
            Self::Members => format!(
                "node {node} has a different member list or isolation limit: use the same [[member]] \
                 sections and [cluster] isolation_limit on all members, then run \"holdfast reload\" on \
                 each; a change to the isolation limit or to a node's own [[member]] needs a restart of that \
                 node"
            ),
            Self::Subscribers => format!(
                "node {node} has different LACs, policies, filters, users or secrets: use the same [[lac]], \
                 [[policy]], [[filter]] and [[user]] sections on all members, then run \"holdfast reload\" \
                 on each"
            ),
            Self::Sections(sections) => format!(
                "node {node} has different settings in {}: use the same settings on all members, then run \
                 \"holdfast reload\" on each, and restart a member if the reload asks for it",
                sections.join(", ")
            ),
            Self::Clock(ahead) => format!(
                "the clock of node {node} is {} {} this node's clock; synchronize both with NTP. Sessions \
                 are not affected, but certificate validation and event timestamps depend on the clocks",
                format_rough_duration(ahead.unsigned_abs()),
                if *ahead > 0 { "ahead of" } else { "behind" }
            ),
        }
    }
}
