//! Sessions that are passed on to another LNS, as the daemon does (`actors/session/onward.rs`, `actors/dialler.rs`,
//! `table/thread/passed_on.rs`).

use std::collections::{BTreeMap, VecDeque};
use std::net::SocketAddr;
use std::sync::Arc;

use holdfast::lns::endpoints::{Destination, Endpoints, Offer};
use holdfast::lns::kind::{self, SessionKind};
use holdfast::lns::onward::{self, PassedOn};
use holdfast::lns::passing::{self, Terms, Told};
use holdfast::lns::reason::{self, End};
use holdfast::lns::terminate_cause;
use holdfast::lns::tunnel::{Bring, SessionRequest, first_row};
use holdfast_cluster::commands::CreateTunnel;
use holdfast_cluster::records::{Caller, Onward, Reason, SessionRow, SessionState, TunnelState, Why};
use holdfast_cluster::{Effect, Life};
use holdfast_protocol::avp::ResultCode;
use holdfast_protocol::header::{DataHeader, DataPacket};
use holdfast_protocol::iana::call_result;
use holdfast_protocol::message::Cdn;
use holdfast_protocol::{SessionId, SessionIds, TunnelId};

use super::process::{Out, Process, Timer};
use super::shells::Work;
use super::table::Reply;
use crate::sim::facts::About;
use crate::sim::setup::Setup;
use crate::sim::{far, lac};

/// The name of the tunnels to the next LNS.
const NAME: &str = "onward";

/// What a process knows of sessions that are passed on.
#[derive(Debug, Default)]
pub(super) struct Switch {
    /// Where those of the first LAC go.
    next: Option<SocketAddr>,
    endpoints: Endpoints,
    /// Those that this process looks after.
    sessions: BTreeMap<SessionIds, PassedOn<SocketAddr>>,
    /// Which call carries whom, and in which attempt.
    calls: BTreeMap<SessionIds, (u32, SessionIds)>,
}

impl Switch {
    pub(super) fn new(setup: &Setup) -> Self {
        Self {
            next: setup.onward.then(|| far::address(setup.lines)),
            ..Self::default()
        }
    }

    pub(super) fn forget(&mut self, key: SessionIds) {
        self.sessions.remove(&key);
    }

    fn call(&self, caller: SessionIds) -> Option<SessionIds> {
        self.calls.get(&caller).map(|(_, call)| *call)
    }

    /// The latest call for a session carries it; the other one has to go.
    fn follow_call(&mut self, call: SessionIds, row: &SessionRow) -> Option<SessionIds> {
        let (caller, attempt) = SessionKind::of(row).caller()?;
        let known = self.calls.get(&caller).copied();
        let outdated = known.and_then(|known| onward::outdated(known, (attempt, call)));
        if outdated != Some(call) {
            self.calls.insert(caller, (attempt, call));
        }
        outdated
    }

    pub(super) fn has(&self, key: SessionIds) -> bool {
        self.sessions.contains_key(&key)
    }
}

/// Something for the tunnel that carries a call, or for who is carried.
#[derive(Debug)]
pub(super) enum Passing {
    Bring(TunnelId, Box<Bring>),
    GiveUp(TunnelId, SessionIds),
    Clear(SessionIds, Option<Arc<Reason>>),
    Outcome(SessionIds, u32, Result<SessionIds, Arc<Reason>>),
}

impl Process {
    pub(super) fn pass_it_on(&mut self, passing: Passing) {
        match passing {
            Passing::Bring(tunnel, bring) => self.at_tunnel(tunnel, |core, now| core.bring(now, *bring)),
            Passing::GiveUp(tunnel, caller) => {
                self.at_tunnel(tunnel, |core, now| core.give_up_brought(now, caller));
            }
            Passing::Clear((tunnel, call), reason) => {
                let cdn = Cdn::new(ResultCode::new(call_result::ADMINISTRATIVE));
                let end = End {
                    terminate_cause: terminate_cause::USER_REQUEST,
                    reason: reason.map(Arc::unwrap_or_clone).unwrap_or_default(),
                };
                self.at_tunnel(tunnel, |core, now| core.disconnect(now, call, cdn, end));
            }
            Passing::Outcome(key, attempt, outcome) => {
                let now = self.now;
                self.at_passed(key, |core| core.handle_outcome(now, attempt, outcome));
            }
        }
    }

