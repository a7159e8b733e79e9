//! One RADIUS request, with its retransmissions and its failover from server to server.

use std::sync::Arc;
use std::time::Duration;

use holdfast_config::Transport;

use super::congestion_window::Departure;
use super::dead_server_detection::{Event, Health};
use super::endpoint::{EndpointId, OutstandingPacket, OutstandingPacketKind};
use super::fair_queue::Ticket;
use super::identifiers::SocketAndIdentifier;
use super::reachability_checks::REPLY_TIMEOUT;
use super::server_selection::{ServerSortKey, rank, serves};
use super::{Client, ClientTimer, DiscardedReply, Output, RadiusRequest, Random};

/// Delay before reconnecting after a refused connection, once all servers have been tried. The server may be
/// starting up.
const REFUSED_PAUSE: Duration = Duration::from_secs(1);

/// How often a login that all servers hold back asks again.
const HELD_BACK_PAUSE: Duration = Duration::from_secs(1);

/// Maximum retransmission timeout (MRT in RFC 5080 §2.2.1).
const MAX_RETRANSMIT_TIMEOUT: Duration = Duration::from_secs(16);

/// The transmissions of a request to one server.
#[derive(Debug)]
pub(super) struct ServerAttempt {
    pub(super) endpoint: EndpointId,
    pub(super) slot: SocketAndIdentifier,
    bytes: Arc<[u8]>,
    pub(super) departure: Departure,
    /// Counts the attempts at this server, from 1.
    pub(super) number: u64,
    /// How many requests the server had accepted before.
    accepted_before: u64,
    wait: Duration,
    tries_left: u32,
    /// Whether the attempt's TLS connection has closed.
    pub(super) is_lost: bool,
    /// Whether the attempt counts against the server's limit of requests in flight (its congestion window).
    pub(super) in_window: bool,
}

/// A pending request with all its attempts.
#[derive(Debug)]
pub(super) struct PendingRadiusRequest {
    pub(super) request: RadiusRequest,
    pub(super) ticket: Ticket,
    pub(super) deadline: Duration,
    /// The server in whose queue the request is waiting.
    pub(super) queued_on: Option<EndpointId>,
    /// The request is in no queue, and waits because of [`super::hung_logins`].
    is_held_back: bool,
    /// The last attempt is the active one, but replies to earlier attempts are accepted too.
    pub(super) attempts: Vec<ServerAttempt>,
    /// The servers already tried in the current round.
    pub(super) tried: Vec<EndpointId>,
    pub(super) timer: Duration,
    /// When the active attempt times out. `timer` is earlier if the overall deadline comes first.
    wait_ends: Duration,
    /// The last reply that failed verification.
    pub(super) discarded: Option<DiscardedReply>,
}

impl PendingRadiusRequest {
    pub(super) fn new(now: Duration, request: RadiusRequest) -> Self {
        Self {
            ticket: Ticket {
                lac: request.lac,
                realm: request.content.realm,
                since: now,
                token: request.token,
            },
            deadline: now + request.timeout,
            request,
            queued_on: None,
            is_held_back: false,
            attempts: Vec::new(),
            tried: Vec::new(),
            timer: now,
            wait_ends: now,
            discarded: None,
        }
    }

    pub(super) fn active(&self) -> Option<&ServerAttempt> {
        self.attempts.last()
    }

    fn is_ignored(&self) -> bool {
        self.request.content.log.as_ref().is_some_and(|log| log.is_ignored())
    }
}

impl Client {
    pub(super) fn set_exchange_timer(&mut self, token: u64, at: Duration) {
        if let Some(exchange) = self.exchanges.get_mut(&token) {
            self.timers.remove(&(exchange.timer, ClientTimer::Exchange(token)));
            exchange.wait_ends = at;
            exchange.timer = at.min(exchange.deadline);
            self.timers.insert((exchange.timer, ClientTimer::Exchange(token)));
        }
    }

    pub(super) fn on_exchange_timer(&mut self, now: Duration, random: Random<'_>, token: u64) {
        let Some(exchange) = self.exchanges.get_mut(&token) else {
            return;
        };
        let deadline = exchange.deadline;
        if std::mem::take(&mut exchange.is_held_back) {
            return match () {
                // A trial that cannot wait for its reply would leave a healthy realm hung.
                () if now + REPLY_TIMEOUT >= deadline => self.give_up(token),
                () if exchange.request.is_wanted() => self.next_attempt(now, random, token, None),
                () => self.drop_cancelled(token),
            };
        }
        let queue = exchange.queued_on.and_then(|id| self.endpoints.get(&id));
        if now < deadline && queue.is_some_and(|endpoint| !endpoint.has_replied_since(exchange.ticket.since))
        {
            // The server is not busy but silent, so it may return, or another may take the request.
            return self.set_exchange_timer(token, deadline);
        }
        if exchange.queued_on.is_some() || (now >= deadline && now < exchange.wait_ends) {
            return self.give_up(token);
        }
        if let Some(attempt) = exchange.active().filter(|attempt| !attempt.is_lost)
            && let Some(until) = self
                .endpoints
                .get(&attempt.endpoint)
                .and_then(|it| it.queued_until(attempt.number).max(it.busy_until(now, attempt.slot)))
            && now < until
        {
            return self.set_exchange_timer(token, until);
        }
        if !exchange.request.is_wanted() {
            return self.drop_cancelled(token);
        }
        let Some(attempt) = exchange.attempts.last() else {
            return match now >= deadline {
                true => self.give_up(token),
                false => self.next_attempt(now, random, token, None),
            };
        };
        let more = attempt.tries_left > 0 && !attempt.is_lost;
        self.on_attempt_timeout(now, token, !more);
        if now >= deadline {
            self.give_up(token);
        } else if more {
            self.retransmit(now, random, token);
        } else {
            self.next_attempt(now, random, token, None);
        }
    }

