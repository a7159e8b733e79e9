//! Queues requests while their server's window is full ([`super::congestion_window`]). Queued requests are sent in fair
//! order ([`super::fair_queue`]), unless the caller no longer needs the reply.

use std::time::Duration;

use super::endpoint::EndpointId;
use super::fair_queue::FairQueue;
use super::{Client, ClientTimer, Random};

impl Client {
    /// Queues a request at a busy server, for as long as a reply could still arrive in time. The wait is
    /// randomized between 50 and 100 % of that time, so that subscribers who time out do not all reconnect at
    /// once.
    pub(super) fn enqueue(&mut self, now: Duration, random: Random<'_>, token: u64, id: EndpointId) {
        let (Some(exchange), Some(endpoint)) = (self.exchanges.get_mut(&token), self.endpoints.get_mut(&id))
        else {
            return;
        };
        endpoint.waiting.push(exchange.request.lac, token);
        exchange.queued_on = Some(id);
        let waits_until = *exchange.waits_until.get_or_insert_with(|| {
            let [octet, ..] = random();
            let to_be_answered = exchange.deadline.saturating_sub(endpoint.settings.timeout);
            let longest = to_be_answered.saturating_sub(now);
            now + longest.mul_f64(0.5 + 0.5 * f64::from(octet) / 255.0)
        });
        self.set_exchange_timer(token, waits_until);
    }

    /// Frees a request's place in the window of its current server. Queued requests are sent when the timers
    /// next run.
    pub(super) fn release_window(&mut self, token: u64) {
        let exchange = self.exchanges.get_mut(&token);
        let attempt = exchange.and_then(|exchange| exchange.attempts.last_mut());
        if let Some(attempt) = attempt.filter(|attempt| attempt.in_window) {
            attempt.in_window = false;
            let id = attempt.endpoint;
            if let Some(endpoint) = self.endpoints.get_mut(&id) {
                endpoint.window.release();
            }
            self.schedule_dequeue(id, ClientTimer::Capacity);
        }
    }

    /// Schedules an immediate [`ClientTimer::Room`] or [`ClientTimer::Health`] if requests are queued at the
    /// server.
    pub(super) fn schedule_dequeue(&mut self, id: EndpointId, timer: fn(EndpointId) -> ClientTimer) {
        if self.endpoints.get(&id).is_some_and(|endpoint| endpoint.waiting.len() > 0) {
            self.timers.insert((Duration::ZERO, timer(id)));
        }
    }

    /// Sends as many queued requests as the server's window allows. With `all`, the server's health has
    /// changed, so every queued request selects its server again.
    pub(super) fn dequeue_requests(&mut self, now: Duration, random: Random<'_>, id: EndpointId, all: bool) {
        if all {
            let endpoint = self.endpoints.get_mut(&id);
            let waiting = endpoint.map(|endpoint| std::mem::take(&mut endpoint.waiting));
            for token in waiting.into_iter().flat_map(FairQueue::into_tokens) {
                self.send_dequeued(now, random, id, token);
            }
            return;
        }
        while let Some(endpoint) = self.endpoints.get_mut(&id).filter(|endpoint| endpoint.has_capacity())
            && let Some(token) = endpoint.waiting.pop()
        {
            self.send_dequeued(now, random, id, token);
        }
    }

    /// Sends a dequeued request, unless it has ended or been replaced since it was queued.
    fn send_dequeued(&mut self, now: Duration, random: Random<'_>, id: EndpointId, token: u64) {
        let exchange = self.exchanges.get_mut(&token);
        let Some(exchange) = exchange.filter(|exchange| exchange.queued_on == Some(id)) else {
            return;
        };
        exchange.queued_on = None;
        if exchange.request.is_wanted() {
            self.next_attempt(now, random, token);
        } else {
            self.drop_cancelled(token);
        }
    }
}
