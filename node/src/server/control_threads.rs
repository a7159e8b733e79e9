//! Runs and supervises the control threads (actix Arbiters). Each serves its own shard of the tunnels, which can span
//! many packet threads. If an Arbiter dies, a new one replaces it, and its tunnels are restored from the session table.

use std::io;
use std::sync::Arc;
use std::sync::atomic::AtomicBool;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;

use actix::prelude::*;
use holdfast_control::actors::context::NodeHandles;
use holdfast_control::actors::shard::{Inbox, ShardActor};
use holdfast_control::engine::{RestoreReason, restore_tunnels};
use holdfast_daemon::StopReason;
use holdfast_io::{ThreadProgressRegistry, clock};
use holdfast_telemetry::metrics::Counter;
use tokio::sync::{Mutex, mpsc, oneshot};

/// A control thread is considered hung if it handles nothing for this long, not even its timer tick. A
/// long backlog between two ticks, such as restoring all tunnels in a failover, is not a hang.
const HANG_TIMEOUT: Duration = Duration::from_secs(2);

/// Runs one Arbiter per shard, and restarts it if it dies.
#[derive(Debug)]
pub(crate) struct ShardSupervisor {
    stopping: Arc<AtomicBool>,
    watchers: Vec<tokio::task::JoinHandle<()>>,
}

impl ShardSupervisor {
    /// Starts all shards. `stop` receives a message if a dead control thread cannot be replaced.
    pub(super) fn start(
        shared: &Arc<NodeHandles>,
        inboxes: Vec<Arc<Mutex<Inbox>>>,
        registry: &Arc<ThreadProgressRegistry>,
        stop: &mpsc::Sender<StopReason>,
    ) -> io::Result<Self> {
        let arbiters: Vec<_> = inboxes.iter().map(|_| Arbiter::try_new()).collect::<io::Result<_>>()?;
        let stopping = Arc::new(AtomicBool::new(false));
        let watchers = inboxes
            .into_iter()
            .zip(arbiters)
            .enumerate()
            .map(|(index, (inbox, arbiter))| {
                let watching = supervise_shard(
                    shared.clone(),
                    index,
                    inbox,
                    arbiter,
                    stopping.clone(),
                    registry.clone(),
                );
                let stop = stop.clone();
                tokio::spawn(async move {
                    if let Err(error) = watching.await {
                        let remedy = super::host_resources::thread_remedy(&error);
                        let why =
                            format!("the control thread of shard {index} cannot restart: {error}{remedy}");
                        // A node that is already stopping needs no second reason.
                        let _ = stop.send(StopReason::Broken(why)).await;
                    }
                })
            })
            .collect();
        Ok(Self { stopping, watchers })
    }

    /// Ends all shards' actors. Nothing is sent to any peer.
    pub(super) async fn stop(self) {
        self.stopping.store(true, Relaxed);
        for watcher in self.watchers {
            watcher.abort();
        }
    }
}

/// Starts a shard's root actor, and restarts it on a new Arbiter whenever it ends.
async fn supervise_shard(
    shared: Arc<NodeHandles>,
    index: usize,
    inbox: Arc<Mutex<Inbox>>,
    mut arbiter: Arbiter,
    stopping: Arc<AtomicBool>,
    registry: Arc<ThreadProgressRegistry>,
) -> io::Result<()> {
    let mut why = RestoreReason::AtStart;
    while !stopping.load(Relaxed) {
        if shared.table.ask(restore_tunnels(&shared.engine, index, why)).await.is_none() {
            tracing::error!(
                shard = index,
                "cannot restore this shard's tunnels: the session table does not answer"
            );
        }
        let (alive, ended) = oneshot::channel();
        let (node, inbox) = (shared.clone(), inbox.clone());
        let name = format!("control-{index}");
        let progress = Arc::new(registry.sign_on_control(&name, HANG_TIMEOUT, clock::since_boot()));
        let of_actor = progress.clone();
        arbiter.spawn_fn(move || {
            ShardActor::new(node, index, inbox, alive, of_actor).start();
        });
        // The sender is dropped with the actor: by a panic, or because its Arbiter ended.
        let _ = ended.await;
        progress.sign_off();
        if stopping.load(Relaxed) {
            break;
        }
        shared.metrics.count(Counter::ArbiterRestarts);
        tracing::error!(
            shard = index,
            "the shard's control thread died; actor restarted, restoring its tunnels from the session table"
        );
        arbiter.stop();
        // The old Arbiter's actors must be gone before their replacements start.
        let _ = tokio::task::spawn_blocking(move || arbiter.join()).await;
        arbiter = Arbiter::try_new()?;
        why = RestoreReason::AfterCrash;
    }
    Ok(())
}
