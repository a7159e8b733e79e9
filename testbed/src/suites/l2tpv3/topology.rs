//! Topology of the L2TPv3 tests: two namespaces on one link. `near` dials, and `far` answers.

use std::net::{IpAddr, SocketAddr};
use std::path::{Path, PathBuf};
use std::process::Command;

use holdfast_host::{Error, Result};
use holdfast_lab::namespace::Namespace;
use holdfast_lab::node_config::{NodeUnderTest, Settings, USER};
use holdfast_lab::topology::Veth;

pub(crate) const SECRET: &str = "the first secret";
/// The settings of the answering node's `[[lac]]`.
pub(super) const LAC: &str = "host_name = \"*\"\nversions = [2, 3]\nsecret = \"the first secret\"";

#[derive(Debug)]
pub(crate) struct NamespacePair {
    pub near: Namespace,
    pub far: Namespace,
    /// The addresses of `near` and `far`.
    pub ends: [IpAddr; 2],
    program: PathBuf,
}

impl NamespacePair {
    pub(crate) fn build(program: &Path, is_ipv6: bool) -> Result<Self> {
        let (near, far) = (Namespace::create("near")?, Namespace::create("far")?);
        let (network, suffix) = if is_ipv6 { ("2001:db8::", "/64 nodad") } else { ("192.0.2.", "/24") };
        let ends = [1, 2].map(|host| format!("{network}{host}").parse::<IpAddr>().expect("an address"));
        Veth::create([(&near, "eth0"), (&far, "eth0")], "")?.up(ends.map(|end| format!("{end}{suffix}")))?;
        Ok(Self { near, far, ends, program: program.to_owned() })
    }

    /// Starts a node in `near` (0) or `far` (1). It has three shards, to exercise the steering of packets to
    /// their threads.
    pub(super) fn start(&self, end: usize, settings: Settings) -> Result<NodeUnderTest> {
        let namespace = [&self.near, &self.far][end];
        let settings = Settings {
            shards: 3,
            tun: "always",
            listen: Some(SocketAddr::new(self.ends[end], 1701)),
            launcher: namespace.launcher(),
            ..settings
        };
        NodeUnderTest::start(&self.program, &settings)
    }

    /// `holdfast call` from `near` to `far`. `arguments` are separated by spaces.
    pub(super) fn call(&self, secret: &str, arguments: &str) -> Command {
        self.call_from(&self.near, secret, arguments)
    }

    pub(crate) fn call_from(&self, namespace: &Namespace, secret: &str, arguments: &str) -> Command {
        let mut call = namespace.command(&self.program);
        call.args(["call", &SocketAddr::new(self.ends[1], 1701).to_string(), "--user", USER])
            .args(arguments.split(' '));
        call.env("HOLDFAST_CALL_PASSWORD", USER).env("HOLDFAST_CALL_SECRET", secret);
        call
    }
}

/// Everything that a command prints, whether it succeeds or not.
pub(crate) fn printed(mut command: Command) -> Result<String> {
    let output = command.output().map_err(Error::unmet)?;
    Ok(String::from_utf8_lossy(&[output.stdout, output.stderr].concat()).into_owned())
}

/// Kills the node with SIGKILL and starts it again.
pub(super) fn restart(node: &mut NodeUnderTest) -> Result<()> {
    node.daemon.kill().and_then(|()| node.daemon.start()).map_err(Error::unmet)
}

/// Kills the node, and starts it again without its data.
pub(super) fn restart_without_data(node: &mut NodeUnderTest) -> Result<()> {
    node.daemon.kill()?;
    std::fs::remove_dir_all(node.data_dir()).map_err(Error::unmet)?;
    node.daemon.start().map_err(Error::unmet)
}

/// Adds the end of both nodes' logs to an error.
pub(super) fn with_logs(error: Error, [near, far]: &[NodeUnderTest; 2]) -> Error {
    Error::unmet(format!("{error}\n{}\n{}", near.daemon.tail(), far.daemon.tail()))
}
