//! The daemon's RADIUS client, with two simulated servers and the network to them.
//!
//! The first server is dead at times. Both lose requests and answers, and answer late or twice. Each Accept
//! has a Class and a Chargeable-User-Identity that no other has.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use holdfast_aaa::radius::client::{Client, EndpointId, Output, RadiusRequest, Settings};
use holdfast_aaa::radius::{Builder, Code, verify_request};
use holdfast_config::Config;
use holdfast_config::radius_attributes::dictionary::attribute;
use holdfast_radius_client::{OutcomeCallback, RadiusFailure, RadiusOutcome};

use super::process::{Process, ProcessOutput};
use crate::sim::configuration::{QUOTA_BYTES, RADIUS_SECRET as SECRET, has_quota, user_number};
use crate::sim::facts::ObservedEvent;
use crate::sim::rng::SimRng;
use crate::sim::setup::{Bottlenecks, SimulationParams};

/// Probabilities per mille during the fault phase: a packet is lost in either direction, a reply is
/// duplicated, a request is rejected.
const LOSS_PER_MILLE: u64 = 100;
const DUPLICATE_PER_MILLE: u64 = 100;
const REJECT_PER_MILLE: u64 = 50;
/// Minimum and maximum delay of a reply.
const FAST_REPLY_MS: (u64, u64) = (1, 30);
const SLOW_REPLY_MS: (u64, u64) = (300, 3_000);
const SLOW_REPLY_PER_MILLE: u64 = 200;
const FIRST_SERVER: std::net::Ipv4Addr = std::net::Ipv4Addr::new(192, 0, 2, 10);
/// The first server is down for `OUTAGE_DURATION` at the start of each period.
const OUTAGE_PERIOD: Duration = Duration::from_secs(30);
const OUTAGE_DURATION: Duration = Duration::from_secs(10);

/// The vendor ID, type and length of the attribute.
const MIKROTIK_TOTAL_LIMIT: [u8; 6] = [0, 0, 0x3a, 0x8c, 17, 6];

/// A server's reply in transit.
#[derive(Debug)]
struct InFlightReply {
    arrives_at: Duration,
    endpoint: EndpointId,
    socket: u16,
    octets: Vec<u8>,
}

/// The RADIUS client of one process, and its simulated servers.
pub(super) struct SimulatedRadius {
    client: Client,
    /// Reply callbacks, by request token.
    callbacks: BTreeMap<u64, OutcomeCallback>,
    in_flight: Vec<InFlightReply>,
    /// The servers have no faults after this time.
    faults_end: Duration,
    has_quotas: bool,
    speed: Bottlenecks,
    /// Counter that makes each Access-Accept of a run unique.
    accepts: u64,
    rng: SimRng,
}

impl std::fmt::Debug for SimulatedRadius {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        self.client.fmt(f)
    }
}

impl SimulatedRadius {
    pub(super) fn new(now: Duration, config: &Config, mut rng: SimRng, setup: &SimulationParams) -> Self {
        let mut client = Client::default();
        client.configure(now, Settings::of(config));
        Self {
            client,
            callbacks: BTreeMap::new(),
            in_flight: Vec::new(),
            faults_end: setup.fault_phase,
            has_quotas: setup.quotas,
            speed: setup.bottlenecks.clone(),
            accepts: rng.seed(),
            rng,
        }
    }

    /// Puts a request into the servers' queue, and returns the time until it is served.
    fn enqueue(&self, sim_time: Duration) -> Duration {
        let mut free_at = self.speed.radius_free_at.lock().expect("not poisoned");
        if !self.speed.radius_per_login.is_zero() {
            *free_at = sim_time.max(*free_at) + self.speed.radius_per_login;
        }
        free_at.saturating_sub(sim_time)
    }

    fn answer(&mut self, token: u64, answer: RadiusOutcome) {
        if let Some(callback) = self.callbacks.remove(&token) {
            callback(answer);
        }
    }
}

impl Process {
    pub(super) fn ask_radius(&mut self, request: RadiusRequest, callback: OutcomeCallback) {
        let SimulatedRadius { client, callbacks, rng, .. } = &mut self.radius;
        callbacks.insert(request.token, callback);
        let submitted = client.ask(self.now, &mut || random(rng), request);
        submitted.expect("servers are configured and the queue has space");
        self.drain_client();
    }

    /// Runs the engines, as far as their CPU time allows.
    pub(super) fn run_engines(&mut self) {
        while self.runtime.step_with(&|token| self.radius.client.is_queued(token)) {}
    }

    /// Delivers the replies that are due, and runs the client's timers.
    pub(super) fn poll_radius(&mut self) {
        let now = self.now;
        let radius = &mut self.radius;
        let arrived: Vec<InFlightReply> =
            radius.in_flight.extract_if(.., |flight| flight.arrives_at <= now).collect();
        for flight in arrived {
            radius.client.handle_reply(now, flight.endpoint, flight.socket, &flight.octets);
        }
        if radius.client.poll_timeout().is_some_and(|at| at <= now) {
            let rng = &mut radius.rng;
            radius.client.handle_timeout(now, &mut || random(rng));
        }
        self.drain_client();
    }

