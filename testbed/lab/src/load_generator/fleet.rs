//! State of all LACs, tunnels and subscribers of one load generator, without I/O.
//!
//! ```text
//!  datagram ──> tunnel (channel, calls) ────> events ────> subscriber ──> PPP client ──> frames
//!                                                                                          │
//!  outbox <── flush of the tunnel's channel  <──────────────────────────── data header <───┘
//! ```
//!
//! Tunnels and subscribers refer to each other by index. Each is found with one lookup from a datagram's IDs.

mod calls;
mod dial;
mod liveness_check;
mod outage_mark;
mod probe;
mod report;
#[cfg(test)]
mod tests;

use std::collections::{HashMap, HashSet, VecDeque};
use std::net::{Ipv4Addr, SocketAddr};
use std::sync::Arc;
use std::time::Duration;

use holdfast_protocol::header::{self, ControlPacket, DataHeader, DataPacket, Packet};
use holdfast_protocol::{Secret, TunnelId};
use rand::rngs::StdRng;
use rand::{RngExt, SeedableRng};

use super::channel::MessageTag;
use super::impairment::Impairment;
use super::json_messages::{Event, ProtocolMilestone};
use super::plan::LoadGeneratorConfig;
use super::subscriber::Subscriber;
use super::timers::{TimerOwner, Timers};
use super::tunnel::{LacSettings, Tunnel, TunnelEvent};
use dial::DialSchedule;
pub(crate) use liveness_check::FastPingSettings;
use liveness_check::LivenessCheck;
use outage_mark::OutageMeasurement;
use probe::HelloScheduler;
use report::RunningTotals;

/// A datagram to send from a LAC's socket.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct DatagramToSend {
    pub lac: u16,
    pub to: SocketAddr,
    pub octets: Vec<u8>,
}

/// All simulated LACs, tunnels and subscribers of one load generator.
#[derive(Debug)]
pub struct LacFleet {
    plan: LoadGeneratorConfig,
    rng: StdRng,
    /// Settings of each LAC.
    traits: Vec<LacSettings>,
    /// One for each LAC in L2TPv3, and none in L2TPv2.
    translators: Vec<crate::caller::v3::V2ToV3Translator>,
    /// For each LAC, a map from local tunnel ID to tunnel index.
    ids: Vec<HashMap<TunnelId, u32>>,
    /// The ordinary tunnels, followed by the gap tunnels.
    tunnels: Vec<Tunnel>,
    subscribers: Vec<Subscriber>,
    timers: Timers,
    dialler: DialSchedule,
    check: Option<LivenessCheck>,
    /// Subscribers that ping at a higher rate.
    fast: FastPingSettings,
    probers: Vec<HelloScheduler>,
    /// Fixed retransmission interval of the tunnels that measure control gaps.
    repeat: Option<Duration>,
    mark: Option<OutageMeasurement>,
    hold: bool,
    /// Subscriber index by assigned address.
    addresses: HashMap<Ipv4Addr, u32>,
    outbox: VecDeque<DatagramToSend>,
    events: VecDeque<Event>,
    moments: [u64; ProtocolMilestone::ALL.len()],
    /// Tunnels whose protocol events count towards a trigger (`Command::Trigger`, which can kill a node).
    /// `None` means all tunnels.
    watched: Option<HashSet<u32>>,
    counts: RunningTotals,
    serial: u32,
    /// Output buffer for PPP clients, reused to avoid allocations.
    frames: Vec<Vec<u8>>,
}

impl LacFleet {
    /// Creates the LACs and subscribers that `plan` describes. No call is placed yet.
    pub fn new(plan: LoadGeneratorConfig) -> Self {
        let secret = plan.secret.as_deref().filter(|_| plan.l2tpv3.is_none()).map(Secret::new);
        let traits = (0..plan.lacs)
            .map(|lac| LacSettings {
                host_name: plan.host_name(lac),
                secret: secret.clone(),
                trusting: plan.trusting,
                profile: plan.profile(lac),
            })
            .collect();
        let lac_of = |tunnel: u32| (tunnel % u32::from(plan.lacs.max(1))) as u16;
        let tunnels = (0..plan.tunnels + plan.gap_tunnels)
            .map(|index| Tunnel::new(lac_of(index), plan.target))
            .collect();
        let subscribers = subscribers(&plan);
        Self {
            rng: StdRng::seed_from_u64(plan.seed),
            traits,
            translators: (0..plan.lacs).filter_map(|_| plan.translator()).collect(),
            ids: vec![HashMap::new(); usize::from(plan.lacs)],
            tunnels,
            subscribers,
            timers: Timers::default(),
            dialler: DialSchedule::default(),
            check: None,
            fast: FastPingSettings::default(),
            probers: Vec::new(),
            repeat: None,
            mark: None,
            hold: false,
            addresses: HashMap::new(),
            outbox: VecDeque::new(),
            events: VecDeque::new(),
            moments: [0; ProtocolMilestone::ALL.len()],
            watched: None,
            counts: RunningTotals::default(),
            serial: 0,
            frames: Vec::new(),
            plan,
        }
    }

