//! The root actor of one Arbiter: it receives what its packet thread and the table's thread have for it, finds the actor that
//! is meant, keeps the timer table and lets tunnels be born.
//!
//! Should it die, the server starts another one on a new Arbiter: the inbox outlives it, and every tunnel of the shard is
//! reclaimed and born from its row.

use std::pin::Pin;
use std::rc::Rc;
use std::sync::Arc;
use std::task::{Context as TaskContext, Poll};
use std::time::Duration;

use actix::prelude::*;
use holdfast_cluster::commands::Reclaim;
use holdfast_cluster::records::{Reason, TunnelState};
use holdfast_cluster::{Initiator, Refusal};
use holdfast_ppp::Seed;
use holdfast_protocol::{Group, SessionId, TunnelId};
use tokio::sync::{Mutex, OwnedMutexGuard, oneshot};

use super::accept;
use super::context::{ShardContext, Shared, TimerKey};
use super::relay;
use super::session;
use super::sites;
use super::tunnel::{self, TunnelActor};
use crate::io::inbound::is_terminate_request;
use crate::io::{Inbound, Pulse, clock};
use crate::lns::kind::SessionKind;
use crate::members::relayed;
use crate::messages::{Image, Inbox, SessionOrder, ShardInput, TunnelOrder};
use crate::metrics::{Counter, Limit};
use crate::table::ReplyTo;

/// How often the timer table is looked at.
const TURN: Duration = Duration::from_millis(10);

/// Packets handled before the table's verdicts are looked at again.
const PACKETS_PER_TURN: usize = 256;

/// One thing out of an inbox.
#[derive(Debug)]
enum Arrival {
    Input(ShardInput),
    Packet(Inbound),
    /// See [`super::stale`].
    StalePacket,
}

/// The inbox as a stream; verdicts first, since they set held output free.
struct Arrivals {
    inbox: OwnedMutexGuard<Inbox>,
    packets_in_turn: usize,
    /// One bit for each of the last packets: set unless the packet was an SCCRQ.
    of_tunnels: u64,
    context: Rc<ShardContext>,
}

impl Arrivals {
    fn classify(&mut self, packet: Inbound) -> Arrival {
        self.note_backlog(&packet);
        let mut stale = self.context.stale.borrow_mut();
        match stale.is_stale(clock::since_boot(), &packet, self.inbox.packets.len()) {
            true => Arrival::StalePacket,
            false => Arrival::Packet(packet),
        }
    }

    /// Estimates how many packets of admitted tunnels wait. SCCRQs do not count, or a flood of them would keep all LACs out.
    fn note_backlog(&mut self, taken: &Inbound) {
        let is_of_tunnel = relayed::tunnel_of(taken).is_some();
        self.of_tunnels = self.of_tunnels << 1 | u64::from(is_of_tunnel);
        let share = self.of_tunnels.count_ones() as usize;
        self.context
            .backlog
            .set(self.inbox.packets.len() * share / u64::BITS as usize);
    }
}

impl tokio_stream::Stream for Arrivals {
    type Item = Arrival;

    fn poll_next(mut self: Pin<&mut Self>, task: &mut TaskContext<'_>) -> Poll<Option<Arrival>> {
        if let Poll::Ready(input) = self.inbox.inputs.poll_recv(task) {
            return Poll::Ready(input.map(Arrival::Input));
        }
        if self.packets_in_turn >= PACKETS_PER_TURN {
            self.packets_in_turn = 0;
            task.waker().wake_by_ref();
            return Poll::Pending;
        }
        self.packets_in_turn += 1;
        let packet = std::task::ready!(self.inbox.packets.poll_recv(task));
        Poll::Ready(packet.map(|packet| self.classify(packet)))
    }
}

/// See the module.
#[derive(Debug)]
pub struct ShardActor {
    context: Rc<ShardContext>,
    inbox: Arc<Mutex<Inbox>>,
    /// Who watches over the threads hears of this one whenever it handles something, its timers at least.
    pulse: Arc<Pulse>,
    /// Dropped with the actor: that is how its end is noticed.
    _alive: oneshot::Sender<()>,
}

