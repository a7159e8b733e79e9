//! The engine of one session: feeds the session's state machine (its core), sends the core's frames, and has
//! the subscriber authenticated.
//!
//! If the core panics or the replicated session table rejects one of its changes, the engine drops the core
//! and restores a new one from the session's row in that table.

mod expiry_date_timer;
mod login;
mod next_lns_search;
mod other_lines;
mod quota_enforcement;
mod restore;
mod switching;
mod unverified;

use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

use holdfast_aaa::radius::client::DiscardedReply;
use holdfast_api::support::disconnect_reasons;
use holdfast_cluster::records::SessionRow;
use holdfast_dataplane::{SharedSessionState, SharedTunnelState, inner_mtu};
use holdfast_lns::admission::redial_throttle::ActiveCallGuard;
use holdfast_lns::rows::mppe;
use holdfast_lns::rows::quota::Usage;
use holdfast_lns::rows::session_kind::SessionKind;
use holdfast_lns::session::{Command, Session};
use holdfast_lns::tunnel::SessionRequest;
use holdfast_lns::{Now, reason};
use holdfast_planted_bugs::{Bug, is_planted};
use holdfast_ppp::Cause;
use holdfast_protocol::message::Proxy;
use holdfast_protocol::{SessionId, SessionIds, TunnelId};
use holdfast_table::messages::SessionCommand;
use holdfast_table::online_log;
use holdfast_telemetry::metrics::{Counter, Limit};
use holdfast_telemetry::throttled;

use self::login::PendingLogin;
use self::other_lines::OtherLines;
use self::switching::SwitchedSession;
use super::context::StuckSetupCheck;
use super::login::{authorization, ipv6_prefixes, stale_session_and_stop_wait};
use super::overload::setup_pacing::SessionStartParams;
use super::panic_recovery::{PanicHistory, catch_panic};
use super::trace_events::{SessionEvent, trace_session};
use super::{Output, ShardContext, TimerKey, TunnelInput, sites};

/// While this node has no lease (the cluster leader's time-limited permission to send), a session's timers
/// are postponed by this much.
const NO_LEASE_RETRY: Duration = Duration::from_millis(100);
/// The longer postponement during an outage, in which the timers of all sessions become due and would keep
/// the shard busy.
const PAUSED_RETRY: Duration = Duration::from_secs(5);

/// An input of a [`SessionEngine`].
#[derive(Debug)]
pub enum SessionInput {
    /// Start, or start again, from this row.
    Restore {
        /// The row.
        row: Arc<SessionRow>,
        /// The LAC's proxy LCP and authentication.
        proxy: Option<Box<Proxy>>,
        /// The call has just been connected, so no other core has begun PPP.
        is_new: bool,
    },
    /// Start again from this row after a panic, unless the tunnel has restored the session meanwhile.
    Recover(Arc<SessionRow>),
    /// The supervisor has restarted the actor.
    Restarted,
    /// A PPP control frame from the subscriber.
    Frame(Vec<u8>),
    /// The deadline has passed.
    Wake,
    /// The login with this number has waited long enough for its next step.
    LoginTimer(u64),
    /// The login with this number still waits for RADIUS. The second field is the last reply that failed verification,
    /// if any.
    RadiusPending(u64, Option<DiscardedReply>),
    /// The login with this number waits in the queue for a busy RADIUS server.
    RadiusQueued(u64),
    /// IPCP or IPV6CP should have finished by now.
    NcpOverdue,
    /// The configuration has changed.
    Reloaded,
    /// A command from the tunnel, an operator or another part of the node.
    Command(SessionCommand),
}

impl From<SessionCommand> for SessionInput {
    fn from(command: SessionCommand) -> Self {
        Self::Command(command)
    }
}

