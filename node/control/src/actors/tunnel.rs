//! The shell of one tunnel: feeds its core, carries out its commands, and has it born again when it panics or is deposed.

use std::collections::BTreeSet;
use std::net::SocketAddr;
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

use actix::prelude::*;
use holdfast_cluster::commands::RemoveTunnel;
use holdfast_cluster::records::{Caller, Reason, SessionRow, SessionState, Why};
use holdfast_cluster::{Initiator, Life, Refusal};
use holdfast_protocol::avp::ResultCode;
use holdfast_protocol::iana::{call_result, error_code, stop_result};
use holdfast_protocol::message::Cdn;
use holdfast_protocol::{CloseReason, SessionId, Settings, TunnelId};

use super::context::{ShardContext, Shared, TimerKey};
use super::shard::reclaim_tunnel;
use super::supervision::{PanicHistory, contain};
use super::{accept, dialler, goodbye, session, sites, traced};
use crate::dataplane::TunnelShared;
use crate::lns::kind::{self, SessionKind};
use crate::lns::reason::{self, End};
use crate::lns::terminate_cause;
use crate::lns::tunnel::{
    Birth, CallRefusal, Command, Occurrence, RefusedSession, SessionRequest, Tunnel, tie_breaker,
};
use crate::logging::Escaped;
use crate::members::handover::Word;
use crate::messages::{Image, Onwards, SessionOrder, ShardInput, TunnelOrder, session_row};
use crate::metrics::{Counter, Limit};
use crate::support::words;
use crate::table::ReplyTo;
use crate::throttled;

/// Control messages that may wait for one tunnel; more are dropped and come again.
const MAILBOX: usize = 256;

/// Orders that wait for a tunnel's birth; one more is lost.
const ORDERS_WAITING_MAX: usize = 16;

/// A tunnel that waits for its rebirth asks for it again after this long.
const REBIRTH_RETRY: Duration = Duration::from_secs(1);

/// A control message for the tunnel, with its source if that may differ from the peer.
#[derive(Debug, Message)]
#[rtype(result = "()")]
pub struct Datagram(pub Option<SocketAddr>, pub Vec<u8>);

/// The table's answer to a change.
#[derive(Debug, Message)]
#[rtype(result = "()")]
pub struct Verdict {
    /// Of the core that proposed the change.
    pub life: Life,
    /// Of the change.
    pub revision: u64,
    /// Why not.
    pub refusal: Option<Refusal>,
}

/// The table's answer to the removal of the tombstone.
#[derive(Debug, Message)]
#[rtype(result = "()")]
pub struct Removed {
    /// Why not.
    pub refusal: Option<Refusal>,
}

/// A deadline has come.
#[derive(Debug, Message)]
#[rtype(result = "()")]
pub struct Wake;

/// A session asks its tunnel.
#[derive(Debug, Message)]
#[rtype(result = "()")]
pub struct Ask(pub SessionId, pub SessionRequest);

/// Be born (again) from this.
#[derive(Message)]
#[rtype(result = "()")]
struct Born(Image);

/// See the module.
#[derive(Debug)]
pub struct TunnelActor {
    shard: Rc<ShardContext>,
    id: TunnelId,
    /// `None` while the tunnel waits for its rebirth.
    core: Option<Box<Tunnel>>,
    /// Of the latest core, whether it lives or not. Nothing of an earlier life, nor a second birth into the same one, may
    /// touch the next: two cores of one life would take each other's verdicts for their own.
    life: Option<Life>,
    peer: SocketAddr,
    local: Option<SocketAddr>,
    profile: String,
    initiator: Initiator,
    shared: Option<Arc<TunnelShared>>,
    panics: PanicHistory,
    give_up: bool,
    /// Whether something is under way that another owner would have to begin anew.
    under_way: Word,
    /// Sessions that the latest birth found connected with PPP unfinished: it had begun under another core, or owner.
    begun: BTreeSet<SessionId>,
    /// Orders that came while there was no core.
    waiting: Vec<TunnelOrder>,
    /// Its subscribers are being told that it ends.
    closing: bool,
}

