//! RADIUS (RFC 2865, 2866, 5176): the packet codec, the interpretation of attributes, and the client. This
//! module does no I/O; the caller provides sockets, clocks and random numbers.
//!
//! `packet` and `attributes` parse and build packets, `authenticator` signs and verifies them, `client`
//! handles retransmission and server failover, and `request` builds an Access-Request. `classification`
//! splits a reply, `reply` and `rates_and_filters` apply the attribute table to it, and `attribute_results`
//! records the outcome of each attribute.

pub(crate) mod access_line;
pub mod attribute_results;
pub(crate) mod attributes;
pub mod authenticator;
mod builder;
mod cisco_acl;
pub mod classification;
pub mod client;
pub mod dry_run;
pub mod error;
pub mod packet;
pub mod quota;
pub mod radius_test_report;
mod rate_formats;
pub mod rates_and_filters;
pub mod reply;
pub mod request;
pub(crate) mod stored_values;
mod tunnel_attributes;
pub(crate) mod unsupported;
pub mod vrf_names;

pub use attributes::Attribute;
pub use authenticator::{verify_reply, verify_request};
pub use builder::Builder;
pub use dictionary::Code;
pub(crate) use error::AttributeValueError;
pub use error::{AttributeTooLong, VerifyError};
pub use holdfast_config::radius_attributes::dictionary;
pub use packet::Packet;
