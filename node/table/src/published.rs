//! The values that the table thread publishes in atomics, so that any thread can read them without a query:
//! the owner of each tunnel group, the leader, and the table time (the table's replicated clock).

use std::collections::BTreeSet;
use std::sync::OnceLock;
use std::sync::atomic::Ordering::{Acquire, Relaxed, Release};
use std::sync::atomic::{AtomicBool, AtomicU32, AtomicU64, AtomicUsize};
use std::time::Duration;

use arc_swap::ArcSwap;
use holdfast_api::support::{SessionDropSamples, Tracer};
use holdfast_api::{TableFailure, TableStatus};
use holdfast_cluster::table::Ownership;
use holdfast_cluster::{Epoch, NodeId, Table};
use holdfast_lns::Now;
use holdfast_protocol::{Group, TunnelId};

use crate::accounting_notifications::AccountingSchedule;
use crate::ended_calls::HistoryQueue;
use crate::ride_through::SharedRideThroughState;
use crate::stale_session_echo_results::PendingEchoChecks;

/// The table state that any thread can read without a query.
#[derive(Debug)]
pub struct PublishedTableState {
    pub(crate) me: NodeId,
    pub(crate) table_ms: AtomicU64,
    elapsed_ms: AtomicU64,
    pub(crate) reserve_in_use: AtomicBool,
    pub(crate) epochs: [AtomicU32; 256],
    pub(crate) owners: [AtomicU64; 256],
    ownership_changes: AtomicU64,
    pub(crate) restores_enabled: AtomicBool,
    pub(crate) term: AtomicU64,
    pub(crate) leader: AtomicU64,
    pub(crate) version: AtomicU32,
    pub(crate) is_recovered: AtomicBool,
    pub(crate) maintenance: ArcSwap<BTreeSet<NodeId>>,
    pub(crate) is_leader: AtomicBool,
    pub(crate) waiting: AtomicUsize,
    /// See [`crate::TableHandle::entry_capacity`].
    pub(crate) entry_capacity: AtomicUsize,
    pub(crate) applied: AtomicU64,
    pub(crate) committed: AtomicU64,
    pub(crate) log_bytes: AtomicU64,
    pub(crate) snapshot_bytes: AtomicU64,
    pub(crate) caught_up: AtomicBool,
    pub(crate) incarnation: AtomicU64,
    recovery_id: AtomicU64,
    pub(crate) stopped: AtomicBool,
    failure: OnceLock<TableFailure>,
    is_frozen: AtomicBool,
    /// The schedule of interim updates, and notifications of pending accounting records.
    pub accounting: AccountingSchedule,
    /// Whether this node keeps tunnels alive without a quorum, and the cluster's last outage.
    pub ride_through: SharedRideThroughState,
    /// The queue of events for the call history.
    pub calls_over: HistoryQueue,
    /// The calls that wait on this node and on the other members.
    pub mass_redial: std::sync::Arc<super::mass_redial::MassRedialMonitor>,
    /// The tunnels whose SCCRQ has arrived again.
    pub late_sccrqs: std::sync::Arc<super::late_sccrqs::LateSccrqs>,
    /// The LCP echo checks that await a reply.
    pub signs: PendingEchoChecks,
    /// The active subscriber traces.
    pub tracer: Tracer,
    /// When sessions last dropped packets.
    pub drop_times: SessionDropSamples,
    /// The sessions that are flooded through this node.
    pub floods: parking_lot::Mutex<holdfast_api::support::FloodDetector>,
}

impl PublishedTableState {
    pub(crate) fn new(me: NodeId) -> Self {
        Self {
            me,
            maintenance: ArcSwap::default(),
            table_ms: AtomicU64::new(0),
            elapsed_ms: AtomicU64::new(0),
            reserve_in_use: AtomicBool::new(false),
            epochs: std::array::from_fn(|_| AtomicU32::new(0)),
            owners: std::array::from_fn(|_| AtomicU64::new(0)),
            ownership_changes: AtomicU64::new(0),
            restores_enabled: AtomicBool::new(false),
            term: AtomicU64::new(0),
            leader: AtomicU64::new(0),
            version: AtomicU32::new(1),
            is_recovered: AtomicBool::new(false),
            is_leader: AtomicBool::new(false),
            waiting: AtomicUsize::new(0),
            entry_capacity: AtomicUsize::new(holdfast_cluster::limits::BATCH_COMMANDS_MAX),
            applied: AtomicU64::new(0),
            committed: AtomicU64::new(0),
            log_bytes: AtomicU64::new(0),
            snapshot_bytes: AtomicU64::new(0),
            caught_up: AtomicBool::new(false),
            incarnation: AtomicU64::new(0),
            recovery_id: AtomicU64::new(0),
            stopped: AtomicBool::new(false),
            failure: OnceLock::new(),
            is_frozen: AtomicBool::new(false),
            accounting: AccountingSchedule::default(),
            ride_through: SharedRideThroughState::default(),
            calls_over: HistoryQueue::default(),
            mass_redial: Default::default(),
            late_sccrqs: Default::default(),
            signs: PendingEchoChecks::default(),
            tracer: Tracer::default(),
            drop_times: SessionDropSamples::default(),
            floods: Default::default(),
        }
    }

