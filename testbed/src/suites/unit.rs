//! Builds and runs the unit and integration tests of all crates. Two queues run in parallel: tests that use
//! real time and mostly wait, and CPU-bound tests at a lower priority.
//!
//! In CI, the tests that a plain `cargo test` runs get no privileges, and only those with `#[ignore]` run as root.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Instant;

use holdfast_host::toolchain::{self, current_profile};
use serde::{Deserialize, Serialize};
use serde_json::Value;

use super::cargo::{CARGO_TIMEOUT, cargo, run_captured};
use super::parallel::parallel_map;
use super::{FailedTest, SuiteOutcome, TestRunContext};

/// The crates whose tests use real time. A low priority would make them miss their deadlines.
const REAL_TIME: [&str; 9] = [
    "node",
    "node/api",
    "node/control",
    "node/io",
    "node/members",
    "node/accounting",
    "node/keeper",
    "node/radius-client",
    "node/table",
];
/// Test programs that use real time wait most of the time, so they get more threads than there are cores.
const WAITING_THREADS: usize = 4;
/// A test program that takes this long is listed in the output.
const SLOW_SECONDS: u64 = 10;
/// Runs a program as the user `nobody`. The checkout may be in root's home directory, so the program keeps the
/// capability to read files, also in `access(2)`, and Git must accept a repository of another user.
const AS_ORDINARY_USER: &str = "setpriv --reuid=65534 --regid=65534 --clear-groups --securebits=+no_setuid_fixup \
    --inh-caps=-all,+dac_read_search --ambient-caps=+dac_read_search \
    env HOME=/nonexistent TMPDIR=/tmp GIT_CONFIG_COUNT=1 GIT_CONFIG_KEY_0=safe.directory GIT_CONFIG_VALUE_0=*";

/// The suite `build`.
pub(crate) fn build_suite(context: &TestRunContext) -> SuiteOutcome {
    let (mut run, _) = built(context);
    let compiled = built_once(&run.transcript);
    if run.success {
        let doc = ["test", "--profile", &current_profile(), "--workspace", "--doc"];
        run.add_output(cargo(&context.workspace, &doc));
    }
    let mut outcome = run.outcome();
    outcome.add("nothing is built twice", compiled);
    outcome
}

/// The suite `unit`.
pub(crate) fn run(context: &TestRunContext) -> SuiteOutcome {
    println!("    PROPTEST_RNG_SEED={}", context.seed);
    let run = test_run(context);
    for (name, _) in run.verdicts.iter().filter(|(_, verdict)| *verdict == "ignored") {
        println!("    skip {name}");
    }
    run.outcome()
}

/// Checks that building the tests compiled no third-party crate. The testbed's own build must already include
/// those crates with the same features, because a test-only feature makes cargo rebuild all dependent crates.
fn built_once(transcript: &str) -> Result<(), String> {
    let again: Vec<_> = transcript
        .lines()
        .filter_map(|line| line.trim_start().strip_prefix("Compiling "))
        .filter(|compiled| !compiled.ends_with(')')) // workspace crates are followed by their path in parentheses
        .collect();
    if again.is_empty() {
        return Ok(());
    }
    Err(format!(
        "compiled only for the tests: {}\nadd them, or the features that they want, to the dependencies in \
         testbed/Cargo.toml",
        again.join(", ")
    ))
}

/// The combined results of test binaries.
#[derive(Debug, Default, Serialize, Deserialize)]
pub(crate) struct TestRun {
    pub success: bool,
    pub passed: usize,
    /// Result by test path: `ok`, `FAILED` or `ignored`. Tests with the same path in two crates share an
    /// entry, and a failure takes precedence. So does any result over `ignored`.
    pub verdicts: BTreeMap<String, String>,
    pub transcript: String,
}

/// Runs the tests of all crates, as root including those that need it, once in a run of the test command.
pub(crate) fn test_run(context: &TestRunContext) -> TestRun {
    context.once("test-run", || {
        let (mut run, programs) = built(context);
        if !run.success {
            return run;
        }
        let (waiting, computing): (Vec<_>, Vec<_>) =
            programs.into_iter().partition(TestBinary::uses_real_time);
        let run_lane =
            |lane: &Vec<TestBinary>| lane.iter().flat_map(|program| program.run(context)).collect::<Vec<_>>();
        let results = parallel_map(&[waiting, computing], 2, run_lane);
        results.into_iter().flatten().for_each(|result| run.add_output(result));
        run
    })
}

