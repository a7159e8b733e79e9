//! The state machine of one tunnel: an L2TP control connection backed by a row of the session table.
//!
//! The inputs are control messages, the table's results, requests from the tunnel's sessions, and timeouts.
//! The outputs are [`Command`]s, and the caller does all I/O. After each input, all resulting changes are
//! proposed as one [`ChangeTunnel`] with the tunnel's next revision. Messages that acknowledge or advance the
//! peer's state are held until the table accepts that change.
//!
//! PPP, users and addresses are handled by [`super::session`].

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::Arc;
use std::time::Duration;

use holdfast_cluster::commands::{ChangeTunnel, PutSession, RemoveSession, SessionChange, SessionKey};
use holdfast_cluster::records::{
    LineMarks, NasAttributes, Reason, SessionRow, TunnelNotes, TunnelState, Why,
};
use holdfast_cluster::{Generation, SharedRow};
use holdfast_protocol::avp::ResultCode;
use holdfast_protocol::iana::{error_code, stop_result};
use holdfast_protocol::message::Cdn;
use holdfast_protocol::v3::iana::ACK;
use holdfast_protocol::{CloseReason, Connection, Event, Progress, SessionId, Speeds, TunnelId};

use super::entropy::SeededRng;
use super::proposals::PendingProposals;
use super::reason::{self, SessionEndCause};
use super::ride_through::sequence_gap::SequenceGapDetector;
use super::rows::session_kind::{SessionKind, SwitchedCallLeg};
use super::{Now, terminate_cause};

mod backup_lines;
mod cdn_backlog;
mod cdn_result_codes;
mod commands;
mod commit;
mod control_stall;
mod ethernet_pseudowires;
mod incoming_calls;
mod l2tpv3;
mod nas_attributes;
mod outbound;
mod outgoing_calls;
mod restore;
mod ride_through_resync;
mod session_and_accounting_ids;
mod setup_failures;
mod setups_during_handover;
mod speed_updates;
mod table_refusal_recovery;
#[cfg(test)]
mod tests;
mod waiting_calls;

pub use cdn_result_codes::{CallRefusal, avoid_lockout};
pub use commands::{Command, RefusedSessionChange, SessionRequest, TunnelCounter};
pub use commit::has_pending_change;
pub use control_stall::{SessionData, StallCheck};
pub use ethernet_pseudowires::PseudowireLookup;
use l2tpv3::V3SessionStates;
pub use l2tpv3::V3Settings;
use outbound::OutboundTunnelState;
pub use outbound::{OutboundCall, dialled_endpoint, first_row, tie_breaker};
pub use outgoing_calls::CalledNumberFilter;
pub use restore::RestoreParams;
use session_and_accounting_ids::SESSION_ID_HOLD_DOWN_MS;
use setups_during_handover::PendingCallSetups;
pub use speed_updates::SessionRowReader;
use table_refusal_recovery::RefusedChange;
pub use waiting_calls::{CallAdmission, CallBacklog};

/// Which calls a tunnel carries.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum TunnelPurpose {
    /// The calls of a LAC's subscribers, and our site-to-site calls to networks behind that LAC.
    Access,
    /// Calls that relay switched sessions to the next LNS. A site-to-site tunnel also starts with this
    /// purpose, because its row looks the same.
    Switching,
    /// The single call of a site-to-site link.
    Site,
    /// Ethernet pseudowires, in a tunnel that this side has dialled.
    Ethernet,
    /// One static Ethernet pseudowire. The tunnel neither sends nor accepts control messages.
    Static,
}

/// The output that is held until a change is accepted.
#[derive(Debug)]
struct OutputAwaitingCommit {
    progress: Progress,
    effects: Vec<Command>,
}

