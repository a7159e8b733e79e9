//! The virtio-net header that precedes each packet on a TUN queue (virtio 1.2 §5.1.6,
//! `struct virtio_net_hdr`, in host byte order).

/// Length of the header.
pub const VNET_HEADER: usize = 10;

const NEEDS_CHECKSUM: u8 = 1;
const GSO_NONE: u8 = 0;
const GSO_TCP4: u8 = 1;
const GSO_TCP6: u8 = 4;
const GSO_UDP: u8 = 5;
/// Only the first segment may have CWR set (RFC 3168 §6.1.2).
const GSO_ECN: u8 = 0x80;

/// The GSO type of a packet.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum GsoType {
    /// A single packet, without GSO.
    #[default]
    Whole,
    /// Several TCP segments over IPv4.
    Tcp4,
    /// Several TCP segments over IPv6.
    Tcp6,
    /// Several UDP datagrams (`VIRTIO_NET_HDR_GSO_UDP_L4`).
    Udp,
}

/// A decoded virtio-net header. Lengths and offsets are in bytes, from the start of the IP header.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct VnetHeader {
    /// The GSO type.
    pub kind: GsoType,
    /// The TCP or UDP checksum holds only the pseudo-header sum. The data from `checksum_start` on must still
    /// be added.
    pub needs_checksum: bool,
    /// The first packet carries CWR.
    pub ecn: bool,
    /// Length of the headers. This is only a hint.
    pub header_length: u16,
    /// Payload length of each segment but the last, or 0 without GSO.
    pub segment: u16,
    /// Where the TCP or UDP header begins.
    pub checksum_start: u16,
    /// Offset of the checksum field from `checksum_start`.
    pub checksum_offset: u16,
}

impl VnetHeader {
    /// Decodes the header. Returns `None` for a GSO type that Holdfast does not enable.
    pub fn decode(octets: [u8; VNET_HEADER]) -> Option<Self> {
        let word = |at: usize| u16::from_ne_bytes([octets[at], octets[at + 1]]);
        let kind = match octets[1] & !GSO_ECN {
            GSO_NONE => GsoType::Whole,
            GSO_TCP4 => GsoType::Tcp4,
            GSO_TCP6 => GsoType::Tcp6,
            GSO_UDP => GsoType::Udp,
            _ => return None,
        };
        Some(Self {
            kind,
            needs_checksum: octets[0] & NEEDS_CHECKSUM != 0,
            ecn: octets[1] & GSO_ECN != 0,
            header_length: word(2),
            segment: word(4),
            checksum_start: word(6),
            checksum_offset: word(8),
        })
    }

    /// Encodes the header.
    pub fn encode(self) -> [u8; VNET_HEADER] {
        let kind = match self.kind {
            GsoType::Whole => GSO_NONE,
            GsoType::Tcp4 => GSO_TCP4,
            GsoType::Tcp6 => GSO_TCP6,
            GsoType::Udp => GSO_UDP,
        };
        let mut octets = [0; VNET_HEADER];
        octets[0] = if self.needs_checksum { NEEDS_CHECKSUM } else { 0 };
        octets[1] = if self.ecn { kind | GSO_ECN } else { kind };
        let words = [self.header_length, self.segment, self.checksum_start, self.checksum_offset];
        for (word, field) in words.iter().zip(octets[2..].as_chunks_mut().0) {
            *field = word.to_ne_bytes();
        }
        octets
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn header_round_trips() {
        let header = VnetHeader {
            kind: GsoType::Tcp4,
            needs_checksum: true,
            ecn: true,
            header_length: 0x0034,
            segment: 0x0550,
            checksum_start: 20,
            checksum_offset: 16,
        };
        let words = [0x0034u16, 0x0550, 20, 16];
        let mut octets = vec![1, 0x81];
        octets.extend(words.iter().flat_map(|word| word.to_ne_bytes()));
        assert_eq!(header.encode()[..], octets);
        assert_eq!(VnetHeader::decode(header.encode()), Some(header));
        assert_eq!(VnetHeader::default().encode(), [0; VNET_HEADER]);
        for kind in [GsoType::Whole, GsoType::Tcp6, GsoType::Udp] {
            let header = VnetHeader { kind, ..VnetHeader::default() };
            assert_eq!(VnetHeader::decode(header.encode()), Some(header));
        }
    }

    #[test]
    fn unsupported_gso_types_are_rejected() {
        for kind in [2, 3, 6, 0x7f] {
            let mut octets = [0; VNET_HEADER];
            octets[1] = kind;
            assert_eq!(VnetHeader::decode(octets), None, "{kind}");
        }
    }
}
