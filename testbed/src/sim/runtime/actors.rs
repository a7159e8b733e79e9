//! Simulates actix for one shard: mailboxes, delayed messages and supervision.

use std::cell::RefCell;
use std::collections::{BTreeMap, VecDeque};
use std::rc::{Rc, Weak};
use std::sync::Arc;
use std::sync::atomic::AtomicBool;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;

use holdfast_cluster::Generation;
use holdfast_control::actors::shard::PACKETS_PER_TURN;
use holdfast_control::actors::{session, tunnel};
use holdfast_control::engine::panic_recovery::catch_panic;
use holdfast_control::engine::{
    ActorMessage, ControlPlaneState, FairInbox, Output, RestoreReason, SessionEngine, SessionInput,
    ShardContext, ShardEngine, TunnelEngine, TunnelInput, handle_lookup, radius_token, restore_tunnels,
};
use holdfast_io::InboundMessage;
use holdfast_io::inbound::INBOUND_CAPACITY;
use holdfast_lns::entropy::SeededRng;
use holdfast_protocol::{SessionIds, TunnelId};
use holdfast_table::messages::{SessionCommand, ShardInput};
use holdfast_telemetry::metrics::{Counter, Limit};
use tokio::sync::mpsc::UnboundedReceiver;

use super::Event;
use super::packets::data_message;

/// Passing an input on costs this much less than handling it.
const DISPATCHES_PER_STEP: u32 = 4;

/// A reference to an actor. As in actix, a stopped actor still handles the messages in its mailbox, but no
/// delayed ones.
#[derive(Clone, Debug)]
enum Actor {
    Tunnel(TunnelId, Rc<RefCell<TunnelEngine>>),
    Session(SessionIds, Rc<RefCell<SessionEngine>>),
}

impl Actor {
    fn is(&self, other: &Self) -> bool {
        match (self, other) {
            (Self::Tunnel(_, one), Self::Tunnel(_, other)) => Rc::ptr_eq(one, other),
            (Self::Session(_, one), Self::Session(_, other)) => Rc::ptr_eq(one, other),
            _ => false,
        }
    }
}

#[derive(Debug)]
pub(super) struct Shard {
    context: Rc<ShardContext>,
    engine: ShardEngine,
    /// Set once the table has restored the shard's tunnels.
    running: Arc<AtomicBool>,
    has_started: bool,
    /// The actor of each tunnel generation (a number that rises whenever the tunnel's actor is restarted).
    /// The creation time in the key distinguishes tunnels that reuse an ID.
    generations: BTreeMap<(TunnelId, u64, Generation), Weak<RefCell<TunnelEngine>>>,
    inputs: UnboundedReceiver<ShardInput>,
    packets: VecDeque<InboundMessage>,
    sorted: FairInbox,
    pub(super) cpu_per_step: Duration,
    /// When the CPU has done the work that it has been given.
    busy_until: Duration,
    /// The packets that the shard's actor has taken since the other actors have emptied their mailboxes.
    packets_in_turn: usize,
    is_timer_due: bool,
    pub(super) tunnels: BTreeMap<TunnelId, Rc<RefCell<TunnelEngine>>>,
    pub(super) sessions: BTreeMap<SessionIds, Rc<RefCell<SessionEngine>>>,
    messages: VecDeque<(Actor, ActorMessage)>,
    /// Delayed messages, sorted by due time and then by scheduling order.
    delayed: BTreeMap<(Duration, u64), (Actor, ActorMessage)>,
    scheduled: u64,
    rng: SeededRng,
}

impl Shard {
    pub(super) fn new(
        shared: Arc<ControlPlaneState>,
        index: usize,
        inputs: UnboundedReceiver<ShardInput>,
        mut rng: SeededRng,
    ) -> Self {
        let context = Rc::new(ShardContext::new(shared, index, rng.seed()));
        Self {
            engine: ShardEngine::new(context.clone()),
            context,
            running: Arc::default(),
            has_started: false,
            generations: BTreeMap::new(),
            inputs,
            packets: VecDeque::new(),
            sorted: FairInbox::default(),
            cpu_per_step: Duration::ZERO,
            busy_until: Duration::ZERO,
            packets_in_turn: 0,
            is_timer_due: false,
            tunnels: BTreeMap::new(),
            sessions: BTreeMap::new(),
            messages: VecDeque::new(),
            delayed: BTreeMap::new(),
            scheduled: 0,
            rng,
        }
    }

