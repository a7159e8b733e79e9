//! Runs l2tpns, a third-party LNS, from Debian's package, which is unpacked but not installed.
//!
//! l2tpns reads /etc/l2tpns, so it gets its own mount namespace. It sends SIGTERM to its whole process group
//! on exit, so it gets its own process group. Even without cluster peers, it does not respond until it has
//! declared itself master.

use std::fs::{self, File};
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::time::Duration;

use holdfast_host::wait;
use holdfast_host::{Error, Result};

use super::apt::{DebianRelease, library_path};
use super::namespace::Namespace;
use super::process::ProcessGroup;
use crate::cleanup;

const PACKAGE: &str = "l2tpns";
/// Startup takes 1.5 s with the shortest timers.
const START_TIMEOUT: Duration = Duration::from_secs(20);
const MASTER_LOG_LINE: &str = "I am declaring myself the master!";

/// A running l2tpns; it is killed when dropped.
#[derive(Debug)]
pub struct L2tpns {
    process: ProcessGroup,
    dir: tempfile::TempDir,
}

impl L2tpns {
    /// Starts l2tpns in a namespace with the given `startup-config` and `ip_pool` files, and waits until it
    /// responds to LACs. `launcher` is prepended to the command line.
    pub fn start(
        namespace: &Namespace,
        startup_config: &str,
        ip_pool: &str,
        launcher: &[&str],
    ) -> Result<Self> {
        let tree = DebianRelease::host().unpacked(&[PACKAGE])?;
        let dir = cleanup::temporary_dir("holdfast-l2tpns-")
            .map_err(|source| Error::io("a temporary directory", source))?;
        configure(dir.path(), startup_config, ip_pool).map_err(|source| Error::io(dir.path(), source))?;
        let log = dir.path().join("log");
        let mut command = command(namespace, &tree, dir.path(), launcher);
        let file = File::create(&log).map_err(|source| Error::io(&log, source))?;
        let error = file.try_clone().map_err(|source| Error::io(&log, source))?;
        let process = ProcessGroup::spawn(command.stdin(Stdio::null()).stdout(file).stderr(error))?;
        let mut server = Self { process, dir };
        server.wait_master()?;
        Ok(server)
    }

    pub fn pid(&self) -> u32 {
        self.process.pid().as_raw().cast_unsigned()
    }

    /// Returns the configuration directory.
    pub fn configuration(&self) -> PathBuf {
        self.dir.path().join("etc/l2tpns")
    }

    /// Returns the output of l2tpns so far.
    pub fn log(&self) -> String {
        fs::read_to_string(self.dir.path().join("log")).unwrap_or_default()
    }

    fn wait_master(&mut self) -> Result<()> {
        let log = || match self.process.status() {
            Some(status) => Err(Error::unmet(format!("l2tpns: {status}\n{}", self.log()))),
            None => Ok(self.log()),
        };
        wait::wait_for("l2tpns is ready", START_TIMEOUT, log, |log| log.contains(MASTER_LOG_LINE)).map(drop)
    }
}

/// Returns the version of the l2tpns package.
pub fn version() -> Result<String> {
    DebianRelease::host().field(PACKAGE, "Version")
}

/// Writes the directory that is mounted as /etc for l2tpns.
fn configure(dir: &Path, startup_config: &str, ip_pool: &str) -> std::io::Result<()> {
    let etc = dir.join("etc/l2tpns");
    fs::create_dir_all(&etc)?;
    fs::write(etc.join("users"), "")?;
    fs::write(etc.join("ip_pool"), ip_pool)?;
    fs::write(etc.join("startup-config"), startup_config)
}

/// Builds the l2tpns command. `ip netns exec` creates a mount namespace, so the bind mount on /etc affects
/// only l2tpns.
fn command(namespace: &Namespace, tree: &Path, dir: &Path, launcher: &[&str]) -> Command {
    let mut command = namespace.command("sh");
    let script = r#"mount --bind "$1" /etc && export LD_LIBRARY_PATH="$2" && shift 2 && exec "$@""#;
    command
        .args(["-c", script, "sh"])
        .arg(dir.join("etc"))
        .arg(library_path(tree, &[]))
        .args(launcher)
        .arg(tree.join("usr/sbin/l2tpns"));
    command
}