    /// The table was read anew.
    pub(super) fn read_calls(&mut self) {
        self.switch.calls.clear();
        for (tunnel, found) in self.replica.table().tunnels() {
            for (session, row) in found.sessions() {
                self.switch.follow_call((tunnel, session), row);
            }
        }
    }

    /// Whoever owns one end hears what became of the other.
    pub(super) fn tell_other_end(&mut self, effect: &Effect) {
        match effect {
            Effect::SessionChanged {
                tunnel, session, row, ..
            } => {
                let Some((caller, attempt)) = SessionKind::of(row).caller() else {
                    return;
                };
                let call = (*tunnel, *session);
                if let Some(outdated) = self.switch.follow_call(call, row) {
                    self.clear_call(outdated, None);
                }
                if self.replica.table().session(caller.0, caller.1).is_none() {
                    self.clear_call(call, None);
                } else if row.state() == SessionState::Connected {
                    self.tell_outcome(caller, attempt, Ok(call));
                }
            }
            Effect::SessionRemoved {
                tunnel,
                session,
                row,
                reason,
            } => {
                let ids = (*tunnel, *session);
                if let Some((caller, attempt)) = SessionKind::of(row).caller() {
                    if self.switch.call(caller) == Some(ids) {
                        self.switch.calls.remove(&caller);
                    }
                    self.tell_outcome(caller, attempt, Err(reason.clone().unwrap_or_default()));
                } else if let Some(call) = self.switch.call(ids) {
                    self.clear_call(call, reason.clone());
                }
            }
            _ => {}
        }
    }

    pub(super) fn tell_outcome(
        &mut self,
        caller: SessionIds,
        attempt: u32,
        outcome: Result<SessionIds, Arc<Reason>>,
    ) {
        if self.owns(caller.0.group()) {
            let outcome = Passing::Outcome(caller, attempt, outcome);
            self.work.push_back(Work::Passing(outcome));
        }
    }

    fn clear_call(&mut self, call: SessionIds, reason: Option<Arc<Reason>>) {
        if self.owns(call.0.group()) {
            self.work.push_back(Work::Passing(Passing::Clear(call, reason)));
        }
    }

    /// Calls whose callers ended while nobody owned this tunnel.
    pub(super) fn clear_abandoned_calls(&mut self, tunnel: TunnelId) {
        let table = self.replica.table();
        let calls = table
            .tunnel(tunnel)
            .into_iter()
            .flat_map(|found| found.sessions());
        let is_gone = |id: SessionId, row: &SessionRow| {
            SessionKind::of(row).caller().is_some_and(|(caller, _)| {
                let is_his = self.switch.call(caller) == Some((tunnel, id));
                !is_his || table.session(caller.0, caller.1).is_none()
            })
        };
        let gone: Vec<_> = calls
            .filter(|(id, row)| is_gone(*id, row))
            .map(|(id, _)| (tunnel, id))
            .collect();
        let cleared = gone
            .into_iter()
            .map(|call| Work::Passing(Passing::Clear(call, None)));
        self.work.extend(cleared);
    }

    fn is_passed_on(&self, tunnel: TunnelId) -> bool {
        let row = self.replica.table().tunnel(tunnel).map(|found| found.row());
        let peer = row.and_then(|row| row.peer.as_ref()?.to_std());
        self.switch.next.is_some() && peer == Some(lac::address(0))
    }

