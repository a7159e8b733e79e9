//! Sends readiness, status and watchdog notifications to systemd, or to any service manager that sets `NOTIFY_SOCKET`
//! (sd_notify(3)). Without that variable, nothing is sent.

use std::process::Command;
use std::time::Duration;

use sd_notify::NotifyState;

/// The process has started: whoever waits for that goes on.
pub fn started() {
    tell(&[NotifyState::Ready]);
}

/// How it is, in a line.
pub fn status(text: &str) {
    tell(&[NotifyState::Status(&one_line(text))]);
}

/// It gets on: to be said several times within [`watchdog`].
pub fn alive() {
    tell(&[NotifyState::Watchdog]);
}

/// After how long a silence the service manager starts it anew; `None`: it does not.
pub fn watchdog() -> Option<Duration> {
    sd_notify::watchdog_enabled()
}

/// A stop that has been ordered waits, and why; to be said again before `patience` is over.
pub fn stop_waits(text: &str, patience: Duration) {
    let microseconds = u32::try_from(patience.as_micros()).unwrap_or(u32::MAX);
    tell(&[
        NotifyState::ExtendTimeoutUsec(microseconds),
        NotifyState::Status(&one_line(text)),
    ]);
}

/// Whether the whole host is going down. Only systemd knows.
pub fn host_stops() -> bool {
    let asked = Command::new("systemctl").arg("is-system-running").output();
    asked.is_ok_and(|output| output.stdout.trim_ascii() == b"stopping")
}

/// A line break would begin another message.
fn one_line(text: &str) -> String {
    text.replace(['\n', '\r'], " ")
}

fn tell(states: &[NotifyState<'_>]) {
    // Its socket may be gone or full; the next word may get through.
    let _ = sd_notify::notify(states);
}
