//! Debian's FreeRADIUS: fetched and unpacked into the cache, not installed, and run with a configuration of
//! its own on loopback.

mod certificates;
mod configuration;
mod database;
mod originate_coa;
mod sqlcounter;
mod stock;
mod stock_mysql;

use std::collections::BTreeMap;
use std::fs;
use std::net::Ipv4Addr;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::time::Duration;

use holdfast_host::wait;
use holdfast_host::{Error, Result};
use nix::sys::signal::Signal;

use super::apt::{DebianRelease, library_path};
use super::namespace::Namespace;
use super::process::ProcessGroup;
use crate::cleanup;
use configuration::ExtraConfig;

pub use certificates::SERVER_NAME;
pub(crate) use certificates::TlsFiles;
pub use stock_mysql::ConfigEdit;

/// The RADIUS shared secret.
pub const SECRET: &str = "lab-s3cret";

/// The server, its configuration and its test tools.
pub const PACKAGES: &[&str] =
    &["freeradius", "freeradius-config", "freeradius-common", "freeradius-utils", "libfreeradius3"];
/// Path of the default configuration within the packages.
const DEFAULT_CONFIG_DIR: &str = "etc/freeradius/3.0";
const READY: &str = "Ready to process requests";
/// For authentication and for accounting.
const STANDARD_PORTS: (u16, u16) = (1812, 1813);
const START_TIMEOUT: Duration = Duration::from_secs(30);

/// An accounting record as attribute names and values. A repeated attribute keeps its last value.
pub type AccountingRecord = BTreeMap<String, String>;

/// A running server; killed when dropped.
#[derive(Debug)]
pub struct FreeRadius {
    process: ProcessGroup,
    dir: tempfile::TempDir,
    pub auth_port: u16,
    pub acct_port: u16,
}

impl FreeRadius {
    /// Starts a server on free loopback ports. `users` is the text of its `users` file.
    pub fn start(users: &str) -> Result<Self> {
        Self::start_at(None, (Ipv4Addr::LOCALHOST, unused_ports()?), users, |_, _| Ok(ExtraConfig::default()))
    }

    /// Starts a server on a namespace's loopback, on the standard ports.
    pub fn start_in(namespace: &Namespace, users: &str) -> Result<Self> {
        Self::start_on(namespace, Ipv4Addr::LOCALHOST, users)
    }

    /// Starts a server on `address` in a namespace, on the standard ports. It accepts any client with the
    /// secret.
    pub fn start_on(namespace: &Namespace, address: Ipv4Addr, users: &str) -> Result<Self> {
        let more = |_: &Path, _: &Path| Ok(ExtraConfig::default());
        Self::start_at(Some(namespace), (address, STANDARD_PORTS), users, more)
    }

    /// Like [`Self::start_on`], but also accepts requests without a Message-Authenticator from `client`.
    pub fn start_with_legacy_client(
        namespace: &Namespace,
        address: Ipv4Addr,
        users: &str,
        client: Ipv4Addr,
    ) -> Result<Self> {
        let sites = format!(
            "client old {{\n  ipaddr = {client}\n  secret = {SECRET}\n  require_message_authenticator = no\n}}"
        );
        let more = |_: &Path, _: &Path| Ok(ExtraConfig { sites, ..ExtraConfig::default() });
        Self::start_at(Some(namespace), (address, STANDARD_PORTS), users, more)
    }

    /// Like [`Self::start_in`], with an SQL database for users whose names begin with `q`. It stores their
    /// accounting, counts their sessions, and leases them addresses from `leases` as the pool `sql`.
    pub(crate) fn start_with_database(
        namespace: &Namespace,
        users: &str,
        leases: &[Ipv4Addr],
    ) -> Result<Self> {
        let more = |tree: &Path, dir: &Path| database::prepare(tree, dir, leases);
        Self::start_at(Some(namespace), (Ipv4Addr::LOCALHOST, STANDARD_PORTS), users, more)
    }

