//! A Raft log on a simulated disk, where syncs take time and unsynced writes can be lost.
//!
//! There are two in-memory copies of the log: the one that the node sees, and the durable one. A queue of
//! pending writes connects them. A process crash loses no writes. A power failure loses the writes after the
//! last completed sync, except for a random prefix whose last append may be torn.
//!
//! Time is virtual. Each simulation step of a node (a turn) begins with [`SimulatedDisk::begin_turn`].
//! [`SimulatedDisk::taken`] sums the duration of the turn's syncs, and the simulation delays the turn's
//! outputs by that time.

use std::collections::VecDeque;
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::Duration;

use raft::eraftpb::{ConfState, Entry, HardState};

use super::error::LogError;
use super::{LogSizes, LogStore, MemoryLog, Recovery, SnapshotMeta};
use crate::table::{RestoreError, TableImage};

#[derive(Clone, Debug)]
enum PendingWrite {
    Members(ConfState),
    HardState(HardState),
    Append(Vec<Entry>),
    Snapshot(SnapshotMeta, Box<TableImage>),
    Install(SnapshotMeta, Box<TableImage>),
    /// All earlier writes are durable from this time on.
    Synced(Duration),
}

#[derive(Debug, Default)]
struct DiskState {
    durable: MemoryLog,
    writes: VecDeque<PendingWrite>,
    turn_start: Duration,
    elapsed: Duration,
    sync_time: Duration,
    skips_sync: bool,
    is_full: bool,
}

/// A node's disk. It outlives the node's processes.
#[derive(Clone, Debug, Default)]
pub struct SimulatedDisk {
    state: Arc<Mutex<DiskState>>,
}

impl SimulatedDisk {
    /// Creates an empty disk whose log requests a snapshot after `snapshot_entries` entries.
    pub fn new(snapshot_entries: usize) -> Self {
        let durable = MemoryLog::with_snapshots(snapshot_entries);
        Self { state: Arc::new(Mutex::new(DiskState { durable, ..DiskState::default() })) }
    }

    fn lock_state(&self) -> MutexGuard<'_, DiskState> {
        self.state.lock().expect("lock is not poisoned")
    }

    /// Opens the log as a newly started process would.
    pub fn open(&self) -> SimulatedLog {
        let mut state = self.lock_state();
        state.write_all();
        let mut written = state.durable.clone();
        drop(state);
        written.reopened();
        SimulatedLog { written, disk: self.clone() }
    }

    /// Sets the duration of each later sync.
    pub fn set_sync_time(&self, sync_time: Duration) {
        self.lock_state().sync_time = sync_time;
    }

    /// Sets whether the disk is full, so that the log writes into its spare segments.
    pub fn set_full(&self, is_full: bool) {
        self.lock_state().is_full = is_full;
    }

    /// Makes syncs report success without syncing. The simulation must detect this planted bug.
    #[cfg(test)]
    pub(crate) fn lie(&self) {
        self.lock_state().skips_sync = true;
    }

    /// Starts a simulation step of the node at `now`.
    pub fn begin_turn(&self, now: Duration) {
        let mut state = self.lock_state();
        (state.turn_start, state.elapsed) = (now, Duration::ZERO);
        state.complete_syncs(now);
    }

    /// Returns the total duration of the syncs in the current step.
    pub fn taken(&self) -> Duration {
        self.lock_state().elapsed
    }

    /// Returns whether an entry is durable at `now`, in the log or in a snapshot.
    pub fn holds(&self, now: Duration, index: u64) -> bool {
        let mut state = self.lock_state();
        state.complete_syncs(now);
        state.durable.last_index() >= index
    }

    /// Simulates a power failure at `now`. Unsynced writes are lost, except for a prefix. `chance` chooses
    /// the length of that prefix: it is called with the number of pending writes, and then with the number of
    /// entries in the torn append.
    pub fn lose_power(&self, now: Duration, mut chance: impl FnMut(usize) -> usize) {
        let mut state = self.lock_state();
        state.complete_syncs(now);
        let kept = chance(state.writes.len());
        for _ in 0..kept {
            state.write_next();
        }
        if let Some(PendingWrite::Append(entries)) = state.writes.pop_front() {
            let whole = chance(entries.len());
            // Appending to a `MemoryLog` cannot fail.
            let _ = state.durable.append(&entries[..whole]);
        }
        state.writes.clear();
    }
}

impl DiskState {
    /// Completes the syncs that have finished by `now`.
    fn complete_syncs(&mut self, now: Duration) {
        let over = |write: &PendingWrite| matches!(write, PendingWrite::Synced(at) if *at <= now);
        let count = self.writes.iter().rposition(over).map_or(0, |last| last + 1);
        for _ in 0..count {
            self.write_next();
        }
    }

    fn write_all(&mut self) {
        while !self.writes.is_empty() {
            self.write_next();
        }
    }

    fn write_next(&mut self) {
        let written = match self.writes.pop_front() {
            Some(PendingWrite::Members(members)) => self.durable.bootstrap(0, &members),
            Some(PendingWrite::HardState(state)) => self.durable.set_hard_state(&state),
            Some(PendingWrite::Append(entries)) => self.durable.append(&entries),
            Some(PendingWrite::Snapshot(meta, image)) => self.durable.begin_snapshot(meta, *image),
            Some(PendingWrite::Install(meta, image)) => self.durable.install_snapshot(meta, *image),
            Some(PendingWrite::Synced(_)) | None => Ok(()),
        };
        written.expect("in-memory writes cannot fail");
    }