/// Has a tunnel born from its rows; one that is there already is born again.
pub fn start(shard: &Rc<ShardContext>, image: Image) {
    let Some(id) = image.row.id() else { return };
    let known = shard.tunnels.borrow().get(&id).cloned();
    let address = known.unwrap_or_else(|| {
        let context = shard.clone();
        // The supervisor keeps the address alive over restarts (see `give_back`).
        let address = Supervisor::start(move |ctx: &mut Context<TunnelActor>| {
            ctx.set_mailbox_capacity(MAILBOX);
            TunnelActor::unborn(context, id)
        });
        shard.tunnels.borrow_mut().insert(id, address.clone());
        address
    });
    address.do_send(Born(image));
}

/// The tunnel is gone from the table: so are its actor and those of its sessions.
pub fn stop(shard: &Rc<ShardContext>, tunnel: TunnelId) {
    shard.timers.borrow_mut().set(TimerKey::Tunnel(tunnel), None);
    shard.tunnels.borrow_mut().remove(&tunnel);
    shard.closing.borrow_mut().remove(&tunnel);
    stop_sessions(shard, tunnel, |_| true);
}

/// Ends the actors of a tunnel's sessions that are `gone`.
fn stop_sessions(shard: &Rc<ShardContext>, tunnel: TunnelId, gone: impl Fn(SessionId) -> bool) {
    for (_, session) in shard.sessions_of(tunnel) {
        if gone(session) {
            session::stop(shard, tunnel, session);
        }
    }
}

/// Tells a session that no call carries it, for this reason; without one it may ask again at once.
pub fn not_brought(shared: &Shared, caller: &Caller, reason: Reason) {
    if let Some((tunnel, session)) = caller.ids() {
        let onwards = Onwards {
            attempt: caller.attempt,
            outcome: Err(Arc::new(reason)),
        };
        shared.shard_of(tunnel).send(ShardInput::Session {
            tunnel,
            session,
            order: SessionOrder::Onwards(Box::new(onwards)),
        });
    }
}

impl TunnelActor {
    fn unborn(shard: Rc<ShardContext>, id: TunnelId) -> Self {
        let departures = shard.shared.gate.departures.clone();
        Self {
            under_way: Word::new(departures, id.group()),
            shard,
            id,
            begun: BTreeSet::new(),
            waiting: Vec::new(),
            closing: false,
            core: None,
            life: None,
            peer: SocketAddr::from(([0, 0, 0, 0], 0)),
            local: None,
            profile: String::new(),
            initiator: Initiator::Peer,
            shared: None,
            panics: PanicHistory::default(),
            give_up: false,
        }
    }

    /// Lets the core work and carries out what it wants; a panic voids it.
    fn run(&mut self, ctx: &mut Context<Self>, work: impl FnOnce(&mut Tunnel, crate::lns::Now)) {
        let Some(mut core) = self.core.take() else { return };
        let now = self.shard.now();
        let refused = self.shard.shared.calls_refused(self.id, &self.profile);
        let max_sessions = self.shard.shared.config.load().l2tp.max_sessions_per_tunnel;
        let shared = self.shared.clone();
        let holds_calls = self.shard.shared.gate.departures.holds_calls(self.id.group());
        let survived = contain(|| {
            core.refuse_calls(refused);
            core.hold_calls(holds_calls);
            core.set_max_sessions(max_sessions);
            core.set_table_took(self.shard.table_took.get());
            if let Some(heard) = shared.and_then(|shared| shared.last_received()) {
                core.note_received(heard);
            }
            work(&mut core, now);
            let commands: Vec<_> = std::iter::from_fn(|| core.poll_output()).collect();
            (commands, core.poll_timeout(), core)
        });
        let Some((commands, deadline, core)) = survived else {
            self.on_panic(ctx);
            return;
        };
        self.panics.handled();
        self.under_way.set(core.has_under_way());
        self.shard.table_took.set(core.table_took());
        if let Some(peer) = core.dialled_peer() {
            self.peer = peer;
            dialler::endpoints(&self.shard.shared).set_stalls_at(self.id, core.stalls_at());
        }
        self.core = Some(core);
        self.shard
            .timers
            .borrow_mut()
            .set(TimerKey::Tunnel(self.id), deadline);
        for command in commands {
            self.carry_out(ctx, command);
        }
    }

