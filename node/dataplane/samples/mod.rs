//! Sample table entries and packets for the tests of this crate. The tests of other crates compile these
//! files too.
//!
//! They cannot be a crate of their own, because the types of a crate under test differ from the types of the
//! same crate as a dependency.

pub mod builder;
pub mod entries;
pub mod filters;
pub mod gso;
pub mod gso_packet;
pub mod packets;
pub mod random;
