//! Coverage-guided fuzzing with libFuzzer.
//!
//! A stable compiler offers LLVM's coverage instrumentation too, so only a C++ compiler is needed. A run
//! starts from the seeds, and from the inputs that earlier runs on this machine have kept.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use holdfast_host::apt::install_missing;
use holdfast_host::toolchain;

use super::targets::{SELECTOR, Target};
use super::{FuzzBudget, seeds};
use crate::suites::cargo::{CARGO_TIMEOUT, run_captured};

/// The time limit for one input, in seconds.
const INPUT_LIMIT: u32 = 10;
const MEMORY_LIMIT_MB: u32 = 1024;

/// What cargo-fuzz would set, without the address sanitizer: the decoders hold no unsafe code.
const INSTRUMENTATION: &[&str] = &[
    "--cfg=fuzzing",
    "-Cpasses=sancov-module",
    "-Cllvm-args=-sanitizer-coverage-level=4",
    "-Cllvm-args=-sanitizer-coverage-inline-8bit-counters",
    "-Cllvm-args=-sanitizer-coverage-pc-table",
    "-Cllvm-args=-sanitizer-coverage-trace-compares",
];

/// Builds the libFuzzer program and returns its path.
pub(crate) fn build() -> Result<PathBuf, String> {
    install_missing(&[("g++", "g++")]).map_err(|error| error.to_string())?;
    let triple = host_triple()?;
    let mut command = toolchain::cargo();
    // An explicit `--target` keeps the instrumentation flags away from build scripts and procedural macros.
    command
        .args(["build", "--release", "--target", &triple, "--target-dir"])
        .arg(directory())
        .env("CARGO_ENCODED_RUSTFLAGS", INSTRUMENTATION.join("\x1f"))
        .current_dir(toolchain::workspace().join("testbed/fuzz"));
    match run_captured(&mut command, CARGO_TIMEOUT) {
        (true, _) => Ok(directory().join(triple).join("release/holdfast-fuzz")),
        (false, transcript) => Err(transcript),
    }
}

/// The command that fuzzes one target.
pub(super) fn command(program: &Path, target: Target, extent: FuzzBudget) -> Result<Command, String> {
    let [corpus, artifacts] = ["corpus", "artifacts"].map(|kind| directory().join(kind).join(target.name));
    let failed = |error| format!("{}: {error}", directory().display());
    fs::create_dir_all(&corpus).map_err(failed)?;
    fs::create_dir_all(&artifacts).map_err(failed)?;
    for (number, seed) in seeds::of(target)?.iter().enumerate() {
        fs::write(corpus.join(format!("seed-{number}")), seed).map_err(failed)?;
    }
    let mut command = Command::new(program);
    command
        .env(SELECTOR, target.name)
        .arg(match extent {
            FuzzBudget::Seconds(seconds) => format!("-max_total_time={seconds}"),
            FuzzBudget::Runs(runs) => format!("-runs={runs}"),
        })
        .arg(format!("-max_len={}", target.longest))
        .arg(format!("-timeout={INPUT_LIMIT}"))
        .arg(format!("-rss_limit_mb={MEMORY_LIMIT_MB}"))
        .args(["-print_final_stats=1", "-verbosity=1"])
        .arg(format!("-artifact_prefix={}/", artifacts.display()))
        .arg(&corpus);
    Ok(command)
}

fn directory() -> PathBuf {
    toolchain::target_dir().join("fuzz")
}

fn host_triple() -> Result<String, String> {
    let (success, text) = run_captured(Command::new("rustc").arg("-vV"), CARGO_TIMEOUT);
    let host = text.lines().find_map(|line| line.strip_prefix("host: "));
    host.filter(|_| success).map(str::to_owned).ok_or(text.clone())
}