    /// Decides whether the timeout of a request's active attempt counts against the server.
    fn on_attempt_timeout(&mut self, now: Duration, token: u64, is_last: bool) {
        let exchange = &self.exchanges[&token];
        let attempt = exchange.active().expect("an attempt has timed out");
        let (id, slot, is_lost) = (attempt.endpoint, attempt.slot, attempt.is_lost);
        let Some(endpoint) = self.endpoints.get_mut(&id) else {
            return;
        };
        if endpoint.counts.accepted > attempt.accepted_before {
            exchange.request.content.log.iter().for_each(|log| log.set_ignored());
        }
        if exchange.is_ignored() && !is_lost {
            endpoint.counts.timeouts += 1;
            return self.release_window(token);
        }
        if endpoint.is_overtaken(attempt.number) {
            endpoint.window.on_loss(now, attempt.departure);
        }
        let (event, replied) = (endpoint.on_timeout(slot), endpoint.has_replied_since(attempt.departure.at));
        self.update_health(now, id, event);
        if is_last && !replied {
            self.update_health(now, id, Event::Exhausted);
            if !is_lost && self.is_tls(id) {
                self.reset_connection(now, id, slot.socket);
            }
        }
    }

    fn give_up(&mut self, token: u64) {
        let discarded = self.discarded(token);
        let is_shed = self.is_queued(token) || (discarded.is_none() && self.was_sent_late(token));
        self.outputs.push_back(match is_shed {
            true => Output::Shed { token },
            false => Output::Unanswered { token, discarded },
        });
        self.forget(token);
    }

    /// Drops a request whose caller no longer waits for the reply.
    pub(super) fn drop_cancelled(&mut self, token: u64) {
        self.forget(token);
        self.outputs.push_back(Output::Unwanted { token });
    }

    fn retransmit(&mut self, now: Duration, random: Random<'_>, token: u64) {
        let Some(attempt) = self.exchanges.get_mut(&token).and_then(|exchange| exchange.attempts.last_mut())
        else {
            return;
        };
        attempt.tries_left -= 1;
        attempt.wait = (attempt.wait * 2).min(MAX_RETRANSMIT_TIMEOUT);
        let (id, slot, octets, wait) = (attempt.endpoint, attempt.slot, attempt.bytes.clone(), attempt.wait);
        if let Some(endpoint) = self.endpoints.get_mut(&id) {
            endpoint.counts.retransmitted += 1;
            if let Some(open) = endpoint.open.get_mut(&slot) {
                open.sent_at = now;
            }
        }
        self.outputs.push_back(Output::Send { endpoint: id, socket: slot.socket, octets });
        self.set_exchange_timer(token, now + jittered(wait, random));
    }

