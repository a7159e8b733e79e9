//! The engine of one tunnel: feeds the tunnel's state machine (its core) and carries out the core's commands.
//!
//! If the core panics or the replicated session table rejects one of its changes, the engine drops the core
//! and restores a new one from the tunnel's row in that table. Each core has a new generation: a fencing
//! token with which the table rejects changes from earlier cores.

mod call_admission;
mod control_stall_driver;
mod logs_and_counters;
mod restore;
mod ride_through_audit_driver;

use std::collections::BTreeSet;
use std::net::SocketAddr;
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

use holdfast_cluster::commands::{self, ChangeTunnel, RemoveTunnel};
use holdfast_cluster::records::{Caller, NasAttributes, Reason, TunnelState, Why};
use holdfast_cluster::{Generation, Initiator, Refusal};
use holdfast_dataplane::SharedTunnelState;
use holdfast_io::inbound::SETUP_MESSAGE_MAX_AGE;
use holdfast_lns::reason::{self, SessionEndCause};
use holdfast_lns::ride_through::liveness_audit::SessionLivenessAudit;
use holdfast_lns::tunnel::{Command, SessionRequest, Tunnel, avoid_lockout, has_pending_change};
use holdfast_lns::{Now, terminate_cause};
use holdfast_members::pending_handovers::BusyTunnelGuard;
use holdfast_planted_bugs::{Bug, is_planted};
use holdfast_protocol::avp::ResultCode;
use holdfast_protocol::iana::{call_result, error_code};
use holdfast_protocol::message::Cdn;
use holdfast_protocol::{SessionId, TunnelId};
use holdfast_table::ProposalReplyTarget;
use holdfast_table::messages::{
    OutboundCallResult, SessionCommand, ShardInput, TunnelCommand, TunnelSnapshot,
};
use holdfast_telemetry::metrics::{Counter, Limit};

use super::lcp_terminate::{self, TunnelTeardown};
use super::login::failed_logins;
use super::panic_recovery::{PanicHistory, catch_panic};
use super::shard::reclaim_tunnel;
use super::{
    ActorMessage, ControlPlaneState, Output, SessionInput, ShardContext, TimerKey, accept, dialler, overload,
    session, sites,
};

/// How many commands and control messages may wait until the tunnel is restored. Further ones are dropped.
const PENDING_COMMANDS_MAX: usize = 16;

/// An input of a [`TunnelEngine`].
#[derive(Debug)]
pub enum TunnelInput {
    /// Start, or start again, from these rows.
    Restore(Box<TunnelSnapshot>),
    /// The supervisor has restarted the actor, or the actor replaces one that has used the current
    /// generation.
    Restarted,
    /// A control message, with its source if that may differ from the peer.
    Datagram(Option<SocketAddr>, Vec<u8>),
    /// The table's answer to a change.
    Applied {
        /// The generation of the core that proposed the change.
        generation: Generation,
        /// The change's sequence number within the tunnel.
        revision: u64,
        /// `None` if the change was accepted.
        refusal: Option<Refusal>,
    },
    /// The table's answer to the request to delete the closed tunnel's row.
    Removed(Option<Refusal>),
    /// The deadline has passed.
    Wake,
    /// Answer up to this many of the calls that wait for admission.
    Admit(usize),
    /// A request from one of the tunnel's sessions.
    Request(SessionId, SessionRequest),
    /// A command from a session, an operator or another part of the node.
    Command(TunnelCommand),
    /// An input for one of the tunnel's sessions. It goes through the tunnel, because the session's actor
    /// exists only after the tunnel is restored.
    ForSession(SessionId, Box<SessionInput>),
    /// Send the next batch of LCP Terminate-Requests to the subscribers of a closing tunnel.
    Goodbye(Box<TunnelTeardown>),
}

impl From<TunnelCommand> for TunnelInput {
    fn from(command: TunnelCommand) -> Self {
        Self::Command(command)
    }
}

