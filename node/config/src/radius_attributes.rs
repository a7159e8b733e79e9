//! The supported RADIUS attributes, standard and vendor-specific, and the action for each. This module has
//! only data: `aaa::radius` parses the values.
//!
//! `dictionary` has the numbers, `table` maps each attribute of an Access-Accept or CoA-Request to an action,
//! `action` lists the possible actions, and `name` identifies an attribute in the configuration, the log and
//! the metrics.

mod action;
pub mod dictionary;
mod name;
mod stored;
pub mod table;

pub use action::{
    Action, AddressingAttribute, Direction, Family, MppeAttribute, QuotaAttribute, REPEATABLE_IN_COA,
    RateOrFilterAttribute, SessionAttribute, TunnelAttribute, UnsupportedRestriction,
};
pub use name::AttributeName;
pub use stored::{GrantField, StoredValue};
