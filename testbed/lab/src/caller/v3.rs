//! Makes an L2TPv2 LAC speak L2TPv3, by translating its datagrams in both directions.
//!
//! It uses nothing of `holdfast_protocol::v3`, so that a bug there is not repeated on both sides of a test. A
//! 32-bit ID is the 16-bit tunnel ID followed by the session ID, which is also how Holdfast assigns its own.

use std::collections::HashMap;

use hmac::{Hmac, KeyInit, Mac};
use holdfast_protocol::avp::Avps;
use holdfast_protocol::header::{self, ControlHeader, DataHeader, DataPacket, Packet};
use holdfast_protocol::{SessionId, TunnelId};
use md5::Md5;
use serde::{Deserialize, Serialize};

const HEADER: usize = 12;
/// Position of the MD5 digest: after the Message Type AVP, the digest AVP's header and the digest type.
const DIGEST: std::ops::Range<usize> = 27..43;
/// The lower half of this side's Control Connection IDs.
const SUFFIX: u16 = 0xbeef;
const ADDRESS_CONTROL: [u8; 2] = [0xff, 0x03];

/// Message types.
const SCCRQ: u16 = 1;
const SCCRP: u16 = 2;
const ICRQ: u16 = 10;
const ICRP: u16 = 11;
const ACK: u16 = 20;

/// The transport of L2TPv3.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, clap::ValueEnum)]
#[serde(rename_all = "lowercase")]
pub enum Transport {
    #[default]
    Udp,
    /// IP protocol 115
    Ip,
}

/// The L2TPv3 features that the LAC requests.
#[derive(Clone, Debug, Default)]
pub struct Options {
    pub transport: Transport,
    /// With a secret, control messages have nonces and MD5 digests.
    pub secret: Option<Vec<u8>>,
    /// Bytes of the cookie.
    pub cookie: usize,
    pub sequencing: bool,
}

/// Tunnel state learned from the SCCRP.
#[derive(Debug)]
struct Tunnel {
    own: u16,
    id: u32,
    nonce: Vec<u8>,
}

/// Session state learned from the ICRP.
#[derive(Debug, Default)]
struct Session {
    own: u16,
    cookie: Vec<u8>,
    has_sublayer: bool,
    next_number: u32,
}

/// The AVPs of a message, in order.
#[derive(Debug, Default)]
struct AvpList(Vec<(u16, Vec<u8>)>);

/// Translates between an L2TPv2 LAC and an L2TPv3 LNS. The maps are keyed by the LNS's IDs.
#[derive(Debug, Default)]
pub struct V2ToV3Translator {
    options: Options,
    tunnels: HashMap<u16, Tunnel>,
    sessions: HashMap<u32, Session>,
}

impl AvpList {
    fn of(message: &[u8]) -> Self {
        let avps = Avps::new(&message[HEADER..]).map_while(Result::ok).filter(|avp| avp.vendor == 0);
        Self(avps.map(|avp| (avp.attribute, avp.value.to_vec())).collect())
    }

    fn take(&mut self, number: u16) -> Option<Vec<u8>> {
        let at = self.0.iter().position(|(known, _)| *known == number)?;
        Some(self.0.remove(at).1)
    }

    fn take_number(&mut self, number: u16) -> Option<u32> {
        Some(self.take(number)?.iter().fold(0, |sum, byte| sum << 8 | u32::from(*byte)))
    }

    fn put(&mut self, number: u16, value: impl Into<Vec<u8>>) {
        self.0.push((number, value.into()));
    }

    fn kind(&self) -> Option<u16> {
        Some(u16::from_be_bytes(*self.0.first()?.1.first_chunk()?))
    }

    /// The message, with Ns and Nr from `original`.
    fn message(&self, version: u8, id: u32, original: &[u8]) -> Vec<u8> {
        let mut message = [&[0xc8, version, 0, 0][..], &id.to_be_bytes(), &original[8..HEADER]].concat();
        for (number, value) in &self.0 {
            message.extend([0x8000 | (6 + value.len() as u16), 0, *number].map(u16::to_be_bytes).concat());
            message.extend(value);
        }
        let length = message.len() as u16;
        message[2..4].copy_from_slice(&length.to_be_bytes());
        message
    }
}

impl V2ToV3Translator {
    pub fn new(options: Options) -> Self {
        Self { options, ..Self::default() }
    }

