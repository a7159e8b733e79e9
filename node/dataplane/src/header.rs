//! Parses the L2TP header of a received datagram in place (RFC 2661 §3.1, RFC 3931 §3.2.1 and §4.1).
//!
//! Only the fields needed to dispatch the datagram are read; the control plane decodes control messages in
//! full with `holdfast_protocol`. Unlike that codec, this parser accepts all variants of the data header and
//! does not allocate.

use std::net::SocketAddr;
use std::ops::Range;

use holdfast_protocol::v3::iana::VERSION as VERSION_3;
use holdfast_protocol::v3::{CONTROL_OVER_IP, Transport};

use super::drop_reason::DropReason;

const TYPE: u16 = 0x8000;
const LENGTH: u16 = 0x4000;
const SEQUENCE: u16 = 0x0800;
const OFFSET: u16 = 0x0200;
const PRIORITY: u16 = 0x0100;
const VERSION: u16 = 0x000f;
const VERSION_2: u16 = 2;

/// Length of a control message header, in which all fields are present.
const CONTROL_HEADER: usize = 12;

/// Length of the header of outgoing data messages without Ns and Nr.
pub const DATA_HEADER: usize = 6;
/// Length of the header of outgoing data messages with Ns and Nr.
pub(crate) const SEQUENCED_DATA_HEADER: usize = 10;

/// A parsed L2TP header.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Header {
    /// A control message. Tunnel ID 0 means not assigned yet. Bytes after `end` are padding.
    Control {
        /// The recipient's tunnel id.
        tunnel: u16,
        /// Length of the message, including the header.
        end: usize,
    },
    /// A data message.
    Data {
        /// The recipient's tunnel id.
        tunnel: u16,
        /// The recipient's session id.
        session: u16,
        /// Ns, if present. Nr is reserved in data messages and ignored (S-98).
        ns: Option<u16>,
        /// Position of the PPP frame in the datagram.
        frame: Range<usize>,
    },
    /// An L2TPv3 data message. The frame's offset depends on the session's cookie and sublayer.
    Pseudowire {
        /// The upper half of the recipient's Session ID.
        tunnel: u16,
        /// The lower half of the recipient's Session ID.
        session: u16,
    },
}

/// Returns the L2TP transport for an address. IP protocol 115 has no ports, so the daemon represents it by
/// port 0.
pub fn transport(address: &SocketAddr) -> Transport {
    if address.port() == 0 { Transport::Ip } else { Transport::Udp }
}

/// Where a control message begins in its datagram.
pub const fn control_start(transport: Transport) -> usize {
    match transport {
        Transport::Udp => 0,
        Transport::Ip => CONTROL_OVER_IP.len(),
    }
}

impl Header {
    /// The recipient's tunnel id.
    pub fn tunnel(&self) -> u16 {
        match self {
            Header::Control { tunnel, .. }
            | Header::Data { tunnel, .. }
            | Header::Pseudowire { tunnel, .. } => *tunnel,
        }
    }
}

/// Like [`parse`], but also handles L2TPv3 over IP, depending on the sender's address.
///
/// # Errors
/// The reason to drop the datagram.
#[inline]
pub(crate) fn parse_from(from: &SocketAddr, datagram: &[u8]) -> Result<Header, DropReason> {
    match (transport(from), datagram.strip_prefix(&CONTROL_OVER_IP)) {
        (Transport::Udp, _) => parse(datagram),
        (Transport::Ip, None) => parse_pseudowire(Transport::Ip, datagram),
        (Transport::Ip, Some(message)) => {
            let flags = word(message, 0).ok_or(DropReason::Runt)?;
            match parse_control(flags, message) {
                _ if flags & VERSION != VERSION_3 => Err(DropReason::Version),
                Ok(Header::Control { tunnel, end }) if flags & TYPE != 0 => {
                    Ok(Header::Control { tunnel, end: CONTROL_OVER_IP.len() + end })
                }
                other => other.and(Err(DropReason::Flags)),
            }
        }
    }
}

fn parse_pseudowire(transport: Transport, datagram: &[u8]) -> Result<Header, DropReason> {
    let id = transport.session_id(datagram).ok_or(DropReason::Runt)?;
    Ok(Header::Pseudowire { tunnel: (id >> u16::BITS) as u16, session: id as u16 })
}

/// Reads the header of a UDP datagram. Reserved bits are ignored (S-5).
///
/// # Errors
/// The reason to drop the datagram (S-1 to S-4, S-6).
pub fn parse(datagram: &[u8]) -> Result<Header, DropReason> {
    let flags = word(datagram, 0).ok_or(DropReason::Runt)?;
    if datagram.len() < DATA_HEADER {
        return Err(DropReason::Runt);
    }
    match (flags & VERSION, flags & TYPE != 0) {
        (VERSION_2, false) => parse_data(flags, datagram),
        // The upper half of a Control Connection ID is where version 2 has the tunnel ID.
        (VERSION_2 | VERSION_3, true) => parse_control(flags, datagram),
        (VERSION_3, false) => parse_pseudowire(Transport::Udp, datagram),
        _ => Err(DropReason::Version),
    }
}

