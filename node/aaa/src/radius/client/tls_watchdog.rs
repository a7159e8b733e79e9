//! Detects hung TLS connections, for example after a firewall has dropped their state or when the server's process is
//! stuck.
//!
//! An idle server gets a Status-Server every [`INTERVAL`] (RFC 6613 §2.6). If that probe or a request gets no reply,
//! the connection is closed, and the next request opens a new one.

use std::time::Duration;

use holdfast_config::Transport;

use super::endpoint::EndpointId;
use super::{Client, ClientTimer, Output, Random};

/// Idle time before a probe is sent, and also the probe's timeout (Tw in RFC 3539 §3.4.1).
const INTERVAL: Duration = Duration::from_secs(30);

impl Client {
    /// Starts the watchdog of a TLS server, unless it is already running.
    pub(super) fn start_watchdog(&mut self, now: Duration, id: EndpointId) {
        let Some(endpoint) = self.endpoints.get_mut(&id) else {
            return;
        };
        let is_stream = matches!(endpoint.settings.transport, Transport::Tls(_));
        if is_stream && endpoint.watchdog_at.is_none() {
            let at = now + INTERVAL;
            endpoint.watchdog_at = Some(at);
            self.timers.insert((at, ClientTimer::Watchdog(id)));
        }
    }

    /// Stops the watchdog after a disconnect. The next request reconnects and restarts it.
    pub(super) fn stop_watchdog(&mut self, id: EndpointId) {
        let Some(endpoint) = self.endpoints.get_mut(&id) else {
            return;
        };
        if let Some(slot) = endpoint.ping.take() {
            endpoint.release(slot);
        }
        if let Some(at) = endpoint.watchdog_at.take() {
            self.timers.remove(&(at, ClientTimer::Watchdog(id)));
        }
    }

    pub(super) fn on_watchdog_timer(&mut self, now: Duration, random: Random<'_>, id: EndpointId) {
        let Some(endpoint) = self.endpoints.get_mut(&id) else {
            return;
        };
        endpoint.watchdog_at = None;
        let is_quiet = !endpoint.has_replied_since(now.saturating_sub(INTERVAL));
        if let Some(slot) = endpoint.ping.take() {
            if is_quiet {
                return self.reset_connection(now, id, slot.socket);
            }
            // The server ignored the probe, but it answers requests.
            endpoint.release(slot);
        }
        if is_quiet {
            let ping = self.send_status(now, random, id);
            if let Some(endpoint) = self.endpoints.get_mut(&id) {
                endpoint.ping = ping;
            }
        }
        self.start_watchdog(now, id);
    }

    /// Closes a connection. Its pending requests are retried on another one.
    pub(super) fn reset_connection(&mut self, now: Duration, id: EndpointId, socket: u16) {
        self.outputs.push_back(Output::Redial { endpoint: id, socket });
        self.handle_disconnected(now, id, socket);
    }
}
