//! Tests links through the public API: packet by packet with [`bench`], and as complete setups against a
//! scripted client with [`world`].
//!
//! Two server links cannot be paired, because each withholds the other's NCP request until its own is
//! acknowledged and committed. The test peer is therefore a separate implementation that shares no code with
//! the automaton.

mod bench;
mod world;

mod auth;
mod both;
mod calling;
mod dial_in;
mod echo;
mod gate;
mod ipcp;
mod ipv6cp;
mod lcp;
mod mppe;
mod properties;
mod proxy;
mod rejections;
