//! Configures, starts, stops and queries the Holdfast daemon in the lab's LNS namespace.

use std::fmt::Write as _;
use std::fs::File;
use std::net::Ipv4Addr;
use std::path::PathBuf;
use std::process::{ExitStatus, Stdio};
use std::time::Duration;

use holdfast_api::types::SessionInfo;
use holdfast_host::command::current_executable;
use holdfast_host::wait;
use holdfast_host::{Error, Result};
use nix::sys::signal::Signal;

use super::node_handle::NodeHandle;
use super::process::ProcessGroup;
use super::{LNS_ADDRESS, Lab};

const LOG: &str = "holdfast.log";
const START_TIMEOUT: Duration = Duration::from_secs(15);
const STOP_TIMEOUT: Duration = Duration::from_secs(30);

/// Password of all test users, such as [`USERS`].
pub const PASSWORD: &str = "correct horse";
pub const USERS: [&str; 4] = ["alice", "bob", "carol", "dave"];
/// An additional user with a static address, and therefore at most one session.
pub const FIXED_USER: &str = "erin";
pub const FIXED_ADDRESS: Ipv4Addr = Ipv4Addr::new(100, 64, 0, 200);
/// A user without IPv4.
pub const IPV6_USER: &str = "frank";
/// Pool of /64 link prefixes. Like the delegation pool and the DNS server below, it is configured only if
/// IPv6 is enabled.
pub const LINK_POOL: &str = "2001:db8:100::/48";
pub const DELEGATED_POOL: &str = "2001:db8:200::/40";
pub const DNS6: &str = "2001:db8:ff::53";

/// Daemon settings that vary between tests.
#[derive(Debug, Clone)]
pub struct Settings {
    /// Authentication methods, as named in the configuration file.
    pub auth: &'static [&'static str],
    /// The tunnel secret; with one, the server challenges the client.
    pub secret: Option<&'static str>,
    /// MRU and MTU in bytes.
    pub mru: u16,
    /// DNS server assigned to subscribers.
    pub dns: Option<Ipv4Addr>,
    /// Whether the pool has IPv6.
    pub ipv6: bool,
    /// Whether the XDP fast path may be used.
    pub fast_path: bool,
    /// Whether the daemon sends HELLOs and LCP echoes.
    pub keepalives: bool,
    /// Additional lines of the `[[lac]]` section.
    pub lac: &'static str,
    /// Further sections of the configuration.
    pub sections: String,
}

impl Default for Settings {
    fn default() -> Self {
        Self {
            auth: &["chap-md5", "ms-chap-v2", "pap"],
            secret: None,
            mru: 1492,
            dns: None,
            ipv6: false,
            fast_path: false,
            keepalives: true,
            lac: "",
            sections: String::new(),
        }
    }
}

/// A daemon with its own data directory. It is killed on drop.
#[derive(Debug)]
pub struct Server<'a> {
    lab: &'a Lab,
    process: Option<ProcessGroup>,
    handle: NodeHandle,
}

impl std::ops::Deref for Server<'_> {
    type Target = NodeHandle;

    fn deref(&self) -> &NodeHandle {
        &self.handle
    }
}

impl<'a> Server<'a> {
    /// Writes the configuration, starts the daemon, and waits until its control socket responds.
    pub fn start(lab: &'a Lab, settings: &Settings) -> Result<Self> {
        let path = configuration_path(lab);
        crate::node_config::write(&path, &configuration(lab, settings))
            .map_err(|source| Error::io(&path, source))?;
        let mut handle = NodeHandle::new(&program(), &path, &lab.directory().join(LOG));
        handle.launcher = lab.lns.launcher();
        let mut server = Self { lab, process: None, handle };
        server.resume()?;
        Ok(server)
    }

