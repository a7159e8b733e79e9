//! Runs the [check of quotas](quotas) periodically. The task sleeps while no session has a quota.

use std::sync::Arc;

use holdfast_control::actors::context::NodeHandles;
use holdfast_control::engine::quotas;
use holdfast_io::tasks;

/// Runs until the node stops. Spawn it as a task.
pub(crate) async fn run(shared: Arc<NodeHandles>) {
    loop {
        shared.directory.quotas().wait_for_any().await;
        let shared = shared.clone();
        let pause = tasks::blocking(move || {
            let check = quotas::check(&shared.engine);
            if let Some(members) = &shared.members {
                members.report_early(&check.to_report);
            }
            check.pause
        });
        tokio::time::sleep(pause.await).await;
    }
}
