//! Samples the sessions' drop counters, so that `why` can tell recent drops from old ones.

use std::sync::Arc;
use std::time::Duration;

use holdfast_control::actors::context::NodeHandles;
use holdfast_io::{clock, tasks};
use tokio::time::sleep;

/// How often the drop counters are sampled.
const SAMPLE_INTERVAL: Duration = Duration::from_secs(30);

/// Periodically samples the drop counters of all sessions, to determine the time of the last drop. Spawn it
/// as a task.
pub(crate) async fn sample_drops(shared: Arc<NodeHandles>) {
    loop {
        sleep(SAMPLE_INTERVAL).await;
        let shared = shared.clone();
        let sample = move || {
            let (times, now) = (&shared.table.published().drop_times, clock::since_boot());
            shared.directory.walk(|batch| {
                for session in batch {
                    times.sample(session.ids, &session.shared.totals(), now);
                }
            });
            let exists = |(tunnel, session)| shared.directory.session(tunnel, session).is_some();
            times.retain(exists);
        };
        tasks::blocking(sample).await;
    }
}
