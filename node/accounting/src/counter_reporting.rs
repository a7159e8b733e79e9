//! Collects the traffic counters every few seconds, reports them to the other members, and writes them to disk.
//!
//! The report comes first, and needs neither the disk nor the table's thread. Totals are shown only once they would
//! survive this process: after the write, or after the report if the disk fails. A kill loses the packets counted
//! since then, unless a keeper process holds the counters. [`holdfast_members::traffic::counter_files`] defines the files.

mod majority_wait;
mod missing_report_warning;
mod partial_rounds;
mod throughput_average;

use std::collections::HashMap;
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::AtomicU32;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;
use std::{fs, io};

use compact_str::CompactString;
use holdfast_cluster::NodeId;
use holdfast_cluster::Table;
use holdfast_cluster::table::PendingRecord;
use holdfast_io::tasks::Task;
use holdfast_io::{atomic_file, clock};
use holdfast_protocol::SessionIds;
use holdfast_telemetry::metrics::Counter;
use holdfast_telemetry::throttled;
use parking_lot::Mutex;
use tokio::task::spawn_blocking;
use tokio::time::error::Elapsed;
use tokio::time::{sleep, timeout};

use self::throughput_average::RateWindow;
use holdfast_members::traffic::counter_files::{CounterFileContents, FILE, KEEPER_FILE};
use holdfast_members::traffic::round::{CheckpointRoundState, REPORT_INTERVAL, open_stops};
use holdfast_members::traffic::tally::ProcessIncarnation;
use holdfast_members::traffic::{CounterStore, TotalsBySession, TrafficTotals};
use holdfast_table::RuntimeHandles;

pub(super) const TASK: Task = Task::essential("traffic-counters");

/// How often a standalone node writes the totals.
const INTERVAL: Duration = Duration::from_secs(10);

/// The interval is at least this time multiplied by the number of sessions, which bounds the CPU load.
const INTERVAL_PER_SESSION: Duration = Duration::from_micros(40);

/// A member that has connected gets its report early, but at least this long after the previous one.
const EARLY_REPORT_PAUSE: Duration = Duration::from_millis(250);

/// How long a report waits for the table's thread, which hangs while the disk stalls.
const TABLE_TIMEOUT: Duration = Duration::from_secs(1);

/// Rounds after which a new process has the other members' counters. They send these to a reconnected member
/// in their own next round.
const ROUNDS_UNTIL_COMPLETE: u32 = 3;

/// The minimum time between two writes by [`CounterCheckpoint::refresh`].
const REFRESH_INTERVAL: Duration = Duration::from_secs(1);
const REFRESH_SESSIONS_MAX: usize = 5_000;

/// The name of the file that stores the other members' reported counters.
const OTHERS_FILE: &str = "counters-of-others";

/// The totals of all sessions, with the time since boot at which they were taken.
#[derive(Clone, Debug, Default)]
struct TotalsSnapshot {
    at: Duration,
    sums: Arc<TotalsBySession>,
}

impl TotalsSnapshot {
    fn of(&self, id: &str) -> TrafficTotals {
        self.sums.get(id).unwrap_or_default().shown
    }
}

/// The Stop records without final counters, and the index of the last applied log entry.
type UnfinalizedStopRecords = (Vec<Arc<PendingRecord>>, u64);

/// Collects, reports and persists the traffic counters of all sessions.
#[derive(Debug)]
pub struct CounterCheckpoint {
    common: RuntimeHandles,
    reports: Arc<CounterStore>,
    loaded_at: Duration,
    /// Held for a whole round, so that older totals never replace newer ones.
    round: Arc<tokio::sync::Mutex<CheckpointRoundState>>,
    /// Held while the files are written, which outlasts the round if the disk stalls. `true` if the last write has
    /// succeeded. Otherwise a file may end within a line, and an appended line would lengthen its last number.
    writing: Arc<tokio::sync::Mutex<bool>>,
    /// How often this process has updated the totals, not counting early reports.
    written: AtomicU32,
    /// When [`Self::refresh`] was last due.
    refreshed: Mutex<Duration>,
    /// The published totals by Acct-Session-Id, including the other members' reports.
    shown: Mutex<TotalsSnapshot>,
    /// The totals that [`Self::update`] has published since `shown`.
    updated: Mutex<HashMap<CompactString, TrafficTotals>>,
    rates: Mutex<RateWindow>,
}