/// The test programs of the workspace, built once in a run of the test command.
pub(crate) fn built(context: &TestRunContext) -> (TestRun, Vec<TestBinary>) {
    context.once("test-programs", || build(&context.workspace))
}

fn build(workspace: &Path) -> (TestRun, Vec<TestBinary>) {
    let profile = current_profile();
    let test = ["test", "--profile", &profile, "--workspace", "--no-run"];
    let format = ["--message-format=json-render-diagnostics"];
    let mut command = toolchain::cargo();
    command.args(test).args(format).current_dir(workspace);
    // A wrapper that the user has set, such as a compiler cache, takes precedence.
    if std::env::var_os("RUSTC_WRAPPER").is_none() {
        command.env("RUSTC_WRAPPER", workspace.join("testbed/rustc-for-tests"));
    }
    let (success, messages) = run_captured(&mut command, CARGO_TIMEOUT);
    let words = messages.lines().filter(|line| !line.starts_with('{'));
    let run = TestRun { success, transcript: words.collect::<Vec<_>>().join("\n"), ..TestRun::default() };
    (run, messages.lines().filter_map(program_of).collect())
}

/// A test binary.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct TestBinary {
    pub file: PathBuf,
    /// The crate's directory, in which cargo would run the binary.
    pub crate_dir: PathBuf,
    /// Whether it has the unit tests of the crate's library.
    pub is_library: bool,
}

impl TestBinary {
    fn uses_real_time(&self) -> bool {
        REAL_TIME.iter().any(|directory| self.crate_dir.ends_with(directory))
    }

    fn run(&self, context: &TestRunContext) -> Vec<(bool, String)> {
        let start = Instant::now();
        let run = |launcher, selection: &[&str]| {
            run_captured(self.command(context, launcher).args(selection), CARGO_TIMEOUT)
        };
        let results = match (context.is_root, context.ci) {
            (false, _) => vec![run("", &[])],
            (true, false) => vec![run("", &["--include-ignored"])],
            (true, true) => vec![run(AS_ORDINARY_USER, &[]), run("", &["--ignored"])],
        };
        let (name, seconds) = (self.file.file_name().unwrap_or_default(), start.elapsed().as_secs());
        if seconds >= SLOW_SECONDS {
            println!("    {} took {seconds} s", name.display());
        }
        results
    }

    fn command(&self, context: &TestRunContext, launcher: &str) -> Command {
        let mut command = Command::new("nice");
        command
            .args(["-n", if self.uses_real_time() { "0" } else { "10" }])
            .args(launcher.split_whitespace())
            .arg(&self.file)
            // The suite `kernel` runs the tests that need modules of Debian's kernel.
            .args(["--skip", "::debian_kernel::"])
            .current_dir(&self.crate_dir)
            .env("CARGO_MANIFEST_DIR", &self.crate_dir)
            .env("PROPTEST_RNG_SEED", context.seed.to_string());
        for (module, is_wanted) in [("::ci::", context.ci), ("::long::", context.long)] {
            if !is_wanted {
                command.args(["--skip", module]);
            }
        }
        if self.uses_real_time() && !self.is_library {
            command.arg(format!("--test-threads={WAITING_THREADS}"));
        }
        command
    }
}

/// Parses a JSON message from cargo. Returns `None` unless it describes a test binary.
fn program_of(message: &str) -> Option<TestBinary> {
    let message: Value = serde_json::from_str(message).ok()?;
    let holds_tests = message["profile"]["test"].as_bool()?;
    let manifest = Path::new(message["manifest_path"].as_str()?);
    let file = message["executable"].as_str().filter(|_| holds_tests)?;
    Some(TestBinary {
        file: file.into(),
        crate_dir: manifest.parent()?.to_path_buf(),
        is_library: message["target"]["kind"][0] == "lib",
    })
}

impl TestRun {
    /// One failure for each test that failed.
    pub(crate) fn outcome(&self) -> SuiteOutcome {
        let mut outcome = SuiteOutcome { passed: self.passed, failures: Vec::new() };
        if self.success {
            return outcome;
        }
        let failed = self.verdicts.iter().filter(|(_, verdict)| *verdict == "FAILED");
        let mut names: Vec<_> = failed.map(|(name, _)| name.clone()).collect();
        if names.is_empty() {
            names.push("cargo test".to_owned());
        }
        let failures = names.into_iter().map(|name| FailedTest { output: self.output_of(&name), name });
        outcome.failures.extend(failures);
        outcome
    }

