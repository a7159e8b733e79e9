//! Test fixture: a scripted peer that sends exact messages to one connection. The connection's state counts
//! as stored (committed) immediately, so its replies are never held back.

use std::time::Duration;

use holdfast_protocol::avp::{Avp, Context, ResultCode};
use holdfast_protocol::header::{self, ControlHeader, Packet};
use holdfast_protocol::message::{Cdn, Iccn, Icrp, Icrq, Message, Scccn, Sccrp, Sccrq, StopCcn};
use holdfast_protocol::{Connection, Event, Refusal, Secret, SessionId, Settings, TunnelId, challenge};

use super::{dial, session, tunnel};

/// A message that the connection sent: its header and, unless it was a ZLB, its body.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct SentMessage {
    pub header: ControlHeader,
    pub message: Option<Message>,
}

/// The peer and the connection under test.
pub(crate) struct ScriptedPeer {
    pub now: Duration,
    pub connection: Connection,
    /// The peer's next Ns.
    pub ns: u16,
    /// The peer's next Nr.
    pub nr: u16,
}

pub(crate) fn secret() -> Secret {
    Secret::new("tunnel-secret")
}

pub(crate) fn settings_without_secret() -> Settings {
    Settings { setup_timeout: Duration::from_secs(60), ..Settings::default() }
}

pub(crate) fn settings_with_challenge() -> Settings {
    Settings { secret: Some(secret()), challenge: Some([0x5a; 16]), ..settings_without_secret() }
}

pub(crate) fn sccrq() -> Sccrq {
    Sccrq {
        framing: 3,
        bearer: None,
        tie_breaker: None,
        firmware: None,
        host_name: b"lac1".to_vec(),
        vendor_name: None,
        assigned_tunnel_id: tunnel(0x1001),
        receive_window: 8,
        challenge: None,
    }
}

pub(crate) fn icrq(id: u16) -> Message {
    Message::Icrq(Icrq { assigned_session_id: session(id), ..dial(1).icrq })
}

pub(crate) fn iccn() -> Message {
    Message::Iccn(Box::new(Iccn { tx_speed: 1000, framing_type: 1, ..Iccn::default() }))
}

pub(crate) fn cdn(assigned: Option<u16>) -> Message {
    Message::Cdn(Cdn { assigned_session_id: assigned.map(session), ..Cdn::new(ResultCode::new(3)) })
}

/// Encodes a message body from a message type and AVPs, given as (M bit, vendor, attribute, value).
pub(crate) fn body(message_type: u16, avps: &[(bool, u16, u16, &[u8])]) -> Vec<u8> {
    let message_type = message_type.to_be_bytes();
    let mut out = Vec::new();
    let first = (true, 0, 0, &message_type[..]);
    for (mandatory, vendor, attribute, value) in [first].iter().chain(avps).copied() {
        Avp { mandatory, hidden: false, reserved: false, vendor, attribute, value }.encode(&mut out);
    }
    out
}

impl ScriptedPeer {
    /// An LNS that has answered `sccrq`.
    pub(crate) fn lns(settings: Settings, sccrq: &Sccrq) -> Result<Self, Refusal> {
        let now = Duration::from_secs(1000);
        let connection = Connection::respond(settings, now, tunnel(0x2002), sccrq)?;
        Ok(Self { now, connection, ns: 1, nr: 0 })
    }

    /// A LAC that has sent its SCCRQ.
    pub(crate) fn lac(settings: Settings) -> Self {
        let now = Duration::from_secs(1000);
        let connection = Connection::initiate(settings, now, tunnel(0x1001));
        Self { now, connection, ns: 0, nr: 0 }
    }

    /// An LNS that has sent its SCCRP.
    pub(crate) fn half_open(settings: Settings) -> Self {
        let mut lns = Self::lns(settings, &sccrq()).expect("acceptable");
        lns.drain();
        lns
    }

    /// An LNS with an open tunnel and no authentication.
    pub(crate) fn open() -> Self {
        Self::open_with(settings_without_secret())
    }

    pub(crate) fn open_with(settings: Settings) -> Self {
        let mut lns = Self::half_open(settings);
        lns.send(None, &Message::Scccn(Scccn { response: None }));
        assert!(lns.events().contains(&Event::Established));
        lns
    }

    /// An LNS with one call, with local ID 0x4004 and peer ID 0x3003. If `connected` is set, the ICCN has
    /// arrived.
    pub(crate) fn with_call(connected: bool) -> Self {
        let mut lns = Self::open();
        lns.request_call(0x3003, 0x4004);
        if connected {
            lns.send(Some(0x4004), &iccn());
            assert_eq!(lns.events().len(), 1);
        }
        lns
    }

    /// Sends an ICRQ and makes the connection accept the call.
    pub(crate) fn request_call(&mut self, peer: u16, local: u16) -> Vec<SentMessage> {
        self.send(None, &icrq(peer));
        self.events();
        self.connection.accept_call(self.now, session(peer), session(local)).expect("offered");
        self.drain()
    }

    /// A LAC with an open tunnel.
    pub(crate) fn open_lac() -> Self {
        let mut lac = Self::lac(settings_without_secret());
        lac.drain();
        lac.send(None, &Message::Sccrp(sccrp()));
        assert!(lac.events().contains(&Event::Established));
        lac
    }

    pub(crate) fn send(&mut self, session: Option<u16>, message: &Message) -> Vec<SentMessage> {
        let encoded = message.encode(ControlHeader { tunnel: None, session: None, ns: 0, nr: 0 }, None);
        self.send_body(session, &encoded[header::CONTROL_HEADER_LEN..])
    }