impl ShardActor {
    /// A shard without tunnels; they are born by [`bear_all`]. `alive` is dropped with the actor.
    pub fn new(
        shared: Arc<Shared>,
        index: usize,
        seed: Seed,
        inbox: Arc<Mutex<Inbox>>,
        alive: oneshot::Sender<()>,
        pulse: Arc<Pulse>,
    ) -> Self {
        Self {
            context: Rc::new(ShardContext::new(shared, index, seed)),
            inbox,
            pulse,
            _alive: alive,
        }
    }

    fn on_input(&self, input: ShardInput) {
        match input {
            ShardInput::ChangeVerdict {
                tunnel,
                life,
                revision,
                refusal,
            } => {
                let verdict = tunnel::Verdict {
                    life,
                    revision,
                    refusal,
                };
                self.to_tunnel(tunnel, verdict);
            }
            ShardInput::RemovalVerdict { tunnel, refusal } => {
                self.to_tunnel(tunnel, tunnel::Removed { refusal })
            }
            ShardInput::Birth {
                tunnel,
                image,
                refusal,
            } => self.on_birth(tunnel, image, refusal),
            ShardInput::GroupTaken { group } => self.on_group_taken(group),
            ShardInput::Replay { group } => self.replay(group),
            ShardInput::SessionBirth { tunnel, session, row } => match row {
                Some(row) => session::start_again(&self.context, tunnel, session, row),
                None => session::stop(&self.context, tunnel, session),
            },
            ShardInput::Replaced { tunnel, session } => {
                self.to_tunnel(tunnel, TunnelOrder::ClearReplaced(session))
            }
            ShardInput::Control { tunnel, datagram } => {
                self.to_tunnel(tunnel, tunnel::Datagram(None, datagram))
            }
            ShardInput::Tunnel { tunnel, order } => self.on_tunnel_order(tunnel, order),
            ShardInput::Session {
                tunnel,
                session,
                order,
            } => self.to_session(tunnel, session, order),
            ShardInput::InjectPanic => panic!("injected into shard {}", self.context.index),
        }
    }

    fn on_tunnel_order(&self, tunnel: TunnelId, order: TunnelOrder) {
        match order {
            // The table has it, and its birth is on its way here.
            TunnelOrder::Bring(bring) if !self.context.tunnels.borrow().contains_key(&tunnel) => {
                tunnel::not_brought(&self.context.shared, &bring.caller, Reason::default());
            }
            order => self.to_tunnel(tunnel, order),
        }
    }

    /// Straight from this node's packet thread, or by way of another node.
    fn on_packet(&self, packet: Inbound) {
        match packet {
            Inbound::Relayed { epoch, message } => {
                if let Some(packet) = relay::taken_in(&self.context, epoch, *message) {
                    self.handle_packet(packet, true);
                }
            }
            packet => match relayed::tunnel_of(&packet) {
                Some(tunnel) if !self.context.shared.table.published().owns(tunnel) => {
                    relay::away(&self.context, tunnel, packet);
                }
                Some(tunnel) if relay::is_for_next_owner(&self.context, tunnel, &packet) => {
                    relay::keep_for_next_owner(&self.context, tunnel, packet);
                }
                _ => self.handle_packet(packet, false),
            },
        }
    }

