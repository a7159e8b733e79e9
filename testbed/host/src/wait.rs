//! Waits for a condition in a system test. A timeout shows what the last attempt has seen, and the nodes' logs.

use std::cell::RefCell;
use std::collections::BTreeSet;
use std::fmt::Debug;
use std::fs;
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use crate::Error;
use crate::process::WAIT_TIMEOUT;

/// The pause is a multiple of the time that an attempt takes, so that waiting leaves the CPU to the nodes.
const PAUSE_FACTOR: u32 = 4;
const PAUSE_MIN: Duration = Duration::from_millis(20);
const PAUSE_MAX: Duration = Duration::from_millis(200);
const REPLY_CHARACTERS_MAX: usize = 4_000;
const LOG_LINES_MAX: usize = 60;

thread_local! {
    static LOGS: RefCell<BTreeSet<PathBuf>> = RefCell::default();
    /// It exists only during the last attempt of a wait.
    static REPLIES: RefCell<Option<String>> = RefCell::default();
}

/// Calls `observe` until its value satisfies `is_done`, and returns that value. An error ends the wait.
pub fn wait_for<T: Debug, E: From<Error>>(
    what: &str,
    limit: Duration,
    mut observe: impl FnMut() -> Result<T, E>,
    mut is_done: impl FnMut(&T) -> bool,
) -> Result<T, E> {
    let start = Instant::now();
    loop {
        let began = Instant::now();
        // `observe` may contain another wait.
        let outer = REPLIES.replace((began - start >= limit).then(String::new));
        match (observe(), REPLIES.replace(outer).unwrap_or_default()) {
            (Ok(value), replies) if !is_done(&value) => {
                if began - start >= limit {
                    let text = format!("timed out after {limit:?}: {what}\nlast value: {value:?}\n");
                    return Err(Error::Unmet(text + &replies + &log_tails()).into());
                }
            }
            (result, _) => return result,
        }
        std::thread::sleep((began.elapsed() * PAUSE_FACTOR).clamp(PAUSE_MIN, PAUSE_MAX));
    }
}

/// Like [`wait_for`], for a plain condition.
pub fn wait_until<E: From<Error>>(
    what: &str,
    limit: Duration,
    holds: impl FnMut() -> Result<bool, E>,
) -> Result<(), E> {
    wait_for(what, limit, holds, |holds| *holds).map(drop)
}

/// Like [`wait_until`], for a `#[test]`: it panics after [`WAIT_TIMEOUT`].
#[track_caller]
pub fn until(what: &str, mut holds: impl FnMut() -> bool) {
    if let Err(error) = wait_until::<Error>(what, WAIT_TIMEOUT, || Ok(holds())) {
        panic!("{error}");
    }
}

/// Adds a log to the timeouts of this thread, for as long as the file exists.
pub fn show_log(path: &Path) {
    LOGS.with_borrow_mut(|logs| logs.insert(path.to_owned()));
}

/// Adds the reply to a query to the timeout, if this is the last attempt of a wait.
pub fn show_reply(text: impl FnOnce() -> String) {
    REPLIES.with_borrow_mut(|replies| {
        if let Some(replies) = replies {
            replies.extend(text().chars().take(REPLY_CHARACTERS_MAX).chain(['\n']));
        }
    });
}

fn log_tails() -> String {
    let tail = |path: &PathBuf| {
        // A test may have replaced the log by a pipe.
        let log = fs::read_to_string(Some(path).filter(|path| path.is_file())?).ok()?;
        let last = log.split_inclusive('\n').skip(log.lines().count().saturating_sub(LOG_LINES_MAX));
        Some(format!("--- {}\n{}", path.display(), String::from_iter(last)))
    };
    LOGS.with_borrow(|logs| logs.iter().filter_map(tail).collect())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn timeout_shows_the_last_value_the_replies_and_the_logs() {
        show_log(&Path::new(env!("CARGO_MANIFEST_DIR")).join("Cargo.toml"));
        let length =
            || crate::command::run(std::process::Command::new("echo").arg("down")).map(|it| it.len());
        let error =
            wait_for("it is up", Duration::ZERO, length, |length| *length == 3).expect_err("it is down");
        for part in ["it is up", "last value: 5", "$ echo down\ndown", "[package]"] {
            assert!(error.to_string().contains(part), "{part}: {error}");
        }
        assert_eq!(wait_for("it is down", Duration::ZERO, length, |length| *length == 5).ok(), Some(5));
    }
}
