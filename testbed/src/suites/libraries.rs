//! Checks that programs written against earlier releases of `protocol`, `ppp` and `cluster` still compile.
//!
//! Each release in [`RELEASES`] is taken from the Git history and checked in two ways. Its integration tests,
//! benchmarks and examples must compile against the working tree's libraries. Because those programs use only
//! a part of the API, the whole public API is also compared ([`api`]). Behaviour is not checked.

mod api;

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use holdfast_host::toolchain::{cargo, target_dir};

use super::cargo::{CARGO_TIMEOUT, run_captured};
use super::{SuiteOutcome, TestRunContext};

/// The suite's name. It runs only with `--long` or `--only`.
pub const NAME: &str = "libraries";

/// The commits whose API must be kept. Add each release.
const RELEASES: [&str; 6] = ["e42d45e", "3d25fd46", "05707f7", "95ec2bc", "e967d1e", "c80441ab"];
/// The directories of the libraries. Each package is named `holdfast-DIRECTORY`.
const LIBRARIES: [&str; 3] = ["protocol", "ppp", "cluster"];
/// The directories in a library whose programs use only its public API.
const PROGRAMS: [&str; 3] = ["tests", "benches", "examples"];

pub fn run(context: &TestRunContext) -> SuiteOutcome {
    let scratch =
        ScratchWorkspace { workspace: &context.workspace, directory: target_dir().join("libraries") };
    let mut outcome = SuiteOutcome::default();
    let current = scratch.copy_working_tree().and_then(|()| scratch.api());
    for release in RELEASES {
        outcome.add(&format!("the programs of {release} compile"), scratch.compile_programs(release));
        let compared = current.as_ref().map_err(String::clone).and_then(|current| {
            scratch.clear()?;
            scratch.extract(release, &[])?;
            compare(&scratch.api()?, current)
        });
        outcome.add(&format!("the public API of {release} is unchanged"), compared);
    }
    outcome
}

/// Fails with a list of the properties of a release's public API that no longer hold.
fn compare(
    released: &BTreeSet<api::PublicApiProperty>,
    current: &BTreeSet<api::PublicApiProperty>,
) -> Result<(), String> {
    let mut broken: BTreeMap<&str, Vec<&str>> = BTreeMap::new();
    for item in released.difference(current) {
        broken.entry(&item.path).or_default().push(&item.claim);
    }
    if broken.is_empty() {
        return Ok(());
    }
    let lines = broken.iter().map(|(path, claims)| match claims.contains(&"exists") {
        true => format!("{path} no longer exists\n"),
        false => format!("{path} no longer {}\n", claims.join("; no longer ")),
    });
    Err(lines.collect::<String>()
        + "Restore these items, and put extensions into new `#[non_exhaustive]` types.")
}

/// A source tree and a target directory of this suite's own.
///
/// Cargo recognizes a workspace member by its relative path and rebuilds it only if a file is newer than the
/// last build. Every source file therefore gets the current time, and the workspace's target directory is not
/// shared.
struct ScratchWorkspace<'a> {
    workspace: &'a Path,
    directory: PathBuf,
}

