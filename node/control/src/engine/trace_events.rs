//! Produces the lines of `holdfast trace` for control messages, PPP frames and login decisions.

use std::net::{IpAddr, SocketAddr};

use holdfast_api::support::{
    AccessLineIds, TraceEvent, TraceSubject, TracedControlMessage, data_message, disconnect_reasons,
    frame_in_words, frame_without_secrets,
};
use holdfast_cluster::records::{Reason, SessionRow};
use holdfast_io::packet_capture::CapturedPacket;
use holdfast_lns::rows::ipv6;
use holdfast_lns::rows::session_kind::SessionKind;
use holdfast_lns::session::{AuthorizedLogin, LoginDenial, Session};
use holdfast_ppp::frame;
use holdfast_ppp::iana::protocol;
use holdfast_protocol::{SessionId, SessionIds, TunnelId};

use super::ControlPlaneState;

/// A session event that can be traced.
#[derive(Debug)]
pub(crate) enum SessionEvent<'a> {
    /// A frame from the subscriber.
    Came(&'a [u8]),
    /// A frame to the subscriber.
    Sent(&'a [u8]),
    /// Any other event, as text.
    Words(String),
}

impl SessionEvent<'_> {
    /// The event for the end of the PPP link.
    pub(crate) fn over(reason: &Reason) -> Self {
        Self::Words(format!("PPP ended: {}", disconnect_reasons::cause(reason.why(), &reason.detail)))
    }

    /// The event for an accepted or rejected login.
    pub(crate) fn decided(decision: &Result<AuthorizedLogin, LoginDenial>) -> Self {
        Self::Words(match decision {
            Ok(grant) if let Some(mark) = &grant.profile.grant.unverified => {
                let cause = disconnect_reasons::cause(mark.why(), &mark.detail);
                format!("unverified session ({cause}): {}", describe_grant(grant))
            }
            Ok(grant) => format!("login accepted: {}", describe_grant(grant)),
            Err(LoginDenial { reason, .. }) => disconnect_reasons::cause(reason.why(), &reason.detail),
        })
    }
}

fn describe_grant(grant: &AuthorizedLogin) -> String {
    let networks = grant.prefixes.iter().map(|(_, net)| net);
    let address = grant.address.map(|address| address.to_string());
    let mut what: Vec<String> = address.into_iter().chain(networks.map(|net| net.to_string())).collect();
    let policy = &grant.profile.grant.service.policy;
    what.extend((!policy.is_empty()).then(|| format!("policy {policy}")));
    what.extend(grant.profile.withheld.iter().map(|it| format!("without {} ({})", it.value, it.detail)));
    what.join(", ")
}

/// Traces an event of a session. It must be called only while a trace is active.
pub(crate) fn trace_session(
    shared: &ControlPlaneState,
    ids: SessionIds,
    core: &Session,
    event: &SessionEvent<'_>,
) {
    let row = core.row();
    let mut subject = subscriber(shared, ids.0, row);
    if subject.user.is_empty() {
        subject.user = core.name().to_vec();
    }
    let line = line(shared, ids, row, &subject, event);
    shared.table.published().tracer.tell_of_call((ids.0, row.peer_session_id), subject, line);
}

fn line(
    shared: &ControlPlaneState,
    ids: SessionIds,
    row: &SessionRow,
    subject: &TraceSubject,
    event: &SessionEvent<'_>,
) -> TraceEvent {
    let tunnel = shared.directory.tunnel(ids.0);
    // The frames of an L2TPv3 session get an L2TPv2 header too, which Wireshark decodes without the session's setup.
    let theirs = tunnel.as_ref().map_or(0, |tunnel| tunnel.peer_tunnel as u16);
    let (text, datagram) = match event {
        SessionEvent::Words(text) => (text.clone(), Vec::new()),
        SessionEvent::Came(frame) => {
            let octets = data_message(ids.0.get(), ids.1.get(), &frame_without_secrets(frame));
            (frame_in_words(frame), octets)
        }
        SessionEvent::Sent(frame) => {
            let octets = data_message(theirs, row.peer_session_id as u16, &frame_without_secrets(frame));
            (frame_in_words(frame), octets)
        }
    };
    TraceEvent {
        session: ids.1.get().into(),
        came: matches!(event, SessionEvent::Came(_)),
        text,
        datagram,
        ..of_tunnel(shared, ids.0, subject)
    }
}

/// Traces a subscriber's data packet.
pub fn trace_packet(shared: &ControlPlaneState, copy: &CapturedPacket) {
    let Some(facts) = shared.directory.session(copy.session.0, copy.session.1) else {
        return;
    };
    let protocol = match copy.packet.first().map(|octet| octet >> 4) {
        Some(6) => protocol::IPV6,
        _ => protocol::IPV4,
    };
    let frame = frame::encode(protocol, &copy.packet);
    let event = if copy.came { SessionEvent::Came(&frame) } else { SessionEvent::Sent(&frame) };
    let subject = subscriber(shared, copy.session.0, &facts.row);
    let line = TraceEvent { at_us: copy.at_us, ..line(shared, copy.session, &facts.row, &subject, &event) };
    shared.table.published().tracer.tell_packet(&subject, &line);
}