/// The state machine of one L2TP tunnel.
#[derive(Debug)]
pub struct Tunnel {
    id: TunnelId,
    generation: Generation,
    connection: Connection,
    gap: SequenceGapDetector,
    /// Until when the peer's Nr may advance our Ns after a table recovery. See [`Self::catch_up`].
    catch_up_until: Option<Duration>,
    state: TunnelState,
    /// The row's deadline on the replicated clock. For a closed tunnel, this is when its remaining row (the
    /// tombstone) may be removed.
    deadline_ms: u64,
    proposed: Progress,
    proposals: PendingProposals<Arc<ChangeTunnel>, OutputAwaitingCommit>,
    /// Set after the table has refused a change. Nothing is proposed until the tunnel has a new generation
    /// (see [`Self::generation`]).
    refused_change: Option<RefusedChange>,
    /// Sessions that must restart from their rows. Until then their proposed rows are ignored, because they
    /// build on a refused row.
    restarting: BTreeSet<SessionId>,
    changes: VecDeque<SessionChange>,
    /// The notes that the row has or is about to have, and whether they are yet to be proposed.
    notes: TunnelNotes,
    has_new_notes: bool,
    configured_nas: Option<Arc<NasAttributes>>,
    held: Vec<Command>,
    /// Session start commands that are held until the OCCN is sent, keyed by its Ns.
    after_occn: BTreeMap<u16, Command>,
    admission: CallAdmission,
    unanswered: Option<Box<waiting_calls::WaitingCalls>>,
    /// Rows of calls that wait for their ICCN.
    waiting: BTreeMap<SessionId, Arc<SessionRow>>,
    /// Every session that the table has or is about to have.
    sessions: BTreeSet<SessionId>,
    call_setups: PendingCallSetups,
    pseudowires: V3SessionStates,
    /// Session IDs in hold-down, with the table time from which each may be reused. That clock stops without a leader.
    held_down: BTreeMap<SessionId, u64>,
    /// Whether the tunnel has ended silently, for example because the LAC has restarted. Nothing more is
    /// sent.
    abandoned: bool,
    stop_acked: bool,
    stall: Option<Box<control_stall::ControlStall>>,
    cdn_backlog: BTreeMap<SessionId, Cdn>,
    send_queue_hits: u32,
    max_sessions: usize,
    entropy: SeededRng,
    accounting_prefix: u64,
    removal_at: Option<Duration>,
    /// Why new calls are refused, if they are.
    calls_refused: Option<CallRefusal>,
    /// The Ns after the last message that was sent.
    next_to_send: u16,
    /// The cause and reason for the sessions that end with the tunnel.
    end: SessionEndCause,
    purpose: TunnelPurpose,
    /// `None` if the peer has opened the tunnel.
    dialling: Option<OutboundTunnelState>,
    numbers: Option<Box<dyn CalledNumberFilter>>,
    circuits: Option<Box<dyn PseudowireLookup>>,
    stored_rows: Option<Box<dyn SessionRowReader>>,
    /// The line speeds that the LAC has updated since the sessions' state machines were started.
    speeds: BTreeMap<SessionId, Speeds>,
    /// Likewise for the marks of lines.
    line_marks: BTreeMap<SessionId, LineMarks>,
    /// The latest session of each `[[pseudowire]]`.
    circuit_names: BTreeMap<String, SessionId>,
    /// The sessions that belong to a `[[site]]`, with its name.
    site_calls: BTreeMap<SessionId, String>,
    /// When an outbound tunnel without calls will be closed.
    idle_until: Option<Duration>,
    /// Outbound calls that wait for the tunnel to be established. They have no row yet.
    queued_calls: BTreeSet<SessionId>,
    /// Sessions whose link is being ended, and why.
    ending: BTreeMap<SessionId, SessionEndCause>,
    /// Sessions whose login was rejected, with the reason.
    refusals: BTreeMap<SessionId, Reason>,
    close_reason: Option<CloseReason>,
    commands: VecDeque<Command>,
}

impl Tunnel {
    /// The command that starts the session of a connected call, if it needs one.
    fn start_service(&mut self, session: SessionId, row: Arc<SessionRow>) -> Option<Command> {
        match SessionKind::of(&row) {
            SessionKind::Terminated | SessionKind::Switched(SwitchedCallLeg::Inbound(_)) => {}
            // The call to the next LNS needs no session: the session of the LAC's call handles both.
            SessionKind::Switched(SwitchedCallLeg::Outbound(_)) => return None,
            SessionKind::Site(_) => self.mark_as_site_tunnel(),
            SessionKind::Ethernet => return None,
        }
        let proxy = None;
        Some(Command::StartSession { session, row, proxy })
    }

    /// Returns the local tunnel ID.
    pub fn id(&self) -> TunnelId {
        self.id
    }

    /// Returns the tunnel's generation, a fencing token: the table refuses changes that carry any other.
    pub fn generation(&self) -> Generation {
        self.generation
    }

    /// The state that the table has or is about to have.
    pub fn state(&self) -> TunnelState {
        self.state
    }

    /// The notes that the row has or is about to have.
    pub fn notes(&self) -> &TunnelNotes {
        &self.notes
    }