/// Runs one tunnel.
#[derive(Debug)]
pub struct TunnelEngine {
    shard: Rc<ShardContext>,
    id: TunnelId,
    /// `None` while the tunnel waits to be restored.
    core: Option<Box<Tunnel>>,
    /// The generation of the latest core, even if that core was dropped. Results for other generations are
    /// ignored.
    generation: Option<Generation>,
    peer: SocketAddr,
    local: Option<SocketAddr>,
    profile: String,
    config: super::reloads::FollowedConfig,
    initiator: Initiator,
    shared: Option<Arc<SharedTunnelState>>,
    panics: PanicHistory,
    give_up: bool,
    /// Whether the tunnel has work in progress that another owner would have to start again.
    busy: BusyTunnelGuard,
    /// Sessions whose PPP negotiation was under way when the tunnel was restored.
    negotiating: BTreeSet<SessionId>,
    /// Commands that arrived while there was no core.
    waiting: Vec<TunnelCommand>,
    /// Control messages that arrived while there was no core. The peer sends only a few copies of each.
    unread: Vec<TunnelInput>,
    /// The tunnel's subscribers are being sent Terminate-Requests.
    closing: bool,
    audit: Option<Box<SessionLivenessAudit>>,
    /// The end of the last cluster outage after which this actor has checked that its subscribers are still
    /// there (the audit). It is on the replicated clock of [`Now::elapsed_ms`].
    outage_ms: u64,
}

/// Restores a tunnel from its rows, and starts an actor for it if it has none.
pub(super) fn start(shard: &ShardContext, image: Box<TunnelSnapshot>) {
    let Some(id) = image.row.id() else { return };
    let at_once = match shard.has_tunnel(id) {
        true => Some(image),
        false => shard.restores.borrow_mut().offer(id, image),
    };
    start_actor(shard, id);
    if let Some(image) = at_once {
        shard.send_to_tunnel(id, TunnelInput::Restore(image));
    }
}

/// Restores the tunnels whose turn it is.
pub(super) fn start_due(shard: &ShardContext) {
    let due = shard.restores.borrow_mut().take_due();
    for (id, image) in due {
        shard.send_to_tunnel(id, TunnelInput::Restore(image));
    }
}

/// Starts an actor that requests a new generation from the table, retrying if necessary, and then restores
/// the tunnel.
pub(super) fn start_with_new_generation(shard: &ShardContext, id: TunnelId) {
    start_actor(shard, id);
    shard.send_to_tunnel(id, TunnelInput::Restarted);
}

fn start_actor(shard: &ShardContext, id: TunnelId) {
    if shard.tunnels.borrow_mut().insert(id) {
        shard.emit(Output::StartTunnel(id));
    }
}

/// Stops the actors of a tunnel and of its sessions.
pub(super) fn stop(shard: &ShardContext, tunnel: TunnelId) {
    shard.set_timer(TimerKey::Tunnel(tunnel), None);
    shard.tunnels.borrow_mut().remove(&tunnel);
    shard.restores.borrow_mut().take(tunnel);
    shard.overload.borrow_mut().scheduler.remove(tunnel);
    shard.emit(Output::StopTunnel(tunnel));
    shard.closing.borrow_mut().remove(&tunnel);
    stop_sessions(shard, tunnel, |_| true);
}

/// Stops the actors of the tunnel's sessions for which `is_removed` is true.
fn stop_sessions(shard: &ShardContext, tunnel: TunnelId, is_removed: impl Fn(SessionId) -> bool) {
    for (_, session) in shard.sessions_of(tunnel) {
        if is_removed(session) {
            session::stop(shard, tunnel, session);
        }
    }
}

/// Tells a switched session why its outbound call was not placed. If the reason is empty, the session may retry at
/// once.
pub(super) fn report_call_not_placed(shared: &ControlPlaneState, caller: &Caller, reason: Reason) {
    if let Some(ids) = caller.ids() {
        let onwards = OutboundCallResult { attempt: caller.attempt, outcome: Err(Arc::new(reason)) };
        shared.command_session(ids, SessionCommand::OutboundCall(Box::new(onwards)));
    }
}