    /// Whether the session that is being born is passed on, or was.
    pub(super) fn goes_onward(&mut self, key: SessionIds, row: &SessionRow) -> bool {
        if !kind::may_be_switched(row) {
            return false;
        }
        let recorded = SessionKind::of(row).next_lns();
        let call = self.switch.call(key);
        let standing = call.and_then(|call| self.replica.table().session(call.0, call.1));
        let standing = standing.filter(|row| row.state() == SessionState::Connected);
        if let (Some(call), Some(found)) = (call, standing) {
            let attempt = SessionKind::of(found).caller().map_or(0, |(_, attempt)| attempt);
            self.switch
                .sessions
                .insert(key, PassedOn::standing(call, attempt));
            if recorded.is_none() {
                self.write_onward(key, call);
            }
            return true;
        }
        if recorded.is_some() {
            self.end_passed(key, &reason::of(Why::OnwardCleared, ""));
            return true;
        }
        let Some(next) = self.switch.next.filter(|_| self.is_passed_on(key.0)) else {
            return false;
        };
        let core = PassedOn::begin(VecDeque::from([next]), self.table_ms as u32);
        self.switch.sessions.insert(key, core);
        self.at_passed(key, |_| {});
        true
    }

    pub(super) fn at_passed(&mut self, key: SessionIds, act: impl FnOnce(&mut PassedOn<SocketAddr>)) {
        let Some(core) = self.switch.sessions.get_mut(&key) else {
            return;
        };
        act(core);
        while let Some(command) = self.switch.sessions.get_mut(&key).and_then(PassedOn::poll_output) {
            self.carry_onward(key, command);
        }
        let due = self.switch.sessions.get(&key).and_then(PassedOn::poll_timeout);
        self.timers.set(Timer::Session(key.0, key.1), due);
    }

    fn carry_onward(&mut self, key: SessionIds, command: onward::Command<SocketAddr>) {
        use onward::Command as C;
        match command {
            C::FindTunnel => self.find_tunnel(key),
            C::GiveUp(tunnel) => self.work.push_back(Work::Passing(Passing::GiveUp(tunnel, key))),
            C::NotTaken {
                target, is_silent, ..
            } => {
                if is_silent {
                    self.switch.endpoints.note_silent(self.now, target);
                }
            }
            C::Taken(call) => self.write_onward(key, call),
            C::SendFrame(call, frame) => {
                if self.owns(call.0.group()) && self.is_fresh() {
                    self.send_over(call, &frame);
                }
            }
            C::Over(reason) => self.end_passed(key, &reason),
        }
    }

    fn find_tunnel(&mut self, key: SessionIds) {
        let Some(row) = self.replica.table().session(key.0, key.1).cloned() else {
            return;
        };
        let Some(core) = self.switch.sessions.get(&key) else {
            return;
        };
        let (target, attempt) = (core.target().copied(), core.attempt());
        let tunnel = target.and_then(|target| self.tunnel_to(target));
        if let Some(tunnel) = tunnel {
            let told = Told {
                numbers: true,
                line: true,
                proxy: false,
            };
            let caller = Caller {
                tunnel_id: key.0.get().into(),
                session_id: key.1.get().into(),
                attempt,
            };
            let dial = passing::dial(&row, told, None, [0; 16]);
            let bring = Passing::Bring(tunnel, Box::new(Bring { caller, dial }));
            self.work.push_back(Work::Passing(bring));
        }
        let now = self.now;
        if let Some(core) = self.switch.sessions.get_mut(&key) {
            core.handle_tunnel(now, tunnel);
        }
    }

    fn tunnel_to(&mut self, target: SocketAddr) -> Option<TunnelId> {
        let tunnels = self.replica.table().tunnels();
        let known = tunnels
            .filter(|(id, found)| {
                let live = matches!(
                    found.row().state(),
                    TunnelState::HalfOpen | TunnelState::Established
                );
                live && found.row().profile == NAME && self.owns(id.group())
            })
            .map(|(id, _)| id)
            .next();
        let destination = Destination::new(NAME, target, &Offer::default());
        if known.is_none() && self.switch.endpoints.opening(self.now, &destination).is_none() {
            let local = self.open_tunnel(NAME, target)?;
            let endpoints = &mut self.switch.endpoints;
            endpoints.note_opening(self.now, local, destination, Offer::default());
        }
        known
    }

