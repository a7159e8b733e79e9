//! The RADIUS client, without I/O: identifiers, retransmission, server failover and dead server detection
//! (RFC 2865 §2.5, RFC 5080 §2.2, RFC 5997).
//!
//! A request goes to the best server of its server groups, is retransmitted unchanged at growing intervals,
//! and then goes to the next server. All identifiers that it has used stay reserved until the first valid
//! reply completes it (S-152). After the last server, the request starts another round, until its overall
//! timeout expires. The client prefers alive servers, by group and priority and then round-robin; next
//! suspect servers; and last the server that has been dead longest.
//!
//! ```text
//!   ask ------> Exchange --Send--> socket .......> server
//!                 ^  |  `--timer--> retransmit, or try the next server
//!      Answered <-'  `--> Unanswered
//! ```

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::net::IpAddr;
use std::sync::{Arc, Weak};
use std::time::Duration;

use super::request::{NasIdentity, RequestContent};
use super::{AttributeTooLong, VerifyError, authenticator};

pub(crate) mod congestion_window;
mod dead_server_detection;
mod discarded_reply;
mod endpoint;
mod fair_queue;
mod hung_logins;
mod identifiers;
mod queueing;
pub mod reachability_checks;
mod reply_verification;
mod retransmission;
mod server_selection;
mod settings;
mod status_server;
pub mod test_logins;
mod tls_watchdog;

pub use dead_server_detection::Health;
pub use discarded_reply::DiscardedReply;
pub use endpoint::EndpointId;
pub use endpoint::ServerCounters;
pub use identifiers::SOCKETS_MAX;
pub use settings::{AuthOrAccounting, EndpointSettings, Settings};

use dead_server_detection::Event;
use endpoint::{Endpoint, OutstandingPacketKind};
use retransmission::PendingRadiusRequest;

/// Maximum pending requests. Further requests fail immediately.
pub const EXCHANGES_MAX: usize = 65_536;

/// A source of 16 unpredictable bytes per call.
pub type Random<'a> = &'a mut dyn FnMut() -> [u8; 16];

/// A request for the RADIUS client to send.
#[derive(Clone, Debug)]
pub struct RadiusRequest {
    /// Identifies the request in its outcome. An identical request with the same token joins the pending one,
    /// and a different request replaces it.
    pub token: u64,
    /// Server groups in order of preference.
    pub groups: Vec<Arc<str>>,
    /// Authentication or accounting.
    pub purpose: AuthOrAccounting,
    /// The packet's attributes.
    pub content: RequestContent,
    /// Overall timeout, across all servers and retransmissions.
    pub timeout: Duration,
    /// The request is cancelled when the caller drops the last strong reference. With `None`, it is never
    /// cancelled.
    pub wanted: Option<Weak<()>>,
    /// The LAC that the call came from. The LACs get equal shares of a busy server.
    pub lac: Option<IpAddr>,
}

impl RadiusRequest {
    pub(super) fn is_wanted(&self) -> bool {
        let wanted = self.wanted.as_ref();
        wanted.is_none_or(|wanted| wanted.strong_count() > 0)
    }
}

/// Why the client did not accept a request.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum SubmitError {
    /// [`EXCHANGES_MAX`] requests are already pending.
    #[error("{EXCHANGES_MAX} RADIUS requests are already in progress")]
    TooMany,
    /// The server groups have no server for this purpose.
    #[error("no RADIUS server is configured for this request, or its name has no address")]
    NoServer,
    /// The attributes do not fit into a packet.
    #[error(transparent)]
    TooLong(#[from] AttributeTooLong),
}

