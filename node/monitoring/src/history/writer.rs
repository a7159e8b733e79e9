//! The thread that writes the call history, and the handle for searching it. Every node stores a record of each ended
//! call, and the node that served the call also logs it.

use std::io;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::sync::{Arc, OnceLock};
use std::thread::JoinHandle;
use std::time::Duration;

use holdfast_accounting::CounterCheckpoint;
use holdfast_accounting::undelivered;
use holdfast_api::support::is_same_user;
use holdfast_cluster::records::{SessionRow, Why};
use holdfast_cluster::replica::Replica;
use holdfast_config::Config;
use holdfast_io::clock;
use holdfast_io::tasks::Task;
use holdfast_members::call_history_messages;
use holdfast_protocol::SessionIds;
use holdfast_table::RuntimeHandles;
use holdfast_table::ended_calls::{EndedCall, HistoryEvent, Position, RefusedTunnelOrCall};
use holdfast_telemetry::metrics::{Counter, Limit};
use holdfast_telemetry::{names, throttled};
use parking_lot::Mutex;
use prost::Message;
use tokio::runtime::Handle;
use tokio::sync::broadcast;
use tokio::sync::mpsc::Receiver;

use super::disk::{HistoryFiles, PRUNE_INTERVAL, Retention};
use super::index::{HistoryBlockIndex, TERMS_BYTES_MAX};
use super::outages::OutageMonitor;
use super::record::RecordHead;
use super::search::{HistoryReader, UserCalls};
use super::table_erasure::CompactionScheduler;
use super::{CallOrder, CallRecord, disk, offline_log, refusal_deduplication, table_backup_search};
use crate::quality::LineQualityHandle;
use crate::timeline::Timeline;

const TASK: Task = Task::optional("history");

/// The maximum number of events per write.
const BATCH: usize = 1_024;
/// Logins are collected for this long, because waking the thread costs more than noting one.
const LOGIN_PAUSE: Duration = Duration::from_millis(10);
/// The time for the other members to report what they have forwarded for an ended call.
const COUNTERS_PAUSE: Duration = Duration::from_millis(100);
/// A search does not wait longer for a writer that has a backlog or a slow disk.
const FLUSH_TIMEOUT: Duration = Duration::from_millis(500);
/// The history's subdirectory in the data directory.
const HISTORY_DIR: &str = "history";
/// How often the wall clock and `[history]` are checked for a change.
const POLL_INTERVAL: Duration = Duration::from_secs(1);
/// The table's clock is within about a second of wall time. An event with a larger difference than this was
/// committed while this node was down or disconnected.
const LIVE_EVENT_MAX_SKEW_S: u64 = 5;

/// The maximum number of events queued for the slowest receiver from [`CallHistory::follow`].
const EVENT_STREAM_CAPACITY: usize = 16_384;

/// A subscriber has come online, or a call has ended.
#[derive(Clone, Debug)]
pub enum CallEvent {
    Online(SessionIds, Arc<SessionRow>, Position),
    Ended(Arc<CallRecord>),
    /// At least this many events were dropped.
    Missed(u64),
}

/// Handle of the call history: controls the writer thread, and provides searches and the event stream.
#[derive(Debug)]
pub struct CallHistory {
    common: RuntimeHandles,
    thread: Mutex<Option<JoinHandle<()>>>,
    index: Arc<tokio::sync::Mutex<HistoryBlockIndex>>,
    outages: Arc<OutageMonitor>,
    timeline: Arc<Timeline>,
    followers: Arc<OnceLock<broadcast::Sender<CallEvent>>>,
    is_behind: Arc<AtomicBool>,
}

