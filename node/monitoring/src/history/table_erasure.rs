//! Erases ended sessions from the session table's files, after `holdfast forget` and once a day.
//!
//! The Raft log contains a user name until it is compacted. The table itself also keeps the name for a while
//! after the session has ended: while the freed address stays reserved for that user (the hold-down), and in
//! pending accounting records. One *round* therefore compacts up to three times: immediately, when the
//! hold-down has ended, and when those records have been delivered.
//!
//! A file holds the time of the next round, so that a restart does not lose it. The file contains no user
//! names. A node that restarts during a `forget` therefore no longer knows which name to erase, and erases
//! the last users of all free addresses.

use std::collections::BTreeSet;
use std::fs::{self, File};
use std::io::{self, Write};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use holdfast_cluster::limits::{ADDRESS_REST_MS, TABLE_TIME_STEP_MS};
use holdfast_cluster::replica::Replica;
use holdfast_io::{atomic_file, clock, tasks};
use holdfast_table::RuntimeHandles;
use holdfast_telemetry::throttled;
use parking_lot::Mutex;
use tokio::sync::Notify;
use tokio::time::{sleep, timeout};

/// The file in the data directory that holds the time of the next round, in seconds since 1970.
const FILE: &str = "compaction-due";
/// The time between two rounds.
const INTERVAL: Duration = Duration::from_secs(24 * 3600);
/// How often the progress is checked. It also limits how many snapshots a series of `forget` commands causes.
const POLL_INTERVAL: Duration = Duration::from_secs(1);
/// The maximum number of user names to erase in one round. Above it, the last users of all free addresses are
/// erased.
const NAMES_MAX: usize = 10_000;

/// Schedules and runs this node's compaction rounds.
#[derive(Debug)]
pub(super) struct CompactionScheduler {
    file: PathBuf,
    state: Mutex<CompactionState>,
    /// Wakes [`Self::run`] between rounds.
    requested: Notify,
}

#[derive(Debug)]
struct CompactionState {
    /// The Unix time at which the next round starts.
    due: Duration,
    round: Option<CompactionRound>,
    /// Counts the rounds that were started.
    started: u64,
}

#[derive(Clone, Debug, Default)]
struct CompactionRound {
    phase: CompactionPhase,
    /// The user names to erase, in lower case.
    names: Arc<BTreeSet<Vec<u8>>>,
    /// How late this round started. It is added to the age of each free address, because the session table's
    /// clock does not advance while a node is stopped.
    overdue: Duration,
}

/// What the next compaction waits for.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
enum CompactionPhase {
    #[default]
    Start,
    /// Waits until the session table's clock reaches `until_ms`, when the hold-down has ended for all
    /// addresses that were free at the start of the round. The accounting records pending at the start have
    /// sequence numbers below `pending_record`.
    Hold {
        until_ms: u64,
        outbox_end: u64,
    },
    Accounting {
        outbox_end: u64,
    },
    /// No further compaction is needed, but the last one may still be running.
    Last,
    Done,
}

impl CompactionScheduler {
    /// Loads the time of the next round from the data directory.
    pub(super) fn load(data_dir: &Path, now: Duration) -> Self {
        let file = data_dir.join(FILE);
        let due = match fs::read_to_string(&file) {
            Ok(text) => Duration::from_secs(text.trim().parse().unwrap_or(0)),
            Err(_) => {
                schedule(&file, now + INTERVAL);
                now + INTERVAL
            }
        };
        let state = CompactionState { due, round: None, started: 0 };
        Self { file, state: Mutex::new(state), requested: Notify::new() }
    }

    /// Starts a round that erases `user`. Blocks until the request is on disk, so that it survives a restart.
    pub(super) fn forget(&self, user: &[u8]) -> io::Result<()> {
        let mut state = self.state.lock();
        let round = state.start_round();
        match round.names.len() < NAMES_MAX {
            true => drop(Arc::make_mut(&mut round.names).insert(user.to_ascii_lowercase())),
            false => round.overdue = Duration::MAX,
        }
        self.requested.notify_one();
        write_due(&self.file, Duration::ZERO)
    }

    /// Runs the rounds until the session table's thread has ended.
    pub(super) async fn run(self: Arc<Self>, common: RuntimeHandles) {
        while !common.table.published().stopped() {
            // Use a blocking task, because the state's lock is held during disk writes.
            let this = self.clone();
            let Some((number, round)) = tasks::blocking(move || this.current(clock::unix())).await else {
                let _ = timeout(POLL_INTERVAL, self.requested.notified()).await;
                continue;
            };
            let keep = common.config.load().history.keep();
            if let Some(phase) = common.table.steer(move |replica| round.step(replica, keep)).await {
                let this = self.clone();
                tasks::blocking(move || this.record_progress(number, phase)).await;
            }
            sleep(POLL_INTERVAL).await;
        }
    }

    /// Returns the round in progress and its number. Starts a round if one is due, or if the clock was set
    /// back.
    fn current(&self, now: Duration) -> Option<(u64, CompactionRound)> {
        let mut state = self.state.lock();
        if now >= state.due || state.due > now + 2 * INTERVAL {
            let overdue = now.saturating_sub(state.due);
            state.due = now + INTERVAL;
            let round = state.start_round();
            round.overdue = round.overdue.max(overdue);
        }
        Some((state.started, state.round.clone()?))
    }

    /// Records the progress of a round, unless `forget` has started another meanwhile.
    fn record_progress(&self, number: u64, phase: CompactionPhase) {
        let mut state = self.state.lock();
        if state.started != number {
            return;
        }
        if phase == CompactionPhase::Done {
            state.round = None;
            schedule(&self.file, state.due);
            tracing::info!("ended sessions were erased from the session table's files");
        } else if let Some(round) = &mut state.round {
            round.phase = phase;
        }
    }
}

