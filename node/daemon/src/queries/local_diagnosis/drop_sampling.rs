//! Samples the sessions' drop counters, so that `why` can tell recent drops from old ones, and floods from downloads.

use std::sync::Arc;
use std::time::Duration;

use holdfast_control::actors::context::NodeHandles;
use holdfast_dataplane::{DropReason, SessionTotals};
use holdfast_io::{clock, tasks};
use holdfast_protocol::SessionIds;
use holdfast_table::forwarding;
use tokio::time::sleep;

const SAMPLE_INTERVAL: Duration = Duration::from_secs(10);
/// The sessions that have never dropped at their rate limit, which are most, are read only this rarely.
const SAMPLES_PER_WALK: usize = 3;

/// Periodically samples the drop counters. Spawn it as a task.
pub(crate) async fn sample_drops(shared: Arc<NodeHandles>) {
    let mut limited = Vec::new();
    for round in (0..SAMPLES_PER_WALK).cycle() {
        sleep(SAMPLE_INTERVAL).await;
        let shared = shared.clone();
        let sample = move || {
            let (published, now) = (shared.table.published(), clock::since_boot());
            let session = |(tunnel, session)| shared.directory.session(tunnel, session);
            if round == 0 {
                limited.clear();
                shared.directory.walk(|batch| {
                    for session in batch {
                        let totals = session.shared.totals();
                        published.drop_times.sample(session.ids, &totals, now);
                        limited.extend((totals.dropped(DropReason::RateDown) > 0).then_some(session.ids));
                    }
                });
                published.drop_times.retain(|ids| session(ids).is_some());
            }
            let counters = limited.iter().filter_map(|ids| counters(&shared, *ids)).collect();
            published.floods.lock().update(now, counters);
            limited
        };
        limited = tasks::blocking(sample).await;
    }
}

/// A session's counters and its downstream rate limit.
fn counters(shared: &NodeHandles, ids: SessionIds) -> Option<(SessionIds, SessionTotals, u64)> {
    let facts = shared.directory.session(ids.0, ids.1)?;
    let (mut totals, limit) = (facts.shared.totals(), forwarding::limits(&facts.row).down?.ip_rate());
    // A bond counts its drops on one line.
    if facts.row.grant.multi_line.as_ref().is_some_and(|line| line.is_bonded) {
        let lines = crate::queries::customer_lines::of(shared, ids);
        let others =
            lines.iter().filter_map(|it| super::unpack_ids(super::pack_ids(it.tunnel_id, it.session_id)));
        for other in
            others.filter(|other| *other != ids).filter_map(|it| shared.directory.session(it.0, it.1))
        {
            let other = other.shared.totals();
            totals.sent_packets += other.sent_packets;
            totals.sent_octets += other.sent_octets;
        }
    }
    Some((ids, totals, limit))
}