impl CallHistory {
    /// Starts the writer thread, which also records the events that are already queued. Must be called inside
    /// a tokio runtime.
    pub fn start(
        common: RuntimeHandles,
        checkpoint: Arc<CounterCheckpoint>,
        quality: Arc<LineQualityHandle>,
        timeline: Arc<Timeline>,
    ) -> io::Result<Self> {
        let data_dir = common.config.load().node.data_dir.clone();
        let dir = data_dir.join(HISTORY_DIR);
        let compaction = Arc::new(CompactionScheduler::load(&data_dir, clock::unix()));
        Task::optional("table-erasure")
            .spawn(&(compaction.clone(), common.clone()), |(compaction, common)| compaction.run(common));
        let (followers, is_behind) = (Arc::new(OnceLock::new()), Arc::<AtomicBool>::default());
        let outages = OutageMonitor::load(common.clone(), timeline.clone());
        let mut writer = HistoryWriter {
            outages: outages.clone(),
            timeline: timeline.clone(),
            listeners: followers.clone(),
            is_behind: is_behind.clone(),
            common: common.clone(),
            checkpoint,
            quality,
            compaction,
            dir: dir.clone(),
            disk: None,
            refusals: refusal_deduplication::RecentRefusals::default(),
            runtime: Handle::current(),
        };
        let mut events = common.table.published().calls_over.take();
        let work = move || {
            if let Some(events) = &mut events {
                writer.run(events);
            }
        };
        let thread = TASK.spawn_thread(work)?;
        common.metrics.set_limit(Limit::HistoryIndex, (TERMS_BYTES_MAX >> 20) as u64);
        Ok(Self {
            common,
            thread: Mutex::new(Some(thread)),
            index: Arc::new(HistoryBlockIndex::new(dir).into()),
            outages,
            timeline,
            followers,
            is_behind,
        })
    }

    /// Returns the monitor that detects outages in the calls.
    pub fn outages(&self) -> &Arc<OutageMonitor> {
        &self.outages
    }

    pub fn timeline(&self) -> &Arc<Timeline> {
        &self.timeline
    }

    /// Subscribes to future call events of the whole cluster.
    pub fn follow(&self) -> broadcast::Receiver<CallEvent> {
        self.followers.get_or_init(|| broadcast::Sender::new(EVENT_STREAM_CAPACITY)).subscribe()
    }

    /// Stops the writer thread. Blocks until all queued events are written.
    pub fn stop(&self) {
        self.common.table.published().calls_over.stop();
        let thread = self.thread.lock().take();
        if let Some(thread) = thread {
            // A panic of that thread has been reported already.
            let _ = thread.join();
        }
        self.outages.stop();
    }

    /// Whether some ended calls are waiting for their counters.
    pub fn is_behind(&self) -> bool {
        self.is_behind.load(Relaxed)
    }

    /// Waits briefly until the calls that have just ended can be found.
    pub async fn flush(&self) {
        let _ = tokio::time::timeout(FLUSH_TIMEOUT, self.flush_all()).await;
    }

    /// Waits for that as long as it takes.
    pub async fn flush_all(&self) {
        let (reply, flushed) = tokio::sync::oneshot::channel();
        self.common.table.published().calls_over.note(&self.common.metrics, HistoryEvent::Flush(reply));
        let _ = flushed.await;
    }

    /// Returns a reader as soon as no other search is running. The wait does not block a thread.
    pub async fn reader(&self) -> HistoryReader {
        let (index, metrics) = (self.index.clone().lock_owned().await, &self.common.metrics);
        let (bytes, is_full) = index.usage();
        metrics.set_current(Limit::HistoryIndex, (bytes >> 20) as u64);
        if is_full {
            metrics.hit(Limit::HistoryIndex);
        }
        HistoryReader {
            index,
            now_ms: now_ms(),
            kept_from_ms: limits(&self.common.config.load()).expired_before(now_ms()),
        }
    }
}

fn limits(config: &Config) -> Retention {
    Retention { keep: config.history.keep(), size: config.history.octets() }
}

/// The state of the thread that writes the history.
struct HistoryWriter {
    outages: Arc<OutageMonitor>,
    timeline: Arc<Timeline>,
    listeners: Arc<OnceLock<broadcast::Sender<CallEvent>>>,
    is_behind: Arc<AtomicBool>,
    common: RuntimeHandles,
    checkpoint: Arc<CounterCheckpoint>,
    quality: Arc<LineQualityHandle>,
    compaction: Arc<CompactionScheduler>,
    dir: PathBuf,
    /// `None` if opening or writing failed. The next write opens the files again.
    disk: Option<HistoryFiles>,
    refusals: refusal_deduplication::RecentRefusals,
    runtime: Handle,
}

