//! Parses and encodes PPP frames as L2TP carries them (RFC 1661 §2, RFC 1662 §3.1, RFC 2661 §3.1).
//!
//! ```text
//!   [FF 03]  protocol (1 or 2 octets)  information
//! ```
//!
//! The LAC has already removed the flags, the FCS and the byte stuffing. The parser accepts frames with or
//! without the address and control fields and protocol field compression, regardless of what was negotiated.
//! The encoder always writes the uncompressed form, which every peer must accept.

use thiserror::Error;

/// Address and control fields of an uncompressed frame.
const ADDRESS_CONTROL: [u8; 2] = [0xff, 0x03];

/// The error for a frame that lacks the protocol field or the information field.
#[derive(Clone, Copy, Debug, Error, PartialEq, Eq)]
pub enum FrameError {
    /// The frame is empty, or ends after `FF 03`.
    #[error("frame of {octets} octets has no protocol field")]
    NoProtocol { octets: usize },
    /// The protocol field is truncated, or no data follows it.
    #[error("frame of {octets} octets is truncated: no data follows the protocol field")]
    NoInformation { octets: usize },
}

/// A parsed PPP frame.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Frame<'a> {
    /// The protocol number, expanded to its two-octet form.
    pub protocol: u16,
    /// The payload after the protocol field, including padding. It is never empty.
    pub information: &'a [u8],
}

impl<'a> Frame<'a> {
    /// Parses a frame.
    pub fn parse(octets: &'a [u8]) -> Result<Self, FrameError> {
        let body = octets.strip_prefix(&ADDRESS_CONTROL).unwrap_or(octets);
        let cut = FrameError::NoInformation { octets: octets.len() };
        let (protocol, information) = match body {
            [] => return Err(FrameError::NoProtocol { octets: octets.len() }),
            [low, rest @ ..] if low & 1 == 1 => (u16::from(*low), rest),
            [high, low, rest @ ..] => (u16::from_be_bytes([*high, *low]), rest),
            [_] => return Err(cut),
        };
        if information.is_empty() {
            return Err(cut);
        }
        Ok(Self { protocol, information })
    }
}

/// Encodes a frame with an uncompressed header.
pub fn encode(protocol: u16, information: &[u8]) -> Vec<u8> {
    let mut octets = Vec::with_capacity(4 + information.len());
    octets.extend_from_slice(&ADDRESS_CONTROL);
    octets.extend_from_slice(&protocol.to_be_bytes());
    octets.extend_from_slice(information);
    octets
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn s_92_frame_without_a_payload_is_refused() {
        for (octets, want) in [
            (&[][..], FrameError::NoProtocol { octets: 0 }),
            (&[0xff, 0x03], FrameError::NoProtocol { octets: 2 }),
            (&[0xc0], FrameError::NoInformation { octets: 1 }),
            (&[0x21], FrameError::NoInformation { octets: 1 }),
            (&[0xff, 0x03, 0xc0], FrameError::NoInformation { octets: 3 }),
            (&[0xff, 0x03, 0xc0, 0x21], FrameError::NoInformation { octets: 4 }),
        ] {
            assert_eq!(Frame::parse(octets), Err(want), "{octets:02x?}");
        }
    }

    #[test]
    fn s_93_every_form_of_header_is_accepted() {
        for (octets, protocol) in [
            (&[0xff, 0x03, 0xc0, 0x21, 9][..], 0xc021),
            (&[0xc0, 0x21, 9], 0xc021),
            (&[0x21, 9], 0x0021),
            (&[0xff, 0x03, 0x21, 9], 0x0021),
            (&[0x00, 0x21, 9], 0x0021),
        ] {
            let frame = Frame::parse(octets).unwrap();
            assert_eq!((frame.protocol, frame.information), (protocol, &[9][..]), "{octets:02x?}");
        }
    }

    /// A valid protocol number has an odd low octet and an even high octet (RFC 1661 §2). Invalid numbers are
    /// still parsed, and the link rejects them like any unsupported protocol.
    #[test]
    fn s_94_invalid_protocol_number_is_parsed_unchanged() {
        let frame = Frame::parse(&[0xff, 0x03, 0x00, 0x20, 1]).unwrap();
        assert_eq!((frame.protocol, frame.information), (0x0020, &[1][..]));
    }

    #[test]
    fn frame_round_trips_with_an_uncompressed_header() {
        let octets = encode(0x8021, &[1, 2, 0, 4]);
        assert_eq!(octets, [0xff, 0x03, 0x80, 0x21, 1, 2, 0, 4]);
        assert_eq!(Frame::parse(&octets), Ok(Frame { protocol: 0x8021, information: &[1, 2, 0, 4] }));
    }
}
