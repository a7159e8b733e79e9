//! The lines of a customer that has several.

use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

/// One of the sessions that have an address, a prefix or a route in common.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(default)]
pub struct CustomerLine {
    /// Local ID of the session's tunnel.
    pub tunnel_id: u16,
    /// Local session ID.
    pub session_id: u16,
    /// The line's user name, with unprintable bytes escaped.
    pub user: String,
    /// The LAC's Host Name AVP, with unprintable bytes escaped.
    pub lac: String,
    /// Whether the line is in use.
    pub role: LineRole,
    /// The line's lowest metric for the common networks. The lowest wins, and then the newest session.
    pub metric: u32,
    /// The common networks whose downloads this line gets.
    pub active_for: Vec<String>,
    /// Present if the line is open and is meant to be bonded.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub bond: Option<BondState>,
    /// Whether the line shares downloads with another line at the moment.
    pub is_sharing: bool,
    /// How long the line has been marked as silent, in seconds; null if it is not.
    pub silent_seconds: Option<u64>,
}

/// How a line is bonded, or why it acts as a backup line instead.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "snake_case")]
pub enum BondState {
    /// The bond spreads single packets.
    Packets,
    /// The bond spreads whole flows, because of `multi_line = "bond-flows"`.
    Flows,
    /// The bond spreads whole flows, because the delays of its lines differ.
    UnequalDelays,
    /// Not bonded: the line has no download rate.
    NoRate,
    /// Not bonded: the line's rate is policed.
    Policed,
    /// Not bonded: the line uses sequence numbers.
    Sequenced,
    /// Not bonded: the line uses MPPE.
    Encrypted,
    /// A state of a later release.
    #[serde(other)]
    Unknown,
}

/// What one of a customer's lines does at the moment.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "snake_case")]
pub enum LineRole {
    /// The line works, and gets downloads.
    Active,
    /// The line works, but another one is preferred.
    Standby,
    /// Nothing arrives from the line, or it is not stable again yet.
    Silent,
    /// PPP is not open.
    Negotiating,
    /// A role of a later release.
    #[default]
    #[serde(other)]
    Unknown,
}

impl CustomerLine {
    /// Whether this line is that session.
    pub fn is(&self, session: &super::SessionInfo) -> bool {
        (self.tunnel_id, self.session_id) == (session.tunnel_id, session.session_id)
    }
}

impl super::SessionInfo {
    /// Whether all of `sessions` are lines of this session's customer.
    pub fn has_lines(&self, sessions: &[Self]) -> bool {
        sessions.iter().all(|session| self.lines.iter().any(|line| line.is(session)))
    }
}
