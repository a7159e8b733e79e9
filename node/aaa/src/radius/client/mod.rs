//! The RADIUS client, without I/O: identifiers, retransmission, server failover and dead server detection
//! (RFC 2865 §2.5, RFC 5080 §2.2, RFC 5997).
//!
//! A request goes to the best server of its server groups, is retransmitted unchanged at growing intervals, and then
//! goes to the next server. All identifiers that it has used stay reserved until the first valid reply decides it
//! (S-152). After the last server, the request starts another round, until its overall timeout expires. The client
//! prefers alive servers, by group and priority and then round-robin; next suspect servers; and last the server that
//! has been dead longest.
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

use super::request::{Content, NasIdentity};
use super::{TooLong, Unverified, authenticator};

mod discarded;
mod endpoint;
mod exchange;
mod health;
mod probes;
pub mod reach;
mod settings;
mod slots;
mod turns;
mod waiting;
mod watchdog;
mod window;

pub use discarded::Discarded;
pub use endpoint::{Counts, EndpointId};
pub use health::Health;
pub use settings::{EndpointSettings, Purpose, Settings};
pub use slots::SOCKETS_MAX;

use endpoint::{Endpoint, Use};
use exchange::Exchange;
use health::Event;

/// Requests under way; more are refused at once.
pub const EXCHANGES_MAX: usize = 65_536;
/// The longest wait for a reply before it is sent again (MRT of RFC 5080 §2.2.1).
const LONGEST_WAIT: Duration = Duration::from_secs(16);

/// Sixteen octets that nobody can foresee.
pub type Random<'a> = &'a mut dyn FnMut() -> [u8; 16];

/// A question.
#[derive(Clone, Debug)]
pub struct Ask {
    /// Names it in the answer. Asking the same again under the same token joins what is under way; asking something else takes its place.
    pub token: u64,
    /// Groups of servers, the first one first.
    pub groups: Vec<Arc<str>>,
    /// What is asked for.
    pub purpose: Purpose,
    /// What is asked.
    pub content: Content,
    /// How long an answer is of use.
    pub patience: Duration,
    /// Gone once nobody waits for the answer any more; `None`: somebody does.
    pub wanted: Option<Weak<()>>,
    /// Where the call comes from: where a server has no room, LACs take turns.
    pub lac: Option<IpAddr>,
}

impl Ask {
    pub(super) fn is_wanted(&self) -> bool {
        let wanted = self.wanted.as_ref();
        wanted.is_none_or(|wanted| wanted.strong_count() > 0)
    }
}

/// Why a question was not taken.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum AskError {
    /// [`EXCHANGES_MAX`] are under way.
    #[error("{EXCHANGES_MAX} RADIUS requests are already in progress")]
    TooMany,
    /// No server of these groups is asked for this.
    #[error("no RADIUS server is configured for this request")]
    NoServer,
    /// It does not fit into a packet.
    #[error(transparent)]
    TooLong(#[from] TooLong),
}

/// What is to be done, in order.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Output {
    /// Send this to the server from this one of its sockets.
    Send {
        /// To whom.
        endpoint: EndpointId,
        /// From which of its sockets, 0 and up; it is opened for the first packet.
        socket: u16,
        /// What.
        octets: Arc<[u8]>,
    },
    /// A reply that was verified.
    Answered {
        /// To what.
        token: u64,
        /// Whose.
        group: String,
        /// Whose.
        server: String,
        /// The packet.
        reply: Vec<u8>,
    },
    /// No valid reply came in time.
    Unanswered {
        /// What.
        token: u64,
        /// The last reply that came but failed verification; `None`: there was no reply at all.
        discarded: Option<Discarded>,
    },
    /// It was not asked, or not again: nobody waits for the answer any more.
    Unwanted {
        /// What.
        token: u64,
    },
    /// A server goes from one state to another.
    Changed {
        /// Whose.
        group: String,
        /// Whose.
        server: String,
        /// Asked for what.
        purpose: Purpose,
        /// Before.
        from: Health,
        /// Now.
        to: Health,
        /// Set if the server's last reply failed verification: it is reachable, whatever its state.
        discarded: Option<Discarded>,
    },
    /// A reply was dropped.
    Dropped {
        /// Whose it seems to be.
        server: String,
        /// Why.
        why: Unverified,
    },
    /// A question waits: its server has as many as it can take.
    NoRoom,
    /// A connection hangs: close it. The next packet makes another.
    Redial {
        /// To whom.
        endpoint: EndpointId,
        /// Which.
        socket: u16,
    },
    /// The endpoint is gone: close its sockets.
    Close(EndpointId),
}

/// One server as it is shown.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ServerState {
    /// Of its group.
    pub group: String,
    /// Where.
    pub address: String,
    /// For what.
    pub purpose: Purpose,
    /// Whether it answers.
    pub health: Health,
    /// Requests and probes under way.
    pub outstanding: usize,
    /// What was sent and heard.
    pub counts: Counts,
}

