//! Errors for malformed packets, failed verification and invalid values. No error contains a secret or an attribute's
//! value.

use std::fmt;

use crate::attributes::AttributeName;

/// Octets that are no RADIUS packet (RFC 2865 §3, §5): to be dropped without an answer.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Malformed {
    /// Less than a header.
    #[error("the packet has only {0} octets, less than a RADIUS header")]
    Short(usize),
    /// The Length field is outside 20..=4096, or says more than there is.
    #[error("invalid Length field: {length} octets declared, {received} received")]
    Length {
        /// As the packet has it.
        length: u16,
        /// Octets received.
        received: usize,
    },
    /// An attribute's length is below 2 or passes the end of the packet.
    #[error("{} at offset {offset} has an invalid length of {length} octets", name(*kind, None))]
    Attribute {
        /// Its type.
        kind: u8,
        /// From the start of the packet.
        offset: usize,
        /// As the attribute has it.
        length: u8,
    },
}

/// A packet that does not prove who sent it: to be dropped without an answer.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Unverified {
    /// See there.
    #[error(transparent)]
    Malformed(#[from] Malformed),
    /// A code that cannot be checked in this direction.
    #[error("unexpected packet code {0}")]
    Code(u8),
    /// The Request or Response Authenticator is wrong: another secret, or a forgery.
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
    /// A reply carries Proxy-State, which we never sent (CVE-2024-3596 uses it).
    #[error("the reply has a Proxy-State that was not in the request")]
    ProxyState,
}

/// An attribute whose value makes no sense.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct WrongValue {
    /// Its vendor, or none.
    pub vendor: Option<u32>,
    /// Its type; within the vendor's own, if it has a vendor.
    pub kind: u8,
    /// What it should have been.
    pub expected: &'static str,
}

impl fmt::Display for WrongValue {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self {
            vendor,
            kind,
            expected,
        } = self;
        write!(f, "{}: {expected}", name(*kind, *vendor))
    }
}

impl std::error::Error for WrongValue {}

/// What was to be sent does not fit.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{} is too long: the limits are 253 octets per value and 4096 octets per packet", name(*.0, None))]
pub struct TooLong(pub u8);

/// The attribute's name, or its numbers if it has none here.
pub fn name(kind: u8, vendor: Option<u32>) -> AttributeName {
    AttributeName::new(vendor, kind)
}
