//! The shell of one session: feeds its core, sends its frames, asks who the subscriber is, and has it born again when it panics.

use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

use actix::prelude::*;
use holdfast_cluster::Refusal;
use holdfast_cluster::records::SessionRow;
use holdfast_ppp::{AuthRequest, Cause};
use holdfast_protocol::message::Proxy;
use holdfast_protocol::{SessionId, SessionIds, TunnelId};

use super::context::{ShardContext, TimerKey};
use super::judgement;
use super::supervision::{PanicHistory, contain};
use super::traced::{Said, Traced};
use super::tunnel;
use super::{prefixes, redial, sites, subscriber};
use crate::dataplane::{SessionShared, TunnelShared, path};
use crate::io::PppRoute;
use crate::lns::kind::{self, SessionKind};
use crate::lns::reason;
use crate::lns::redials::Call;
use crate::lns::session::{Command, Denial, Grant, Session};
use crate::lns::tunnel::{RefusedSession, SessionRequest};
use crate::logging::Escaped;
use crate::messages::{Answered, Refused, SessionOrder, TunnelOrder};
use crate::metrics::Counter;
use crate::support::words;
use crate::table::online;
use crate::throttled;
use onward::Onwards;

mod onward;
mod progress;
mod search;

/// PPP control frames that may wait for one session; more are dropped and come again.
const MAILBOX: usize = 32;

/// A session that waits for its rebirth, or its end, asks its tunnel for it again after this long.
const REBIRTH_RETRY: Duration = Duration::from_secs(1);

/// While nothing may be said, a session's timers are looked at again after this long.
const MUTE_RETRY: Duration = Duration::from_millis(100);

/// How often in a row the table may refuse what a session needs to open before the session is cleared.
const REFUSALS_MAX: u32 = 3;

/// A PPP control frame from the subscriber.
#[derive(Debug, Message)]
#[rtype(result = "()")]
pub struct Frame(pub Vec<u8>);

/// Be born (again) from this.
#[derive(Message)]
#[rtype(result = "()")]
struct Born {
    row: Arc<SessionRow>,
    /// A core that lives goes on.
    unless_alive: bool,
    /// Its call was connected just now, so nobody has begun PPP before.
    begins: bool,
    proxy: Option<Box<Proxy>>,
}

/// A question to RADIUS servers.
#[derive(Debug)]
struct Question {
    number: u64,
    /// Of the core.
    serial: u32,
    /// As long as this is here, somebody waits for the answer.
    waits: Arc<()>,
    /// Whether it has gone to the servers.
    is_sent: bool,
}

/// See the module.
#[derive(Debug)]
pub struct SessionActor {
    shard: Rc<ShardContext>,
    tunnel: TunnelId,
    id: SessionId,
    /// `None` while the session waits for its rebirth.
    core: Option<Box<Session>>,
    /// What its core has asked RADIUS servers; forgotten when it is born again.
    question: Option<Question>,
    /// Since its subscriber was first judged here.
    call: Option<Call>,
    shared: Option<Arc<SessionShared>>,
    /// What the way to its LAC takes, and how much of that is the headers'.
    path: Option<(Arc<TunnelShared>, u16)>,
    /// Packets of user data that it was told of: from the subscriber, and to them.
    data_packets_seen: (u64, u64),
    /// Since boot.
    heard: Option<Duration>,
    panics: PanicHistory,
    /// How often the table has refused it since it last accepted something.
    refusals: u32,
    traced: Traced,
    /// The tunnel passes over what this session asks for until it hears that a core was born after the refusal.
    begins_anew: bool,
    /// Its panics do not end: it waits for its tunnel to clear it.
    given_up: bool,
    /// Its tunnel was told that it is stuck in IPCP or IPV6CP.
    is_stuck_in_ncp: bool,
    /// Another LNS serves it, or is looked for.
    passed_on: Option<Box<Onwards>>,
}