/// Runs one session, whether this node runs its PPP or switches it to another LNS.
#[derive(Debug)]
pub struct SessionEngine {
    shard: Rc<ShardContext>,
    tunnel: TunnelId,
    id: SessionId,
    /// `None` for a switched session, and while the session waits to be restored.
    core: Option<Box<Session>>,
    /// The authentication that the core waits for.
    login: Option<Box<PendingLogin>>,
    /// The call's entry in the line's redial limit, from the first login on.
    call: Option<ActiveCallGuard>,
    shared: Option<Arc<SharedSessionState>>,
    /// The path MTU to the LAC, and the bytes that the headers need.
    path: Option<(Arc<SharedTunnelState>, u16)>,
    /// The data packet counts last passed to the core: those received here from the subscriber, and all
    /// others.
    data_packets_seen: (u64, u64),
    other_lines: OtherLines,
    /// When the last frame from the subscriber arrived, as time since boot.
    last_received: Option<Duration>,
    panics: PanicHistory,
    /// How many changes the table has rejected since it last accepted one.
    refusals: u32,
    /// Set when the table has rejected a change. The tunnel then ignores this session's updates until the
    /// restored core sends [`SessionRequest::BegunAnew`].
    restarting: bool,
    /// The core keeps panicking, so the session waits for its tunnel to clear it.
    given_up: bool,
    /// Whether this session was reported to the tunnel as stuck in IPCP or IPV6CP.
    is_stuck_in_ncp: bool,
    /// The session is being ended because of its expiry date.
    has_expired: bool,
    /// The traffic in the user's Stops that RADIUS had not confirmed at the login. Boxed, because it is rare.
    unbilled: Option<Box<Usage>>,
    config: super::reloads::FollowedConfig,
    /// Set if the session is switched to another LNS, or the search for one is running.
    switched: Option<Box<SwitchedSession>>,
}

/// Restores a session from its row, and has an actor started for it if it has none. `is_new` means that its
/// call has just been connected.
pub(super) fn start(
    shard: &ShardContext,
    ids: SessionIds,
    row: Arc<SessionRow>,
    proxy: Option<Box<Proxy>>,
    is_new: bool,
) {
    let (start, mut starts) = (SessionStartParams { row, proxy, is_new }, shard.starts.borrow_mut());
    if starts.take(ids).is_none() && !shard.add_session(ids) {
        drop(starts);
        return restore(shard, ids, start);
    }
    starts.lacks_lease = lacks_lease(shard);
    let at_once = starts.offer(shard.now().monotonic, ids, start);
    if starts.is_queued(ids) && !starts.lacks_lease {
        shard.shared.metrics.hit(Limit::Negotiations);
    }
    drop(starts);
    at_once.into_iter().for_each(|start| start_actor(shard, ids, start));
}

/// Starts the actors of the sessions whose turn it is.
pub(super) fn start_due(shard: &ShardContext, now: Duration) {
    shard.starts.borrow_mut().lacks_lease = lacks_lease(shard);
    let due = shard.starts.borrow_mut().take_due(now, shard.commit_time.get());
    due.into_iter().for_each(|(ids, start)| start_actor(shard, ids, start));
}

fn lacks_lease(shard: &ShardContext) -> bool {
    !shard.has_lease() && !is_planted(Bug::CallsStartWithoutLease)
}

pub(super) fn start_actor(shard: &ShardContext, ids: SessionIds, start: SessionStartParams) {
    shard.emit(Output::StartSession(ids));
    restore(shard, ids, start);
}

fn restore(
    shard: &ShardContext,
    ids: SessionIds,
    SessionStartParams { row, proxy, is_new }: SessionStartParams,
) {
    shard.send_to_session(ids, SessionInput::Restore { row, proxy, is_new });
    let early = shard.early.borrow_mut().take(shard.now().monotonic, ids);
    // Deliver buffered frames only to a new call. Otherwise they were meant for the node that had the session
    // before, and would disturb the restarted negotiation.
    for frame in early.into_iter().filter(|_| is_new) {
        shard.send_to_session(ids, SessionInput::Frame(frame));
    }
}

