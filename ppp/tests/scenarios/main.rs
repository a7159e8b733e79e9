//! Tests links through the public API: packet by packet with [`fixture`], and as complete setups against a
//! scripted client with [`simulation`].
//!
//! Two server links cannot be paired, because each withholds the other's NCP request until its own is
//! acknowledged and committed. The test peer is therefore a separate implementation that shares no code with
//! the automaton.

mod fixture;
mod simulation;

mod auth;
mod client_role;
mod commit_gate;
mod dial_in;
mod dual_stack;
mod echo;
mod ipcp;
mod ipv6cp;
mod lcp;
mod mppe;
mod properties;
mod proxy;
mod reject_rate_limit;