impl ScratchWorkspace<'_> {
    fn sources(&self) -> PathBuf {
        self.directory.join("sources")
    }

    fn clear(&self) -> Result<(), String> {
        remove(&self.sources())?;
        fs::create_dir_all(self.sources()).map_err(failed_at(&self.sources()))
    }

    /// Includes changes that are not committed.
    fn copy_working_tree(&self) -> Result<(), String> {
        self.clear()?;
        let files = self.git(&["ls-files", "-z", "--cached", "--others", "--exclude-standard"])?;
        for file in files.split('\0').filter(|file| self.workspace.join(file).is_file()) {
            let (from, to) = (self.workspace.join(file), self.sources().join(file));
            fs::create_dir_all(to.parent().expect("the path has a parent")).map_err(failed_at(&to))?;
            fs::write(&to, fs::read(&from).map_err(failed_at(&from))?).map_err(failed_at(&to))?;
        }
        Ok(())
    }

    /// Adds these paths of a release to the sources, or its whole tree if there are none.
    fn extract(&self, release: &str, paths: &[&str]) -> Result<(), String> {
        self.require(release)?;
        let archive = self.directory.join("release.tar");
        let output = format!("--output={}", archive.display());
        self.git(&[&["archive", &output, release], paths].concat())?;
        let mut tar = Command::new("tar");
        tar.args(["--extract", "--touch", "--file"]).arg(&archive);
        succeed(tar.current_dir(self.sources()))
    }

    fn require(&self, release: &str) -> Result<(), String> {
        let found = self.git(&["cat-file", "-e", &format!("{release}^{{commit}}")]);
        found.map(drop).map_err(|error| {
            format!(
                "commit {release} is not in the Git history of {}, so its API cannot be checked. Run the suite \
                 in a full clone; `git fetch --unshallow` completes a shallow one.\n{error}",
                self.workspace.display()
            )
        })
    }

    fn compile_programs(&self, release: &str) -> Result<(), String> {
        self.require(release)?;
        self.copy_working_tree()?;
        let directories = LIBRARIES.map(|library| PROGRAMS.map(|programs| format!("{library}/{programs}")));
        let mut list = vec!["ls-tree", "-d", "--name-only", release];
        list.extend(directories.as_flattened().iter().map(String::as_str));
        let released = self.git(&list)?;
        let released: Vec<&str> = released.lines().collect();
        if released.is_empty() {
            return Err(format!("{release} has no tests, benchmarks or examples"));
        }
        for directory in &released {
            remove(&self.sources().join(directory))?;
        }
        self.extract(release, &released)?;
        let mut check = self.cargo("check");
        check.args(["--keep-going", "--message-format", "short"]);
        succeed(check.args(["--test", "*", "--bench", "*", "--examples"]))
    }

    /// The public API of the libraries in the sources.
    fn api(&self) -> Result<BTreeSet<api::PublicApiProperty>, String> {
        let output = self.directory.join("target/doc");
        remove(&output)?;
        let mut doc = self.cargo("doc");
        doc.env("RUSTDOCFLAGS", "-Z unstable-options --output-format json --cap-lints allow");
        succeed(doc.args(["--no-deps", "--lib"]))?;
        let mut all = BTreeSet::new();
        for library in LIBRARIES {
            let path = output.join(format!("holdfast_{library}.json"));
            let json = fs::read(&path).map_err(failed_at(&path))?;
            let facts = api::facts(&serde_json::from_slice(&json).map_err(failed_at(&path))?);
            // Check that the parser found something. Otherwise a change of rustdoc's format would make every
            // comparison pass.
            let has = |claim| facts.iter().any(|item| item.claim.starts_with(claim));
            if !["has exactly the fields", "has exactly the variants", "has the same signature"]
                .into_iter()
                .all(has)
            {
                return Err(format!("{}: rustdoc's format has changed; update api.rs", path.display()));
            }
            all.extend(facts);
        }
        Ok(all)
    }

    fn cargo(&self, subcommand: &str) -> Command {
        let mut command = cargo();
        command.arg(subcommand).current_dir(self.sources());
        command.args(LIBRARIES.map(|library| format!("--package=holdfast-{library}")));
        command.arg("--target-dir").arg(self.directory.join("target"));
        // Rustdoc's JSON output is unstable. All calls set the variable, because a change reruns some build scripts.
        command.env("RUSTC_BOOTSTRAP", LIBRARIES.map(|library| format!("holdfast_{library}")).join(","));
        command
    }

    fn git(&self, arguments: &[&str]) -> Result<String, String> {
        let mut git = Command::new("git");
        holdfast_host::command::run(git.args(arguments).current_dir(self.workspace))
            .map_err(|error| error.to_string())
    }
}

fn succeed(command: &mut Command) -> Result<(), String> {
    let (success, transcript) = run_captured(command, CARGO_TIMEOUT);
    if success { Ok(()) } else { Err(transcript) }
}

fn remove(directory: &Path) -> Result<(), String> {
    match directory.exists() {
        true => fs::remove_dir_all(directory).map_err(failed_at(directory)),
        false => Ok(()),
    }
}

fn failed_at<E: std::fmt::Display>(path: &Path) -> impl Fn(E) -> String {
    move |error| format!("{}: {error}", path.display())
}