    /// For what is written to the log. Made where that is done alone: its text costs as much as all else that a message needs here.
    fn span(&self) -> tracing::span::EnteredSpan {
        tracing::info_span!("tunnel", id = %self.id, peer = %self.peer).entered()
    }

    fn on_panic(&mut self, ctx: &mut Context<Self>) {
        let _span = self.span();
        self.shard.shared.metrics.count(Counter::TunnelActorRestarts);
        tracing::error!("tunnel actor restarted from the session table after a panic");
        self.give_up |= self.panics.panicked(self.shard.now().monotonic);
        // The supervisor calls `restarting`.
        ctx.stop();
    }

    fn carry_out(&mut self, ctx: &mut Context<Self>, command: Command) {
        match command {
            Command::Transmit(datagram) => {
                self.trace(false, &datagram);
                self.shard.shared.metrics.count(Counter::ControlSent);
                // A datagram that the packet thread cannot take is sent again by the control channel.
                let _ = self.shard.shared.dataplane.queue_control(
                    self.shard.index,
                    self.local,
                    self.peer,
                    datagram,
                );
                self.shard.wake_soon();
            }
            Command::Propose(change) => {
                let reply = ReplyTo::Change {
                    tunnel: self.id,
                    life: Life::new(change.life),
                    revision: change.revision,
                };
                self.shard
                    .shared
                    .table
                    .propose(reply, Arc::unwrap_or_clone(change));
            }
            Command::ProposeRemoval => self.propose_removal(),
            Command::StartSession { session, row, proxy } => {
                let begins = !self.begun.remove(&session);
                session::start(&self.shard, self.id, session, row, proxy, begins);
            }
            Command::StopSession(session) => session::stop(&self.shard, self.id, session),
            Command::SessionAccepted { session, serial } => {
                session::order(&self.shard, self.id, session, SessionOrder::Accepted(serial));
            }
            Command::NotBrought { caller, reason } => not_brought(&self.shard.shared, &caller, reason),
            Command::Established => {
                let _span = self.span();
                accept::on_established(&self.shard, self.id);
            }
            Command::Closed(reason) => self.on_closed(&reason),
            Command::Heard => self.shard.shared.directory.note_heard(self.id),
            Command::TakeLife => reclaim_tunnel(&self.shard.shared, self.id),
            Command::Refused(refused) => self.on_refused(*refused),
            Command::Rebirth(refusal) => {
                let _span = self.span();
                self.shard.shared.metrics.count(Counter::TunnelRebirths);
                tracing::warn!(
                    refusal,
                    "tunnel actor restarted because the session table rejected a change"
                );
                self.core = None;
                ctx.stop();
            }
            Command::Finished => stop(&self.shard, self.id),
            Command::Count(occurrence) => self.count(occurrence),
        }
    }

    /// Says whose part of a change the table has refused. The others go on; he begins anew, or his call is being cleared.
    fn on_refused(&self, refused: RefusedSession) {
        let _span = self.span();
        self.shard.shared.metrics.count(Counter::SessionsRefused);
        throttled!(
            of self.shard.shared.lac(self.id) => warn,
            session = %refused.session,
            user = %Escaped(&refused.user),
            "the session table rejected a change to a subscriber's session: {}",
            refused.refusal
        );
        session::refused(&self.shard, self.id, refused);
    }

    fn on_closed(&self, reason: &CloseReason) {
        let _span = self.span();
        self.shard.shared.metrics.count(Counter::TunnelsClosed);
        match self.initiator {
            Initiator::Local => {
                dialler::on_closed(&self.shard.shared, self.id, &self.profile, self.peer, reason)
            }
            Initiator::Peer => self.on_lac_closed(reason),
        }
    }

