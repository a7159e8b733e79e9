//! Queues requests while their server's window is full ([`super::congestion_window`]). Queued requests are sent in fair
//! order ([`super::fair_queue`]), unless the caller no longer needs the reply.

use std::time::Duration;

use super::congestion_window::{LOSSY_WINDOW, MIN_WINDOW};
use super::endpoint::{Endpoint, EndpointId};
use super::fair_queue::Ticket;
use super::{AuthOrAccounting, Client, ClientTimer, Health, Random};

/// While a server is silent, another login tests it this often. The server may ignore only those in flight.
const SILENT_SERVER_INTERVAL: Duration = Duration::from_secs(1);
/// The time that a request needs after its wait. A busy server takes over a second, and more when it slows down.
const REPLY_MARGIN: Duration = Duration::from_secs(4);
/// Quiet LACs may exceed the window by this fraction of it. A slow server frees its places in bursts, seconds apart.
const RESERVE_DIVISOR: usize = 32;

impl Endpoint {
    /// Returns whether this request may be sent to the server. `is_next` means that it leads the queue.
    pub(super) fn has_capacity(&self, now: Duration, ticket: Ticket, is_next: bool) -> bool {
        let (used, size) = (self.waiting.in_flight(), self.window.size());
        let reserve = size / RESERVE_DIVISOR;
        let has_place = match self.settings.purpose {
            // The sender has its own window, and must get past the records that the server ignores.
            AuthOrAccounting::Accounting => used < size.max(LOSSY_WINDOW),
            AuthOrAccounting::Access if now >= self.next_test_at() => true,
            // A stalled server works through all requests when it returns, also those that have expired.
            AuthOrAccounting::Access if self.health != Health::Alive => used < MIN_WINDOW,
            AuthOrAccounting::Access => {
                used < size || (used < size + reserve && self.waiting.requests_of(ticket.lac) <= reserve)
            }
        };
        (has_place && (is_next || self.waiting.len() == 0) || self.waiting.is_shut_out(ticket.realm))
            && self.has_free_slot()
    }

    /// When a login may pass a full window. A server that counts as alive first gets the time to become suspect.
    fn next_test_at(&self) -> Duration {
        let grace = if self.health == Health::Alive { self.settings.timeout } else { Duration::ZERO };
        self.last_request + grace + SILENT_SERVER_INTERVAL
    }

    /// Whether two servers share their load.
    fn is_peer_of(&self, other: &Self) -> bool {
        let [one, other] =
            [self, other].map(|it| (it.settings.purpose, it.settings.priority, &it.settings.group));
        one == other
    }
}

impl Client {
    /// Queues a request at a busy server, for as long as a reply could still arrive in time. The wait is
    /// randomized between 75 and 100 % of that time, so that subscribers who time out do not all reconnect at
    /// once.
    pub(super) fn enqueue(&mut self, now: Duration, random: Random<'_>, token: u64, id: EndpointId) {
        let (Some(exchange), Some(endpoint)) = (self.exchanges.get_mut(&token), self.endpoints.get_mut(&id))
        else {
            return;
        };
        if endpoint.health == Health::Alive {
            // A request that has failed over must not count as one that this server has kept waiting.
            exchange.ticket.since = now;
        }
        endpoint.waiting.push(exchange.ticket);
        exchange.queued_on = Some(id);
        let ([octet, ..], left) = (random(), exchange.deadline.saturating_sub(now));
        let longest = left - endpoint.settings.timeout.max(REPLY_MARGIN).min(left / 2);
        self.set_exchange_timer(token, now + longest.mul_f64(0.75 + 0.25 * f64::from(octet) / 255.0));
        self.schedule_dequeue(id, ClientTimer::Capacity);
    }

    /// Whether a login waits for a server that is answering others.
    pub fn is_queued(&self, token: u64) -> bool {
        self.exchanges.get(&token).is_some_and(|exchange| {
            exchange.queued_on.is_some_and(|id| self.is_answering(id, exchange.ticket.since))
        })
    }

    /// Whether a login has spent most of its time in the queue, and its server is still answering others. One lost
    /// packet is then enough to let it expire.
    pub(super) fn was_sent_late(&self, token: u64) -> bool {
        let exchange = &self.exchanges[&token];
        let [attempt] = &exchange.attempts[..] else { return false };
        attempt.departure.at + exchange.request.timeout / 2 > exchange.deadline
            && self.is_answering(attempt.endpoint, attempt.departure.at)
    }