    /// Changes the notes with the next proposal, which is that of the current or next input.
    fn change_notes(&mut self) -> &mut TunnelNotes {
        self.has_new_notes = true;
        &mut self.notes
    }

    /// Sets why new calls are refused, or `None` to accept them. Call it before each input.
    pub fn refuse_calls(&mut self, why: Option<CallRefusal>) {
        self.calls_refused = why;
    }

    /// Updates the session limit, which a reload can change.
    pub fn set_max_sessions(&mut self, max_sessions: usize) {
        self.max_sessions = max_sessions;
    }

    /// Handles a control message whose source address the caller has checked.
    pub fn handle_input(&mut self, now: Now, datagram: &[u8]) {
        self.receive(now, datagram);
        self.process_pending(now);
    }

    fn receive(&mut self, now: Now, datagram: &[u8]) {
        self.count(TunnelCounter::ControlReceived);
        if self.is_duplicate(datagram) {
            self.count(TunnelCounter::ControlDuplicate);
        }
        self.skip_gap(now, datagram);
        let expected = self.connection.progress().received;
        if self.abandoned || self.connection.handle_input(now.monotonic, datagram).is_err() {
            self.count(TunnelCounter::ControlDropped);
        } else if self.connection.progress().received != expected {
            self.gap.note_in_order(now.monotonic);
        }
        self.store_gap_copies(now);
    }

    /// Records that a data packet arrived at `at`, which proves that the peer is alive.
    pub fn note_received(&mut self, at: Duration) {
        self.connection.note_received(at);
    }

    /// Handles a request from one of the tunnel's sessions.
    pub fn handle_request(&mut self, now: Now, session: SessionId, request: SessionRequest) {
        if !self.sessions.contains(&session) {
            return;
        }
        match request {
            SessionRequest::Put { .. } if self.restarting.contains(&session) => {}
            SessionRequest::BegunAnew => {
                self.restarting.remove(&session);
            }
            SessionRequest::Put { serial, mut row, replaces, inherits } => {
                self.complete_row(session, &mut row);
                self.call_setups.put(session, &row);
                for inherited in inherits {
                    self.changes.extend(inherited.steps(&row).map(|step| put(step, None)));
                }
                self.changes.push_back(put(row, replaces));
                self.held.push(Command::SessionAccepted { session, serial });
            }
            SessionRequest::Ending(end) => {
                self.ending.entry(session).or_insert(end);
            }
            SessionRequest::Refused(Some(reason)) => _ = self.refusals.insert(session, reason),
            SessionRequest::Refused(None) => _ = self.refusals.remove(&session),
            SessionRequest::End { end, .. } if self.purpose == TunnelPurpose::Static => self.end_static(end),
            SessionRequest::End { cdn, end } => {
                self.send_cdn(now, session, cdn);
                self.forget_session(now, session, end);
            }
        }
        self.process_pending(now);
    }

    /// Clears one call from this side.
    pub fn disconnect(&mut self, now: Now, session: SessionId, cdn: Cdn, end: impl Into<SessionEndCause>) {
        let end = end.into();
        self.handle_request(now, session, SessionRequest::End { cdn, end });
    }

    /// Closes the tunnel and with it its sessions.
    pub fn close(&mut self, now: Now, result: ResultCode, end: impl Into<SessionEndCause>) {
        if self.purpose == TunnelPurpose::Static {
            self.end_static(end.into());
        } else {
            self.end = end.into();
            self.connection.close(now.monotonic, result);
        }
        self.process_pending(now);
    }

    /// Sends a HELLO, so that the peer answers.
    pub fn probe(&mut self, now: Now) {
        if self.purpose != TunnelPurpose::Static {
            self.connection.probe(now.monotonic);
        }
        self.process_pending(now);
    }

    /// Closes a half-open tunnel early, as if its setup had timed out.
    pub fn give_way(&mut self, now: Now) {
        if self.state == TunnelState::HalfOpen {
            let result = ResultCode::with_error(
                stop_result::GENERAL_REQUEST,
                error_code::NONE,
                holdfast_protocol::NOT_IN_TIME,
            );
            self.close(now, result, terminate_cause::LOST_CARRIER);
        }
    }

    /// Ends the tunnel without sending anything. A restarted LAC reuses its IDs, so a message for the old
    /// tunnel would affect the new one.
    pub fn abandon(&mut self, now: Now) {
        if !self.abandoned && self.state != TunnelState::Closed {
            self.abandoned = true;
            self.end.reason = reason::of(Why::LacRestarted, "");
            self.drop_sessions();
            self.held.push(Command::Closed(CloseReason::NoAnswer));
            self.process_pending(now);
        }
    }