    fn sync(&mut self) {
        if !self.skips_sync {
            self.elapsed += self.sync_time;
            self.writes.push_back(PendingWrite::Synced(self.turn_start + self.elapsed));
        }
    }
}

/// A Raft log that is stored on a [`SimulatedDisk`].
#[derive(Debug)]
pub struct SimulatedLog {
    written: MemoryLog,
    disk: SimulatedDisk,
}

impl SimulatedLog {
    fn write(&mut self, write: PendingWrite) {
        self.disk.lock_state().writes.push_back(write);
    }
}

impl LogStore for SimulatedLog {
    fn bootstrap(&mut self, node_id: u64, members: &ConfState) -> Result<(), LogError> {
        self.write(PendingWrite::Members(members.clone()));
        self.disk.lock_state().sync();
        self.written.bootstrap(node_id, members)
    }

    fn recovery(&self) -> &Recovery {
        self.written.recovery()
    }

    fn hard_state(&self) -> HardState {
        self.written.hard_state()
    }

    fn snapshot(&self) -> &SnapshotMeta {
        self.written.snapshot()
    }

    fn last_index(&self) -> u64 {
        self.written.last_index()
    }

    fn term(&self, index: u64) -> Option<u64> {
        self.written.term(index)
    }

    fn entries(&self, low: u64, high: u64, octets_max: u64) -> Result<Vec<Entry>, LogError> {
        self.written.entries(low, high, octets_max)
    }

    fn append(&mut self, entries: &[Entry]) -> Result<(), LogError> {
        if !entries.is_empty() {
            self.write(PendingWrite::Append(entries.to_vec()));
        }
        self.written.append(entries)
    }

    fn set_hard_state(&mut self, hard_state: &HardState) -> Result<(), LogError> {
        self.write(PendingWrite::HardState(*hard_state));
        self.written.set_hard_state(hard_state)
    }

    fn sync(&mut self) -> Result<(), LogError> {
        self.disk.lock_state().sync();
        Ok(())
    }

    fn read_snapshot(&self, part: &mut dyn FnMut(&[u8]) -> Result<(), RestoreError>) -> Result<(), LogError> {
        self.written.read_snapshot(part)
    }

    fn wants_snapshot(&self) -> bool {
        self.written.wants_snapshot()
    }

    fn begin_snapshot(&mut self, meta: SnapshotMeta, image: TableImage) -> Result<(), LogError> {
        self.write(PendingWrite::Snapshot(meta.clone(), Box::new(image.clone())));
        self.written.begin_snapshot(meta, image)
    }

    fn finish_snapshot(&mut self) -> Result<Option<Result<u64, String>>, LogError> {
        self.written.finish_snapshot()
    }

    fn install_snapshot(&mut self, meta: SnapshotMeta, image: TableImage) -> Result<(), LogError> {
        self.write(PendingWrite::Install(meta.clone(), Box::new(image.clone())));
        self.disk.lock_state().sync();
        self.written.install_snapshot(meta, image)
    }

    fn maintain(&mut self) -> Result<(), LogError> {
        self.written.maintain()
    }

    fn reserve_in_use(&self) -> bool {
        self.disk.lock_state().is_full
    }

    fn sizes(&self) -> LogSizes {
        self.written.sizes()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn entry(index: u64) -> Entry {
        Entry { index, term: 1, ..Entry::default() }
    }

    const SYNC: Duration = Duration::from_millis(10);

    /// Returns a disk with one synced entry and two unsynced ones.
    fn disk() -> SimulatedDisk {
        let disk = SimulatedDisk::new(1000);
        disk.set_sync_time(SYNC);
        let mut log = disk.open();
        disk.begin_turn(Duration::ZERO);
        log.append(&[entry(1)]).expect("room");
        log.sync().expect("syncs");
        log.append(&[entry(2), entry(3)]).expect("room");
        assert_eq!(disk.taken(), SYNC);
        disk
    }

    #[test]
    fn process_crash_loses_no_writes() {
        assert_eq!(disk().open().last_index(), 3);
    }

    #[test]
    fn power_loss_keeps_synced_entries() {
        let disk = disk();
        assert!(!disk.holds(SYNC / 2, 1), "the sync is under way");
        assert!(disk.holds(SYNC, 1) && !disk.holds(SYNC, 2));
        disk.lose_power(SYNC, |_| 0);
        assert_eq!(disk.open().last_index(), 1);
    }

    #[test]
    fn power_loss_may_keep_some_unsynced_entries() {
        let disk = disk();
        disk.lose_power(SYNC, |most| most / 2);
        assert_eq!(disk.open().last_index(), 2);
    }

    #[test]
    fn disk_that_ignores_syncs_loses_everything() {
        let disk = SimulatedDisk::new(1000);
        disk.lie();
        let mut log = disk.open();
        log.append(&[entry(1)]).expect("room");
        log.sync().expect("sync reports success");
        disk.lose_power(SYNC, |_| 0);
        assert_eq!(disk.open().last_index(), 0);
    }
}