/// Stops the actor of a session, and frees what was only reserved for it.
pub(super) fn stop(shard: &ShardContext, tunnel: TunnelId, session: SessionId) {
    shard.set_timer(TimerKey::Session(tunnel, session), None);
    shard.remove_session((tunnel, session));
    shard.starts.borrow_mut().take((tunnel, session));
    shard.starts.borrow_mut().finish((tunnel, session));
    shard.accepted_logins.borrow_mut().forget((tunnel, session));
    shard.emit(Output::StopSession((tunnel, session)));
    authorization::release(&shard.shared, (tunnel, session));
}

/// Sends a frame to a subscriber. In a cluster, only an owner that has a lease may send.
pub(super) fn send(shard: &ShardContext, (tunnel, session): SessionIds, frame: Vec<u8>) {
    let shared = &shard.shared;
    let Some(route) = shared.directory.route((tunnel, session)) else {
        return;
    };
    let fresh_until = lease_end(shard);
    // A valid lease does not prove ownership: a node that has lost this tunnel gets a new lease once it has
    // applied that loss, which may be before this actor is stopped.
    if shared.table.published().owns(tunnel) {
        shard.emit(Output::Frame { route, frame, fresh_until });
    }
}

/// When this node's lease ends. `None` on a standalone node, which needs no lease.
fn lease_end(shard: &ShardContext) -> Option<Duration> {
    let cluster = shard.shared.cluster.as_ref().filter(|_| !is_planted(Bug::StaleOwnerSpeaks))?;
    Some(cluster.fresh_until())
}

impl SessionEngine {
    /// An engine that waits for [`SessionInput::Restore`].
    pub fn new(shard: Rc<ShardContext>, (tunnel, id): SessionIds) -> Self {
        Self {
            shard,
            tunnel,
            id,
            core: None,
            login: None,
            call: None,
            shared: None,
            path: None,
            data_packets_seen: (0, 0),
            other_lines: OtherLines::default(),
            last_received: None,
            panics: PanicHistory::default(),
            refusals: 0,
            restarting: false,
            given_up: false,
            is_stuck_in_ncp: false,
            has_expired: false,
            unbilled: None,
            config: Default::default(),
            switched: None,
        }
    }

    /// Handles one input. The outputs are in the [`ShardContext`].
    pub fn handle_input(&mut self, input: SessionInput) {
        match input {
            SessionInput::Restore { row, proxy, is_new } => self.restore(row, proxy.as_deref(), is_new),
            SessionInput::Recover(row) if self.core.is_none() => self.restore(row, None, false),
            SessionInput::Recover(_) => {}
            SessionInput::Restarted => self.on_restarted(),
            SessionInput::Frame(frame) if self.switched.is_some() => self.on_switched_frame(frame),
            SessionInput::Frame(frame) => {
                self.trace(|| SessionEvent::Came(&frame));
                // If the frame was relayed, no packet thread of this node has seen it.
                if let Some(shared) = self.shared.as_ref().filter(|_| self.shard.shared.cluster.is_some()) {
                    shared.note_received(self.shard.now().monotonic.as_millis() as u64);
                }
                let on_error = self.shared.as_ref().filter(|_| mppe::is_decryption_error(&frame));
                let sent = on_error.map(|shared| shared.totals().sent_packets);
                self.run(|core, now| {
                    core.handle_input(now, &frame);
                    if let Some(sent) = sent {
                        core.note_complaint(now, sent);
                    }
                });
            }
            SessionInput::Wake => self.on_wake(),
            SessionInput::LoginTimer(number) => self.on_login_timer(number),
            SessionInput::RadiusPending(number, discarded) => self.on_radius_pending(number, discarded),
            SessionInput::RadiusQueued(number) => self.on_radius_queued(number),
            SessionInput::Reloaded => self.run(|_, _| {}),
            SessionInput::NcpOverdue => self.on_ncp_overdue(),
            SessionInput::Command(command) => self.on_session_command(command),
        }
    }

    /// The session's state machine; `None` for a switched session, and while the session waits to be restored.
    pub fn core(&self) -> Option<&Session> {
        self.core.as_deref()
    }

