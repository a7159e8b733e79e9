//! Commands from operators and RADIUS servers that change sessions or the node's settings.

pub(crate) mod blackholes;
pub(super) mod catch_up;
pub mod coa;
pub(super) mod disconnect;
pub(super) mod reload;
pub mod shutdown;
