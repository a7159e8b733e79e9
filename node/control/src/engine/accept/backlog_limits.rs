//! Delays new tunnels while the session table or the control thread has a backlog, and admits the queued SCCRQs
//! afterwards.

use holdfast_telemetry::metrics::Limit;

use super::{admission, on_admitted};
use crate::engine::ShardContext;

/// How many queued SCCRQs one shard admits per 10 ms tick. The limit is needed because a new tunnel's calls
/// load the session table only later.
const SERVED_PER_TURN: usize = 16;

/// A control thread admits no new tunnel while more packets than this wait for it. A longer queue would delay the
/// HELLOs of established tunnels, and make admitted calls time out.
pub(crate) const CONTROL_WAITING_MAX: usize = 256;

/// Serves the SCCRQs that have waited and can be admitted now. Any shard may take them.
pub(crate) fn serve_waiting(shard: &ShardContext) {
    if exceeded_backlog_limit(shard).is_some() {
        return;
    }
    let now = shard.now().monotonic;
    let most = SERVED_PER_TURN.min(shard.starts.borrow().limits.new_tunnels);
    let taken = admission(&shard.shared).take_waiting(now, most);
    for request in taken {
        on_admitted(shard, &request);
    }
}

/// The limit that the backlog of the session table or of this control thread exceeds, if any.
pub(super) fn exceeded_backlog_limit(shard: &ShardContext) -> Option<Limit> {
    match () {
        () if shard.shared.table.waiting() > shard.starts.borrow().limits.table_waiting => {
            Some(Limit::TableWaiting)
        }
        () if shard.backlog.get() > CONTROL_WAITING_MAX => Some(Limit::ControlWaiting),
        () if shard.starts.borrow().delays_tunnels(shard.now().monotonic) => Some(Limit::Negotiations),
        () if !shard.starts.borrow().admits_tunnel(shard.now().monotonic) => Some(Limit::NewTunnels),
        () => None,
    }
}
