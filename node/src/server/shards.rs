//! Runs and supervises one control thread (an actix Arbiter) for each shard, which is a subset of the node's
//! tunnels. If an Arbiter dies, a new one replaces it, and the shard's tunnels are restored from the session
//! table.

use std::sync::Arc;
use std::sync::atomic::AtomicBool;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;

use actix::prelude::*;
use holdfast_control::actors::context::NodeHandles;
use holdfast_control::actors::shard::{Inbox, ShardActor};
use holdfast_control::engine::{RestoreReason, restore_tunnels};
use holdfast_io::{ThreadProgressRegistry, clock};
use holdfast_telemetry::metrics::Counter;
use tokio::sync::{Mutex, oneshot};

const LOG_TARGET: &str = "holdfast::server::shards";

/// A control thread is considered hung if it handles nothing for this long, not even its 10 ms timer tick. A
/// long backlog between two ticks, such as restoring all tunnels in a failover, is not a hang.
const HANG_TIMEOUT: Duration = Duration::from_secs(2);

/// Runs one Arbiter per shard, and restarts it if it dies.
#[derive(Debug)]
pub struct ShardSupervisor {
    stopping: Arc<AtomicBool>,
    watchers: Vec<tokio::task::JoinHandle<()>>,
}

impl ShardSupervisor {
    /// Starts all shards.
    pub fn start(
        shared: &Arc<NodeHandles>,
        inboxes: Vec<Arc<Mutex<Inbox>>>,
        registry: &Arc<ThreadProgressRegistry>,
    ) -> Self {
        let stopping = Arc::new(AtomicBool::new(false));
        let watchers = inboxes
            .into_iter()
            .enumerate()
            .map(|(index, inbox)| {
                let watching =
                    supervise_shard(shared.clone(), index, inbox, stopping.clone(), registry.clone());
                tokio::spawn(watching)
            })
            .collect();
        Self { stopping, watchers }
    }

    /// Ends all shards' actors. Nothing is sent to any peer.
    pub async fn stop(self) {
        self.stopping.store(true, Relaxed);
        for watcher in self.watchers {
            watcher.abort();
        }
    }
}

/// Starts a shard's Arbiter, and restarts it whenever its root actor ends.
async fn supervise_shard(
    shared: Arc<NodeHandles>,
    index: usize,
    inbox: Arc<Mutex<Inbox>>,
    stopping: Arc<AtomicBool>,
    registry: Arc<ThreadProgressRegistry>,
) {
    let mut why = RestoreReason::AtStart;
    while !stopping.load(Relaxed) {
        if shared
            .table
            .ask(restore_tunnels(&shared.engine, index, why))
            .await
            .is_none()
        {
            tracing::error!(
                target: LOG_TARGET,
                shard = index,
                "cannot restore this shard's tunnels: the session table does not answer"
            );
        }
        let arbiter = Arbiter::new();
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
            return;
        }
        shared.metrics.count(Counter::ArbiterRestarts);
        tracing::error!(
            target: LOG_TARGET,
            shard = index,
            "the shard's control thread died; actor restarted, restoring its tunnels from the session table"
        );
        arbiter.stop();
        // The old Arbiter's actors must be gone before their replacements start.
        let _ = tokio::task::spawn_blocking(move || arbiter.join()).await;
        why = RestoreReason::AfterCrash;
    }
}
