//! Tests `cargo install --git` as a user without a checkout would run it, and runs the demo with the
//! installed binary.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Duration;

use holdfast_host::command::{current_executable, run};
use holdfast_host::toolchain::{cargo, current_profile, target_dir};
use holdfast_lab::node_program;

use super::commands::succeed;
use super::{SuiteOutcome, TestRunContext};

const BUILD_TIMEOUT: Duration = Duration::from_secs(900);
const DEMO_TIMEOUT: Duration = Duration::from_secs(120);

pub(crate) fn run_all(context: &TestRunContext) -> SuiteOutcome {
    let dir = target_dir().join("install");
    let repository = match snapshot_repository(&context.workspace, &dir.join("repository")) {
        Ok(repository) => repository,
        Err(error) => return SuiteOutcome::single("a repository of the sources", Err(error)),
    };
    let mut outcome = context.with_node(|node| {
        SuiteOutcome::single(
            "a clone has all that a build needs",
            is_complete(&context.workspace, &repository, node),
        )
    });
    if !context.long {
        return outcome;
    }
    let installed = install(&context.workspace, &repository, &dir).and_then(|program| run_demo(&program));
    // `cargo install` moves the binary out of the target directory, where other suites expect it.
    let restored = node_program::find_or_build(None).map_err(|error| error.to_string());
    outcome.add("cargo install --git", installed.and(restored.map(drop)));
    outcome
}

/// Checks without compiling that a clone resolves with its lock file, and has every source file that went into `node`.
fn is_complete(sources: &Path, repository: &Path, node: &Path) -> Result<(), String> {
    let clone = tempfile::tempdir().map_err(|error| error.to_string())?;
    let mut git = Command::new("git");
    run(git.args(["clone", "--quiet"]).args([repository, clone.path()]))
        .map_err(|error| error.to_string())?;
    let mut tree = cargo();
    tree.args(["tree", "--locked", "--package", "holdfast"]).current_dir(clone.path());
    run(&mut tree).map_err(|error| error.to_string())?;
    let inputs = fs::read_to_string(node.with_extension("d"))
        .map_err(|error| format!("cargo's list of inputs: {error}"))?;
    // Cargo writes a space in a path as a backslash and a space.
    let inputs = inputs.replace("\\ ", "\0");
    let inputs = inputs.split_whitespace().skip(1).map(|path| PathBuf::from(path.replace('\0', " ")));
    let own: Vec<_> = inputs
        .filter(|path| path.is_file() && !path.starts_with(target_dir()))
        .filter_map(|path| {
            Some(path.canonicalize().ok()?.strip_prefix(sources.canonicalize().ok()?).ok()?.to_owned())
        })
        .filter(|path| !path.starts_with(".git"))
        .collect();
    match own.iter().find(|path| !clone.path().join(path).is_file()) {
        Some(missing) => Err(format!("git ignores {}, which the build needs", missing.display())),
        None if own.is_empty() => Err("cargo lists no source file as an input of holdfast".to_owned()),
        None => Ok(()),
    }
}

/// Commits the current sources to a separate Git repository. The sources need not be a Git checkout.
fn snapshot_repository(sources: &Path, repository: &Path) -> Result<PathBuf, String> {
    fs::create_dir_all(repository).map_err(|error| format!("{}: {error}", repository.display()))?;
    let git = |arguments: &[&str]| {
        let mut command = Command::new("git");
        command.arg("--git-dir").arg(repository.join(".git")).arg("--work-tree").arg(sources).args([
            "-c",
            "user.name=test",
            "-c",
            "user.email=test@localhost",
        ]);
        run(command.args(arguments)).map_err(|error| error.to_string())
    };
    git(&["init", "--quiet"])?;
    git(&["add", "--all"])?;
    git(&["commit", "--quiet", "--allow-empty", "--message", "The sources as they are"])?;
    Ok(repository.to_owned())
}

/// Runs `cargo install --git` with the existing target directory. Cargo assumes that sources in its cache,
/// such as its clone of the repository, are unchanged. The package is therefore first built from `sources`,
/// where cargo detects changes.
fn install(sources: &Path, repository: &Path, to: &Path) -> Result<PathBuf, String> {
    let mut build = cargo();
    build.args(["build", "--package", "holdfast", "--profile", &current_profile()]).current_dir(sources);
    succeed(&mut build, BUILD_TIMEOUT)?;
    let mut command = cargo();
    command
        .args(["install", "--locked", "holdfast", "--force", "--git"])
        .arg(format!("file://{}", repository.display()))
        .args(["--profile", &current_profile(), "--root"])
        .arg(to)
        .arg("--target-dir")
        .arg(target_dir());
    succeed(&mut command, BUILD_TIMEOUT).map(|()| to.join("bin/holdfast"))
}

fn run_demo(program: &Path) -> Result<(), String> {
    let mut command = Command::new(current_executable());
    command.args(["demo", "--one", "--program"]).arg(program);
    succeed(&mut command, DEMO_TIMEOUT)
}