    fn on_lac_closed(&self, reason: &CloseReason) {
        let metrics = &self.shard.shared.metrics;
        match reason {
            CloseReason::NoAnswer => metrics.count(Counter::TunnelsNoAnswer),
            CloseReason::Local(result) if result.result == stop_result::NOT_AUTHORIZED => {
                metrics.count(Counter::TunnelSecretWrong);
                throttled!(
                    of self.shard.shared.lac(self.id) => warn,
                    profile = self.profile,
                    "wrong tunnel secret: the LAC's challenge response is incorrect; configure the same \
                     secret on the LAC and in its [[lac]] section"
                );
                self.turned_away(reason::of(Why::LacSecret, ""));
            }
            CloseReason::Peer(Some(result)) if result.result == stop_result::NOT_AUTHORIZED => {
                throttled!(
                    of self.shard.shared.lac(self.id) => warn,
                    profile = self.profile,
                    "the LAC does not authorize us: configure the same secret on the LAC and in its \
                     [[lac]] section"
                );
                self.turned_away(reason::of(
                    Why::LacSecret,
                    "the LAC refused to authorize this LNS",
                ));
            }
            CloseReason::Local(_) | CloseReason::Peer(_) | CloseReason::TieLost => {}
        }
        throttled!(of self.shard.shared.lac(self.id) => info, profile = self.profile, reason = words::tunnel_end(reason), "tunnel closed");
    }

    fn trace(&self, came: bool, datagram: &[u8]) {
        let shared = &self.shard.shared;
        if shared.table.published().tracer.is_active() {
            traced::note_control(shared, self.id, came, datagram);
        }
    }

    fn turned_away(&self, reason: Reason) {
        let shared = &self.shard.shared;
        let tunnel = shared.directory.tunnel(self.id);
        let host_name = tunnel.as_ref().map_or(&[][..], |tunnel| &tunnel.host_name);
        accept::turned_away(shared, self.peer, host_name, Vec::new(), reason);
    }

    fn count(&self, occurrence: Occurrence) {
        let metrics = &self.shard.shared.metrics;
        if let Occurrence::CallRefused(why) = occurrence {
            let _span = self.span();
            let limit = match why {
                CallRefusal::NodeSessions => Some(Limit::Sessions),
                CallRefusal::ProfileSessions => Some(Limit::LacSessions),
                CallRefusal::TunnelSessions | CallRefusal::NoSessionId => Some(Limit::SessionsPerTunnel),
                CallRefusal::ShuttingDown
                | CallRefusal::DiskFull
                | CallRefusal::NoTun
                | CallRefusal::NotAllowed => None,
            };
            if let Some(limit) = limit {
                metrics.hit(limit);
            }
            throttled!(of self.shard.shared.lac(self.id) => warn, profile = self.profile, why = why.text(), "call refused");
            self.turned_away(reason::of(Why::CallRefused, why.text()));
        }
        metrics.count(match occurrence {
            Occurrence::ControlReceived => Counter::ControlReceived,
            Occurrence::ControlDuplicate => Counter::ControlDuplicate,
            Occurrence::ControlDropped => Counter::ControlDropped,
            Occurrence::ControlRetransmitted => Counter::ControlRetransmitted,
            Occurrence::CallReceived => Counter::CallsReceived,
            Occurrence::CallRefused(_) => Counter::CallsRefused,
            Occurrence::CallHeld => Counter::CallsHeld,
            Occurrence::CallAbandoned => Counter::CallsAbandoned,
            Occurrence::Fault => Counter::ControlMalformed,
        });
    }

    fn propose_removal(&self) {
        let life = self.core.as_ref().map_or(0, |core| core.life().get());
        let command = RemoveTunnel {
            tunnel_id: u32::from(self.id.get()),
            life,
        };
        self.shard
            .shared
            .table
            .propose(ReplyTo::Removal { tunnel: self.id }, command);
    }

    /// Whether a core lives that the table gives a new life: in one epoch nobody but this actor has acted for the tunnel.
    fn goes_on(&self, image: &Image) -> bool {
        let life = self.core.as_ref().map(|core| core.life());
        life.is_some_and(|life| life.epoch() == image.life.epoch())
    }

