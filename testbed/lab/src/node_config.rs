//! Generates the configuration of a node under test: loopback, one user, a large pool and very high limits.

use std::net::SocketAddr;
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};
use std::{fs, io};

use holdfast_config::L2tpConfig;
use holdfast_host::port::unused_port;
use holdfast_host::{Error, Result};

use crate::cleanup;
use crate::daemon::Daemon;
use crate::error::expect_that;
use crate::node_handle::NodeHandle;

/// Name and password of the one user.
pub const USER: &str = "bench";

/// A node with its own port, and a temporary directory for its data and control socket.
#[derive(Debug)]
pub struct NodeUnderTest {
    pub daemon: Daemon,
    handle: Box<NodeHandle>,
    /// Holds the data, log and configuration. Removed on drop.
    dir: tempfile::TempDir,
    data_dir: PathBuf,
}

/// Node settings that vary between tests.
#[derive(Clone, Debug)]
pub struct Settings {
    /// Number of packet threads. 0 means one per core.
    pub shards: usize,
    /// `[tun] enabled`.
    pub tun: &'static str,
    /// Address and port to listen on; absent: an unused port on loopback.
    pub listen: Option<SocketAddr>,
    /// Data directory. Defaults to a subdirectory of the node's temporary directory.
    pub data_dir: Option<PathBuf>,
    /// Limits on half-open tunnels: in total and per source.
    pub half_open: (u32, u32),
    /// SCCRQs per second and source.
    pub sccrq_rate: u32,
    /// The session limit of a node with a TUN interface, where it sizes the XDP maps. Other nodes get the
    /// highest limit.
    pub max_sessions: u32,
    /// Prefix of the pool.
    pub pool: &'static str,
    /// Additional lines of the `[[pool]]` section.
    pub pool_lines: String,
    /// The lines of the `[[lac]]` section, except `name`.
    pub lac: &'static str,
    /// Node ID in the cluster.
    pub id: u64,
    /// Further lines of the section `[tun]`.
    pub tun_lines: String,
    /// Further lines of the section `[l2tp]`.
    pub l2tp_lines: &'static str,
    /// Further sections.
    pub sections: String,
    /// Program and arguments to prepend to the node's command line.
    pub launcher: Vec<String>,
}

impl Default for Settings {
    fn default() -> Self {
        Self {
            shards: 0,
            tun: "never",
            listen: None,
            data_dir: None,
            half_open: (65_535, 65_535),
            sccrq_rate: 1_000_000,
            max_sessions: 200_000,
            pool: "100.64.0.0/10",
            pool_lines: String::new(),
            lac: r#"host_name = "*""#,
            id: 1,
            tun_lines: String::new(),
            l2tp_lines: "",
            sections: String::new(),
            launcher: Vec::new(),
        }
    }
}

impl Settings {
    /// Returns settings with the daemon's default SCCRQ limits.
    pub fn with_default_admission() -> Self {
        let L2tpConfig { half_open, half_open_per_source, sccrq_rate, .. } = L2tpConfig::default();
        let count = |limit: usize| u32::try_from(limit).expect("limits are small");
        Self { half_open: (count(half_open), count(half_open_per_source)), sccrq_rate, ..Self::default() }
    }
}

impl std::ops::Deref for NodeUnderTest {
    type Target = NodeHandle;

    fn deref(&self) -> &NodeHandle {
        &self.handle
    }
}

impl NodeUnderTest {
    /// Writes the configuration; starts nothing yet.
    pub fn new(program: &Path) -> io::Result<Self> {
        Self::with(program, &Settings::default())
    }

    /// Like [`Self::new`], with custom settings.
    pub fn with(program: &Path, settings: &Settings) -> io::Result<Self> {
        let dir = cleanup::temporary_dir("holdfast-testbed-")?;
        let address = match settings.listen {
            Some(address) => address,
            None => SocketAddr::from(([127, 0, 0, 1], unused_port()?)),
        };
        let file = dir.path().join("holdfast.toml");
        let data_dir = settings.data_dir.clone().unwrap_or_else(|| dir.path().join("data"));
        write(&file, &config(dir.path(), &data_dir, address, settings))?;
        Ok(Self {
            daemon: Daemon::with_config(settings.launcher.clone(), program, &file, address),
            handle: NodeHandle::new(program, &file, &file.with_file_name("log")).into(),
            dir,
            data_dir,
        })
    }

    /// Writes the configuration, starts the node, and waits until it listens.
    pub fn start(program: &Path, settings: &Settings) -> Result<Self> {
        let mut node = Self::with(program, settings).map_err(|source| Error::io("configuration", source))?;
        node.daemon.start()?;
        Ok(node)
    }

    pub fn spawn(&mut self) -> Result<()> {
        self.daemon.spawn().map_err(Error::unmet)
    }

    /// Kills the node and waits until its data directory is unlocked. With `[anycast]`, the daemon exits
    /// shortly after its parent process.
    pub fn kill(&mut self) -> Result<()> {
        self.daemon.kill()?;
        let lock = self.data_dir().join("lock");
        let free = fs::File::open(&lock).and_then(|lock| lock.lock());
        free.map_err(|source| Error::io(&lock, source))
    }

    pub fn terminate(&mut self) -> Result<()> {
        let status = self.daemon.terminate()?;
        expect_that(status.success(), || format!("the node ended with {status}"))
    }

    pub fn directory(&self) -> &Path {
        self.dir.path()
    }

    /// Returns the node's data directory.
    pub fn data_dir(&self) -> &Path {
        &self.data_dir
    }

    /// Kills the node and preserves its data, log and configuration for debugging. Returns their directory.
    pub fn preserve_files(mut self) -> io::Result<PathBuf> {
        self.daemon.kill().map_err(io::Error::other)?;
        Ok(cleanup::persist_dir(self.dir))
    }
}

/// Writes a configuration file that only its owner can read.
pub fn write(file: &Path, text: &str) -> io::Result<()> {
    fs::write(file, text)?;
    fs::set_permissions(file, fs::Permissions::from_mode(0o600))
}

/// Returns the configuration file of a node whose control socket is in `dir`.
pub fn config(dir: &Path, data_dir: &Path, address: SocketAddr, settings: &Settings) -> String {
    let (dir, data_dir) = (dir.display(), data_dir.display());
    let (half_open, half_open_per_source) = settings.half_open;
    let Settings {
        shards, tun, sccrq_rate, pool, pool_lines, lac, id, tun_lines, l2tp_lines, sections, ..
    } = settings;
    let max_sessions = if *tun == "never" { 1_000_000 } else { settings.max_sessions };
    format!(
        r#"[node]
name = "testbed"
host_name = "testbed"
id = {id}
data_dir = "{data_dir}"
listen = ["{address}"]
shards = {shards}

[tun]
enabled = "{tun}"
{tun_lines}
[log]
level = "info"

[api]
socket = "{dir}/holdfast.sock"
mode = "0600"

[l2tp]
half_open = {half_open}
half_open_per_source = {half_open_per_source}
sccrq_rate = {sccrq_rate}
max_tunnels = 60000
max_sessions = {max_sessions}
{l2tp_lines}
[[pool]]
name = "default"
prefixes = ["{pool}"]
{pool_lines}
[[lac]]
name = "any"
{lac}

[[user]]
name = "{USER}"
password = "{USER}"

{sections}"#
    )
}