impl CounterCheckpoint {
    /// Loads the counters that the previous process wrote. An unreadable file loses past counts, but no
    /// session.
    pub fn load(common: RuntimeHandles) -> Self {
        let dir = common.config.load().node.data_dir.clone();
        let published = common.table.published();
        let incarnation =
            ProcessIncarnation { recovery_id: published.recovery_id(), number: published.incarnation() };
        let identity = (common.config.load().node.id, incarnation);
        let reports =
            common.members.as_ref().map_or_else(Arc::default, |members| members.exchange().reports.clone());
        restore(&reports, &dir, identity);
        reports.begin(identity);
        Self {
            common,
            reports,
            loaded_at: clock::since_boot(),
            round: Arc::default(),
            writing: Arc::default(),
            written: AtomicU32::new(0),
            refreshed: Mutex::default(),
            shown: Mutex::default(),
            updated: Mutex::default(),
            rates: Mutex::default(),
        }
    }

    /// The counters of all nodes and processes.
    pub fn counters(&self) -> Arc<CounterStore> {
        self.reports.clone()
    }

    /// A session's totals as last written, by its accounting id.
    pub fn totals(&self, id: &str) -> TrafficTotals {
        let updated = self.updated.lock().get(id).copied();
        updated.unwrap_or_else(|| self.shown.lock().of(id))
    }

    /// The dropped packets of all sessions as last written, by accounting ID.
    pub fn all_drops(&self) -> HashMap<CompactString, u64> {
        let sums = self.shown.lock().sums.clone();
        let mut drops = HashMap::from_iter(sums.iter().map(|(id, sum)| (id.into(), sum.shown.drops)));
        drops.extend(self.updated.lock().iter().map(|(id, totals)| (id.clone(), totals.drops)));
        drops
    }

    /// Returns whether [`Self::totals`] are at least as high as any totals reported before. Just after a
    /// process start, they may be lower.
    pub fn is_complete(&self) -> bool {
        let needed = self.common.members.as_ref().map_or(1, |_| ROUNDS_UNTIL_COMPLETE);
        self.written.load(Relaxed) >= needed
    }

    /// Writes the totals only if that is cheap, so that frequent queries cannot keep the table's thread and
    /// the disk busy.
    pub async fn refresh(self: &Arc<Self>) {
        let now = clock::since_boot();
        // Rate-limit attempts rather than successes, so that neither parallel requests nor a full disk cause
        // more writes.
        let is_due = {
            let mut last = self.refreshed.lock();
            let is_due = *last + REFRESH_INTERVAL <= now;
            *last = if is_due { now } else { *last };
            is_due
        };
        if is_due && self.common.directory.sessions() <= REFRESH_SESSIONS_MAX {
            self.update_all().await;
        }
    }

    /// Reports and writes the totals of all sessions now. A member does not wait for a stalled disk.
    pub async fn update_all(self: &Arc<Self>) {
        self.write_within(self.disk_timeout()).await;
    }

    /// Like [`Self::update_all`], however long the disk takes.
    pub async fn write(self: &Arc<Self>) {
        self.write_within(Duration::MAX).await;
    }

    async fn write_within(self: &Arc<Self>, disk_timeout: Duration) {
        let is_updated = self.run_round(disk_timeout).await.is_some();
        self.written.fetch_add(is_updated.into(), Relaxed);
    }

    /// Collects, reports and writes the counters once. Returns `None` if the published totals were not
    /// updated.
    async fn run_round(self: &Arc<Self>, disk_timeout: Duration) -> Option<()> {
        let (mut round, checkpoint) = (self.round.clone().lock_owned().await, self.clone());
        // This node has finished counting for the Stop records below this sequence number. Read it before the
        // counters, so that the counters are final for those Stops.
        let closed_before = self.common.table.published().accounting.closed_before();
        let mut counted = spawn_blocking(move || TASK.catch(|| checkpoint.count_live())).await.ok()??;
        // Read the Stops after the live sessions, so that a session that ends in between is in one of the two
        // lists.
        let read = |table: &Table| (open_stops(table).cloned().collect(), table.applied());
        let stops = timeout(TABLE_TIMEOUT, self.common.table.peek(read)).await.ok().flatten();
        let checkpoint = self.clone();
        let report = move || {
            checkpoint.count_ended(&mut counted, stops.as_ref());
            let files = checkpoint.report(&mut round, counted, closed_before);
            if let Some((_, applied)) = stops {
                checkpoint.sweep(&mut round, applied);
            }
            (round, files)
        };
        let (round, files) = spawn_blocking(|| TASK.catch(report)).await.ok()??;
        self.check_stored(timeout(disk_timeout, self.store(files)).await)?;
        self.publish(round.reported.clone());
        Some(())
    }