    fn take_life(&mut self, ctx: &mut Context<Self>, image: &Image) {
        self.life = Some(image.life);
        self.run(ctx, |core, now| {
            core.take_life(now, image.life, &image.row, &image.sessions);
        });
    }

    fn be_born(&mut self, ctx: &mut Context<Self>, image: &Image) {
        self.life = Some(image.life);
        let row = &image.row;
        let (Some(peer), local) = (
            row.peer.as_ref().and_then(|a| a.to_std()),
            row.local.as_ref().and_then(|a| a.to_std()),
        ) else {
            tracing::error!(tunnel = %self.id, "cannot start the tunnel actor: the tunnel's row in the \
                session table has no peer address");
            return;
        };
        self.peer = peer;
        self.local = local;
        self.profile.clone_from(&row.profile);
        self.initiator = row.initiator();
        self.shared = self
            .shard
            .shared
            .directory
            .tunnel(self.id)
            .map(|facts| facts.shared);
        let config = self.shard.shared.config.load();
        let birth = Birth {
            row,
            sessions: &image.sessions,
            life: image.life,
            seed: self.shard.seed(),
            accounting_prefix: self.shard.shared.incarnation,
            max_sessions: config.l2tp.max_sessions_per_tunnel,
        };
        let settings = match self.initiator {
            Initiator::Local => Settings {
                tie_breaker: tie_breaker(row),
                ..dialler::settings_of(&self.shard.shared, self.id, &row.profile)
            },
            Initiator::Peer => accept::settings(&config, &row.profile, None),
        };
        // The word that they are over may have been lost with an earlier core.
        stop_sessions(&self.shard, self.id, |session| {
            let id = u32::from(session.get());
            image
                .sessions
                .binary_search_by_key(&id, |row| row.session_id)
                .is_err()
        });
        let begun =
            |row: &&Arc<SessionRow>| row.state() == SessionState::Connected && kind::is_connecting(row);
        self.begun = image
            .sessions
            .iter()
            .filter(begun)
            .filter_map(|row| row.id())
            .collect();
        let now = self.shard.now();
        match contain(|| Box::new(Tunnel::born(now, settings, &birth))) {
            Some(core) => self.core = Some(core),
            // No life helps: try again now and then, so that neither the log nor the disk is flooded.
            None if self.give_up => {
                self.shard.shared.metrics.count(Counter::PanicLoops);
                let retry = now.monotonic + REBIRTH_RETRY;
                return self
                    .shard
                    .timers
                    .borrow_mut()
                    .set(TimerKey::Tunnel(self.id), Some(retry));
            }
            None => return self.on_panic(ctx),
        }
        self.begin_life(ctx, image);
    }

    /// What the core has to know before anything else: words that may have been lost with its predecessor, and orders that waited.
    fn begin_life(&mut self, ctx: &mut Context<Self>, image: &Image) {
        if self.shard.shared.directory.is_superseded(self.id) {
            // The order to go was lost with the process.
            self.run(ctx, |core, now| core.abandon(now));
        } else if self.give_up {
            self.shard.shared.metrics.count(Counter::PanicLoops);
            let result = ResultCode::with_error(
                stop_result::GENERAL_ERROR,
                error_code::NO_RESOURCES,
                "internal error",
            );
            self.run(ctx, |core, now| {
                core.close(now, result, terminate_cause::NAS_ERROR)
            });
        } else {
            self.run(ctx, |core, now| core.rest_ids(now, &image.resting));
        }
        // The word that they were replaced came before this birth, or before this process.
        for session in &image.replaced {
            self.clear_replaced(ctx, *session);
        }
        // Who ended, or went by a later call, while nobody owned this tunnel.
        let brought = image
            .sessions
            .iter()
            .filter_map(|row| Some((row.id()?, SessionKind::of(row).caller()?)));
        for (session, (caller, _)) in brought {
            let directory = &self.shard.shared.directory;
            let is_his = directory.onward(caller) == Some((self.id, session));
            if !is_his || directory.session(caller.0, caller.1).is_none() {
                self.clear_brought(ctx, session, None);
            }
        }
        let line = sites::call_of(&self.shard.shared.config.load(), &self.profile);
        if let Some(line) = line.filter(|_| self.initiator == Initiator::Local) {
            self.run(ctx, |core, now| core.dial_out(now, line));
        }
        for order in std::mem::take(&mut self.waiting) {
            self.carry_out_order(ctx, order);
        }
    }

