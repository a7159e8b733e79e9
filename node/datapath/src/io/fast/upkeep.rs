//! Periodic maintenance of the fast path: renews its lease, reclaims unused slots, and notes which sessions have sent
//! packets.

use std::collections::BTreeSet;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::sync::{Arc, Mutex, Weak};
use std::time::Duration;

use super::kernel::wait_for_packets;
use super::{Shared, State, lock};
use crate::dataplane::SessionShared;
use crate::dataplane::counters::FastSlots;
use crate::io::clock;

/// How often the lease is renewed, and slots that are over are given back.
const RENEWAL: Duration = Duration::from_millis(200);
/// How often is looked who has sent.
const LOOK: Duration = Duration::from_secs(1);

/// Sessions that get freed slots in one round, for which the table's thread may have to wait.
const WAITING_PER_ROUND: usize = 1_024;
/// The same for the slots that are freed after a mass disconnect.
const FREED_PER_LOCK: usize = 256;

/// By pair of slots, so that a walk reads the slots in the order of their memory. This thread has a list of its own, since the table's thread waits for
/// whoever has the [`State`], and a walk through all sessions takes long.
type Watched = Vec<Option<Watch>>;

/// The session that a pair of slots counts for.
pub(super) struct Watch {
    tunnel: u16,
    shared: Arc<SessionShared>,
    /// Packets from the subscriber, and their number at the last look.
    packets: &'static AtomicU64,
    seen: u64,
}

impl Watch {
    pub(super) fn new(tunnel: u16, shared: Arc<SessionShared>, slots: FastSlots) -> Self {
        Self {
            tunnel,
            shared,
            packets: &slots.directions[0].counted[0],
            seen: 0,
        }
    }

    /// Notes it if the subscriber has sent since the last look, and then returns the tunnel.
    fn look(&mut self, now_ms: u64) -> Option<u16> {
        let packets = self.packets.load(Relaxed);
        (std::mem::replace(&mut self.seen, packets) != packets).then(|| {
            self.shared.note_received(now_ms);
            self.tunnel
        })
    }
}

/// For as long as there is a fast path.
pub(super) fn run(seen: &Weak<Shared>) {
    let (mut looked, mut watched) = (Duration::ZERO, Watched::new());
    let mut last_known_uses = 0;
    while let Some(shared) = seen.upgrade() {
        let state = shared.state.get().expect("it is loaded before");
        shared.renew();
        leave_out_traced(&shared, &mut lock(state));
        take_back(state, &mut watched);
        take_waiting(&mut lock(state));
        // The kernel has forgotten a next hop, whose MAC address may have changed: the next poll resolves it.
        let uses = lock(state).kernel.last_known_uses();
        if std::mem::replace(&mut last_known_uses, uses) != uses {
            shared.wake();
        }
        let now = clock::since_boot();
        if now >= looked + LOOK {
            looked = now;
            note_senders(state, &mut watched, now.as_millis() as u64);
        }
        drop(shared);
        std::thread::sleep(RENEWAL);
    }
}

fn leave_out_traced(shared: &Shared, state: &mut State) {
    let changes = state.plan.leave_out(&shared.tap.chosen());
    state.carry_out(changes);
}

fn take_waiting(state: &mut State) {
    let changes = state.plan.take_waiting(WAITING_PER_ROUND);
    state.carry_out(changes);
}

fn take_back(state: &Mutex<State>, watched: &mut Watched) {
    let pairs = std::mem::take(&mut lock(state).retired);
    // In this order, all that are retired have been written.
    let written = std::mem::take(&mut lock(state).written);
    for (pair, watch) in written {
        watched.resize_with(watched.len().max(pair as usize + 1), || None);
        watched[pair as usize] = Some(watch);
    }
    let mut retired = pairs
        .iter()
        .map(|(pair, _)| watched[*pair as usize].take())
        .collect();
    note_senders(state, &mut retired, clock::since_boot().as_millis() as u64);
    let lists = std::mem::take(&mut lock(state).retired_lists);
    if pairs.is_empty() && lists.is_empty() {
        return;
    }
    wait_for_packets();
    for pairs in pairs.chunks(FREED_PER_LOCK) {
        SessionShared::fetch_for_totals(pairs.iter().map(|(_, shared)| &**shared));
        let mut state = lock(state);
        for (pair, shared) in pairs {
            shared.end_fast(*pair, state.kernel.slots(*pair));
            state.kernel.clear(*pair);
            state.plan.free(*pair);
        }
    }
    lists
        .into_iter()
        .for_each(|list| lock(state).plan.free_list(list));
}

/// Whoever has sent is alive: the packet threads, which know that of all others, do not see him.
fn note_senders(state: &Mutex<State>, watched: &mut Watched, now_ms: u64) {
    let tunnels: BTreeSet<_> = watched
        .iter_mut()
        .flatten()
        .filter_map(|watch| watch.look(now_ms))
        .collect();
    let state = lock(state);
    for tunnel in tunnels.into_iter().filter_map(|id| state.plan.table().tunnel(id)) {
        tunnel.shared.note_received(now_ms);
    }
}
