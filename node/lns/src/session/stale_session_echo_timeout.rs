//! Checks with LCP echoes whether the subscriber of a possibly stale session is still there.

use std::time::Duration;

use super::{Command, Session};
use crate::Now;

/// How long a subscriber has to answer a liveness check.
pub const LIVENESS_TIMEOUT: Duration = Duration::from_secs(2);

impl Session {
    /// Starts a liveness check, because the subscriber seems to have reconnected. The session ends unless the
    /// subscriber responds within [`LIVENESS_TIMEOUT`].
    pub fn probe(&mut self, now: Now) {
        if self.row.is_open() {
            self.probed = true;
            self.link.probe(now.monotonic, LIVENESS_TIMEOUT);
            self.drain_link_output(now);
        }
    }

    pub(super) fn confirm_liveness(&mut self) {
        if std::mem::take(&mut self.probed) {
            self.commands.push_back(Command::StillThere);
        }
    }
}
