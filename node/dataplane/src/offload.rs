//! Segmentation and receive offload (GSO and GRO), which exchanges many packets with the kernel as one.
//!
//! A GSO packet has one IP header and one TCP or UDP header, followed by the payloads of several packets of
//! one flow. All payloads but the last have the same size. This module does no I/O.

pub mod coalesce;
pub mod split;
pub mod vnet;

pub use coalesce::Coalescer;
pub use split::GsoSplitLayout;
pub use vnet::VnetHeader;
