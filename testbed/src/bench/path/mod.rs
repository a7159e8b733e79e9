//! The data path beside l2tpns's: both servers in turn on the same cores, in namespaces of one machine.

mod anchored;
pub(crate) mod bed;
mod calls;
mod cell;
mod coalesce;
mod cores;
mod counter;
pub(super) mod cpu;
mod fast;
mod first_packet;
mod l2tpns;
mod lanes;
mod latency;
mod load;
mod next_lns;
mod options;
pub(crate) mod packet;
mod pump;
mod rate;
pub mod results;
mod run;
mod search;
mod server;
pub(crate) mod sessions;
mod stand;
pub(crate) mod steering;
mod table;
mod tcp;
mod udp;
mod wheel;

pub use anchored::anchored;
pub use cell::quick_cells;
pub use fast::BY_KERNEL;
pub use options::PathOptions;
pub use server::Kind;
