//! Logs a daily warning when this node's certificate is about to expire.

use std::sync::Arc;
use std::time::Duration;

use arc_swap::ArcSwap;
use holdfast_config::Config;
use holdfast_members::peers::credentials;

/// The time between two checks.
const INTERVAL: Duration = Duration::from_secs(86_400);

/// Checks the certificate's expiry once a day. Spawn it as a task.
pub(crate) async fn run(config: Arc<ArcSwap<Config>>) {
    let mut ticks = tokio::time::interval(INTERVAL);
    loop {
        ticks.tick().await;
        let config = config.load();
        let Some(cluster) = &config.cluster else { return };
        if let Some(text) = credentials::expiry_warning(cluster, config.node.id) {
            tracing::warn!("{text}");
        }
    }
}
