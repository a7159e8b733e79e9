//! Netlink dump requests, whose reply consists of many messages.

use std::io::{self, Read, Write};

use super::{HEADER, Netlink, NetlinkRequest};

/// Maximum size of one reply datagram from the kernel, in bytes.
pub(super) const MAX_REPLY_LEN: usize = 32 << 10;

/// How often a dump is requested while its objects keep changing.
const ATTEMPTS_MAX: usize = 100;

impl Netlink {
    /// Sends a dump request and calls `take` with the type and payload of each reply message. A dump can lack
    /// objects if others changed meanwhile, so it is then repeated.
    ///
    /// # Errors
    /// The netlink request failed or timed out.
    pub(crate) fn request_dump(
        &mut self,
        question: NetlinkRequest,
        mut take: impl FnMut(u16, &[u8]),
    ) -> io::Result<()> {
        for _ in 0..ATTEMPTS_MAX {
            let mut messages = Vec::new();
            if self.stream_dump(question.clone(), |kind, message| messages.push((kind, message.to_vec())))? {
                messages.iter().for_each(|(kind, message)| take(*kind, message));
                return Ok(());
            }
        }
        Err(io::Error::other("the network configuration keeps changing while it is read"))
    }

    /// Passes on each message as it arrives. Returns whether the dump was consistent.
    pub(super) fn stream_dump(
        &mut self,
        question: NetlinkRequest,
        mut take: impl FnMut(u16, &[u8]),
    ) -> io::Result<bool> {
        self.sequence = self.sequence.wrapping_add(1);
        self.socket.write_all(&question.finish(self.sequence))?;
        let (mut answer, mut is_consistent) = (vec![0; MAX_REPLY_LEN], true);
        loop {
            let length = self.socket.read(&mut answer)?;
            for message in Messages(&answer[..length]) {
                let Some(kind) = message_type(message, self.sequence) else { continue };
                let flags = u16::from_ne_bytes([message[6], message[7]]);
                is_consistent &= i32::from(flags) & libc::NLM_F_DUMP_INTR == 0;
                if [libc::NLMSG_DONE, libc::NLMSG_ERROR].contains(&i32::from(kind)) {
                    return dump_result(message).map(|()| is_consistent);
                }
                take(kind, &message[HEADER..]);
            }
        }
    }
}

/// Iterates over the messages in one netlink datagram. Each item includes the message header.
pub(super) struct Messages<'a>(pub(super) &'a [u8]);

impl<'a> Iterator for Messages<'a> {
    type Item = &'a [u8];

    fn next(&mut self) -> Option<&'a [u8]> {
        let length = u32::from_ne_bytes(*self.0.first_chunk()?) as usize;
        let message = self.0.get(..length).filter(|message| message.len() >= HEADER)?;
        self.0 = self.0.get(length.next_multiple_of(4)..).unwrap_or_default();
        Some(message)
    }
}

/// Returns the message type, or `None` if the message belongs to another request.
fn message_type(message: &[u8], sequence: u32) -> Option<u16> {
    let kind = u16::from_ne_bytes(*message[4..].first_chunk()?);
    (message[8..12] == sequence.to_ne_bytes()).then_some(kind)
}

/// Parses the error code in the final message of a dump.
fn dump_result(message: &[u8]) -> io::Result<()> {
    let error = message[HEADER..].first_chunk().map_or(0, |error| i32::from_ne_bytes(*error));
    match error {
        0 => Ok(()),
        error => Err(io::Error::from_raw_os_error(error.wrapping_neg())),
    }
}

#[cfg(test)]
mod tests {
    use socket2::{Domain, Socket, Type};

    use super::*;

    fn message(kind: u16, sequence: u32, rest: &[u8]) -> Vec<u8> {
        let mut message = vec![0; HEADER];
        message[..4].copy_from_slice(&((HEADER + rest.len()) as u32).to_ne_bytes());
        message[4..6].copy_from_slice(&kind.to_ne_bytes());
        message[8..12].copy_from_slice(&sequence.to_ne_bytes());
        message.extend(rest);
        message.resize(message.len().next_multiple_of(4), 0);
        message
    }

    #[test]
    fn datagram_is_split_into_messages_and_truncation_is_tolerated() {
        let answer = [message(24, 3, b"one"), message(24, 2, b"old"), message(24, 3, b"two")].concat();
        let read = |answer: &[u8]| {
            let ours = Messages(answer).filter(|message| message_type(message, 3).is_some());
            ours.map(|message| message[HEADER..].to_vec()).collect::<Vec<_>>()
        };
        assert_eq!(read(&answer), [b"one", b"two"]);
        for length in 0..answer.len() - 1 {
            assert!(read(&answer[..length]).len() < 2, "{length}");
        }
    }

    #[test]
    fn final_message_of_a_dump_can_carry_an_error() {
        let end = |error: i32| dump_result(&message(2, 3, &error.to_ne_bytes()));
        assert!(end(0).is_ok() && dump_result(&message(3, 3, &[])).is_ok());
        let error = end(-libc::EPERM).expect_err("refused");
        assert_eq!(error.raw_os_error(), Some(libc::EPERM));
    }

    #[test]
    fn interrupted_dump_is_repeated() {
        let (socket, mut kernel) = Socket::pair(Domain::UNIX, Type::DGRAM, None).expect("sockets");
        let done = |sequence| message(libc::NLMSG_DONE as u16, sequence, &[]);
        let mut interrupted = message(24, 1, b"two");
        interrupted[6..8].copy_from_slice(&(libc::NLM_F_DUMP_INTR as u16).to_ne_bytes());
        kernel.write_all(&[interrupted, done(1)].concat()).expect("sent");
        kernel.write_all(&[message(24, 2, b"one"), message(24, 2, b"two"), done(2)].concat()).expect("sent");
        let mut found = Vec::new();
        Netlink { socket, sequence: 0 }
            .request_dump(NetlinkRequest::new(26, libc::NLM_F_DUMP), |_, it| found.push(it.to_vec()))
            .expect("the second dump is complete");
        assert_eq!(found, [b"one", b"two"]);
    }
}