    fn drain_client(&mut self) {
        while let Some(output) = self.radius.client.poll_output() {
            match output {
                Output::Send { endpoint, socket, octets } => self.send_to_server(endpoint, socket, &octets),
                Output::Answered { token, group, server, reply: octets } => {
                    self.radius.answer(token, RadiusOutcome::Reply { group, server, octets })
                }
                Output::Unanswered { token, .. } => {
                    self.radius.answer(token, RadiusOutcome::None(RadiusFailure::Silence))
                }
                Output::Shed { token } => self.radius.answer(token, RadiusOutcome::None(RadiusFailure::Shed)),
                Output::Changed { .. }
                | Output::Dropped { .. }
                | Output::Unwanted { .. }
                | Output::Redial { .. }
                | Output::NoRoom
                | Output::Close(_) => {}
            }
        }
    }

    /// Has the simulated server answer a request, and applies loss, delay and duplication.
    fn send_to_server(&mut self, endpoint: EndpointId, socket: u16, octets: &Arc<[u8]>) {
        let faults_active = self.sim_time < self.radius.faults_end;
        let into_span = Duration::from_micros((self.sim_time.as_micros() % OUTAGE_PERIOD.as_micros()) as u64);
        let first =
            self.radius.client.endpoint(endpoint).is_some_and(|server| server.address.ip() == FIRST_SERVER);
        let request = verify_request(octets, SECRET.as_bytes()).expect("the client signs what it sends");
        let user = request.first(attribute::USER_NAME).and_then(|name| user_number(name.value));
        let served_at = self.now + self.radius.enqueue(self.sim_time);
        let rng = &mut self.radius.rng;
        let lost = (0..2).any(|_| rng.happens(LOSS_PER_MILLE));
        if faults_active && (lost || (first && into_span < OUTAGE_DURATION)) {
            return self.out.extend(user.map(ProcessOutput::RadiusFault));
        }
        let refused = faults_active && rng.happens(REJECT_PER_MILLE);
        let (least, most) =
            if faults_active && rng.happens(SLOW_REPLY_PER_MILLE) { SLOW_REPLY_MS } else { FAST_REPLY_MS };
        let times = 1 + usize::from(faults_active && rng.happens(DUPLICATE_PER_MILLE));
        let arrivals: Vec<Duration> = (0..times).map(|_| served_at + rng.millis(least, most)).collect();
        self.out.extend(
            user.filter(|_| refused || (least, most) == SLOW_REPLY_MS).map(ProcessOutput::RadiusFault),
        );
        let Some(reply) = self.serve(octets, refused) else {
            return;
        };
        for arrives_at in arrivals {
            self.radius.in_flight.push(InFlightReply { arrives_at, endpoint, socket, octets: reply.clone() });
        }
    }

    fn serve(&mut self, octets: &[u8], refused: bool) -> Option<Vec<u8>> {
        let request = verify_request(octets, SECRET.as_bytes()).expect("the client signs what it sends");
        let user = request.first(attribute::USER_NAME)?.value.to_vec();
        let mut reply =
            Builder::new(if refused { Code::ACCESS_REJECT } else { Code::ACCESS_ACCEPT }, request.id());
        reply.message_authenticator();
        if !refused {
            self.radius.accepts = self.radius.accepts.wrapping_add(1);
            let class = self.radius.accepts.to_be_bytes();
            reply.octets(attribute::CLASS, &class).octets(attribute::CHARGEABLE_USER_IDENTITY, &class);
            if let Some(prefix) = static_prefix(&user) {
                reply.octets(attribute::DELEGATED_IPV6_PREFIX, &prefix);
            }
            if self.radius.has_quotas && has_quota(&user) && self.sim_time < self.radius.faults_end {
                reply.octets(
                    attribute::VENDOR_SPECIFIC,
                    &[&MIKROTIK_TOTAL_LIMIT[..], &QUOTA_BYTES.to_be_bytes()].concat(),
                );
            }
            self.fact(ObservedEvent::Accepted { user, class: class.to_vec() });
        }
        reply.finish_reply(SECRET.as_bytes(), &request.authenticator()).ok()
    }
}

/// Returns a static delegated prefix for each LAC's second subscriber. These prefixes overlap (the same /48,
/// or a /56 in it), so only one of those subscribers can get IPv6.
fn static_prefix(user: &[u8]) -> Option<Vec<u8>> {
    let number = user_number(user)?;
    let length = if number & 0x100 == 0 { 48 } else { 56 };
    let network = std::net::Ipv6Addr::new(0x2001, 0xdb8, 0xff00, 0, 0, 0, 0, 0);
    (number & 0xff == 1).then(|| [&[0, length][..], &network.octets()].concat())
}

fn random(rng: &mut SimRng) -> [u8; 16] {
    let halves = [rng.seed(), rng.seed()].map(u64::to_be_bytes);
    *halves.as_flattened().first_chunk().expect("sixteen")
}
