//! Read-only queries about sessions, subscribers, sites and the node.

pub(super) mod address_history;
pub mod call_events;
pub(super) mod counters;
mod customer_lines;
pub(super) mod diagnosis;
pub(super) mod fast_path;
mod gone_lacs;
pub(super) mod ipsec;
mod ipv6;
pub(crate) mod local_diagnosis;
mod moved_peers;
mod placement;
pub(crate) mod problems;
pub(super) mod pseudowires;
pub(super) mod quality;
pub mod realm_view;
pub(super) mod search;
mod selection;
mod service_sources;
pub(super) mod session_info;
pub(super) mod sites;
pub(crate) mod status_warnings;
pub(super) mod subscriber_grouping;
pub(crate) mod trace;
pub mod web_queries;
pub(super) mod why;
