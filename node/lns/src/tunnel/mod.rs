//! One tunnel as the LNS runs it: the protocol's control connection over a row of the session table.
//!
//! Pure. Inputs are control messages, verdicts of the table, requests of the tunnel's sessions and the passing of time; outputs
//! are [`Command`]s. After each input whatever changed becomes one [`ChangeTunnel`] with the tunnel's next revision, and what
//! acknowledges or advances the peer's state waits for its acceptance.
//!
//! It does not run PPP (that is [`super::session`]) and knows neither users nor addresses.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::Arc;
use std::time::Duration;

use holdfast_cluster::Life;
use holdfast_cluster::commands::{
    ChangeTunnel, ExtensionChange, PutSession, RemoveSession, SessionChange, SessionKey,
};
use holdfast_cluster::limits::{ID_REST_MS, TABLE_TIME_STEP_MS};
use holdfast_cluster::records::{Reason, SessionRow, TunnelState, Why};
use holdfast_protocol::avp::ResultCode;
use holdfast_protocol::iana::{error_code, stop_result};
use holdfast_protocol::message::Cdn;
use holdfast_protocol::v3::iana::ACK;
use holdfast_protocol::{
    CloseReason, Connection, Event, ExtendedEvent, Progress, SessionId, Speeds, TunnelId,
};

use super::entropy::Entropy;
use super::kind::{Leg, SessionKind};
use super::proposals::Proposals;
use super::reason::{self, End};
use super::ride_through::gap::GapDetector;
use super::{Now, terminate_cause};

mod calls;
mod circuits;
mod commit;
mod dialled;
mod extensions;
mod outgoing;
mod pseudowires;
mod refused;
mod restore;
mod resync;
mod speeds;
#[cfg(test)]
mod tests;
mod turned_away;
mod under_way;
mod vocabulary;

pub use circuits::CircuitPolicy;
use dialled::Dialling;
pub use dialled::{Bring, dialled_endpoint, first_row, note_endpoint, tie_breaker};
pub use extensions::ExtensionLists;
pub use outgoing::NumberPolicy;
use pseudowires::Pseudowires;
pub use pseudowires::V3Settings;
use refused::Interruption;
pub use restore::Birth;
pub use speeds::StoredRows;
use under_way::UnderWay;
pub use vocabulary::{CallRefusal, Command, Occurrence, RefusedSession, SessionRequest};

/// How long a freed session id rests; a little longer than the table asks for, whose clock runs in steps.
const SESSION_ID_REST: Duration = Duration::from_millis(ID_REST_MS + 2 * TABLE_TIME_STEP_MS);

/// Which calls a tunnel carries.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Purpose {
    /// The calls of a LAC's subscribers, and our calls to sites behind that LAC.
    Access,
    /// Outbound legs of switched sessions. The row does not tell a site's tunnel apart, so that one begins like this too.
    Switching,
    /// The single call of a site-to-site link.
    Site,
    /// Ethernet pseudowires, in a tunnel that this side has dialled.
    Ethernet,
    /// One static Ethernet pseudowire. The tunnel neither sends nor accepts control messages.
    Static,
}

/// What acceptance of a change sets free.
#[derive(Debug)]
struct Release {
    progress: Progress,
    effects: Vec<Command>,
    /// Proposed together with the change.
    extensions: Vec<ExtensionChange>,
}