    /// Handles all timers that are due.
    pub fn handle_timeout(&mut self, now: Now) {
        if !self.abandoned {
            self.connection.handle_timeout(now.monotonic);
        }
        self.held_down.retain(|_, until_ms| *until_ms > now.table_ms);
        self.resubmit_overdue(now);
        self.close_idle(now);
        if self.removal_at.is_some_and(|at| at <= now.monotonic) {
            self.removal_at = Some(now.monotonic + Duration::from_secs(5));
            self.commands.push_back(Command::ProposeRemoval);
        }
        self.process_pending(now);
    }

    /// Returns when [`Self::handle_timeout`] must be called next.
    pub fn poll_timeout(&self) -> Option<Duration> {
        let connection = if self.abandoned { None } else { self.connection.poll_timeout() };
        let expiry = self.unanswered.as_ref().and_then(|calls| calls.poll_timeout());
        [connection, expiry, self.next_resubmit_at(), self.removal_at, self.idle_until]
            .into_iter()
            .flatten()
            .min()
    }

    /// Returns the commands to carry out.
    pub fn take_output(&mut self) -> VecDeque<Command> {
        let commands = std::mem::take(&mut self.commands);
        self.free_empty_queues();
        commands
    }

    /// A burst of calls or a restore fills these with large entries, and they would keep that capacity for as long as
    /// the tunnel exists.
    fn free_empty_queues(&mut self) {
        self.commands = VecDeque::new();
        if self.changes.is_empty() {
            self.changes = VecDeque::new();
        }
        if self.cdn_backlog.is_empty() {
            self.cdn_backlog = BTreeMap::new();
        }
        if self.waiting.is_empty() {
            self.waiting = BTreeMap::new();
        }
    }

    /// Finishes an input: handles the connection's events, proposes the resulting changes, and queues the
    /// datagrams that may be sent.
    fn process_pending(&mut self, now: Now) {
        self.handle_events(now);
        self.close_if_site_call_ended(now);
        self.handle_events(now);
        self.send_cdn_backlog(now);
        self.refuse_overdue_calls(now);
        self.store_nas_of_tunnel();
        self.propose(now);
        self.update_idle_timer(now);
        if self.abandoned {
            return;
        }
        while let Some(datagram) = self.connection.poll_transmit(now.monotonic) {
            // A restored connection begins with an acknowledgement, which a static peer does not expect.
            if self.purpose != TunnelPurpose::Static {
                self.transmit(datagram);
            }
        }
        self.update_stall_deadline(now);
        let progress = self.connection.progress();
        if self.state == TunnelState::Closing && !self.stop_acked && progress.acknowledged == progress.queued
        {
            self.stop_acked = true;
            self.commands.push_back(Command::Heard);
        }
    }

    fn handle_events(&mut self, now: Now) {
        while let Some(event) = self.connection.poll_event() {
            self.on_event(now, event);
        }
    }

    fn on_event(&mut self, now: Now, event: Event) {
        match event {
            Event::Established => {
                self.propose_queued_calls();
                self.held.push(Command::Established);
            }
            Event::CallRequested { icrq, .. } => self.on_call_requested(now, icrq),
            Event::CallClosed { local: None, peer: Some(peer), .. } => self.drop_waiting_call(now, peer),
            Event::CallConnected { local, iccn } => self.on_call_connected(now, local, &iccn),
            Event::CallClosed { local: Some(session), reason, .. } => {
                self.on_call_closed(now, session, &reason)
            }
            Event::Closed(reason) => {
                let own = std::mem::take(&mut self.end.reason);
                self.end = SessionEndCause {
                    terminate_cause: terminate_cause::of_tunnel(&reason, self.end.terminate_cause),
                    reason: reason::of_tunnel(&reason, own),
                };
                self.close_reason = Some(reason.clone());
                match self.purpose {
                    TunnelPurpose::Access => self.report_unopened(&reason),
                    TunnelPurpose::Switching => self.on_next_lns_closed(&reason),
                    TunnelPurpose::Site | TunnelPurpose::Ethernet | TunnelPurpose::Static => {
                        self.on_site_closed()
                    }
                }
                let failed = self.failed_logins(&reason);
                self.drop_sessions();
                self.changes.extend(failed);
                self.held.push(Command::Closed(reason));
            }
            Event::Fault(fault) => self.on_fault(&fault),
            Event::CallAnswered { local, peer } => self.on_call_answered(now, local, peer),
            Event::OutgoingCallRequested { peer, ocrq } => self.on_outgoing_call_requested(now, peer, &ocrq),
            Event::OutgoingCallConnected { local, peer, occn } => {
                self.on_outgoing_call_connected(now, local, peer, &occn)
            }
            Event::CircuitStatus { local } => self.on_circuit_status(local),
            Event::SpeedsChanged { local, speeds } => self.on_speeds_changed(local, speeds),
            Event::DigestRefused(error) => self.count(TunnelCounter::DigestRefused(error)),
            Event::PseudowireRefused(result) => {
                self.count(TunnelCounter::CallReceived);
                self.commands.push_back(Command::PseudowireRefused(result));
            }
            // These events need no handling. Everything that the row needs is in the connection's state.
            Event::Finished
            | Event::CallClosed { local: None, .. }
            | Event::WanErrors { .. }
            | Event::SetLinkInfo { .. } => {}
        }
    }