/// An action or event that the caller must handle, in order.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Output {
    /// Send a packet to a server.
    Send {
        /// The destination server.
        endpoint: EndpointId,
        /// Number of the local socket for this server, starting at 0. The caller opens it for the first
        /// packet.
        socket: u16,
        /// The packet.
        octets: Arc<[u8]>,
    },
    /// A request has received a verified reply.
    Answered {
        /// The request's token.
        token: u64,
        /// The group of the server that replied.
        group: String,
        /// The address of the server that replied.
        server: String,
        /// The packet.
        reply: Vec<u8>,
    },
    /// No valid reply came in time.
    Unanswered {
        /// The request's token.
        token: u64,
        /// The last reply that failed verification, or `None` if there was no reply at all.
        discarded: Option<DiscardedReply>,
    },
    /// A login has expired in the queue for a server that answers others.
    Shed {
        /// The request's token.
        token: u64,
    },
    /// A request was dropped because its caller no longer waits for the reply.
    Unwanted {
        /// The request's token.
        token: u64,
    },
    /// A server's health has changed.
    Changed {
        /// The server's group.
        group: String,
        /// The server's address.
        server: String,
        /// Authentication or accounting.
        purpose: AuthOrAccounting,
        /// The previous state.
        from: Health,
        /// The new state.
        to: Health,
        /// Set if the server's last reply failed verification, which shows that the server is reachable
        /// despite its state.
        discarded: Option<DiscardedReply>,
    },
    /// A reply was dropped.
    Dropped {
        /// The server that the reply appears to come from.
        server: String,
        /// The check that failed.
        why: VerifyError,
    },
    /// A request was queued because its server has the maximum number of requests in flight.
    NoRoom,
    /// Close an unresponsive TLS connection. The next packet opens a new one.
    Redial {
        /// The connection's server.
        endpoint: EndpointId,
        /// The connection's socket number.
        socket: u16,
    },
    /// Close the sockets of a server that was removed from the configuration.
    Close(EndpointId),
}

/// The status of one server, as reported to the operator.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ServerState {
    /// Name of the server group.
    pub group: String,
    /// The server's address and port.
    pub address: String,
    /// Authentication or accounting.
    pub purpose: AuthOrAccounting,
    /// Whether the server is responding.
    pub health: Health,
    /// The server counts as alive only because it has neither answered nor failed yet.
    pub is_untested: bool,
    /// Number of requests and probes in flight.
    pub outstanding: usize,
    /// Packet counters.
    pub counts: ServerCounters,
}

/// The RADIUS client's state machine, with all servers and pending requests.
#[derive(Debug, Default)]
pub struct Client {
    nas: NasIdentity,
    endpoints: BTreeMap<EndpointId, Endpoint>,
    next_endpoint: u32,
    measurements:
        BTreeMap<reachability_checks::ServerGroupService, reachability_checks::ReachabilityTimestamps>,
    exchanges: BTreeMap<u64, Box<PendingRadiusRequest>>,
    timers: BTreeSet<(Duration, ClientTimer)>,
    outputs: VecDeque<Output>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum ClientTimer {
    /// The server has capacity again, so send its queued requests.
    Capacity(EndpointId),
    /// The server's health has changed, so redistribute its queued requests.
    Health(EndpointId),
    Exchange(u64),
    Probe(EndpointId),
    Watchdog(EndpointId),
}

impl Client {
    /// Applies new server settings. An unchanged server keeps its state. Requests pending at a removed server
    /// move to other servers.
    pub fn configure(&mut self, now: Duration, settings: Settings) {
        self.nas = settings.nas;
        let mut old: Vec<EndpointId> = self.endpoints.keys().copied().collect();
        for wanted in settings.endpoints {
            let known = old.iter().position(|id| self.endpoints[id].settings == wanted);
            match known {
                Some(at) => drop(old.swap_remove(at)),
                None => {
                    let id = EndpointId(self.next_endpoint);
                    self.next_endpoint += 1;
                    self.endpoints.insert(id, Endpoint::new(wanted));
                }
            }
        }
        for removed in old {
            self.remove(now, removed);
        }
        self.configure_measurements();
    }

    fn remove(&mut self, now: Duration, removed: EndpointId) {
        let endpoint = self.endpoints.remove(&removed);
        let its_timers =
            [ClientTimer::Probe, ClientTimer::Watchdog, ClientTimer::Capacity, ClientTimer::Health]
                .map(|timer| timer(removed));
        self.timers.retain(|(_, timer)| !its_timers.contains(timer));
        for token in endpoint.into_iter().flat_map(|endpoint| endpoint.waiting.tokens()) {
            let exchange = self.exchanges.get_mut(&token);
            if let Some(exchange) = exchange.filter(|exchange| exchange.queued_on == Some(removed)) {
                exchange.queued_on = None;
                self.set_exchange_timer(token, now);
            }
        }
        let tokens: Vec<u64> = self.exchanges.keys().copied().collect();
        for token in tokens {
            let Some(exchange) = self.exchanges.get_mut(&token) else {
                continue;
            };
            let is_affected = exchange.active().is_some_and(|attempt| attempt.endpoint == removed);
            exchange.attempts.retain(|attempt| attempt.endpoint != removed);
            if is_affected && exchange.queued_on.is_none() {
                self.set_exchange_timer(token, now);
            }
        }
        self.outputs.push_back(Output::Close(removed));
    }

