//! Forwarding benchmarks. Holdfast and l2tpns run alternately on the same cores, in network namespaces of one
//! machine.

mod aggregate;
mod anchored;
mod cases;
mod coalesce;
mod cores;
mod counter;
pub(super) mod cpu;
mod ethernet;
mod fast_path;
mod first_packet;
mod fixture;
mod frame_loop;
mod l2tpns;
mod latency;
mod load;
mod load_builder;
mod mix;
mod next_lns;
mod one_rate;
mod options;
pub(crate) mod packet;
mod rate_limit;
mod rate_search;
pub mod results;
mod run;
mod server;
pub(crate) mod sessions;
mod setup_rate;
mod shaping;
pub(crate) mod steering;
mod table;
mod tcp;
pub(crate) mod topology;
mod tun_forwarder;
mod udp;

pub use aggregate::aggregate;
pub use anchored::anchored;
pub use cases::quick_case_names;
pub use ethernet::ethernet;
pub use fast_path::FAST_PATH_SHARE;
pub use mix::isp_mix;
pub use one_rate::{MIXED_RELEASES, one_rate};
pub use options::ForwardingOptions;
pub use server::ServerKind;
pub use shaping::shaping;