    /// What a failed test has printed, or else the whole transcript. The summary shows only the first and last lines.
    fn output_of(&self, name: &str) -> String {
        let sections = self.transcript.split("\n---- ");
        let mut own = sections.filter_map(|section| section.strip_prefix(name)?.strip_prefix(" stdout ----"));
        own.next().and_then(|text| text.split("\nfailures:\n").next()).unwrap_or(&self.transcript).to_owned()
    }

    /// Adds the results from the output of a test binary or of the doctests.
    pub(crate) fn add_output(&mut self, (success, transcript): (bool, String)) {
        self.success &= success;
        for (name, verdict) in transcript.lines().filter_map(parse_result_line) {
            self.passed += usize::from(verdict == "ok");
            let entry = self.verdicts.entry(name.to_owned()).or_insert_with(|| verdict.to_owned());
            if verdict == "FAILED" || entry == "ignored" {
                *entry = verdict.to_owned();
            }
        }
        self.transcript.push('\n');
        self.transcript.push_str(&transcript);
    }
}

/// Reads a line such as `test channel::tests::s_33_wrap ... ok`.
fn parse_result_line(line: &str) -> Option<(&str, &str)> {
    let (name, verdict) = line.strip_prefix("test ")?.rsplit_once(" ... ")?;
    // "ignored" may be followed by the reason.
    let verdict = verdict.split([',', ' ']).next().unwrap_or(verdict);
    let name = name.split(" - should panic").next().unwrap_or(name);
    ["ok", "FAILED", "ignored"].contains(&verdict).then_some((name, verdict))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    #[ignore = "needs root: run by the test command"]
    fn ordinary_user_can_read_a_private_checkout_and_has_no_other_privilege() {
        let private = tempfile::NamedTempFile::new().unwrap();
        let succeeds = |script| {
            let mut command = Command::new("env");
            command.args(AS_ORDINARY_USER.split_whitespace()).args(["sh", "-c", script]).arg(private.path());
            command.output().unwrap().status.success()
        };
        assert_eq!(["cat $0", "echo >$0", "unshare --net true"].map(succeeds), [true, false, false]);
    }

    #[test]
    fn result_as_root_replaces_ignored() {
        let mut run = TestRun::default();
        run.add_output((true, "test a ... ignored, needs root\ntest b ... ok".into()));
        run.add_output((true, "test a ... ok".into()));
        assert_eq!((run.passed, run.verdicts["a"].as_str()), (2, "ok"));
    }

    #[test]
    fn each_failure_has_its_own_output() {
        let mut run = TestRun::default();
        let results = "test a ... FAILED\ntest ab ... FAILED\n\nfailures:\n";
        let sections =
            "\n---- ab stdout ----\nsecond\n\n---- a stdout ----\nfirst\n\nfailures:\n    a\n    ab\n";
        run.add_output((false, [results, sections].concat()));
        let failures = run.outcome().failures;
        assert_eq!(Vec::from_iter(failures.iter().map(|it| it.output.trim())), ["first", "second"]);
    }

    #[test]
    fn compiling_a_dependency_only_for_tests_is_an_error() {
        let own = "   Compiling holdfast v0.1.0 (/x/node)\ntest a ... ok\n";
        assert_eq!(built_once(own), Ok(()));
        let again = built_once(&format!("{own}   Compiling nix v0.31.3\n")).unwrap_err();
        assert!(again.contains("nix v0.31.3") && !again.contains("/x/node"), "{again}");
    }

    #[test]
    fn result_lines_are_parsed() {
        assert_eq!(parse_result_line("test a::s_1_b ... ok"), Some(("a::s_1_b", "ok")));
        assert_eq!(parse_result_line("test a::b - should panic ... FAILED"), Some(("a::b", "FAILED")));
        assert_eq!(parse_result_line("test a::b ... ignored, needs root"), Some(("a::b", "ignored")));
        assert_eq!(parse_result_line("test result: ok. 3 passed; 0 failed"), None);
    }

    #[test]
    fn test_binaries_are_found_in_cargo_output() {
        let message = |test: &str| {
            format!(
                "{{\"reason\":\"compiler-artifact\",\"manifest_path\":\"/x/node/Cargo.toml\",\"profile\":{{\"test\":{test}}},\
                 \"executable\":\"/x/target/quick/deps/cli-1\"}}"
            )
        };
        let program = program_of(&message("true")).expect("a test binary");
        assert_eq!(
            (program.file.as_path(), program.crate_dir.as_path()),
            ("/x/target/quick/deps/cli-1".as_ref(), "/x/node".as_ref())
        );
        assert!(program_of(&message("false")).is_none() && program_of("   Compiling nix v0.31.3").is_none());
    }
}
