//! Tests that VRFs with the same addresses stay apart through faults. The scenarios run on Debian 12's kernel in an
//! emulated machine, because the host's kernel may lack VRFs.

mod bonded_customer;
mod business;
mod host_faults;
mod scenarios;
mod topology;
mod traffic;

use std::path::Path;
use std::time::Duration;

use holdfast_host::command::current_executable;
use holdfast_host::{Error, Result};
use holdfast_lab::error::expect_that;
use holdfast_lab::qemu_machine::BootFiles;
use holdfast_lab::{freeradius, node_program};

use self::scenarios::{Extra, Scenario};
use super::cargo::run_captured;
use super::{SuiteOutcome, TestRunContext};

const TIMEOUT: Duration = Duration::from_secs(3600);
const PASSED: &str = "the VRF scenario has passed";

/// Runs the suite.
pub(crate) fn run(context: &TestRunContext) -> SuiteOutcome {
    context.with_node(|node| {
        let mut outcome = SuiteOutcome::default();
        for scenario in &scenarios::ALL {
            let name = scenario.name;
            if name.contains(&context.filter) && (context.long || !scenario.is_long) {
                outcome.add(name, emulate(node, scenario).map_err(|error| error.to_string()));
            }
        }
        outcome
    })
}

/// Runs one scenario inside the emulated machine.
pub(crate) fn in_emulated_machine(node: &Path, name: &str) {
    match scenarios::run(node, name) {
        Ok(()) => println!("{PASSED}"),
        Err(error) => println!("{error}"),
    }
}

fn emulate(node: &Path, scenario: &Scenario) -> Result<()> {
    let dir = tempfile::tempdir().map_err(|source| Error::io("temporary directory", source))?;
    let server = if scenario.extra == Some(Extra::FreeRadius) { freeradius::PACKAGES } else { &[] };
    let mut machine = BootFiles::prepare()?
        .with_packages(&[&["bird2"], server].concat())?
        .with_virtual_time()
        .with_program("holdfast", node);
    if scenario.extra == Some(Extra::NextRelease) {
        machine = machine.with_program("holdfast-next", &node_program::build_next().map_err(Error::unmet)?);
    }
    let machine = machine.with_modules(&["drivers/net/tun", "drivers/net/macvlan", "drivers/net/vrf"]);
    let arguments =
        ["test", "--only", "vrf", "--filter", scenario.name, "--in-emulated-machine", "/bin/holdfast"];
    let (_, transcript) =
        run_captured(&mut machine.command(&current_executable(), &arguments, dir.path())?, TIMEOUT);
    expect_that(transcript.contains(PASSED), || transcript.clone())?;
    transcript.lines().filter(|line| line.starts_with("    ")).for_each(|line| println!("{line}"));
    Ok(())
}