    pub fn plan(&self) -> &LoadGeneratorConfig {
        &self.plan
    }

    /// Records the network impairment, which determines whether duplicate PPP packets are expected.
    pub(crate) fn set_impairment(&mut self, impairment: Impairment) {
        self.plan.impairment = impairment;
    }

    /// Returns how often the event `moment` has occurred.
    pub(crate) fn milestone_count(&self, moment: ProtocolMilestone) -> u64 {
        self.moments[moment as usize]
    }

    /// Counts trigger events only on the given tunnels, each identified by its LAC index and local tunnel ID.
    /// `None` means all tunnels.
    pub fn watch(&mut self, tunnels: Option<&[(u16, u16)]>) {
        let index = |(lac, id): &(u16, u16)| {
            let ids = self.ids.get(usize::from(*lac))?;
            ids.get(&TunnelId::new(*id)?).copied()
        };
        self.watched = tunnels.map(|tunnels| tunnels.iter().filter_map(index).collect());
    }

    fn count_milestone(&mut self, tunnel: u32, moment: ProtocolMilestone) {
        let counts = self.watched.as_ref().is_none_or(|watched| watched.contains(&tunnel));
        self.moments[moment as usize] += u64::from(counts);
    }

    /// Processes a datagram received on a LAC's socket.
    pub fn handle_datagram(&mut self, now: Duration, lac: u16, from: SocketAddr, octets: &[u8]) {
        self.counts.received += 1;
        let translated =
            self.translators.get_mut(usize::from(lac)).map(|v3| v3.incoming(octets).unwrap_or_default());
        match header::decode(translated.as_deref().unwrap_or(octets)) {
            Ok(Packet::Control(packet)) => self.handle_control(now, lac, from, &packet),
            Ok(Packet::Data(packet)) => self.handle_data(now, lac, &packet),
            Err(_) => self.counts.undecodable += 1,
        }
    }

    /// Returns when to call `handle_timeout` next.
    pub fn poll_timeout(&self) -> Option<Duration> {
        let check = self.check.as_ref().map(LivenessCheck::poll_timeout);
        let dialler = self.dialler.poll_timeout(self.counts.pending);
        let prober = self.probers.iter().map(HelloScheduler::poll_timeout).min();
        [self.timers.poll_timeout(), dialler, check, prober].into_iter().flatten().min()
    }

    pub fn handle_timeout(&mut self, now: Duration) {
        while let Some((due, owner)) = self.timers.take_due(now) {
            match owner {
                TimerOwner::Tunnel(index) => {
                    if self.tunnels[index as usize].timer.take(due) {
                        self.handle_tunnel_timeout(now, index);
                    }
                }
                TimerOwner::Subscriber(index) => {
                    if self.subscribers[index as usize].reminder.take(due) {
                        self.handle_subscriber_timeout(now, index);
                    }
                }
            }
        }
        self.continue_dialling(now);
        self.continue_check(now);
        self.continue_probing(now);
    }

    /// Returns the next datagram to send.
    pub fn poll_transmit(&mut self) -> Option<DatagramToSend> {
        let mut transmit = self.outbox.pop_front()?;
        if let Some(v3) = self.translators.get_mut(usize::from(transmit.lac)) {
            transmit.octets =
                v3.outgoing(&transmit.octets).expect("a LAC uses only IDs that the LNS has assigned");
        }
        self.counts.sent += 1;
        Some(transmit)
    }

    /// Returns the next event to report.
    pub fn poll_event(&mut self) -> Option<Event> {
        self.events.pop_front()
    }

    fn handle_control(&mut self, now: Duration, lac: u16, from: SocketAddr, packet: &ControlPacket<'_>) {
        let Some(index) = self.tunnel_of(lac, packet.header.tunnel) else {
            self.counts.stray += 1;
            return;
        };
        let tunnel = &mut self.tunnels[index as usize];
        if tunnel.peer().is_none() {
            // RFC 2661 §8.1: the LNS may reply from another port, which the tunnel then uses.
            tunnel.remote = from;
        } else if tunnel.remote != from {
            self.counts.stray += 1;
            return;
        }
        let mut events = Vec::new();
        tunnel.handle_control(now, &self.traits[usize::from(lac)], packet, &mut events);
        self.process_tunnel_events(now, index, events);
    }

    fn handle_data(&mut self, now: Duration, lac: u16, packet: &DataPacket<'_>) {
        let found = self.tunnel_of(lac, packet.tunnel).and_then(|index| {
            let tunnel = &mut self.tunnels[index as usize];
            tunnel.note_received(now);
            tunnel.subscriber(packet.session?)
        });
        let Some(subscriber) = found else {
            self.counts.stray += 1;
            return;
        };
        self.check_sequence_number(subscriber, packet.ns);
        self.handle_ppp(now, subscriber, packet.ns.is_some(), packet.payload);
    }