/// See the module.
#[derive(Debug, Default)]
pub struct Client {
    nas: NasIdentity,
    endpoints: BTreeMap<EndpointId, Endpoint>,
    next_endpoint: u32,
    measurements: BTreeMap<reach::Service, reach::Measurement>,
    exchanges: BTreeMap<u64, Exchange>,
    timers: BTreeSet<(Duration, Timer)>,
    outputs: VecDeque<Output>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Timer {
    /// Who waits for this server can have some room.
    Room(EndpointId),
    /// It is alive or not, unlike before.
    Health(EndpointId),
    Exchange(u64),
    Probe(EndpointId),
    Watch(EndpointId),
}

impl Client {
    /// Goes over to other servers. One that stays as it was keeps its state; requests under way with one that goes are asked elsewhere.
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
        for gone in old {
            self.remove(now, gone);
        }
        self.configure_measurements();
    }

    fn remove(&mut self, now: Duration, gone: EndpointId) {
        let endpoint = self.endpoints.remove(&gone);
        let of_gone = [Timer::Probe, Timer::Watch, Timer::Room, Timer::Health].map(|timer| timer(gone));
        self.timers.retain(|(_, timer)| !of_gone.contains(timer));
        for token in endpoint
            .into_iter()
            .flat_map(|endpoint| endpoint.waiting.into_tokens())
        {
            let exchange = self.exchanges.get_mut(&token);
            if let Some(exchange) = exchange.filter(|exchange| exchange.waits_at == Some(gone)) {
                exchange.waits_at = None;
                self.set_exchange_timer(token, now);
            }
        }
        let tokens: Vec<u64> = self.exchanges.keys().copied().collect();
        for token in tokens {
            let Some(exchange) = self.exchanges.get_mut(&token) else {
                continue;
            };
            let asked_there = exchange.active().is_some_and(|attempt| attempt.endpoint == gone);
            exchange.attempts.retain(|attempt| attempt.endpoint != gone);
            if asked_there && exchange.waits_at.is_none() {
                self.set_exchange_timer(token, now);
            }
        }
        self.outputs.push_back(Output::Close(gone));
    }

    /// Takes a question. The answer comes as [`Output::Answered`] or [`Output::Unanswered`].
    pub fn ask(&mut self, now: Duration, random: Random<'_>, ask: Ask) -> Result<(), AskError> {
        if let Some(known) = self.exchanges.get_mut(&ask.token) {
            if known.ask.purpose == ask.purpose && known.ask.content.is_same(&ask.content) {
                known.ask.wanted = ask.wanted;
                return Ok(());
            }
            self.forget(ask.token);
        }
        if self.exchanges.len() >= EXCHANGES_MAX {
            return Err(AskError::TooMany);
        }
        let serves = |endpoint: &Endpoint| exchange::serves(&ask, endpoint);
        if !self.endpoints.values().any(serves) {
            return Err(AskError::NoServer);
        }
        // Whether it fits does not depend on the server.
        ask.content.encode(0, b"any", [0; 16])?;
        let token = ask.token;
        self.exchanges.insert(token, Exchange::new(now, ask));
        self.next_attempt(now, random, token);
        Ok(())
    }

    /// The answer is of no use any more.
    pub fn forget(&mut self, token: u64) {
        self.make_room(token);
        let Some(exchange) = self.exchanges.remove(&token) else {
            return;
        };
        self.timers.remove(&(exchange.timer, Timer::Exchange(token)));
        for attempt in exchange.attempts.into_iter().filter(|attempt| !attempt.is_lost) {
            if let Some(endpoint) = self.endpoints.get_mut(&attempt.endpoint) {
                endpoint.release(attempt.slot);
                self.plan_waiting(attempt.endpoint, Timer::Room);
            }
        }
    }

    /// A datagram came to one of a server's sockets.
    pub fn handle_reply(&mut self, now: Duration, id: EndpointId, socket: u16, octets: &[u8]) {
        let Some(endpoint) = self.endpoints.get_mut(&id) else {
            return;
        };
        let (slot, open, packet) = match endpoint.verify(now, socket, octets) {
            Ok(Some(verified)) => verified,
            Ok(None) => return,
            Err(why) => {
                let server = endpoint.settings.address;
                endpoint.discarded = Some(Discarded { server, why });
                let exchange = endpoint.token_of(socket, octets);
                if let Some(exchange) = exchange.and_then(|token| self.exchanges.get_mut(&token)) {
                    exchange.discarded = endpoint.discarded;
                }
                let server = server.to_string();
                return self.outputs.push_back(Output::Dropped { server, why });
            }
        };
        let (group, server) = (
            endpoint.settings.group.clone(),
            endpoint.settings.address.to_string(),
        );
        match open.by {
            Use::StatusCheck | Use::LoginCheck => {
                endpoint.release(slot);
                endpoint.checks.retain(|check| *check != slot);
                return self.on_check_reply(now, id, open.by);
            }
            Use::Probe => {
                endpoint.release(slot);
                endpoint.probe.take_if(|probe| *probe == slot);
                endpoint.ping.take_if(|ping| *ping == slot);
            }
            Use::Exchange(token) => {
                let secret = endpoint.settings.secret.expose();
                let reply = authenticator::reveal_salted(&packet, secret, &open.authenticator);
                self.forget(token);
                if let Some(measurement) = self.measurement(id) {
                    measurement.on_reply(now);
                }
                self.outputs.push_back(Output::Answered {
                    token,
                    group,
                    server,
                    reply,
                });
            }
        }
        self.note(now, id, Event::Answered);
    }

