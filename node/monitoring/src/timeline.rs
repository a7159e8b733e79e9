//! The timeline: past events of the whole cluster, with its session count and traffic.
//!
//! ```text
//!   problems, commands, ended calls --record--> Store <--exchange--> the other members
//!                                               |   |
//!                                   view <------+   +--> files (the thread `timeline`)
//! ```
//!
//! Every member has all entries in memory, so neither recording nor a query needs Raft, another member or the disk.
//! Several members may record the same event of the cluster, and `view` shows it once.

mod actions;
mod entry;
mod exchange;
mod files;
mod observer;
mod problems;
mod restarts;
mod store;
#[cfg(test)]
mod tests;
mod view;
mod writer;

use std::io;
use std::sync::Arc;
use std::sync::atomic::AtomicBool;
use std::sync::atomic::Ordering::Relaxed;
use std::sync::mpsc::{self, SyncSender};
use std::time::Duration;

use holdfast_api::support::is_same_user;
use holdfast_api::{ApiError, ErrorCode, OperatorAction, TimelineEvent, TimelineQuery, TimelineReport};
use holdfast_config::Config;
use holdfast_io::clock;
use holdfast_io::tasks::Task;
use holdfast_table::RuntimeHandles;
use holdfast_telemetry::metrics::Counter;
use holdfast_telemetry::names;
use parking_lot::{Mutex, MutexGuard};
use tokio::sync::watch;

pub(crate) use self::entry::EventId;
use self::entry::{Content, Entry};
pub use self::observer::ProblemRecorder;
pub(crate) use self::problems::dismissal;
pub use self::restarts::StopCause;
use self::store::{Retention, Store};
use self::writer::Command;

/// The capacity of the writer's queue. A request to save that does not fit is redundant.
const COMMANDS_MAX: usize = 2;
/// How long a query waits for the files to be read after a start.
const LOAD_TIMEOUT: Duration = Duration::from_secs(2);
/// How long a stopping node waits for the last write.
const STOP_TIMEOUT: Duration = Duration::from_secs(10);

/// The handle through which the node records and reads events.
#[derive(Debug)]
pub struct Timeline {
    common: RuntimeHandles,
    store: Mutex<Store>,
    disconnects: Mutex<actions::DisconnectRuns>,
    writer: SyncSender<Command>,
    is_loaded: watch::Sender<bool>,
    has_disk_error: AtomicBool,
}

/// Records the stop of the node. Dropping it waits for the files to be written.
#[derive(Debug)]
pub struct StopRecorder {
    timeline: Arc<Timeline>,
    cause: Option<StopCause>,
}

impl Timeline {
    /// Loads the files in the background, and records the start of the node. `is_upgrade` tells whether an earlier release
    /// has written the session table.
    pub fn start(common: RuntimeHandles, is_upgrade: bool) -> io::Result<Arc<Self>> {
        let (writer, commands) = mpsc::sync_channel(COMMANDS_MAX);
        let store = Store::new(retention(&common.config.load()));
        let timeline = Arc::new(Self {
            common,
            store: store.into(),
            disconnects: Mutex::default(),
            writer,
            is_loaded: watch::Sender::new(false),
            has_disk_error: AtomicBool::new(false),
        });
        let (own, started_ms) = (timeline.clone(), now_ms());
        let thread = std::thread::Builder::new().name("timeline".into());
        thread.spawn(move || writer::run(&own, started_ms, is_upgrade, &commands))?;
        Task::optional("timeline-exchange").spawn(&timeline, observer::follow_members);
        Ok(timeline)
    }

    pub fn stop_recorder(self: &Arc<Self>) -> StopRecorder {
        StopRecorder { timeline: self.clone(), cause: None }
    }

    /// Records an event that is happening now. Never waits for the disk or the network.
    pub fn record(&self, event: TimelineEvent) {
        self.record_as(self.id_at(now_ms()), event);
    }

    /// As [`Self::record`], for an event that concerns only this node.
    pub fn record_here(&self, event: TimelineEvent) {
        self.record(TimelineEvent { node: self.me(), ..event });
    }

    /// Records an operator's action. A long series of disconnects becomes one event.
    pub fn record_action(&self, action: OperatorAction, failure: Option<&ApiError>) {
        let id = self.id_at(action.began.as_millis() as u64);
        if let Some(event) = action.run_by(self.common.table.published().me()).finish(failure) {
            let mut runs = self.disconnects.lock();
            let (id, event) = runs.fold(id, event);
            self.record_as(id, event);
        }
    }

    /// Returns the ID for a new event of this time.
    pub(crate) fn id_at(&self, at_ms: u64) -> EventId {
        EventId { at_ms, recorder: self.me(), serial: rand::random() }
    }

    /// Records an event, or updates the one with this ID.
    pub(crate) fn record_as(&self, id: EventId, event: TimelineEvent) {
        self.common.metrics.count(Counter::TimelineEvents);
        self.publish(id, Content::event(id, event));
    }

    /// Returns a part of the timeline.
    pub async fn report(self: &Arc<Self>, query: TimelineQuery) -> Result<TimelineReport, ApiError> {
        let _ = tokio::time::timeout(LOAD_TIMEOUT, self.until_loaded()).await;
        let own = self.clone();
        let done = tokio::task::spawn_blocking(move || own.report_now(&query)).await;
        done.unwrap_or_else(|error| Err(ApiError::new(ErrorCode::Internal, error.to_string())))
    }

