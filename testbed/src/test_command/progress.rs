//! Lets `test --long` resume: a step that has passed is not run again until a file in the workspace changes.

use std::path::{Path, PathBuf};
use std::{fs, io};

use holdfast_host::toolchain::{target_dir, workspace};
use md5::{Digest, Md5};

use crate::suites::SuiteOutcome;

/// Records the steps that have passed: one file per step, containing its number of passed tests.
#[derive(Clone, Debug, Default)]
pub struct PassedSteps {
    /// `None` if progress is not stored.
    pub directory: Option<PathBuf>,
}

impl PassedSteps {
    /// Opens the progress for the current sources, and deletes the progress for any other version.
    pub(crate) fn of_sources() -> io::Result<Self> {
        let mut hash = Md5::new();
        hash_tree(workspace(), &mut hash)?;
        let name = hex::encode(hash.finalize());
        let all = target_dir().join("long-progress");
        let directory = all.join(name);
        if !directory.is_dir() {
            let _ = fs::remove_dir_all(all); // Fails harmlessly on the first run.
            fs::create_dir_all(&directory)?;
        }
        Ok(Self { directory: Some(directory) })
    }

    /// Runs a step, unless it has passed before.
    pub fn step(&self, name: &str, run: impl FnOnce() -> SuiteOutcome) -> SuiteOutcome {
        let Some(file) = self.directory.as_ref().map(|directory| directory.join(name)) else {
            return run();
        };
        if let Some(passed) = fs::read_to_string(&file).ok().and_then(|text| text.parse().ok()) {
            println!(
                "    {name} has passed in an earlier run with the same sources; --restart runs it again"
            );
            return SuiteOutcome { passed, failures: Vec::new() };
        }
        let outcome = run();
        if outcome.failures.is_empty()
            && let Err(error) = fs::write(&file, outcome.passed.to_string())
        {
            println!("    cannot record that {name} has passed: {error}");
        }
        outcome
    }

    /// Forgets all steps.
    pub fn clear(&self) -> io::Result<()> {
        self.directory.iter().try_for_each(|directory| {
            fs::remove_dir_all(directory)?;
            fs::create_dir(directory)
        })
    }
}

fn hash_tree(directory: &Path, hash: &mut Md5) -> io::Result<()> {
    let mut entries = fs::read_dir(directory)?.collect::<io::Result<Vec<_>>>()?;
    entries.sort_by_key(fs::DirEntry::file_name);
    for entry in entries {
        let (path, kind) = (entry.path(), entry.file_type()?);
        // Cargo marks its target directories with this file.
        if kind.is_dir() && !path.ends_with(".git") && !path.join("CACHEDIR.TAG").exists() {
            hash_tree(&path, hash)?;
        } else if kind.is_file() {
            hash.update(path.as_os_str().as_encoded_bytes());
            hash.update(Md5::digest(fs::read(path)?));
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_step_that_has_passed_is_remembered() {
        let directory = tempfile::tempdir().unwrap();
        let progress = PassedSteps { directory: Some(directory.path().to_owned()) };
        let passed = |result| progress.step("chaos power", || SuiteOutcome::single("test", result)).passed;
        assert_eq!(passed(Err(String::new())), 0);
        assert_eq!(passed(Ok(())), 1);
        assert_eq!(passed(Err(String::new())), 1, "the test is not run again");
        progress.clear().unwrap();
        assert_eq!(passed(Err(String::new())), 0);
    }

    #[test]
    fn source_hash_ignores_build_output_and_git_files() {
        let root = tempfile::tempdir().unwrap();
        let hash_after = |name: &str, text: &str| {
            let path = root.path().join(name);
            fs::create_dir_all(path.parent().unwrap()).unwrap();
            fs::write(path, text).unwrap();
            let mut hash = Md5::new();
            hash_tree(root.path(), &mut hash).unwrap();
            hash.finalize()
        };
        let first = hash_after("node/src/lib.rs", "a");
        assert_eq!(hash_after("target/CACHEDIR.TAG", ""), first);
        assert_eq!(hash_after(".git/HEAD", ""), first);
        assert_ne!(hash_after("node/src/lib.rs", "b"), first);
    }
}
