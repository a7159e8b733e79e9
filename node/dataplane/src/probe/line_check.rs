//! The frames that make the CPE of a quiet backup or primary line send something. Any packet from the line shows that
//! it works, so the replies are neither matched nor timed.

use super::{ADDRESS_CONTROL, EchoReply, PPP_LCP};

/// No node has this ID, so it distinguishes these echoes from the probes that measure a line.
const SENDER: u32 = 0;
/// A protocol number that is never assigned (RFC 1661 §2).
const UNUSED_PROTOCOL: [u8; 2] = [0x80, 0xff];
const PROTOCOL_REJECT: u8 = 8;

/// A frame that a CPE must answer.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum LineCheck {
    /// An LCP Echo-Request.
    Echo,
    /// A frame of an unknown protocol, which requires a Protocol-Reject (RFC 1661 §5.7). It is not subject to a CPE's
    /// rate limit for echoes.
    UnknownProtocol,
}

impl LineCheck {
    /// Builds the PPP frame. `magic` is the local magic number of the link.
    pub fn frame(self, id: u8, magic: u32) -> Vec<u8> {
        match self {
            Self::Echo => super::request(id, magic, SENDER).to_vec(),
            // The payload is an empty Configure-Request, as in any control protocol.
            Self::UnknownProtocol => [ADDRESS_CONTROL, UNUSED_PROTOCOL, [1, id], [0, 4]].concat(),
        }
    }

    /// Whether a PPP frame answers one of these frames. The session's actor does not need such a frame.
    pub fn is_reply(frame: &[u8]) -> bool {
        let packet = frame.strip_prefix(&ADDRESS_CONTROL).unwrap_or(frame);
        match packet.strip_prefix(&PPP_LCP.to_be_bytes()) {
            Some([PROTOCOL_REJECT, _, _, _, rejected @ ..]) => rejected.starts_with(&UNUSED_PROTOCOL),
            _ => EchoReply::parse(frame).is_some_and(|reply| reply.sender == Some(SENDER)),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::lcp_echo::ECHO_REPLY;

    #[test]
    fn only_the_replies_to_line_checks_are_recognized() {
        let answered = |mut frame: Vec<u8>| {
            assert!(!LineCheck::is_reply(&frame));
            frame[4] = ECHO_REPLY;
            LineCheck::is_reply(&frame)
        };
        assert!(answered(LineCheck::Echo.frame(1, 7)));
        assert!(!answered(crate::probe::request(1, 7, 2).to_vec()));
        let rejected =
            |frame: &[u8]| LineCheck::is_reply(&[b"\xc0\x21\x08\x01\x00\x0a", &frame[2..]].concat());
        assert!(rejected(&LineCheck::UnknownProtocol.frame(1, 7)));
        assert!(!rejected(b"\xff\x03\x80\x57\x01\x01\x00\x04"), "IPV6CP");
    }
}
