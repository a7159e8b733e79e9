//! Saves the time of each session's last packet across the restart of `holdfast cluster promote`. A call that
//! was cleared during the outage is billed up to that time, which is otherwise only in memory.
//!
//! The times count from boot, so the file is valid only together with the promotion's marker file, which
//! records the boot ID.

use std::fs;
use std::path::Path;

use holdfast_protocol::{SessionId, TunnelId};
use holdfast_table::indexes::directory::TunnelSessionIndex;

const FILE: &str = "last-heard";

/// Tunnel ID, session ID, and milliseconds since boot.
type SessionLastPacketTime = (u16, u16, u64);

/// The time of each session's last packet, as saved by the previous process.
#[derive(Debug, Default)]
pub struct SavedLastPacketTimes(Vec<SessionLastPacketTime>);

impl SavedLastPacketTimes {
    /// Writes the file. It is not synced, because it is of no use after a reboot.
    pub fn save(data_dir: &Path, directory: &TunnelSessionIndex) {
        let mut entries: Vec<SessionLastPacketTime> = Vec::new();
        directory.for_each_session(|(tunnel, session), facts| {
            let last_rx = facts.shared.last_received();
            entries.extend(last_rx.map(|at| (tunnel.get(), session.get(), at.as_millis() as u64)));
        });
        let text = serde_json::to_vec(&entries).expect("the entries are plain numbers");
        if let Err(error) = fs::write(data_dir.join(FILE), text) {
            tracing::warn!(%error, "cannot save when the sessions were last active; calls that were cleared during the outage are billed only up to its start");
        }
    }

    /// Reads and removes the file. Without it, some sessions are billed for less time.
    pub(super) fn take(data_dir: &Path) -> Self {
        let text = fs::read(data_dir.join(FILE)).unwrap_or_default();
        // If the removal fails, the next promotion overwrites the file.
        let _ = fs::remove_file(data_dir.join(FILE));
        Self(serde_json::from_slice(&text).unwrap_or_default())
    }

    /// Copies the saved times into the sessions. Call this after `directory`, the in-memory index of
    /// sessions, has been filled.
    pub fn restore(self, directory: &TunnelSessionIndex) {
        for (tunnel, session, last_rx_ms) in self.0 {
            let ids = TunnelId::new(tunnel).zip(SessionId::new(session));
            let facts = ids.and_then(|(tunnel, session)| directory.session(tunnel, session));
            if let Some(facts) = facts.filter(|facts| facts.shared.last_received().is_none()) {
                facts.shared.note_received(last_rx_ms);
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn file_of_commit_d6ebc3d_is_read() {
        let dir = tempfile::tempdir().expect("a temporary directory");
        fs::write(dir.path().join("last-heard"), "[[1,2,3000],[4,5,6000]]").expect("written");
        assert_eq!(SavedLastPacketTimes::take(dir.path()).0, [(1, 2, 3_000), (4, 5, 6_000)]);
    }
}
