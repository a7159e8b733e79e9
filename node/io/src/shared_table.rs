//! Publishes the versions of the one forwarding table to the packet threads.
//!
//! Writers take a lock, but never wait for a packet thread. A packet thread takes no lock, and does no work for the
//! versions that it skips. One that hangs retains one version and a bounded queue of its private updates.

use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::Ordering::{Acquire, Relaxed, Release};
use std::sync::atomic::{AtomicU64, AtomicUsize};

use arc_swap::ArcSwap;
use crossbeam_channel::{Receiver, Sender};
use holdfast_dataplane::table::sharing::{PrivateState, PrivateUpdate, TableVersion};
use holdfast_dataplane::{ForwardingTable, TableUpdate, shared_settings};
use holdfast_protocol::TunnelId;
use parking_lot::Mutex;

use crate::mailbox::UPDATE_CAPACITY;
use crate::wake::WakeSignal;

/// A batch is published after this many updates, which take a few milliseconds to derive.
const BATCH_UPDATES_MAX: usize = 256;
/// A thread is woken when this many of its private updates are queued. Fewer can wait for its next packet.
const WAKE_THRESHOLD: usize = 256;
/// Tunnels whose new path MTU waits for the next version. The periodic poll of the path MTUs covers any others.
const PATH_CHANGES_MAX: usize = 256;

/// The forwarding table of a node.
#[derive(Debug)]
pub struct SharedTable {
    writer: Mutex<Writer>,
    latest: ArcSwap<Publication>,
    /// The number of `latest`, which is cheaper to read.
    number: AtomicU64,
    unpublished: AtomicUsize,
    path_changes: (Sender<TunnelId>, Receiver<TunnelId>),
    resyncs: AtomicU64,
}

/// While this exists, changes of tunnels and sessions are published together, because each version copies some pages.
#[must_use]
#[derive(Debug)]
pub struct UpdateBatch(Arc<SharedTable>);

/// A packet thread's position in the series of versions.
pub(crate) struct TableReader {
    pub(crate) shared: Arc<SharedTable>,
    shard: usize,
    number: u64,
    queue: Receiver<ThreadUpdate>,
    received: u64,
}

/// What a packet thread must apply together with a new version.
#[derive(Debug)]
pub(crate) enum ThreadUpdate {
    Change(PrivateUpdate),
    /// Replaces the updates that a hung thread has missed. `detaches` counts all detached pseudowires so far.
    Resync {
        state: Box<PrivateState>,
        detaches: u64,
    },
}

#[derive(Debug)]
struct Publication {
    number: u64,
    version: TableVersion,
    queues: Arc<Vec<Receiver<ThreadUpdate>>>,
    /// How many updates of each queue belong to this or an earlier version.
    sent: Vec<u64>,
}

#[derive(Debug)]
struct Writer {
    table: ForwardingTable,
    threads: Vec<ThreadQueue>,
    queues: Arc<Vec<Receiver<ThreadUpdate>>>,
    detaches: u64,
    batches: usize,
    /// The replaced versions that threads still use. The writer frees them, which would otherwise delay packets.
    retired: Vec<TableVersion>,
}

#[derive(Debug)]
struct ThreadQueue {
    sender: Sender<ThreadUpdate>,
    sent: u64,
    wake: Arc<WakeSignal>,
    needs_wake: bool,
    /// The value of `sent` when the queue was first seen to be over its capacity.
    full_since: Option<u64>,
}

impl SharedTable {
    /// `wakes` has one signal per packet thread.
    pub(crate) fn new(listen: &[SocketAddr], wakes: impl IntoIterator<Item = Arc<WakeSignal>>) -> Arc<Self> {
        let (threads, queues) = wakes.into_iter().map(ThreadQueue::open).unzip();
        let table = ForwardingTable::new(listen);
        let writer =
            Writer { table, threads, queues: Arc::new(queues), detaches: 0, batches: 0, retired: Vec::new() };
        Arc::new(Self {
            latest: ArcSwap::new(writer.publication(0)),
            writer: Mutex::new(writer),
            number: AtomicU64::new(0),
            unpublished: AtomicUsize::new(0),
            path_changes: crossbeam_channel::bounded(PATH_CHANGES_MAX),
            resyncs: AtomicU64::new(0),
        })
    }

    pub(crate) fn reader(self: &Arc<Self>, shard: usize) -> TableReader {
        TableReader { shared: self.clone(), shard, number: 0, queue: crossbeam_channel::never(), received: 0 }
    }

    pub fn batch(self: &Arc<Self>) -> UpdateBatch {
        self.writer.lock().batches += 1;
        UpdateBatch(self.clone())
    }

    /// How often a thread has fallen so far behind that its private updates were discarded.
    pub fn resyncs(&self) -> u64 {
        self.resyncs.load(Relaxed)
    }

    /// Must be called before [`Self::follow`], and before the fast path gets the update.
    pub(crate) fn write_settings(&self, update: &TableUpdate) {
        if let TableUpdate::OtherLeg(..) = update {
            // Frames are switched at once, so the threads must know their target.
            self.publish();
        }
        shared_settings::write(&self.writer.lock().table, update);
    }