    /// Sends a request to the best server not yet tried in this round, and starts a new round after the last
    /// server. If the best servers are busy, the request is queued, because servers of lower priority are
    /// only for failover. `turn_at` is the server in whose queue the request has reached the front.
    pub(super) fn next_attempt(
        &mut self,
        now: Duration,
        random: Random<'_>,
        token: u64,
        turn_at: Option<EndpointId>,
    ) {
        self.release_window(token);
        let Some(exchange) = self.exchanges.get_mut(&token) else {
            return;
        };
        let mut candidates: Vec<(ServerSortKey, EndpointId)> = self
            .endpoints
            .iter()
            .filter(|(_, endpoint)| serves(&exchange.request, endpoint))
            .map(|(id, endpoint)| (rank(now, &exchange.request, endpoint), *id))
            .collect();
        candidates.sort_unstable();
        if candidates.is_empty() {
            // A reload has removed the request's last server.
            return self.give_up(token);
        }
        candidates.retain(|(_, id)| !self.endpoints[id].holds_back(now, exchange.ticket.realm));
        if candidates.is_empty() {
            exchange.is_held_back = true;
            return self.set_exchange_timer(token, now + jittered(HELD_BACK_PAUSE, random));
        }
        let is_alive = |id: &EndpointId| self.endpoints[id].health == Health::Alive;
        let has_capacity =
            |id: &EndpointId| self.endpoints[id].has_capacity(now, exchange.ticket, turn_at == Some(*id));
        // No request waits for a silent server while another one answers.
        let is_any_alive = candidates.iter().any(|(_, id)| is_alive(id));
        let is_skipped = |id: &EndpointId| is_any_alive && !is_alive(id) && !has_capacity(id);
        candidates.retain(|(_, id)| !is_skipped(id));
        if candidates.iter().all(|(_, id)| exchange.tried.contains(id)) {
            exchange.tried.clear();
            let lost = exchange.active().filter(|attempt| attempt.is_lost);
            let again_at = lost.map(|attempt| attempt.departure.at + REFUSED_PAUSE);
            if let Some(at) = again_at.filter(|at| now < *at) {
                return self.set_exchange_timer(token, at);
            }
        }
        candidates.retain(|(_, id)| !exchange.tried.contains(id));
        let (best, _) = *candidates.first().expect("not all were tried");
        let alike =
            candidates.iter().take_while(|(rank, _)| (rank.0, rank.1, rank.2) == (best.0, best.1, best.2));
        let alike = alike.map(|(_, id)| *id);
        let passed_over = Vec::from_iter(candidates.iter().map(|(_, id)| *id).skip(alike.clone().count()));
        match alike.clone().find(has_capacity) {
            Some(id) => self.start_attempt(now, random, token, id),
            None => {
                let shortest = alike
                    .min_by_key(|id| self.endpoints[id].waiting.len())
                    .expect("the best server is one of them");
                self.outputs.push_back(Output::NoRoom);
                self.enqueue(now, random, token, shortest);
            }
        }
        passed_over.into_iter().for_each(|id| self.probe_unused(now, random, id));
    }

    fn is_tls(&self, id: EndpointId) -> bool {
        let endpoint = self.endpoints.get(&id);
        endpoint.is_some_and(|endpoint| matches!(endpoint.settings.transport, Transport::Tls(_)))
    }

    pub(super) fn start_attempt(&mut self, now: Duration, random: Random<'_>, token: u64, id: EndpointId) {
        let (Some(exchange), Some(endpoint)) = (self.exchanges.get_mut(&token), self.endpoints.get_mut(&id))
        else {
            return;
        };
        let slot = endpoint.take_slot().expect("a server with capacity has a free identifier");
        let content = &exchange.request.content;
        let (octets, authenticator) = content
            .encode(slot.id, endpoint.settings.secret.expose(), random())
            .expect("the request was encoded on submission, and its length is the same for every server");
        let by = OutstandingPacketKind::Exchange(token);
        let open = OutstandingPacket { by, authenticator, sent_at: now };
        endpoint.open.insert(slot, open);
        endpoint.counts.sent += 1;
        endpoint.sent += 1;
        endpoint.last_request = now;
        endpoint.tests.iter_mut().for_each(|tests| tests.hung.on_sent(now, exchange.ticket.realm));
        let octets: Arc<[u8]> = octets.into();
        let is_alive = matches!(endpoint.health, Health::Alive | Health::Suspect);
        // A request is never retransmitted on a TLS connection (RFC 6613 §2.6.1), so its timeouts are
        // combined into one. A dead server gets a single transmission.
        let (tries, wait) = match (&endpoint.settings.transport, is_alive) {
            (Transport::Udp, true) => (endpoint.settings.tries, endpoint.settings.timeout),
            (Transport::Udp | Transport::Tls(_), false) => (1, endpoint.settings.timeout),
            (Transport::Tls(_), true) => (1, endpoint.settings.timeout * endpoint.settings.tries),
        };
        exchange.tried.push(id);
        exchange.attempts.push(ServerAttempt {
            endpoint: id,
            slot,
            bytes: octets.clone(),
            departure: endpoint.window.on_sent(now, endpoint.waiting.in_flight() + 1),
            number: endpoint.sent,
            accepted_before: endpoint.counts.accepted,
            wait,
            tries_left: tries - 1,
            is_lost: false,
            in_window: true,
        });
        endpoint.waiting.acquire(exchange.ticket);
        self.outputs.push_back(Output::Send { endpoint: id, socket: slot.socket, octets });
        exchange.request.content.log.iter().for_each(|log| log.add_attempt());
        if exchange.is_ignored() {
            self.release_window(token);
        } else {
            if let Some(measurement) = self.measurement(id) {
                measurement.on_request(now);
            }
            self.update_health(now, id, Event::Asked);
        }
        self.start_watchdog(now, id);
        self.set_exchange_timer(token, now + jittered(wait, random));
    }
}

/// Adds up to 10 % of jitter in either direction (RFC 5080 §2.2.1), so that retransmissions do not
/// synchronize.
fn jittered(wait: Duration, random: Random<'_>) -> Duration {
    let [octet, ..] = random();
    wait.mul_f64(0.9 + 0.2 * f64::from(octet) / 255.0)
}