    /// Submits a request. The result is reported as [`Output::Answered`] or [`Output::Unanswered`].
    pub fn ask(
        &mut self,
        now: Duration,
        random: Random<'_>,
        request: RadiusRequest,
    ) -> Result<(), SubmitError> {
        if let Some(known) = self.exchanges.get_mut(&request.token) {
            if known.request.purpose == request.purpose && known.request.content.is_same(&request.content) {
                known.request.wanted = request.wanted;
                return Ok(());
            }
            self.forget(request.token);
        }
        if self.exchanges.len() >= EXCHANGES_MAX {
            return Err(SubmitError::TooMany);
        }
        let serves = |endpoint: &Endpoint| server_selection::serves(&request, endpoint);
        if !self.endpoints.values().any(serves) {
            return Err(SubmitError::NoServer);
        }
        request.content.fits()?;
        let token = request.token;
        self.exchanges.insert(token, Box::new(PendingRadiusRequest::new(now, request)));
        self.next_attempt(now, random, token, None);
        Ok(())
    }

    /// Cancels a request and frees its identifiers.
    pub fn forget(&mut self, token: u64) {
        self.unqueue(token);
        self.release_window(token);
        let Some(exchange) = self.exchanges.remove(&token) else {
            return;
        };
        self.timers.remove(&(exchange.timer, ClientTimer::Exchange(token)));
        for attempt in exchange.attempts.into_iter().filter(|attempt| !attempt.is_lost) {
            if let Some(endpoint) = self.endpoints.get_mut(&attempt.endpoint) {
                endpoint.release(attempt.slot);
                self.schedule_dequeue(attempt.endpoint, ClientTimer::Capacity);
            }
        }
    }

    /// Handles a packet received on one of a server's sockets.
    pub fn handle_reply(&mut self, now: Duration, id: EndpointId, socket: u16, octets: &[u8]) {
        let Some(endpoint) = self.endpoints.get_mut(&id) else {
            return;
        };
        let (slot, open, packet) = match endpoint.verify(now, socket, octets) {
            Ok(Some(verified)) => verified,
            Ok(None) => return,
            Err(why) => {
                let server = endpoint.settings.address;
                endpoint.discarded = Some(DiscardedReply { server, why });
                let exchange = endpoint.token_of(socket, octets);
                if let Some(exchange) = exchange.and_then(|token| self.exchanges.get_mut(&token)) {
                    exchange.discarded = endpoint.discarded;
                }
                let server = server.to_string();
                return self.outputs.push_back(Output::Dropped { server, why });
            }
        };
        let (group, server) = (endpoint.settings.group.clone(), endpoint.name.clone());
        match open.by {
            OutstandingPacketKind::StatusCheck | OutstandingPacketKind::LoginCheck => {
                endpoint.release(slot);
                endpoint.checks.retain(|check| *check != slot);
                return self.on_check_reply(now, id, open.by);
            }
            OutstandingPacketKind::TestLogin => {
                endpoint.release(slot);
                // A server that accepts its test account all along may still drop other logins.
                if !endpoint.tests.as_ref().is_some_and(test_logins::TestSeries::has_just_recovered) {
                    return;
                }
                (endpoint.last_reply, endpoint.timeouts) = (Some(now), 0);
            }
            OutstandingPacketKind::Probe => {
                endpoint.release(slot);
                endpoint.probe.take_if(|probe| *probe == slot);
                endpoint.ping.take_if(|ping| *ping == slot);
            }
            OutstandingPacketKind::Exchange(token) => {
                let secret = endpoint.settings.secret.expose();
                let reply = authenticator::reveal_salted(&packet, secret, &open.authenticator);
                if let Some(exchange) = self.exchanges.get(&token)
                    && let Some(attempt) =
                        exchange.attempts.iter().rfind(|it| (it.endpoint, it.slot) == (id, slot))
                {
                    endpoint.on_answered(now, attempt.number, attempt.departure);
                    if let Some(tests) = &mut endpoint.tests {
                        tests
                            .hung
                            .on_answered(exchange.ticket.realm, now.saturating_sub(attempt.departure.at));
                    }
                }
                self.forget(token);
                if let Some(measurement) = self.measurement(id) {
                    measurement.on_reply(now);
                }
                self.outputs.push_back(Output::Answered { token, group, server, reply });
            }
        }
        self.update_health(now, id, Event::Answered);
    }