    /// Translates what the LAC sends. Returns `None` if it is addressed to a tunnel or session that the LNS
    /// has never assigned.
    pub fn outgoing(&mut self, datagram: &[u8]) -> Option<Vec<u8>> {
        match header::decode(datagram).ok()? {
            Packet::Data(packet) => self.outgoing_data(&packet),
            Packet::Control(packet) => {
                let lead = if self.options.transport == Transport::Ip { &[0; 4][..] } else { &[] };
                Some([lead, &self.outgoing_control(packet.header, datagram)?].concat())
            }
        }
    }

    /// Translates what the LNS sends. `None` if its version, digest or cookie is wrong.
    pub fn incoming(&mut self, datagram: &[u8]) -> Option<Vec<u8>> {
        match (self.options.transport, datagram) {
            (Transport::Udp, [0xc8, 3, ..]) => self.incoming_control(datagram),
            (Transport::Ip, [0, 0, 0, 0, 0xc8, 3, ..]) => self.incoming_control(&datagram[4..]),
            (Transport::Udp, [0, 3, 0, 0, rest @ ..]) | (Transport::Ip, rest) => self.incoming_data(rest),
            (Transport::Udp, _) => None,
        }
    }

    fn outgoing_data(&mut self, packet: &DataPacket<'_>) -> Option<Vec<u8>> {
        let id = join_ids(packet.tunnel?.get(), packet.session?.get());
        let session = self.sessions.get_mut(&id)?;
        let lead = if self.options.transport == Transport::Udp { &[0, 3, 0, 0][..] } else { &[] };
        let mut message = [lead, &id.to_be_bytes(), &session.cookie].concat();
        if session.has_sublayer {
            message.extend((0x4000_0000 | session.next_number).to_be_bytes());
            session.next_number = (session.next_number + 1) & 0xff_ffff;
        }
        message.extend(packet.payload.strip_prefix(&ADDRESS_CONTROL).unwrap_or(packet.payload));
        Some(message)
    }

    fn incoming_data(&self, message: &[u8]) -> Option<Vec<u8>> {
        let (id, rest) = message.split_first_chunk()?;
        let id = u32::from_be_bytes(*id);
        let (ns, frame) = match (self.options.sequencing, rest.strip_prefix(&self.cookie(id)[..])?) {
            (true, [0x40, _, high, low, frame @ ..]) => (Some(u16::from_be_bytes([*high, *low])), frame),
            (true, _) => return None,
            (false, frame) => (None, frame),
        };
        let short = DataHeader::short(TunnelId::new((id >> 16) as u16)?, SessionId::new(id as u16)?);
        DataHeader { ns, ..short }.message(&[&ADDRESS_CONTROL, frame].concat())
    }

    fn outgoing_control(&self, header: ControlHeader, datagram: &[u8]) -> Option<Vec<u8>> {
        let mut body = AvpList::of(datagram);
        let assigned = body.take_number(9).map(|id| id as u16);
        let tunnel = header.tunnel.and_then(|id| self.tunnels.get(&id.get()));
        let own = tunnel.map(|tunnel| tunnel.own).or(assigned)?;
        if assigned.is_some() {
            body.put(61, join_ids(own, SUFFIX).to_be_bytes());
        }
        match body.kind() {
            Some(SCCRQ) => {
                body.0.retain(|(number, _)| !matches!(number, 2..=4 | 6));
                body.put(60, u32::from(own).to_be_bytes());
                body.put(62, [0, 7]);
                body.0.extend(self.options.secret.as_ref().map(|_| (73, nonce(own))));
            }
            Some(ICRQ..) => self.translate_session_avps(header, own, &mut body)?,
            None if self.options.secret.is_some() => body.put(0, ACK.to_be_bytes()),
            _ => {}
        }
        let id = tunnel.map_or(0, |tunnel| tunnel.id);
        let Some(secret) = &self.options.secret else {
            return Some(body.message(3, id, datagram));
        };
        body.0.insert(1, (59, vec![0; 1 + DIGEST.len()]));
        let mut message = body.message(3, id, datagram);
        let nonces = tunnel.map(|tunnel| [nonce(own), tunnel.nonce.clone()].concat());
        let digest = digest(secret, &nonces.unwrap_or_default(), &message);
        message[DIGEST].copy_from_slice(&digest);
        Some(message)
    }

