//! Tables and packets for the tests of this crate, of `common` and of `datapath`, which compile these files once more.
//!
//! They are no crate, since the types of a crate under test are not those of the same crate as a dependency.

pub mod entries;
pub mod filters;
pub mod gso;
pub mod large;
pub mod packets;
pub mod random;