    fn is_answering(&self, id: EndpointId, since: Duration) -> bool {
        self.endpoints.get(&id).is_some_and(|server| {
            server.settings.purpose == AuthOrAccounting::Access
                && server.health == Health::Alive
                && server.has_replied_since(since)
        })
    }

    /// Takes a request out of the queue in which it waits, if any.
    pub(super) fn unqueue(&mut self, token: u64) {
        if let Some(exchange) = self.exchanges.get_mut(&token)
            && let Some(endpoint) = exchange.queued_on.take().and_then(|id| self.endpoints.get_mut(&id))
        {
            endpoint.waiting.remove(exchange.ticket);
        }
    }

    /// Frees a request's place in the window of its current server. Queued requests are sent when the timers
    /// next run.
    pub(super) fn release_window(&mut self, token: u64) {
        if let Some(exchange) = self.exchanges.get_mut(&token)
            && let Some(attempt) = exchange.attempts.last_mut().filter(|attempt| attempt.in_window)
        {
            attempt.in_window = false;
            let id = attempt.endpoint;
            if let Some(endpoint) = self.endpoints.get_mut(&id) {
                endpoint.waiting.release(exchange.ticket);
            }
            self.schedule_dequeue(id, ClientTimer::Capacity);
        }
    }

    /// Schedules an immediate [`ClientTimer::Capacity`] or [`ClientTimer::Health`] if any request is queued.
    pub(super) fn schedule_dequeue(&mut self, id: EndpointId, timer: fn(EndpointId) -> ClientTimer) {
        if self.endpoints.values().any(|endpoint| endpoint.waiting.len() > 0) {
            self.timers.insert((Duration::ZERO, timer(id)));
        }
    }

    /// Lets the queued requests of all silent servers select a server again, because the health of `id` has changed.
    pub(super) fn redistribute(&mut self, now: Duration, random: Random<'_>, id: EndpointId) {
        let silent = self.endpoints.values().filter(|endpoint| endpoint.health != Health::Alive);
        for token in Vec::from_iter(silent.flat_map(|endpoint| endpoint.waiting.tokens())) {
            if self.take_wanted(token) {
                self.next_attempt(now, random, token, None);
            }
        }
        self.dequeue_requests(now, random, id);
    }

    /// Sends as many queued requests as the server's window allows.
    pub(super) fn dequeue_requests(&mut self, now: Duration, random: Random<'_>, id: EndpointId) {
        while let Some(endpoint) = self.endpoints.get(&id)
            && let Some(ticket) = endpoint.waiting.next(now).or_else(|| self.next_of_peers(now, id))
        {
            if !endpoint.has_capacity(now, ticket, true) {
                let again_at = endpoint.next_test_at();
                if now < again_at {
                    self.timers.insert((again_at, ClientTimer::Capacity(id)));
                }
                return;
            }
            let is_own = endpoint.waiting.len() > 0;
            match self.take_wanted(ticket.token) {
                true if is_own => self.next_attempt(now, random, ticket.token, Some(id)),
                true => self.start_attempt(now, random, ticket.token, id),
                false => {}
            }
        }
    }

    /// A request that an idle server can take from a slower one of the same priority.
    fn next_of_peers(&self, now: Duration, id: EndpointId) -> Option<Ticket> {
        let idle = self.endpoints.get(&id).filter(|endpoint| endpoint.health == Health::Alive)?;
        let peers = self.endpoints.values().filter(|other| idle.is_peer_of(other));
        let mut tickets = peers.filter_map(|peer| peer.waiting.next(now));
        tickets.find(|ticket| {
            !self.exchanges[&ticket.token].tried.contains(&id) && !idle.holds_back(now, ticket.realm)
        })
    }

    /// Takes a request out of its queue. Drops it and returns `false` if its caller no longer waits.
    fn take_wanted(&mut self, token: u64) -> bool {
        self.unqueue(token);
        let is_wanted = self.exchanges[&token].request.is_wanted();
        if !is_wanted {
            self.drop_cancelled(token);
        }
        is_wanted
    }
}
