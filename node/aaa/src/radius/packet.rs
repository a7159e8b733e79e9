//! A zero-copy parser for RADIUS packets (RFC 2865 §3).
//!
//! ```text
//!  0                   1                   2                   3
//! |     Code      |  Identifier   |            Length             |
//! |                     Authenticator (16)                        |
//! |  Attributes: type (1), length (1, both included), value ...
//! ```

use holdfast_config::radius_attributes::dictionary::Code;

pub(crate) use super::attributes::ATTRIBUTE_HEADER;
use super::attributes::Attribute;
use super::error::PacketParseError;

/// Header length in octets, which is also the minimum packet length.
pub const HEADER: usize = 20;
/// Maximum packet length in octets.
pub const MAX_PACKET_LEN: usize = 4096;

/// A RADIUS packet whose lengths are valid. It has not necessarily been authenticated.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Packet<'a> {
    octets: &'a [u8],
}

impl<'a> Packet<'a> {
    /// Parses a packet and checks all lengths. Octets beyond the Length field are ignored as padding.
    pub fn parse(received: &'a [u8]) -> Result<Self, PacketParseError> {
        let header = received.first_chunk::<HEADER>().ok_or(PacketParseError::Short(received.len()))?;
        let length = u16::from_be_bytes([header[2], header[3]]);
        let wrong = PacketParseError::Length { length, received: received.len() };
        let octets = match usize::from(length) {
            length @ HEADER..=MAX_PACKET_LEN => received.get(..length).ok_or(wrong)?,
            _ => return Err(wrong),
        };
        let mut rest = &octets[HEADER..];
        while let [kind, more @ ..] = rest {
            let length = more.first().copied().unwrap_or(0);
            let next = match usize::from(length) {
                0 | 1 => None,
                length => rest.get(length..),
            };
            rest = next.ok_or(PacketParseError::Attribute {
                kind: *kind,
                offset: octets.len() - rest.len(),
                length,
            })?;
        }
        Ok(Self { octets })
    }

    /// Returns the packet type.
    pub fn code(&self) -> Code {
        Code(self.octets[0])
    }

    /// Returns the Identifier, which matches a reply to its request.
    pub fn id(&self) -> u8 {
        self.octets[1]
    }

    /// Returns the Authenticator field.
    pub fn authenticator(&self) -> [u8; 16] {
        *self.octets[4..].first_chunk().expect("a packet is not shorter than its header")
    }

    /// Returns the packet's bytes without padding.
    pub fn octets(&self) -> &'a [u8] {
        self.octets
    }

    /// Iterates over the attributes in order. Skips empty attributes, which some peers send.
    pub fn attributes(&self) -> impl Iterator<Item = Attribute<'a>> + use<'a> {
        self.with_offsets().map(|(_, attribute)| attribute)
    }

    /// Iterates over the non-empty attributes, with the offset of each value in the packet.
    pub(crate) fn with_offsets(&self) -> impl Iterator<Item = (usize, Attribute<'a>)> + use<'a> {
        self.walk().filter(|(_, attribute)| !attribute.value.is_empty())
    }

    /// Iterates over all attributes in order, including empty ones.
    pub(crate) fn with_empty(&self) -> impl Iterator<Item = Attribute<'a>> + use<'a> {
        self.walk().map(|(_, attribute)| attribute)
    }

    fn walk(&self) -> impl Iterator<Item = (usize, Attribute<'a>)> + use<'a> {
        let octets = self.octets;
        let mut at = HEADER;
        let next = move || {
            let [kind, length, ..] = octets.get(at..)? else {
                return None;
            };
            let end = at + usize::from(*length);
            let value = octets.get(at + ATTRIBUTE_HEADER..end)?;
            let offset = std::mem::replace(&mut at, end) + ATTRIBUTE_HEADER;
            Some((offset, Attribute::new(*kind, value)))
        };
        std::iter::from_fn(next)
    }

    /// Returns the first attribute of this type.
    pub fn first(&self, kind: u8) -> Option<Attribute<'a>> {
        self.attributes().find(|attribute| attribute.kind == kind)
    }

    /// Iterates over all attributes of this type.
    pub fn all(&self, kind: u8) -> impl Iterator<Item = Attribute<'a>> + use<'a> {
        self.attributes().filter(move |attribute| attribute.kind == kind)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn packet(attributes: &[u8]) -> Vec<u8> {
        let mut octets = vec![2, 9];
        octets.extend(u16::try_from(HEADER + attributes.len()).expect("short").to_be_bytes());
        octets.extend([7; 16]);
        octets.extend(attributes);
        octets
    }

    #[test]
    fn header_and_attributes_are_parsed() {
        let mut octets = packet(&[1, 5, b'b', b'o', b'b', 6, 2, 1, 3, b'x']);
        octets.extend([1, 2, 3]);
        let packet = Packet::parse(&octets).expect("padding is ignored");
        assert_eq!((packet.code(), packet.id()), (Code(2), 9));
        assert_eq!(packet.authenticator(), [7; 16]);
        let all: Vec<_> = packet.with_offsets().map(|(at, a)| (at, a.kind, a.value)).collect();
        assert_eq!(all, [(22, 1, &b"bob"[..]), (29, 1, &b"x"[..])]);
        assert_eq!(packet.first(1).map(|a| a.value), Some(&b"bob"[..]));
        assert_eq!(packet.all(1).count(), 2);
        assert_eq!(packet.octets().len(), 30);
    }

    /// A packet is dropped if an attribute has length 0 or 1, or extends beyond the packet.
    #[test]
    fn s_155_invalid_lengths_are_rejected() {
        for (attributes, at, length) in [
            (&[6, 0][..], 20, 0),
            (&[6, 1, 1, 3, b'x'], 20, 1),
            (&[1, 3, b'x', 6, 6, 0, 0, 0], 23, 6),
            (&[1, 3, b'x', 6], 23, 0),
        ] {
            let kind = 6;
            let octets = packet(attributes);
            let expected = PacketParseError::Attribute { kind, offset: at, length };
            assert_eq!(Packet::parse(&octets), Err(expected), "{attributes:?}");
        }
        assert_eq!(Packet::parse(&[2; 19]), Err(PacketParseError::Short(19)));
        for (length, received) in [(19_u16, 20_usize), (21, 20), (4097, 5000), (0, 20)] {
            let mut octets = vec![0; received];
            octets[2..4].copy_from_slice(&length.to_be_bytes());
            assert_eq!(Packet::parse(&octets), Err(PacketParseError::Length { length, received }));
        }
        let mut longest = vec![1; 0];
        for _ in 0..(MAX_PACKET_LEN - HEADER) / 4 {
            longest.extend([1, 4, 0, 0]);
        }
        assert!(Packet::parse(&packet(&longest)).is_ok());
    }
}