    /// The last log index that was applied.
    pub fn applied(&self) -> u64 {
        self.applied.load(Relaxed)
    }

    /// Publishes the state of a table that has just been loaded.
    pub(crate) fn init_from(&self, table: &Table) {
        self.set_time(table);
        self.applied.store(table.applied(), Relaxed);
        for group in Group::all() {
            let Ownership { owner, epoch, .. } = table.ownership(group);
            self.set_owner(group, owner, epoch);
        }
    }

    /// Publishes the table's clocks.
    pub(crate) fn set_time(&self, table: &Table) {
        self.table_ms.store(table.now_ms(), Relaxed);
        let has_advanced = self.elapsed_ms.swap(table.elapsed_ms(), Relaxed) != table.elapsed_ms();
        // The first tick starts the clocks at zero, and an outage may follow at once. An empty table is no baseline,
        // because a new member would take all earlier outages for a recent one.
        let has_just_started = table.elapsed_ms() == 0 && table.unix_s() != 0;
        if has_advanced || has_just_started {
            self.ride_through.detect_outage(table);
        }
    }

    /// Sets this process's incarnation: the number that it got when it claimed its node's groups at start-up.
    /// Each restart gets a higher one.
    pub fn set_incarnation(&self, incarnation: u64) {
        self.incarnation.store(incarnation, Relaxed);
    }

    /// Returns this process's incarnation, or 0 before it has taken its groups.
    pub fn incarnation(&self) -> u64 {
        self.incarnation.load(Relaxed)
    }

    /// Sets the cluster generation in which this process got its incarnation. Each recovery from a lost
    /// quorum begins a new generation.
    pub fn set_recovery_id(&self, recovery_id: u64) {
        self.recovery_id.store(recovery_id, Relaxed);
    }

    /// See [`Self::set_recovery_id`].
    pub fn recovery_id(&self) -> u64 {
        self.recovery_id.load(Relaxed)
    }

    /// The table's clocks, together with this node's.
    pub fn now(&self, since_boot: Duration) -> Now {
        Now { monotonic: since_boot, table_ms: self.table_ms(), elapsed_ms: self.elapsed_ms() }
    }

    /// Returns whether this node has a leader and has applied all entries that the leader has committed.
    pub fn caught_up(&self) -> bool {
        self.caught_up.load(Relaxed)
    }

    /// Table time in milliseconds, as last applied. At least 1, even in a new table's first second: a row's
    /// time of 0 means "never".
    pub fn table_ms(&self) -> u64 {
        self.table_ms.load(Relaxed).max(1)
    }

    /// Returns the last applied value of [`Table::elapsed_ms`].
    pub fn elapsed_ms(&self) -> u64 {
        self.elapsed_ms.load(Relaxed)
    }

    /// Whether the table comes from a promotion or recovery, and so may lack changes that were committed before.
    pub fn is_recovered(&self) -> bool {
        self.is_recovered.load(Relaxed)
    }

    /// The nodes that are in maintenance.
    pub fn maintenance(&self) -> std::sync::Arc<BTreeSet<NodeId>> {
        self.maintenance.load_full()
    }

    pub fn is_in_maintenance(&self, node: NodeId) -> bool {
        self.maintenance.load().contains(&node)
    }

    /// Returns the table version, which all members support.
    pub fn version(&self) -> u32 {
        self.version.load(Relaxed)
    }

    /// Whether this node leads.
    pub fn leads(&self) -> bool {
        self.is_leader.load(Relaxed)
    }

    /// Whether the disk is full, so that the Raft log uses reserved space to keep established sessions going.
    pub fn reserve_in_use(&self) -> bool {
        self.reserve_in_use.load(Relaxed)
    }

    /// Whether the thread has ended.
    pub fn stopped(&self) -> bool {
        self.stopped.load(Relaxed)
    }

    /// The cause of [`Self::table_failure`].
    pub fn failure(&self) -> Option<&str> {
        self.failure.get().map(|failure| failure.cause.as_str())
    }

    /// Returns why the table has failed, or `None` while it runs and after a requested stop.
    pub fn table_failure(&self) -> Option<&TableFailure> {
        self.failure.get()
    }

    /// Returns the table's failure if the node is frozen, that is, keeps forwarding without its table.
    pub fn frozen(&self) -> Option<&TableFailure> {
        self.failure.get().filter(|_| self.is_frozen.load(Relaxed))
    }

