//! The orders in which sessions can be ranked.

use serde::{Deserialize, Serialize};

/// The value by which sessions are sorted, highest first.
#[derive(Clone, Copy, Debug, PartialEq, Eq, clap::ValueEnum, Serialize, Deserialize, utoipa::ToSchema)]
#[serde(rename_all = "snake_case")]
pub enum Order {
    /// Current traffic rate, upstream plus downstream
    Rate,
    /// Packets dropped since the session started
    Drops,
    /// Time since the call arrived
    Age,
}