    /// Runs `work` on the core, and carries out the core's commands. A panic drops the core.
    pub fn run(&mut self, work: impl FnOnce(&mut Session, Now)) {
        let Some(mut core) = self.core.take() else { return };
        let now = self.shard.now();
        if core.row().is_open() && self.config.update(&self.shard.shared).is_some() {
            core.reconfigure(now, self.link_config(core.row()));
        }
        let carried = self.max_packet_size();
        let reported_until = self.shard.shared.traffic_reported_until();
        let ((data, traffic), last_rx) = (self.poll_traffic(core.row()), self.poll_last_received());
        let survived = catch_panic(|| {
            core.set_carried(carried);
            core.set_ipv6_offer(|row| self.shard.shared.ipv6_offer(row));
            core.note_reports(reported_until);
            if let Some(at) = last_rx {
                core.note_heard(at);
            }
            if data {
                core.note_data(now);
            }
            if traffic {
                core.note_traffic(now);
            }
            work(&mut core, now);
            (core.take_output(), core.poll_timeout(), core)
        });
        let Some((commands, deadline, core)) = survived else {
            self.on_panic();
            return;
        };
        self.panics.handled();
        self.core = Some(core);
        self.wake_at_or_expiry(deadline);
        for command in commands {
            self.execute_command(command);
        }
    }

    /// The largest packet for the subscriber that this node may send, regardless of the subscriber's MRU.
    fn max_packet_size(&self) -> u16 {
        let max_mtu = self.path.as_ref().map_or(inner_mtu::UNLIMITED, |(tunnel, overhead)| {
            inner_mtu::inner_mtu(tunnel.path_mtu(), *overhead)
        });
        max_mtu.min(self.shard.shared.config.load().ppp.mtu)
    }

    /// Whether the subscriber has sent data since the last call, and whether there was traffic in either direction
    /// on any of the customer's lines.
    fn poll_traffic(&mut self, row: &SessionRow) -> (bool, bool) {
        let Some(shared) = self.shared.as_ref().filter(|_| row.ppp.is_some()) else {
            return (false, false);
        };
        let totals = shared.totals();
        let other_packets = totals.sent_packets + self.packets_elsewhere(row);
        let packets = (totals.received_packets, other_packets);
        let seen = std::mem::replace(&mut self.data_packets_seen, packets);
        let is_busy_elsewhere = row.grant.idle_timeout_s() > 0
            && self.other_lines.poll_traffic(&self.shard.shared, (self.tunnel, self.id));
        (seen.0 != packets.0, seen != packets || is_busy_elsewhere)
    }

    /// The data packets that other nodes have reported for this session. Zero unless the session has an idle timeout.
    fn packets_elsewhere(&self, row: &SessionRow) -> u64 {
        let limited = row.grant.idle_timeout_s() > 0;
        let members = self.shard.shared.cluster.as_ref().filter(|_| limited);
        members.map_or(0, |members| {
            let reported = members.traffic_elsewhere(&row.acct_session_id);
            reported.rx_packets + reported.tx_packets
        })
    }

    /// When the subscriber's last frame arrived, if that has changed since the last call. The packet threads answer
    /// echoes without the core.
    fn poll_last_received(&mut self) -> Option<Duration> {
        let last_rx = self.shared.as_ref()?.last_received();
        let before = std::mem::replace(&mut self.last_received, last_rx);
        last_rx.filter(|_| before != last_rx)
    }

    /// Enters the session's log span. That costs as much as handling a frame, so it is done only where something is
    /// logged.
    fn span(&self) -> tracing::span::EnteredSpan {
        tracing::info_span!("session", tunnel = %self.tunnel, id = %self.id).entered()
    }

    fn on_panic(&mut self) {
        let _span = self.span();
        self.shard.shared.metrics.count(Counter::SessionActorRestarts);
        tracing::error!("session actor restarted from the session table after a panic");
        self.given_up |= self.panics.panicked(self.shard.now().monotonic);
        match self.given_up {
            true => self.ask_for_row(),
            false => self.shard.emit(Output::Restart),
        }
    }