    pub(crate) fn follow(&self, update: TableUpdate) {
        use TableUpdate::{Circuit, OtherLeg, RemoveSession, RemoveTunnel, Session, Tunnel};
        let can_wait = matches!(
            update,
            Tunnel(_) | RemoveTunnel(_) | Session(_) | RemoveSession(..) | Circuit(..) | OtherLeg(..)
        );
        let mut writer = self.writer.lock();
        writer.follow(update);
        if self.unpublished.fetch_add(1, Release) >= BATCH_UPDATES_MAX || writer.batches == 0 || !can_wait {
            self.publish_from(&mut writer);
        }
    }

    /// Publishes the updates of an open batch so far.
    pub(crate) fn publish(&self) {
        if self.unpublished.load(Acquire) > 0 || !self.path_changes.1.is_empty() {
            self.publish_from(&mut self.writer.lock());
        }
    }

    /// Makes the next version use a path MTU that a packet thread has found.
    pub(crate) fn note_path_change(&self, tunnel: TunnelId) {
        let _ = self.path_changes.0.try_send(tunnel);
    }

    fn publish_from(&self, writer: &mut Writer) {
        for tunnel in self.path_changes.1.try_iter().take(PATH_CHANGES_MAX) {
            writer.follow(TableUpdate::Path(tunnel));
        }
        for shard in 0..writer.threads.len() {
            if writer.threads[shard].has_overflowed() {
                writer.resync(shard);
                self.resyncs.fetch_add(1, Relaxed);
            }
        }
        let number = self.number.load(Relaxed) + 1;
        let replaced = self.latest.swap(writer.publication(number)).version.clone();
        self.number.store(number, Release);
        // Private updates leave the version as it is, and two clones of it would retain each other.
        writer.retired.extend((!replaced.is_of(&writer.table)).then_some(replaced));
        writer.retired.retain(TableVersion::is_shared);
        self.unpublished.store(0, Release);
        for thread in &mut writer.threads {
            if std::mem::take(&mut thread.needs_wake) {
                thread.wake.notify();
            }
        }
    }
}

impl Drop for UpdateBatch {
    fn drop(&mut self) {
        let mut writer = self.0.writer.lock();
        writer.batches -= 1;
        writer.retired.retain(TableVersion::is_shared);
        drop(writer);
        self.0.publish();
    }
}

impl TableReader {
    /// Returns the latest version if it is new, with exactly the updates that lead to it. The caller must apply them
    /// all.
    #[inline]
    pub(crate) fn poll(&mut self) -> Option<(TableVersion, impl Iterator<Item = ThreadUpdate> + use<>)> {
        if self.shared.number.load(Acquire) <= self.number {
            return None;
        }
        let latest = self.shared.latest.load();
        let (queue, sent) = (latest.queues[self.shard].clone(), latest.sent[self.shard]);
        if !queue.same_channel(&self.queue) {
            (self.queue, self.received) = (queue.clone(), 0);
        }
        self.number = latest.number;
        let new = std::mem::replace(&mut self.received, sent)..sent;
        Some((
            latest.version.clone(),
            new.map(move |_| queue.try_recv().expect("sent before the publication")),
        ))
    }
}

impl Writer {
    fn follow(&mut self, update: TableUpdate) {
        self.detaches += u64::from(matches!(update, TableUpdate::Attach(_, false)));
        self.table.follow(update);
        let shards = self.threads.len();
        for update in PrivateUpdate::take_all(&mut self.table) {
            match update.tunnel() {
                Some(tunnel) => self.threads[tunnel.shard(shards)].send(ThreadUpdate::Change(update)),
                None => self
                    .threads
                    .iter_mut()
                    .for_each(|thread| thread.send(ThreadUpdate::Change(update.clone()))),
            }
        }
    }

    /// Gives a thread a new queue, which begins with the current state.
    fn resync(&mut self, shard: usize) {
        let shards = self.threads.len();
        let thread = &mut self.threads[shard];
        (*thread, Arc::make_mut(&mut self.queues)[shard]) = ThreadQueue::open(thread.wake.clone());
        thread.send(ThreadUpdate::Resync {
            state: Box::new(PrivateState::of(&self.table, |tunnel| tunnel.shard(shards) == shard)),
            detaches: self.detaches,
        });
        thread.needs_wake = true;
    }

    fn publication(&self, number: u64) -> Arc<Publication> {
        let sent = self.threads.iter().map(|thread| thread.sent).collect();
        Arc::new(Publication {
            number,
            version: TableVersion::of(&self.table),
            queues: self.queues.clone(),
            sent,
        })
    }
}

impl ThreadQueue {
    fn open(wake: Arc<WakeSignal>) -> (Self, Receiver<ThreadUpdate>) {
        // A bounded channel would allocate all of its slots at once.
        let (sender, receiver) = crossbeam_channel::unbounded();
        (Self { sender, sent: 0, wake, needs_wake: false, full_since: None }, receiver)
    }

    /// The removal of one large tunnel can fill the queue of a healthy thread. That thread has time to catch up until
    /// the capacity is exceeded a second time.
    fn has_overflowed(&mut self) -> bool {
        let is_full = (self.needs_wake || self.full_since.is_some()) && self.sender.len() > UPDATE_CAPACITY;
        self.full_since = is_full.then(|| self.full_since.unwrap_or(self.sent));
        self.full_since.is_some_and(|since| self.sent - since > UPDATE_CAPACITY as u64)
    }

    fn send(&mut self, update: ThreadUpdate) {
        let queued = self.sender.len();
        self.needs_wake |=
            queued >= WAKE_THRESHOLD || matches!(update, ThreadUpdate::Change(PrivateUpdate::Attach(..)));
        self.sent += u64::from(self.sender.send(update).is_ok());
    }
}