impl TunnelEngine {
    /// An engine that waits for [`TunnelInput::Restore`].
    pub fn new(shard: Rc<ShardContext>, id: TunnelId) -> Self {
        let departures = shard.shared.gate.departures.clone();
        Self {
            busy: BusyTunnelGuard::new(departures, id.group()),
            shard,
            id,
            negotiating: BTreeSet::new(),
            waiting: Vec::new(),
            unread: Vec::new(),
            closing: false,
            audit: None,
            outage_ms: 0,
            core: None,
            generation: None,
            peer: SocketAddr::from(([0, 0, 0, 0], 0)),
            local: None,
            profile: String::new(),
            config: Default::default(),
            initiator: Initiator::Peer,
            shared: None,
            panics: PanicHistory::default(),
            give_up: false,
        }
    }

    /// Handles one input. The outputs are in the [`ShardContext`].
    pub fn handle_input(&mut self, input: TunnelInput) {
        match input {
            TunnelInput::Restore(image) => {
                self.on_image(&image);
                std::mem::take(&mut self.unread).into_iter().for_each(|message| self.handle_input(message));
            }
            TunnelInput::Restarted => self.reclaim(),
            // Drop the message while tunnels are paused during a cluster outage: the core would run its
            // timers, and could not reply. The peer retransmits.
            TunnelInput::Datagram(..) if self.shard.is_paused() => {}
            TunnelInput::Datagram(..) if self.core.is_none() => {
                match self.unread.len() < PENDING_COMMANDS_MAX {
                    true => self.unread.push(input),
                    false => self.shard.shared.metrics.hit(Limit::Mailbox),
                }
            }
            TunnelInput::Datagram(from, datagram) => self.on_datagram(from, &datagram),
            TunnelInput::Applied { generation, .. } if self.generation != Some(generation) => {}
            TunnelInput::Applied { revision, refusal, .. } => {
                self.run_without_limit_check(|core, now| core.handle_result(now, revision, refusal));
            }
            TunnelInput::Removed(refusal) => {
                let refusal = refusal.map(|refusal| refusal.to_string());
                self.run(|core, now| core.handle_removal(now, refusal));
            }
            // The shard wakes all tunnels when the pause is over.
            TunnelInput::Wake if self.shard.is_paused() => {}
            TunnelInput::Wake if self.core.is_none() => self.reclaim(),
            TunnelInput::Wake => {
                self.skip_discarded();
                self.continue_audit();
                self.run_timers();
            }
            TunnelInput::Admit(calls) => self.admit_calls(calls),
            TunnelInput::Request(session, mut request) => {
                if let SessionRequest::End { cdn, end } = &mut request
                    && !self.shard.shared.config.load().l2tp.try_another_lns
                {
                    avoid_lockout(&mut cdn.result, &end.reason);
                }
                self.run_without_limit_check(|core, now| core.handle_request(now, session, request));
            }
            TunnelInput::Command(command) => self.on_tunnel_command(command),
            TunnelInput::ForSession(session, input) => self.shard.send_to_session((self.id, session), *input),
            TunnelInput::Goodbye(teardown) => self.continue_teardown(teardown),
        }
        self.audit_after_outage();
    }

    /// Runs `work` on the core, and carries out the core's commands. A panic drops the core.
    pub fn run(&mut self, work: impl FnOnce(&mut Tunnel, Now)) {
        if let Some(core) = &mut self.core {
            core.refuse_calls(self.shard.shared.calls_refused(self.id, &self.profile));
            if is_planted(Bug::NewOwnerRefusesCalls)
                && self.shard.shared.table.published().epoch(self.id.group()).get() > 1
            {
                core.refuse_calls(Some(holdfast_lns::tunnel::CallRefusal::NodeSessions));
            }
        }
        self.run_without_limit_check(work);
    }

