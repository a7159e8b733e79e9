//! The part of a [`super::Client`] that logs in with MS-CHAPv2, agrees to MPPE, and then sends encrypted pings.

use std::net::Ipv4Addr;
use std::time::Duration;

use crate::mppe::{MppeClientState, MppeViolation};
use crate::{mschap, packet};

const PING_INTERVAL: Duration = Duration::from_secs(4);

/// Packets encrypted per ping. Only the last is sent. Each packet advances the MPPE key, so a test uses up
/// many keys with little traffic.
pub const PACKETS_PER_PING: usize = 40;

/// MS-CHAPv2 and MPPE state of a client.
#[derive(Debug)]
pub(super) struct MppeClient {
    pub(super) mppe: MppeClientState,
    /// The CHAP Response's identifier, and the proof that the server's Success must begin with.
    pub(super) id: u8,
    pub(super) proof: String,
    pub(super) next_ping: Option<Duration>,
    /// Pings since the last answer.
    unanswered: u32,
    /// IPv4 packets that it has decrypted.
    pub(super) received: u64,
}

impl MppeClient {
    /// Answers a Challenge. Also returns the data of the Response.
    pub(super) fn respond(id: u8, challenge: &[u8], name: &[u8], magic: u32) -> Option<(Self, Vec<u8>)> {
        let own = u128::from(magic).to_be_bytes();
        let answer = mschap::answer(challenge.get(1..)?.first_chunk()?, &own, name, "pw");
        let encrypted = Self {
            mppe: MppeClientState::new("pw", &answer.response),
            id,
            proof: answer.proof,
            next_ping: None,
            unanswered: 0,
            received: 0,
        };
        Some((encrypted, [&[49], &answer.response[..], name].concat()))
    }

    pub(super) fn ping(&mut self, now: Duration, own: Ipv4Addr) -> Vec<u8> {
        (self.next_ping, self.unanswered) = (Some(now + PING_INTERVAL), self.unanswered + 1);
        (1..PACKETS_PER_PING).for_each(|_| drop(self.mppe.encrypt(&[])));
        self.mppe.encrypt(&echo_request(own))
    }

    pub(super) fn handle_data(&mut self, frame: &[u8]) -> Result<(), MppeViolation> {
        if self.mppe.decrypt(packet::split(frame).ok_or(MppeViolation::Garbled)?)?.is_some() {
            (self.unanswered, self.received) = (0, self.received + 1);
        }
        Ok(())
    }

    pub(super) fn is_answered(&self) -> bool {
        // The last ping may still be in flight.
        self.unanswered <= 1
    }
}

/// An ICMP Echo Request to 203.0.113.9, with eight zero bytes of data.
fn echo_request(source: Ipv4Addr) -> Vec<u8> {
    let start = [0x45, 0, 0, 36, 0, 1, 0, 0, 64, 1, 0, 0];
    let mut header = [&start[..], &source.octets(), &[203, 0, 113, 9]].concat();
    let words = header.chunks(2).map(|word| u32::from(word[0]) << 8 | u32::from(word[1]));
    let checksum = (0xffff - words.sum::<u32>() % 0xffff) % 0xffff;
    header[10..12].copy_from_slice(&checksum.to_be_bytes()[2..]);
    [&header[..], &[8, 0, 0xf7, 0xfd, 0, 1, 0, 1], &[0; 8]].concat()
}
