//! A cluster in network namespaces, with BGP routers and simulated LACs. The chaos scenarios, the cluster
//! benchmarks and the demo run on it.

pub(crate) mod bgp_speaker;
pub mod disks;
pub mod error;
pub mod excuses;
pub mod features;
pub mod firewall;
pub mod fixture;
pub mod membership;
pub mod mesh;
mod new_calls;
pub mod next_lns;
pub mod node;
pub(crate) mod outage;
pub mod process_faults;
pub mod radius_relay;
pub mod real_client;
pub mod router;
pub mod scenario_result;
pub(crate) mod site_tunnels;
pub mod standing_checks;
pub mod topology;

pub use error::{Error, Result};
pub use fixture::{ChaosFixture, ScenarioParams};
pub use node::{MemberStatus, Node, ParsedClusterStatus};
pub use router::{RouterSetup, RoutingDaemon};
pub use scenario_result::{MedianAndMax, ScenarioResult, Summary};
pub use topology::{ANYCAST, CORE, ChaosLab, ChaosLabSettings, FIRST_LAC};

/// Required programs and their Debian packages.
pub const CHAOS_PROGRAMS: &[(&str, &str)] =
    &[("ip", "iproute2"), ("bird", "bird2"), ("cc", "gcc"), ("ethtool", "ethtool")];
