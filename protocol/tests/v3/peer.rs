//! Test fixture: a scripted L2TPv3 peer that builds its messages byte by byte and sends them to one
//! connection.

use std::time::Duration;

use holdfast_protocol::avp::Avps;
use holdfast_protocol::v3::{First, Format, Local, Opening, Rejection, Secrets};
use holdfast_protocol::{Connection, Event, Secret, SessionId, Settings, TunnelId};

pub(crate) const NOW: Duration = Duration::from_secs(100);
pub(crate) const TUNNEL: TunnelId = TunnelId::new(0x2222).expect("not zero");
pub(crate) const SESSION: SessionId = SessionId::new(5).expect("not zero");

/// The Control Connection IDs and Session IDs of the connection and of its peer.
pub(crate) const OUR_CONNECTION: u32 = 0x2222_2222;
pub(crate) const THEIR_CONNECTION: u32 = 0x1111_1111;
pub(crate) const OUR_SESSION: u32 = 0x2222_0005;
pub(crate) const THEIR_SESSION: u32 = 0x7000_0001;

/// A message that the connection under test sent.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct SentMessage(pub Vec<u8>);

pub(crate) struct Peer {
    pub connection: Connection,
    pub ns: u16,
    pub nr: u16,
    pub events: Vec<Event>,
}

pub(crate) fn hex(text: &str) -> Vec<u8> {
    let text: String = text.split_whitespace().collect();
    (0..text.len()).step_by(2).map(|at| u8::from_str_radix(&text[at..at + 2], 16).expect("hex")).collect()
}

/// Encodes an AVP. `flags` holds the M and H bits.
pub(crate) fn avp_with(flags: u16, vendor: u16, number: u16, value: impl AsRef<[u8]>) -> Vec<u8> {
    let head = [flags | (6 + value.as_ref().len() as u16), vendor, number];
    [&head.map(u16::to_be_bytes).concat(), value.as_ref()].concat()
}

pub(crate) fn avp(number: u16, value: impl AsRef<[u8]>) -> Vec<u8> {
    avp_with(0x8000, 0, number, value)
}

pub(crate) fn message(id: u32, (ns, nr): (u16, u16), kind: u16, avps: &[Vec<u8>]) -> Vec<u8> {
    let body = [avp(0, kind.to_be_bytes()), avps.concat()].concat();
    let head = [0xc803, 12 + body.len() as u16, (id >> 16) as u16, id as u16, ns, nr];
    [head.map(u16::to_be_bytes).concat(), body].concat()
}

/// Returns `first`, followed by the AVPs that an SCCRQ or SCCRP requires. An AVP in `first` overrides a later
/// one of the same type.
pub(crate) fn setup_avps(first: &[Vec<u8>]) -> Vec<Vec<u8>> {
    [first, &[avp(7, "a"), avp(60, [0; 4]), avp(61, THEIR_CONNECTION.to_be_bytes()), avp(62, [0, 7])]]
        .concat()
}

pub(crate) fn session_id_avps(ours: u32, first: &[Vec<u8>]) -> Vec<Vec<u8>> {
    [first, &[avp(63, THEIR_SESSION.to_be_bytes()), avp(64, ours.to_be_bytes())]].concat()
}

pub(crate) fn icrq(first: &[Vec<u8>]) -> Vec<Vec<u8>> {
    [session_id_avps(0, first), vec![avp(15, [0; 4]), avp(68, [0, 7]), avp(66, "line"), avp(71, [0, 3])]]
        .concat()
}

/// Returns local parameters whose nonce bytes count up from `first`.
pub(crate) fn local_params(id_suffix: u16, first: u8) -> Local {
    Local { router_id: 2, id_suffix, nonce: std::array::from_fn(|at| first + at as u8) }
}

pub(crate) fn secrets(current: Option<&str>, previous: Option<&str>) -> Secrets {
    Secrets { current: current.map(Secret::new), previous: previous.map(Secret::new) }
}

pub(crate) fn settings(secret: Option<&str>) -> Settings {
    Settings { secret: secret.map(Secret::new), challenge: Some([0x5a; 16]), ..Settings::default() }
}

impl SentMessage {
    /// Returns the message type, or 0 for a ZLB.
    pub(crate) fn kind(&self) -> u32 {
        self.integer_avp(0).unwrap_or(0)
    }

    pub(crate) fn get(&self, vendor: u16, number: u16) -> Option<&[u8]> {
        let mut avps = Avps::new(&self.0[12..]).map(|avp| avp.expect("well formed"));
        avps.find(|avp| (avp.vendor, avp.attribute) == (vendor, number)).map(|avp| avp.value)
    }

    pub(crate) fn integer_avp(&self, number: u16) -> Option<u32> {
        Some(self.get(0, number)?.iter().fold(0, |sum, byte| sum << 8 | u32::from(*byte)))
    }

    /// The message type, the result and the error.
    pub(crate) fn result(&self) -> (u32, u8, u8) {
        let value = self.get(0, 1).expect("a Result Code");
        (self.kind(), value[1], value.get(3).copied().unwrap_or(0))
    }
}

impl Peer {
    pub(crate) fn of(connection: Connection) -> Self {
        Self { connection, ns: 0, nr: 0, events: Vec::new() }
    }

    /// Creates the connection under test from an SCCRQ.
    pub(crate) fn open(sccrq: &[u8], secret: Option<&str>) -> Result<Self, Rejection> {
        let First::Request(request) =
            Opening::of(sccrq).expect("version 3").read(TUNNEL, &secrets(secret, None), false)?
        else {
            panic!("not an SCCRQ");
        };
        let connection = Connection::respond_v3(
            settings(secret),
            None,
            NOW,
            (TUNNEL, local_params(0x2222, 0xb0)),
            &request,
        );
        Ok(Self { ns: 1, ..Self::of(connection.map_err(Rejection::Refused)?) })
    }

    /// Creates an established connection without a secret.
    pub(crate) fn established() -> Self {
        let mut peer = Self::open(&message(0, (0, 0), 1, &setup_avps(&[])), None).expect("acceptable");
        peer.drain();
        peer.send(3, &[]);
        peer
    }

    /// Creates an established connection with a call that is waiting for its ICCN.
    pub(crate) fn with_pending_call(first: &[Vec<u8>]) -> Self {
        let mut peer = Self::established();
        assert_eq!(peer.send(10, &icrq(first))[0].kind(), 11);
        peer
    }

    /// Sends the next message, and returns the answers.
    pub(crate) fn send(&mut self, kind: u16, avps: &[Vec<u8>]) -> Vec<SentMessage> {
        self.ns += 1;
        self.input(&message(OUR_CONNECTION, (self.ns - 1, self.nr), kind, avps))
    }

    pub(crate) fn input(&mut self, datagram: &[u8]) -> Vec<SentMessage> {
        let _ = self.connection.handle_input(NOW, datagram);
        self.drain()
    }

    /// Accepts any call, and returns what the connection sends.
    pub(crate) fn drain(&mut self) -> Vec<SentMessage> {
        while let Some(event) = self.connection.poll_event() {
            if let Event::CallRequested { peer, .. } = event {
                self.connection.accept_pseudowire(NOW, peer, SESSION, Format::default()).expect("a free ID");
            }
            self.events.push(event);
        }
        self.connection.accept(NOW, self.connection.progress());
        let sent: Vec<_> =
            std::iter::from_fn(|| self.connection.poll_transmit(NOW)).map(SentMessage).collect();
        self.nr += sent.iter().filter(|sent| !matches!(sent.kind(), 0 | 20)).count() as u16;
        sent
    }
}
