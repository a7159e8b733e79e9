//! Produces the lines of `holdfast trace` for control messages, PPP frames and login decisions.

use std::collections::VecDeque;
use std::net::{IpAddr, SocketAddr};

use holdfast_cluster::records::{Reason, SessionRow};
use holdfast_io::packet_capture::Tapped;
use holdfast_lns::rows::session_kind::SessionKind;
use holdfast_lns::session::{Denial, Grant, Session};
use holdfast_management::support::{
    Call, LineIds, Subject, TraceEvent, data_message, disconnect_reasons, frame_in_words,
    frame_without_secrets,
};
use holdfast_ppp::frame;
use holdfast_ppp::iana::protocol;
use holdfast_protocol::{SessionIds, TunnelId};
use holdfast_runtime::table::forwarding::address;

use super::SharedState;

/// How many trace lines of a session are buffered until its user name is known.
const EARLY_MAX: usize = 64;
/// How long buffered lines stay valid, in microseconds.
const EARLY_US: u64 = 120_000_000;

/// A session event that can be traced.
#[derive(Debug)]
pub enum Said<'a> {
    /// A frame from the subscriber.
    Came(&'a [u8]),
    /// A frame to the subscriber.
    Sent(&'a [u8]),
    /// Any other event, as text.
    Words(String),
}

impl Said<'_> {
    /// The event for the end of the PPP link.
    pub fn over(reason: &Reason) -> Self {
        Self::Words(format!(
            "PPP ended: {}",
            disconnect_reasons::cause(reason.why(), &reason.detail)
        ))
    }

    /// The event for an accepted or rejected login.
    pub fn decided(decision: &Result<Grant, Denial>) -> Self {
        Self::Words(match decision {
            Ok(grant) => format!("login accepted: {}", granted(grant)),
            Err(Denial { reason, .. }) => disconnect_reasons::cause(reason.why(), &reason.detail),
        })
    }
}

fn granted(grant: &Grant) -> String {
    let networks = [grant.link_prefix, grant.delegated_prefix].into_iter().flatten();
    let address = grant.address.map(|address| address.to_string());
    let mut what: Vec<String> = address
        .into_iter()
        .chain(networks.map(|net| net.to_string()))
        .collect();
    let policy = &grant.profile.service.policy;
    what.extend((!policy.is_empty()).then(|| format!("policy {policy}")));
    what.join(", ")
}

/// The trace buffer of one session.
#[derive(Debug, Default)]
pub struct Traced {
    early: VecDeque<TraceEvent>,
}

impl Traced {
    /// Reports or buffers an event. It must be called only while a trace is active.
    pub fn note(&mut self, shared: &SharedState, ids: SessionIds, core: &Session, said: &Said<'_>) {
        let row = core.row();
        let mut subject = subscriber(shared, ids.0, row);
        if subject.user.is_empty() {
            subject.user = core.name().to_vec();
        }
        let tracer = &shared.table.published().tracer;
        let is_watched = tracer.is_watched(&subject);
        if !is_watched && !subject.user.is_empty() {
            self.early = VecDeque::new();
            return;
        }
        let line = line(shared, ids, row, &subject, said);
        if is_watched {
            let early = std::mem::take(&mut self.early).into_iter();
            // Skip old lines that an earlier trace has left in the buffer.
            for mut early in early.filter(|early| early.at_us + EARLY_US >= line.at_us) {
                early.who = subject.name();
                tracer.tell(&subject, &early);
            }
            tracer.tell(&subject, &line);
        } else {
            if self.early.len() == EARLY_MAX {
                self.early.pop_front();
            }
            self.early.push_back(line);
        }
    }
}

fn line(
    shared: &SharedState,
    ids: SessionIds,
    row: &SessionRow,
    subject: &Subject,
    said: &Said<'_>,
) -> TraceEvent {
    let tunnel = shared.directory.tunnel(ids.0);
    // The frames of an L2TPv3 session get an L2TPv2 header too, which Wireshark decodes without the session's setup.
    let theirs = tunnel.as_ref().map_or(0, |tunnel| tunnel.peer_tunnel as u16);
    let (text, datagram) = match said {
        Said::Words(text) => (text.clone(), Vec::new()),
        Said::Came(frame) => {
            let octets = data_message(ids.0.get(), ids.1.get(), &frame_without_secrets(frame));
            (frame_in_words(frame), octets)
        }
        Said::Sent(frame) => {
            let octets = data_message(theirs, row.peer_session_id as u16, &frame_without_secrets(frame));
            (frame_in_words(frame), octets)
        }
    };
    TraceEvent {
        session: ids.1.get().into(),
        came: matches!(said, Said::Came(_)),
        text,
        datagram,
        ..of_tunnel(shared, ids.0, subject)
    }
}

