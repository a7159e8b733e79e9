//! Outbound tunnels to another LNS, and the calls that this node places in them (RFC 2661 §7.4.1). Such a
//! tunnel carries either switched sessions, or one site-to-site call with which it opens and closes.
//!
//! Each call has its own row, which names its inbound leg or its site. The row is written with the ICRQ, so
//! it does not exist until the tunnel is established. The prepared ICCN is kept only in memory, because it
//! may contain a password. A call that is still unanswered when the tunnel is restored is therefore cleared,
//! and its requester retries.

mod idle_and_stall_timeouts;

use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use holdfast_cluster::Initiator;
use holdfast_cluster::commands::TunnelAnswer;
use holdfast_cluster::records::{
    Caller, Reason, SessionRow, SessionState, Site, TunnelRow, TunnelState, Why,
};
use holdfast_protocol::avp::{Avps, ResultCode};
use holdfast_protocol::header::{CONTROL_HEADER_LEN, ControlHeader};
use holdfast_protocol::iana::{VENDOR_IETF, attribute, call_result, error_code, framing, stop_result};
use holdfast_protocol::message::{Cdn, Iccn, Icrq, Message, Ocrq, Sccrq};
use holdfast_protocol::v3::{Local, Offer, Pseudowire};
use holdfast_protocol::{CallEnd, CloseReason, Connection, Dial, SessionId, SessionIds, Settings, TunnelId};

use super::{Command, Tunnel, TunnelCounter, TunnelPurpose, outgoing_calls, put};
use crate::dialling::endpoint::LnsAddressOrHostname;
use crate::reason::{self, SessionEndCause};
use crate::rows::session_kind::{L2tpCall, SessionKind, SwitchedCallLeg};
use crate::rows::v3;
use crate::switching::relayed_avps;
use crate::{Now, rows, terminate_cause};

/// The connect speed in bit/s that a site-to-site call reports. The real speed is that of the network path.
pub(super) const NOMINAL_SPEED: u32 = 1_000_000_000;

/// A request to place the outbound call of a switched session.
#[derive(Clone, Debug)]
pub struct OutboundCall {
    /// The LAC's call that is being switched (the inbound leg).
    pub caller: Caller,
    /// The ICRQ and ICCN for the next LNS.
    pub dial: Dial,
}

/// A call that this side requests.
#[derive(Debug)]
pub(super) enum LocalCallRequest {
    /// An incoming call (ICRQ), with this side as the LAC. The pseudowire is used only in L2TPv3.
    Incoming(Box<Dial>, Box<Pseudowire>),
    Outgoing(Ocrq),
}

/// The state that only an outbound tunnel needs.
#[derive(Debug)]
pub(super) struct OutboundTunnelState {
    peer: Option<SocketAddr>,
    /// Whether the peer has answered from a different port than the dialled one.
    has_moved: bool,
    /// The last acknowledged Ns, and when the tunnel stalls unless that Ns advances.
    stalls: Option<(u16, Duration)>,
}

impl OutboundTunnelState {
    pub(super) fn new(row: &TunnelRow) -> Self {
        Self {
            peer: rows::peer(row),
            has_moved: rows::peer(row) != row.peer.as_ref().and_then(|dialled| dialled.to_std()),
            stalls: None,
        }
    }
}

/// Returns the endpoint that this side has dialled, or the peer's address for a row of an earlier release.
/// Returns `None` for a tunnel that a LAC opened.
pub fn dialled_endpoint(row: &TunnelRow) -> Option<LnsAddressOrHostname> {
    let peer = row.peer.as_ref().filter(|_| row.initiator() == Initiator::Local)?.to_std()?;
    Some(row.dialled_endpoint.parse().unwrap_or(LnsAddressOrHostname::Address(peer)))
}

/// Builds the first row of the outbound tunnel `local`, including the SCCRQ. `name` is the name of its
/// `[[forward]]` or `[[site]]`.
pub fn first_row(
    now: Now,
    settings: Settings,
    local: TunnelId,
    name: &str,
    (from, to): (Option<SocketAddr>, SocketAddr),
    v3: Option<(Local, Offer)>,
) -> TunnelRow {
    let mut connection = match v3 {
        Some((fresh, offer)) => Connection::initiate_v3(settings, now.monotonic, (local, fresh), offer),
        None => Connection::initiate(settings, now.monotonic, local),
    };
    connection.offer_ecn();
    TunnelRow {
        local: from.map(Into::into),
        peer: Some(to.into()),
        profile: name.to_owned(),
        dialled: true,
        ..rows::first_tunnel_row(&connection, now)
    }
}

