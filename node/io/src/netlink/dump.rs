//! Netlink dump requests, whose reply consists of many messages.

use std::io::{self, Read, Write};

use super::{HEADER, Netlink, NetlinkRequest};

/// Maximum size of one reply datagram from the kernel, in bytes.
pub(super) const MAX_REPLY_LEN: usize = 32 << 10;

impl Netlink {
    /// Sends a dump request and calls `take` with the type and payload of each reply message.
    ///
    /// # Errors
    /// The netlink request failed or timed out.
    pub(crate) fn request_dump(
        &mut self,
        question: NetlinkRequest,
        mut take: impl FnMut(u16, &[u8]),
    ) -> io::Result<()> {
        self.sequence = self.sequence.wrapping_add(1);
        self.socket.write_all(&question.finish(self.sequence))?;
        let mut answer = vec![0; MAX_REPLY_LEN];
        loop {
            let length = self.socket.read(&mut answer)?;
            for message in Messages(&answer[..length]) {
                match message_type(message, self.sequence) {
                    Some(kind) if [libc::NLMSG_DONE, libc::NLMSG_ERROR].contains(&i32::from(kind)) => {
                        return dump_result(message);
                    }
                    Some(kind) => take(kind, &message[HEADER..]),
                    None => {}
                }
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
}