    fn clear_replaced(&mut self, ctx: &mut Context<Self>, session: SessionId) {
        let end = End {
            terminate_cause: terminate_cause::ADMIN_RESET,
            reason: reason::of(Why::Replaced, ""),
        };
        self.clear(ctx, session, "replaced by a newer session of the user", end);
    }

    /// Who was passed on by this call is gone.
    fn clear_brought(&mut self, ctx: &mut Context<Self>, session: SessionId, reason: Option<&Reason>) {
        let is_lost = reason.is_some_and(|reason| reason.why() == Why::LineLost);
        let result = match is_lost {
            true => call_result::LOSS_OF_CARRIER,
            false => call_result::ADMINISTRATIVE,
        };
        let text = reason.map_or(&[][..], |reason| &reason.detail);
        let cdn = Cdn::new(ResultCode::with_error(result, error_code::NONE, text));
        let end = End {
            terminate_cause: terminate_cause::USER_REQUEST,
            reason: reason.cloned().unwrap_or_default(),
        };
        self.run(ctx, |core, now| core.disconnect(now, session, cdn, end));
    }

    /// After all that was proposed before: the session's row as it is then.
    fn bear_session(&self, session: SessionId) {
        let shared = self.shard.shared.clone();
        let tunnel = self.id;
        let node = shared.clone();
        shared.table.query(move |table| {
            let row = session_row(table, tunnel, session);
            node.shard_of(tunnel)
                .send(ShardInput::SessionBirth { tunnel, session, row });
        });
    }

    fn clear(&mut self, ctx: &mut Context<Self>, session: SessionId, text: &'static str, end: End) {
        let result = ResultCode::with_error(call_result::ADMINISTRATIVE, error_code::NONE, text);
        goodbye::to(&self.shard, (self.id, session));
        self.run(ctx, |core, now| {
            core.disconnect(now, session, Cdn::new(result), end)
        });
    }
}

impl Actor for TunnelActor {
    type Context = Context<Self>;
}

impl Supervised for TunnelActor {
    /// After a panic or a refusal: take a new life, then be born from the row.
    fn restarting(&mut self, _: &mut Self::Context) {
        self.core = None;
        // Whoever told the subscribers is gone with what this one had begun.
        self.closing = false;
        self.shard.closing.borrow_mut().remove(&self.id);
        let retry = self.shard.now().monotonic + REBIRTH_RETRY;
        self.shard
            .timers
            .borrow_mut()
            .set(TimerKey::Tunnel(self.id), Some(retry));
        reclaim_tunnel(&self.shard.shared, self.id);
    }
}

impl Handler<Born> for TunnelActor {
    type Result = ();
    fn handle(&mut self, Born(image): Born, ctx: &mut Self::Context) {
        // Two cores under one life would take each other's changes for resubmissions of their own, and say what is in no row.
        if self.life.is_some_and(|life| image.life <= life) {
            return;
        }
        match self.goes_on(&image) {
            true => self.take_life(ctx, &image),
            false => self.be_born(ctx, &image),
        }
    }
}

impl Handler<Datagram> for TunnelActor {
    type Result = ();
    fn handle(&mut self, Datagram(from, datagram): Datagram, ctx: &mut Self::Context) {
        self.trace(true, &datagram);
        let from = from.unwrap_or(self.peer);
        self.run(ctx, |core, now| core.handle_input_from(now, from, &datagram));
    }
}

impl Handler<Verdict> for TunnelActor {
    type Result = ();
    fn handle(&mut self, verdict: Verdict, ctx: &mut Self::Context) {
        if self.life != Some(verdict.life) {
            return;
        }
        self.run(ctx, |core, now| {
            core.handle_verdict(now, verdict.revision, verdict.refusal)
        });
    }
}

