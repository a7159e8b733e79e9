//! Keeps an open tab from repeating its audit lines at every update.

use std::collections::HashMap;
use std::time::Duration;

use parking_lot::Mutex;

use crate::credentials;

/// An open tab repeats its lines after this time, so that the log shows for how long it was open.
const REPEAT_INTERVAL: Duration = Duration::from_secs(900);
/// At this number all lines are forgotten, and so are written once more.
const LINES_MAX: usize = 16_384;

/// When each line was last written, by its digest.
#[derive(Debug, Default)]
pub(crate) struct RecentLines(Mutex<HashMap<String, Duration>>);

impl RecentLines {
    /// Returns whether a line must be written. Only an update may leave it out.
    pub(super) fn is_due(&self, now: Duration, line: &str, is_update: bool) -> bool {
        let (digest, mut lines) = (credentials::sha256(line), self.0.lock());
        if is_update && lines.get(&digest).is_some_and(|at| now < *at + REPEAT_INTERVAL) {
            return false;
        }
        if lines.len() >= LINES_MAX {
            lines.clear();
        }
        lines.insert(digest, now);
        true
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_an_update_omits_a_line_and_only_a_recent_one() {
        let lines = RecentLines::default();
        let steps = [
            (0, "a", true),
            (5, "a", true),
            (5, "b", true),
            (6, "a", false),
            (905, "a", true),
            (906, "a", true),
        ];
        let due = steps
            .map(|(seconds, line, is_update)| lines.is_due(Duration::from_secs(seconds), line, is_update));
        assert_eq!(due, [true, false, true, true, false, true]);
    }
}