/// See the module.
#[derive(Debug)]
pub struct Tunnel {
    id: TunnelId,
    life: Life,
    connection: Connection,
    gap: GapDetector,
    /// See [`Self::catch_up`].
    catch_up_until: Option<Duration>,
    state: TunnelState,
    /// Table time; a tombstone's end.
    deadline_ms: u64,
    proposed: Progress,
    proposals: Proposals<Arc<ChangeTunnel>, Release>,
    /// A change was refused, and nothing is proposed until the tunnel has a new life.
    interruption: Option<Interruption>,
    /// Sessions that are to be born again. What their earlier cores ask for builds upon what was refused.
    beginning_anew: BTreeSet<SessionId>,
    changes: VecDeque<SessionChange>,
    /// As the table has accepted them.
    extensions: ExtensionLists,
    /// Not proposed yet.
    extension_changes: Vec<ExtensionChange>,
    held: Vec<Command>,
    /// The starts of sessions that wait for their OCCN to leave, by its Ns.
    after_occn: BTreeMap<u16, Command>,
    /// Rows of calls that wait for their ICCN.
    waiting: BTreeMap<SessionId, SessionRow>,
    /// Every session that the table has or is about to have.
    sessions: BTreeSet<SessionId>,
    under_way: UnderWay,
    pseudowires: Pseudowires,
    /// Ids that were freed lately, with the time from which they may be drawn again.
    resting: BTreeMap<SessionId, Duration>,
    /// The LAC has forgotten this tunnel: nothing is said any more.
    abandoned: bool,
    heard: bool,
    max_sessions: usize,
    entropy: Entropy,
    accounting_prefix: u64,
    removal_at: Option<Duration>,
    /// Why no new calls are taken, if none are.
    calls_refused: Option<CallRefusal>,
    /// The Ns after the last message that was sent.
    next_to_send: u16,
    /// Of the sessions that go with it.
    end: End,
    purpose: Purpose,
    /// `None` if the peer has opened the tunnel.
    dialling: Option<Dialling>,
    numbers: Option<Box<dyn NumberPolicy>>,
    circuits: Option<Box<dyn CircuitPolicy>>,
    stored_rows: Option<Box<dyn StoredRows>>,
    /// The speeds that the LAC has updated since the sessions' cores were started.
    speeds: BTreeMap<SessionId, Speeds>,
    /// The latest session of each `[[pseudowire]]`.
    circuit_names: BTreeMap<String, SessionId>,
    /// The sessions that belong to a `[[site]]`, with its name.
    site_calls: BTreeMap<SessionId, String>,
    /// When it is closed if no call comes, as one of ours without any.
    idle_until: Option<Duration>,
    /// Calls of ours that wait for the tunnel: the table has no row of them yet.
    unsaid: BTreeSet<SessionId>,
    /// Sessions whose link is being ended, and why.
    ending: BTreeMap<SessionId, End>,
    /// Those whose subscribers were refused.
    refusals: BTreeMap<SessionId, Reason>,
    close_reason: Option<CloseReason>,
    commands: VecDeque<Command>,
}

impl Tunnel {
    /// The command that starts the session of a connected call, if it needs one.
    fn start_service(&mut self, session: SessionId, row: Arc<SessionRow>) -> Option<Command> {
        match SessionKind::of(&row) {
            SessionKind::Terminated | SessionKind::Switched(Leg::Inbound(_)) => {}
            // The session of the inbound leg acts for both.
            SessionKind::Switched(Leg::Outbound(_)) => return None,
            SessionKind::Site(_) => self.note_site(),
            SessionKind::Ethernet => return None,
        }
        let proxy = None;
        Some(Command::StartSession { session, row, proxy })
    }

    /// Our id.
    pub fn id(&self) -> TunnelId {
        self.id
    }

    /// The life under which this actor's changes are accepted.
    pub fn life(&self) -> Life {
        self.life
    }

    /// The state that the table has or is about to have.
    pub fn state(&self) -> TunnelState {
        self.state
    }

    /// Says before an input whether new calls are taken.
    pub fn refuse_calls(&mut self, why: Option<CallRefusal>) {
        self.calls_refused = why;
    }

    /// Takes over settings that may change while the tunnel lives.
    pub fn set_max_sessions(&mut self, max_sessions: usize) {
        self.max_sessions = max_sessions;
    }

    /// Session ids that the table does not give out yet, with the table time of their release.
    pub fn rest_ids(&mut self, now: Now, resting: &[(SessionId, u64)]) {
        let until = |since_ms: u64| {
            let gone = Duration::from_millis(now.table_ms.saturating_sub(since_ms));
            now.monotonic + SESSION_ID_REST.saturating_sub(gone)
        };
        let resting = resting
            .iter()
            .map(|(session, since_ms)| (*session, until(*since_ms)));
        self.resting.extend(resting);
    }

    /// A control message for this tunnel, whose source has been checked.
    pub fn handle_input(&mut self, now: Now, datagram: &[u8]) {
        self.receive(now, datagram);
        self.settle(now);
    }

    fn receive(&mut self, now: Now, datagram: &[u8]) {
        self.count(Occurrence::ControlReceived);
        if self.is_repeat(datagram) {
            self.count(Occurrence::ControlDuplicate);
        }
        self.skip_gap(now, datagram);
        let expected = self.connection.progress().received;
        if self.abandoned || self.connection.handle_input(now.monotonic, datagram).is_err() {
            self.count(Occurrence::ControlDropped);
        } else if self.connection.progress().received != expected {
            self.gap.note_in_order(now.monotonic);
        }
    }

    /// Data came through the tunnel at `at`: the peer is alive.
    pub fn note_received(&mut self, at: Duration) {
        self.connection.note_received(at);
    }

