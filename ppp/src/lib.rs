//! PPP for a network server: framing, the RFC 1661 automaton, LCP, PAP, CHAP, IPCP, IPV6CP, and CCP for MPPE.
//!
//! ```text
//!             frames                    ppp::Link
//!   peer <-----------------> frame ---> [gate] ---> PhaseMachine
//!                                         |           |-- lcp   (Negotiator + LcpOptions)
//!                     Commit / accepted   |           |-- auth  (PAP, CHAP-MD5, MS-CHAPv2)
//!                                         |           |-- ccp   (Negotiator + MppeOptions)
//!   session table <-----------------------+           `-- ncps  (Negotiator + IpcpOptions, ...)
//! ```
//!
//! The crate uses no sockets, clocks, tasks or entropy. The application supplies the time as a
//! [`std::time::Duration`] since an arbitrary fixed origin, and randomness as a seed. Drive a [`Link`] with
//! `handle_input` and `handle_timeout`, then drain `poll_output` and get the next deadline from
//! `poll_timeout`.
//!
//! [`Client`] is the subscriber's side, for test calls. It uses the same automaton with a client's options,
//! and commits nothing to a session table.
//!
//! Invariant: the peer sees a network protocol enter or leave the Opened state only after the application has
//! committed that change and called [`Link::commit_accepted`].

#![cfg_attr(not(test), deny(clippy::disallowed_macros, clippy::disallowed_methods, clippy::disallowed_types))]

pub mod auth;
mod automaton;
mod ccp;
mod client;
mod disconnect_cause;
pub mod frame;
pub mod iana;
mod ipcp;
mod ipv6cp;
mod lcp;
mod link;
pub mod mppe;
mod ncp;
mod negotiator;
pub mod packet;
mod proxy;
mod random;
mod secret;

pub use auth::{AuthMethod, AuthRequest, Credential, Login, Verdict};
pub use client::{Client, ClientEvent, ClientFailure};
pub use disconnect_cause::{Cause, Direction};
pub use ipcp::IpcpConfig;
pub use ipv6cp::{InterfaceId, Ipv6cpConfig};
pub use link::{Calling, Counter, Handed, Link, LinkConfig, OpenLink, OpenNcp, Output, Transition};
pub use ncp::{Ncp, NcpConfig};
pub use proxy::Proxy;
pub use random::{Random, Seed};
pub use secret::Secret;
