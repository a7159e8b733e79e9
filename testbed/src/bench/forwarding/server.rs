//! Starts Holdfast or l2tpns for a benchmark, in the server namespace and on the server's cores.

use std::fmt;
use std::net::SocketAddr;
use std::path::Path;

use holdfast_host::{Error, Result};
use holdfast_lab::node_config::{NodeUnderTest, Settings};
use serde::{Deserialize, Serialize};

use super::cores::CpuCoreAssignment;
use super::l2tpns::L2tpns;
use super::topology::{BenchTopology, POOL, SERVER};

/// Returns configuration that limits the test user to `rate` Mbit/s. It must directly follow the `[[user]]`
/// section.
pub(super) fn policy(rate: u32) -> String {
    format!(
        "policy = \"shaped\"\n\n[[policy]]\nname = \"shaped\"\nrate_up = \"{rate}M\"\nrate_down = \"{rate}M\"\n"
    )
}

/// Like [`policy`], plus `count` filter rules that do not match the load.
pub(crate) fn rules(rate: u32, count: u8) -> String {
    let rules = (0..count).map(|number| format!("\"deny both ip from any to 10.0.{number}.0/24\""));
    let rules = rules.collect::<Vec<_>>().join(", ");
    let policy = policy(rate);
    format!("{policy}filters = [\"few\"]\n\n[[filter]]\nname = \"few\"\nrules = [{rules}]\n")
}

/// Enables the fast path on both server interfaces.
const FAST_PATH: &str = "fast_path = [\"access\", \"core\"]\n";
const SLOW_PATH: &str = "fast_path = []\n";

/// The server or Holdfast configuration under test.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize, clap::ValueEnum)]
#[serde(rename_all = "lowercase")]
pub(crate) enum ServerKind {
    Holdfast,
    L2tpns,
    /// The `--baseline` binary.
    #[value(skip)]
    Baseline,
    /// Holdfast with rates, where it is compared with itself.
    #[value(skip)]
    Rated,
    /// Holdfast that passes sessions on to another LNS.
    #[value(skip)]
    Forwarding,
    /// Holdfast with its fast path.
    #[value(skip)]
    Fast,
    /// The same with a rate and filters for each session.
    #[value(skip)]
    Ruled,
    /// Holdfast with L2TPv3.
    #[value(skip)]
    V3,
    /// The same with its fast path.
    #[value(skip)]
    FastV3,
    /// No LNS: the kernel routes the bare packets.
    #[value(skip)]
    Kernel,
    /// A minimal forwarder between a TUN device and a socket, which shows the limit of the offloads
    Bare,
}

impl ServerKind {
    pub(crate) fn is_v3(self) -> bool {
        matches!(self, Self::V3 | Self::FastV3)
    }
}

impl fmt::Display for ServerKind {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Holdfast => "holdfast",
            Self::L2tpns => "l2tpns",
            Self::Baseline => "baseline",
            Self::Rated => "with-rates",
            Self::Forwarding => "forwarding",
            Self::Fast => "fast-path",
            Self::Ruled => "fast-path-with-rules",
            Self::V3 => "l2tpv3",
            Self::FastV3 => "fast-path-l2tpv3",
            Self::Kernel => "kernel",
            Self::Bare => "bare",
        })
    }
}

/// A running server. Dropping it stops the server.
#[derive(Debug)]
pub(crate) enum Server {
    Holdfast(NodeUnderTest),
    L2tpns(L2tpns),
}

impl Server {
    /// Starts an LNS and waits until it answers LACs. `settings` apply only to Holdfast; l2tpns has one
    /// thread.
    pub(super) fn start(
        kind: ServerKind,
        bed: &BenchTopology,
        cores: &CpuCoreAssignment,
        settings: Settings,
        program: &Path,
    ) -> Result<Self> {
        let list = cores.server_list();
        let tun_lines = match kind {
            ServerKind::L2tpns => return L2tpns::start(bed, &list).map(Self::L2tpns),
            ServerKind::Bare | ServerKind::Kernel => {
                return Err(Error::unmet("a bare forwarder takes no calls"));
            }
            ServerKind::Fast | ServerKind::Ruled | ServerKind::FastV3 => FAST_PATH,
            ServerKind::Holdfast
            | ServerKind::Baseline
            | ServerKind::Rated
            | ServerKind::Forwarding
            | ServerKind::V3 => SLOW_PATH,
        };
        let settings = Settings {
            tun: "always",
            tun_lines: tun_lines.to_owned(),
            listen: Some(SocketAddr::from(SERVER)),
            pool: POOL,
            launcher: bed.server.pinned_launcher(&list),
            ..settings
        };
        NodeUnderTest::start(program, &settings).map(Self::Holdfast)
    }

    pub(super) fn pid(&self) -> u32 {
        match self {
            Self::Holdfast(node) => node.daemon.pid().unwrap_or_default(),
            Self::L2tpns(server) => server.pid(),
        }
    }

    /// Returns the server's last log lines, for error messages.
    pub(crate) fn log_tail(&self) -> String {
        match self {
            Self::Holdfast(node) => node.daemon.tail(),
            Self::L2tpns(_) => String::new(),
        }
    }
}