/// Has a session born from its row; one that is there already is born again. `begins`: its call was connected just now.
pub fn start(
    shard: &Rc<ShardContext>,
    tunnel: TunnelId,
    session: SessionId,
    row: Arc<SessionRow>,
    proxy: Option<Box<Proxy>>,
    begins: bool,
) {
    let known = shard.sessions.borrow().get(&(tunnel, session)).cloned();
    let address = known.unwrap_or_else(|| {
        let context = shard.clone();
        let address = Supervisor::start(move |ctx: &mut Context<SessionActor>| {
            ctx.set_mailbox_capacity(MAILBOX);
            SessionActor::unborn(context, tunnel, session)
        });
        shard
            .sessions
            .borrow_mut()
            .insert((tunnel, session), address.clone());
        address
    });
    address.do_send(Born {
        row,
        unless_alive: false,
        begins,
        proxy,
    });
    let now = shard.now().monotonic;
    let early = shard.early.borrow_mut().take(now, (tunnel, session));
    // What was said to a former owner would come as a surprise.
    for frame in early.into_iter().filter(|_| begins) {
        address.do_send(Frame(frame));
    }
}

/// Has a session whose core panicked born again, if it is still there and was not born with its tunnel meanwhile.
pub fn start_again(shard: &Rc<ShardContext>, tunnel: TunnelId, session: SessionId, row: Arc<SessionRow>) {
    if let Some(address) = shard.sessions.borrow().get(&(tunnel, session)) {
        address.do_send(Born {
            row,
            unless_alive: true,
            begins: false,
            proxy: None,
        });
    }
}

/// The session is gone from the table: so is its actor.
pub fn stop(shard: &Rc<ShardContext>, tunnel: TunnelId, session: SessionId) {
    shard
        .timers
        .borrow_mut()
        .set(TimerKey::Session(tunnel, session), None);
    shard.sessions.borrow_mut().remove(&(tunnel, session));
    subscriber::release(&shard.shared, tunnel, session);
}

/// Has a session go on from its row after a refusal. One without a row is being cleared.
pub fn refused(shard: &Rc<ShardContext>, tunnel: TunnelId, refused: RefusedSession) {
    let RefusedSession {
        session,
        refusal,
        row,
        ..
    } = refused;
    if let Some(row) = row {
        let refused = Refused { refusal, row };
        order(shard, tunnel, session, SessionOrder::Refused(Box::new(refused)));
    }
}

/// Tells a session something.
pub fn order(shard: &Rc<ShardContext>, tunnel: TunnelId, session: SessionId, order: SessionOrder) {
    if let Some(address) = shard.sessions.borrow().get(&(tunnel, session)) {
        address.do_send(order);
    }
}

/// Sends a frame to a subscriber. In a cluster only a fresh owner may send; a node alone is always one. A frame that the packet thread cannot
/// take is sent again by PPP's restart timer.
pub fn send(shard: &Rc<ShardContext>, (tunnel, session): SessionIds, frame: Vec<u8>) {
    let shared = &shard.shared;
    let facts = (
        shared.directory.tunnel(tunnel),
        shared.directory.session(tunnel, session),
    );
    let (Some(way), Some(call)) = facts else { return };
    let route = PppRoute {
        tunnel,
        session,
        local: way.local,
        peer: way.peer,
        peer_tunnel: way.peer_tunnel,
        peer_session: call.peer_session,
        sequencing: call.row.sequencing_required,
        shared: call.shared,
    };
    let fresh_until = shared.members.as_ref().map(|members| members.fresh_until());
    // Who is vouched for again has applied that its group is another's, but this actor may not have been told yet.
    if !shared.table.published().owns(tunnel) {
        return;
    }
    let _ = shared.dataplane.queue_ppp(route, frame, fresh_until);
    shard.wake_soon();
}

impl SessionActor {
    fn unborn(shard: Rc<ShardContext>, tunnel: TunnelId, id: SessionId) -> Self {
        Self {
            shard,
            tunnel,
            id,
            core: None,
            question: None,
            call: None,
            shared: None,
            path: None,
            data_packets_seen: (0, 0),
            heard: None,
            panics: PanicHistory::default(),
            refusals: 0,
            traced: Traced::default(),
            begins_anew: false,
            given_up: false,
            is_stuck_in_ncp: false,
            passed_on: None,
        }
    }