    /// The connection of a socket over TLS broke, or could not be made: what was asked there is asked elsewhere.
    pub fn handle_disconnected(&mut self, now: Duration, id: EndpointId, socket: u16) {
        let Some(endpoint) = self.endpoints.get(&id) else {
            return;
        };
        let lost: Vec<u64> = endpoint
            .open
            .iter()
            .filter_map(|(slot, open)| match open.by {
                Use::Exchange(token) if slot.socket == socket => Some(token),
                _ => None,
            })
            .collect();
        self.unwatch(id);
        for token in lost {
            self.lose(now, token, id, socket);
        }
    }

    /// What a question has asked on this connection will not be answered; its identifiers are free.
    fn lose(&mut self, now: Duration, token: u64, id: EndpointId, socket: u16) {
        let (Some(exchange), Some(endpoint)) = (self.exchanges.get_mut(&token), self.endpoints.get_mut(&id))
        else {
            return;
        };
        let lost = |attempt: &&mut exchange::Attempt| attempt.endpoint == id && attempt.slot.socket == socket;
        for attempt in exchange
            .attempts
            .iter_mut()
            .filter(lost)
            .filter(|attempt| !attempt.is_lost)
        {
            attempt.is_lost = true;
            endpoint.release(attempt.slot);
        }
        let active_is_lost = exchange.active().is_some_and(|attempt| attempt.is_lost);
        if active_is_lost && exchange.waits_at.is_none() {
            self.set_exchange_timer(token, now);
        }
    }

    /// Lets time pass.
    pub fn handle_timeout(&mut self, now: Duration, random: Random<'_>) {
        while let Some((at, timer)) = self.timers.first().copied().filter(|(at, _)| *at <= now) {
            self.timers.remove(&(at, timer));
            match timer {
                Timer::Room(endpoint) => self.on_room(now, random, endpoint, false),
                Timer::Health(endpoint) => self.on_room(now, random, endpoint, true),
                Timer::Exchange(token) => self.on_exchange_timer(now, random, token),
                Timer::Probe(endpoint) => self.on_probe_timer(now, random, endpoint),
                Timer::Watch(endpoint) => self.on_watch_timer(now, random, endpoint),
            }
        }
    }

    /// When [`Self::handle_timeout`] wants to be called.
    pub fn poll_timeout(&self) -> Option<Duration> {
        self.timers.first().map(|(at, _)| *at)
    }

    /// The next thing to do.
    pub fn poll_output(&mut self) -> Option<Output> {
        self.outputs.pop_front()
    }

    /// The last reply that failed verification, of a request that is still under way.
    pub fn discarded(&self, token: u64) -> Option<Discarded> {
        self.exchanges.get(&token)?.discarded
    }

    /// Requests under way.
    pub fn under_way(&self) -> usize {
        self.exchanges.len()
    }

    /// What a socket of this endpoint is connected to; `None` if it is gone.
    pub fn endpoint(&self, id: EndpointId) -> Option<&EndpointSettings> {
        self.endpoints.get(&id).map(|endpoint| &endpoint.settings)
    }

    /// All servers.
    pub fn servers(&self) -> Vec<ServerState> {
        let state = |endpoint: &Endpoint| ServerState {
            group: endpoint.settings.group.clone(),
            address: endpoint.settings.address.to_string(),
            purpose: endpoint.settings.purpose,
            health: endpoint.health,
            outstanding: endpoint.open.len(),
            counts: endpoint.counts,
        };
        self.endpoints.values().map(state).collect()
    }

    fn note(&mut self, now: Duration, id: EndpointId, event: Event) {
        let Some(endpoint) = self.endpoints.get_mut(&id) else {
            return;
        };
        let Some(from) = endpoint.note(event, now) else {
            return;
        };
        self.outputs.push_back(Output::Changed {
            group: endpoint.settings.group.clone(),
            server: endpoint.settings.address.to_string(),
            purpose: endpoint.settings.purpose,
            from,
            to: endpoint.health,
            discarded: endpoint.discarded,
        });
        self.plan_probe(now, id);
        self.plan_waiting(id, Timer::Health);
    }
}

#[cfg(test)]
mod tests;
