//! For tests: checks that this node forwards what its rows imply, and injects a fault that the check must find.

use std::sync::Arc;

use holdfast_aaa::Filters;
use holdfast_api::{ApiError, Reply, TunnelOrSessionId};
use holdfast_cluster::Table;
use holdfast_control::actors::context::NodeHandles;
use holdfast_dataplane::TableUpdate;
use holdfast_dataplane::rate::RateLimits;
use holdfast_io::handle::audit;
use holdfast_table::forwarding::implied_table;

use crate::queries::why::blocking;

/// Works on a copy of the rows, because a table thread that is busy for so long would cause a failover.
pub(super) async fn run(shared: Arc<NodeHandles>, filters: Arc<Filters>) -> Result<Reply, ApiError> {
    let rows = shared.table.peek(Table::clone).await;
    let rows = rows.ok_or_else(|| ApiError::unavailable("the session table does not answer"))?;
    blocking(move || {
        // The maps of a node that has just started would otherwise be left out.
        if let Some(fast) = shared.dataplane.fast() {
            fast.wait_until_loaded();
        }
        let implied = implied_table::derive(&shared.common, filters, &rows);
        Ok(Reply::ForwardingAudit {
            sessions: rows.session_count() as u64,
            fast_sessions: shared.dataplane.fast().map_or(0, |fast| fast.sessions() as u64),
            differences: audit::differences(&shared.dataplane, &implied),
        })
    })
    .await
}

/// Acts as a second writer of a session's limits, which removes them just while the XDP entry is built. Returns `None`
/// if there is no such session.
pub(super) fn lose_rate_limit(shared: &NodeHandles, id: TunnelOrSessionId) -> Option<()> {
    let TunnelOrSessionId::Session(tunnel, session) = id else { return None };
    let entry = shared.directory.session(tunnel, session)?;
    let buckets = &entry.shared.buckets;
    let (up, down) = (buckets.up.limit(), buckets.down.limit());
    let limits = RateLimits { up, down, membership: buckets.membership(), is_policed: buckets.is_policed() };
    buckets.set(&RateLimits::default());
    let updated = shared.dataplane.update(TableUpdate::Path(tunnel));
    buckets.set(&limits);
    updated.ok()
}