/// Reports how many data packets the trace has missed.
pub fn report_missed_packets(shared: &ControlPlaneState, packets: u64) {
    let line = TraceEvent {
        who: "-".to_owned(),
        text: format!("{packets} packets not shown: they arrived faster than the trace can record them"),
        ..stamped(shared)
    };
    shared.table.published().tracer.tell_of_packets(&line);
}

/// Traces a tunnel's control message. It must be called only while a trace is active.
pub(crate) fn trace_control(shared: &ControlPlaneState, tunnel: TunnelId, inbound: bool, datagram: &[u8]) {
    trace_decoded_control(shared, tunnel, inbound, TracedControlMessage::read(datagram));
}

/// Traces a control message that was acknowledged and discarded because the node has no quorum
/// (ride-through).
pub(super) fn trace_discarded(shared: &ControlPlaneState, tunnel: TunnelId, datagram: &[u8]) {
    if shared.table.published().tracer.is_active() {
        let mut call = TracedControlMessage::read(datagram);
        call.text = call.text.map(|text| text + " (acknowledged and discarded: no quorum)");
        trace_decoded_control(shared, tunnel, true, call);
    }
}

fn trace_decoded_control(
    shared: &ControlPlaneState,
    tunnel: TunnelId,
    inbound: bool,
    call: TracedControlMessage,
) {
    let Some(text) = call.text else { return };
    let [theirs, ours] = if inbound { call.session_ids } else { [call.session_ids[1], call.session_ids[0]] };
    // The low half of an L2TPv3 session ID is the ID within the tunnel.
    let session = SessionId::new(ours as u16);
    let row = session.and_then(|session| Some(shared.directory.session(tunnel, session)?.row));
    let [circuit_id, remote_id] = call.agent_ids;
    let subject = match &row {
        Some(row) => subscriber(shared, tunnel, row),
        None => TraceSubject {
            calling_number: call.calling_number,
            circuit_id,
            remote_id,
            ..subject(shared, tunnel)
        },
    };
    let line = TraceEvent {
        session: session.map_or(0, |session| session.get().into()),
        came: inbound,
        text,
        datagram: call.datagram,
        ..of_tunnel(shared, tunnel, &subject)
    };
    let (tracer, theirs) = (&shared.table.published().tracer, row.map_or(theirs, |row| row.peer_session_id));
    if call.begins_call {
        tracer.begin_call((tunnel, theirs));
    }
    match theirs {
        0 => tracer.tell(&subject, &line),
        _ => tracer.tell_of_call((tunnel, theirs), subject, line),
    }
}

/// Traces a LAC's first message, or the refusal of that message.
pub(crate) fn trace_initial_message(
    shared: &ControlPlaneState,
    lac: SocketAddr,
    local: SocketAddr,
    inbound: bool,
    datagram: &[u8],
) {
    let tracer = &shared.table.published().tracer;
    if !tracer.is_active() {
        return;
    }
    let call = TracedControlMessage::read(datagram);
    let Some(text) = call.text else { return };
    let subject = TraceSubject {
        lac: if inbound { call.host_name } else { Vec::new() },
        lac_address: Some(lac.ip()),
        ..TraceSubject::default()
    };
    let line = TraceEvent {
        who: subject.name(),
        came: inbound,
        text,
        datagram: call.datagram,
        lac: lac.to_string(),
        local: local.to_string(),
        ..stamped(shared)
    };
    tracer.tell(&subject, &line);
}

fn of_tunnel(shared: &ControlPlaneState, tunnel: TunnelId, subject: &TraceSubject) -> TraceEvent {
    let facts = shared.directory.tunnel(tunnel);
    let local = facts.as_ref().and_then(|facts| facts.local);
    TraceEvent {
        tunnel: tunnel.get().into(),
        who: subject.name(),
        lac: facts.map_or_else(String::new, |facts| facts.peer.to_string()),
        local: local.map_or_else(String::new, |local| local.to_string()),
        ..stamped(shared)
    }
}

fn subscriber(shared: &ControlPlaneState, tunnel: TunnelId, row: &SessionRow) -> TraceSubject {
    let line = AccessLineIds::of(row);
    TraceSubject {
        circuit_id: line.circuit_id.to_vec(),
        remote_id: line.remote_id.to_vec(),
        site: SessionKind::of(row).site_name().to_owned(),
        user: row.user().unwrap_or_default().to_vec(),
        calling_number: row.calling_number.clone(),
        address: row.grant.ipv4_address().map(IpAddr::V4),
        prefixes: ipv6::first_prefixes(&row.grant),
        further: row.grant.ipv6.clone(),
        vrf: row.id().map(|session| shared.directory.vrfs().name((tunnel, session))).unwrap_or_default(),
        ..subject(shared, tunnel)
    }
}

fn subject(shared: &ControlPlaneState, tunnel: TunnelId) -> TraceSubject {
    let facts = shared.directory.tunnel(tunnel);
    TraceSubject {
        lac: facts.as_ref().map_or_else(Vec::new, |facts| facts.host_name.to_vec()),
        lac_address: facts.map(|facts| facts.peer.ip()),
        ..TraceSubject::default()
    }
}

/// An empty event of this node at the current time.
fn stamped(shared: &ControlPlaneState) -> TraceEvent {
    let at_us = shared.clock.unix().as_micros() as u64;
    TraceEvent { at_us, node: shared.config.load().node.id.get(), ..TraceEvent::default() }
}