/// Traces a subscriber's data packet.
pub fn note_packet(shared: &SharedState, copy: &Tapped) {
    let Some(facts) = shared.directory.session(copy.session.0, copy.session.1) else {
        return;
    };
    let protocol = match copy.packet.first().map(|octet| octet >> 4) {
        Some(6) => protocol::IPV6,
        _ => protocol::IPV4,
    };
    let frame = frame::encode(protocol, &copy.packet);
    let said = if copy.came {
        Said::Came(&frame)
    } else {
        Said::Sent(&frame)
    };
    let subject = subscriber(shared, copy.session.0, &facts.row);
    let line = TraceEvent {
        at_us: copy.at_us,
        ..line(shared, copy.session, &facts.row, &subject, &said)
    };
    shared.table.published().tracer.tell_packet(&subject, &line);
}

/// Reports how many data packets the trace has missed.
pub fn note_missed(shared: &SharedState, packets: u64) {
    let line = TraceEvent {
        at_us: shared.clock.unix().as_micros() as u64,
        node: shared.config.load().node.id.get(),
        who: "-".to_owned(),
        text: format!("{packets} packets not shown: they arrived faster than the trace can record them"),
        ..TraceEvent::default()
    };
    shared.table.published().tracer.tell_of_packets(&line);
}

/// Traces a tunnel's control message. It must be called only while a trace is active.
pub fn note_control(shared: &SharedState, tunnel: TunnelId, came: bool, datagram: &[u8]) {
    note_call(shared, tunnel, came, Call::read(datagram));
}

/// Traces a control message that ride-through discards.
pub(super) fn discarded(shared: &SharedState, tunnel: TunnelId, datagram: &[u8]) {
    if shared.table.published().tracer.is_active() {
        let mut call = Call::read(datagram);
        call.text = call
            .text
            .map(|text| text + " (acknowledged and discarded: no quorum)");
        note_call(shared, tunnel, true, call);
    }
}

fn note_call(shared: &SharedState, tunnel: TunnelId, came: bool, call: Call) {
    let Some(text) = call.text else { return };
    let subject = Subject {
        calling_number: call.calling_number,
        ..subject(shared, tunnel)
    };
    let line = TraceEvent {
        came,
        text,
        datagram: call.datagram,
        ..of_tunnel(shared, tunnel, &subject)
    };
    shared.table.published().tracer.tell(&subject, &line);
}

/// Traces a LAC's first message, or the refusal of that message.
pub fn note_first(shared: &SharedState, lac: SocketAddr, local: SocketAddr, came: bool, datagram: &[u8]) {
    let tracer = &shared.table.published().tracer;
    if !tracer.is_active() {
        return;
    }
    let call = Call::read(datagram);
    let Some(text) = call.text else { return };
    let subject = Subject {
        lac: if came { call.host_name } else { Vec::new() },
        lac_address: Some(lac.ip()),
        ..Subject::default()
    };
    let line = TraceEvent {
        at_us: shared.clock.unix().as_micros() as u64,
        node: shared.config.load().node.id.get(),
        who: subject.name(),
        came,
        text,
        datagram: call.datagram,
        lac: lac.to_string(),
        local: local.to_string(),
        ..TraceEvent::default()
    };
    tracer.tell(&subject, &line);
}

fn of_tunnel(shared: &SharedState, tunnel: TunnelId, subject: &Subject) -> TraceEvent {
    let facts = shared.directory.tunnel(tunnel);
    let local = facts.as_ref().and_then(|facts| facts.local);
    TraceEvent {
        at_us: shared.clock.unix().as_micros() as u64,
        node: shared.config.load().node.id.get(),
        tunnel: tunnel.get().into(),
        who: subject.name(),
        lac: facts.map_or_else(String::new, |facts| facts.peer.to_string()),
        local: local.map_or_else(String::new, |local| local.to_string()),
        ..TraceEvent::default()
    }
}

fn subscriber(shared: &SharedState, tunnel: TunnelId, row: &SessionRow) -> Subject {
    let line = LineIds::of(row);
    Subject {
        circuit_id: line.circuit_id.to_vec(),
        remote_id: line.remote_id.to_vec(),
        site: SessionKind::of(row).site_name().to_owned(),
        user: row.user().unwrap_or_default().to_vec(),
        calling_number: row.calling_number.clone(),
        address: address(row).map(IpAddr::V4),
        ..subject(shared, tunnel)
    }
}

fn subject(shared: &SharedState, tunnel: TunnelId) -> Subject {
    let facts = shared.directory.tunnel(tunnel);
    Subject {
        lac: facts
            .as_ref()
            .map_or_else(Vec::new, |facts| facts.host_name.to_vec()),
        lac_address: facts.map(|facts| facts.peer.ip()),
        ..Subject::default()
    }
}
