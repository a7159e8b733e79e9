//! Code points that L2TPv3 adds (RFC 3931 §10, RFC 5641), and Cisco's AVPs from before the RFC.

/// The version in the header.
pub const VERSION: u16 = 3;

/// The IP protocol number.
pub const IP_PROTOCOL: u8 = 115;

/// The message type of an explicit acknowledgement.
pub const ACK: u16 = 20;

/// Cisco's enterprise number.
pub(crate) const VENDOR_CISCO: u16 = 9;

/// Attribute types (RFC 3931 §5.4).
#[allow(missing_docs)]
pub mod attribute {
    pub(crate) const CIRCUIT_ERRORS: u16 = 34;
    pub const MESSAGE_DIGEST: u16 = 59;
    pub(crate) const ROUTER_ID: u16 = 60;
    pub const ASSIGNED_CONNECTION_ID: u16 = 61;
    pub(crate) const PSEUDOWIRE_CAPABILITIES: u16 = 62;
    pub const LOCAL_SESSION_ID: u16 = 63;
    pub const REMOTE_SESSION_ID: u16 = 64;
    pub const ASSIGNED_COOKIE: u16 = 65;
    pub const REMOTE_END_ID: u16 = 66;
    pub const PSEUDOWIRE_TYPE: u16 = 68;
    pub const SUBLAYER: u16 = 69;
    pub const DATA_SEQUENCING: u16 = 70;
    pub const CIRCUIT_STATUS: u16 = 71;
    pub(crate) const PREFERRED_LANGUAGE: u16 = 72;
    pub(crate) const NONCE: u16 = 73;
    pub const TX_SPEED: u16 = 74;
    pub(crate) const RX_SPEED: u16 = 75;
}

/// Values of the Pseudowire Type AVP.
pub mod pseudowire_type {
    /// The Ethernet frames of one VLAN, with their tag (RFC 4719).
    pub const ETHERNET_VLAN: u16 = 4;
    /// Ethernet frames, unchanged (RFC 4719).
    pub const ETHERNET: u16 = 5;
    /// PPP frames.
    pub const PPP: u16 = 7;
    /// The pseudowire types that a connection advertises. Peer requests for these types are reported to the
    /// application.
    pub(crate) const SUPPORTED: [u16; 3] = [PPP, ETHERNET, ETHERNET_VLAN];
}

/// Bits of the Circuit Status AVP (RFC 5641 §3).
pub mod circuit_status {
    /// The circuit has no fault.
    pub const ACTIVE: u16 = 0x01;
    /// The status belongs to a new circuit.
    pub const NEW: u16 = 0x02;
    /// The attachment circuit can neither receive nor send.
    pub const ATTACHMENT_FAULT: u16 = 0x04 | 0x08;
    /// The circuit carries no user frames for now.
    pub(crate) const STANDBY: u16 = 0x40;
}

/// Result codes of a CDN.
pub mod call_result {
    /// The pseudowire type is not supported.
    pub const UNSUPPORTED_TYPE: u16 = 14;
    /// Sequencing was requested without a sublayer that carries sequence numbers.
    pub const SEQUENCING_WITHOUT_SUBLAYER: u16 = 15;
}

pub(crate) mod cisco {
    use super::attribute::*;
    use crate::iana::attribute::TIE_BREAKER;

    pub(crate) const DRAFT_VERSION: u16 = 10;
    pub(crate) const DIGEST: u16 = 12;
    pub(crate) const INTERFACE_MTU: u16 = 14;

    /// Pairs of a Cisco attribute type and the equivalent standard attribute type.
    const STANDARD_EQUIVALENTS: [(u16, u16); 11] = [
        (1, ASSIGNED_CONNECTION_ID),
        (2, PSEUDOWIRE_CAPABILITIES),
        (3, LOCAL_SESSION_ID),
        (4, REMOTE_SESSION_ID),
        (5, ASSIGNED_COOKIE),
        (6, REMOTE_END_ID),
        (7, PSEUDOWIRE_TYPE),
        (8, CIRCUIT_STATUS),
        (9, TIE_BREAKER),
        (DIGEST, MESSAGE_DIGEST),
        (13, NONCE),
    ];

    pub(crate) fn to_standard(cisco: u16) -> Option<u16> {
        STANDARD_EQUIVALENTS.iter().find(|twin| twin.0 == cisco).map(|twin| twin.1)
    }

    pub(crate) fn from_standard(standard: u16) -> Option<u16> {
        STANDARD_EQUIVALENTS.iter().find(|twin| twin.1 == standard).map(|twin| twin.0)
    }
}