    /// Like [`Self::start`], with SQL accounting for users whose names begin with `q`. `sqlcounter` deducts their
    /// traffic from the check attribute Max-Volume, and the reply has the rest as a quota.
    pub fn start_with_sqlcounter(users: &str) -> Result<Self> {
        Self::start_at(None, (Ipv4Addr::LOCALHOST, unused_ports()?), users, sqlcounter::prepare)
    }

    /// Starts a server that also listens for RadSec, with certificates from FreeRADIUS's own scripts.
    pub fn start_with_tls(users: &str) -> Result<(Self, TlsFiles)> {
        let port = holdfast_host::port::unused_port().map_err(|source| Error::io("FreeRADIUS", source))?;
        let mut files = None;
        let server = Self::start_at(None, (Ipv4Addr::LOCALHOST, unused_ports()?), users, |tree, dir| {
            let generated = certificates::make(tree, dir, port)?;
            let sites = certificates::site(&generated);
            files = Some(generated);
            Ok(ExtraConfig { sites, ..ExtraConfig::default() })
        })?;
        let files = files.expect("they were made before the server started");
        Ok((server, files))
    }

    /// Starts a server that sends a Disconnect-Request to `coa_port` for each accounting Start of the user
    /// `ada`. `lines` go into `pre-proxy` of the originating virtual server.
    pub fn start_with_disconnect(users: &str, coa_port: u16, lines: &str) -> Result<Self> {
        let more = |_: &Path, _: &Path| Ok(originate_coa::disconnect_on_start(coa_port, lines));
        Self::start_at(None, (Ipv4Addr::LOCALHOST, unused_ports()?), users, more)
    }

    /// Starts a server with Debian's default configuration, except for ports and directories. `lines` go into
    /// its `post-auth` section.
    pub fn start_as_shipped(users: &str, lines: &str) -> Result<Self> {
        let io = |source| Error::io("FreeRADIUS", source);
        let (tree, dir) = (unpacked()?, cleanup::temporary_dir("holdfast-freeradius-").map_err(io)?);
        let ports = unused_ports()?;
        stock::prepare(&tree, dir.path(), ports, users, lines)?;
        // Any test on this host may have drawn the inner tunnel's fixed port.
        let inner = format!("port = {}", unused_ports()?.0);
        stock::edit(dir.path(), "sites-available/inner-tunnel", &[("port = 18120", &inner)])?;
        Self::run(&tree, None, dir, ports)
    }

    /// Starts Debian's default configuration on all addresses of a namespace. The shell script `changes` first edits it
    /// as if it were installed.
    pub fn start_as_installed(namespace: &Namespace, users: &str, changes: &str) -> Result<Self> {
        let io = |source| Error::io("FreeRADIUS", source);
        let (tree, dir) = (unpacked()?, cleanup::temporary_dir("holdfast-freeradius-").map_err(io)?);
        stock::prepare(&tree, dir.path(), STANDARD_PORTS, users, "")?;
        stock::edit(dir.path(), "sites-available/default", &[("ipaddr = 127.0.0.1", "ipaddr = *")])?;
        let changes = changes.replace("/etc/freeradius/3.0", &dir.path().display().to_string());
        holdfast_host::command::run(Command::new("sh").args(["-ec", &changes]))?;
        Self::run(&tree, Some(namespace), dir, STANDARD_PORTS)
    }

    fn start_at(
        namespace: Option<&Namespace>,
        (address, ports): (Ipv4Addr, (u16, u16)),
        users: &str,
        prepare: impl FnOnce(&Path, &Path) -> Result<ExtraConfig>,
    ) -> Result<Self> {
        let tree = unpacked()?;
        let io = |source| Error::io("FreeRADIUS", source);
        let dir = cleanup::temporary_dir("holdfast-freeradius-").map_err(io)?;
        let path = dir.path();
        fs::write(path.join("users"), users).map_err(io)?;
        let more = prepare(&tree, path)?;
        let text = configuration::configuration(&tree, path, address, ports, &more);
        fs::write(path.join("radiusd.conf"), text).map_err(io)?;
        Self::run(&tree, namespace, dir, ports)
    }

