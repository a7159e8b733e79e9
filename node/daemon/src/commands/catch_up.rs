//! Waits for this node's copy of the session table, so that a command does not miss a session that another node
//! has just committed.

use std::time::Duration;

use holdfast_cluster::Replica;
use holdfast_table::TableHandle;
use tokio::time::{Instant, sleep, timeout_at};

/// The interval between two checks doubles within these bounds. A healthy node needs two round trips.
const POLL_INTERVAL_MIN: Duration = Duration::from_millis(1);
const POLL_INTERVAL_MAX: Duration = Duration::from_millis(50);

/// Waits until the table and its indexes have every change that the cluster has committed by now. Returns `false`
/// if that is not confirmed by the deadline.
pub(crate) async fn wait(table: &TableHandle, deadline: Instant) -> bool {
    let confirmed = async {
        let (mut read, mut is_done) = (table.steer(Replica::begin_read).await?, false);
        let mut interval = POLL_INTERVAL_MIN;
        while !is_done {
            sleep(interval).await;
            interval = POLL_INTERVAL_MAX.min(2 * interval);
            (is_done, read) = table.steer(move |replica| (replica.poll_read(&mut read), read)).await?;
        }
        Some(())
    };
    timeout_at(deadline, confirmed).await.is_ok_and(|confirmed| confirmed.is_some())
}
