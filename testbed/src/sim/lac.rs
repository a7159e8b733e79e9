//! Simulates a LAC that opens a tunnel, places a call for each subscriber, and redials whenever a call or the
//! tunnel ends.
//!
//! It uses the protocol crate's control connection as the initiator. A LAC has no session table, so it sends
//! all output at once.

mod sequence;

use std::collections::BTreeMap;
use std::net::{Ipv4Addr, SocketAddr};
use std::time::Duration;

use holdfast_lab::caller::{self, v3};
use holdfast_lab::vendor_profiles::VendorProfile;
use holdfast_ppp_client::{Client, Event as ClientEvent};
use holdfast_protocol::avp::ResultCode;
use holdfast_protocol::header::{self, Packet};
use holdfast_protocol::{CallEnd, CloseReason, Connection, Event, SessionId, Settings, TunnelId};

use super::configuration::TUNNEL_SECRET;
use super::facts::{CallNumber, DatagramOrigin, LossReason, ObservedEvent, TunnelSerial};
use super::obstacles::Peer;
use super::remote_lns::CLOSED_TUNNEL_LINGER;
use super::rng::SimRng;
use super::setup::SimulationParams;

/// The subscriber of each LAC that requests outgoing calls.
const OUTGOING: usize = 3;

/// How often, per mille, a LAC uses L2TPv3.
const WITH_L2TPV3: u64 = 300;

/// Cookie length of L2TPv3 LACs, in bytes.
pub(super) const COOKIE: usize = 8;

/// Probability, per mille, that subscribers never redial after a LAC restart, or after hanging up while the
/// LNS has no quorum.
const NO_REDIAL_PER_MILLE: u64 = 200;

/// Dialling state of a subscriber.
#[derive(Clone, Copy, Debug)]
enum SubscriberDialState {
    Waiting {
        until: Duration,
    },
    Calling,
    /// The subscriber never redials.
    Away,
}

/// A simulated LAC with one tunnel and its subscribers.
#[derive(Debug)]
pub struct Lac {
    pub number: usize,
    pub address: SocketAddr,
    pub vendor: VendorProfile,
    /// Whether the LAC treats sequence numbers as xl2tpd does.
    is_like_xl2tpd: bool,
    /// Whether the last control message came from a node in ride-through: it has no quorum, and only
    /// acknowledges and discards messages.
    in_ride_through: bool,
    first_copies: sequence::FirstTransmissions,
    line: caller::Lac,
    /// Set if the LAC uses L2TPv3.
    v3: Option<v3::V2ToV3Translator>,
    attempt: TunnelSerial,
    established: bool,
    has_left: bool,
    /// When to open a new tunnel after this one has closed. The closed tunnel keeps acknowledging until then.
    reopen_at: Option<Duration>,
    /// Closed tunnels that still acknowledge retransmissions, with their expiry times.
    lingering: Vec<(Duration, Connection)>,
    subscribers: Vec<SubscriberDialState>,
    /// Subscriber index of each call.
    by_call: BTreeMap<SessionId, usize>,
    settings: Settings,
    next_serial: CallNumber,
    /// Time of the next random action of the LAC or a subscriber.
    action_at: Option<Duration>,
    action_interval: Duration,
    rng: SimRng,
    out: Vec<Vec<u8>>,
    events: Vec<ObservedEvent>,
}

/// Returns the source address of a LAC.
pub(super) fn address(number: usize) -> SocketAddr {
    SocketAddr::from((Ipv4Addr::from(0xc633_6400 + number as u32), 1701))
}

impl Lac {
    pub fn new(now: Duration, number: usize, setup: &SimulationParams, mut rng: SimRng) -> Self {
        // The first LAC has IPsec instead of a secret.
        let secret = (number > 0).then(|| TUNNEL_SECRET.into());
        let options = v3::Options { secret, cookie: COOKIE, ..v3::Options::default() };
        let v3 = rng.happens(WITH_L2TPV3).then(|| v3::V2ToV3Translator::new(options));
        let name = if v3.is_some() && number > 0 { "signed" } else { "lac" };
        let vendor = setup.vendor.unwrap_or(VendorProfile::ALL[rng.index(VendorProfile::ALL.len())]);
        let is_like_xl2tpd = setup.outages && number % 2 == 1;
        let settings = Settings {
            host_name: format!("{name}{number}").into_bytes(),
            vendor_name: if is_like_xl2tpd { "xelerance.com" } else { vendor.name }.into(),
            // Shorter than any vendor's, so that a quiet tunnel has a message to lose in most faults.
            hello_interval: rng.millis(4_000, 15_000),
            ..vendor.apply_to(Settings::default())
        };
        let local = TunnelId::new(0x1000 + number as u16).expect("not zero");
        let action_interval = rng.millis(200, 4_000);
        let mut lac = Self {
            number,
            address: address(number),
            vendor,
            line: caller::Lac::new(now, local, settings.clone()),
            is_like_xl2tpd,
            in_ride_through: false,
            first_copies: BTreeMap::new(),
            v3,
            attempt: 0,
            established: false,
            has_left: false,
            reopen_at: None,
            lingering: Vec::new(),
            by_call: BTreeMap::new(),
            subscribers: vec![SubscriberDialState::Waiting { until: now }; setup.subscribers],
            settings,
            // Call serial numbers are unique across LACs.
            next_serial: (number as CallNumber) << 24,
            action_at: Some(now + action_interval),
            action_interval,
            rng,
            out: Vec::new(),
            events: vec![ObservedEvent::TunnelOpening { lac: number }],
        };
        lac.transmit(now);
        lac
    }