/// Parses a control header. The Priority bit is the only invalid flag that is tolerated (S-3).
fn parse_control(flags: u16, datagram: &[u8]) -> Result<Header, DropReason> {
    if flags & (LENGTH | SEQUENCE | OFFSET) != LENGTH | SEQUENCE {
        return Err(DropReason::Flags);
    }
    if datagram.len() < CONTROL_HEADER {
        return Err(DropReason::Runt);
    }
    let end = field(datagram, 2)? as usize;
    if end < CONTROL_HEADER || end > datagram.len() {
        return Err(DropReason::Length);
    }
    Ok(Header::Control { tunnel: field(datagram, 4)?, end })
}

fn parse_data(flags: u16, datagram: &[u8]) -> Result<Header, DropReason> {
    let mut at = 2;
    let mut end = datagram.len();
    if flags & LENGTH != 0 {
        end = field(datagram, at)? as usize;
        at += 2;
    }
    if end > datagram.len() {
        return Err(DropReason::Length);
    }
    let tunnel = field(datagram, at)?;
    let session = field(datagram, at + 2)?;
    at += 4;
    let mut ns = None;
    if flags & SEQUENCE != 0 {
        ns = Some(field(datagram, at)?);
        at += 4;
    }
    if flags & OFFSET != 0 {
        at += 2 + field(datagram, at)? as usize;
        if at > end {
            return Err(DropReason::Offset);
        }
    }
    if at > end {
        return Err(DropReason::Length);
    }
    Ok(Header::Data { tunnel, session, ns, frame: at..end })
}

/// Writes a data message header directly before `frame_at`, and returns its start offset.
///
/// Like the Linux kernel, it omits the Length field. Nr is 0 (RFC 2661 §5.4). `buffer` must have
/// [`SEQUENCED_DATA_HEADER`] bytes before `frame_at`, or [`DATA_HEADER`] without Ns.
pub fn write_data(buffer: &mut [u8], frame_at: usize, tunnel: u16, session: u16, ns: Option<u16>) -> usize {
    let ids = |out: &mut [u8]| {
        out[2..4].copy_from_slice(&tunnel.to_be_bytes());
        out[4..6].copy_from_slice(&session.to_be_bytes());
    };
    let Some(ns) = ns else {
        let out = &mut buffer[frame_at - DATA_HEADER..frame_at];
        out[..2].copy_from_slice(&VERSION_2.to_be_bytes());
        ids(out);
        return frame_at - DATA_HEADER;
    };
    let out = &mut buffer[frame_at - SEQUENCED_DATA_HEADER..frame_at];
    out[..2].copy_from_slice(&(VERSION_2 | SEQUENCE).to_be_bytes());
    ids(out);
    out[6..8].copy_from_slice(&ns.to_be_bytes());
    out[8..10].copy_from_slice(&[0, 0]);
    frame_at - SEQUENCED_DATA_HEADER
}

/// Sets the Priority bit, used for keepalives, in the data message at `start` (RFC 2661 §3.1).
pub(crate) fn set_priority(buffer: &mut [u8], start: usize) {
    buffer[start] |= PRIORITY.to_be_bytes()[0];
}

fn word(data: &[u8], at: usize) -> Option<u16> {
    Some(u16::from_be_bytes(data.get(at..at + 2)?.try_into().ok()?))
}