impl HistoryWriter {
    fn run(&mut self, events: &mut Receiver<HistoryEvent>) {
        // A panic may have interrupted a write.
        self.disk = None;
        let mut batch = Vec::with_capacity(BATCH);
        while events.blocking_recv_many(&mut batch, BATCH) > 0 {
            if let missed @ 1.. = self.common.table.published().calls_over.take_missed_logins() {
                self.publish(|| CallEvent::Missed(missed));
            }
            let has_only_logins = batch.iter().all(|event| matches!(event, HistoryEvent::Online(..)));
            let (is_backlogged, mut records) = (batch.len() == BATCH, Vec::new());
            self.exchange_counters(&batch, is_backlogged);
            for event in batch.drain(..) {
                match event {
                    HistoryEvent::Stop => return self.write(&records),
                    HistoryEvent::Forget(user, reply) => {
                        self.write(&std::mem::take(&mut records));
                        let forgotten = self.forget(&user);
                        // The requester may no longer be waiting for the result.
                        let _ = reply.map(|reply| reply.send(forgotten));
                    }
                    HistoryEvent::Flush(reply) => {
                        self.write(&std::mem::take(&mut records));
                        let _ = reply.send(());
                    }
                    HistoryEvent::Look => self.prune(),
                    HistoryEvent::Online(ids, row, at) => {
                        self.outages.note_online(ids.0, &row);
                        self.publish(|| CallEvent::Online(ids, row, at));
                    }
                    event => {
                        // One call that causes a panic must not cost the whole batch.
                        if let Some(record) = TASK.catch(|| self.record(event)).flatten() {
                            self.publish(|| CallEvent::Ended(Arc::new(record.clone())));
                            records.push(record);
                        }
                    }
                }
            }
            self.write(&records);
            self.is_behind.fetch_and(!events.is_empty(), Relaxed);
            if has_only_logins && !is_backlogged {
                std::thread::sleep(LOGIN_PAUSE);
            }
        }
    }

    /// Every member ends a call at about the same time, but their periodic reports of its traffic are seconds old.
    fn exchange_counters(&self, batch: &[HistoryEvent], is_backlogged: bool) {
        let ended = Vec::from_iter(batch.iter().filter_map(|event| match event {
            HistoryEvent::Over(over) if over.row.ppp.is_some() => {
                Some(((over.tunnel, over.row.id()?), over.row.acct_session_id.as_str()))
            }
            _ => None,
        }));
        if !ended.is_empty()
            && self.common.members.as_ref().is_some_and(|it| !it.peers().connected().is_empty())
        {
            self.is_behind.store(true, Relaxed);
            self.checkpoint.report_ended(ended.into_iter());
            std::thread::sleep(if is_backlogged { Duration::ZERO } else { COUNTERS_PAUSE });
        }
    }

    fn publish(&self, event: impl FnOnce() -> CallEvent) {
        if let Some(followers) = self.listeners.get().filter(|tx| tx.receiver_count() > 0) {
            let _ = followers.send(event());
        }
    }

    fn record(&mut self, event: HistoryEvent) -> Option<CallRecord> {
        match event {
            HistoryEvent::Over(over) => self.record_ended_call(&over),
            HistoryEvent::TurnedAway(away) => self.record_rejection(*away, &SessionRow::default()),
            HistoryEvent::CallRefused(away, call) => self.record_rejection(*away, &call),
            HistoryEvent::LoginOverdue(tunnel, row, reason) => {
                self.outages.note_overdue(tunnel, &row, &reason);
                None
            }
            HistoryEvent::LoginOverdueElsewhere(octets) => {
                self.outages.note_ended(&CallRecord::decode(&*octets).ok()?);
                None
            }
            HistoryEvent::Told(octets) => {
                let record = CallRecord::decode(&*octets).ok()?;
                self.note_refusal(&record).then_some(record)
            }
            HistoryEvent::Online(..)
            | HistoryEvent::Forget(..)
            | HistoryEvent::Flush(_)
            | HistoryEvent::Look
            | HistoryEvent::Stop => None,
        }
    }

