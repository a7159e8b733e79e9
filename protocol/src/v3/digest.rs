//! The Message Digest AVP (RFC 3931 §4.3, §5.4.1), and the key that hides AVPs (§5.3).
//!
//! A queued message has no digest. The digest covers Nr, so it is computed for each transmission.

use hmac::{Hmac, KeyInit, Mac};
use md5::Md5;
use sha1::Sha1;
use subtle::ConstantTimeEq;
use thiserror::Error;

use super::iana::attribute::MESSAGE_DIGEST;
use super::iana::{VENDOR_CISCO, VERSION, cisco};
use crate::avp::{AVP_HEADER_LEN, Avp, Avps};
use crate::header::CONTROL_HEADER_LEN;
use crate::iana::VENDOR_IETF;
use crate::secret::Secret;

/// The offset of the first digest: it follows the Message Type AVP.
const FIRST_DIGEST_OFFSET: usize = CONTROL_HEADER_LEN + AVP_HEADER_LEN + 2;

/// A message has one digest per secret: the current one and the previous one.
const DIGESTS_MAX: usize = 2;

/// The key for hidden AVPs is HMAC-MD5(secret, this byte).
const HIDING_KEY_LABEL: u8 = 1;
/// The key for message digests is HMAC-MD5(secret, this byte).
const DIGEST_KEY_LABEL: u8 = 2;

/// The hash function of a digest.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Algorithm {
    /// HMAC-MD5, which every peer supports.
    Md5,
    /// HMAC-SHA-1.
    Sha1,
}

/// The secrets that are shared with a peer.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Secrets {
    /// The current secret. `None` means the empty secret.
    pub current: Option<Secret>,
    /// The old secret during a rotation. Each message is then sent with both digests, and either one is
    /// accepted.
    pub previous: Option<Secret>,
}

/// Why a control message fails the digest check, and is dropped unprocessed.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Error)]
pub enum DigestError {
    /// The second AVP is not a digest, or the message is a ZLB.
    #[error("the message has no digest")]
    Missing,
    /// No digest matches any of the secrets.
    #[error("the message digest is wrong")]
    Wrong,
    /// The connection was opened with a secret, but has none now.
    #[error("the secret of this tunnel is no longer configured")]
    NoSecret,
}

/// The algorithm and the AVP type of a peer's digests.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct DigestFormat {
    pub(crate) algorithm: Algorithm,
    /// The digest is in Cisco's AVP.
    pub(crate) is_cisco: bool,
}

/// The sender's nonce and the receiver's nonce.
pub(crate) type Nonces<'a> = [&'a [u8]; 2];

impl Algorithm {
    /// The value of the Digest Type field.
    pub const fn wire(self) -> u8 {
        match self {
            Self::Md5 => 0,
            Self::Sha1 => 1,
        }
    }

    /// The inverse of [`Self::wire`].
    pub const fn from_wire(value: u8) -> Option<Self> {
        match value {
            0 => Some(Self::Md5),
            1 => Some(Self::Sha1),
            _ => None,
        }
    }

    const fn len(self) -> usize {
        match self {
            Self::Md5 => 16,
            Self::Sha1 => 20,
        }
    }

    fn hmac(self, key: &[u8], parts: &[&[u8]]) -> Vec<u8> {
        fn with<M: Mac + KeyInit>(key: &[u8], parts: &[&[u8]]) -> Vec<u8> {
            let mac = <M as KeyInit>::new_from_slice(key).expect("HMAC takes a key of any length");
            parts.iter().fold(mac, Mac::chain_update).finalize().into_bytes().to_vec()
        }
        match self {
            Self::Md5 => with::<Hmac<Md5>>(key, parts),
            Self::Sha1 => with::<Hmac<Sha1>>(key, parts),
        }
    }

    fn digest(self, secret: &[u8], [sender, receiver]: Nonces<'_>, message: &[u8]) -> Vec<u8> {
        self.hmac(derive_key(secret, DIGEST_KEY_LABEL).expose(), &[sender, receiver, message])
    }
}

impl Secrets {
    fn each(&self) -> impl Iterator<Item = &[u8]> + Clone {
        let current = self.current.as_ref().map_or(&[][..], Secret::expose);
        [current].into_iter().chain(self.previous.as_ref().map(Secret::expose))
    }
}

