//! Queues requests while their server's window is full ([`super::window`]). A queued request is sent in its turn
//! ([`super::turns`]), unless its caller no longer needs the reply.

use std::time::Duration;

use super::endpoint::EndpointId;
use super::turns::Turns;
use super::{Client, Random, Timer};

impl Client {
    /// Has a question wait for room at a server, as long as there is time for an answer. Those that wait in vain end at different times, the
    /// first after half of their patience: their subscribers dial again, and would else come all at once.
    pub(super) fn wait_at(&mut self, now: Duration, random: Random<'_>, token: u64, id: EndpointId) {
        let (Some(exchange), Some(endpoint)) = (self.exchanges.get_mut(&token), self.endpoints.get_mut(&id))
        else {
            return;
        };
        endpoint.waiting.push(exchange.ask.lac, token);
        exchange.waits_at = Some(id);
        let waits_until = *exchange.waits_until.get_or_insert_with(|| {
            let [octet, ..] = random();
            let to_be_answered = exchange.deadline.saturating_sub(endpoint.settings.timeout);
            let longest = to_be_answered.saturating_sub(now);
            now + longest.mul_f64(0.5 + 0.5 * f64::from(octet) / 255.0)
        });
        self.set_exchange_timer(token, waits_until);
    }

    /// A question no longer takes room at the server that was asked last. Who waits for it is asked at the next turn of the clock.
    pub(super) fn make_room(&mut self, token: u64) {
        let exchange = self.exchanges.get_mut(&token);
        let attempt = exchange.and_then(|exchange| exchange.attempts.last_mut());
        if let Some(attempt) = attempt.filter(|attempt| attempt.takes_room) {
            attempt.takes_room = false;
            let id = attempt.endpoint;
            if let Some(endpoint) = self.endpoints.get_mut(&id) {
                endpoint.window.give_back();
            }
            self.plan_waiting(id, Timer::Room);
        }
    }

    /// Somebody may have waited for what has just changed about a server: [`Timer::Room`] or [`Timer::Health`].
    pub(super) fn plan_waiting(&mut self, id: EndpointId, timer: fn(EndpointId) -> Timer) {
        if self
            .endpoints
            .get(&id)
            .is_some_and(|endpoint| endpoint.waiting.len() > 0)
        {
            self.timers.insert((Duration::ZERO, timer(id)));
        }
    }

    /// Asks those who wait for a server, as many as it has room for. `all`: it is no longer what it was, so another may be better for them.
    pub(super) fn on_room(&mut self, now: Duration, random: Random<'_>, id: EndpointId, all: bool) {
        if all {
            let endpoint = self.endpoints.get_mut(&id);
            let waiting = endpoint.map(|endpoint| std::mem::take(&mut endpoint.waiting));
            for token in waiting.into_iter().flat_map(Turns::into_tokens) {
                self.on_turn(now, random, id, token);
            }
            return;
        }
        while let Some(endpoint) = self.endpoints.get_mut(&id).filter(|endpoint| endpoint.has_room())
            && let Some(token) = endpoint.waiting.pop()
        {
            self.on_turn(now, random, id, token);
        }
    }

    /// It may have ended, or have begun anew, since it was put there.
    fn on_turn(&mut self, now: Duration, random: Random<'_>, id: EndpointId, token: u64) {
        let exchange = self.exchanges.get_mut(&token);
        let Some(exchange) = exchange.filter(|exchange| exchange.waits_at == Some(id)) else {
            return;
        };
        exchange.waits_at = None;
        if exchange.ask.is_wanted() {
            self.next_attempt(now, random, token);
        } else {
            self.drop_unwanted(token);
        }
    }
}