    /// Restarts the shard: drops all its actors, and asks the session table to restore its tunnels. Queued
    /// inputs are kept.
    pub(super) fn restore(&mut self, why: RestoreReason) {
        let (shared, index) = (self.context.shared.clone(), self.context.index);
        self.context = Rc::new(ShardContext::new(shared.clone(), index, self.rng.seed()));
        self.engine = ShardEngine::new(self.context.clone());
        (self.tunnels, self.sessions, self.messages, self.delayed, self.running) = Default::default();
        self.has_started = false;
        let (restore, runs) = (restore_tunnels(&shared, index, why), self.running.clone());
        shared.table.query(move |table| {
            restore(table);
            runs.store(true, Relaxed);
        });
    }

    pub(super) fn queue_packet(&mut self, packet: InboundMessage) {
        if self.cpu_per_step.is_zero() || self.packets.len() < INBOUND_CAPACITY {
            self.packets.push_back(packet);
        }
    }

    /// The timer of a busy thread waits until the actors have emptied their mailboxes.
    pub(super) fn handle_timeout(&mut self, events: &mut Vec<Event>) {
        self.is_timer_due = !self.cpu_per_step.is_zero() && !self.messages.is_empty();
        if !self.running.load(Relaxed) || self.is_timer_due {
            return;
        }
        let now = self.context.shared.clock.since_boot();
        while let Some(due) = self.delayed.first_entry().filter(|first| first.key().0 <= now) {
            let (actor, message) = due.remove();
            if self.is_running(&actor, &message) {
                self.messages.push_back((actor, message));
            }
        }
        self.engine.handle_timeout();
        self.carry_out(None, events);
    }

    pub(super) fn poll_timeout(&self) -> Option<Duration> {
        let later = self.delayed.first_key_value().map(|((at, _), _)| *at);
        later.into_iter().chain(self.context.poll_timeout()).min()
    }

    /// Handles one input. As in the daemon, the shard's actor empties its inbox before the other actors run.
    pub(super) fn step(&mut self, is_queued: &dyn Fn(u64) -> bool, events: &mut Vec<Event>) -> bool {
        let now = self.context.shared.clock.since_boot();
        if !self.running.load(Relaxed) || self.busy_until > now + ShardEngine::TURN {
            return false;
        }
        if self.messages.is_empty() {
            self.packets_in_turn = 0;
            if self.is_timer_due {
                self.handle_timeout(events);
            }
        }
        let mut cost = self.cpu_per_step / DISPATCHES_PER_STEP;
        if !std::mem::replace(&mut self.has_started, true) {
            self.engine.note_start(self.packets.len() + self.sorted.waiting());
        }
        if let Ok(input) = self.inputs.try_recv() {
            if catch_panic(|| self.engine.handle_input(input)).is_none() {
                self.context.shared.metrics.count(Counter::ArbiterRestarts);
                self.restore(RestoreReason::AfterCrash);
            }
        } else if self.packets_in_turn < PACKETS_PER_TURN
            && let Some(packet) = self.next_packet()
        {
            self.packets_in_turn += 1;
            self.engine.handle_packet(packet, self.packets.len() + self.sorted.waiting());
        } else if let Some((actor, message)) = self.messages.pop_front() {
            cost = self.cpu_per_step;
            self.deliver(&actor, with_radius_state(message, is_queued), events);
        } else {
            return false;
        }
        self.busy_until = self.busy_until.max(now) + cost;
        self.carry_out(None, events);
        true
    }

    fn next_packet(&mut self) -> Option<InboundMessage> {
        self.sorted.fill(&self.context, self.packets.len(), || self.packets.pop_front());
        self.sorted.pop().or_else(|| self.packets.pop_front())
    }