impl Tunnel {
    /// Handles a control message from the peer's IP address. An LNS may answer our SCCRQ from any port, which
    /// is then used for the rest of the tunnel (RFC 2661 §8.1).
    pub fn handle_input_from(&mut self, now: Now, from: SocketAddr, datagram: &[u8]) {
        // A static pseudowire accepts no control messages (V-49).
        if self.purpose == TunnelPurpose::Static {
            return self.count(TunnelCounter::ControlDropped);
        }
        let has_answered = |tunnel: &Self| tunnel.connection.progress().received != 0;
        if self.dialled_peer().is_none_or(|peer| peer.port() == from.port()) {
            return self.handle_input(now, datagram);
        }
        if self.state != TunnelState::HalfOpen || has_answered(self) {
            return self.count(TunnelCounter::ControlDropped);
        }
        self.receive(now, datagram);
        // A bare acknowledgement does not determine the port.
        if has_answered(self)
            && let Some(dialling) = &mut self.dialling
        {
            dialling.peer.iter_mut().for_each(|peer| peer.set_port(from.port()));
            dialling.has_moved = true;
        }
        self.process_pending(now);
    }

    /// Returns the peer's current address, for an outbound tunnel.
    pub fn dialled_peer(&self) -> Option<SocketAddr> {
        self.dialling.as_ref()?.peer
    }

    /// Returns when an outbound tunnel stops getting new calls, unless its peer answers first.
    pub fn stalls_at(&self) -> Option<Duration> {
        self.dialling.as_ref()?.stalls.map(|(_, at)| at)
    }

    /// Places an outbound call as soon as the tunnel is established. The result appears in the call's row, or
    /// in a [`Command::NotBrought`] if the call never got a row.
    pub fn bring(&mut self, now: Now, outbound: OutboundCall) {
        let OutboundCall { caller, dial } = outbound;
        if self
            .place(now, LocalCallRequest::Incoming(Box::new(dial), Box::default()), |row| {
                row.caller = Some(caller)
            })
            .is_none()
        {
            // The tunnel has just become full or closed. The empty reason makes the requester retry
            // immediately.
            let reason = Reason::default();
            self.commands.push_back(Command::NotBrought { caller, reason });
        }
        self.process_pending(now);
    }

    /// Places the call of a site-to-site tunnel, unless it already exists. The tunnel closes when that call
    /// ends.
    pub fn dial_out(&mut self, now: Now, site: Site, v3: Option<&v3::DialSettings>) {
        if self.is_up() && self.sessions.is_empty() {
            let dial = minimal_call(self.entropy.next_u64() as u32);
            let wire = v3.map(|v3| v3.pseudowire(self.entropy.next_u64())).unwrap_or_default();
            self.place_for_site(now, LocalCallRequest::Incoming(Box::new(dial), Box::new(wire)), site);
        }
    }

    pub(super) fn place_for_site(&mut self, now: Now, call: LocalCallRequest, site: Site) {
        self.mark_as_site_tunnel();
        let name = site.name.clone();
        let placed = self.place(now, call, |row| row.site = Some(Box::new(site)));
        self.site_calls.extend(placed.map(|session| (session, name)));
        self.process_pending(now);
    }

    /// Marks an outbound tunnel as dedicated to one site's call.
    pub(super) fn mark_as_site_tunnel(&mut self) {
        if self.dialling.is_some() {
            self.purpose = TunnelPurpose::Site;
        }
    }

    /// Returns whether the tunnel is half-open or established.
    pub(super) fn is_up(&self) -> bool {
        matches!(self.state_now(), TunnelState::HalfOpen | TunnelState::Established)
    }

    /// Resolves the tie when the peer's SCCRQ arrives while this tunnel to it is being opened
    /// (RFC 2661 §4.4.3).
    pub fn cross(&mut self, now: Now, sccrq: &Sccrq) {
        self.connection.resolve_tie(now.monotonic, sccrq);
        self.process_pending(now);
    }