    /// For a tunnel of this node.
    fn handle_packet(&self, packet: Inbound, relayed: bool) {
        match packet {
            Inbound::Relayed { .. } => {}
            Inbound::Disconnect {
                tunnel,
                session: Some(session),
            } => self.to_session(tunnel, session, SessionOrder::administrative_end()),
            Inbound::Disconnect {
                tunnel,
                session: None,
            } => self.to_tunnel(tunnel, TunnelOrder::administrative_end()),
            Inbound::Control {
                tunnel: 0,
                from,
                to,
                datagram,
            } => {
                accept::on_sccrq(&self.context, from, to, &datagram, relayed);
            }
            Inbound::Control {
                tunnel,
                from,
                datagram,
                ..
            } => {
                let Some(tunnel) = TunnelId::new(tunnel) else {
                    return;
                };
                let Some(address) = self.context.tunnels.borrow().get(&tunnel).cloned() else {
                    // The packet thread knows the tunnel, so the table has it: its birth got lost.
                    reclaim_tunnel(&self.context.shared, tunnel);
                    return;
                };
                if address.try_send(tunnel::Datagram(Some(from), datagram)).is_err() {
                    self.context.shared.metrics.hit(Limit::Mailbox);
                }
            }
            Inbound::Ppp {
                tunnel,
                session,
                frame,
            } => {
                if self.context.closing.borrow().contains(&tunnel) {
                    return;
                }
                let Some(address) = self.context.sessions.borrow().get(&(tunnel, session)).cloned() else {
                    return self.keep_early(tunnel, session, frame);
                };
                if address.try_send(session::Frame(frame)).is_err() {
                    self.context.shared.metrics.hit(Limit::Mailbox);
                }
            }
            Inbound::SequenceLow { tunnel, session, .. } => {
                self.to_session(tunnel, session, SessionOrder::ReserveSequence);
            }
        }
    }

    /// A frame of a session that has no actor: the table has it before its LAC knows its id, and one that it does not have is over.
    fn keep_early(&self, tunnel: TunnelId, session: SessionId, frame: Vec<u8>) {
        let facts = self.context.shared.directory.session(tunnel, session);
        // What another LNS says before the packet threads know to whom.
        if let Some((caller, _)) = facts
            .as_ref()
            .and_then(|facts| SessionKind::of(&facts.row).caller())
        {
            // Only a copy, which the subscriber must not get twice.
            if !is_terminate_request(&frame) {
                session::send(&self.context, caller, frame);
            }
            return;
        }
        let (now, is_known) = (self.context.now().monotonic, facts.is_some());
        let mut early = self.context.early.borrow_mut();
        let kept = is_known && early.keep(now, (tunnel, session), frame);
        self.context.shared.metrics.count(match kept {
            true => Counter::PppEarly,
            false => Counter::PppUnknownSession,
        });
    }

    /// Nothing is said to any peer: the new owner does.
    fn on_group_taken(&self, group: Group) {
        let published = self.context.shared.table.published();
        if published.own_groups().any(|own| own == group) {
            self.context.taken.borrow_mut().insert(group, self.context.now());
        } else {
            self.pass_early_on(group);
        }
        let of_group: Vec<_> = {
            let tunnels = self.context.tunnels.borrow();
            tunnels
                .keys()
                .filter(|tunnel| tunnel.group() == group)
                .copied()
                .collect()
        };
        for tunnel in of_group {
            tunnel::stop(&self.context, tunnel);
        }
    }

    /// First frames of sessions that will be born at the next owner.
    fn pass_early_on(&self, group: Group) {
        let now = self.context.now().monotonic;
        let early = self.context.early.borrow_mut().take_group(now, group);
        for ((tunnel, session), frame) in early {
            let packet = Inbound::Ppp {
                tunnel,
                session,
                frame,
            };
            relay::away(&self.context, tunnel, packet);
        }
    }

    /// The births of a taken group are done: what has waited for it is handled.
    fn replay(&self, group: Group) {
        for packet in relay::on_group_taken(&self.context, group) {
            self.handle_packet(packet, true);
        }
    }

    fn on_birth(&self, tunnel: TunnelId, image: Option<Box<Image>>, refusal: Option<Refusal>) {
        match image {
            Some(image) => {
                if image.row.state() == TunnelState::HalfOpen && image.row.initiator() == Initiator::Peer {
                    let born = (self.context.now().monotonic, tunnel);
                    self.context.half_open.borrow_mut().push_back(born);
                }
                tunnel::start(&self.context, *image);
            }
            None => match refusal {
                // A tunnel that was to be born again is gone from the table.
                None | Some(Refusal::NoTunnel(_)) => tunnel::stop(&self.context, tunnel),
                // A new one whose id or key somebody else was given meanwhile, or a life that is over already.
                Some(refusal) => {
                    self.context.shared.metrics.count(Counter::TunnelsNotBorn);
                    tracing::debug!(%tunnel, %refusal, "the session table rejected the new tunnel");
                }
            },
        }
    }

