//! Answers LCP Echo-Requests on open links directly from the forwarding entry (RFC 1661 §5.8).
//!
//! ```text
//!  | Code 9 or 10 | Identifier | Length | Magic-Number | data ... |
//! ```
//!
//! Any node replies, not only the session's owner, so that an idle subscriber does not hang up when the owner
//! fails. The owner is not notified; it sends its own echoes to check the link.
//!
//! Only requests with the peer's magic number from the session's row are answered here. This makes replies
//! from a partitioned node with stale state harmless: if the session was reopened elsewhere or renegotiated,
//! the peer has a new magic number and gets no reply. Stale state cannot be detected for a peer without a
//! magic number, but the same is true of its data, which this node also keeps forwarding. The session's actor
//! handles and counts all other requests, including looped-back ones and those whose reply would exceed the
//! peer's MRU.
//!
//! The reply in a sequenced session needs a sequence number, which only the owner can assign.

/// PPP protocol number of LCP.
pub(crate) const PPP_LCP: u16 = 0xc021;

pub(crate) const ECHO_REQUEST: u8 = 9;
pub(crate) const ECHO_REPLY: u8 = 10;
/// Length of the echo header, including the magic number.
const HEADER: usize = 8;
const MAGIC: std::ops::Range<usize> = 4..HEADER;

/// The LCP magic numbers of an open link. 0 means that none was negotiated.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct MagicNumbers {
    /// The local magic number.
    pub local: u32,
    /// The peer's magic number.
    pub peer: u32,
}

/// Returns the length, without padding, of the Echo-Request in `packet`. Returns `None` unless it is a valid
/// request with the peer's magic number and its reply fits into `mtu` bytes.
pub fn parse_request(packet: &[u8], magics: MagicNumbers, mtu: u16) -> Option<usize> {
    let [code, _, high, low, magic @ ..] = *packet.first_chunk::<HEADER>()?;
    let length = usize::from(u16::from_be_bytes([high, low]));
    let fits = (HEADER..=packet.len().min(mtu.into())).contains(&length);
    let magic = u32::from_be_bytes(magic);
    let looped = magic != 0 && magic == magics.local;
    (code == ECHO_REQUEST && fits && magic == magics.peer && !looped).then_some(length)
}

/// Converts an Echo-Request that [`parse_request`] accepted into its reply, in place.
pub fn answer(packet: &mut [u8], magics: MagicNumbers) {
    packet[0] = ECHO_REPLY;
    packet[MAGIC].copy_from_slice(&magics.local.to_be_bytes());
}

#[cfg(test)]
mod tests {
    use super::*;

    const MAGICS: MagicNumbers = MagicNumbers { local: 7, peer: 9 };

    fn echo(code: u8, magic: u32, length: u8) -> Vec<u8> {
        [&[code, 3, 0, length][..], &magic.to_be_bytes(), b"data"].concat()
    }

    #[test]
    fn the_reply_has_our_magic_number_and_the_same_data() {
        let mut packet = echo(ECHO_REQUEST, 9, 12);
        assert_eq!(parse_request(&packet, MAGICS, 1400), Some(12));
        answer(&mut packet, MAGICS);
        assert_eq!(packet, echo(ECHO_REPLY, 7, 12));
    }

    #[test]
    fn invalid_or_mismatched_echo_requests_go_to_the_control_plane() {
        let none = MagicNumbers::default();
        let cases = [
            ("padding", echo(ECHO_REQUEST, 9, 10), MAGICS, Some(10)),
            ("no magic numbers", echo(ECHO_REQUEST, 0, 12), none, Some(12)),
            ("a reply", echo(ECHO_REPLY, 9, 12), MAGICS, None),
            ("our own", echo(ECHO_REQUEST, 7, 12), MAGICS, None),
            ("our own, both alike", echo(ECHO_REQUEST, 7, 12), MagicNumbers { local: 7, peer: 7 }, None),
            ("another negotiation's", echo(ECHO_REQUEST, 8, 12), MAGICS, None),
            ("none where there is one", echo(ECHO_REQUEST, 0, 12), MAGICS, None),
            ("one where there is none", echo(ECHO_REQUEST, 8, 12), none, None),
            ("longer than the frame", echo(ECHO_REQUEST, 9, 13), MAGICS, None),
            ("shorter than its header", echo(ECHO_REQUEST, 9, 7), MAGICS, None),
            ("cut off", echo(ECHO_REQUEST, 9, 12)[..7].to_vec(), MAGICS, None),
        ];
        for (what, packet, magics, length) in cases {
            assert_eq!(parse_request(&packet, magics, 1400), length, "{what}");
        }
        let long = [&echo(ECHO_REQUEST, 9, 100)[..], &[0; 88]].concat();
        assert_eq!((parse_request(&long, MAGICS, 99), parse_request(&long, MAGICS, 100)), (None, Some(100)));
    }
}
