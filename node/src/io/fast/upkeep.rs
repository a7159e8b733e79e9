//! What is to be done for the fast path from time to time: renew its lease, take back slots, and see who has sent.

use std::sync::{Mutex, Weak};
use std::time::Duration;

use super::kernel::wait_for_packets;
use super::{Shared, State, lock};
use crate::io::clock;

/// How often the lease is renewed, and slots that are over are given back.
const RENEWAL: Duration = Duration::from_millis(200);
/// How often is looked who has sent.
const LOOK: Duration = Duration::from_secs(1);

/// For as long as there is a fast path.
pub(super) fn run(seen: &Weak<Shared>) {
    let mut looked = Duration::ZERO;
    while let Some(shared) = seen.upgrade() {
        let state = shared.state.get().expect("it is loaded before");
        shared.renew();
        leave_out_traced(&shared, &mut lock(state));
        take_back(state);
        let now = clock::since_boot();
        if now >= looked + LOOK {
            looked = now;
            note_senders(&lock(state), now.as_millis() as u64);
        }
        drop(shared);
        std::thread::sleep(RENEWAL);
    }
}

fn leave_out_traced(shared: &Shared, state: &mut State) {
    let changes = state.plan.leave_out(&shared.tap.chosen());
    state.carry_out(changes);
}

fn take_back(state: &Mutex<State>) {
    let pairs = std::mem::take(&mut lock(state).retired);
    let lists = std::mem::take(&mut lock(state).retired_lists);
    if pairs.is_empty() && lists.is_empty() {
        return;
    }
    wait_for_packets();
    let mut state = lock(state);
    for (pair, shared) in pairs {
        shared.end_fast(pair, state.kernel.slots(pair));
        state.kernel.clear(pair);
        state.plan.free(pair);
    }
    lists.into_iter().for_each(|list| state.plan.free_list(list));
}

/// Whoever has sent is alive: the packet threads, which know that of all others, do not see him.
fn note_senders(state: &State, now_ms: u64) {
    for (shared, tunnel) in state.plan.sessions() {
        if shared.has_sent_fast() {
            shared.note_received(now_ms);
            if let Some(tunnel) = state.plan.table().tunnel(tunnel.get()) {
                tunnel.shared.note_received(now_ms);
            }
        }
    }
}