    /// Stops the random actions, such as hang-ups.
    pub(crate) fn stop_random_actions(&mut self) {
        self.action_at = None;
    }

    /// Adds subscribers who dial at this interval. Their user names must be configured.
    pub fn add_subscribers(&mut self, now: Duration, count: u32, interval: Duration) {
        self.subscribers
            .extend((0..count).map(|rank| SubscriberDialState::Waiting { until: now + interval * rank }));
    }

    /// Closes the tunnel, and opens no other.
    pub(crate) fn leave(&mut self, now: Duration) {
        self.has_left = true;
        self.line.connection.close(now, ResultCode::new(6));
        self.end_tunnel(now, LossReason::Intended);
        self.process_events(now);
    }

    /// How much longer than RFC 2661's 31 seconds this LAC retransmits.
    pub(crate) fn extra_retransmission_time(&self) -> Duration {
        self.vendor.waits().sum::<Duration>().saturating_sub(VendorProfile::RFC_2661.waits().sum())
    }

    pub fn calls(&self) -> impl Iterator<Item = CallNumber> {
        self.line.calls.values().map(|call| call.serial)
    }

    pub(crate) fn subscribers_up(&self) -> usize {
        self.line.calls.values().filter(|call| call.client.is_up()).count()
    }

    pub fn all_up(&self) -> bool {
        let active = self.subscribers.iter();
        let active = active.filter(|subscriber| !matches!(subscriber, SubscriberDialState::Away));
        let are_answered = self.line.calls.values().all(|call| call.client.is_answered());
        self.established && self.subscribers_up() == active.count() && are_answered
    }

    /// Describes the state of the tunnel and its calls for a failure report.
    pub(crate) fn describe(&self) -> String {
        let calls: Vec<_> =
            self.line.calls.values().map(|call| (call.serial & 0xff_ffff, call.client.is_up())).collect();
        format!(
            "LAC {}: tunnel {} to {:?}, state {:?}, {:?}, calls {calls:?}",
            self.number,
            self.line.connection.local(),
            self.line.connection.peer().tunnel,
            self.line.connection.state(),
            self.line.connection.progress(),
        )
    }