    fn record_ended_call(&self, over: &EndedCall) -> Option<CallRecord> {
        let reason = over.reason.as_deref();
        let ids = (over.tunnel, over.row.id()?);
        let Position { table_ms: ended_table_ms, call_ends } = over.position;
        let mut record = CallRecord::of_session(&over.row, reason, ended_table_ms, over.elapsed_ms);
        let opened_table_ms = holdfast_table::ended_calls::opened_table_ms(&over.row);
        record.order = call_ends.map(|number| CallOrder { number, ended_table_ms, opened_table_ms });
        record.over_ms = event_time_ms(over.unix_s);
        record.vrf.clone_from(&over.vrf);
        record.unverified.clone_from(&over.unverified);
        if let Some((lac, host_name)) = &over.lac {
            record = record.by(*lac, host_name);
        }
        self.outages.note_ended(&record);
        if record.was_online() {
            record = record.having_moved(self.checkpoint.all_totals(ids, &over.row.acct_session_id));
        }
        if self.common.table.published().owns(over.tunnel) {
            offline_log::log_call_end(ids, &record);
        }
        Some(record)
    }

    fn record_rejection(&mut self, away: RefusedTunnelOrCall, call: &SessionRow) -> Option<CallRecord> {
        let record = CallRecord {
            over_ms: now_ms(),
            calling_number: away.calling_number,
            ..CallRecord::of_session(call, Some(&away.reason), 0, 0)
        };
        let record = record.by(away.lac, &away.host_name);
        if !self.note_refusal(&record) {
            return None;
        }
        if let Some(members) = &self.common.members {
            members.peers().broadcast(&call_history_messages::encode(&record.encode_to_vec()));
        }
        Some(record)
    }

    /// Returns whether the refusal is to be recorded.
    fn note_refusal(&mut self, record: &CallRecord) -> bool {
        self.outages.note_ended(record);
        refusal_deduplication::explain_pseudowires(
            &self.common.config.load(),
            self.common.directory.circuits(),
            record,
        );
        self.refusals.is_new(now_ms(), record)
    }

    fn write(&mut self, records: &[CallRecord]) {
        if records.is_empty() || limits(&self.common.config.load()).keep.is_zero() {
            return;
        }
        if let Err(error) = self.disk().and_then(|disk| disk.append(records)) {
            self.disk = None;
            self.common.metrics.add(Counter::HistoryDropped, records.len() as u64);
            throttled!(
                warn,
                "cannot write the call history to {}: {error}; some calls will be missing from \"holdfast \
                 why\"",
                self.dir.display()
            );
        }
    }

    /// Deletes a user's calls (see [`UserCalls`]) and line measurements, erases the name from the timeline, and
    /// starts to erase it from the session table's files. Returns the number of calls.
    fn forget(&mut self, user: &[u8]) -> Result<u64, String> {
        let data_dir = self.common.config.load().node.data_dir.clone();
        let scheduled = self.compaction.forget(user).and(self.sync_log());
        let deleted = self.delete_calls(user).inspect_err(|_| self.disk = None);
        let outcome = scheduled
            .and(self.quality.forget(user))
            .and(self.timeline.forget(user))
            .and(undelivered::forget(&data_dir, user))
            .and(deleted)
            .and_then(|calls| Ok((calls, table_backup_search::find_backup_with_user(&data_dir, user)?)));
        let text = match outcome {
            Ok((calls, None)) => return Ok(calls),
            Ok((_, Some(backup))) => format!(
                "the user's calls were deleted, but the name is still in {}, a backup made by \"holdfast cluster recover\": remove that directory",
                backup.display()
            ),
            Err(error) => format!(
                "cannot delete the user's calls from {}: {error}; fix the cause and run \"holdfast forget\" \
                 again",
                data_dir.display()
            ),
        };
        tracing::error!("{text}");
        Err(text)
    }

