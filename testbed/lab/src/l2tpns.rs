//! l2tpns, the LNS that others run: Debian's package, fetched and unpacked, never installed.
//!
//! It reads its configuration from /etc/l2tpns, which a mount namespace of its own puts in place; on its end it sends SIGTERM
//! to its whole process group, which is therefore one of its own; alone in its cluster it is mute until it has declared
//! itself the master.

use std::fs::{self, File};
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::time::{Duration, Instant};

use holdfast_host::command::run;
use holdfast_host::{Error, Result};

use super::apt;
use super::namespace::Namespace;
use super::process::{POLL, ProcessGroup};
use crate::cleanup;

const PACKAGES: [&str; 2] = ["l2tpns", "libcli1.10"];
/// The shortest timers give 1.5 s.
const START_LIMIT: Duration = Duration::from_secs(20);
const MASTER: &str = "I am declaring myself the master!";

/// A running l2tpns; it is killed when dropped.
#[derive(Debug)]
pub struct L2tpns {
    process: ProcessGroup,
    folder: tempfile::TempDir,
}

impl L2tpns {
    /// Starts it in a namespace with a `startup-config` and an `ip_pool`, and waits until it answers LACs. `launcher` is put in front of the program.
    pub fn start(
        namespace: &Namespace,
        startup_config: &str,
        ip_pool: &str,
        launcher: &[&str],
    ) -> Result<Self> {
        let tree = apt::unpacked("l2tpns", &PACKAGES)?;
        let folder = cleanup::temporary_folder("holdfast-l2tpns-")
            .map_err(|source| Error::io("a temporary folder", source))?;
        configure(folder.path(), startup_config, ip_pool)
            .map_err(|source| Error::io(folder.path(), source))?;
        let log = folder.path().join("log");
        let mut command = command(namespace, &tree, folder.path(), launcher);
        let file = File::create(&log).map_err(|source| Error::io(&log, source))?;
        let error = file.try_clone().map_err(|source| Error::io(&log, source))?;
        let process = ProcessGroup::spawn(command.stdin(Stdio::null()).stdout(file).stderr(error))?;
        let mut server = Self { process, folder };
        server.wait_master()?;
        Ok(server)
    }

    pub fn pid(&self) -> u32 {
        self.process.pid().as_raw().cast_unsigned()
    }

    /// The folder with its configuration.
    pub fn configuration(&self) -> PathBuf {
        self.folder.path().join("etc/l2tpns")
    }

    /// What it has printed.
    pub fn log(&self) -> String {
        fs::read_to_string(self.folder.path().join("log")).unwrap_or_default()
    }

    fn wait_master(&mut self) -> Result<()> {
        let deadline = Instant::now() + START_LIMIT;
        loop {
            let printed = self.log();
            if printed.contains(MASTER) {
                return Ok(());
            }
            if let Some(status) = self.process.status() {
                return Err(Error::unmet(format!("l2tpns: {status}\n{printed}")));
            }
            if Instant::now() > deadline {
                return Err(Error::unmet(format!("l2tpns is still mute:\n{printed}")));
            }
            std::thread::sleep(POLL);
        }
    }
}

/// The version of the package.
pub fn version() -> Result<String> {
    let packages = apt::download(
        &holdfast_host::apt::cache_folder().join("packages"),
        &PACKAGES[..1],
    )?;
    run(Command::new("dpkg-deb")
        .arg("--field")
        .args(packages)
        .arg("Version"))
    .map(|text| text.trim().to_owned())
}

/// Writes what is to be its /etc.
fn configure(folder: &Path, startup_config: &str, ip_pool: &str) -> std::io::Result<()> {
    let etc = folder.join("etc/l2tpns");
    fs::create_dir_all(&etc)?;
    fs::write(etc.join("users"), "")?;
    fs::write(etc.join("ip_pool"), ip_pool)?;
    fs::write(etc.join("startup-config"), startup_config)
}

/// `ip netns exec` gives it a mount namespace of its own, so that /etc is ours for it alone.
fn command(namespace: &Namespace, tree: &Path, folder: &Path, launcher: &[&str]) -> Command {
    let mut command = namespace.command("sh");
    let script = r#"mount --bind "$1" /etc && export LD_LIBRARY_PATH="$2" && shift 2 && exec "$@""#;
    command
        .args(["-c", script, "sh"])
        .arg(folder.join("etc"))
        .arg(tree.join("usr/lib/x86_64-linux-gnu"))
        .args(launcher)
        .arg(tree.join("usr/sbin/l2tpns"));
    command
}