    pub(super) fn at_tunnel(
        &mut self,
        id: TunnelId,
        act: impl FnOnce(&mut TunnelEngine),
        events: &mut Vec<Event>,
    ) {
        if let Some(engine) = self.tunnels.get(&id).cloned() {
            act(&mut engine.borrow_mut());
            self.carry_out(Some(&Actor::Tunnel(id, engine)), events);
        }
    }

    pub(super) fn at_session(
        &mut self,
        ids: SessionIds,
        act: impl FnOnce(&mut SessionEngine),
        events: &mut Vec<Event>,
    ) {
        if let Some(engine) = self.sessions.get(&ids).cloned() {
            act(&mut engine.borrow_mut());
            self.carry_out(Some(&Actor::Session(ids, engine)), events);
        }
    }

    fn deliver(&mut self, actor: &Actor, message: ActorMessage, events: &mut Vec<Event>) {
        if let (Actor::Tunnel(id, engine), ActorMessage::Tunnel(_, TunnelInput::Restore(image))) =
            (actor, &message)
        {
            let engine = Rc::downgrade(engine);
            let earlier =
                self.generations.insert((*id, image.row.created_ms, image.generation), engine.clone());
            assert!(
                earlier.is_none_or(|earlier| earlier.ptr_eq(&engine)),
                "two actors of tunnel {id} have the same generation"
            );
        }
        match (actor, message) {
            (Actor::Tunnel(id, engine), ActorMessage::Tunnel(_, input)) => {
                let skips = || self.context.shared.metrics.get(Counter::TunnelsResynchronized);
                let before = skips();
                engine.borrow_mut().handle_input(input);
                events.extend((skips() > before).then_some(Event::Skipped(*id)));
            }
            (Actor::Session(_, engine), ActorMessage::Session(ids, input)) => {
                self.observe(ids, &mut engine.borrow_mut(), input, events)
            }
            (_, message) => panic!("an actor scheduled a message for another actor: {message:?}"),
        }
        self.carry_out(Some(actor), events);
    }

    /// Delivers an input to a session, and reports what it has changed.
    fn observe(
        &self,
        ids: SessionIds,
        engine: &mut SessionEngine,
        input: SessionInput,
        events: &mut Vec<Event>,
    ) {
        let directory = &self.context.shared.directory;
        let restores = match &input {
            SessionInput::Restore { .. } => true,
            SessionInput::Recover(_) => engine.core().is_none(),
            SessionInput::Command(SessionCommand::Refused(refused)) => {
                let (user, refusal) = (refused.user.clone(), refused.refusal.clone());
                events.push(Event::Refused { ids, user, refusal });
                refused.row.is_some()
            }
            _ => false,
        };
        let before = directory.address_of(ids);
        engine.handle_input(input);
        events.extend((restores && engine.core().is_some()).then_some(Event::Started(ids)));
        let reserved = directory.address_of(ids).filter(|address| Some(*address) != before);
        events.extend(reserved.map(|address| Event::Granted(ids, address)));
    }

    fn addressee(&self, message: &ActorMessage) -> Option<Actor> {
        Some(match message {
            ActorMessage::Tunnel(id, _) => Actor::Tunnel(*id, self.tunnels.get(id)?.clone()),
            ActorMessage::Session(ids, _) => Actor::Session(*ids, self.sessions.get(ids)?.clone()),
        })
    }

    /// Whether `actor` has not been stopped. `message` is for that actor.
    fn is_running(&self, actor: &Actor, message: &ActorMessage) -> bool {
        self.addressee(message).is_some_and(|current| current.is(actor))
    }

    fn is_mailbox_full(&self, message: &ActorMessage) -> bool {
        let capacity = match message {
            ActorMessage::Tunnel(..) => tunnel::MAILBOX_CAPACITY,
            ActorMessage::Session(..) => session::MAILBOX_CAPACITY,
        };
        let queued = |actor: Actor| self.messages.iter().filter(|(other, _)| other.is(&actor)).count();
        !self.cpu_per_step.is_zero() && self.addressee(message).map(queued) >= Some(capacity)
    }