    /// Syncs the Raft log. Otherwise a crash right after `forget` would replay the end of the user's last
    /// call, and record it again.
    fn sync_log(&self) -> io::Result<()> {
        let synced = self.runtime.block_on(self.common.table.steer(Replica::sync_log));
        match synced {
            Some(true) => Ok(()),
            _ => Err(io::Error::other("the Raft log could not be synchronized")),
        }
    }

    fn delete_calls(&mut self, user: &[u8]) -> io::Result<u64> {
        let mut calls = UserCalls::new(user);
        let is_named = |head: &RecordHead| is_same_user(user, &head.user);
        disk::newest_first(&self.dir, is_named, |record| calls.learn(record))?;
        let may_concern =
            |head: &RecordHead| is_named(head) || head.user.is_empty() || head.why() == Why::AddressInUse;
        self.disk()?.retain(may_concern, |record| {
            let keep = !calls.includes(record);
            if keep && names_as_holder(record, user) {
                record.detail.clear();
            }
            keep
        })
    }

    fn disk(&mut self) -> io::Result<&mut HistoryFiles> {
        if self.disk.is_none() {
            self.disk = Some(HistoryFiles::open(&self.dir)?);
        }
        Ok(self.disk.as_mut().expect("just opened"))
    }

    /// Deletes the records that exceed the age or size limit.
    fn prune(&mut self) {
        prune(&self.dir, &mut self.disk, limits(&self.common.config.load()));
    }
}

/// Deletes expired records at start-up, because the history itself starts only once the cluster has a quorum.
/// The data directory must be locked. Blocks.
pub fn expire(config: &Config) {
    let dir = config.node.data_dir.join(HISTORY_DIR);
    if dir.exists() {
        prune(&dir, &mut None, limits(config));
    }
}

/// Makes the writer delete expired records: periodically, even if no calls end, and as soon as a reload
/// changes the limits. Never returns, so spawn it as a task.
pub(crate) async fn prune_periodically(common: RuntimeHandles) {
    let mut last: Option<(Duration, Retention)> = None;
    loop {
        let (now, limits) = (clock::unix(), limits(&common.config.load()));
        if last.is_none_or(|(at, before)| now.abs_diff(at) >= PRUNE_INTERVAL || limits != before) {
            last = Some((now, limits));
            common.table.published().calls_over.note(&common.metrics, HistoryEvent::Look);
        }
        tokio::time::sleep(POLL_INTERVAL).await;
    }
}

/// Applies the retention limits. `disk` is opened if necessary, and left closed after an error.
fn prune(dir: &Path, disk: &mut Option<HistoryFiles>, limits: Retention) {
    let pruned = match disk.take() {
        _ if limits.keep.is_zero() => disk::clear(dir),
        open => open.map_or_else(|| HistoryFiles::open(dir), Ok).and_then(|mut open| {
            open.prune(limits, now_ms())?;
            *disk = Some(open);
            Ok(())
        }),
    };
    if let Err(error) = pruned {
        throttled!(warn, "cannot delete expired calls from {}: {error}", dir.display());
    }
}

/// Returns whether `record` is an address conflict of another subscriber that names `user` as the holder of
/// the address or prefix.
fn names_as_holder(record: &CallRecord, user: &[u8]) -> bool {
    let is_named =
        |name: &[u8]| table_backup_search::contains(&record.detail, &[b"\"", name, b"\""].concat());
    record.why() == Why::AddressInUse
        && (is_named(user)
            || is_named(names::escape_for_display(user).as_bytes())
            || is_named(String::from_utf8_lossy(user).as_bytes()))
}

fn now_ms() -> u64 {
    clock::unix().as_millis() as u64
}

/// Returns the timestamp in milliseconds since 1970 for an event that the table committed at `unix_s`.
/// `unix_s` is 0 until a new table's first tick.
fn event_time_ms(unix_s: u64) -> u64 {
    let now = clock::unix();
    match unix_s == 0 || now.as_secs().abs_diff(unix_s) <= LIVE_EVENT_MAX_SKEW_S {
        true => now.as_millis() as u64,
        false => unix_s * 1_000,
    }
}
