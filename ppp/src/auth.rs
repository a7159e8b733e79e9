//! PPP authentication: PAP (RFC 1334), CHAP with MD5 (RFC 1994) and MS-CHAPv2 (RFC 2759).
//!
//! The link reports the peer's credentials as an [`AuthRequest`]. The application checks them, with RADIUS
//! or, if it has the cleartext password, with [`AuthRequest::verify`], and replies with a [`Verdict`]. A
//! server link stores no passwords and never authenticates itself to the peer. A [`Client`](crate::Client)
//! authenticates itself with a [`Login`].

mod authenticator;
pub mod ms_chap;
mod packets;
mod supplicant;
mod verify;

use std::fmt;

pub(crate) use authenticator::{AuthPacketOutcome, AuthTimeoutAction, Authenticator, SentAuthReply};
pub(crate) use packets::MAX_NAME;
pub use supplicant::{Login, TooLong};
pub(crate) use supplicant::{Supplicant, SupplicantOutcome};
pub use verify::Accepted;

use crate::iana::{chap_algorithm, protocol};
use crate::ipcp::IpcpConfig;
use crate::ipv6cp::Ipv6cpConfig;
use crate::secret::Secret;

/// An authentication protocol with its algorithm.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum AuthMethod {
    Pap,
    ChapMd5,
    MsChapV2,
}

impl AuthMethod {
    /// The protocol number.
    pub fn protocol(self) -> u16 {
        match self {
            Self::Pap => protocol::PAP,
            Self::ChapMd5 | Self::MsChapV2 => protocol::CHAP,
        }
    }

    /// Parses the value of the LCP Authentication-Protocol option (3).
    pub(crate) fn from_lcp_value(value: &[u8]) -> Option<Self> {
        let all = [Self::Pap, Self::ChapMd5, Self::MsChapV2];
        all.into_iter().find(|method| method.lcp_value() == value)
    }

    /// Returns the value of the LCP Authentication-Protocol option (3) that requests this method.
    pub(crate) fn lcp_value(self) -> Vec<u8> {
        let algorithm = match self {
            Self::Pap => None,
            Self::ChapMd5 => Some(chap_algorithm::MD5),
            Self::MsChapV2 => Some(chap_algorithm::MS_CHAP_V2),
        };
        self.protocol().to_be_bytes().into_iter().chain(algorithm).collect()
    }
}

/// The peer's user name and credentials, which the application must verify.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct AuthRequest {
    /// The user name as the peer sent it. It may contain any bytes, so escape it in logs. Empty without
    /// authentication.
    pub name: Vec<u8>,
    pub credential: Credential,
}

/// The password or challenge response that the peer sent.
#[derive(Clone, PartialEq, Eq)]
pub enum Credential {
    /// The link requires no authentication, so only the application's policy decides.
    None,
    Pap {
        password: Secret,
    },
    ChapMd5 {
        id: u8,
        challenge: Vec<u8>,
        response: [u8; 16],
    },
    MsChapV2 {
        id: u8,
        challenge: [u8; 16],
        /// 16 octets of peer challenge, 8 reserved octets, 24 octets of NT-Response and 1 of flags
        /// (RFC 2759 §4).
        response: [u8; 49],
    },
}

impl Credential {
    /// Returns the authentication method of this credential.
    pub fn method(&self) -> Option<AuthMethod> {
        match self {
            Self::None => None,
            Self::Pap { .. } => Some(AuthMethod::Pap),
            Self::ChapMd5 { .. } => Some(AuthMethod::ChapMd5),
            Self::MsChapV2 { .. } => Some(AuthMethod::MsChapV2),
        }
    }
}

/// Prints only the method. Responses can be attacked offline, so they must stay out of logs, like passwords.
impl fmt::Debug for Credential {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Credential({:?})", self.method())
    }
}

/// The application's decision on an [`AuthRequest`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Verdict {
    Accept {
        /// The peer's IPv4 configuration. Without any network protocol, the link ends with "no NCP opened".
        ipcp: Option<IpcpConfig>,
        /// The peer's IPv6 configuration.
        ipv6cp: Option<Ipv6cpConfig>,
        /// Text for the user; at most 255 octets are sent.
        message: Vec<u8>,
        /// The MS-CHAPv2 authenticator response: `S=` and 40 hex digits, which prove that the server also has
        /// the password. Take it from the RADIUS attribute MS-CHAP2-Success, without the leading ident octet,
        /// or from [`AuthRequest::verify`].
        ms_chap_success: Option<Vec<u8>>,
    },
    Reject {
        /// Text for the user; at most 255 octets are sent.
        message: Vec<u8>,
        /// The `E=` error code for MS-CHAPv2. The default is 691 (authentication failure).
        ms_chap_error: Option<u16>,
    },
    /// The credentials cannot be checked right now. The peer is rejected, but the link ends with a different
    /// cause than for wrong credentials.
    Unavailable {
        /// Text for the user; at most 255 octets are sent.
        message: Vec<u8>,
    },
}
