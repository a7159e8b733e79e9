//! A cluster in network namespaces, with BGP routers and simulated LACs. The chaos scenarios, the cluster benchmarks and
//! the demo run on it.

pub mod ailments;
pub mod bed;
pub mod disks;
pub mod error;
pub mod features;
pub mod lines;
pub mod membership;
pub mod mesh;
pub mod next_lns;
pub mod node;
pub mod outage;
pub mod real_client;
pub mod relay;
pub mod router;
pub mod speaker;
pub mod stage;
pub mod standing;
pub mod verdict;
pub mod wall;

pub use bed::{ANYCAST, Bed, CORE, Settings};
pub use error::{Error, Result};
pub use node::{Member, Node, View};
pub use router::{Program, Routers};
pub use stage::{Setting, Stage};
pub use verdict::{Spread, Summary, Verdict};

/// Required programs and their Debian packages.
pub const NEEDED: &[(&str, &str)] = &[
    ("ip", "iproute2"),
    ("bird", "bird2"),
    ("cc", "gcc"),
    ("ethtool", "ethtool"),
];
