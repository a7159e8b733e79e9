//! Lawful intercept orders, and their audit log. No other report may contain or hint at these.

use std::net::IpAddr;

use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

/// A request about intercepts on the control socket.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum InterceptOperation {
    /// Lists the orders in force.
    List,
    /// Gives an order.
    Give(NewIntercept),
    /// Ends the orders with this ID.
    End(u32),
    /// Reads the audit log, or its entries with one ID.
    Log(Option<u32>),
}

/// An order with exactly one of `user`, `line` and `address`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct NewIntercept {
    /// The intercept ID in the header of each copy.
    pub id: u32,
    /// The name of a `[[mediation]]`.
    pub device: String,
    /// A user name.
    pub user: Option<String>,
    /// A calling number, circuit ID or remote ID.
    pub line: Option<String>,
    /// An address that a subscriber has now. The order stays with that subscriber.
    #[schema(value_type = Option<String>)]
    pub address: Option<IpAddr>,
    /// The VRF of `address`, unless it is the default one.
    pub vrf: Option<String>,
    /// When the order ends.
    pub until_unix_s: Option<u64>,
}

/// An order in force.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(default)]
pub struct InterceptOrder {
    /// The intercept ID.
    pub id: u32,
    /// The name of the `[[mediation]]`.
    pub device: String,
    /// The target's name, if the order has one.
    pub user: String,
    /// The target's line, if the order has one.
    pub line: String,
    /// The session, if the order ends with it.
    pub acct_session_id: String,
    /// An operator, RADIUS server or CoA client.
    pub given_by: String,
    /// When it was given.
    pub given_unix_s: u64,
    /// When it ends.
    pub until_unix_s: Option<u64>,
    /// The sessions that are being copied.
    pub sessions: u64,
    /// The copies that the members have sent since they started.
    pub copied: u64,
    /// The copies that the members have lost since they started.
    pub lost: u64,
    /// Why copies may be missing now.
    pub problems: Vec<String>,
}

/// What has happened to an order.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "snake_case")]
pub enum InterceptEvent {
    /// It is in force.
    #[default]
    Given,
    /// It is not carried out.
    Refused,
    /// Packets were not copied.
    Gap,
    /// It is no longer in force.
    Ended,
}

/// An entry of the audit log. The file `intercepts` stores this form.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(default)]
pub struct InterceptLogEntry {
    /// When it happened.
    pub time_unix_s: u64,
    /// The member that has recorded it.
    pub node: u64,
    /// What has happened.
    pub event: InterceptEvent,
    /// The intercept ID, or 0 if it could not be read.
    pub id: u32,
    /// The name of the `[[mediation]]`.
    pub device: String,
    /// The target's name, if the order has one.
    pub user: String,
    /// The target's line, if the order has one.
    pub line: String,
    /// The session, if the order ends with it.
    pub acct_session_id: String,
    /// When the order was given.
    pub given_unix_s: u64,
    /// Who has given or ended the order.
    pub by: String,
    /// The cause or the extent.
    pub text: String,
}