    /// Like [`Self::run`], but skips the check of the call limits. Only for work that cannot start a call.
    fn run_without_limit_check(&mut self, work: impl FnOnce(&mut Tunnel, Now)) {
        let Some(mut core) = self.core.take() else { return };
        self.follow_reload(&mut core);
        let now = self.shard.now();
        let max_sessions = self.shard.shared.config.load().l2tp.max_sessions_per_tunnel;
        let shared = self.shared.as_ref();
        let holds_calls = self.shard.shared.gate.departures.holds_calls(self.id.group());
        let v3 = core.is_v3().then(|| self.v3_settings()).flatten();
        let survived = catch_panic(|| {
            if let Some(settings) = v3 {
                core.set_v3(settings);
            }
            core.hold_calls(holds_calls);
            core.set_admission(overload::admission(&self.shard));
            core.set_nas_attributes(self.nas_attributes());
            core.set_max_sessions(max_sessions);
            core.set_table_took(self.shard.commit_time.get());
            if let Some(last_rx) = shared.and_then(|shared| shared.last_received()) {
                core.note_received(last_rx);
            }
            work(&mut core, now);
            (0..core.take_send_queue_hits())
                .for_each(|_| self.shard.shared.metrics.hit(Limit::ControlSendQueue));
            (core.take_output(), core.poll_timeout(), core)
        });
        let Some((commands, deadline, core)) = survived else {
            self.on_panic();
            return;
        };
        self.panics.handled();
        self.busy.set(core.has_under_way());
        self.shard.commit_time.set(core.table_took());
        if let Some(peer) = core.dialled_peer() {
            self.peer = peer;
            dialler::endpoints(&self.shard.shared).set_stalls_at(self.id, core.stalls_at());
        }
        self.core = Some(core);
        self.set_timer(deadline);
        self.report_backlog();
        for command in commands {
            self.execute_core_command(command);
        }
    }

    /// Wakes the actor at the core's deadline, or earlier for the audit.
    fn set_timer(&self, deadline: Option<Duration>) {
        let audit = self.audit.as_ref().map(|audit| audit.poll_timeout());
        self.shard.set_timer(TimerKey::Tunnel(self.id), deadline.into_iter().chain(audit).min());
    }

    /// The attributes to store for new calls; `None` without RADIUS.
    fn nas_attributes(&self) -> Option<Arc<NasAttributes>> {
        let (shared, config) = (&self.shard.shared, self.shard.shared.config.load());
        (!config.radius.is_empty()).then(|| shared.directory.nas().configured(&config))
    }

    fn v3_settings(&self) -> Option<holdfast_lns::tunnel::V3Settings> {
        super::l2tpv3_settings::settings(&self.shard.shared, self.id, self.initiator, &self.profile)
    }

    /// Enters the tunnel's log span. That costs as much as handling a message, so it is done only where something is
    /// logged.
    fn span(&self) -> tracing::span::EnteredSpan {
        tracing::info_span!("tunnel", id = %self.id, peer = %self.peer).entered()
    }

    fn on_datagram(&mut self, from: Option<SocketAddr>, datagram: &[u8]) {
        self.trace(true, datagram);
        self.skip_discarded();
        let (from, doubt) = (from.unwrap_or(self.peer), self.doubt_period());
        let is_recovered = self.shard.shared.table.published().is_recovered();
        self.run(|core, now| {
            core.set_doubt(doubt);
            if is_recovered {
                core.catch_up(now, datagram);
            }
            core.handle_input_from(now, from, datagram);
        });
    }

    fn on_panic(&mut self) {
        let _span = self.span();
        self.shard.shared.metrics.count(Counter::TunnelActorRestarts);
        tracing::error!("tunnel actor restarted from the session table after a panic");
        self.give_up |= self.panics.panicked(self.shard.now().monotonic);
        self.shard.emit(Output::Restart);
    }