    /// Handles a TLS connection that broke or could not be established. Its pending requests fail over.
    pub fn handle_disconnected(&mut self, now: Duration, id: EndpointId, socket: u16) {
        let Some(endpoint) = self.endpoints.get(&id) else {
            return;
        };
        let lost: Vec<u64> = endpoint
            .open
            .iter()
            .filter_map(|(slot, open)| match open.by {
                OutstandingPacketKind::Exchange(token) if slot.socket == socket => Some(token),
                _ => None,
            })
            .collect();
        self.stop_watchdog(id);
        for token in lost {
            self.mark_attempts_lost(now, token, id, socket);
        }
    }

    /// Marks a request's attempts on this connection as lost, and frees their identifiers.
    fn mark_attempts_lost(&mut self, now: Duration, token: u64, id: EndpointId, socket: u16) {
        let (Some(exchange), Some(endpoint)) = (self.exchanges.get_mut(&token), self.endpoints.get_mut(&id))
        else {
            return;
        };
        let lost = |attempt: &&mut retransmission::ServerAttempt| {
            attempt.endpoint == id && attempt.slot.socket == socket
        };
        for attempt in exchange.attempts.iter_mut().filter(lost).filter(|attempt| !attempt.is_lost) {
            attempt.is_lost = true;
            endpoint.release(attempt.slot);
        }
        let active_is_lost = exchange.active().is_some_and(|attempt| attempt.is_lost);
        if active_is_lost && exchange.queued_on.is_none() {
            self.set_exchange_timer(token, now);
        }
    }

    /// Runs all timers that have expired by `now`.
    pub fn handle_timeout(&mut self, now: Duration, random: Random<'_>) {
        while let Some((at, timer)) = self.timers.first().copied().filter(|(at, _)| *at <= now) {
            self.timers.remove(&(at, timer));
            match timer {
                ClientTimer::Capacity(endpoint) => self.dequeue_requests(now, random, endpoint),
                ClientTimer::Health(endpoint) => self.redistribute(now, random, endpoint),
                ClientTimer::Exchange(token) => self.on_exchange_timer(now, random, token),
                ClientTimer::Probe(endpoint) => self.on_probe_timer(now, random, endpoint),
                ClientTimer::Watchdog(endpoint) => self.on_watchdog_timer(now, random, endpoint),
            }
        }
    }

    /// Returns when [`Self::handle_timeout`] must be called next.
    pub fn poll_timeout(&self) -> Option<Duration> {
        self.timers.first().map(|(at, _)| *at)
    }

    /// Returns the next action or event for the caller.
    pub fn poll_output(&mut self) -> Option<Output> {
        self.outputs.pop_front()
    }

    /// Returns why the last reply to a pending request, or to those ahead of it, failed verification.
    pub fn discarded(&self, token: u64) -> Option<DiscardedReply> {
        let exchange = self.exchanges.get(&token)?;
        exchange.discarded.or_else(|| {
            self.endpoints.get(&exchange.queued_on?).filter(|it| it.health != Health::Alive)?.discarded
        })
    }

    /// Returns the number of pending requests.
    pub fn under_way(&self) -> usize {
        self.exchanges.len()
    }

    /// Returns the settings of an endpoint, or `None` if it has been removed.
    pub fn endpoint(&self, id: EndpointId) -> Option<&EndpointSettings> {
        self.endpoints.get(&id).map(|endpoint| &endpoint.settings)
    }

    /// Returns the status of all servers.
    pub fn servers(&self) -> Vec<ServerState> {
        let state = |endpoint: &Endpoint| ServerState {
            group: endpoint.settings.group.clone(),
            address: endpoint.name.clone(),
            purpose: endpoint.settings.purpose,
            health: endpoint.health,
            is_untested: endpoint.health == Health::Alive && endpoint.last_reply.is_none(),
            outstanding: endpoint.open.len(),
            counts: endpoint.counts,
        };
        self.endpoints.values().map(state).collect()
    }

    fn update_health(&mut self, now: Duration, id: EndpointId, event: Event) {
        let Some(endpoint) = self.endpoints.get_mut(&id) else {
            return;
        };
        let Some(from) = endpoint.update_health(event, now) else {
            return;
        };
        self.outputs.push_back(Output::Changed {
            group: endpoint.settings.group.clone(),
            server: endpoint.name.clone(),
            purpose: endpoint.settings.purpose,
            from,
            to: endpoint.health,
            discarded: endpoint.discarded,
        });
        self.schedule_probe(now, id);
        self.schedule_dequeue(id, ClientTimer::Health);
    }
}

#[cfg(test)]
mod tests;