    /// Returns `None` if the totals would not survive this process: they are neither on disk nor with another member.
    fn check_stored(&self, stored: Result<io::Result<()>, Elapsed>) -> Option<()> {
        let Err(error) = stored.unwrap_or_else(|_| Err(io::ErrorKind::TimedOut.into())) else {
            return Some(());
        };
        self.common.metrics.count(Counter::CounterWritesFailed);
        let is_reported = self.has_connected_member();
        let effect = match is_reported {
            true => "the other members keep this node's counters",
            false => "the displayed counters are not updated",
        };
        throttled!(warn, %error, "cannot write the traffic counter checkpoint; {effect}");
        is_reported.then_some(())
    }

    fn has_connected_member(&self) -> bool {
        self.common.members.as_ref().is_some_and(|members| !members.peers().connected().is_empty())
    }

    fn count_live(&self) -> Vec<(CompactString, TrafficTotals)> {
        let mut live = Vec::with_capacity(self.common.directory.entries());
        self.common.directory.walk(|batch| {
            // Read the IDs in a separate pass, so that the cache misses overlap.
            let ids: Vec<CompactString> =
                batch.iter().map(|session| session.row.acct_session_id.as_str().into()).collect();
            live.extend(
                ids.into_iter()
                    .zip(batch.iter().map(|session| TrafficTotals::from(&session.shared.totals()))),
            );
        });
        live
    }

    fn count_ended(
        &self,
        counted: &mut Vec<(CompactString, TrafficTotals)>,
        stops: Option<&UnfinalizedStopRecords>,
    ) {
        let Some((stops, _)) = stops else {
            // Without the table, any session may still need its Stop.
            let departed = self.common.directory.ended_session_counters().into_iter();
            counted.extend(departed.map(|(id, shared)| (id.into(), TrafficTotals::from(&shared.totals()))));
            return counted.extend(self.reports.ids().into_iter().map(|id| (id, TrafficTotals::default())));
        };
        counted.reserve_exact(stops.len());
        counted.extend(stops.iter().filter_map(|record| {
            let id = record.session.acct_session_id.as_str();
            Some((id.into(), self.counted((record.tunnel, record.session.id()?), id)))
        }));
    }

    /// Records the counters and sends them to the other members. Returns the names and contents of the files
    /// to write.
    fn report(
        &self,
        round: &mut CheckpointRoundState,
        counted: Vec<(CompactString, TrafficTotals)>,
        closed_before: u64,
    ) -> Vec<(&'static str, String)> {
        let planned =
            self.common.members.as_ref().map(|members| (members, members.plan_report(self.interval())));
        let CounterFileContents { text, others, sums } =
            CounterFileContents::of(&self.reports, counted.into_iter());
        let mut files = vec![(FILE, text)];
        if let Some((members, plan)) = planned {
            members.send_report(
                &plan,
                [&sums, &round.reported],
                closed_before,
                self.common.directory.path_mtus(),
            );
            files.push((OTHERS_FILE, others));
        }
        round.reported = Arc::new(sums);
        files
    }

    fn sweep(&self, round: &mut CheckpointRoundState, applied: u64) {
        let is_listed = |id: &str| round.reported.get(id).is_some();
        self.common.directory.forget_departed(applied, is_listed);
        let exchange = self.common.members.as_ref().map(|members| members.exchange());
        let unknown = round.sweep(clock::since_boot(), &self.reports, exchange);
        self.common.metrics.add(Counter::ReportsUnknown, unknown);
    }