fn derive_key(secret: &[u8], purpose: u8) -> Secret {
    Secret::new(Algorithm::Md5.hmac(secret, &[&[purpose]]))
}

/// Returns the message with a digest added for each secret. The message must begin with a Message Type AVP.
pub(crate) fn sign(message: &[u8], style: DigestFormat, secrets: &Secrets, nonces: Nonces<'_>) -> Vec<u8> {
    let mut value = vec![0; 1 + style.algorithm.len()];
    value[0] = style.algorithm.wire();
    let (vendor, attribute) = match style.is_cisco {
        true => (VENDOR_CISCO, cisco::DIGEST),
        false => (VENDOR_IETF, MESSAGE_DIGEST),
    };
    let avp = Avp {
        // An SCCRQ that offers both versions has an L2TPv2 header, and an L2TPv2 peer must be able to ignore
        // its digest.
        mandatory: u16::from(message[1] & 0x0f) == VERSION,
        hidden: false,
        reserved: false,
        vendor,
        attribute,
        value: &value,
    };
    let mut signed = message[..FIRST_DIGEST_OFFSET].to_vec();
    secrets.each().for_each(|_| avp.encode(&mut signed));
    signed.extend_from_slice(&message[FIRST_DIGEST_OFFSET..]);
    super::AnyVersionHeader::patch_length(&mut signed);
    let digests: Vec<_> =
        secrets.each().map(|secret| style.algorithm.digest(secret, nonces, &signed)).collect();
    let avps = signed[FIRST_DIGEST_OFFSET..].chunks_mut(AVP_HEADER_LEN + value.len());
    for (avp, digest) in avps.zip(digests) {
        avp[AVP_HEADER_LEN + 1..].copy_from_slice(&digest);
    }
    signed
}

/// Returns the digest AVPs of a message, each with the offset of its value.
fn digests(message: &[u8]) -> impl Iterator<Item = (usize, Avp<'_>)> {
    let is_digest = |avp: &Avp<'_>| {
        matches!((avp.vendor, avp.attribute), (VENDOR_IETF, MESSAGE_DIGEST) | (VENDOR_CISCO, cisco::DIGEST))
    };
    let avps = Avps::new(message.get(FIRST_DIGEST_OFFSET..).unwrap_or_default()).map_while(Result::ok);
    avps.take_while(is_digest).take(DIGESTS_MAX).scan(FIRST_DIGEST_OFFSET, |at, avp| {
        *at += AVP_HEADER_LEN + avp.value.len();
        Some((*at - avp.value.len(), avp))
    })
}

fn format_of_digest_avp(avp: &Avp<'_>) -> Option<DigestFormat> {
    let algorithm = Algorithm::from_wire(*avp.value.first()?)?;
    Some(DigestFormat { algorithm, is_cisco: avp.vendor == VENDOR_CISCO })
}

/// Returns the format of a message's digest, without verifying it.
pub(crate) fn digest_format(message: &[u8]) -> Option<DigestFormat> {
    digests(message).find_map(|(_, avp)| format_of_digest_avp(&avp))
}

/// Checks that a digest matches one of the secrets, with any of these `nonces`. Returns that secret's key for
/// hidden AVPs.
pub(crate) fn verify(
    message: &[u8],
    secrets: &Secrets,
    nonces: &[Nonces<'_>],
) -> Result<Secret, DigestError> {
    let mut zeroed = message.to_vec();
    let mut error = DigestError::Missing;
    for (at, avp) in digests(message) {
        zeroed[at..at + avp.value.len()].iter_mut().skip(1).for_each(|byte| *byte = 0);
        error = DigestError::Wrong;
    }
    let fits = |secret: &&[u8]| {
        digests(message).any(|(_, avp)| {
            let is_right = |style: DigestFormat, nonces| {
                bool::from(style.algorithm.digest(secret, nonces, &zeroed).ct_eq(&avp.value[1..]))
            };
            format_of_digest_avp(&avp)
                .is_some_and(|style| nonces.iter().any(|nonces| is_right(style, *nonces)))
        })
    };
    secrets.each().find(fits).map(|secret| derive_key(secret, HIDING_KEY_LABEL)).ok_or(error)
}
