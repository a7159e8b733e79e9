//! Forwarding benchmarks. Holdfast and l2tpns run alternately on the same cores, in network namespaces of one
//! machine.

mod aggregate;
mod anchored;
pub(crate) mod bed;
mod calls;
mod cell;
mod coalesce;
mod cores;
mod counter;
pub(super) mod cpu;
mod ethernet;
mod fast;
mod first_packet;
mod l2tpns;
mod lanes;
mod latency;
mod load;
mod mix;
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
mod shaping;
mod stand;
pub(crate) mod steering;
mod table;
mod tcp;
mod udp;
mod wheel;

pub use aggregate::aggregate;
pub use anchored::anchored;
pub use cell::quick_cells;
pub use ethernet::ethernet;
pub use fast::BY_KERNEL;
pub use mix::isp_mix;
pub use options::PathOptions;
pub use server::Kind;
pub use shaping::shaping;