    /// Lets the core work and carries out what it wants; a panic voids it.
    fn run(&mut self, ctx: &mut Context<Self>, work: impl FnOnce(&mut Session, crate::lns::Now)) {
        let Some(mut core) = self.core.take() else { return };
        let now = self.shard.now();
        let carried = self.carried();
        let ((data, traffic), heard) = (self.new_data(core.row()), self.newly_heard());
        let survived = contain(|| {
            core.set_carried(carried);
            if let Some(at) = heard {
                core.note_heard(at);
            }
            if data {
                core.note_data(now);
            }
            if traffic {
                core.note_traffic(now);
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
        self.core = Some(core);
        self.shard
            .timers
            .borrow_mut()
            .set(TimerKey::Session(self.tunnel, self.id), deadline);
        for command in commands {
            self.carry_out(ctx, command);
        }
    }

    /// The largest packet for the subscriber that this node may send, whatever he takes.
    fn carried(&self) -> u16 {
        let room = self.path.as_ref().map_or(path::UNLIMITED, |(tunnel, overhead)| {
            path::room(tunnel.path_mtu(), *overhead)
        });
        room.min(self.shard.shared.config.load().ppp.mtu)
    }

    /// Whether the subscriber has sent data since this was last asked, and whether there was any either way.
    fn new_data(&mut self, row: &SessionRow) -> (bool, bool) {
        let Some(shared) = &self.shared else {
            return (false, false);
        };
        let totals = shared.totals();
        let either_way = totals.sent_packets + self.packets_elsewhere(row);
        let packets = (totals.received_packets, either_way);
        let seen = std::mem::replace(&mut self.data_packets_seen, packets);
        (seen.0 != packets.0, seen != packets)
    }

    /// Of a session that may not idle: user data that other nodes have forwarded, as they have told.
    fn packets_elsewhere(&self, row: &SessionRow) -> u64 {
        let limited = row.ppp.as_ref().is_some_and(|ppp| ppp.idle_timeout > 0);
        let members = self.shard.shared.members.as_ref().filter(|_| limited);
        members.map_or(0, |members| {
            let told = members.reports().of(&row.acct_session_id);
            told.rx_packets + told.tx_packets
        })
    }

    /// When the subscriber was last heard, if that was since this was last asked: the packet threads answer echoes themselves.
    fn newly_heard(&mut self) -> Option<Duration> {
        let heard = self.shared.as_ref()?.last_received();
        let before = std::mem::replace(&mut self.heard, heard);
        heard.filter(|_| before != heard)
    }

    /// For what is written to the log. Made where that is done alone: its text costs as much as all else that a frame needs here.
    fn span(&self) -> tracing::span::EnteredSpan {
        tracing::info_span!("session", tunnel = %self.tunnel, id = %self.id).entered()
    }

    fn on_panic(&mut self, ctx: &mut Context<Self>) {
        let _span = self.span();
        self.shard.shared.metrics.count(Counter::SessionActorRestarts);
        tracing::error!("session actor restarted from the session table after a panic");
        self.given_up |= self.panics.panicked(self.shard.now().monotonic);
        if self.given_up {
            self.wait_for_tunnel();
            self.tell_tunnel(TunnelOrder::GiveUpSession(self.id));
        } else {
            // The supervisor calls `restarting`.
            ctx.stop();
        }
    }

    fn carry_out(&mut self, ctx: &mut Context<Self>, command: Command) {
        match command {
            Command::SendFrame(frame) => {
                self.trace(|| Said::Sent(&frame));
                send(&self.shard, (self.tunnel, self.id), frame);
            }
            Command::Authenticate { serial, request } => self.authenticate(ctx, serial, request),
            Command::StillThere => redial::tell_all(&self.shard.shared, (self.tunnel, self.id)),
            Command::Request(request) => self.tell_tunnel(tunnel::Ask(self.id, request)),
            Command::Online => self.on_online(),
            Command::Renegotiated => self.shard.shared.metrics.count(Counter::Renegotiations),
            Command::Ended(cause) => {
                let reason = self.core.as_ref().map(|core| core.reason(cause));
                self.trace(|| Said::over(&reason.unwrap_or_default()));
                self.on_ended(cause);
            }
            Command::Count(counter) => self.shard.shared.metrics.count(ppp_counter(counter)),
            Command::RenewalHeld => self.shard.shared.metrics.count(Counter::RenewalsHeld),
            Command::CountIpv6(counter) => self.shard.shared.metrics.count(prefixes::counter(counter)),
            Command::TooNarrowForIpv6(mtu) => {
                let _span = self.span();
                self.shard.shared.metrics.count(Counter::Ipv6TooNarrow);
                throttled!(
                    of self.shard.shared.lac(self.tunnel) => warn,
                    "no IPv6: the session's MTU is {mtu} bytes, and IPv6 requires at least {}",
                    crate::lns::ipv6::MIN_MTU
                );
            }
        }
    }

    fn authenticate(&mut self, ctx: &mut Context<Self>, serial: u32, request: Box<AuthRequest>) {
        match self.kind() {
            Some(SessionKind::Site(site)) => {
                let granted = sites::grant(&self.shard.shared, &site.name);
                return self.decided(ctx, serial, granted);
            }
            Some(SessionKind::Terminated | SessionKind::Switched(_)) | None => {}
        }
        let number = self.shard.entropy.borrow_mut().next_u64();
        if self.goes_by_name(&request) {
            return;
        }
        self.question = Some(Question {
            number,
            serial,
            waits: Arc::new(()),
            is_sent: false,
        });
        self.wait_for_turn(ctx, number, request);
    }

    fn on_online(&mut self) {
        if std::mem::take(&mut self.is_stuck_in_ncp) {
            self.tell_tunnel(tunnel::Ask(self.id, SessionRequest::Refused(None)));
        }
        self.shard.shared.metrics.count(Counter::SessionsOpened);
        self.trace(|| Said::Words("the session is online".to_owned()));
        let Some(core) = &self.core else { return };
        match SessionKind::of(core.row()) {
            SessionKind::Site(site) => sites::log_up(&self.shard.shared, self.tunnel, &site.name),
            SessionKind::Terminated | SessionKind::Switched(_) => {
                let tunnel = self.shard.shared.directory.tunnel(self.tunnel);
                let lac = tunnel.as_ref().map_or(&[][..], |tunnel| &tunnel.host_name);
                online::log_online(self.tunnel, lac, core.row());
            }
        }
    }

    /// Whether nothing that is said now would leave: this node does not know for sure that it is the owner still, as with a slow disk. Who was not
    /// asked for a sign of life is not silent.
    fn is_mute(&self) -> bool {
        let members = self.shard.shared.members.as_ref();
        members.is_some_and(|members| members.fresh_until() < self.shard.now().monotonic)
    }

    /// `None` unless PPP runs in this actor.
    fn kind(&self) -> Option<SessionKind<'_>> {
        Some(SessionKind::of(self.core.as_ref()?.row()))
    }

    /// Tells whoever traces this session. Costs a look at a flag where nobody does.
    fn trace<'a>(&mut self, said: impl FnOnce() -> Said<'a>) {
        let shared = &self.shard.shared;
        if !shared.table.published().tracer.is_active() {
            return;
        }
        if let Some(core) = &self.core {
            self.traced.note(shared, (self.tunnel, self.id), core, &said());
        }
    }

    fn decided(&mut self, ctx: &mut Context<Self>, serial: u32, decision: Result<Grant, Denial>) {
        if decision.is_ok()
            && !self.shard.shared.gate.carries
            && self.kind().is_none_or(SessionKind::has_subscriber)
        {
            return self.clear_for_want_of_tun();
        }
        self.trace(|| Said::decided(&decision));
        if decision.is_ok() {
            Self::watch_ncp(ctx);
        }
        self.run(ctx, |core, now| match decision {
            Ok(grant) => core.handle_grant(now, serial, grant),
            Err(denial) => core.handle_refusal(now, serial, denial),
        });
    }

    /// Has the subscriber judged, at once or, if his line dials without end, some seconds later.
    fn wait_for_turn(&mut self, ctx: &mut Context<Self>, number: u64, request: Box<AuthRequest>) {
        // Who authenticates anew in one call is held back by his core.
        let row = self.core.as_ref().filter(|_| self.call.is_none());
        let Some(row) = row.map(|core| core.row()) else {
            return self.settle_earlier(ctx, number, request);
        };
        let (call, wait) = redial::turn(&self.shard.shared, self.tunnel, row, &request.name);
        self.call = Some(call);
        if wait.is_zero() {
            return self.settle_earlier(ctx, number, request);
        }
        let _span = self.span();
        let seconds = wait.as_secs_f32();
        self.shard.shared.metrics.count(Counter::RedialsHeld);
        throttled!(
            of self.shard.shared.lac(self.tunnel) => warn,
            user = %Escaped(&request.name),
            calling = %Escaped(&row.calling_number),
            "this subscriber line redials too often: authentication is delayed by {:.1} s; check the CPE, \
             and why its earlier calls failed",
            seconds
        );
        self.trace(|| {
            let text = "too many consecutive login attempts from this line";
            Said::Words(format!("{text}: authentication is delayed by {seconds:.1} s"))
        });
        ctx.run_later(wait, move |actor, ctx| {
            actor.settle_earlier(ctx, number, request);
        });
    }

    /// Has the subscriber judged, once an earlier session of his on this line has shown whether it is still of use.
    fn settle_earlier(&mut self, ctx: &mut Context<Self>, number: u64, request: Box<AuthRequest>) {
        let (shared, ids) = (self.shard.shared.clone(), (self.tunnel, self.id));
        let row = self.core.as_ref().map(|core| core.row().clone());
        let earlier = row.and_then(|row| redial::earlier(&shared, ids, &row, &request.name));
        match earlier {
            None => self.have_judged(ctx, number, request),
            Some(earlier) => {
                let settled = async move { redial::settled(&shared, earlier).await };
                let judged = settled
                    .into_actor(self)
                    .map(move |(), actor, ctx| actor.have_judged(ctx, number, request));
                ctx.spawn(judged);
            }
        }
    }

    /// Nobody is judged whose session was born again meanwhile: it asks anew.
    fn have_judged(&mut self, ctx: &mut Context<Self>, number: u64, request: Box<AuthRequest>) {
        // Who has hung up meanwhile is not judged: what he was granted would be nobody's.
        let is_there = self.shard.sessions.borrow().contains_key(&(self.tunnel, self.id));
        let asked = self
            .question
            .as_ref()
            .filter(|asked| is_there && asked.number == number);
        let row = self.core.as_ref().map(|core| core.row().clone());
        let Some((asked, row)) = asked.zip(row) else {
            return;
        };
        let (serial, question) = (asked.serial, (number, Arc::downgrade(&asked.waits)));
        let ids = (self.tunnel, self.id);
        let decision = judgement::begin(&self.shard.shared, ids, question, &row, request, || self.span());
        if decision.is_none() {
            self.trace(|| Said::Words("waiting for RADIUS".to_owned()));
            self.watch_radius(ctx, number, Duration::ZERO);
        }
        if let Some(decision) = decision {
            self.question = None;
            self.decided(ctx, serial, decision);
        }
    }

    /// An answer that came too late, for an earlier core or a question that another one has followed, changes nothing.
    fn on_judged(&mut self, ctx: &mut Context<Self>, answered: &Answered) {
        let asked = self.question.take_if(|asked| asked.number == answered.question);
        let Some(Question { serial, .. }) = asked else {
            return;
        };
        self.run(ctx, |core, _| core.set_radius_overdue(None));
        let ids = (self.tunnel, self.id);
        let decision = judgement::finish(&self.shard.shared, ids, answered, || self.span());
        match decision {
            Ok(grant) if !grant.profile.next.is_empty() => {
                self.goes_by_order(&answered.request, grant.profile);
            }
            decision => self.decided(ctx, serial, decision),
        }
    }

    /// The row as the table has it, instead of a copy of our own.
    fn share_row(&mut self) {
        let facts = self.shard.shared.directory.session(self.tunnel, self.id);
        if let (Some(core), Some(facts)) = (&mut self.core, facts) {
            core.share_row(facts.row);
        }
    }

    fn on_ended(&self, cause: Cause) {
        let _span = self.span();
        let metrics = &self.shard.shared.metrics;
        match cause {
            Cause::EchoTimeout => metrics.count(Counter::SessionsEchoTimeout),
            Cause::SessionTimeout => metrics.count(Counter::SessionsTimedOut),
            Cause::IdleTimeout => metrics.count(Counter::SessionsIdle),
            Cause::LcpTimeout | Cause::NoLcp | Cause::AuthTimeout(_) | Cause::NcpTimeout(_) => {
                metrics.count(Counter::SessionsSetupTimeout);
            }
            _ => {}
        }
        let reason = reason::of_link(cause);
        tracing::debug!("PPP ended: {}", words::cause(reason.why(), &reason.detail));
    }

    fn tell_tunnel<M>(&self, message: M)
    where
        M: Message + Send + 'static,
        M::Result: Send,
        tunnel::TunnelActor: Handler<M>,
    {
        if let Some(address) = self.shard.tunnels.borrow().get(&self.tunnel) {
            address.do_send(message);
        }
    }

    /// One that is open goes on without what was refused. Another one negotiates anew, and may get another address.
    fn on_refused(&mut self, ctx: &mut Context<Self>, Refused { refusal, row }: Refused) {
        if matches!(refusal, Refusal::Address { .. }) {
            subscriber::address_refused(&self.shard.shared, self.tunnel, self.id);
        }
        self.refusals += u32::from(!row.is_open());
        self.begins_anew = true;
        let born = Born {
            row,
            unless_alive: false,
            begins: false,
            proxy: None,
        };
        self.be_born(ctx, born);
    }

    /// What the tunnel is asked for can get lost (the table's queue is full, the tunnel itself is being born): ask again.
    fn wait_for_tunnel(&self) {
        let retry = self.shard.now().monotonic + REBIRTH_RETRY;
        let key = TimerKey::Session(self.tunnel, self.id);
        self.shard.timers.borrow_mut().set(key, Some(retry));
    }

    fn be_born(&mut self, ctx: &mut Context<Self>, born: Born) {
        self.question = None;
        if self.refusals >= REFUSALS_MAX {
            // Again, should its tunnel be without a core now.
            let user = self.core.take().map(|core| core.name().to_vec());
            self.wait_for_tunnel();
            return self.tell_tunnel(TunnelOrder::ClearRefused(self.id, user.unwrap_or_default()));
        }
        let Born {
            row, begins, proxy, ..
        } = born;
        let shared = self.shard.shared.clone();
        let (Some(tunnel), Some(session)) = (
            shared.directory.tunnel(self.tunnel),
            shared.directory.session(self.tunnel, self.id),
        ) else {
            // Removed from the table meanwhile: the word for this actor is on its way.
            return;
        };
        if let Some(from) = self.waits_for_former_owner(&row).filter(|_| !begins) {
            // It is asked for again then, as after a panic. An earlier core is over with its tunnel's, which nothing answers any more.
            self.core = None;
            let key = TimerKey::Session(self.tunnel, self.id);
            return self.shard.timers.borrow_mut().set(key, Some(from));
        }
        if std::mem::take(&mut self.begins_anew) {
            self.tell_tunnel(tunnel::Ask(self.id, SessionRequest::BegunAnew));
        }
        if kind::may_be_switched(&row) && self.goes_onward(&row, proxy.as_deref()) {
            return;
        }
        // What an earlier core was asked is lost with it, sequence numbers too.
        session.shared.sequence.ask_again();
        // After a takeover, where numbers begin behind those of the former owner: not only when a packet is dropped for want of one.
        let needs_numbers = session.shared.sequence.is_used_up() && row.sequencing_required;
        self.shared = Some(session.shared);
        let overhead = path::overhead(&tunnel.peer, row.sequencing_required);
        self.path = Some((tunnel.shared, overhead));
        let config = match SessionKind::of(&row) {
            SessionKind::Site(site) => Arc::new(sites::link_config(&shared.config.load(), &site.name)),
            SessionKind::Terminated | SessionKind::Switched(_) => shared.link_config(&tunnel.profile),
        };
        let (now, seed) = (self.shard.now(), self.shard.seed());
        match contain(|| Box::new(Session::born(now, config, row, proxy.as_deref(), seed))) {
            Some(mut core) => {
                core.serve_as(shared.subscribers.duid);
                self.core = Some(core);
                self.run(ctx, |core, now| {
                    if needs_numbers {
                        core.reserve_sequence(now);
                    }
                });
            }
            None => self.on_panic(ctx),
        }
    }
}

impl SessionActor {
    /// From when on PPP may begin again that was unfinished when its tunnel's group was taken over: frames of the former
    /// owner, which may not know yet that it is none, would disturb it.
    fn waits_for_former_owner(&self, row: &SessionRow) -> Option<Duration> {
        let taken = *self.shard.taken.borrow().get(&self.tunnel.group())?;
        let timers = self
            .shard
            .shared
            .members
            .as_ref()
            .map(|members| members.timing().timers);
        let from = taken.monotonic + timers.unwrap_or_default().former_owner();
        let waits =
            kind::is_connecting(row) && row.created_ms <= taken.table_ms && self.shard.now().monotonic < from;
        waits.then_some(from)
    }
}

impl Actor for SessionActor {
    type Context = Context<Self>;
}

impl Supervised for SessionActor {
    /// After a panic: the tunnel has the row read once everything that this session asked for before is decided.
    fn restarting(&mut self, _: &mut Self::Context) {
        self.core = None;
        self.question = None;
        self.passed_on = None;
        self.wait_for_tunnel();
        self.tell_tunnel(TunnelOrder::BearSession(self.id));
    }
}

impl Handler<Born> for SessionActor {
    type Result = ();
    fn handle(&mut self, born: Born, ctx: &mut Self::Context) {
        if !born.unless_alive || self.core.is_none() {
            self.be_born(ctx, born);
        }
    }
}

impl Handler<Frame> for SessionActor {
    type Result = ();
    fn handle(&mut self, Frame(frame): Frame, ctx: &mut Self::Context) {
        if self.passed_on.is_some() {
            return self.keep_onward(frame);
        }
        self.trace(|| Said::Came(&frame));
        self.run(ctx, |core, now| core.handle_input(now, &frame));
    }
}

impl Handler<SessionOrder> for SessionActor {
    type Result = ();
    fn handle(&mut self, order: SessionOrder, ctx: &mut Self::Context) {
        match order {
            SessionOrder::Wake if self.passed_on.is_some() => self.look_onward(),
            SessionOrder::Onwards(told) => self.on_onwards(*told),
            SessionOrder::Close(why) if self.passed_on.is_some() => self.end_passed(why),
            SessionOrder::Wake if self.core.is_none() => {
                self.wait_for_tunnel();
                let id = self.id;
                self.tell_tunnel(match self.given_up {
                    true => TunnelOrder::GiveUpSession(id),
                    false => TunnelOrder::BearSession(id),
                });
            }
            SessionOrder::Wake if self.is_mute() => {
                let again = self.shard.now().monotonic + MUTE_RETRY;
                let key = TimerKey::Session(self.tunnel, self.id);
                self.shard.timers.borrow_mut().set(key, Some(again));
            }
            SessionOrder::Wake => self.run(ctx, |core, now| core.handle_timeout(now)),
            SessionOrder::Accepted(serial) => {
                self.run(ctx, |core, now| core.handle_accepted(now, serial));
                self.share_row();
                self.refusals = 0;
            }
            SessionOrder::Judged(answered) => self.on_judged(ctx, &answered),
            SessionOrder::Refused(refused) => self.on_refused(ctx, *refused),
            SessionOrder::ReserveSequence if self.passed_on.is_some() => self.reserve_numbers(),
            SessionOrder::ReserveSequence => self.run(ctx, |core, now| core.reserve_sequence(now)),
            SessionOrder::Change(change) if self.passed_on.is_some() => self.change_passed(&change),
            SessionOrder::Change(change) => self.run(ctx, |core, now| core.change(now, &change)),
            SessionOrder::Probe => self.run(ctx, |core, now| core.probe(now)),
            SessionOrder::Close(why) => self.run(ctx, |core, now| {
                core.set_radius_overdue(None);
                core.give_reason(reason::of(why, ""));
                core.close(now, Cause::Administrative);
            }),
            // The operator may have stopped waiting.
            SessionOrder::Describe(answer) => _ = self.progress().map(|progress| answer.send(progress)),
            SessionOrder::InjectPanic => {
                self.run(ctx, |core, _| panic!("injected into session {}", core.id()))
            }
        }
    }
}

const fn ppp_counter(counter: holdfast_ppp::Counter) -> Counter {
    use holdfast_ppp::Counter as Ppp;
    match counter {
        Ppp::MalformedFrame => Counter::PppMalformedFrame,
        Ppp::MalformedPacket => Counter::PppMalformedPacket,
        Ppp::WrongPhase => Counter::PppWrongPhase,
        Ppp::Discarded => Counter::PppDiscarded,
        Ppp::UnknownProtocol => Counter::PppUnknownProtocol,
        Ppp::ProtocolRejected => Counter::PppProtocolRejected,
        Ppp::LoopedEcho => Counter::PppLoopedEcho,
        Ppp::ForeignMagic => Counter::PppForeignMagic,
        Ppp::Information => Counter::PppInformation,
        Ppp::AuthRepeated => Counter::PppAuthRepeated,
        Ppp::WithheldDropped => Counter::PppWithheldDropped,
        Ppp::RequestRepeated => Counter::PppRequestRepeated,
        Ppp::ProxyLcpRefused => Counter::ProxyLcpRefused,
        Ppp::ProxyAuthRefused => Counter::ProxyAuthRefused,
    }
}