    /// Places a call and returns its session ID, or `None` if the tunnel cannot take it. `mark` writes the
    /// call's purpose into the row.
    pub(super) fn place(
        &mut self,
        now: Now,
        call: LocalCallRequest,
        mark: impl FnOnce(&mut SessionRow),
    ) -> Option<SessionId> {
        let has_room = self.sessions.len() < self.max_sessions;
        let id = has_room.then(|| self.draw_session_id())??;
        let (icrq, placed) = match call {
            LocalCallRequest::Incoming(dial, wire) => {
                (dial.icrq.clone(), self.connection.place_pseudowire(now.monotonic, id, *dial, *wire))
            }
            LocalCallRequest::Outgoing(ocrq) => {
                (outgoing_calls::as_icrq(&ocrq), self.connection.place_outgoing_call(now.monotonic, id, ocrq))
            }
        };
        placed.ok()?;
        let mut row = SessionRow {
            peer_session_id: 0,
            ..rows::session_from_icrq(self.id, id, &icrq, self.accounting_id(), now.table_ms)
        };
        mark(&mut row);
        self.add_call(id, &mut row);
        match self.state {
            TunnelState::Established => self.changes.push_back(put(row.clone(), None)),
            _ => _ = self.queued_calls.insert(id),
        }
        self.waiting.insert(id, row.into());
        Some(id)
    }

    /// Closes a site-to-site tunnel whose call has ended. The site is then redialled from scratch, possibly
    /// at another address.
    pub(super) fn close_if_site_call_ended(&mut self, now: Now) {
        let has_one_call = match self.purpose {
            TunnelPurpose::Site => true,
            TunnelPurpose::Access
            | TunnelPurpose::Switching
            | TunnelPurpose::Ethernet
            | TunnelPurpose::Static => false,
        };
        if has_one_call && self.sessions.is_empty() && self.is_up() {
            // Propose the call's removal first, so that it keeps its own reason instead of getting the
            // tunnel's.
            self.propose(now);
            let result = ResultCode::with_error(stop_result::GENERAL_REQUEST, error_code::NONE, "no calls");
            self.connection.close(now.monotonic, result);
        }
    }

    /// Closes this tunnel because another link to the same site makes it redundant.
    pub fn close_spare(&mut self, now: Now) {
        let result = ResultCode::with_error(
            stop_result::GENERAL_REQUEST,
            error_code::NONE,
            reason::REDUNDANT_LINK_TEXT,
        );
        let end = SessionEndCause {
            terminate_cause: terminate_cause::ADMIN_RESET,
            reason: reason::of(Why::SiteSpare, ""),
        };
        self.close(now, result, end);
    }

    /// Cancels the outbound call of the session `inbound`, if it has not been answered yet.
    pub fn give_up_brought(&mut self, now: Now, inbound: SessionIds) {
        let is_same_leg = |row| SessionKind::of(row).caller().is_some_and(|(ids, _)| ids == inbound);
        let waiting = self.waiting.iter().find(|(_, row)| is_same_leg(row));
        if let Some(id) = waiting.map(|(id, _)| *id) {
            let cdn = Cdn::new(ResultCode::new(call_result::NO_CARRIER));
            let end = reason::of(Why::OnwardSilent, "");
            self.disconnect(
                now,
                id,
                cdn,
                SessionEndCause { terminate_cause: terminate_cause::LOST_CARRIER, reason: end },
            );
        }
    }

    /// Proposes the rows of the calls that were waiting for the tunnel to be established.
    pub(super) fn propose_queued_calls(&mut self) {
        for id in std::mem::take(&mut self.queued_calls) {
            let row = self.waiting.get(&id).map(|row| SessionRow::clone(row));
            self.changes.extend(row.map(|row| put(row, None)));
        }
    }

    pub(super) fn on_call_answered(&mut self, now: Now, id: SessionId, peer: SessionId) {
        if let Some(row) = self.waiting.remove(&id) {
            let row = Arc::unwrap_or_clone(row);
            let row = SessionRow {
                peer_session_id: peer.get().into(),
                state: SessionState::Connected.into(),
                ..row
            };
            if row.is_ethernet() {
                return self.on_circuit_connected(now, id, row);
            }
            let mut row = Arc::new(row);
            self.complete_row(id, &mut row);
            self.changes.push_back(put(row.clone(), None));
            self.call_setups.put(id, &row);
            let start = self.start_service(id, row);
            self.held.extend(start);
        }
    }