    fn execute_core_command(&mut self, command: Command) {
        match command {
            Command::Transmit(_) if self.shard.is_paused() => {}
            Command::Transmit(_) if self.may_disturb_later_setup() => {
                self.shard.shared.metrics.count(Counter::SetupStale)
            }
            Command::Transmit(datagram) => self.transmit(datagram),
            Command::Propose(change) => self.propose(Arc::unwrap_or_clone(change)),
            Command::ProposeRemoval => self.propose_removal(),
            Command::StartSession { session, row, proxy } => {
                let begins = !self.negotiating.remove(&session);
                match self.shard.shared.directory.undecodable().serves((self.id, session)) {
                    true => session::start(&self.shard, (self.id, session), row, proxy, begins),
                    false => session::stop(&self.shard, self.id, session),
                }
            }
            Command::StopSession(session) => {
                failed_logins::on_call_ended(&self.shard, (self.id, session));
                session::stop(&self.shard, self.id, session);
            }
            Command::ClearedByPeer(session) => self.note_cleared_by_peer(session),
            Command::Skipped(messages) => self.on_skipped(messages),
            Command::Audit => self.start_audit(),
            Command::SessionAccepted { session, serial } => {
                self.shard.send_to_session((self.id, session), SessionCommand::Accepted(serial));
            }
            Command::NotBrought { caller, reason } => {
                report_call_not_placed(&self.shard.shared, &caller, reason)
            }
            Command::PseudowireRefused(result) => {
                self.on_call_refused(Box::default(), reason::of_refused_pseudowire(None, &result.text))
            }
            Command::CallRefused(call, reason) => self.on_call_refused(call, reason),
            Command::CallAdmitted(session) => self.on_call_admitted(session),
            Command::CallShed(call) => self.on_call_shed(call),
            Command::TunnelRefused(reason) => self.record_refusal(reason, None),
            Command::CircuitUp(session) => self.on_circuit_up(session),
            Command::Established => {
                let _span = self.span();
                accept::on_established(&self.shard, self.id);
            }
            Command::Closed(reason) => self.on_closed(&reason),
            Command::Heard => self.shard.shared.directory.note_heard(self.id),
            Command::TakeGeneration => reclaim_tunnel(&self.shard.shared, self.id),
            Command::Refused(refused) => self.on_refused(refused),
            Command::Rebirth(refusal) => {
                let _span = self.span();
                self.shard.shared.metrics.count(Counter::TunnelRebirths);
                tracing::warn!(refusal, "tunnel actor restarted because the session table rejected a change");
                self.core = None;
                self.shard.emit(Output::Restart);
            }
            Command::Finished => stop(&self.shard, self.id),
            Command::Count(occurrence) => self.count(occurrence),
        }
    }

    /// Whether this may be a former owner that has woken up with an old SCCRP. A LAC that has restarted meanwhile may
    /// use the same tunnel ID again, and would take that SCCRP for the answer to its new SCCRQ.
    fn may_disturb_later_setup(&self) -> bool {
        self.core.as_ref().is_some_and(|core| core.state() == TunnelState::HalfOpen)
            && self.shard.time_without_lease() >= SETUP_MESSAGE_MAX_AGE
    }

    fn transmit(&self, datagram: Vec<u8>) {
        self.trace(false, &datagram);
        self.shard.shared.metrics.count(Counter::ControlSent);
        self.shard.emit(Output::Control {
            tunnel: Some(self.id),
            local: self.local,
            peer: self.peer,
            datagram,
        });
    }

    fn propose(&self, mut change: ChangeTunnel) {
        if is_planted(Bug::NrNotReplicated) {
            change.received = None;
        }
        let (generation, revision) = (Generation::new(change.generation), change.revision);
        let reply = ProposalReplyTarget::Change { tunnel: self.id, generation, revision };
        let command = commands::Command::from(change);
        self.shard.shared.table.queue_proposal(reply, command);
        self.shard.proposals.update(|count| count + 1);
        if is_planted(Bug::OutputBeforeAcceptance) {
            let refusal = None;
            self.shard.send_to_tunnel(self.id, TunnelInput::Applied { generation, revision, refusal });
        }
    }