    /// Counts missing and repeated sequence numbers if the call requires sequencing.
    fn check_sequence_number(&mut self, subscriber: u32, ns: Option<u16>) {
        let call = self.subscribers[subscriber as usize].call.as_mut();
        let Some(numbers) = call.and_then(|call| call.seen_ns.as_mut()) else {
            return;
        };
        match ns {
            Some(ns) => self.counts.seq_repeated += u64::from(!numbers.insert(ns)),
            None => self.counts.seq_missing += 1,
        }
    }

    fn tunnel_of(&self, lac: u16, id: Option<TunnelId>) -> Option<u32> {
        self.ids[usize::from(lac)].get(&id?).copied()
    }

    fn handle_tunnel_timeout(&mut self, now: Duration, index: u32) {
        let mut events = Vec::new();
        self.tunnels[index as usize].handle_timeout(now, &mut events);
        self.process_tunnel_events(now, index, events);
    }

    fn handle_subscriber_timeout(&mut self, now: Duration, index: u32) {
        self.drive_client(now, index, |client, ctx| client.handle_timeout(ctx));
        self.send_due_ping(now, index);
        self.run_redial_timer(now, index);
        self.schedule_subscriber_timer(index);
    }

    /// Handles a tunnel's events, then sends its pending datagrams.
    fn process_tunnel_events(&mut self, now: Duration, index: u32, events: Vec<TunnelEvent>) {
        for event in events {
            self.handle_tunnel_event(now, index, event);
        }
        self.flush_tunnel(now, index);
    }

    fn flush_tunnel(&mut self, now: Duration, index: u32) {
        while let Some(departure) = self.tunnels[index as usize].poll_transmit(now) {
            if let Some(mark) = self.mark.as_mut().filter(|_| departure.hello) {
                mark.note_hello_sent(index, now);
            }
            if let Some(tag) = departure.first {
                self.count_milestone(index, ProtocolMilestone::ControlSent);
                start_setup_timing(&mut self.subscribers, &mut self.counts, tag, now);
            }
            let tunnel = &self.tunnels[index as usize];
            self.outbox.push_back(DatagramToSend {
                lac: tunnel.lac,
                to: tunnel.remote,
                octets: departure.octets,
            });
        }
        let tunnel = &mut self.tunnels[index as usize];
        let due = tunnel.poll_timeout();
        self.timers.schedule(TimerOwner::Tunnel(index), &mut tunnel.timer, due);
    }

    fn schedule_subscriber_timer(&mut self, index: u32) {
        let subscriber = &mut self.subscribers[index as usize];
        let due = subscriber.poll_timeout();
        self.timers.schedule(TimerOwner::Subscriber(index), &mut subscriber.reminder, due);
    }

    /// Encapsulates a subscriber's PPP frame and queues it for sending.
    fn send_frame(&mut self, index: u32, frame: &[u8]) {
        let subscriber = &mut self.subscribers[index as usize];
        let tunnel = &self.tunnels[subscriber.tunnel as usize];
        let Some(call) = &mut subscriber.call else { return };
        let (Some(peer_tunnel), Some(session)) = (tunnel.peer(), call.peer) else {
            return;
        };
        let ns = call.sequenced.then_some(call.data_ns);
        call.data_ns = call.data_ns.wrapping_add(u16::from(call.sequenced));
        let header = DataHeader { ns, ..DataHeader::short(peer_tunnel, session) };
        let octets = header.message(frame).expect("the frame fits in a data message");
        self.outbox.push_back(DatagramToSend { lac: tunnel.lac, to: tunnel.remote, octets });
    }

    /// Returns a random tunnel ID that this LAC is not using.
    fn unused_tunnel_id(&mut self, lac: u16) -> TunnelId {
        let used = &self.ids[usize::from(lac)];
        loop {
            let id = TunnelId::new(self.rng.random_range(1..=u16::MAX)).expect("not zero");
            if !used.contains_key(&id) {
                return id;
            }
        }
    }
}

fn subscribers(plan: &LoadGeneratorConfig) -> Vec<Subscriber> {
    let shared = Arc::new(plan.login(0));
    let same = !plan.user.contains('%') && !plan.password.contains('%');
    let login = |number| {
        if same { shared.clone() } else { Arc::new(plan.login(number)) }
    };
    let tunnel =
        |number| if number < plan.gap_tunnels { plan.tunnels + number } else { number % plan.tunnels.max(1) };
    (0..plan.sessions).map(|number| Subscriber::new(tunnel(number), login(number))).collect()
}

/// Starts timing a call's setup when its ICRQ is first sent.
fn start_setup_timing(
    subscribers: &mut [Subscriber],
    counts: &mut RunningTotals,
    tag: MessageTag,
    now: Duration,
) {
    let MessageTag::Call(index) = tag else { return };
    if let Some(call) = &mut subscribers[index as usize].call {
        call.requested_at = Some(now);
        counts.first_icrq.get_or_insert(now);
    }
}