    pub(crate) fn fail(&self, failure: TableFailure, freezes: bool) {
        self.is_leader.store(false, Relaxed);
        self.leader.store(NodeId::NONE.get(), Relaxed);
        self.is_frozen.store(freezes, Relaxed);
        // The table fails only once.
        let _ = self.failure.set(failure);
        self.stopped.store(!freezes, Relaxed);
    }

    /// Returns the table's part of `holdfast status`.
    pub fn status(&self) -> TableStatus {
        let role = if self.frozen().is_some() {
            "frozen"
        } else if self.is_leader.load(Relaxed) {
            "leader"
        } else {
            "follower"
        };
        TableStatus {
            role: role.into(),
            failure: self.table_failure().cloned(),
            leader_id: NodeId::new(self.leader.load(Relaxed)),
            term: self.term.load(Relaxed),
            commit_index: self.committed.load(Relaxed),
            applied_index: self.applied.load(Relaxed),
            log_octets: self.log_bytes.load(Relaxed),
            snapshot_octets: self.snapshot_bytes.load(Relaxed),
        }
    }

    /// Returns a group's epoch, its count of ownership changes.
    pub fn epoch(&self, group: Group) -> Epoch {
        Epoch::new(self.epochs[group.index()].load(Relaxed))
    }

    /// Returns the epoch under which this node owns a group, or `None` if it is not the owner. Propose
    /// changes only under this epoch: the table would accept a change under another owner's epoch as that
    /// node's.
    pub fn own_epoch(&self, group: Group) -> Option<Epoch> {
        // The owner is written first and read last, so a thread that reads a new epoch also reads its owner.
        let epoch = Epoch::new(self.epochs[group.index()].load(Acquire));
        (self.owners[group.index()].load(Acquire) == self.me.get()).then_some(epoch)
    }

    pub(crate) fn set_owner(&self, group: Group, owner: NodeId, epoch: Epoch) {
        self.owners[group.index()].store(owner.get(), Release);
        self.epochs[group.index()].store(epoch.get(), Release);
        self.ownership_changes.fetch_add(1, Release);
    }

    /// Grows after each change of an owner or an epoch.
    pub fn ownership_changes(&self) -> u64 {
        self.ownership_changes.load(Acquire)
    }

    /// This node.
    pub fn me(&self) -> NodeId {
        self.me
    }

    /// Returns a group's owner, or [`NodeId::NONE`] if it has none yet.
    pub fn owner(&self, group: Group) -> NodeId {
        NodeId::new(self.owners[group.index()].load(Relaxed))
    }

    /// Returns whether this node owns a tunnel.
    pub fn owns(&self, tunnel: TunnelId) -> bool {
        self.owner(tunnel.group()) == self.me
    }

    /// Returns the groups that this node owns.
    pub fn own_groups(&self) -> impl Iterator<Item = Group> {
        Group::all().filter(|group| self.owner(*group) == self.me)
    }

    /// Enables restores: from now on, the tunnels of each group that this node receives are restored at once.
    pub fn bear(&self) {
        self.restores_enabled.store(true, Relaxed);
    }
}

#[cfg(test)]
mod tests {
    use holdfast_cluster::commands::{Command, CommandBatch, Raise, Tick};
    use holdfast_cluster::limits::MINIMUM_VERSION;
    use holdfast_cluster::records::AuditDue;
    use holdfast_lns::ride_through::decision::RideThroughDecision;

    use super::*;

    const OUTAGE_MS: u64 = 30_000;

    /// Returns the table after the first ticks of these leaders, each with the preceding time without a leader.
    fn table_after(leaderless_ms: &[u64]) -> Table {
        let version = MINIMUM_VERSION;
        let mut commands = vec![Command::from(Raise { version })];
        commands.extend(leaderless_ms.iter().map(|&missed_ms| {
            Command::from(Tick { now_ms: 0, unix_s: 1_000 + missed_ms / 1_000, missed_ms })
        }));
        let batch = CommandBatch { commands, ..CommandBatch::default() };
        let mut table = Table::new();
        table.apply(1, batch, &mut Vec::new());
        table
    }

    fn outage_seen_from(initial: &Table) -> Option<AuditDue> {
        let published = PublishedTableState::new(NodeId::new(1));
        published
            .ride_through
            .decide(RideThroughDecision { is_enabled: true, ..RideThroughDecision::default() });
        published.init_from(initial);
        published.set_time(&table_after(&[0, OUTAGE_MS]));
        published.ride_through.recent_outage(OUTAGE_MS)
    }

    #[test]
    fn outage_right_after_the_first_tick_is_detected() {
        assert_eq!(outage_seen_from(&table_after(&[0])), Some(AuditDue { since_ms: 0, begun_ms: OUTAGE_MS }));
    }

    #[test]
    fn new_member_does_not_take_earlier_outages_for_a_recent_one() {
        assert_eq!(outage_seen_from(&Table::new()), None);
    }
}
