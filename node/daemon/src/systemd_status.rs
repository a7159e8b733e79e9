//! Periodically sends the node's status and watchdog keepalives to the service manager.

use std::sync::Arc;
use std::time::Duration;

use holdfast_io::process::service_manager;
use holdfast_monitoring::http::MonitoringSource;

use super::live_and_ready::NodeHealth;

/// How often the health is checked. This is several times within any reasonable watchdog timeout.
const POLL_INTERVAL: Duration = Duration::from_secs(5);

/// Reports the node's health to the service manager. Never returns, so spawn it as a task.
pub async fn report_periodically(watched: Arc<NodeHealth>) {
    let is_watched = service_manager::watchdog_timeout().is_some();
    let mut last_message = String::new();
    loop {
        let reasons = watched.unready().await;
        let text = match reasons.first() {
            None => "ready",
            Some(reason) => reason,
        };
        if *text != last_message {
            service_manager::notify_status(text);
            text.clone_into(&mut last_message);
        }
        if is_watched && watched.unwell().await.is_empty() {
            service_manager::notify_watchdog();
        }
        tokio::time::sleep(POLL_INTERVAL).await;
    }
}