    /// Starts the daemon with its existing data directory.
    pub fn resume(&mut self) -> Result<()> {
        let path = self.lab.directory().join(LOG);
        let failed = |source| Error::io(&path, source);
        let log = File::options().create(true).append(true).open(&path).map_err(failed)?;
        let mut command = self.command(&["run"]);
        command.stdin(Stdio::null()).stdout(log.try_clone().map_err(failed)?).stderr(log);
        let process = self.process.insert(ProcessGroup::spawn(&mut command)?);
        wait::wait_until("holdfast answers", START_TIMEOUT, || match process.status() {
            Some(status) => {
                Err(Error::unmet(format!("holdfast ended with {status} at its start\n{}", self.handle.log())))
            }
            None => Ok(self.handle.status().is_ok()),
        })
    }

    /// Kills the daemon with SIGKILL.
    pub fn kill(&mut self) {
        if let Some(mut process) = self.process.take() {
            process.kill();
        }
    }

    /// Sends SIGTERM and returns the exit status.
    pub fn terminate(&mut self) -> Result<ExitStatus> {
        let mut process = self.process.take().ok_or_else(|| Error::unmet("holdfast is not running"))?;
        process.signal(Signal::SIGTERM)?;
        process.wait(STOP_TIMEOUT).map_err(|error| Error::unmet(format!("{error}\n{}", self.log())))
    }

    /// Returns the sessions that `holdfast sessions --json` lists.
    pub fn sessions(&self) -> Result<Vec<SessionInfo>> {
        self.json(&["sessions"])
    }
}

/// Returns the path of the `holdfast` binary, which is next to this executable.
fn program() -> PathBuf {
    current_executable().with_file_name("holdfast")
}

fn configuration_path(lab: &Lab) -> PathBuf {
    lab.directory().join("holdfast.toml")
}

fn configuration(lab: &Lab, settings: &Settings) -> String {
    let directory = lab.directory().display();
    let mut text = format!(
        r#"[node]
name = "lab"
data_dir = "{directory}/data"
listen = ["{LNS_ADDRESS}:1701"]
shards = 2

[tun]
enabled = "always"
{fast_path}

[log]
level = "info"

[api]
socket = "{directory}/holdfast.sock"

[ppp]
mru = {mru}
mtu = {mru}
auth = {auth:?}
{dns}
{dns6}
{keepalives}
[[pool]]
name = "default"
prefixes = ["100.64.0.0/24"]
{prefixes}

[[lac]]
name = "any"
host_name = "*"
{lac}
"#,
        lac = settings.lac,
        keepalives =
            if settings.keepalives { "" } else { "echo_interval = '0s'\n[l2tp]\nhello_interval = '0s'" },
        mru = settings.mru,
        fast_path = if settings.fast_path { "" } else { "fast_path = []" },
        auth = settings.auth,
        dns = settings.dns.map_or_else(String::new, |dns| format!("dns = [\"{dns}\"]")),
        dns6 = if settings.ipv6 { format!("dns6 = [{DNS6:?}]\n") } else { String::new() },
        prefixes = if settings.ipv6 {
            format!("link_prefixes = [{LINK_POOL:?}]\ndelegated_prefixes = [{DELEGATED_POOL:?}]\n")
        } else {
            String::new()
        },
    );
    if let Some(secret) = settings.secret {
        writeln!(text, "secret = {secret:?}\nrequire_challenge = true")
            .expect("writing to a string cannot fail");
    }
    for user in USERS.into_iter().chain([FIXED_USER]) {
        writeln!(text, "\n[[user]]\nname = {user:?}\npassword = {PASSWORD:?}")
            .expect("writing to a string cannot fail");
    }
    writeln!(text, "address = \"{FIXED_ADDRESS}\"").expect("writing to a string cannot fail");
    writeln!(text, "\n[[user]]\nname = {IPV6_USER:?}\npassword = {PASSWORD:?}\nipv4 = false")
        .expect("writing to a string cannot fail");
    text.push_str(&settings.sections);
    text
}
