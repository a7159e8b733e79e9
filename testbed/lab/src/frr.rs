//! Runs Debian's FRR as a router in a namespace. It is unpacked into the cache, not installed.
//!
//! FRR requires the group `frrvty`, so each process gets a private `/etc/group`.

use std::fs::{self, File};
use std::path::{Path, PathBuf};
use std::process::Stdio;
use std::time::{Duration, Instant};

use holdfast_host::{Error, Result};

use super::apt::{DebianRelease, library_path};
use super::namespace::Namespace;
use super::process::{POLL, ProcessGroup};

const GROUPS: &str = "root:x:0:\nfrrvty:x:1:root\n";
/// FRR 8.4 loses routes when links flap, unless kernel nexthop objects are disabled.
const ZEBRA: &str = "no zebra nexthop kernel enable\n";
const START_TIMEOUT: Duration = Duration::from_secs(60);

/// The configuration of bfdd and bgpd.
#[derive(Clone, Debug, Default)]
pub struct FrrConfig {
    pub bfd: String,
    pub bgp: String,
}

/// The running FRR daemons. Dropping this kills them, zebra last.
#[derive(Debug)]
pub struct Frr {
    bgpd: ProcessGroup,
    others: Vec<ProcessGroup>,
    _bfdd: ProcessGroup,
    _zebra: ProcessGroup,
    dir: PathBuf,
}

impl Frr {
    /// Starts the daemons with their files in `dir`, which is created.
    pub fn start(namespace: &Namespace, dir: &Path, configuration: &FrrConfig) -> Result<Self> {
        let tree = DebianRelease::host().unpacked(&["frr"])?;
        let io = |source| Error::io(dir, source);
        fs::create_dir_all(dir).map_err(io)?;
        fs::write(dir.join("group"), GROUPS).map_err(io)?;
        let start = |daemon, text| spawn(namespace, &tree, dir, daemon, text);
        let zebra = start("zebra", ZEBRA)?;
        Ok(Self {
            _bfdd: start("bfdd", &configuration.bfd)?,
            bgpd: start("bgpd", &configuration.bgp)?,
            others: Vec::new(),
            _zebra: zebra,
            dir: dir.to_owned(),
        })
    }

    /// Starts all daemons, and loads one integrated file, as the service does with `frr.conf`.
    pub fn start_integrated(namespace: &Namespace, dir: &Path, file: &Path) -> Result<Self> {
        let (mut frr, tree) =
            (Self::start(namespace, dir, &FrrConfig::default())?, DebianRelease::host().unpacked(&["frr"])?);
        for daemon in
            ["mgmtd", "staticd"].into_iter().filter(|daemon| tree.join("usr/lib/frr").join(daemon).exists())
        {
            frr.others.push(spawn(namespace, &tree, dir, daemon, "")?);
        }
        // vtysh needs the PAM file of its package. The mount is private to this command.
        let mut vtysh = namespace.command("sh");
        vtysh
            .args(["-c", r#"mount --bind "$0/etc/pam.d" /etc/pam.d && exec "$0/usr/bin/vtysh" "$@""#])
            .arg(&tree);
        vtysh.env("LD_LIBRARY_PATH", library_path(&tree, &["usr/lib/x86_64-linux-gnu/frr"]));
        holdfast_host::command::run(vtysh.arg("--vty_socket").arg(dir).arg("-f").arg(file))?;
        Ok(frr)
    }

    /// Returns bgpd's log, and its exit status if it has ended.
    pub fn log(&mut self) -> String {
        let printed = fs::read_to_string(self.dir.join("bgpd.log")).unwrap_or_default();
        match self.bgpd.status() {
            Some(status) => format!("{printed}\nbgpd has ended: {status}"),
            None => printed,
        }
    }
}

/// Returns the path of zebra's socket, to which the other daemons connect.
fn socket(dir: &Path) -> PathBuf {
    dir.join("zebra.socket")
}

fn spawn(namespace: &Namespace, tree: &Path, dir: &Path, daemon: &str, text: &str) -> Result<ProcessGroup> {
    let io = |source| Error::io(dir, source);
    let configuration = dir.join(format!("{daemon}.conf"));
    fs::write(&configuration, text).map_err(io)?;
    let log = File::create(dir.join(format!("{daemon}.log"))).map_err(io)?;
    let libraries = library_path(tree, &["usr/lib/x86_64-linux-gnu/frr"]);
    // `ip netns exec` creates a private mount namespace, so the bind mount stays local.
    let mut command = namespace.command("sh");
    command
        .args(["-c", r#"mount --bind "$0" /etc/group && exec "$@""#])
        .arg(dir.join("group"))
        .arg("env")
        .arg(format!("LD_LIBRARY_PATH={libraries}"))
        .arg(tree.join("usr/lib/frr").join(daemon))
        .args(["-u", "root", "-g", "root", "--log", "stdout", "-P", "0", "-f"])
        .arg(&configuration)
        .arg("-i")
        .arg(dir.join(format!("{daemon}.pid")))
        .arg("-z")
        .arg(socket(dir))
        .arg("--vty_socket")
        .arg(dir);
    // FRR 10 has no such socket.
    if daemon == "bfdd" && DebianRelease::host() == DebianRelease::DEBIAN_12 {
        command.arg("--bfdctl").arg(dir.join("bfdd.socket"));
    }
    command.stdin(Stdio::null()).stdout(log.try_clone().map_err(io)?).stderr(log);
    let ready = match daemon {
        "zebra" => socket(dir),
        _ => dir.join(format!("{daemon}.vty")),
    };
    // A killed daemon leaves its socket behind.
    let _ = fs::remove_file(&ready);
    let mut process = ProcessGroup::spawn(&mut command)?;
    wait_socket(&ready, &mut process).map(|()| process)
}

/// Waits for a daemon's socket. BGP also comes up without bfdd, so its failure would go unnoticed.
fn wait_socket(socket: &Path, daemon: &mut ProcessGroup) -> Result<()> {
    let deadline = Instant::now() + START_TIMEOUT;
    while !socket.exists() {
        if daemon.status().is_some() || Instant::now() > deadline {
            let log = fs::read_to_string(socket.with_extension("log")).unwrap_or_default();
            return Err(Error::unmet(format!("FRR does not start:\n{log}")));
        }
        std::thread::sleep(POLL);
    }
    Ok(())
}
