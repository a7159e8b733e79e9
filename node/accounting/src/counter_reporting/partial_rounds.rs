//! Updates the totals of the sessions that an operator asks about, at a cost that does not depend on the others.
//!
//! Their lines are appended to the files. The highest line of a session counts, and the next round replaces them all.

use std::fs::OpenOptions;
use std::io::{self, Write};
use std::sync::Arc;

use holdfast_members::traffic::counter_files::{CounterFileContents, FILE};
use holdfast_protocol::SessionIds;
use tokio::task::spawn_blocking;
use tokio::time::timeout;

use super::{CounterCheckpoint, OTHERS_FILE, TASK};

impl CounterCheckpoint {
    /// Reports, writes and publishes the totals of these sessions, each given with its Acct-Session-Id.
    pub async fn update(self: &Arc<Self>, sessions: Vec<(SessionIds, String)>) -> Option<()> {
        let (_round, checkpoint) = (self.round.lock().await, self.clone());
        let report = move || TASK.catch(|| checkpoint.report_changed(sessions))?;
        let CounterFileContents { text, others, sums } = spawn_blocking(report).await.ok()??;
        let files = [(FILE, text), (OTHERS_FILE, others)];
        self.check_stored(timeout(self.disk_timeout(), self.append(files)).await)?;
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
    async fn append(&self, files: [(&'static str, String); 2]) -> io::Result<()> {
        let dir = self.common.config.load().node.data_dir.clone();
        // A long list asks once for each page, so it must not wait for a stalled disk.
        let writable = self.writing.clone().try_lock_owned().ok().filter(|is_intact| **is_intact);
        let mut is_intact = writable.ok_or_else(|| io::Error::other("the last write has not succeeded"))?;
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
