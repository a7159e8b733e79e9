//! Tests that attaching the XDP program causes no avoidable link resets. The program is attached at startup
//! and stays attached, and later attachments happen on one node at a time.
//!
//! The scenarios run on veth pairs, which the nodes are configured to treat as NICs that reset. With `--long`
//! they also run on emulated igb NICs, whose driver does reset the link, with LACP bonds and VLANs.

pub(super) mod member;
mod scenarios;
pub(super) mod topology;

use std::path::Path;
use std::time::Duration;

use holdfast_host::command::current_executable;
use holdfast_host::{Error, Result};
use holdfast_lab::error::expect_that;
use holdfast_lab::qemu_machine::BootFiles;

use self::topology::NicKind;
use super::cargo::run_captured;
use super::{SuiteOutcome, TestRunContext};

/// The emulated machine takes about ten minutes of CPU time, and several times as long on a busy host.
const TIMEOUT: Duration = Duration::from_secs(3600);
/// The machine's exit code says nothing about the test, so the test prints this line.
const PASSED: &str = "the scenario on igb has passed";

pub(crate) fn run(context: &TestRunContext) -> SuiteOutcome {
    context.with_node(|node| {
        let mut outcome = SuiteOutcome::default();
        let mut test = |name: &str, scenario: &dyn Fn() -> Result<()>| {
            if name.contains(&context.filter) {
                outcome.add(name, scenario().map_err(|error| error.to_string()));
            }
        };
        test("a cluster on veth", &|| scenarios::cluster(node, NicKind::Veth));
        test("a standalone node on veth", &|| scenarios::standalone(node));
        if context.long {
            test("a cluster on igb", &|| on_igb(node));
        }
        outcome
    })
}

/// The part of [`on_igb`] that runs inside the emulated machine.
pub(crate) fn in_emulated_machine(node: &Path) {
    match scenarios::cluster(node, NicKind::Igb) {
        Ok(()) => println!("{PASSED}"),
        Err(error) => println!("{error}"),
    }
}

fn on_igb(node: &Path) -> Result<()> {
    let dir = tempfile::tempdir().map_err(|source| Error::io("temporary directory", source))?;
    let machine = BootFiles::with_igb(topology::IGB_CABLES)?.with_program("holdfast", node);
    let arguments = ["test", "--in-emulated-machine", "/bin/holdfast"];
    let (_, transcript) =
        run_captured(&mut machine.command(&current_executable(), &arguments, dir.path())?, TIMEOUT);
    expect_that(transcript.contains(PASSED), || transcript.clone())?;
    transcript.lines().filter(|line| line.starts_with("    ")).for_each(|line| println!("{line}"));
    Ok(())
}
