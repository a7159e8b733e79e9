//! Injects panics into background tasks, for tests with real processes.
//!
//! In a test build, `HOLDFAST_TEST_TASK_PANIC` names a directory. A file `NAME` in it makes that task panic once, and
//! a file `NAME.always` makes it panic until the test removes the file. Other builds never read the variable.

/// The environment variable.
pub const VARIABLE: &str = "HOLDFAST_TEST_TASK_PANIC";

/// Panics if a test has requested that for this task.
#[cfg(feature = "enabled")]
pub fn strike(task: &str) {
    static DIRECTORY: std::sync::LazyLock<Option<std::path::PathBuf>> =
        std::sync::LazyLock::new(|| std::env::var_os(VARIABLE).map(Into::into));
    if let Some(file) = DIRECTORY.as_ref().map(|directory| directory.join(task)) {
        let is_hit = std::fs::remove_file(&file).is_ok() || file.with_extension("always").exists();
        assert!(!is_hit, "test fault in {task}");
    }
}

/// Does nothing in this build.
#[cfg(not(feature = "enabled"))]
#[inline]
pub fn strike(_task: &str) {}
