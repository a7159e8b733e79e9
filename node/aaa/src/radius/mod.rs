//! RADIUS (RFC 2865, 2866, 5176): packets, what they say of a subscriber, and the client's decisions. Pure: sockets, clocks and random
//! numbers are the caller's.
//!
//! `packet` and `attributes` read and write octets, `authenticator` signs and checks them, `client` finds a server that answers, and
//! `request` writes an Access-Request. `items` takes a reply apart, `reply` and `service` apply the table of attributes to it, and `findings`
//! records what became of each attribute.

pub mod access_line;
mod access_list;
pub mod attributes;
pub mod authenticator;
pub mod client;
pub mod dry_run;
pub mod error;
pub mod findings;
pub mod items;
pub mod packet;
mod rate;
pub mod reply;
pub mod request;
pub mod service;
mod tunnels;

pub use crate::attributes::dictionary;
pub use attributes::{Attribute, Builder};
pub use authenticator::{verify_reply, verify_request};
pub use dictionary::Code;
pub use error::{Malformed, TooLong, Unverified, WrongValue};
pub use packet::Packet;
