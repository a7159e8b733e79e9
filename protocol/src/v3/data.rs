//! The header of a data message (RFC 3931 §4.1, §4.6). Nothing here allocates, so that a packet path can use
//! it.
//!
//! ```text
//!   over UDP:  | 0x0003 | 0x0000 | Session ID | cookie: 0, 4 or 8 bytes | sublayer: 0 or 4 bytes | frame
//!   over IP:                     | Session ID | cookie                  | sublayer               | frame
//! ```

use std::fmt;

use thiserror::Error;

use super::iana::VERSION;

/// The prefix of a control message over IP: the reserved Session ID 0.
pub const CONTROL_OVER_IP: [u8; 4] = [0; 4];

/// Bytes of the longest header of a data message.
pub const DATA_HEADER_MAX: usize = UDP_PREFIX_LEN + SESSION_ID + COOKIE_MAX + SUBLAYER;

/// How many sequence numbers the default sublayer has.
pub const SEQUENCE_NUMBERS: u32 = 1 << 24;

const UDP_PREFIX_LEN: usize = 4;
const SESSION_ID: usize = 4;
const COOKIE_MAX: usize = 8;
const SUBLAYER: usize = 4;

/// The S flag of the default sublayer. `VCCV_OR_FRAGMENT_FLAGS` has the flags for VCCV (RFC 5085) and fragments
/// (RFC 4623).
const HAS_SEQUENCE: u8 = 0x40;
const VCCV_OR_FRAGMENT_FLAGS: u8 = 0x80 | 0x30;

/// The transport of a control connection and its sessions.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Transport {
    /// UDP.
    #[default]
    Udp,
    /// IP protocol 115.
    Ip,
}

/// A cookie of 0, 4 or 8 bytes. Its value protects against forged packets, so `Debug` does not show it.
#[derive(Clone, Copy, Default, PartialEq, Eq)]
pub struct Cookie {
    length: u8,
    bytes: [u8; COOKIE_MAX],
}

/// The data message format for one direction of a session, as requested by its receiver.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Format {
    /// The cookie that every data message must carry.
    pub cookie: Cookie,
    /// Whether the default L2-specific sublayer follows the cookie.
    pub sublayer: bool,
    /// Whether the sublayer carries sequence numbers.
    pub sequencing: bool,
}

/// Why a data message of a known session is dropped.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Error)]
pub enum DataError {
    /// The message ends within the cookie or the sublayer.
    #[error("the data message is too short")]
    TooShort,
    /// The cookie is not the assigned one.
    #[error("the cookie is wrong")]
    Cookie,
    /// The sublayer marks the message as a fragment or as VCCV, neither of which was offered.
    #[error("the sublayer has unsupported flags")]
    Sublayer,
}

impl Transport {
    /// Returns the length of a data header up to the end of its Session ID.
    pub const fn lead(self) -> usize {
        match self {
            Self::Udp => UDP_PREFIX_LEN + SESSION_ID,
            Self::Ip => SESSION_ID,
        }
    }

    /// The Session ID of a data message. `None` for a control message, another version, or too few bytes.
    pub fn session_id(self, datagram: &[u8]) -> Option<u32> {
        let id = u32::from_be_bytes(*datagram.get(..self.lead())?.last_chunk()?);
        let is_data = match self {
            Self::Udp => datagram[0] & 0x80 == 0 && u16::from(datagram[1] & 0x0f) == VERSION,
            Self::Ip => id != 0,
        };
        is_data.then_some(id)
    }
}

impl Cookie {
    /// Creates a cookie. Returns `None` unless it has 0, 4 or 8 bytes.
    pub fn new(bytes: &[u8]) -> Option<Self> {
        let mut cookie = Self::default();
        cookie.bytes.get_mut(..bytes.len())?.copy_from_slice(bytes);
        cookie.length = bytes.len() as u8;
        bytes.len().is_multiple_of(4).then_some(cookie)
    }

    /// Returns the cookie's bytes.
    pub fn as_bytes(&self) -> &[u8] {
        &self.bytes[..usize::from(self.length)]
    }
}

impl fmt::Debug for Cookie {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Cookie({} bytes)", self.length)
    }
}

impl Format {
    /// Returns the length of the data header in bytes.
    pub const fn header_len(&self, transport: Transport) -> usize {
        transport.lead() + self.cookie.length as usize + if self.sublayer { SUBLAYER } else { 0 }
    }

    /// Writes the header for the receiver's `session_id`. `sequence` is taken modulo [`SEQUENCE_NUMBERS`].
    ///
    /// # Panics
    /// Unless `out` has [`Self::header_len`] bytes.
    #[inline]
    pub fn write(&self, transport: Transport, session_id: u32, sequence: Option<u32>, out: &mut [u8]) {
        let (lead, rest) = out.split_at_mut(transport.lead());
        if transport == Transport::Udp {
            lead[..UDP_PREFIX_LEN].copy_from_slice(&[0, VERSION as u8, 0, 0]);
        }
        lead[transport.lead() - SESSION_ID..].copy_from_slice(&session_id.to_be_bytes());
        let (cookie, sublayer) = rest.split_at_mut(self.cookie.length.into());
        cookie.copy_from_slice(self.cookie.as_bytes());
        if self.sublayer {
            let word =
                sequence.map_or(0, |number| (u32::from(HAS_SEQUENCE) << 24) | (number % SEQUENCE_NUMBERS));
            sublayer.copy_from_slice(&word.to_be_bytes());
        }
    }

    /// Builds a complete data message.
    pub fn message(
        &self,
        transport: Transport,
        session_id: u32,
        sequence: Option<u32>,
        frame: &[u8],
    ) -> Vec<u8> {
        let mut message = vec![0; self.header_len(transport)];
        self.write(transport, session_id, sequence, &mut message);
        message.extend_from_slice(frame);
        message
    }

    /// Checks the header of a data message. Returns its sequence number, if it has one and one was asked for.
    /// The frame begins at [`Self::header_len`].
    #[inline]
    pub fn read(&self, transport: Transport, datagram: &[u8]) -> Result<Option<u32>, DataError> {
        let header = datagram.get(transport.lead()..self.header_len(transport));
        let (cookie, sublayer) = header.ok_or(DataError::TooShort)?.split_at(self.cookie.length.into());
        // Comparing a whole word at once keeps the timing from revealing how many bytes match.
        if Cookie::new(cookie)
            .is_none_or(|given| u64::from_ne_bytes(given.bytes) != u64::from_ne_bytes(self.cookie.bytes))
        {
            return Err(DataError::Cookie);
        }
        match *sublayer {
            [flags, ..] if flags & VCCV_OR_FRAGMENT_FLAGS != 0 => Err(DataError::Sublayer),
            [flags, a, b, c] if flags & HAS_SEQUENCE != 0 && self.sequencing => {
                Ok(Some(u32::from_be_bytes([0, a, b, c])))
            }
            _ => Ok(None),
        }
    }
}
