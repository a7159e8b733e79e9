//! Two namespaces on one link: `near` dials, and `far` answers.

use std::net::{IpAddr, SocketAddr};
use std::path::{Path, PathBuf};
use std::process::Command;

use holdfast_host::command::run;
use holdfast_host::{Error, Result};
use holdfast_lab::namespace::Namespace;
use holdfast_lab::node_config::{NodeUnderTest, Settings, USER};

pub const SECRET: &str = "the first secret";
/// The keys of the answering node's `[[lac]]`.
pub const LAC: &str = "host_name = \"*\"\nversions = [2, 3]\nsecret = \"the first secret\"";

#[derive(Debug)]
pub struct Bed {
    pub near: Namespace,
    pub far: Namespace,
    /// Their addresses, in this order.
    pub ends: [IpAddr; 2],
    program: PathBuf,
}

impl Bed {
    pub fn build(program: &Path, is_ipv6: bool) -> Result<Self> {
        let (near, far) = (Namespace::create("near")?, Namespace::create("far")?);
        near.ip(&format!(
            "link add eth0 type veth peer name eth0 netns {}",
            far.name()
        ))?;
        let (network, suffix) = if is_ipv6 {
            ("2001:db8::", "/64 nodad")
        } else {
            ("192.0.2.", "/24")
        };
        let ends = [1, 2].map(|host| format!("{network}{host}").parse::<IpAddr>().expect("an address"));
        for (namespace, address) in [&near, &far].into_iter().zip(ends) {
            namespace.ip(&format!("addr add dev eth0 {address}{suffix}"))?;
            namespace.ip("link set eth0 up")?;
        }
        Ok(Self {
            near,
            far,
            ends,
            program: program.to_owned(),
        })
    }

    /// Starts a node in `near` (0) or `far` (1). Its shards test the steering.
    pub fn start(&self, end: usize, settings: Settings) -> Result<NodeUnderTest> {
        let namespace = [&self.near, &self.far][end];
        let settings = Settings {
            shards: 3,
            tun: "always",
            listen: Some(SocketAddr::new(self.ends[end], 1701)),
            launcher: ["ip", "netns", "exec", namespace.name()]
                .map(str::to_owned)
                .to_vec(),
            ..settings
        };
        let mut node = NodeUnderTest::with(&self.program, &settings).map_err(Error::unmet)?;
        node.daemon.start().map_err(Error::unmet)?;
        Ok(node)
    }

    /// Runs a command against a node's socket.
    pub fn ask(&self, node: &NodeUnderTest, arguments: &[&str]) -> Result<String> {
        run(Command::new(&self.program)
            .args(arguments)
            .arg("--socket")
            .arg(node.socket()))
    }

    /// Changes the text of a node's configuration, and reloads it.
    pub fn reload(&self, node: &NodeUnderTest, change: impl FnOnce(String) -> String) -> Result<()> {
        let file = node.folder().join("holdfast.toml");
        let text = std::fs::read_to_string(&file).map_err(Error::unmet)?;
        std::fs::write(file, change(text)).map_err(Error::unmet)?;
        self.ask(node, &["reload"]).map(drop)
    }

    /// `holdfast call` from `near` to `far`. `arguments` are separated by spaces.
    pub fn call(&self, secret: &str, arguments: &str) -> Command {
        self.call_from(&self.near, secret, arguments)
    }

    pub fn call_from(&self, namespace: &Namespace, secret: &str, arguments: &str) -> Command {
        let mut call = namespace.command(&self.program);
        call.args([
            "call",
            &SocketAddr::new(self.ends[1], 1701).to_string(),
            "--user",
            USER,
        ])
        .args(arguments.split(' '));
        call.env("HOLDFAST_CALL_PASSWORD", USER)
            .env("HOLDFAST_CALL_SECRET", secret);
        call
    }
}

/// Everything that a command prints, whether it succeeds or not.
pub fn printed(mut command: Command) -> Result<String> {
    let output = command.output().map_err(Error::unmet)?;
    Ok(String::from_utf8_lossy(&[output.stdout, output.stderr].concat()).into_owned())
}

/// `kill -9` and a new start.
pub fn restart(node: &mut NodeUnderTest) -> Result<()> {
    node.daemon
        .kill()
        .and_then(|()| node.daemon.start())
        .map_err(Error::unmet)
}
