//! Measures and stores the loss, latency and throughput of every subscriber line, for the last hours and
//! days. See `docs/design/line-quality.md`.
//!
//! ```text
//!   packet threads --Meter--> recorder --a block per 100 s--> writer --> files <--copies--> another member
//!        ^                       |                                         |
//!        +-------ProbePlan-------+        "session", "why", "lacs" --> query, on all members
//! ```
//!
//! Each node records only what it has measured or forwarded itself. A query adds up the parts of all nodes.

mod bin;
mod cpu_budget;
mod fault_monitor;
mod file;
mod file_retention;
mod key;
mod loss_attribution;
mod memory;
mod messages;
mod packed;
mod probe_planner;
mod prober_election;
mod query;
mod recorder;
mod replication;
pub mod report;
pub mod samples;
mod series;
mod store;
pub mod verdict;
mod writer;

use std::io;
use std::sync::Arc;
use std::sync::mpsc::{self, SyncSender};
use std::thread::JoinHandle;

use holdfast_cluster::NodeId;
use holdfast_io::tasks::Task;
use parking_lot::Mutex;

pub use self::bin::BinWidth;
pub(crate) use self::bin::MeasurementBin;
pub use self::key::SeriesKey;
use self::messages::Message;
pub use self::query::{BinWindow, QueryResult, SeriesKeyRange};
pub use self::series::{TimeSeries, of_line};
use holdfast_members::peers::Frame;
use holdfast_members::topics::{Topic, TopicHandler};
use holdfast_table::RuntimeHandles;
use holdfast_telemetry::metrics::Counter;

use self::store::MeasurementStore;

/// The capacity of the writer's event queue. Each member that replicates a file to this node has at most one
/// chunk in flight.
const EVENTS_MAX: usize = 256;

/// The handle through which the rest of the node reaches the measurements.
#[derive(Debug)]
pub struct LineQualityHandle {
    common: RuntimeHandles,
    store: MeasurementStore,
    claims: Mutex<prober_election::ReceivedProberClaims>,
    exchange: query::PendingQueries,
    /// The totals by LAC profile, since the process started.
    totals: Mutex<recorder::TotalsByLac>,
    status: Mutex<probe_planner::ProbingStatus>,
    events: SyncSender<writer::Event>,
    threads: Mutex<Option<RecorderAndWriterThreads>>,
}

/// Dropping the sender ends the recorder.
type RecorderAndWriterThreads = (mpsc::Sender<()>, [JoinHandle<()>; 2]);

impl LineQualityHandle {
    /// Starts probing and recording. Must be called inside a tokio runtime.
    pub fn start(common: RuntimeHandles) -> io::Result<Arc<Self>> {
        let (events, inbox) = mpsc::sync_channel(EVENTS_MAX);
        let node = common.config.load().node.clone();
        let quality = Arc::new(Self {
            store: MeasurementStore::new(
                node.data_dir.join(store::QUALITY_DIR),
                node.id,
                common.metrics.clone(),
            ),
            claims: Mutex::default(),
            exchange: query::PendingQueries::new(),
            totals: Mutex::default(),
            status: Mutex::default(),
            events,
            threads: Mutex::default(),
            common,
        });
        let (for_recorder, for_writer, (stop, stopped)) = (quality.clone(), quality.clone(), mpsc::channel());
        let threads = [
            Task::optional("quality").spawn_thread(move || recorder::run(&for_recorder, &stopped))?,
            Task::optional("quality-disk").spawn_thread(move || writer::run(&for_writer, &inbox))?,
        ];
        *quality.threads.lock() = Some((stop, threads));
        if let Some(members) = &quality.common.members {
            members.topics().listen(Topic::Quality, quality.clone());
            tokio::spawn(query::serve(quality.clone()));
        }
        Ok(quality)
    }

    /// Stops probing, and writes the measurements of the unfinished 100-second period. Blocks.
    pub fn stop(&self) {
        let Some((stop, [recording, writing])) = self.threads.lock().take() else {
            return;
        };
        self.store.close();
        drop(stop);
        // These fail only after a panic, which has been reported already.
        let _ = recording.join();
        let _ = self.events.send(writer::Event::Stop);
        let _ = writing.join();
    }

    /// Erases the series of a user on this node. Blocks.
    pub fn forget(&self, user: &[u8]) -> io::Result<()> {
        let (done, outcome) = mpsc::channel();
        let stopped = || io::Error::other("the node is stopping");
        let event = writer::Event::Forget(SeriesKey::of_user(user), done);
        self.events.send(event).map_err(|_| stopped())?;
        outcome.recv().map_err(|_| stopped())?
    }

    fn retention(&self) -> file_retention::Retention {
        file_retention::Retention::of(&self.common.config.load().quality)
    }

    /// What this node has measured and forwarded, by LAC profile.
    pub fn totals(&self) -> recorder::TotalsByLac {
        self.totals.lock().clone()
    }

    /// Returns the factor by which this node has lengthened the probe intervals.
    pub fn slowdown(&self) -> u16 {
        self.status.lock().slowdown.max(1)
    }

    /// Returns the warnings about probing and storage for the operator.
    pub fn warnings(&self) -> Vec<String> {
        let status = *self.status.lock();
        let slowed = (status.slowdown > 1).then(|| {
            let cause = match status.is_backing_off {
                true => "a member has stalled in the last five minutes; check the CPU load of the members",
                false => "probing has reached its CPU budget; raise [quality] cpu_percent or probe_interval",
            };
            format!("lines are probed {} times less often than configured, because {cause}", status.slowdown)
        });
        slowed.into_iter().chain(self.store.warning()).collect()
    }

    fn send_to_all(&self, message: &Message) {
        let connected = self.common.members.iter().flat_map(|members| members.peers().connected());
        connected.for_each(|node| _ = self.send(node, message));
    }

    fn send(&self, to: NodeId, message: &Message) -> bool {
        let frame = Frame::Message(Topic::Quality.encode(&message.to_bytes()));
        self.common.members.as_ref().is_some_and(|members| members.peers().send(to, frame))
    }
}

impl TopicHandler for LineQualityHandle {
    fn handle(&self, from: NodeId, message: &[u8]) -> Option<()> {
        let is_taken = match Message::parse(message)? {
            Message::Claims(claims) => {
                self.claims.lock().receive(holdfast_io::clock::since_boot(), from, claims);
                true
            }
            Message::Dropped(()) => {
                self.claims.lock().note_drops(holdfast_io::clock::since_boot(), from);
                true
            }
            Message::Question(question) => self.exchange.queue_query(from, question),
            Message::Answer(answer) => self.exchange.deliver_reply(from, answer),
            Message::Chunk(chunk) => self.events.try_send(writer::Event::Chunk(from, chunk)).is_ok(),
            Message::Receipt(receipt) => self.events.try_send(writer::Event::Receipt(from, receipt)).is_ok(),
        };
        self.common.metrics.add(Counter::CommandsDropped, u64::from(!is_taken));
        Some(())
    }
}