    /// Returns the events that `is_wanted` selects, the oldest first.
    pub fn select(&self, is_wanted: impl Fn(&TimelineEvent) -> bool) -> Vec<TimelineEvent> {
        let entries = self.store().events();
        let shown = view::distinct(&entries);
        shown.iter().filter(|it| is_wanted(it.event)).map(view::Shown::to_event).collect()
    }

    /// Returns the events that name a user.
    pub fn of_user(&self, user: &[u8]) -> Vec<TimelineEvent> {
        self.select(self.names_user(user))
    }

    /// Erases a user's name on this node. The erasure also reaches every copy of those events. Blocks.
    pub(crate) fn forget(&self, user: &[u8]) -> io::Result<()> {
        let (done, outcome) = mpsc::channel();
        let stopped = || io::Error::other("the node is stopping");
        self.writer.send(Command::Forget(user.to_vec(), done)).map_err(|_| stopped())?;
        outcome.recv().map_err(|_| stopped())?
    }

    fn names_user(&self, user: &[u8]) -> impl Fn(&TimelineEvent) -> bool {
        let realm = self.common.config.load().login.default_realm.clone();
        move |event| {
            let named = names::bytes(&event.user);
            let [one, other] = [user, &named].map(|name| names::without_realm(name, realm.as_deref()));
            !named.is_empty() && is_same_user(one, other)
        }
    }

    fn report_now(&self, query: &TimelineQuery) -> Result<TimelineReport, ApiError> {
        let snapshot = view::Snapshot::of(&self.store(), query);
        Ok(TimelineReport { warnings: self.warnings(), ..snapshot.report(clock::unix().as_secs(), query)? })
    }

    fn warnings(&self) -> Vec<String> {
        let members = self.common.members.as_ref();
        let warnings = [
            (!self.is_enabled(), "no events are kept, because [history] timeline_days is 0"),
            (!*self.is_loaded.borrow(), "this node is still reading its timeline; try again"),
            (self.has_disk_error.load(Relaxed), "this node cannot store its timeline; check its disk"),
            (
                members.is_some_and(|it| it.peers().connected().len() + 1 < it.group().all().len()),
                "a member is unreachable, so its latest events may be missing",
            ),
        ];
        warnings.iter().filter(|(applies, _)| *applies).map(|(_, text)| (*text).to_owned()).collect()
    }

    fn publish(&self, id: EventId, content: Content) {
        let mut store = self.store();
        let revision = store.get(id).map_or(0, |old| old.revision.saturating_add(1));
        store.insert(Entry { id, revision, content });
        let kept = store.get(id).cloned();
        drop(store);
        if kept.as_ref().is_some_and(Entry::is_urgent) {
            self.save_soon();
        }
        if let Some((members, entry)) = self.common.members.as_ref().zip(kept) {
            members.peers().broadcast(&observer::encode(&exchange::Message::New(entry)));
        }
    }

    fn save_soon(&self) {
        let _ = self.writer.try_send(Command::Save);
    }

    async fn until_loaded(&self) {
        let _ = self.is_loaded.subscribe().wait_for(|is_loaded| *is_loaded).await;
    }

    fn is_enabled(&self) -> bool {
        self.common.config.load().history.timeline_days > 0
    }

    fn me(&self) -> u64 {
        self.common.table.published().me().get()
    }

    /// Locks the store, and applies the current retention settings.
    fn store(&self) -> MutexGuard<'_, Store> {
        let mut store = self.store.lock();
        store.set_retention(retention(&self.common.config.load()));
        store
    }
}

impl StopRecorder {
    /// Call it when the stop begins, so that the event still reaches the other members.
    pub fn record(&mut self, cause: StopCause) {
        if self.cause.is_none() {
            self.cause = Some(cause);
            self.timeline.record_here(cause.event());
        }
    }
}

impl Drop for StopRecorder {
    fn drop(&mut self) {
        if !std::thread::panicking() {
            self.record(StopCause::NotReady);
            let is_clean = self.cause != Some(StopCause::Failure);
            let (done, outcome) = mpsc::channel();
            // With a hung disk, the writer's queue is full, so even the request can block.
            let writer = self.timeline.writer.clone();
            let _ = std::thread::Builder::new().spawn(move || writer.send(Command::Stop { is_clean, done }));
            let _ = outcome.recv_timeout(STOP_TIMEOUT);
        }
    }
}

/// Reads the timeline from the data directory, for a node that is not running. Blocks.
pub fn read_stored(config: &Config, query: &TimelineQuery) -> io::Result<TimelineReport> {
    let (files, mut store) =
        (files::Files::in_data_dir(&config.node.data_dir), Store::new(retention(config)));
    let mut warnings = Vec::new();
    for hour in files.hours()? {
        match files.read(hour) {
            Ok(file) => store.load(hour, file),
            Err(error) => warnings.push(error.to_string()),
        }
    }
    let report = view::Snapshot::of(&store, query).report(clock::unix().as_secs(), query);
    Ok(TimelineReport { warnings, ..report.map_err(io::Error::other)? })
}

fn retention(config: &Config) -> Retention {
    Retention::at(now_ms(), &config.history)
}

fn now_ms() -> u64 {
    clock::unix().as_millis() as u64
}