    /// To a tunnel's actor. Not bounded by its mailbox: what comes this way must not be lost, and is bounded at its origin.
    fn to_tunnel<M>(&self, tunnel: TunnelId, message: M)
    where
        M: Message + Send + 'static,
        M::Result: Send,
        TunnelActor: Handler<M>,
    {
        if let Some(address) = self.context.tunnels.borrow().get(&tunnel) {
            address.do_send(message);
        }
    }

    fn to_session(&self, tunnel: TunnelId, session: SessionId, order: SessionOrder) {
        if let Some(address) = self.context.sessions.borrow().get(&(tunnel, session)) {
            address.do_send(order);
        }
    }

    /// Who has much to do hangs as little as who has nothing to do.
    fn beat(&self) {
        let now = clock::since_boot();
        self.pulse.beat(now);
        self.context.stale.borrow_mut().note_running(now);
    }

    fn wake_due(&self) {
        self.beat();
        let now = self.context.now().monotonic;
        relay::expire(&self.context);
        accept::make_room(&self.context);
        accept::serve_waiting(&self.context);
        sites::look(&self.context);
        loop {
            let due = self.context.timers.borrow_mut().pop_due(now);
            match due {
                None => return,
                Some(TimerKey::Tunnel(tunnel)) => self.to_tunnel(tunnel, tunnel::Wake),
                Some(TimerKey::Session(tunnel, session)) => {
                    self.to_session(tunnel, session, SessionOrder::Wake);
                }
            }
        }
    }
}

impl Actor for ShardActor {
    type Context = Context<Self>;

    fn started(&mut self, ctx: &mut Self::Context) {
        ctx.run_interval(TURN, |shard, _| shard.wake_due());
        // The inbox is free once the shard's earlier actor, if any, is gone.
        let inbox = self.inbox.clone().lock_owned();
        ctx.wait(
            actix::fut::wrap_future(inbox).map(|inbox, shard: &mut Self, ctx: &mut Self::Context| {
                ctx.add_stream(Arrivals {
                    inbox,
                    packets_in_turn: 0,
                    of_tunnels: 0,
                    context: shard.context.clone(),
                });
            }),
        );
    }
}

impl StreamHandler<Arrival> for ShardActor {
    fn handle(&mut self, arrival: Arrival, _: &mut Self::Context) {
        self.beat();
        match arrival {
            Arrival::Input(input) => self.on_input(input),
            Arrival::Packet(packet) => self.on_packet(packet),
            Arrival::StalePacket => self.context.shared.metrics.count(Counter::SetupStale),
        }
    }

    /// Both ends of the inbox are closed: the node ends.
    fn finished(&mut self, ctx: &mut Self::Context) {
        ctx.stop();
    }
}

/// Lets every tunnel of a shard be born: at the start of the process under the lives that the table names, after the death of
/// the shard's actors under new ones. To be awaited before the shard's actor starts: a tunnel that it accepts meanwhile would
/// be born twice.
pub async fn bear_all(shared: &Arc<Shared>, index: usize, reclaim: bool) {
    let shards = shared.shards.len();
    let node = shared.clone();
    let asked = shared.table.ask(move |table| {
        for (tunnel, _) in table
            .tunnels()
            .filter(|(tunnel, _)| tunnel.shard(shards) == index && node.table.published().owns(*tunnel))
        {
            if reclaim {
                reclaim_tunnel(&node, tunnel);
            } else {
                let image = Image::of(table, tunnel).map(Box::new);
                node.shards[index].send(ShardInput::Birth {
                    tunnel,
                    image,
                    refusal: None,
                });
            }
        }
    });
    if asked.await.is_none() {
        tracing::error!(
            shard = index,
            "cannot restore this shard's tunnels: the session table does not answer"
        );
    }
}

/// Proposes a new life for a tunnel; the shard lets it be born when the table has accepted it.
pub fn reclaim_tunnel(shared: &Shared, tunnel: TunnelId) {
    let Some(life) = shared.new_life(tunnel) else {
        return;
    };
    let command = Reclaim {
        tunnel_id: u32::from(tunnel.get()),
        life: life.get(),
    };
    shared
        .table
        .propose(ReplyTo::Birth { tunnel, key: None }, command);
}
