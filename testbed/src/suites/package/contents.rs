//! The quick check of the Debian package, which needs no VM: the package builds, and what it contains can
//! run.

use std::fs;
use std::path::Path;
use std::process::Command;

use holdfast_dist::package;
use holdfast_host::command::run;
use holdfast_host::{Error, Result};
use holdfast_lab::apt::{DebianRelease, library_path};
use holdfast_lab::cleanup;
use holdfast_lab::error::expect_that;

use super::FIRST;

const UNITS: [&str; 3] = ["holdfast.service", "holdfast-keeper.service", "holdfast-watch.service"];

pub(super) fn check(node: &Path) -> Result<()> {
    let directory = cleanup::temporary_dir("holdfast-package-")
        .map_err(|source| Error::io("temporary directory", source))?;
    let (package, root) = (package::build(node, FIRST, directory.path())?, directory.path().join("root"));
    run(Command::new("dpkg-deb").arg("--raw-extract").arg(package).arg(&root))?;
    run(Command::new("md5sum").args(["--check", "--quiet", "DEBIAN/md5sums"]).current_dir(&root))?;
    for script in ["postinst", "prerm", "postrm"] {
        run(Command::new("sh").arg("-n").arg(root.join("DEBIAN").join(script)))?;
    }
    let holdfast = || Command::new(root.join("usr/bin/holdfast"));
    let configuration = root.join("etc/holdfast/holdfast.toml");
    run(holdfast().arg("init").arg(&configuration))?;
    run(holdfast().args(["check", "--config"]).arg(&configuration))?;
    verify_units(&root)
}

/// systemd only warns of a key that it does not know, so any output is a failure.
fn verify_units(root: &Path) -> Result<()> {
    let systemd = DebianRelease::host().unpacked(&["systemd", "libsystemd-shared"])?;
    let host = format!("{}-linux-gnu", std::env::consts::ARCH);
    let libraries = library_path(&systemd, &[&format!("usr/lib/{host}/systemd")]);
    let units = root.join("usr/lib/systemd/system");
    for target in ["sysinit.target", "network-online.target"] {
        fs::write(units.join(target), "[Unit]\n").map_err(|source| Error::io(&units, source))?;
    }
    let mut verify = Command::new(systemd.join("usr/bin/systemd-analyze"));
    verify.env("LD_LIBRARY_PATH", libraries).args(["verify", "--man=no", "--root"]).arg(root).args(UNITS);
    let (succeeded, output) = crate::suites::cargo::run_captured(&mut verify, super::GUEST_COMMAND_TIMEOUT);
    expect_that(succeeded && output.is_empty(), || output.clone())
}