fn field(data: &[u8], at: usize) -> Result<u16, DropReason> {
    word(data, at).ok_or(DropReason::Length)
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    fn data(tunnel: u16, session: u16, ns: Option<u16>, frame: Range<usize>) -> Result<Header, DropReason> {
        Ok(Header::Data { tunnel, session, ns, frame })
    }

    #[test]
    fn parses_every_data_header_variant() {
        let cases: [(&[u8], Result<Header, DropReason>); 5] = [
            (&[0x00, 0x02, 1, 2, 3, 4, 0xff], data(0x0102, 0x0304, None, 6..7)),
            (&[0x40, 0x02, 0, 9, 1, 2, 3, 4, 0xff], data(0x0102, 0x0304, None, 8..9)),
            (&[0x08, 0x02, 1, 2, 3, 4, 0, 7, 0, 0, 0xff], data(0x0102, 0x0304, Some(7), 10..11)),
            (&[0x48, 0x02, 0, 13, 1, 2, 3, 4, 0, 7, 0, 0, 0xff], data(0x0102, 0x0304, Some(7), 12..13)),
            (&[0x02, 0x02, 1, 2, 3, 4, 0, 2, 9, 9, 0xff], data(0x0102, 0x0304, None, 10..11)),
        ];
        for (octets, expected) in cases {
            assert_eq!(parse(octets), expected, "{octets:02x?}");
        }
    }

    #[test]
    fn s_1_short_datagrams_are_runts() {
        for length in 0..6 {
            assert_eq!(parse(&[0, 2, 0, 1, 0, 1][..length]), Err(DropReason::Runt));
        }
        assert_eq!(parse(&[0xc8, 2, 0, 11, 0, 1, 0, 0, 0, 0, 0]), Err(DropReason::Runt));
    }

    #[test]
    fn s_2_only_versions_2_and_3_are_read() {
        for version in (0..16).filter(|version| !matches!(version, 2 | 3)) {
            for flags in [0xc8, 0x00] {
                let datagram = [flags, version, 0, 12, 0, 1, 0, 0, 0, 0, 0, 0];
                assert_eq!(parse(&datagram), Err(DropReason::Version));
            }
        }
    }

    #[test]
    fn s_3_control_needs_length_and_sequence_and_no_offset() {
        let with = |flags: u8| parse(&[flags, 2, 0, 12, 0, 1, 0, 0, 0, 0, 0, 0]);
        for flags in [0x80, 0xc0, 0x88, 0xca] {
            assert_eq!(with(flags), Err(DropReason::Flags), "{flags:02x}");
        }
        assert!(with(0xc8).is_ok() && with(0xc9).is_ok(), "P alone is tolerated");
    }

    #[test]
    fn s_4_invalid_length_is_dropped_and_trailing_bytes_are_ignored() {
        let control = |length: u8| parse(&[0xc8, 2, 0, length, 0, 1, 0, 0, 0, 0, 0, 0, 0xaa]);
        assert_eq!(control(14), Err(DropReason::Length));
        assert_eq!(control(11), Err(DropReason::Length));
        assert_eq!(control(12), Ok(Header::Control { tunnel: 1, end: 12 }));
        let message = |length: u8| parse(&[0x40, 2, 0, length, 0, 1, 0, 2, 0xaa, 0xbb]);
        assert_eq!(message(11), Err(DropReason::Length));
        assert_eq!(message(7), Err(DropReason::Length));
        assert_eq!(message(9), data(1, 2, None, 8..9));
        assert_eq!(parse(&[0x48, 2, 0, 12, 0, 1, 0, 2, 0, 0]), Err(DropReason::Length));
    }

    #[test]
    fn s_5_reserved_bits_are_ignored() {
        assert_eq!(parse(&[0x34, 0xf2, 0, 1, 0, 2, 0xaa]), data(1, 2, None, 6..7));
        let control = [0xfc, 0xf2, 0, 12, 0, 1, 0, 0, 0, 0, 0, 0];
        assert_eq!(parse(&control), Ok(Header::Control { tunnel: 1, end: 12 }));
    }

    #[test]
    fn s_6_offset_past_the_end_is_rejected_and_offset_zero_is_accepted() {
        let offset = |size: u8| parse(&[0x02, 2, 0, 1, 0, 2, 0, size, 0xaa]);
        assert_eq!(offset(2), Err(DropReason::Offset));
        assert_eq!(offset(1), data(1, 2, None, 9..9));
        assert_eq!(offset(0), data(1, 2, None, 8..9));
    }

    #[test]
    fn s_98_nr_in_data_messages_is_ignored() {
        assert_eq!(parse(&[0x08, 2, 0, 1, 0, 2, 0, 7, 0xde, 0xad, 1]), data(1, 2, Some(7), 10..11));
    }

    #[test]
    fn written_data_header_round_trips() {
        for ns in [None, Some(0xfffe)] {
            let mut buffer = [0xee; 20];
            let at = write_data(&mut buffer, 16, 0x0102, 0x0304, ns);
            assert_eq!(parse(&buffer[at..]), data(0x0102, 0x0304, ns, 16 - at..20 - at));
        }
    }

    proptest! {
        #[test]
        fn parser_never_panics_and_returns_offsets_in_bounds(datagram in prop::collection::vec(any::<u8>(), 0..64)) {
            match parse(&datagram) {
                Ok(Header::Control { end, .. }) => prop_assert!((12..=datagram.len()).contains(&end)),
                Ok(Header::Data { frame, .. }) => {
                    prop_assert!(frame.start <= frame.end && frame.end <= datagram.len());
                }
                Ok(Header::Pseudowire { .. }) => prop_assert!(datagram.len() >= 8),
                Err(_) => {}
            }
        }
    }
}
