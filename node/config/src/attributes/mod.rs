//! The RADIUS attributes that Holdfast knows, and what it does with each. Data only: `aaa::radius` reads the values.
//!
//! `dictionary` has the numbers, `table` decides what happens to each attribute of an Access-Accept or CoA-Request, `action` lists the
//! possible decisions, and `name` identifies an attribute in the configuration, the log and the metrics.

mod action;
pub mod dictionary;
#[cfg(test)]
mod manual;
mod name;
pub mod table;

pub use action::{Action, Direction, Family, Mppe, Network, Service, Session, Unsupported};
pub use name::AttributeName;