    fn execute_command(&mut self, command: Command) {
        match command {
            Command::SendFrame(frame) => {
                self.trace(|| SessionEvent::Sent(&frame));
                send(&self.shard, self.ids(), frame);
            }
            Command::Authenticate { serial, request } => self.authenticate(serial, request),
            Command::StillThere => {
                stale_session_and_stop_wait::broadcast_liveness(&self.shard.shared, self.ids())
            }
            Command::Request(request) => self.request(request),
            Command::Online => self.on_online(),
            Command::Renegotiated => self.shard.shared.metrics.count(Counter::Renegotiations),
            Command::Ended(cause) => {
                let reason = self.core.as_ref().map(|core| core.reason(cause));
                let reason = reason.unwrap_or_default();
                if disconnect_reasons::is_mppe_failure(reason.why(), &reason.detail) {
                    self.shard.shared.metrics.count(Counter::MppeFailed);
                }
                self.trace(|| SessionEvent::over(&reason));
                self.on_ended(cause);
            }
            Command::Count(counter) => self.shard.shared.metrics.count(ppp_counter(counter)),
            Command::RenewalHeld => self.shard.shared.metrics.count(Counter::RenewalsHeld),
            Command::CountIpv6(counter) => self.shard.shared.metrics.count(ipv6_prefixes::counter(counter)),
            Command::TooNarrowForIpv6(mtu) => {
                let _span = self.span();
                self.shard.shared.metrics.count(Counter::Ipv6TooNarrow);
                throttled!(
                    of self.shard.shared.lac(self.tunnel) => warn,
                    "no IPv6: the session's MTU is {mtu} bytes, and IPv6 requires at least {}",
                    holdfast_lns::ipv6::MIN_MTU
                );
            }
        }
    }

    fn on_online(&mut self) {
        self.shard.accepted_logins.borrow_mut().forget(self.ids());
        self.shard.starts.borrow_mut().finish(self.ids());
        self.shard.opened.borrow_mut().note(self.shard.now().monotonic, self.ids());
        self.shard.set_setup_check(self.ids(), StuckSetupCheck::Ncp, None);
        if std::mem::take(&mut self.is_stuck_in_ncp) {
            self.request(SessionRequest::Refused(None));
        }
        self.shard.shared.metrics.count(Counter::SessionsOpened);
        self.trace(|| SessionEvent::Words("the session is online".to_owned()));
        let Some(core) = &self.core else { return };
        if core.row().ppp.as_ref().is_some_and(mppe::is_on) {
            self.shard.shared.metrics.count(Counter::MppeOpened);
        }
        match SessionKind::of(core.row()) {
            SessionKind::Site(site) => sites::log_up(&self.shard.shared, self.tunnel, &site.name),
            SessionKind::Terminated | SessionKind::Switched(_) | SessionKind::Ethernet => {
                let tunnel = self.shard.shared.directory.tunnel(self.tunnel);
                let lac = tunnel.as_ref().map_or(&[][..], |tunnel| &tunnel.host_name);
                online_log::log_online(self.tunnel, lac, core.row(), self.unverified().map(|it| it.kind()));
            }
        }
    }

    /// Whether this node's lease has expired, so that frames would be dropped. An echo that was never sent must not
    /// count as unanswered.
    fn is_lease_expired(&self) -> bool {
        lease_end(&self.shard).is_some_and(|end| end < self.shard.now().monotonic)
    }

