//! Runs the fast path tests on the oldest supported kernel, that of Debian 12, in an emulated machine. The
//! same tests run on the host's kernel, but BPF verifiers and helpers differ between versions.

use std::error::Error;
use std::fs;
use std::path::Path;
use std::process::Command;
use std::time::Duration;

use holdfast_lab::apt::DebianRelease;
use holdfast_lab::qemu_machine::BootFiles;

use super::cargo::run_captured;
use super::unit::{self, TestRun};
use super::{SuiteOutcome, TestRunContext};

const OBJECT: &str = "fast.bpf.o";
/// The compiler and the headers. Those of another release produce another object.
const TOOLCHAIN: &[&str] = &["clang-14", "llvm-14", "libclang-common-14-dev", "libbpf-dev", "linux-libc-dev"];

/// The crate whose unit tests run here.
const CRATE: &str = "node/io";
const ALL_TESTS: &[&str] = &["xdp::"];
/// The tests that run without `--long`: those showing that the verifier accepts the program and that it
/// forwards correctly, and those that the host's kernel may be unable to run.
const QUICK_TESTS: &[&str] =
    &["both_paths_produce_the_same_bytes", "reaches_the_ring", "part_of_a_rate_applies", "::debian_kernel::"];
/// It reads the sources, which the machine lacks. The suite `unit` runs it.
const NEEDS_SOURCES: &str = "bpf_object_was_compiled_from_the_current_source";
/// All tests take about twelve minutes of CPU time.
const TIMEOUT: Duration = Duration::from_secs(1800);

pub(super) fn run(context: &TestRunContext) -> SuiteOutcome {
    let run = run_tests(context);
    let mut outcome =
        run.map_or_else(|error| SuiteOutcome::single("an emulated machine", Err(error)), |run| run.outcome());
    let compared = check_committed_object(&context.workspace.join("node/bpf"));
    outcome.add("the committed BPF object matches its source", compared.map_err(|error| error.to_string()));
    outcome
}

/// Checks that Debian 12's compiler reproduces the committed BPF object byte for byte.
fn check_committed_object(dir: &Path) -> Result<(), Box<dyn Error>> {
    let toolchain = DebianRelease::DEBIAN_12.unpacked(TOOLCHAIN)?;
    let scratch = tempfile::tempdir()?;
    let object = scratch.path().join(OBJECT);
    holdfast_host::command::run(
        Command::new(dir.join("build.sh")).arg(&object).env("TOOLCHAIN", &toolchain),
    )?;
    match fs::read(object)? == fs::read(dir.join(OBJECT))? {
        true => Ok(()),
        false => Err(format!(
            "the source compiles to a different object: run TOOLCHAIN={} node/bpf/build.sh",
            toolchain.display()
        )
        .into()),
    }
}

fn run_tests(context: &TestRunContext) -> Result<TestRun, String> {
    let (built, programs) = unit::built(context);
    if !built.success {
        return Ok(built);
    }
    let program = programs.iter().find(|program| program.crate_dir.ends_with(CRATE) && program.is_library);
    let tests = &program.ok_or(format!("cargo built no unit tests of {CRATE}"))?.file;
    let dir = tempfile::tempdir().map_err(|error| error.to_string())?;
    let machine = BootFiles::prepare().map_err(|error| error.to_string())?;
    let machine = machine.with_modules(&["drivers/net/vrf"]);
    let names = if context.long { ALL_TESTS } else { QUICK_TESTS };
    let command = machine.command(
        tests,
        &[names, &["--include-ignored", "--skip", NEEDS_SOURCES]].concat(),
        dir.path(),
    );
    let mut command = command.map_err(|error| error.to_string())?;
    Ok(parse_test_output(run_captured(&mut command, TIMEOUT), names))
}

/// The machine's exit status does not depend on the tests, so their output decides. Each of the name filters must have
/// selected a test: otherwise a renamed test would stop running unnoticed.
fn parse_test_output((ended, transcript): (bool, String), filters: &[&str]) -> TestRun {
    let has_passed = transcript.lines().any(|line| line.starts_with("test result: ok."));
    let mut run = TestRun { success: true, ..TestRun::default() };
    run.add_output((ended && has_passed, transcript));
    for filter in filters {
        let mut passed = run.verdicts.iter().filter(|(_, verdict)| *verdict == "ok");
        if !passed.any(|(name, _)| name.contains(filter)) {
            run.add_output((false, format!("no test that matches \"{filter}\" has passed")));
        }
    }
    run
}

#[cfg(test)]
mod tests {
    use super::parse_test_output;

    #[test]
    fn success_requires_that_tests_ran_and_passed() {
        let good = "test xdp::tests::a ... ok\r\n\r\ntest result: ok. 1 passed; 0 failed\r\n";
        let bad = "test xdp::tests::a ... FAILED\r\ntest result: FAILED. 0 passed; 1 failed\r\n";
        let none = "running 0 tests\r\n\r\ntest result: ok. 0 passed; 0 failed\r\n";
        let panicked = "test xdp::tests::a ... ok\r\nKernel panic - not syncing\r\n";
        let is_good = |ended, text: &str| parse_test_output((ended, text.to_owned()), &["xdp"]).success;
        assert!(!parse_test_output((true, good.to_owned()), &["xdp", "renamed"]).success);
        assert!(is_good(true, good));
        assert!(!is_good(false, good));
        assert!(!is_good(true, bad) && !is_good(true, none) && !is_good(true, panicked));
    }
}
