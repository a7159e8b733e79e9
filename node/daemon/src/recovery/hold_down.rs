//! Address hold-down after a recovery: a released address is not assigned to a different user until the
//! removed members are certain to have stopped forwarding.
//!
//! The end of the hold-down is stored in table time: the session table's replicated clock, which survives a
//! restart, ignores clock steps and never runs faster than real time. The end is kept in a file and not in
//! the table, so that the table's format needs no new version. Members that join meanwhile receive it in a
//! message.

use std::sync::Arc;
use std::sync::atomic::AtomicU64;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;
use std::{fs, io};

use holdfast_api::frontend::human;
use holdfast_api::{Condition, ConditionCode};
use holdfast_cluster::liveness::isolation;
use holdfast_cluster::{NodeId, Table};
use holdfast_config::Config;
use holdfast_control::actors::context::NodeHandles;
use holdfast_io::clock;
use holdfast_io::tasks::Task;
use holdfast_members::topics::{Topic, TopicHandler};
use tokio::task::spawn_blocking;
use tokio::time::sleep;

/// Contains the end of the hold-down, in milliseconds of table time.
pub(super) const FILE: &str = "hold-down";
/// How often the hold-down is announced. This is well below the second that a new member waits before it
/// requests tunnel groups.
const INTERVAL: Duration = Duration::from_millis(200);

/// The latest end of the hold-down that another member has announced, in milliseconds of table time.
#[derive(Debug, Default)]
struct AnnouncedHoldDownEnd(AtomicU64);

impl TopicHandler for AnnouncedHoldDownEnd {
    fn handle(&self, _: NodeId, message: &[u8]) -> Option<()> {
        self.0.fetch_max(u64::from_be_bytes(*message.first_chunk()?), Relaxed);
        Some(())
    }
}

/// Returns how long the hold-down lasts after a recovery.
pub fn length(config: &Config) -> Duration {
    let cluster = config.cluster.as_ref();
    cluster.map_or(Duration::ZERO, |cluster| isolation::wait(cluster.isolation_limit))
}

/// Returns the time until the hold-down ends.
pub fn remaining(shared: &NodeHandles) -> Duration {
    // A poisoned lock belongs to a failed table, which assigns no addresses.
    let pools = shared.engine.subscribers.pools.lock();
    let end = pools.map(|pools| pools.default.extended_hold_down()).unwrap_or_default();
    end.saturating_sub(clock::since_boot())
}

/// Returns the warning for `holdfast status` while the hold-down lasts.
pub fn condition(shared: &NodeHandles) -> Option<Condition> {
    let left = Some(remaining(shared)).filter(|left| !left.is_zero())?;
    Some(ConditionCode::AddressesHeld.with(format!(
        "after the promotion or recovery, released addresses go only to their last user for another {}, \
         because a removed member may forward until its isolation limit; if a pool runs out meanwhile, add a \
         prefix and reload",
        human::duration(left.as_secs() + 1)
    )))
}

/// Applies the stored hold-down, and starts synchronizing it with the other members. Call it before logins
/// are accepted.
pub async fn start(shared: &Arc<NodeHandles>) {
    let config = shared.config.load_full();
    let stored = match fs::read_to_string(config.node.data_dir.join(FILE)) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => None,
        read => Some(read.ok().and_then(|text| text.trim().parse().ok())),
    };
    let end_ms = match stored {
        Some(end_ms) => apply(shared, end_ms).await,
        None => 0,
    };
    Task::essential("hold-down")
        .spawn(&(shared.clone(), end_ms), |(shared, end_ms)| sync_with_members(shared, end_ms));
}

pub(super) fn begin(config: &Config, table: &Table) -> io::Result<()> {
    store(config, full_end_ms(config, table))
}

fn full_end_ms(config: &Config, table: &Table) -> u64 {
    table.now_ms() + length(config).as_millis() as u64
}

fn store(config: &Config, end_ms: u64) -> io::Result<()> {
    super::write_file(&config.node.data_dir, FILE, &format!("{end_ms}\n"))
}

/// Applies the hold-down to the pools, and returns its end. If `end_ms` is `None` because the file is
/// damaged, the hold-down starts again.
async fn apply(shared: &Arc<NodeHandles>, end_ms: Option<u64>) -> u64 {
    while is_running(shared) {
        let node = shared.clone();
        let applied = shared.table.ask(move |table| {
            let end_ms = end_ms.unwrap_or_else(|| full_end_ms(&node.config.load(), table));
            let now = clock::since_boot();
            let end = now + Duration::from_millis(end_ms.saturating_sub(table.now_ms()));
            let subscribers = &node.engine.subscribers;
            let locked = "nothing panics with the pools locked";
            subscribers
                .pools
                .lock()
                .expect(locked)
                .iter_mut()
                .for_each(|(_, pools)| pools.extend_hold_down(table, now, end));
            subscribers
                .prefixes
                .lock()
                .expect(locked)
                .iter_mut()
                .for_each(|(_, pools)| pools.extend_hold_down(table, now, end));
            end_ms
        });
        match applied.await {
            Some(end_ms) => return end_ms,
            None => sleep(INTERVAL).await,
        }
    }
    0
}

async fn sync_with_members(shared: Arc<NodeHandles>, mut end_ms: u64) {
    let Some(members) = &shared.members else { return };
    let announced = Arc::new(AnnouncedHoldDownEnd::default());
    members.topics().listen(Topic::HoldDown, announced.clone());
    let mut is_active = end_ms > 0;
    while is_running(&shared) {
        let (config, announced_ms) = (shared.config.load_full(), announced.0.load(Relaxed));
        if announced_ms > end_ms {
            (end_ms, is_active) = (apply(&shared, Some(announced_ms)).await, true);
            // If the write fails, another member announces the hold-down again after a restart.
            let _ = spawn_blocking(move || store(&config, announced_ms)).await;
        } else if is_active && remaining(&shared).is_zero() {
            is_active = false;
            tracing::info!("the hold-down after the promotion or recovery has ended");
            // A leftover file is harmless, because its time is in the past.
            let _ = spawn_blocking(move || super::remove_file(&config.node.data_dir, FILE)).await;
        } else if is_active {
            members.peers().broadcast(&Topic::HoldDown.encode(&end_ms.to_be_bytes()));
        }
        sleep(INTERVAL).await;
    }
}

fn is_running(shared: &NodeHandles) -> bool {
    let table = shared.table.published();
    !table.stopped() && table.failure().is_none()
}