impl CompactionState {
    /// Starts a round. A round in progress starts over, and keeps its list of names to erase.
    fn start_round(&mut self) -> &mut CompactionRound {
        self.started += 1;
        let round = self.round.get_or_insert_default();
        round.phase = CompactionPhase::Start;
        round
    }
}

impl CompactionRound {
    /// Compacts if the current phase has finished waiting, and returns the next phase. `keep` is
    /// `[history] days`.
    fn step(&self, replica: &mut Replica, keep: Duration) -> CompactionPhase {
        if replica.is_compacting() {
            return self.phase;
        }
        let table = replica.table();
        let is_delivered =
            |outbox_end| table.outbox().next().is_none_or(|oldest| oldest.sequence >= outbox_end);
        let next = match self.phase {
            CompactionPhase::Start => CompactionPhase::Hold {
                // One clock tick longer than the hold-down, to cover a session whose end this node has not
                // applied yet.
                until_ms: table.now_ms() + ADDRESS_REST_MS + 2 * TABLE_TIME_STEP_MS,
                outbox_end: table.next_record(),
            },
            CompactionPhase::Hold { until_ms, .. } if table.now_ms() < until_ms => return self.phase,
            CompactionPhase::Hold { outbox_end, .. } | CompactionPhase::Accounting { outbox_end }
                if is_delivered(outbox_end) =>
            {
                CompactionPhase::Last
            }
            CompactionPhase::Hold { outbox_end, .. } => CompactionPhase::Accounting { outbox_end },
            CompactionPhase::Accounting { .. } => return self.phase,
            CompactionPhase::Last | CompactionPhase::Done => return CompactionPhase::Done,
        };
        let is_forgotten = |user: &[u8]| self.names.contains(&user.to_ascii_lowercase());
        replica.compact(|user, age| age.saturating_add(self.overdue) >= keep || is_forgotten(user));
        next
    }
}

/// Stores the time of the next round. A failure is only logged: at worst, a restarted node compacts earlier
/// or later than planned.
fn schedule(file: &Path, due: Duration) {
    if let Err(error) = write_due(file, due) {
        throttled!(warn, "cannot write {}: {error}", file.display());
    }
}

/// Writes the file in place. A crash or a full disk may leave it empty, which means that a round is due.
fn write_due(path: &Path, due: Duration) -> io::Result<()> {
    let mut file = File::create(path)?;
    writeln!(file, "{}", due.as_secs())?;
    file.sync_all()?;
    atomic_file::sync_entry(path)
}

#[cfg(test)]
mod tests {
    use holdfast_cluster::NodeId;
    use holdfast_cluster::log::MemoryLog;
    use holdfast_cluster::replica::{Output, ReplicaConfig};

    use super::*;

    const NOW: Duration = Duration::from_secs(1_800_000_000);

    #[test]
    fn compaction_is_due_daily_regardless_of_restarts() {
        let directory = tempfile::tempdir().unwrap();
        let after_restart = |now| CompactionScheduler::load(directory.path(), now).current(now);
        assert!(after_restart(NOW).is_none());
        assert!(after_restart(NOW + INTERVAL / 2).is_none());
        let (_, round) = after_restart(NOW + 30 * INTERVAL).unwrap();
        assert_eq!(round.overdue, 29 * INTERVAL);
        assert!(after_restart(NOW - 30 * INTERVAL).is_some(), "the clock was set back");
    }

    #[test]
    fn erasure_request_survives_restarts_until_compaction_finishes() {
        let directory = tempfile::tempdir().unwrap();
        let after_restart = || CompactionScheduler::load(directory.path(), NOW).current(NOW);
        let compaction = CompactionScheduler::load(directory.path(), NOW);
        compaction.forget(b"Ada").unwrap();
        let (first, _) = compaction.current(NOW).unwrap();
        compaction.forget(b"j\xfcrgen").unwrap();
        compaction.record_progress(first, CompactionPhase::Done);
        assert_eq!(after_restart().unwrap().1.overdue, NOW, "every name is old enough");
        let (second, round) = compaction.current(NOW).unwrap();
        assert!(round.names.iter().eq([&b"ada"[..], b"j\xfcrgen"]));
        compaction.record_progress(second, CompactionPhase::Done);
        assert!(compaction.current(NOW).is_none() && after_restart().is_none());
    }

    #[test]
    fn compaction_runs_immediately_and_again_after_address_reservations_end() {
        let config = ReplicaConfig::single(NodeId::new(1), 1);
        let (mut replica, _) = Replica::open(config, MemoryLog::new()).unwrap();
        let (mut round, mut snapshots_ms) = (CompactionRound::default(), Vec::new());
        for second in (0..45).map(Duration::from_secs) {
            round.phase = round.step(&mut replica, INTERVAL);
            replica.tick(second, NOW + second).unwrap();
            (0..4).for_each(|_| replica.advance().unwrap());
            while let Some(output) = replica.poll_output() {
                if matches!(output, Output::SnapshotTaken { .. }) {
                    snapshots_ms.push(replica.table().now_ms());
                }
            }
        }
        assert_eq!((round.phase, snapshots_ms), (CompactionPhase::Done, vec![0, 33_000]));
    }

    #[test]
    fn file_of_release_05707f7_is_read() {
        let dir = tempfile::tempdir().expect("a temporary directory");
        fs::write(dir.path().join("compaction-due"), "1798641405\n").expect("written");
        let due = CompactionScheduler::load(dir.path(), NOW).state.lock().due;
        assert_eq!(due, Duration::from_secs(1_798_641_405));
    }
}