    fn post(&mut self, message: ActorMessage) {
        self.messages.extend(self.addressee(&message).map(|actor| (actor, message)));
    }

    /// Drains the outputs of `actor`, or of the shard's own engine.
    fn carry_out(&mut self, actor: Option<&Actor>, events: &mut Vec<Event>) {
        let own = || actor.expect("only tunnels and sessions restart or schedule messages").clone();
        while let Some(output) = self.context.poll_output() {
            let (context, clock) = (self.context.clone(), &self.context.shared.clock);
            match output {
                Output::StartTunnel(id) => {
                    _ = self.tunnels.insert(id, Rc::new(TunnelEngine::new(context, id).into()))
                }
                Output::StopTunnel(id) => _ = self.tunnels.remove(&id),
                Output::StartSession(ids) => {
                    _ = self.sessions.insert(ids, Rc::new(SessionEngine::new(context, ids).into()))
                }
                Output::StopSession(ids) => _ = self.sessions.remove(&ids),
                Output::Offer(message) if self.is_mailbox_full(&message) => {
                    context.shared.metrics.hit(Limit::Mailbox)
                }
                Output::Deliver(message) | Output::Offer(message) => self.post(message),
                Output::Later(delay, message) => {
                    self.scheduled += 1;
                    self.delayed.insert((clock.since_boot() + delay, self.scheduled), (own(), message));
                }
                Output::Restart => self.restart(own()),
                Output::Control { tunnel: Some(tunnel), peer: to, datagram: octets, .. }
                    if actor.is_none() =>
                {
                    events.push(Event::RideThroughReply { tunnel, to, octets })
                }
                Output::Control { tunnel, peer: to, datagram: octets, .. } => {
                    events.push(Event::Control { tunnel, to, octets })
                }
                Output::Frame { fresh_until: Some(end), .. } if end < clock.since_boot() => {}
                Output::Frame { route, frame, .. } => events.push(frame_event(actor, &route, frame)),
                Output::AskRadius(request, callback) => match own() {
                    Actor::Session(ids, _) => events.push(Event::RadiusRequest(Some(ids), request, callback)),
                    // The Stop of a failed login outlives its session.
                    Actor::Tunnel(..) => events.push(Event::RadiusRequest(None, request, callback)),
                },
                Output::InspectRadius(ids, login) => {
                    self.post(ActorMessage::Session(ids, SessionInput::RadiusPending(login, None)))
                }
                Output::Resolve(host) => {
                    handle_lookup(&context.shared, &host, Err("there is no DNS server".into()))
                }
            }
        }
    }

    /// A supervisor drops the actor's timers. It restarts only an actor that has not been stopped.
    fn restart(&mut self, actor: Actor) {
        self.delayed.retain(|_, (other, _)| !other.is(&actor));
        let message = match actor {
            Actor::Tunnel(id, _) => ActorMessage::Tunnel(id, TunnelInput::Restarted),
            Actor::Session(ids, _) => ActorMessage::Session(ids, SessionInput::Restarted),
        };
        match self.is_running(&actor, &message) {
            true => self.messages.push_front((actor, message)),
            false => self.messages.retain(|(other, _)| !other.is(&actor)),
        }
    }
}

fn with_radius_state(message: ActorMessage, is_queued: &dyn Fn(u64) -> bool) -> ActorMessage {
    match message {
        ActorMessage::Session(ids, SessionInput::RadiusPending(login, _)) if is_queued(radius_token(ids)) => {
            ActorMessage::Session(ids, SessionInput::RadiusQueued(login))
        }
        message => message,
    }
}

fn frame_event(sender: Option<&Actor>, route: &holdfast_io::PppFrameAddressing, frame: Vec<u8>) -> Event {
    let ids = (route.tunnel, route.session);
    let known = match sender {
        Some(Actor::Session(own, engine)) if *own == ids => {
            engine.borrow().core().map(|core| core.row().clone())
        }
        Some(_) | None => None,
    };
    Event::Frame { ids, to: route.peer, message: data_message(route.encapsulation, &frame), frame, known }
}