    /// Stops all sessions. The table removes their rows when it applies the tunnel's new state.
    fn drop_sessions(&mut self) {
        for session in std::mem::take(&mut self.sessions) {
            self.held.push(Command::StopSession(session));
        }
        self.waiting.clear();
        self.unanswered = None;
        self.cdn_backlog.clear();
        self.site_calls.clear();
        self.speeds.clear();
        self.line_marks.clear();
        self.circuit_names.clear();
        self.restarting.clear();
        self.ending.clear();
        self.refusals.clear();
        self.call_setups.forget_all();
        self.pseudowires.forget_all();
        self.queued_calls.clear();
        self.changes.clear();
    }

    fn count(&mut self, occurrence: TunnelCounter) {
        self.commands.push_back(Command::Count(occurrence));
    }

    /// Returns whether a control message has a lower Ns than expected. Acknowledgements are never duplicates.
    fn is_duplicate(&self, datagram: &[u8]) -> bool {
        let behind = |ns: u16| ns.wrapping_sub(self.connection.progress().received) >= 0x8000;
        control_ns(datagram).is_some_and(behind)
    }

    fn transmit(&mut self, datagram: Vec<u8>) {
        let ns = control_ns(&datagram);
        if let Some(ns) = ns {
            let repeated = ns.wrapping_sub(self.next_to_send) >= 0x8000;
            if repeated {
                self.count(TunnelCounter::ControlRetransmitted);
            } else {
                self.next_to_send = ns.wrapping_add(1);
            }
            if self.is_held_back(&datagram, repeated) {
                return self.count(TunnelCounter::CallHeld);
            }
        }
        self.commands.push_back(Command::Transmit(datagram));
        if let Some(ns) = ns {
            self.start_after_occn(ns);
        }
    }

    fn forget_session(&mut self, now: Now, session: SessionId, end: impl Into<SessionEndCause>) {
        self.ending.remove(&session);
        self.refusals.remove(&session);
        self.site_calls.remove(&session);
        self.speeds.remove(&session);
        self.line_marks.remove(&session);
        self.forget_circuit(session);
        if self.sessions.remove(&session) {
            self.held_down.insert(session, now.table_ms + SESSION_ID_HOLD_DOWN_MS);
            self.waiting.remove(&session);
            self.restarting.remove(&session);
            self.call_setups.forget(session);
            self.pseudowires.forget(session);
            let SessionEndCause { terminate_cause, reason } = end.into();
            if self.queued_calls.remove(&session) {
                return;
            }
            let remove =
                RemoveSession { session_id: session.get().into(), terminate_cause, reason: Some(reason) };
            self.changes.push_back(remove.into());
            self.held.push(Command::StopSession(session));
        }
    }
}

fn put(row: impl Into<SharedRow>, replaces: Option<SessionKey>) -> SessionChange {
    PutSession { row: Some(row.into()), replaces }.into()
}

/// The Ns of a control message. A ZLB and an ACK have none of their own.
fn control_ns(datagram: &[u8]) -> Option<u16> {
    message_type(datagram).filter(|kind| *kind != ACK)?;
    Some(u16::from_be_bytes([datagram[8], datagram[9]]))
}

/// The value of a control message's first AVP, which is its type and is never hidden.
fn message_type(datagram: &[u8]) -> Option<u16> {
    Some(u16::from_be_bytes(*datagram.get(18..)?.first_chunk()?))
}