impl Handler<Removed> for TunnelActor {
    type Result = ();
    fn handle(&mut self, removed: Removed, ctx: &mut Self::Context) {
        let refusal = removed.refusal.map(|refusal| refusal.to_string());
        self.run(ctx, |core, now| core.handle_removal(now, refusal));
    }
}

impl Handler<Wake> for TunnelActor {
    type Result = ();
    fn handle(&mut self, _: Wake, ctx: &mut Self::Context) {
        if self.core.is_none() {
            self.restarting(ctx);
        } else {
            self.run(ctx, |core, now| core.handle_timeout(now));
        }
    }
}

impl Handler<Ask> for TunnelActor {
    type Result = ();
    fn handle(&mut self, Ask(session, request): Ask, ctx: &mut Self::Context) {
        self.run(ctx, |core, now| core.handle_request(now, session, request));
    }
}

impl Handler<TunnelOrder> for TunnelActor {
    type Result = ();
    fn handle(&mut self, order: TunnelOrder, ctx: &mut Self::Context) {
        // A session is born with its tunnel in any case.
        let waits =
            self.core.is_none() && !matches!(order, TunnelOrder::BearSession(_) | TunnelOrder::Describe(_));
        if waits && self.waiting.len() < ORDERS_WAITING_MAX {
            self.waiting.push(order);
        } else {
            self.carry_out_order(ctx, order);
        }
    }
}

impl TunnelActor {
    /// StopCCN, once the subscribers have been told. The order may come again meanwhile.
    fn close(&mut self, ctx: &mut Context<Self>, result: ResultCode, cause: u32) {
        if std::mem::replace(&mut self.closing, true) {
            return;
        }
        self.shard.closing.borrow_mut().insert(self.id);
        let told = goodbye::to_all(self.shard.clone(), self.id).into_actor(self);
        ctx.spawn(told.map(move |(), actor, ctx| {
            actor.closing = false;
            actor.run(ctx, |core, now| core.close(now, result, cause));
        }));
    }

    fn carry_out_order(&mut self, ctx: &mut Context<Self>, order: TunnelOrder) {
        match order {
            TunnelOrder::Close(result, cause) => self.close(ctx, result, cause),
            TunnelOrder::CloseSpare => self.run(ctx, |core, now| core.close_spare(now)),
            TunnelOrder::GiveWay => self.run(ctx, |core, now| core.give_way(now)),
            TunnelOrder::Abandon => self.run(ctx, |core, now| core.abandon(now)),
            TunnelOrder::ClearReplaced(session) => self.clear_replaced(ctx, session),
            TunnelOrder::BearSession(session) => self.bear_session(session),
            TunnelOrder::GiveUpSession(session) => {
                self.shard.shared.metrics.count(Counter::PanicLoops);
                self.clear(ctx, session, "internal error", terminate_cause::NAS_ERROR.into());
            }
            TunnelOrder::ClearRefused(session, user) => {
                let text = "no address available";
                let detail = "the session table repeatedly rejected the subscriber's addresses";
                let end = End {
                    terminate_cause: terminate_cause::NAS_ERROR,
                    reason: reason::of_user(reason::of(Why::AddressInUse, detail), &user),
                };
                self.clear(ctx, session, text, end);
            }
            TunnelOrder::Bring(bring) => self.run(ctx, |core, now| core.bring(now, *bring)),
            TunnelOrder::GiveUpBrought(caller) => {
                self.run(ctx, |core, now| core.give_up_brought(now, caller))
            }
            TunnelOrder::ClearBrought(session, reason) => self.clear_brought(ctx, session, reason.as_deref()),
            TunnelOrder::Cross(sccrq) => self.run(ctx, |core, now| core.cross(now, &sccrq)),
            // The operator may have stopped waiting.
            TunnelOrder::Describe(answer) => {
                _ = self.core.as_ref().map(|core| answer.send(core.unacknowledged()))
            }
            TunnelOrder::InjectPanic => self.run(ctx, |core, _| panic!("injected into tunnel {}", core.id())),
        }
    }
}