    /// Returns the LNS's tunnel and session IDs and the address of each online subscriber.
    pub fn online(&self) -> impl Iterator<Item = (TunnelId, SessionId, Ipv4Addr)> + '_ {
        let tunnel = self.line.connection.peer().tunnel;
        self.line.calls.values().filter_map(move |call| {
            let up = call.client.is_up();
            up.then_some((tunnel?, call.peer?, call.client.address()))
        })
    }

    /// Processes a datagram from the LNS.
    pub fn handle_input(&mut self, now: Duration, datagram: &[u8], about: DatagramOrigin) {
        let translated = self.v3.as_mut().map(|v3| v3.incoming(datagram).unwrap_or_default());
        let datagram = translated.as_deref().unwrap_or(datagram);
        match header::decode(datagram) {
            Ok(Packet::Control(packet)) => {
                if packet.header.tunnel == Some(self.line.connection.local()) {
                    if self.is_for_earlier_tunnel(packet.header.ns, about) || self.ignores(&packet) {
                        return;
                    }
                    self.in_ride_through = matches!(about, DatagramOrigin::RideThrough(_));
                    // Invalid messages are dropped.
                    let _ = self.line.connection.handle_input(now, datagram);
                    self.note_control(packet.header.nr, about);
                } else {
                    for (_, connection) in &mut self.lingering {
                        if packet.header.tunnel == Some(connection.local()) {
                            let _ = connection.handle_input(now, datagram);
                        }
                    }
                }
            }
            Ok(Packet::Data(packet)) if packet.tunnel == Some(self.line.connection.local()) => {
                let call = packet.session.and_then(|session| self.line.calls.get_mut(&session));
                let Some(call) = call else { return };
                if let DatagramOrigin::Call(intended) = about {
                    self.events.push(ObservedEvent::FrameAtLac {
                        lac: self.number,
                        serial: call.serial,
                        intended,
                    });
                }
                call.client.handle_input(now, packet.payload);
            }
            _ => {}
        }
        self.process_events(now);
    }

    /// Returns whether a message belongs to an earlier tunnel with the same ID. A real LAC that reuses an ID
    /// might accept it in the new tunnel. No LNS can prevent that, so the simulation drops such messages.
    fn is_for_earlier_tunnel(&self, ns: u16, about: DatagramOrigin) -> bool {
        match self.line.connection.peer().tunnel {
            Some(tunnel) => {
                ![DatagramOrigin::Tunnel(tunnel), DatagramOrigin::RideThrough(tunnel)].contains(&about)
            }
            None => ns != 0,
        }
    }

    /// Records a received control message, unless it belongs to an earlier tunnel with the same ID.
    fn note_control(&mut self, nr: u16, about: DatagramOrigin) {
        if let DatagramOrigin::Tunnel(tunnel) = about
            && self.line.connection.peer().tunnel == Some(tunnel)
        {
            self.events.push(ObservedEvent::ControlAtLac {
                lac: self.number,
                attempt: self.attempt,
                tunnel,
                nr,
            });
        }
    }

    pub fn handle_timeout(&mut self, now: Duration) {
        if self.reopen_at.is_some_and(|at| at <= now) {
            self.open_tunnel(now, false);
        }
        self.line.connection.handle_timeout(now);
        self.lingering.retain(|(until, _)| *until > now);
        for (_, connection) in &mut self.lingering {
            connection.handle_timeout(now);
        }
        for call in self.line.calls.values_mut() {
            call.client.handle_timeout(now);
        }
        if self.action_at.is_some_and(|at| at <= now) {
            self.action_at = Some(now + self.rng.between(self.action_interval / 8, self.action_interval * 2));
            self.do_random_action(now);
        }
        self.process_events(now);
    }

    pub fn poll_timeout(&self) -> Option<Duration> {
        let waiting = self.subscribers.iter().filter_map(|subscriber| match subscriber {
            SubscriberDialState::Waiting { until } if self.established => Some(*until),
            _ => None,
        });
        let clients = self.line.calls.values().filter_map(|call| call.client.poll_timeout());
        let lingering =
            self.lingering.iter().flat_map(|(until, connection)| [Some(*until), connection.poll_timeout()]);
        [self.line.connection.poll_timeout(), self.reopen_at, self.action_at]
            .into_iter()
            .chain(lingering)
            .flatten()
            .chain(waiting)
            .chain(clients)
            .min()
    }

    /// Removes and returns the datagrams for the LNS.
    pub(crate) fn take_out(&mut self) -> Vec<Vec<u8>> {
        let out = std::mem::take(&mut self.out);
        match &mut self.v3 {
            Some(v3) => out.iter().filter_map(|datagram| v3.outgoing(datagram)).collect(),
            None => out.into_iter().map(|datagram| self.vendor.rewrite_control(datagram)).collect(),
        }
    }

    pub(crate) fn take_facts(&mut self) -> Vec<ObservedEvent> {
        std::mem::take(&mut self.events)
    }

    /// Discards all state and opens a new tunnel from the same port, with the same or a new ID. Sometimes the
    /// subscribers do not redial, so that no new call replaces their stale sessions on the LNS.
    pub fn restart(&mut self, now: Duration) {
        self.end_calls(now, &LossReason::Intended);
        if self.rng.happens(NO_REDIAL_PER_MILLE) {
            self.subscribers.fill(SubscriberDialState::Away);
        }
        let same = self.rng.happens(500);
        self.open_tunnel(now, same);
        self.lingering.clear();
        self.process_events(now);
    }

    fn open_tunnel(&mut self, now: Duration, same_id: bool) {
        let local = match same_id {
            true => self.line.connection.local(),
            false => loop {
                let drawn = TunnelId::new(self.rng.below(0x1_0000) as u16);
                if let Some(id) = drawn.filter(|id| self.lingering.iter().all(|(_, old)| old.local() != *id))
                {
                    break id;
                }
            },
        };
        let next = Connection::initiate(self.settings.clone(), now, local);
        let over = std::mem::replace(&mut self.line.connection, next);
        self.lingering.push((now + CLOSED_TUNNEL_LINGER, over));
        self.attempt += 1;
        self.first_copies.clear();
        (self.established, self.reopen_at) = (false, None);
        self.events.push(ObservedEvent::TunnelOpening { lac: self.number });
    }

    /// Sends an LCP echo for every subscriber, and performs one random action.
    pub(crate) fn send_burst(&mut self, now: Duration) {
        if self.action_at.is_some() {
            self.line.calls.values_mut().for_each(|call| call.client.send_echo());
            self.do_random_action(now);
            self.process_events(now);
        }
    }

    /// Performs a random action: usually an LCP echo, sometimes a renegotiation, a hang-up or a CDN, and
    /// rarely a StopCCN.
    fn do_random_action(&mut self, now: Duration) {
        let sessions: Vec<_> = self.line.calls.keys().copied().collect();
        let Some(session) = self.rng.pick(&sessions) else {
            return;
        };
        let call = self.line.calls.get_mut(&session).expect("the chosen call exists");
        match self.rng.below(200) {
            0..110 => call.client.send_echo(),
            110..130 => call.client.renegotiate(now),
            130..160 if call.client.is_up() => call.client.hang_up(now),
            160..199 => self.clear_call(now, session),
            199 if self.established => {
                self.line.connection.close(now, ResultCode::new(6));
                self.end_tunnel(now, LossReason::Intended);
            }
            _ => {}
        }
    }

    fn clear_call(&mut self, now: Duration, session: SessionId) {
        if self.line.clear_call(now, session) {
            self.end_call(now, session, LossReason::Intended);
        }
    }

    fn process_events(&mut self, now: Duration) {
        while let Some(event) = self.line.connection.poll_event() {
            self.on_event(now, event);
        }
        self.poll_clients(now);
        self.place_calls(now);
        self.transmit(now);
    }

    fn on_event(&mut self, now: Duration, event: Event) {
        match event {
            Event::Established => {
                self.established = true;
                self.events.push(ObservedEvent::TunnelUp { lac: self.number });
            }
            Event::CallAnswered { local, peer } | Event::OutgoingCallConnected { local, peer, .. } => {
                if let Some(call) = self.line.calls.get_mut(&local) {
                    call.peer = Some(peer);
                    call.client.dial(now);
                    self.events.push(ObservedEvent::CallAnswered { serial: call.serial });
                }
            }
            Event::CallClosed { local: Some(local), reason, .. } => {
                if matches!(&reason, CallEnd::Peer(Some(cdn)) if self.vendor.lockout.follows_cdn(cdn.result.result, cdn.result.error))
                {
                    self.events.push(ObservedEvent::LockedOut { lac: self.number });
                }
                let loss = match reason {
                    CallEnd::Local(result) => LossReason::Cleared(format!("closed locally: {result:?}")),
                    other => LossReason::Cleared(format!("{other:?}")),
                };
                let serial = self.line.calls.get(&local).map(|call| call.serial);
                self.events
                    .extend(serial.map(|serial| ObservedEvent::CallCleared { serial, loss: loss.clone() }));
                self.end_call(now, local, loss);
            }
            Event::Closed(reason) => {
                let loss = match reason {
                    CloseReason::NoAnswer => LossReason::TimedOut,
                    other => LossReason::Closed(format!("{other:?}")),
                };
                if loss == LossReason::TimedOut {
                    let local = self.line.connection.local();
                    self.events.push(ObservedEvent::PeerTimedOut { peer: Peer::Lac(self.number), local });
                }
                self.end_tunnel(now, loss);
            }
            _ => {}
        }
    }

    fn poll_clients(&mut self, now: Duration) {
        let sessions: Vec<_> = self.line.calls.keys().copied().collect();
        for session in sessions {
            let call = self.line.calls.get_mut(&session).expect("the call exists");
            let mut over = false;
            for event in std::mem::take(&mut call.client.events) {
                match (event, self.line.connection.peer().tunnel, call.peer) {
                    (ClientEvent::Up(address), Some(tunnel), Some(session)) => {
                        self.events.push(ObservedEvent::ClientUp {
                            lac: self.number,
                            serial: call.serial,
                            tunnel,
                            session,
                            address,
                        });
                    }
                    (ClientEvent::Up(_), _, _) => {}
                    (ClientEvent::Down(why), _, _) => self.events.push(ObservedEvent::ClientDown {
                        lac: self.number,
                        serial: call.serial,
                        loss: why.into(),
                    }),
                    (ClientEvent::Over, _, _) => over = true,
                }
            }
            let frames = std::mem::take(&mut call.client.out);
            if let (Some(tunnel), Some(peer)) = (self.line.connection.peer().tunnel, call.peer) {
                self.out.extend(frames.iter().map(|frame| self.vendor.wrap_frame(tunnel, peer, None, frame)));
            }
            if over {
                self.events
                    .push(ObservedEvent::CallCleared { serial: call.serial, loss: LossReason::Terminated });
                self.clear_call(now, session);
            }
        }
    }

    fn place_calls(&mut self, now: Duration) {
        if !self.established || self.reopen_at.is_some() {
            return;
        }
        for subscriber in 0..self.subscribers.len() {
            if matches!(self.subscribers[subscriber], SubscriberDialState::Waiting { until } if until <= now)
            {
                self.place_call(now, subscriber);
            }
        }
    }

    fn place_call(&mut self, now: Duration, subscriber: usize) {
        self.next_serial += 1;
        let serial = self.next_serial;
        let local = SessionId::new(serial as u16 | 1 << 15).expect("not zero");
        let user = (self.number as u32) << 8 | subscriber as u32;
        let mut client = Client::new(&user.to_string(), 0x5000_0000 | serial);
        client.wants_ipv6 = !subscriber.is_multiple_of(3);
        self.line.calling_number = Some(format!("030{user}").into_bytes());
        self.line.called_number = (subscriber == OUTGOING && self.v3.is_none()).then(|| b"0800".to_vec());
        if !self.line.place_call(now, local, serial, client) {
            self.subscribers[subscriber] =
                SubscriberDialState::Waiting { until: now + Duration::from_secs(1) };
            return;
        }
        self.subscribers[subscriber] = SubscriberDialState::Calling;
        self.by_call.insert(local, subscriber);
        self.events.push(ObservedEvent::CallPlaced { lac: self.number, serial, user });
    }

    fn end_call(&mut self, now: Duration, session: SessionId, loss: LossReason) {
        let Some(call) = self.line.calls.remove(&session) else {
            return;
        };
        let is_up = call.client.is_up();
        let before = call.client.events.into_iter().filter_map(|event| match event {
            ClientEvent::Down(why) => Some(LossReason::from(why)),
            ClientEvent::Up(_) | ClientEvent::Over => None,
        });
        for loss in before.chain(is_up.then_some(loss)) {
            self.events.push(ObservedEvent::ClientDown { lac: self.number, serial: call.serial, loss });
        }
        self.events.push(ObservedEvent::CallEnded { serial: call.serial });
        if let Some(subscriber) = self.by_call.remove(&session) {
            // The node has discarded this hang-up. A redial would replace the stale session, and so hide
            // whether the LNS finds it with LCP echoes.
            self.subscribers[subscriber] =
                match is_up && self.in_ride_through && self.rng.happens(NO_REDIAL_PER_MILLE) {
                    true => SubscriberDialState::Away,
                    false => SubscriberDialState::Waiting { until: now + self.rng.millis(500, 4_000) },
                };
        }
    }

    fn end_calls(&mut self, now: Duration, loss: &LossReason) {
        let sessions: Vec<_> = self.line.calls.keys().copied().collect();
        for session in sessions {
            self.end_call(now, session, loss.clone());
        }
    }

    fn end_tunnel(&mut self, now: Duration, loss: LossReason) {
        self.end_calls(now, &loss);
        if loss != LossReason::Intended {
            self.events.push(ObservedEvent::TunnelLost { lac: self.number, attempt: self.attempt, loss });
        }
        self.established = false;
        self.reopen_at = (!self.has_left).then(|| now + self.rng.millis(500, 3_000));
    }

    fn transmit(&mut self, now: Duration) {
        let (first, mut current) = (self.out.len(), 0);
        let lingering = self.lingering.iter_mut().map(|(_, connection)| connection);
        for connection in lingering.chain([&mut self.line.connection]) {
            // The current tunnel comes last. The header of an SCCRQ does not tell it from the others.
            current = self.out.len();
            // Discard the events of closed tunnels.
            while connection.poll_event().is_some() {}
            connection.accept(now, connection.progress());
            while let Some(datagram) = connection.poll_transmit(now) {
                self.out.push(datagram);
            }
        }
        self.note_sent(now, first);
        if self.reopen_at.is_none() && !self.has_left {
            let sent = |datagram: &Vec<u8>| {
                ObservedEvent::of_sent(Peer::Lac(self.number), &self.line.connection, datagram)
            };
            self.events.extend(self.out[current..].iter().filter_map(sent));
        }
    }
}
