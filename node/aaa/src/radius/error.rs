//! Errors for malformed packets, failed verification and invalid values. No error contains a secret or an attribute's
//! value.

use std::fmt;

use holdfast_config::radius_attributes::AttributeName;

/// Why a datagram is not a valid RADIUS packet (RFC 2865 §3, §5). It must be dropped without a reply.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum PacketParseError {
    /// The datagram is shorter than a RADIUS header.
    #[error("the packet has only {0} octets, less than a RADIUS header")]
    Short(usize),
    /// The Length field is outside 20..=4096, or exceeds the size of the datagram.
    #[error("invalid Length field: {length} octets declared, {received} received")]
    Length {
        /// The packet's Length field.
        length: u16,
        /// Octets received.
        received: usize,
    },
    /// An attribute's length is below 2 or passes the end of the packet.
    #[error("{} at offset {offset} has an invalid length of {length} octets", name(*kind, None))]
    Attribute {
        /// The attribute's type.
        kind: u8,
        /// The attribute's offset in the packet.
        offset: usize,
        /// The attribute's Length field.
        length: u8,
    },
}

/// Why a packet failed verification. It must be dropped without a reply.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum VerifyError {
    /// The packet cannot be parsed.
    #[error(transparent)]
    Malformed(#[from] PacketParseError),
    /// The packet's code is not expected here.
    #[error("unexpected packet code {0}")]
    Code(u8),
    /// The Request or Response Authenticator is wrong, because the secrets differ or the packet is forged.
    #[error("the authenticator is wrong; check that both sides use the same secret")]
    Authenticator,
    /// Message-Authenticator is wrong, has a wrong length or comes twice.
    #[error("the Message-Authenticator is wrong")]
    MessageAuthenticator,
    /// Message-Authenticator is required and missing.
    #[error(
        "the packet has no Message-Authenticator. In FreeRADIUS before 3.2.5, add \"update reply {{ \
         Message-Authenticator := 0x00 }}\" to post-auth and to Post-Auth-Type REJECT"
    )]
    MessageAuthenticatorMissing,
    /// A reply carries Proxy-State, which Holdfast never sends. The CVE-2024-3596 attack uses this attribute.
    #[error("the reply has a Proxy-State that was not in the request")]
    ProxyState,
}

/// An attribute has an invalid value.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct AttributeValueError {
    /// The vendor ID, or `None` for a standard attribute.
    pub vendor: Option<u32>,
    /// The attribute type, or the vendor's sub-attribute type.
    pub kind: u8,
    /// Describes the expected value.
    pub expected: &'static str,
}

impl fmt::Display for AttributeValueError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { vendor, kind, expected } = self;
        write!(f, "{}: {expected}", name(*kind, *vendor))
    }
}

impl std::error::Error for AttributeValueError {}

/// The attribute of this type is too long, or does not fit into the packet.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{} is too long: the limits are 253 octets per value and 4096 octets per packet", name(*.0, None))]
pub struct AttributeTooLong(pub u8);

/// Returns the attribute's name, which is numeric if the dictionary has no entry for it.
pub fn name(kind: u8, vendor: Option<u32>) -> AttributeName {
    AttributeName::new(vendor, kind)
}
