//! The daemon's other crates, under the module names that they have always had in this one.

pub use holdfast_aaa as aaa;
pub use holdfast_common::{api, logging, metrics, names, support, throttled};
pub use holdfast_config as config;
pub use holdfast_config::attributes;
pub use holdfast_control::{actors, engine};
pub use holdfast_datapath::{anycast, io};
pub use holdfast_dataplane as dataplane;
pub use holdfast_lns as lns;
pub use holdfast_runtime::{accounting, members, messages, peers, table, traffic};