    fn propose_removal(&self) {
        let generation = self.core.as_ref().map_or(0, |core| core.generation().get());
        let command = RemoveTunnel { tunnel_id: u32::from(self.id.get()), generation };
        self.shard.shared.table.propose(ProposalReplyTarget::Removal { tunnel: self.id }, command);
    }

    fn clear_replaced(&mut self, session: SessionId) {
        self.reset(session, "replaced by a newer session of the user", reason::of(Why::Replaced, ""));
    }

    /// Clears the call to the next LNS for a switched session that has ended.
    fn clear_outbound_leg(&mut self, session: SessionId, reason: Option<&Reason>) {
        let is_lost = reason.is_some_and(|reason| reason.why() == Why::LineLost);
        let result = match is_lost {
            true => call_result::LOSS_OF_CARRIER,
            false => call_result::ADMINISTRATIVE,
        };
        let text = reason.map_or(&[][..], |reason| &reason.detail);
        let cdn = Cdn::new(ResultCode::with_error(result, error_code::NONE, text));
        let end = SessionEndCause {
            terminate_cause: terminate_cause::USER_REQUEST,
            reason: reason.cloned().unwrap_or_default(),
        };
        self.run(|core, now| core.disconnect(now, session, cdn, end));
    }

    /// Restores a session from its row. While a change of that row is pending, the session has to ask again, because
    /// its new core would never learn of the change.
    fn restore_session(&self, session: SessionId) {
        if self.core.as_deref().is_some_and(|core| has_pending_change(core, session)) {
            return;
        }
        let (shared, tunnel) = (self.shard.shared.clone(), self.id);
        self.shard.shared.table.query(move |table| {
            let row = table.session(tunnel, session).cloned();
            shared.shard_of(tunnel).send(ShardInput::SessionBirth { tunnel, session, row });
        });
    }

    fn clear(&mut self, session: SessionId, text: &'static str, end: SessionEndCause) {
        let result = ResultCode::with_error(call_result::ADMINISTRATIVE, error_code::NONE, text);
        lcp_terminate::send_terminate_request(&self.shard, (self.id, session));
        self.run(|core, now| core.disconnect(now, session, Cdn::new(result), end));
    }

    /// Clears a call with the Acct-Terminate-Cause Admin-Reset.
    fn reset(&mut self, session: SessionId, text: &'static str, reason: Reason) {
        self.clear(session, text, SessionEndCause { terminate_cause: terminate_cause::ADMIN_RESET, reason });
    }

    /// Sends a Terminate-Request to each subscriber, and then a StopCCN. Repeated calls in the meantime are
    /// ignored.
    fn close(&mut self, result: ResultCode, cause: u32) {
        let is_over = |core: &Tunnel| matches!(core.state(), TunnelState::Closing | TunnelState::Closed);
        if !self.core.as_deref().is_some_and(is_over) && !std::mem::replace(&mut self.closing, true) {
            self.shard.closing.borrow_mut().insert(self.id);
            self.continue_teardown(Box::new(TunnelTeardown::new(&self.shard, self.id, result, cause)));
        }
    }

    fn continue_teardown(&mut self, mut teardown: Box<TunnelTeardown>) {
        match teardown.send_batch(&self.shard) {
            Some(pause) => {
                let message = ActorMessage::Tunnel(self.id, TunnelInput::Goodbye(teardown));
                self.shard.emit(Output::Later(pause, message));
            }
            None => {
                self.closing = false;
                self.run(|core, now| core.close(now, teardown.result, teardown.cause));
            }
        }
    }

    fn on_tunnel_command(&mut self, command: TunnelCommand) {
        // Without a core, queue the command. A request to restore a session need not wait, because all
        // sessions are restored with their tunnel. Marks are repeated each second while they apply.
        let waits = self.core.is_none()
            && !matches!(
                command,
                TunnelCommand::BearSession(_)
                    | TunnelCommand::Describe(_)
                    | TunnelCommand::MarkLines(..)
                    | TunnelCommand::MarkDelays(..)
            );
        if waits && self.waiting.len() < PENDING_COMMANDS_MAX {
            self.waiting.push(command);
        } else {
            self.execute_tunnel_command(command);
        }
    }