    /// Handles a tunnel to the next LNS that has closed or failed to open. Calls without a row are reported
    /// by a command.
    pub(super) fn on_next_lns_closed(&mut self, closed: &CloseReason) {
        let why = match self.state == TunnelState::Established {
            true => Why::OnwardCleared,
            false => Why::OnwardSilent,
        };
        self.end.reason = reason::of(why, relayed_avps::describe_tunnel_close(closed));
        for row in self.queued_calls.iter().filter_map(|id| self.waiting.get(id)) {
            match SessionKind::of(row) {
                SessionKind::Switched(SwitchedCallLeg::Outbound(&caller)) => {
                    let reason = self.end.reason.clone();
                    self.held.push(Command::NotBrought { caller, reason });
                }
                SessionKind::Terminated
                | SessionKind::Switched(SwitchedCallLeg::Inbound(_))
                | SessionKind::Site(_)
                | SessionKind::Ethernet => {}
            }
        }
    }

    /// Adjusts the reason of a site's closed tunnel, so that it does not refer to a LAC.
    pub(super) fn on_site_closed(&mut self) {
        let why = match self.end.reason.why() {
            Why::LacClosedTunnel => Why::SiteCleared,
            Why::LacSilent => Why::SiteSilent,
            why => why,
        };
        self.end.reason.why = why.into();
    }

    /// Clears our unanswered calls after a restore, because their prepared ICCNs are not stored.
    pub(super) fn clear_unanswered_calls(&mut self, now: Now) {
        let is_ours = |row: &SessionRow| L2tpCall::of(row).initiator == Initiator::Local;
        let unanswered = self.waiting.iter().filter(|(_, row)| is_ours(row));
        let unanswered: Vec<_> = unanswered.map(|(id, _)| *id).collect();
        for id in unanswered {
            let cdn = Cdn::new(ResultCode::new(call_result::ADMINISTRATIVE));
            self.send_cdn(now, id, cdn);
            let end = SessionEndCause {
                terminate_cause: terminate_cause::NAS_REBOOT,
                // The empty reason blames no peer, and makes the requester retry immediately.
                reason: Reason::default(),
            };
            self.forget_session(now, id, end);
        }
    }

    /// The values from the SCCRP of an outbound tunnel.
    pub(super) fn answer_of_peer(&self) -> Option<TunnelAnswer> {
        let (peer, dialling) = (self.connection.peer(), self.dialling.as_ref()?);
        Some(TunnelAnswer {
            peer_tunnel_id: rows::peer_tunnel_id(&self.connection)?,
            peer_window: peer.receive_window.into(),
            reply_port: dialling.peer.filter(|_| dialling.has_moved).map_or(0, |peer| peer.port().into()),
            host_name: peer.host_name.clone(),
            v3: self.connection.control().map(v3::control_row),
        })
    }
}

/// Builds a minimal ICRQ and ICCN, for a site or pseudowire call that has no access line to describe.
pub(super) fn minimal_call(serial: u32) -> Dial {
    Dial {
        // The connection sets the session ID.
        icrq: Icrq::new(SessionId::new(1).expect("not zero"), serial),
        iccn: Iccn { tx_speed: NOMINAL_SPEED, framing_type: framing::SYNCHRONOUS, ..Iccn::default() },
        random_vector: None,
    }
}

/// The tie breaker of a tunnel that we are opening, from the SCCRQ in its row.
pub fn tie_breaker(row: &TunnelRow) -> Option<u64> {
    let sccrq = row.unacknowledged.first().filter(|_| row.initiator() == Initiator::Local)?;
    let mut avps = Avps::new(sccrq.octets.get(CONTROL_HEADER_LEN..)?).map_while(Result::ok);
    let avp = avps.find(|avp| (avp.vendor, avp.attribute) == (VENDOR_IETF, attribute::TIE_BREAKER));
    avp?.value.try_into().ok().map(u64::from_be_bytes).filter(|_| row.state() == TunnelState::HalfOpen)
}

/// Builds the reason why an outbound leg has ended. It includes the CDN, which is relayed to the LAC.
pub(super) fn reason_of_outbound_leg(end: &CallEnd) -> Reason {
    Reason { why: Why::OnwardCleared.into(), cdn: encode_cdn(end), ..reason::of_call(end, true) }
}

/// Encodes the CDN that ended the call, whichever side sent it.
fn encode_cdn(end: &CallEnd) -> Vec<u8> {
    let cdn = match end {
        CallEnd::Peer(Some(cdn)) => Cdn::clone(cdn),
        CallEnd::Local(result) => Cdn::new(result.clone()),
        CallEnd::Peer(None) | CallEnd::Replaced => return Vec::new(),
    };
    let header = ControlHeader { tunnel: None, session: None, ns: 0, nr: 0 };
    Message::Cdn(cdn).encode(header, None)
}

#[cfg(test)]
mod tests;
