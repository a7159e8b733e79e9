//! Debian's MariaDB: unpacked into the cache, not installed, and run with one database and no accounts. It listens on
//! the standard port of loopback, so start it inside a network namespace.

use std::fs;
use std::path::PathBuf;
use std::process::{Command, Stdio};

use holdfast_host::command::run;
use holdfast_host::process::{WAIT_TIMEOUT, poll};
use holdfast_host::{Error, Result};
use nix::sys::signal::Signal;

use crate::apt::{DebianRelease, library_path};
use crate::cleanup;
use crate::process::ProcessGroup;

const PACKAGES: &[&str] = &["mariadb-server-core", "mariadb-client-core"];
/// The name that FreeRADIUS expects.
const DATABASE: &str = "radius";
const OPTIONS: &[&str] = &[
    "--user=root",
    "--bind-address=127.0.0.1",
    "--skip-grant-tables",
    "--skip-name-resolve",
    "--innodb-log-file-size=4M",
    // A commit does not wait for a busy disk.
    "--innodb-flush-log-at-trx-commit=2",
];

/// A database server; killed when dropped.
#[derive(Debug)]
pub struct MariaDb {
    process: Option<ProcessGroup>,
    tree: PathBuf,
    dir: tempfile::TempDir,
}

impl MariaDb {
    /// Downloads the packages unless the cache has them. This needs the host's network.
    pub fn fetch() -> Result<PathBuf> {
        DebianRelease::host().unpacked(PACKAGES)
    }

    /// Starts a server with an empty database.
    pub fn create() -> Result<Self> {
        let io = |source| Error::io("MariaDB", source);
        let dir = cleanup::temporary_dir("holdfast-mariadb-").map_err(io)?;
        fs::create_dir(dir.path().join(DATABASE)).map_err(io)?;
        let mut server = Self { process: None, tree: Self::fetch()?, dir };
        server.start()?;
        Ok(server)
    }

    /// Starts the server after [`Self::stop`], and waits until it is ready.
    pub fn start(&mut self) -> Result<()> {
        let log = self.dir.path().join("log");
        let mut command = self.program("usr/sbin/mariadbd");
        command.args(OPTIONS).arg("--basedir").arg(self.tree.join("usr"));
        command.arg("--datadir").arg(self.dir.path()).arg("--tmpdir").arg(self.dir.path());
        command
            .stdout(Stdio::null())
            .stderr(fs::File::create(&log).map_err(|source| Error::io(&log, source))?);
        let process = self.process.insert(ProcessGroup::spawn(&mut command)?);
        let printed = || fs::read_to_string(&log).unwrap_or_default();
        let is_ready = || printed().contains("ready for connections");
        poll(WAIT_TIMEOUT, || (is_ready() || process.status().is_some()).then_some(()));
        crate::error::expect_that(is_ready(), || format!("MariaDB does not become ready:\n{}", printed()))
    }

    /// Shuts the server down. A new data directory would not survive a kill.
    pub fn stop(&mut self) -> Result<()> {
        let Some(mut process) = self.process.take() else { return Ok(()) };
        process.signal(Signal::SIGTERM)?;
        process.wait(WAIT_TIMEOUT).map(drop)
    }

    /// Runs SQL statements. Returns one line per row, with tabs between the columns.
    pub fn query(&self, sql: &str) -> Result<String> {
        run(self.program("usr/bin/mariadb").args([
            "--batch",
            "--skip-column-names",
            DATABASE,
            "--execute",
            sql,
        ]))
    }

    /// Like [`Self::query`], with a header row.
    pub fn export(&self, sql: &str) -> Result<String> {
        run(self.program("usr/bin/mariadb").args(["--batch", DATABASE, "--execute", sql]))
    }

    fn program(&self, path: &str) -> Command {
        let mut command = Command::new(self.tree.join(path));
        command.env("LD_LIBRARY_PATH", library_path(&self.tree, &[])).stdin(Stdio::null());
        command.args(["--no-defaults", "--socket"]).arg(self.dir.path().join("socket"));
        command
    }
}
