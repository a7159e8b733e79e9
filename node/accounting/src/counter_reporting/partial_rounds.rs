//! Updates the totals of the sessions that an operator asks about, at a cost that does not depend on the others.
//!
//! Their lines are appended to the files. A session's last line has its highest totals, and the next round replaces them all.

use std::fs::OpenOptions;
use std::io::{self, Write};
use std::sync::Arc;

use holdfast_members::traffic::counter_files::{CounterFileContents, FILE};
use holdfast_protocol::SessionIds;
use tokio::sync::OwnedMutexGuard;
use tokio::task::spawn_blocking;
use tokio::time::timeout;

use super::{CounterCheckpoint, OTHERS_FILE, TASK};

impl CounterCheckpoint {
    /// Reports, writes and publishes the totals of these sessions, each given with its Acct-Session-Id.
    pub async fn update(self: &Arc<Self>, sessions: Vec<(SessionIds, String)>) -> Option<()> {
        (!sessions.is_empty()).then_some(())?;
        let (_round, checkpoint) = (self.round.lock().await, self.clone());
        let report = move || TASK.catch(|| checkpoint.report_changed(sessions))?;
        let CounterFileContents { text, others, sums } = spawn_blocking(report).await.ok()??;
        let mut files = vec![(FILE, text)];
        files.extend(self.common.members.as_ref().map(|_| (OTHERS_FILE, others)));
        match self.writing.clone().try_lock_owned().ok().filter(|is_intact| **is_intact) {
            Some(writing) => {
                self.check_stored(timeout(self.disk_timeout(), self.append(writing, files)).await)?
            }
            // The last write has stalled or failed, and was reported.
            None => self.has_connected_member().then_some(())?,
        }
        self.updated.lock().extend(sums.iter().map(|(id, sum)| (id.into(), sum.shown)));
        Some(())
    }

    /// Records and reports the sessions whose totals have grown. Returns `None` if there are none.
    fn report_changed(&self, mut sessions: Vec<(SessionIds, String)>) -> Option<CounterFileContents> {
        sessions.retain(|(ids, id)| {
            let shown = self.totals(id);
            self.all_totals(*ids, id).highest(shown) != shown
        });
        (!sessions.is_empty()).then_some(())?;
        let counted = sessions.iter().map(|(ids, id)| (id, self.counted(*ids, id)));
        let contents = CounterFileContents::of(&self.reports, counted);
        if let Some(members) = &self.common.members {
            members.report_early(&Vec::from_iter(sessions.into_iter().map(|(_, id)| id)));
        }
        Some(contents)
    }

    /// Appends each text, without its version line.
    async fn append(
        &self,
        mut is_intact: OwnedMutexGuard<bool>,
        files: Vec<(&'static str, String)>,
    ) -> io::Result<()> {
        let dir = self.common.config.load().node.data_dir.clone();
        let append = move |(name, text): &(&str, String)| {
            let Some((_, lines)) = text.split_once('\n').filter(|(_, lines)| !lines.is_empty()) else {
                return Ok(());
            };
            let mut file = OpenOptions::new().append(true).open(dir.join(name))?;
            file.write_all(lines.as_bytes()).and_then(|()| file.sync_data())
        };
        spawn_blocking(move || files.iter().try_for_each(append).inspect_err(|_| *is_intact = false)).await?
    }
}