    fn translate_session_avps(
        &self,
        header: ControlHeader,
        own_tunnel: u16,
        body: &mut AvpList,
    ) -> Option<()> {
        let theirs = header
            .tunnel
            .zip(header.session)
            .map_or(0, |(tunnel, session)| join_ids(tunnel.get(), session.get()));
        let own = body.take_number(14).map(|id| id as u16);
        let own = join_ids(own_tunnel, own.or(self.sessions.get(&theirs).map(|session| session.own))?);
        body.take(39);
        body.put(63, own.to_be_bytes());
        body.put(64, theirs.to_be_bytes());
        // L2TPv2 has no Circuit Status AVP, so a test passes that value in the last two bytes of an SLI's
        // ACCM.
        if let Some(maps) = body.take(35) {
            body.put(71, *maps.last_chunk::<2>()?);
        }
        if body.kind() == Some(ICRQ) {
            body.put(68, [0, 7]);
            body.put(66, own.to_be_bytes());
            body.put(71, [0, 3]);
            body.put(65, self.cookie(own));
            if self.options.sequencing {
                body.put(69, [0, 1]);
                body.put(70, [0, 2]);
            }
        }
        Some(())
    }

    fn incoming_control(&mut self, message: &[u8]) -> Option<Vec<u8>> {
        let own = u16::from_be_bytes(*message.get(4..HEADER)?.first_chunk()?);
        let mut body = AvpList::of(message);
        let new_nonce = body.take(73);
        if message[6..8] != SUFFIX.to_be_bytes() || !self.is_authentic(own, new_nonce.as_deref(), message) {
            return None;
        }
        if let Some(id) = body.take_number(61) {
            body.put(9, ((id >> 16) as u16).to_be_bytes());
            if body.kind() == Some(SCCRP) {
                self.tunnels
                    .insert((id >> 16) as u16, Tunnel { own, id, nonce: new_nonce.unwrap_or_default() });
                body.put(2, [1, 0]);
                body.put(3, [0, 0, 0, 3]);
            }
        }
        let own_session = body.take_number(64).unwrap_or(0) as u16;
        if let Some(id) = body.take_number(63) {
            body.put(14, (id as u16).to_be_bytes());
            if body.kind() == Some(ICRP) {
                let session = self.sessions.entry(id).or_default();
                (session.own, session.cookie) = (own_session, body.take(65).unwrap_or_default());
                session.has_sublayer = body.take_number(69) == Some(1);
            }
        }
        let is_ack = body.kind() == Some(ACK);
        body.0.retain(|(number, _)| *number < 59 && !is_ack);
        Some(body.message(2, join_ids(own, own_session), message))
    }

    /// Verifies the digest. A tunnel ID may be reused, so any nonce received for it is accepted. A refusal of
    /// the tunnel has no nonce.
    fn is_authentic(&self, own: u16, new_nonce: Option<&[u8]>, message: &[u8]) -> bool {
        let Some(secret) = &self.options.secret else {
            return true;
        };
        let known = self.tunnels.values().filter(|tunnel| tunnel.own == own).map(|tunnel| &tunnel.nonce[..]);
        let mut nonces =
            known.chain(new_nonce).map(|theirs| [theirs, &nonce(own)].concat()).chain([Vec::new()]);
        message.len() >= DIGEST.end
            && nonces.any(|nonces| digest(secret, &nonces, message) == message[DIGEST])
    }

    fn cookie(&self, own: u32) -> Vec<u8> {
        u64::from(own).wrapping_mul(0x9e37_79b9_7f4a_7c15).to_be_bytes()[..self.options.cookie].to_vec()
    }
}

/// Converts a control message of either version to the L2TPv2 layout, so that retransmissions can be
/// compared: the digest is removed, and an ACK becomes a ZLB.
pub fn without_digest(message: &[u8]) -> Vec<u8> {
    let mut body = AvpList::of(message);
    if body.take(59).is_none() && message[1] == 2 {
        return message.to_vec();
    }
    if body.kind() == Some(ACK) {
        body.0.clear();
    }
    body.message(2, u32::from_be_bytes([message[4], message[5], message[6], message[7]]), message)
}

fn join_ids(high: u16, low: u16) -> u32 {
    u32::from(high) << 16 | u32::from(low)
}

fn nonce(own_tunnel: u16) -> Vec<u8> {
    own_tunnel.to_be_bytes().repeat(8)
}

fn digest(secret: &[u8], nonces: &[u8], message: &[u8]) -> Vec<u8> {
    let hmac = |key: &[u8], text: &[u8]| {
        let mac = <Hmac<Md5> as KeyInit>::new_from_slice(key).expect("HMAC takes any key");
        mac.chain_update(text).finalize().into_bytes().to_vec()
    };
    hmac(&hmac(secret, &[2]), &[nonces, &message[..DIGEST.start], &[0; 16], &message[DIGEST.end..]].concat())
}