    /// A request of one of the sessions.
    pub fn handle_request(&mut self, now: Now, session: SessionId, request: SessionRequest) {
        if !self.sessions.contains(&session) {
            return;
        }
        match request {
            SessionRequest::Put { .. } if self.beginning_anew.contains(&session) => {}
            SessionRequest::BegunAnew => {
                self.beginning_anew.remove(&session);
            }
            SessionRequest::Put {
                serial,
                mut row,
                replaces,
                inherits,
                expiry,
            } => {
                self.change_expiry(session, expiry);
                self.complete(session, &mut row);
                self.under_way.put(session, &row);
                let steps = inherits.into_iter().flat_map(|inherited| inherited.steps(&row));
                self.changes.extend(steps.map(|step| put(step, None)));
                self.changes.push_back(put(*row, replaces));
                self.held.push(Command::SessionAccepted { session, serial });
            }
            SessionRequest::Ending(end) => {
                self.ending.entry(session).or_insert(end);
            }
            SessionRequest::Refused(Some(reason)) => _ = self.refusals.insert(session, reason),
            SessionRequest::Refused(None) => _ = self.refusals.remove(&session),
            SessionRequest::End { end, .. } if self.purpose == Purpose::Static => self.end_static(end),
            SessionRequest::End { cdn, end } => {
                // A full queue keeps the CDN back; the LAC clears the call when its own timers run out.
                let _ = self.connection.close_call(now.monotonic, session, cdn);
                self.forget_session(now, session, end);
            }
        }
        self.settle(now);
    }

    /// Clears one call for a reason of ours.
    pub fn disconnect(&mut self, now: Now, session: SessionId, cdn: Cdn, end: impl Into<End>) {
        let end = end.into();
        self.handle_request(now, session, SessionRequest::End { cdn, end });
    }

    /// Closes the tunnel and with it its sessions.
    pub fn close(&mut self, now: Now, result: ResultCode, end: impl Into<End>) {
        if self.purpose == Purpose::Static {
            self.end_static(end.into());
        } else {
            self.end = end.into();
            self.connection.close(now.monotonic, result);
        }
        self.settle(now);
    }

    /// Sends a HELLO, so that the peer answers.
    pub fn probe(&mut self, now: Now) {
        if self.purpose != Purpose::Static {
            self.connection.probe(now.monotonic);
        }
        self.settle(now);
    }

    /// Gives up on a LAC that has not answered yet, as if its time were over.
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

    /// Ends the tunnel without a word to the peer: a restarted LAC uses the same ids for its new tunnel, and anything we
    /// said for the old one would hit the new one.
    pub fn abandon(&mut self, now: Now) {
        if !self.abandoned && self.state != TunnelState::Closed {
            self.abandoned = true;
            self.end.reason = reason::of(Why::LacRestarted, "");
            self.drop_sessions();
            self.held.push(Command::Closed(CloseReason::NoAnswer));
            self.settle(now);
        }
    }

    /// Lets time pass.
    pub fn handle_timeout(&mut self, now: Now) {
        if !self.abandoned {
            self.connection.handle_timeout(now.monotonic);
        }
        self.resting.retain(|_, rested| *rested > now.monotonic);
        self.ask_again(now);
        self.close_idle(now);
        if self.removal_at.is_some_and(|at| at <= now.monotonic) {
            self.removal_at = Some(now.monotonic + Duration::from_secs(5));
            self.commands.push_back(Command::ProposeRemoval);
        }
        self.settle(now);
    }

    /// When [`Self::handle_timeout`] wants to be called.
    pub fn poll_timeout(&self) -> Option<Duration> {
        let connection = if self.abandoned {
            None
        } else {
            self.connection.poll_timeout()
        };
        [connection, self.asks_again_at(), self.removal_at, self.idle_until]
            .into_iter()
            .flatten()
            .min()
    }

    /// The next thing to do.
    pub fn poll_output(&mut self) -> Option<Command> {
        self.commands.pop_front()
    }

    /// Turns what the input left behind into events, at most a few changes, and datagrams that may leave.
    fn settle(&mut self, now: Now) {
        self.handle_events(now);
        self.close_with_call(now);
        self.handle_events(now);
        self.propose(now);
        self.watch_idle(now);
        if self.abandoned {
            return;
        }
        while let Some(datagram) = self.connection.poll_transmit(now.monotonic) {
            // A restored connection begins with an acknowledgement, which a static peer does not expect.
            if self.purpose != Purpose::Static {
                self.transmit(datagram);
            }
        }
        self.watch_acknowledgements(now);
        let progress = self.connection.progress();
        if self.state == TunnelState::Closing && !self.heard && progress.acknowledged == progress.queued {
            self.heard = true;
            self.commands.push_back(Command::Heard);
        }
    }

    fn handle_events(&mut self, now: Now) {
        while let Some(event) = self.connection.poll_extended_event() {
            match event {
                ExtendedEvent::Basic(event) => self.on_event(now, event),
                ExtendedEvent::OutgoingCallRequested { peer, ocrq } => {
                    self.on_outgoing_call_requested(now, peer, &ocrq)
                }
                ExtendedEvent::OutgoingCallConnected { local, peer, occn } => {
                    self.on_outgoing_call_connected(now, local, peer, &occn)
                }
                ExtendedEvent::CircuitStatus { local } => self.on_circuit_status(local),
                ExtendedEvent::SpeedsChanged { local, speeds } => self.on_speeds_changed(local, speeds),
                ExtendedEvent::DigestRefused(error) => self.count(Occurrence::DigestRefused(error)),
                ExtendedEvent::PseudowireRefused(result) => {
                    self.count(Occurrence::CallReceived);
                    self.commands.push_back(Command::PseudowireRefused(result));
                }
                // The connection reports later kinds of event only to an owner that asks for them.
                _ => {}
            }
        }
    }

