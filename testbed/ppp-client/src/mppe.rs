//! Client-side MPPE (RFC 3078, RFC 3079), independent of the server's implementation.
//!
//! It handles coherency counts as Linux does, and also reports errors that Linux would not notice.

use std::collections::BTreeMap;

use md4::{Digest, Md4};
use rc4::{KeyInit, Rc4, StreamCipher};
use sha1::Sha1;

use super::packet::{self, Frame, Packet};

/// Stateless MPPE with 128-bit keys.
const OPTION: [u8; 6] = [18, 6, 1, 0, 0, 0x40];
const REQUEST_ID: u8 = 1;

const COHERENCY_COUNT_MODULUS: u64 = 4_096;

/// MPPE keys of both directions and the state of CCP, which the server initiates.
#[derive(Debug)]
pub struct MppeClientState {
    send: OneWayKeyState,
    receive: OneWayKeyState,
    ours_acknowledged: bool,
    theirs_acknowledged: bool,
    /// Digests of recent packets, by packet number.
    seen: BTreeMap<u64, [u8; 4]>,
}

/// An MPPE violation by the server.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum MppeViolation {
    #[error("an IP packet in clear text, although MPPE was negotiated")]
    ClearText,
    #[error("two MPPE packets with the same key")]
    KeyReused,
    #[error("an MPPE packet that does not decrypt")]
    Garbled,
}

#[derive(Debug)]
struct OneWayKeyState {
    start: [u8; 16],
    key: [u8; 16],
    packets: u64,
}

impl MppeClientState {
    /// `response` is the value of the subscriber's MS-CHAPv2 Response.
    pub fn new(password: &str, response: &[u8; 49]) -> Self {
        let unicode: Vec<u8> = password.encode_utf16().flat_map(u16::to_le_bytes).collect();
        let hash = Md4::digest(Md4::digest(&unicode));
        let master = sha(&[&hash[..], &response[24..48], b"This is the MPPE Master Key"].concat());
        let direction = |client: &str, server: &str| {
            let text = format!(
                "On the client side, this is the {client} key; on the server side, it is the {server} key."
            );
            let start = padded_sha(&master, text.as_bytes());
            OneWayKeyState { start, key: padded_sha(&start, &start), packets: 0 }
        };
        Self {
            send: direction("send", "receive"),
            receive: direction("receive", "send"),
            ours_acknowledged: false,
            theirs_acknowledged: false,
            seen: BTreeMap::new(),
        }
    }

    /// The start keys of both directions.
    pub(crate) fn start_keys(&self) -> [[u8; 16]; 2] {
        [self.send.start, self.receive.start]
    }

    /// Whether IP packets are encrypted.
    pub fn is_open(&self) -> bool {
        self.ours_acknowledged && self.theirs_acknowledged
    }

    /// Handles the payload of a CCP frame and returns the reply frames.
    pub fn handle_ccp(&mut self, information: &[u8]) -> Vec<Vec<u8>> {
        match Packet::parse(information).filter(|packet| packet.data == OPTION) {
            Some(request) if request.code == packet::CONFIGURE_REQUEST => {
                self.theirs_acknowledged = true;
                let ack = Packet { code: packet::CONFIGURE_ACK, ..request };
                [ack.to_frame(packet::PROTOCOL_CCP)].into_iter().chain(self.request()).collect()
            }
            Some(answer) => {
                self.ours_acknowledged |= (answer.code, answer.id) == (packet::CONFIGURE_ACK, REQUEST_ID);
                Vec::new()
            }
            None => Vec::new(),
        }
    }

    /// The Configure-Request, while it is unanswered.
    pub fn request(&self) -> Option<Vec<u8>> {
        let request = Packet { code: packet::CONFIGURE_REQUEST, id: REQUEST_ID, data: &OPTION };
        self.is_negotiating().then(|| request.to_frame(packet::PROTOCOL_CCP))
    }

    /// Whether CCP has begun and is not open. Like pppd, a client must not open IPCP meanwhile.
    pub fn is_negotiating(&self) -> bool {
        self.theirs_acknowledged && !self.ours_acknowledged
    }

    /// Encrypts an IPv4 packet into a PPP frame.
    pub fn encrypt(&mut self, ipv4: &[u8]) -> Vec<u8> {
        let header = 0x9000 | (self.send.packets % COHERENCY_COUNT_MODULUS) as u16;
        let mut information = [&header.to_be_bytes(), &packet::PROTOCOL_IPV4.to_be_bytes(), ipv4].concat();
        self.send.step().apply_keystream(&mut information[2..]);
        packet::frame(packet::PROTOCOL_MPPE, &information)
    }

    /// Decrypts a data frame and returns its IPv4 packet. Returns `None` for IPv6 packets and late packets.
    pub fn decrypt(&mut self, frame: Frame<'_>) -> Result<Option<Vec<u8>>, MppeViolation> {
        let (packet::PROTOCOL_MPPE, [high @ 0x90..=0x9f, low, encrypted @ ..]) =
            (frame.protocol, frame.information)
        else {
            return Err(MppeViolation::ClearText);
        };
        let count = u64::from(u16::from_be_bytes([high & 0xf, *low]));
        let ahead = count.wrapping_sub(self.receive.packets) % COHERENCY_COUNT_MODULUS;
        let digest = *sha(encrypted).first_chunk().expect("16 bytes");
        if ahead >= COHERENCY_COUNT_MODULUS / 2 {
            let number = (self.receive.packets + ahead).wrapping_sub(COHERENCY_COUNT_MODULUS);
            let is_reused = self.seen.get(&number).is_some_and(|seen| *seen != digest);
            return if is_reused { Err(MppeViolation::KeyReused) } else { Ok(None) };
        }
        (0..ahead).for_each(|_| drop(self.receive.step()));
        self.seen.insert(self.receive.packets, digest);
        if self.seen.len() as u64 > COHERENCY_COUNT_MODULUS / 2 {
            self.seen.pop_first();
        }
        let mut clear = encrypted.to_vec();
        self.receive.step().apply_keystream(&mut clear);
        match clear[..] {
            [0, 0x21, 0x45, ..] => Ok(Some(clear.split_off(2))),
            [0, 0x57, 0x60..=0x6f, ..] => Ok(None),
            _ => Err(MppeViolation::Garbled),
        }
    }
}

impl OneWayKeyState {
    /// Advances the key and returns the cipher for the next packet.
    fn step(&mut self) -> Rc4 {
        let rc4 = |key: &[u8; 16]| Rc4::new_from_slice(key).expect("a valid length");
        self.key = padded_sha(&self.start, &self.key);
        rc4(&self.key).apply_keystream(&mut self.key);
        self.packets += 1;
        rc4(&self.key)
    }
}

fn padded_sha(first: &[u8], second: &[u8]) -> [u8; 16] {
    sha(&[first, &[0; 40], second, &[0xf2; 40]].concat())
}

fn sha(bytes: &[u8]) -> [u8; 16] {
    *Sha1::digest(bytes).first_chunk().expect("SHA-1 has 20 bytes")
}
