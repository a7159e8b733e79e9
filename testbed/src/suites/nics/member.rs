//! Controls and inspects one node of the [`NicTopology`](super::topology::NicTopology).

use std::net::TcpStream;
use std::path::Path;
use std::process::Command;
use std::time::Duration;

use holdfast_api::FastPathStatus;
use holdfast_host::command::run;
use holdfast_host::{Error, Result};
use holdfast_lab::namespace::Namespace;
use holdfast_lab::node_config::{NodeUnderTest, Settings};
use serde_json::Value;

use super::topology::NicKind;
use crate::suites::keeper::wait_for;

/// A node in its own network namespace.
#[derive(Debug)]
pub(crate) struct Member {
    pub id: u8,
    pub node: NodeUnderTest,
    pub namespace: Namespace,
    wiring: NicKind,
}

impl Member {
    pub(crate) fn new(
        id: u8,
        namespace: Namespace,
        program: &Path,
        wiring: NicKind,
        settings: Settings,
    ) -> Result<Self> {
        let launcher = namespace.launcher();
        let node = NodeUnderTest::with(program, &Settings { launcher, ..settings });
        let mut node = node.map_err(|source| Error::io("configuration", source))?;
        if wiring == NicKind::Veth {
            node.daemon.set_environment("HOLDFAST_FAULT_INJECTION", "link-resets");
        }
        Ok(Self { id, node, namespace, wiring })
    }

    /// Waits for the links and for LACP. The router refuses the connection as soon as it is reachable.
    pub(crate) fn wait_for_router(&self) -> Result<()> {
        let is_refused = |network| {
            let connected =
                TcpStream::connect_timeout(&([10, network, self.id, 1], 9).into(), Duration::from_secs(1));
            connected.is_err_and(|error| error.kind() == std::io::ErrorKind::ConnectionRefused)
        };
        wait_for("the router", || self.namespace.enter(|| (1..=3).all(is_refused)))
    }

    /// Runs a `holdfast` command with this node's configuration.
    pub(crate) fn cli(&self, words: &str) -> Result<String> {
        let config = self.node.config_file();
        run(Command::new(&self.node.program).args(words.split(' ')).arg("--config").arg(config))
    }

    /// Ends the keeper process, which holds the XDP program while the daemon is down, and so detaches the
    /// program.
    pub(crate) fn end_keeper(&self) -> Result<()> {
        run(self.namespace.command(&self.node.program).args(["keeper", "--end"])).map(drop)
    }

    /// Returns the fast path status, or the default value if the node does not respond.
    pub(crate) fn fast_path(&self) -> FastPathStatus {
        let status = self.node.status().ok();
        status.and_then(|status| status.fast_path).unwrap_or_default()
    }

    /// Waits until the fast path uses the NICs below `access` and `core`, and the keeper holds it.
    pub(crate) fn wait_for_fast_path(&self) -> Result<()> {
        let nics: &[&str] = match self.wiring {
            NicKind::Veth => &["access", "core"],
            NicKind::Igb => &["bond"],
        };
        wait_for(&format!("the fast path of node {}", self.id), || {
            let fast = self.fast_path();
            Ok(fast.linger_s > 0 && nics.iter().all(|nic| fast.interfaces.iter().any(|open| open == nic)))
        })
    }

    /// The number of interfaces with an XDP program among those that `ip link show` lists for `which`.
    pub(crate) fn programs(&self, which: &str) -> Result<usize> {
        Ok(self.namespace.ip(&format!("link show {which}"))?.matches("prog/xdp").count())
    }

    /// Returns the number of link resets so far. On igb it is the kernel's count. On veth it is the number of
    /// logged operations that would have reset a real link.
    pub(crate) fn resets(&self) -> Result<usize> {
        if self.wiring == NicKind::Veth {
            return Ok(self.log().matches("which resets its link").count());
        }
        let files = ["left", "right", "spare"].map(|nic| format!("/sys/class/net/{nic}/carrier_down_count"));
        let counts = run(self.namespace.command("cat").args(files))?;
        counts.lines().map(|count| count.parse::<usize>().map_err(Error::unmet)).sum()
    }

    /// Whether the table that BIRD would announce has any route.
    pub(crate) fn is_announced(&self) -> Result<bool> {
        Ok(self.namespace.ip("route show table all")?.contains("table 1701"))
    }

    /// The number of tunnel groups that this member owns.
    pub(crate) fn groups(&self) -> Result<u64> {
        let status: Value =
            serde_json::from_str(&self.cli("cluster status --json")?).map_err(Error::unmet)?;
        let mut nodes = status["nodes"].as_array().into_iter().flatten();
        let groups = nodes.find(|node| node["id"] == self.id).and_then(|node| node["groups"].as_u64());
        groups.ok_or_else(|| Error::unmet(format!("node {} is missing in {status}", self.id)))
    }

    /// Moves the default route to `spare`.
    pub(crate) fn use_spare(&self) -> Result<()> {
        self.namespace.ip(&format!("route replace default via 10.3.{}.1", self.id)).map(drop)
    }

    pub(crate) fn log(&self) -> String {
        self.node.daemon.printed().unwrap_or_default()
    }
}