    fn execute_tunnel_command(&mut self, command: TunnelCommand) {
        match command {
            TunnelCommand::Close(result, cause) => self.close(result, cause),
            TunnelCommand::CloseSpare => self.run(|core, now| core.close_spare(now)),
            TunnelCommand::GiveWay => self.run(|core, now| core.give_way(now)),
            TunnelCommand::Probe => self.run(|core, now| core.probe(now)),
            TunnelCommand::Abandon => self.run(|core, now| core.abandon(now)),
            TunnelCommand::ClearReplaced(session) => self.clear_replaced(session),
            TunnelCommand::MarkLines(sessions, silence) => self.run(|core, now| {
                core.mark_lines(now, &sessions, |marks| {
                    marks.silent_since_unix_s =
                        silence.map(|since| marks.silent_since_unix_s.unwrap_or(since));
                })
            }),
            TunnelCommand::MarkDelays(sessions, are_unequal) => self.run(|core, now| {
                core.mark_lines(now, &sessions, |marks| marks.has_unequal_delays = are_unequal)
            }),
            TunnelCommand::BearSession(session) => self.restore_session(session),
            TunnelCommand::GiveUpSession(session) => {
                self.shard.shared.metrics.count(Counter::PanicLoops);
                self.clear(session, "internal error", terminate_cause::NAS_ERROR.into());
            }
            TunnelCommand::ClearUndecodable(session, why) => {
                let text = "cannot decode the session's stored state";
                self.reset(session, text, reason::of(why, text));
            }
            TunnelCommand::ClearRefused(session, user) => {
                let text = "no address available";
                let detail = "the session table repeatedly rejected the subscriber's addresses";
                let end = SessionEndCause {
                    terminate_cause: terminate_cause::NAS_ERROR,
                    reason: reason::with_user(reason::of(Why::AddressInUse, detail), &user),
                };
                self.clear(session, text, end);
            }
            TunnelCommand::Bring(call) => self.run(|core, now| core.bring(now, *call)),
            TunnelCommand::GiveUpBrought(caller) => self.run(|core, now| core.give_up_brought(now, caller)),
            TunnelCommand::ClearBrought(session, reason) => {
                self.clear_outbound_leg(session, reason.as_deref())
            }
            TunnelCommand::CallSite(name) => {
                let config = self.shard.shared.config.load_full();
                if let Some(site) = config.site(&name).filter(|site| site.lac.as_ref() == Some(&self.profile))
                {
                    self.run(|core, now| sites::place_call(core, now, site));
                }
            }
            TunnelCommand::OpenCircuit(circuit) => self.run(|core, now| core.open_circuit(now, &circuit)),
            TunnelCommand::UpdateCircuit(session, circuit) => {
                self.run(|core, now| core.update_circuit(now, session, &circuit))
            }
            TunnelCommand::ReserveNumbers(session, from) => {
                self.run(|core, now| core.reserve_circuit_numbers(now, session, from))
            }
            TunnelCommand::ClearCircuit(session, why, detail) => {
                self.reset(session, "the pseudowire was reset", reason::of(why, detail))
            }
            TunnelCommand::ClearSite(session) => {
                self.reset(session, "the call is no longer needed", reason::of(Why::SiteSpare, ""))
            }
            TunnelCommand::Cross(sccrq) => self.run(|core, now| core.cross(now, &sccrq)),
            // Ignore a failed send: the operator may have stopped waiting.
            TunnelCommand::Describe(answer) => {
                _ = self.core.as_ref().map(|core| answer.send(core.unacknowledged()))
            }
            TunnelCommand::InjectPanic => self.run(|core, _| panic!("injected into tunnel {}", core.id())),
        }
    }
}
