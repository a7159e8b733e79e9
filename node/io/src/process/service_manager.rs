//! Sends readiness, status and watchdog notifications to systemd, or to any service manager that sets `NOTIFY_SOCKET`
//! (sd_notify(3)). Without that variable, nothing is sent.

use std::process::Command;
use std::time::Duration;

use sd_notify::NotifyState;

/// Reports that startup is complete (`READY=1`).
pub fn notify_ready() {
    send_notification(&[NotifyState::Ready]);
}

/// Sets the one-line status text of the service.
pub fn notify_status(text: &str) {
    send_notification(&[NotifyState::Status(&one_line(text))]);
}

/// Sends a watchdog keepalive. Call this several times per [`watchdog_timeout`] period.
pub fn notify_watchdog() {
    send_notification(&[NotifyState::Watchdog]);
}

/// Returns the time without keepalives after which the service manager restarts the daemon, or `None` if the
/// watchdog is disabled.
pub fn watchdog_timeout() -> Option<Duration> {
    sd_notify::watchdog_enabled()
}

/// Extends the stop timeout by `timeout`, and shows `text` as the reason for the delay. Call this again
/// before the extension expires.
pub fn extend_stop_timeout(text: &str, timeout: Duration) {
    let microseconds = u32::try_from(timeout.as_micros()).unwrap_or(u32::MAX);
    send_notification(&[NotifyState::ExtendTimeoutUsec(microseconds), NotifyState::Status(&one_line(text))]);
}

/// Returns whether the whole host is shutting down. This works only with systemd.
pub fn is_host_shutting_down() -> bool {
    let asked = Command::new("systemctl").arg("is-system-running").output();
    asked.is_ok_and(|output| output.stdout.trim_ascii() == b"stopping")
}

/// Replaces line breaks, which would start another sd_notify assignment.
fn one_line(text: &str) -> String {
    text.replace(['\n', '\r'], " ")
}

fn send_notification(states: &[NotifyState<'_>]) {
    // Ignore errors. The socket may be closed or full, and the next notification may succeed.
    let _ = sd_notify::notify(states);
}
