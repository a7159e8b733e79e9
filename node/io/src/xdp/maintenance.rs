//! Periodic maintenance of the fast path: renews its lease (the deadline until which the XDP program
//! forwards), reclaims unused slots (the flow entries in the BPF array, a pair per session), and notes which
//! sessions have sent packets.

use std::collections::BTreeSet;
use std::sync::atomic::AtomicU64;
use std::sync::atomic::Ordering::Relaxed;
use std::sync::{Arc, Weak};
use std::time::Duration;

use holdfast_dataplane::SharedSessionState;
use holdfast_dataplane::counters::SessionXdpSlots;
use parking_lot::Mutex;

use super::program::wait_for_packets;
use super::{BpfMapState, FastPathInner};
use crate::clock;
use crate::tasks::Task;

/// Interval for renewing the lease and reclaiming retired slots.
const RENEWAL_INTERVAL: Duration = Duration::from_millis(200);
/// Interval for checking which sessions have sent packets.
const ACTIVITY_POLL_INTERVAL: Duration = Duration::from_secs(1);

/// Maximum number of sessions to install per round, of those that wait for free slots. It bounds how long the
/// session table's thread is blocked.
const WAITING_PER_ROUND: usize = 1_024;
/// Maximum number of slot pairs to free while holding the lock, so that a mass disconnect does not block the
/// session table's thread.
const FREED_PER_LOCK: usize = 256;

/// Indexed by slot pair, so that a scan reads the slots in memory order. This thread keeps its own list,
/// because holding the [`BpfMapState`] lock for a long scan would block the session table's thread.
type ActivityTrackers = Vec<Option<ActivityTracker>>;

/// Detects upstream traffic of the session in one slot pair.
pub(super) struct ActivityTracker {
    tunnel: u16,
    shared: Arc<SharedSessionState>,
    /// The upstream packet counter. `seen` is its value at the last poll.
    packets: &'static AtomicU64,
    seen: u64,
}

impl ActivityTracker {
    pub(super) fn new(tunnel: u16, shared: Arc<SharedSessionState>, slots: SessionXdpSlots) -> Self {
        Self { tunnel, shared, packets: &slots.directions[0].counted[0], seen: 0 }
    }

    /// If the subscriber has sent packets since the last poll, updates the session's receive time and returns
    /// its tunnel.
    fn poll(&mut self, now_ms: u64) -> Option<u16> {
        let packets = self.packets.load(Relaxed);
        (std::mem::replace(&mut self.seen, packets) != packets).then(|| {
            self.shared.note_received(now_ms);
            self.tunnel
        })
    }
}

/// Runs the maintenance loop until the fast path is dropped.
pub(super) fn run(seen: &Weak<FastPathInner>) {
    // The trackers cannot be rebuilt, so they outlive a restart.
    let mut watched = ActivityTrackers::new();
    Task::essential("fast-path").run(|| maintain(seen, &mut watched));
}

fn maintain(seen: &Weak<FastPathInner>, watched: &mut ActivityTrackers) {
    let (mut polled_at, mut last_known_uses) = (Duration::ZERO, 0);
    while let Some(shared) = seen.upgrade() {
        let state = shared.state.get().expect("the program is loaded");
        shared.renew();
        exclude_traced_sessions(&shared, &mut state.lock());
        reclaim_retired(state, watched);
        install_waiting_sessions(&mut state.lock());
        // If the XDP program has used a last known MAC address, the kernel has forgotten that next hop. Its
        // MAC address may have changed, so trigger a poll, which resolves it.
        let uses = state.lock().kernel.last_known_uses();
        if std::mem::replace(&mut last_known_uses, uses) != uses {
            shared.wake();
        }
        let now = clock::since_boot();
        if now >= polled_at + ACTIVITY_POLL_INTERVAL {
            polled_at = now;
            record_activity(state, watched, now.as_millis() as u64);
        }
        drop(shared);
        std::thread::sleep(RENEWAL_INTERVAL);
    }
}

fn exclude_traced_sessions(shared: &FastPathInner, state: &mut BpfMapState) {
    let changes = state.plan.leave_out(&shared.capture.traced_sessions());
    state.apply_map_updates(changes);
}

fn install_waiting_sessions(state: &mut BpfMapState) {
    let changes = state.plan.take_waiting(WAITING_PER_ROUND);
    state.apply_map_updates(changes);
}

fn reclaim_retired(state: &Mutex<BpfMapState>, watched: &mut ActivityTrackers) {
    let pairs = std::mem::take(&mut state.lock().retired);
    // Take `written` after `retired`, so that every retired pair has its entry in `watched`.
    let written = std::mem::take(&mut state.lock().written);
    for (pair, watch) in written {
        watched.resize_with(watched.len().max(pair as usize + 1), || None);
        watched[pair as usize] = Some(watch);
    }
    let mut retired = pairs.iter().map(|(pair, _)| watched[*pair as usize].take()).collect();
    record_activity(state, &mut retired, clock::since_boot().as_millis() as u64);
    let lists = std::mem::take(&mut state.lock().retired_lists);
    if pairs.is_empty() && lists.is_empty() {
        return;
    }
    wait_for_packets();
    for pairs in pairs.chunks(FREED_PER_LOCK) {
        SharedSessionState::fetch_for_totals(pairs.iter().map(|(_, shared)| &**shared));
        let mut state = state.lock();
        for (pair, shared) in pairs {
            shared.end_fast(*pair, state.kernel.slots(*pair));
            state.kernel.clear(*pair);
            state.plan.free(*pair);
        }
    }
    lists.into_iter().for_each(|list| state.lock().plan.free_list(list));
}

/// Updates the receive times of the sessions and tunnels with fast-path traffic, which the packet threads
/// never see.
fn record_activity(state: &Mutex<BpfMapState>, watched: &mut ActivityTrackers, now_ms: u64) {
    let tunnels: BTreeSet<_> = watched.iter_mut().flatten().filter_map(|watch| watch.poll(now_ms)).collect();
    let state = state.lock();
    for tunnel in tunnels.into_iter().filter_map(|id| state.plan.table().tunnel(id)) {
        tunnel.shared.note_received(now_ms);
    }
}
