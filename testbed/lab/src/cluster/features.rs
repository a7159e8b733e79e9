//! The configuration of the nodes and their peers for each optional feature.

pub mod ipsec;
pub(crate) mod l2tpv3;
pub mod mppe;
pub mod radius;
