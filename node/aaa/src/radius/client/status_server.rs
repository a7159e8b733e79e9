//! Probes unresponsive servers with Status-Server (RFC 5997), if they are configured for it or get no trial request. Each probe has a new
//! identifier and authenticator, and is never retransmitted.

use std::time::Duration;

use super::dead_server_detection::Health;
use super::endpoint::{EndpointId, OutstandingPacket, OutstandingPacketKind};
use super::identifiers::SocketAndIdentifier;
use super::{Client, ClientTimer, Output, Random};
use crate::radius::request::RequestContent;

impl Client {
    /// Starts or stops probing a server after its health has changed.
    pub(super) fn schedule_probe(&mut self, now: Duration, id: EndpointId) {
        let Some(endpoint) = self.endpoints.get_mut(&id) else {
            return;
        };
        let Some(interval) = endpoint.settings.status_interval else {
            return;
        };
        match (endpoint.health, endpoint.probe_at) {
            (Health::Alive, Some(at)) => {
                endpoint.probe_at = None;
                if let Some(slot) = endpoint.probe.take() {
                    endpoint.release(slot);
                }
                self.timers.remove(&(at, ClientTimer::Probe(id)));
            }
            (Health::Alive, None) | (_, Some(_)) => {}
            (Health::Suspect | Health::Dead { .. } | Health::Trial { .. }, None) => {
                // Delay the first probe, because the request that timed out has just been retransmitted.
                let at = now + interval.min(FIRST_PROBE_DELAY);
                endpoint.probe_at = Some(at);
                self.timers.insert((at, ClientTimer::Probe(id)));
            }
        }
    }

    pub(super) fn on_probe_timer(&mut self, now: Duration, random: Random<'_>, id: EndpointId) {
        let Some(endpoint) = self.endpoints.get_mut(&id) else {
            return;
        };
        let Some(interval) = endpoint.settings.status_interval else {
            return;
        };
        let at = now + interval;
        endpoint.probe_at = Some(at);
        self.timers.insert((at, ClientTimer::Probe(id)));
        self.replace_probe(now, random, id);
    }

    /// Probes a dead server that is due for a trial, but gets no request because a preferred server answers.
    pub(super) fn probe_unused(&mut self, now: Duration, random: Random<'_>, id: EndpointId) {
        let Some(endpoint) = self.endpoints.get_mut(&id) else { return };
        let last_sent = endpoint.probe.and_then(|slot| endpoint.open.get(&slot)).map(|probe| probe.sent_at);
        let is_due = last_sent.is_none_or(|at| now >= at + endpoint.settings.dead_time);
        if is_due && endpoint.health.may_be_tried(now, endpoint.settings.trial_delay()) {
            self.replace_probe(now, random, id);
        }
    }

    fn replace_probe(&mut self, now: Duration, random: Random<'_>, id: EndpointId) {
        if let Some(endpoint) = self.endpoints.get_mut(&id)
            && let Some(earlier) = endpoint.probe.take()
        {
            endpoint.release(earlier);
        }
        let slot = self.send_status(now, random, id);
        if let Some(endpoint) = self.endpoints.get_mut(&id) {
            endpoint.probe = slot;
        }
    }

    /// Sends a Status-Server. `None` if there is no identifier left for it.
    pub(super) fn send_status(
        &mut self,
        now: Duration,
        random: Random<'_>,
        id: EndpointId,
    ) -> Option<SocketAndIdentifier> {
        let endpoint = self.endpoints.get_mut(&id)?;
        let slot = endpoint.take_slot()?;
        let probe = RequestContent::status(&self.nas);
        let Ok((octets, authenticator)) = probe.encode(slot.id, endpoint.settings.secret.expose(), random())
        else {
            endpoint.free_unused_slot(slot);
            return None;
        };
        let by = OutstandingPacketKind::Probe;
        let open = OutstandingPacket { by, authenticator, sent_at: now };
        endpoint.open.insert(slot, open);
        endpoint.counts.probes += 1;
        self.outputs.push_back(Output::Send { endpoint: id, socket: slot.socket, octets: octets.into() });
        Some(slot)
    }
}

/// Delay between a server becoming suspect or dead and the first probe.
const FIRST_PROBE_DELAY: Duration = Duration::from_secs(1);
