//! Microsoft's attributes that carry the result of MS-CHAPv2 (RFC 2548).

use holdfast_config::radius_attributes::dictionary::vendor::{self, microsoft};

use crate::radius::{Attribute, AttributeValueError, Packet};

/// Length of the MS-CHAPv2 authenticator response: `S=` and 40 hexadecimal digits (RFC 2759 §5).
const MS_CHAP_SUCCESS: usize = 42;

/// Extracts the authenticator response from MS-CHAP2-Success, without the identifier and the message
/// (RFC 2548 §2.3.3).
pub(super) fn success(a: &Attribute<'_>) -> Result<Vec<u8>, AttributeValueError> {
    let proof = a.value.get(1..1 + MS_CHAP_SUCCESS);
    proof
        .filter(|proof| proof.starts_with(b"S=") && proof[2..].iter().all(u8::is_ascii_hexdigit))
        .map(<[u8]>::to_vec)
        .ok_or(a.wrong("must be an identifier and \"S=\" with 40 hexadecimal digits"))
}

/// The content of MS-CHAP-Error (RFC 2548 §2.1.5).
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct MsChapError {
    pub code: u16,
    pub message: Vec<u8>,
}

/// Parses the MS-CHAP-Error of an Access-Reject: an identifier, followed by
/// `E=NUMBER R=... C=... V=3 M=TEXT`.
pub(super) fn error(packet: &Packet<'_>) -> Option<MsChapError> {
    let mut inside = packet.attributes().flat_map(|attribute| attribute.of_vendor().collect::<Vec<_>>());
    let error = inside.find(|a| a.vendor == Some(vendor::MICROSOFT) && a.kind == microsoft::MS_CHAP_ERROR)?;
    let text = error.value.get(1..)?;
    let text = std::str::from_utf8(text).ok()?;
    let (numbers, message) = text.split_once("M=").unwrap_or((text, ""));
    let code = numbers.split_ascii_whitespace().find_map(|word| word.strip_prefix("E="))?;
    Some(MsChapError { code: code.parse().ok()?, message: message.as_bytes().to_vec() })
}