    async fn store(&self, files: Vec<(&'static str, String)>) -> io::Result<()> {
        let dir = self.common.config.load().node.data_dir.clone();
        let mut is_intact = self.writing.clone().lock_owned().await;
        let write = move || {
            let written = files
                .into_iter()
                .try_for_each(|(name, text)| atomic_file::replace(&dir.join(name), text.as_bytes()));
            *is_intact = written.is_ok();
            written
        };
        spawn_blocking(write).await?
    }

    /// Returns the session's traffic that this process has counted.
    fn counted(&self, ids: SessionIds, acct_session_id: &str) -> TrafficTotals {
        let counted = self.common.directory.counted(ids, acct_session_id);
        counted.as_ref().map(TrafficTotals::from).unwrap_or_default()
    }

    /// Returns the session's traffic that this node has counted, including earlier processes.
    pub(crate) fn own_totals(&self, ids: SessionIds, acct_session_id: &str) -> TrafficTotals {
        self.reports.count_own(acct_session_id, self.counted(ids, acct_session_id))
    }

    /// Returns the session's traffic on this node plus what the other members have reported.
    pub fn all_totals(&self, ids: SessionIds, acct_session_id: &str) -> TrafficTotals {
        self.reports.count(acct_session_id, self.counted(ids, acct_session_id)).sum()
    }

    /// Tells the other members what this node has forwarded for sessions that have just ended. Blocks.
    pub fn report_ended<'a>(&self, sessions: impl Iterator<Item = (SessionIds, &'a str)>) {
        let Some(members) = &self.common.members else { return };
        let used = sessions.filter(|(ids, id)| self.own_totals(*ids, id) != TrafficTotals::default());
        members.report_early(&Vec::from_iter(used.map(|(_, id)| id.to_owned())));
    }

    /// Runs a round in each interval, and in between when a member has connected.
    pub async fn keep(self: Arc<Self>) {
        loop {
            let next = clock::since_boot() + self.interval();
            self.update_all().await;
            // A standalone node samples whenever it publishes.
            if self.common.members.is_some() {
                self.sample_rates();
            }
            let pause = EARLY_REPORT_PAUSE.max(self.shortest_interval() / 2);
            sleep(pause).await;
            while clock::since_boot() + pause < next {
                if self.common.members.as_ref().is_some_and(|members| members.has_newcomer()) {
                    self.run_round(self.disk_timeout()).await;
                }
                sleep(pause).await;
            }
            sleep(next.saturating_sub(clock::since_boot())).await;
        }
    }

    /// The time between two periodic rounds.
    fn interval(&self) -> Duration {
        self.common.members.as_ref().map_or(INTERVAL, |_| REPORT_INTERVAL).max(self.shortest_interval())
    }

    fn shortest_interval(&self) -> Duration {
        INTERVAL_PER_SESSION * self.common.directory.sessions() as u32
    }

    /// Returns how long a round waits for the disk. In a cluster, a slow disk must not delay the next report.
    fn disk_timeout(&self) -> Duration {
        self.common.members.as_ref().map_or(Duration::MAX, |_| self.interval() / 2)
    }
}

/// Merges the counter files of a data directory into `store`.
pub(super) fn restore(store: &CounterStore, dir: &Path, identity: (NodeId, ProcessIncarnation)) {
    read(&dir.join(FILE), |text| store.restore_own(identity, text));
    // This file is empty until a keeper has written to it.
    read(&dir.join(KEEPER_FILE), |text| text.is_empty() || store.restore_own(identity, text));
    read(&dir.join(OTHERS_FILE), |text| store.restore(text));
}

fn read(path: &Path, restore: impl FnOnce(&str) -> bool) {
    const EFFECT: &str = "the missing counters start at zero unless another member has them";
    match fs::read(path).map(|bytes| restore(&String::from_utf8_lossy(&bytes))) {
        Ok(true) => {}
        Ok(false) => {
            tracing::warn!(path = %path.display(), "the traffic counter checkpoint is corrupt; {EFFECT}")
        }
        Err(error) if error.kind() == io::ErrorKind::NotFound => {}
        Err(error) => {
            tracing::warn!(path = %path.display(), %error, "cannot read the traffic counter checkpoint; {EFFECT}")
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn files_of_releases_8cfcd63_and_e42d45e_are_read() {
        let dir = tempfile::tempdir().expect("a temporary directory");
        for (name, text) in [
            ("counters", "holdfast counters 1\na 1 2 3 4\n"),
            ("counters-kept", "holdfast counters 1\nb 5 6 7 8\n"),
            ("counters-of-others", "holdfast counters of others 1\na 2 10 20 30 40\n"),
        ] {
            fs::write(dir.path().join(name), text).expect("written");
        }
        let store = CounterStore::default();
        restore(&store, dir.path(), (NodeId::new(1), ProcessIncarnation::default()));
        let totals = |id: &str, node: u64| {
            let sum = store.tally(id).only(NodeId::new(node)).sum();
            [sum.rx_packets, sum.rx_octets, sum.tx_packets, sum.tx_octets]
        };
        assert_eq!(totals("a", 1), [1, 2, 3, 4]);
        assert_eq!(totals("b", 1), [5, 6, 7, 8]);
        assert_eq!(totals("a", 2), [10, 20, 30, 40]);
    }
}
