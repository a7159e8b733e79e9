//! Runs each suite in a process of its own, so that suites can run side by side with separate output,
//! priority and CPU time.

use std::path::{Path, PathBuf};
use std::process::{Command, ExitCode};
use std::sync::mpsc;
use std::time::{Duration, Instant};
use std::{fs, thread};

use holdfast_host::command::current_executable;
use holdfast_lab::process::ProcessGroup;
use nix::sys::resource::{UsageWho, getrusage};
use nix::sys::time::TimeValLike;

use super::report::SuiteResult;
use super::schedule::Schedule;
use crate::suites::cargo::run_captured;
use crate::suites::{MachineUsage, Suite, SuiteOutcome, TestRunContext};

/// A last resort: each suite has its own, shorter timeouts.
const SUITE_TIMEOUT: Duration = Duration::from_secs(24 * 3600);

/// Runs the suites. With more than one job, a suite's output is printed when the suite ends.
pub(crate) fn run_all(
    suites: Vec<&'static Suite>,
    jobs: usize,
    context: &TestRunContext,
) -> Vec<SuiteResult> {
    let (count, mut schedule) = (suites.len(), Schedule::new(suites, jobs));
    let (sender, receiver) = mpsc::channel();
    let mut results = Vec::new();
    thread::scope(|scope| {
        while results.len() < count {
            while let Some(suite) = schedule.start_next() {
                println!("{:<12} {} ...", suite.name, suite.about);
                let sender = sender.clone();
                scope.spawn(move || sender.send(run_process(suite, context, jobs > 1)));
            }
            let (output, finished) = receiver.recv().expect("a suite is running");
            println!("{output}{}", finished.text());
            schedule.handle_end(&finished.name);
            results.push(finished);
        }
    });
    results
}

/// Runs a suite in the worker process, and writes its result file.
pub(crate) fn run_here(suite: &Suite, context: &TestRunContext) -> ExitCode {
    let start = Instant::now();
    let outcome = context.progress.step(suite.name, || (suite.run)(context));
    let finished =
        SuiteResult { name: suite.name.to_owned(), outcome, elapsed: start.elapsed(), cpu: cpu_time() };
    let json = serde_json::to_vec(&finished).expect("serializable");
    match fs::write(result_file(&context.scratch, suite), json) {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => {
            eprintln!("cannot write the result of the suite: {error}");
            ExitCode::FAILURE
        }
    }
}

/// Runs a suite in a child process. Returns its captured output and its result.
fn run_process(suite: &Suite, context: &TestRunContext, is_shared: bool) -> (String, SuiteResult) {
    let niceness = if is_shared && suite.load == MachineUsage::Computes { "19" } else { "0" };
    let mut command = Command::new("nice");
    command.args(["-n", niceness]).arg(current_executable()).args(std::env::args_os().skip(1));
    command.args(["--worker", suite.name, "--scratch"]).arg(&context.scratch);
    if let Some(directory) = &context.progress.directory {
        command.arg("--progress").arg(directory);
    }
    let start = Instant::now();
    let output = match is_shared {
        true => run_captured(&mut command, SUITE_TIMEOUT).1,
        false => {
            let ended = ProcessGroup::spawn(command.stdin(std::process::Stdio::null()))
                .and_then(|mut process| process.wait(SUITE_TIMEOUT));
            ended.err().map(|error| format!("{error}\n")).unwrap_or_default()
        }
    };
    let json = fs::read(result_file(&context.scratch, suite)).unwrap_or_default();
    let finished = serde_json::from_slice(&json).unwrap_or_else(|_| SuiteResult {
        name: suite.name.to_owned(),
        outcome: SuiteOutcome::single("the suite ended without a result", Err(output.clone())),
        elapsed: start.elapsed(),
        cpu: Duration::ZERO,
    });
    (output, finished)
}

fn result_file(scratch: &Path, suite: &Suite) -> PathBuf {
    scratch.join(format!("result-{}.json", suite.name))
}

fn cpu_time() -> Duration {
    let usages = [UsageWho::RUSAGE_SELF, UsageWho::RUSAGE_CHILDREN].map(getrusage);
    let times = usages.iter().flatten().map(|usage| usage.user_time() + usage.system_time());
    times.map(|time| Duration::from_millis(time.num_milliseconds().unsigned_abs())).sum()
}