    fn on_event(&mut self, now: Now, event: Event) {
        match event {
            Event::Established => {
                self.say_brought();
                self.held.push(Command::Established);
            }
            Event::CallRequested { peer, icrq } => self.on_call_requested(now, peer, &icrq),
            Event::CallConnected { local, iccn } => self.on_call_connected(now, local, &iccn),
            Event::CallClosed {
                local: Some(session),
                reason,
                ..
            } => self.on_call_closed(now, session, &reason),
            Event::Closed(reason) => {
                let own = std::mem::take(&mut self.end.reason);
                self.end = End {
                    terminate_cause: terminate_cause::of_tunnel(&reason, self.end.terminate_cause),
                    reason: reason::of_tunnel(&reason, own),
                };
                self.close_reason = Some(reason.clone());
                match self.purpose {
                    Purpose::Access => self.report_unopened(&reason),
                    Purpose::Switching => self.on_next_lns_closed(&reason),
                    Purpose::Site | Purpose::Ethernet | Purpose::Static => self.on_site_closed(),
                }
                let failed = self.failed_logins(&reason);
                self.drop_sessions();
                self.changes.extend(failed);
                self.held.push(Command::Closed(reason));
            }
            Event::Fault(fault) => self.on_fault(&fault),
            Event::CallAnswered { local, peer } => self.on_call_answered(now, local, peer),
            // What the row needs of these is in the connection's state; the rest is of no use here.
            Event::Finished
            | Event::CallClosed { local: None, .. }
            | Event::WanErrors { .. }
            | Event::SetLinkInfo { .. } => {}
        }
    }

    /// The table removes the sessions together with the tunnel's state.
    fn drop_sessions(&mut self) {
        for session in std::mem::take(&mut self.sessions) {
            self.held.push(Command::StopSession(session));
        }
        self.waiting.clear();
        self.site_calls.clear();
        self.speeds.clear();
        self.circuit_names.clear();
        self.beginning_anew.clear();
        self.ending.clear();
        self.refusals.clear();
        self.under_way.forget_all();
        self.pseudowires.forget_all();
        self.unsaid.clear();
        self.changes.clear();
    }

    fn count(&mut self, occurrence: Occurrence) {
        self.commands.push_back(Command::Count(occurrence));
    }

    /// Whether a control message with a body has an Ns from before the one we expect.
    fn is_repeat(&self, datagram: &[u8]) -> bool {
        let behind = |ns: u16| ns.wrapping_sub(self.connection.progress().received) >= 0x8000;
        control_ns(datagram).is_some_and(behind)
    }

    fn transmit(&mut self, datagram: Vec<u8>) {
        let ns = control_ns(&datagram);
        if let Some(ns) = ns {
            let repeated = ns.wrapping_sub(self.next_to_send) >= 0x8000;
            if repeated {
                self.count(Occurrence::ControlRetransmitted);
            } else {
                self.next_to_send = ns.wrapping_add(1);
            }
            if self.is_held_back(&datagram, repeated) {
                return self.count(Occurrence::CallHeld);
            }
        }
        self.commands.push_back(Command::Transmit(datagram));
        if let Some(ns) = ns {
            self.start_after_occn(ns);
        }
    }

    fn forget_session(&mut self, now: Now, session: SessionId, end: impl Into<End>) {
        self.ending.remove(&session);
        self.refusals.remove(&session);
        self.site_calls.remove(&session);
        self.speeds.remove(&session);
        self.extensions.remove(&Some(session));
        self.forget_circuit(session);
        if self.sessions.remove(&session) {
            self.resting.insert(session, now.monotonic + SESSION_ID_REST);
            self.waiting.remove(&session);
            self.beginning_anew.remove(&session);
            self.under_way.forget(session);
            self.pseudowires.forget(session);
            let End {
                terminate_cause,
                reason,
            } = end.into();
            if self.unsaid.remove(&session) {
                return;
            }
            let remove = RemoveSession {
                session_id: session.get().into(),
                terminate_cause,
                reason: Some(reason),
            };
            self.changes.push_back(remove.into());
            self.held.push(Command::StopSession(session));
        }
    }
}

fn put(row: SessionRow, replaces: Option<SessionKey>) -> SessionChange {
    let row = Some(row);
    PutSession { row, replaces }.into()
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