    fn run(
        tree: &Path,
        namespace: Option<&Namespace>,
        dir: tempfile::TempDir,
        (auth_port, acct_port): (u16, u16),
    ) -> Result<Self> {
        let io = |source| Error::io("FreeRADIUS", source);
        let log = fs::File::create(dir.path().join("log")).map_err(io)?;
        let mut command = program(tree, "usr/sbin/freeradius", namespace);
        command.args(["-f", "-l", "stdout", "-d"]).arg(dir.path());
        command.stdin(Stdio::null()).stdout(log.try_clone().map_err(io)?).stderr(log);
        let mut server = Self { process: ProcessGroup::spawn(&mut command)?, dir, auth_port, acct_port };
        server.wait_ready()?;
        Ok(server)
    }

    fn wait_ready(&mut self) -> Result<()> {
        let log = || match self.process.status() {
            Some(status) => Err(Error::unmet(format!("FreeRADIUS: {status}\n{}", self.log()))),
            None => Ok(self.log()),
        };
        wait::wait_for("FreeRADIUS is ready", START_TIMEOUT, log, |log| log.contains(READY)).map(drop)
    }

    pub fn signal(&self, signal: Signal) -> Result<()> {
        self.process.signal(signal)
    }

    /// Returns the server's output.
    pub fn log(&self) -> String {
        fs::read_to_string(self.dir.path().join("log")).unwrap_or_default()
    }

    /// Returns the detail log of all Access-Requests, with FreeRADIUS's attribute names.
    pub fn requests(&self) -> String {
        fs::read_to_string(self.dir.path().join("requests")).unwrap_or_default()
    }

    /// Returns all accounting records received, including retransmissions.
    pub fn accounting(&self) -> Vec<AccountingRecord> {
        let text = self.records();
        // The server may be in the middle of writing the last record.
        let complete = text.rsplit_once("\n\n").map_or("", |(complete, _)| complete);
        let blocks = complete.split("\n\n").map(|block| {
            let pairs = block.lines().filter_map(|line| line.trim().split_once(" = "));
            pairs
                .map(|(name, value)| (name.to_owned(), value.trim_matches('"').to_owned()))
                .collect::<AccountingRecord>()
        });
        blocks.filter(|record| record.contains_key("Acct-Status-Type")).collect()
    }

    /// Returns the unparsed accounting detail log.
    pub fn records(&self) -> String {
        fs::read_to_string(self.dir.path().join("records")).unwrap_or_default()
    }
}

fn unused_ports() -> Result<(u16, u16)> {
    let port = || holdfast_host::port::unused_port().map_err(|source| Error::io("FreeRADIUS", source));
    Ok((port()?, port()?))
}

/// Returns a `radclient` command with its libraries and dictionaries. It reads the attributes to send from
/// standard input.
pub fn radclient(namespace: Option<&Namespace>) -> Result<Command> {
    Ok(program(&unpacked()?, "usr/bin/radclient", namespace))
}

fn program(tree: &Path, path: &str, namespace: Option<&Namespace>) -> Command {
    let libraries = library_path(tree, &["usr/lib/freeradius"]);
    let program = tree.join(path);
    let mut command = match namespace {
        Some(namespace) => namespace.command(program),
        None => Command::new(program),
    };
    command.env("LD_LIBRARY_PATH", libraries).arg("-D").arg(tree.join("usr/share/freeradius"));
    command
}

/// Returns the directory of the unpacked packages, downloading them if needed. An emulated machine has no network,
/// so it must contain them.
fn unpacked() -> Result<PathBuf> {
    match std::env::var_os(crate::qemu_machine::IN_MACHINE) {
        Some(_) => Ok("/".into()),
        None => DebianRelease::host().unpacked(PACKAGES),
    }
}
