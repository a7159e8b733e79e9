//! Tests the Debian package: its contents, and with `--long` its installation, upgrade and removal on a fresh
//! Debian with systemd.

mod contents;
mod lifecycle;
mod new_cluster;
mod rolling_restart;
mod tutorial;

use std::fmt::Display;
use std::path::{Path, PathBuf};
use std::thread::scope;

use holdfast_dist::package;
use holdfast_host::wait;
use holdfast_host::{Error, Result};
use holdfast_lab::debian::GUEST_COMMAND_TIMEOUT;
use holdfast_lab::guest::Guest;
use holdfast_lab::{cleanup, node_program};

use super::{SuiteOutcome, TestRunContext};

const PREVIOUS: &str = "0.9";
const FIRST: &str = "1.0";
const NEXT: &str = "1.1";
const ROLLBACK: &str = "an upgrade is rolled back, repeated and finalized";
const TUTORIAL: &str = "the tutorial works as written";
const NEW_CLUSTER: &str = "setup, install and verify give a working cluster";
const LATER_RELEASE: &str = "an upgrade to a later release";

pub(super) fn run(context: &TestRunContext) -> SuiteOutcome {
    context.with_node(|node| {
        let mut outcome =
            SuiteOutcome::single("its contents", contents::check(node).map_err(|error| error.to_string()));
        if context.long && TUTORIAL.contains(&context.filter) {
            outcome.add(TUTORIAL, tutorial::run(node).map_err(|error| error.to_string()));
        }
        if context.long && NEW_CLUSTER.contains(&context.filter) {
            outcome.add(NEW_CLUSTER, new_cluster::run(node).map_err(|error| error.to_string()));
        }
        if context.long && ROLLBACK.contains(&context.filter) {
            outcome.add(ROLLBACK, roll_back(node).map_err(|error| error.to_string()));
        }
        if context.long && LATER_RELEASE.contains(&context.filter) {
            let next = node_program::build_next().map_err(Error::unmet);
            let result = next.and_then(|next| run_upgrade_tests(node, &next));
            outcome.merge(result.unwrap_or_else(|error| {
                SuiteOutcome::single("build of the packages", Err(error.to_string()))
            }));
        }
        outcome
    })
}

fn roll_back(node: &Path) -> Result<()> {
    let previous = node_program::build_release(node_program::PREVIOUS_RELEASE).map_err(Error::unmet)?;
    let dir = cleanup::temporary_dir("holdfast-packages-").map_err(Error::unmet)?;
    lifecycle::rollback(&[
        package::build(&previous, PREVIOUS, dir.path())?,
        package::build(node, FIRST, dir.path())?,
    ])
}

/// Runs the two upgrade tests in parallel, because their VMs mostly wait.
fn run_upgrade_tests(node: &Path, next: &Path) -> Result<SuiteOutcome> {
    let dir = cleanup::temporary_dir("holdfast-packages-");
    let dir = dir.map_err(|source| Error::io("a directory for packages", source))?;
    let packages = [package::build(node, FIRST, dir.path())?, package::build(next, NEXT, dir.path())?];
    let text = |result: Result<()>| result.map_err(|error| error.to_string());
    scope(|scope| {
        let rolling = scope.spawn(|| text(rolling_restart::restart_waits_for_missing_member(&packages)));
        let mut outcome =
            SuiteOutcome::single("from install to purge", text(lifecycle::install_to_purge(&packages)));
        let rolling = rolling.join().expect("a failing test returns an error instead of panicking");
        outcome.add("a member waits for its turn to restart", rolling);
        Ok(outcome)
    })
}

/// Puts the packages where [`install`] finds them, and installs the first.
fn install_first(host: &Guest, packages: &[PathBuf]) -> Result<()> {
    packages.iter().try_for_each(|package| host.put(package))?;
    install(host, FIRST)
}

fn install(host: &Guest, version: &str) -> Result<()> {
    // The guest has no apt package lists, so all dependencies must already be installed.
    let script = format!("DEBIAN_FRONTEND=noninteractive apt-get install -y /share/holdfast_{version}_*.deb");
    host.check(&script).map(drop)
}

/// Waits until the newly installed binary runs. The service restarts automatically, some time after apt has
/// exited.
fn wait_for_new_binary(host: &Guest) -> Result<()> {
    let check = "[ \"$(readlink /proc/$(systemctl show -P MainPID holdfast)/exe)\" = /usr/bin/holdfast ]";
    wait_for(host, "the new binary to run", check)
}

fn wait_for(guest: &Guest, what: &str, script: &str) -> Result<()> {
    wait::wait_until(what, GUEST_COMMAND_TIMEOUT, || Ok(guest.run(script)?.status == 0))
}

fn with_log(host: &Guest, error: &dyn Display) -> Error {
    let log = host.run("journalctl --no-pager -n 80 -u holdfast").map(|output| output.stdout);
    Error::unmet(format!("{error}\n{}", log.unwrap_or_default()))
}