    /// Sends a message, and asserts that the only reply is a ZLB that acknowledges it.
    #[track_caller]
    pub(crate) fn send_expecting_zlb(&mut self, session: Option<u16>, message: &Message) {
        let sent = self.send(session, message);
        assert!(only_acknowledged(&sent, self.ns), "{sent:?}");
    }

    /// Delivers a message, or a ZLB, with tunnel and session ID 0. Nothing is committed or sent.
    pub(crate) fn deliver(&mut self, ns: u16, nr: u16, message: Option<Message>) {
        let header = ControlHeader { tunnel: None, session: None, ns, nr };
        let datagram = message.map_or(header.encode(0).to_vec(), |message| message.encode(header, None));
        self.connection.handle_input(self.now, &datagram).expect("a valid message");
    }

    /// Sends `body` with the next Ns, acknowledging all received messages. Returns the replies.
    pub(crate) fn send_body(&mut self, session: Option<u16>, body: &[u8]) -> Vec<SentMessage> {
        let ns = self.ns;
        self.ns = self.ns.wrapping_add(1);
        self.send_with_ns(ns, session, body)
    }

    pub(crate) fn send_with_ns(&mut self, ns: u16, session: Option<u16>, body: &[u8]) -> Vec<SentMessage> {
        let header = ControlHeader {
            tunnel: Some(self.connection.local()),
            session: session.and_then(SessionId::new),
            ns,
            nr: self.nr,
        };
        let mut datagram = header.encode(body.len()).to_vec();
        datagram.extend_from_slice(body);
        self.connection.handle_input(self.now, &datagram).expect("a valid message");
        self.drain()
    }

    /// Advances time, runs the timers and returns the messages that the connection sent.
    pub(crate) fn wait(&mut self, span: Duration) -> Vec<SentMessage> {
        let end = self.now + span;
        let mut out = Vec::new();
        while let Some(due) = self.connection.poll_timeout().filter(|due| *due <= end) {
            self.now = self.now.max(due);
            self.connection.handle_timeout(self.now);
            out.extend(self.drain());
        }
        self.now = end;
        out
    }

    pub(crate) fn events(&mut self) -> Vec<Event> {
        std::iter::from_fn(|| self.connection.poll_event()).collect()
    }

    /// Commits the connection's progress and returns the messages that it sends. The peer's next message
    /// acknowledges them.
    pub(crate) fn drain(&mut self) -> Vec<SentMessage> {
        self.connection.accept(self.now, self.connection.progress());
        let mut out = Vec::new();
        while let Some(octets) = self.connection.poll_transmit(self.now) {
            let Ok(Packet::Control(packet)) = header::decode(&octets) else {
                panic!("expected a control message")
            };
            let context = Context::default();
            let message = (!packet.is_zlb()).then(|| Message::decode(packet.body, &context).expect("sound"));
            if message.is_some() {
                self.nr = packet.header.ns.wrapping_add(1);
            }
            out.push(SentMessage { header: packet.header, message });
        }
        out
    }
}

pub(crate) fn sccrp() -> Sccrp {
    Sccrp {
        framing: 3,
        bearer: None,
        firmware: None,
        host_name: b"lns1".to_vec(),
        vendor_name: None,
        assigned_tunnel_id: tunnel(0x2002),
        receive_window: 16,
        response: None,
        challenge: None,
    }
}

/// Builds the SCCCN with the correct response to the challenge in the sent SCCRP.
pub(crate) fn response_to(sent: &[SentMessage], secret: &Secret) -> Scccn {
    let challenge = sent.iter().find_map(|sent| match &sent.message {
        Some(Message::Sccrp(sccrp)) => sccrp.challenge.clone(),
        _ => None,
    });
    let response = challenge.map(|challenge| {
        challenge::response(holdfast_protocol::iana::MessageType::Scccn, secret, &challenge)
    });
    Scccn { response }
}

/// Returns the result and error codes of the StopCCN, which must be the only message in `sent`.
pub(crate) fn expect_stopccn(sent: &[SentMessage]) -> (u16, Option<u16>) {
    let [SentMessage { message: Some(Message::StopCcn(StopCcn { result, .. })), .. }] = sent else {
        panic!("one StopCCN expected: {sent:?}")
    };
    (result.result, result.error)
}

/// Returns the header's session ID and the result and error codes of the CDN, which must be the only message
/// in `sent`.
pub(crate) fn expect_cdn(sent: &[SentMessage]) -> (u16, u16, Option<u16>) {
    let [SentMessage { header, message: Some(Message::Cdn(cdn)) }] = sent else {
        panic!("one CDN expected: {sent:?}")
    };
    (header.session.map_or(0, SessionId::get), cdn.result.result, cdn.result.error)
}

/// Returns whether `sent` is a single ZLB with this Nr.
pub(crate) fn only_acknowledged(sent: &[SentMessage], nr: u16) -> bool {
    matches!(sent, [SentMessage { header, message: None }] if header.nr == nr)
}

pub(crate) fn icrp_id(sent: &[SentMessage]) -> Option<(u16, u16)> {
    sent.iter().find_map(|sent| match &sent.message {
        Some(Message::Icrp(Icrp { assigned_session_id })) => {
            Some((sent.header.session.map_or(0, SessionId::get), assigned_session_id.get()))
        }
        _ => None,
    })
}

pub(crate) fn decode_refusal(refusal: &Refusal) -> (TunnelId, u16, Option<u16>) {
    let Ok(Packet::Control(packet)) = header::decode(&refusal.octets) else {
        panic!("expected a control message")
    };
    let Ok(Message::StopCcn(stop)) = Message::decode(packet.body, &Context::default()) else {
        panic!("a StopCCN")
    };
    assert_eq!(stop.result, refusal.result);
    (packet.header.tunnel.expect("addressed"), stop.result.result, stop.result.error)
}