    /// Proposes a tunnel to another LNS, for switched sessions or for a site.
    pub(super) fn open_tunnel(&mut self, name: &str, to: SocketAddr) -> Option<TunnelId> {
        let local = self.draw_tunnel_id()?;
        let row = first_row(self.clocks(), self.settings.clone(), local, name, (None, to));
        let epoch = self.groups[local.group().index()].epoch;
        let create = CreateTunnel {
            life: Life::first_of(epoch).get(),
            row: Some(row),
        };
        let reply = Reply::Birth {
            tunnel: local,
            key: None,
        };
        self.propose(reply, create);
        Some(local)
    }

    fn write_onward(&mut self, key: SessionIds, call: SessionIds) {
        let table = self.replica.table();
        let next = table.tunnel(call.0).map(|found| found.row());
        let (Some(before), Some(next)) = (table.session(key.0, key.1), next) else {
            return;
        };
        let onward = Onward {
            name: NAME.to_owned(),
            endpoint: next.peer.clone(),
        };
        let row = passing::row(before, onward, b"", &Terms::default(), self.clocks());
        let put = SessionRequest::Put {
            serial: 0,
            row: Box::new(row),
            replaces: None,
            inherits: Vec::new(),
        };
        self.work.push_back(Work::Asked(key.0, key.1, put));
    }

    fn end_passed(&mut self, key: SessionIds, reason: &Reason) {
        self.switch.forget(key);
        let end = End {
            terminate_cause: terminate_cause::LOST_SERVICE,
            reason: reason.clone(),
        };
        let cdn = passing::cdn(reason);
        let end = SessionRequest::End { cdn, end };
        self.work.push_back(Work::Asked(key.0, key.1, end));
    }

    /// Whether a frame goes from tunnel to tunnel, as any node does it.
    pub(super) fn switches(&mut self, from: SocketAddr, packet: &DataPacket<'_>) -> bool {
        let (Some(tunnel), Some(session)) = (packet.tunnel, packet.session) else {
            return false;
        };
        let Some(to) = self.other_end((tunnel, session)) else {
            return false;
        };
        let row = self.replica.table().tunnel(tunnel).map(|found| found.row());
        if row.and_then(|row| row.peer.as_ref()?.to_std()) == Some(from) {
            self.send_over(to, packet.payload);
        }
        true
    }

    /// Where the frames of a session go, once both ends are there.
    fn other_end(&self, ids: SessionIds) -> Option<SessionIds> {
        let table = self.replica.table();
        let row = |(tunnel, session): SessionIds| {
            let row = table.session(tunnel, session);
            row.filter(|row| row.peer_session_id != 0)
        };
        let caller = SessionKind::of(row(ids)?).caller().map(|(caller, _)| caller);
        let call = self.switch.call(caller.unwrap_or(ids))?;
        let other = match caller {
            Some(_) if call != ids => return None,
            Some(caller) => caller,
            None => call,
        };
        row(other).map(|_| other)
    }

    fn send_over(&mut self, (tunnel, session): SessionIds, frame: &[u8]) {
        let Some(found) = self.replica.table().tunnel(tunnel) else {
            return;
        };
        let to = found.row().peer.as_ref().and_then(|peer| peer.to_std());
        let id = |id: u32| u16::try_from(id).ok();
        let peer_tunnel = id(found.row().peer_tunnel_id).and_then(TunnelId::new);
        let row = found.session(session);
        let peer_session = row.and_then(|row| id(row.peer_session_id).and_then(SessionId::new));
        let (Some(to), Some(tunnel), Some(session), Some(row)) = (to, peer_tunnel, peer_session, row) else {
            return;
        };
        let about = About::Call(row.call_serial);
        let message = DataHeader::short(tunnel, session).message(frame);
        let octets = message.expect("a frame is not that long");
        self.out.push(Out::Datagram { to, octets, about });
    }
}