    /// `None` unless PPP runs in this actor.
    fn kind(&self) -> Option<SessionKind<'_>> {
        Some(SessionKind::of(self.core.as_ref()?.row()))
    }

    /// Reports an event to the traces of this session. Without an active trace, it only reads a flag.
    fn trace<'a>(&self, event: impl FnOnce() -> SessionEvent<'a>) {
        let shared = &self.shard.shared;
        if !shared.table.published().tracer.is_active() {
            return;
        }
        if let Some(core) = &self.core {
            trace_session(shared, (self.tunnel, self.id), core, &event());
        }
    }

    /// Makes the core share the table's row instead of keeping its own copy.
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
        tracing::debug!("PPP ended: {}", disconnect_reasons::cause(reason.why(), &reason.detail));
    }

    fn ids(&self) -> SessionIds {
        (self.tunnel, self.id)
    }

    fn send_to_tunnel(&self, input: impl Into<TunnelInput>) {
        self.shard.send_to_tunnel(self.tunnel, input);
    }

    fn request(&self, request: SessionRequest) {
        if let SessionRequest::Put { serial, row, .. } = &request {
            self.shard.accepted_logins.borrow_mut().follow(self.ids(), row);
            if is_planted(Bug::LeavingOpenNotCommitted) && !row.is_open() {
                return self.shard.send_to_session(self.ids(), SessionCommand::Accepted(*serial));
            }
            if is_planted(Bug::ConfigureAckEarly) && row.is_open() {
                self.shard.send_to_session(self.ids(), SessionCommand::Accepted(*serial));
            }
        }
        self.send_to_tunnel(TunnelInput::Request(self.id, request));
    }

    fn wake_at(&self, deadline: Option<Duration>) {
        self.shard.set_timer(TimerKey::Session(self.tunnel, self.id), deadline);
    }

    /// Sets the session's timer to `deadline`, or earlier if the expiry date must be checked first.
    fn wake_at_or_expiry(&self, deadline: Option<Duration>) {
        let expiry = self.expiry_wait().map(|wait| self.shard.now().monotonic + wait);
        self.wake_at(deadline.into_iter().chain(expiry).min());
    }

    fn on_wake(&mut self) {
        match () {
            () if self.switched.is_some() && self.is_past_expiry() => self.expire(),
            () if self.switched.is_some() => self.on_switching_timeout(),
            () if self.core.is_none() => self.ask_for_row(),
            () if self.shard.is_paused() => self.wake_at(Some(self.shard.now().monotonic + PAUSED_RETRY)),
            () if self.is_lease_expired() => self.wake_at(Some(self.shard.now().monotonic + NO_LEASE_RETRY)),
            () if self.is_past_expiry() => self.expire(),
            () => self.run(|core, now| core.handle_timeout(now)),
        }
    }

    fn on_session_command(&mut self, command: SessionCommand) {
        let is_switched = self.switched.is_some();
        match command {
            SessionCommand::OutboundCall(reported) => self.on_outbound_call_result(*reported),
            SessionCommand::Accepted(serial) => {
                self.run(|core, now| core.handle_accepted(now, serial));
                self.share_row();
                self.refusals = 0;
                if is_switched {
                    // The accepted change may include a new expiry date, so reset the timer.
                    self.set_timer();
                } else if self.core.is_none() && !self.given_up {
                    self.ask_for_row();
                }
            }
            SessionCommand::Trace(text) => self.trace(|| SessionEvent::Words(text.to_owned())),
            SessionCommand::Judged(answered) => self.on_radius_answer(&answered),
            SessionCommand::EarlierStop { login, pending } => self.on_earlier_stop(login, pending),
            SessionCommand::Refused(refused) => self.on_refused(*refused),
            SessionCommand::ReserveSequence if is_switched => self.reserve_switched_sequence(),
            SessionCommand::ReserveSequence => self.run(|core, now| core.reserve_sequence(now)),
            SessionCommand::Checkpoint(request) => self.run(|core, now| core.store_checkpoint(now, &request)),
            SessionCommand::Change(change) => self.apply_change(&change),
            SessionCommand::EnforceQuota => self.enforce_quota(),
            SessionCommand::EndOutageSession => self.end_outage_session(),
            SessionCommand::Probe => self.run(|core, now| core.probe(now)),
            SessionCommand::Close(why) if is_switched => self.disconnect_switched(why),
            SessionCommand::Close(why) => self.run(|core, now| {
                core.set_radius_overdue(None);
                core.give_reason(reason::of(why, ""));
                core.close(now, Cause::Administrative);
            }),
            // Ignore a failed send: the operator may have stopped waiting.
            SessionCommand::Describe(answer) => _ = self.progress().map(|progress| answer.send(progress)),
            SessionCommand::InjectPanic => self.run(|core, _| panic!("injected into session {}", core.id())),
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
