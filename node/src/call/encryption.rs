//! MPPE for the pings of a test call.

use std::time::Duration;

use holdfast_dataplane::mppe::{HEADER, KeyChain, KeySearchBudget, Receiver};
use holdfast_ppp::frame::{self, Frame};
use holdfast_ppp::iana::protocol;
use holdfast_ppp::mppe::Keys;

/// The keys of both directions.
#[derive(Debug)]
pub(super) struct MppeCipherState {
    send: KeyChain,
    receiver: Receiver,
    budget: KeySearchBudget,
}

impl MppeCipherState {
    pub(super) fn new(keys: &Keys) -> Self {
        Self {
            send: KeyChain::new(keys.send()),
            receiver: Receiver::new(KeyChain::new(keys.receive())),
            budget: KeySearchBudget::default(),
        }
    }

    /// Encrypts a packet with the PPP protocol `number`, and returns the MPPE frame.
    pub(super) fn encrypt(&mut self, number: u16, packet: &[u8]) -> Vec<u8> {
        let mut packet = [&[0; HEADER], &number.to_be_bytes(), packet].concat();
        self.send.encrypt(&mut packet);
        frame::encode(protocol::MPPE, &packet)
    }

    /// Decrypts an MPPE frame. Returns `None` if the frame is not MPPE, or if no key decrypts it.
    pub(super) fn decrypt(&mut self, now: Duration, frame: &[u8]) -> Option<Vec<u8>> {
        let frame = Frame::parse(frame).ok().filter(|frame| frame.protocol == protocol::MPPE)?;
        let (mut packet, now_ms) = (frame.information.to_vec(), now.as_millis() as u64);
        self.receiver.decrypt(now_ms, &mut self.budget, &mut packet, |_| true).ok()?;
        Some(packet.split_off(HEADER))
    }
}
