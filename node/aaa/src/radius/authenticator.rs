//! Computes and verifies authenticators and Message-Authenticator, and hides and reveals passwords (RFC 2865 §3 and
//! §5.2, RFC 2866 §3, RFC 2868 §3.5, RFC 3579 §3.2, RFC 5176 §2.3).
//!
//! RADIUS offers only MD5 and HMAC-MD5. On an untrusted network, use RADIUS over TLS.

use hmac::{Hmac, KeyInit, Mac};
use holdfast_config::radius_attributes::dictionary::vendor::{MICROSOFT, microsoft};
use holdfast_config::radius_attributes::dictionary::{Code, attribute};
use md5::{Digest, Md5};
use subtle::ConstantTimeEq;
use zeroize::Zeroizing;

use super::attributes::Attribute;
use super::error::VerifyError;
use super::packet::{HEADER, Packet};

/// Octets of a digest, of an authenticator and of a block of a hidden value.
const BLOCK: usize = 16;
/// Maximum length of a User-Password in octets (RFC 2865 §5.2).
pub(crate) const MAX_PASSWORD_LEN: usize = 128;

/// Computes MD5 over the packet and the secret, with `authenticator` in the Authenticator field. Pass the
/// request's authenticator to get a Response Authenticator, or zeros to get the Request Authenticator of a
/// signed request.
pub fn signature(packet: &[u8], authenticator: &[u8; 16], secret: &[u8]) -> [u8; BLOCK] {
    Md5::new()
        .chain_update(&packet[..4])
        .chain_update(authenticator)
        .chain_update(&packet[HEADER..])
        .chain_update(secret)
        .finalize()
        .into()
}

/// Computes HMAC-MD5 over the packet, with `authenticator` in the Authenticator field and zeros in the
/// Message-Authenticator value at offset `at`.
pub fn message_authenticator(
    packet: &[u8],
    at: usize,
    authenticator: &[u8; 16],
    secret: &[u8],
) -> [u8; BLOCK] {
    let mut hmac = Hmac::<Md5>::new_from_slice(secret).expect("HMAC takes keys of any length");
    hmac.update(&packet[..4]);
    hmac.update(authenticator);
    hmac.update(&packet[HEADER..at]);
    hmac.update(&[0; BLOCK]);
    hmac.update(&packet[at + BLOCK..]);
    hmac.finalize().into_bytes().into()
}

/// Parses a request and checks that its sender has the shared secret. Verifies the authenticator of a signed
/// request, and Message-Authenticator if present. Status-Server requires Message-Authenticator. An
/// Access-Request without it is accepted, but is not authenticated.
pub fn verify_request<'a>(octets: &'a [u8], secret: &[u8]) -> Result<Packet<'a>, VerifyError> {
    let packet = Packet::parse(octets)?;
    let signed = match packet.code() {
        Code::ACCOUNTING_REQUEST | Code::COA_REQUEST | Code::DISCONNECT_REQUEST => true,
        Code::ACCESS_REQUEST | Code::STATUS_SERVER => false,
        other => return Err(VerifyError::Code(other.0)),
    };
    let field = if signed { [0; 16] } else { packet.authenticator() };
    if signed {
        check_signature(&packet, &field, secret)?;
    }
    let has_message_authenticator = check_message_authenticator(&packet, &field, secret)?;
    if packet.code() == Code::STATUS_SERVER && !has_message_authenticator {
        return Err(VerifyError::MessageAuthenticatorMissing);
    }
    Ok(packet)
}

/// Parses and authenticates a reply to the request with `request_authenticator`.
///
/// Message-Authenticator must be valid if present, and must be present if `require_message_authenticator` is
/// set. A reply with Proxy-State is rejected as forged, because Holdfast never sends that attribute.
pub fn verify_reply<'a>(
    octets: &'a [u8],
    secret: &[u8],
    request_authenticator: &[u8; 16],
    require_message_authenticator: bool,
) -> Result<Packet<'a>, VerifyError> {
    let packet = Packet::parse(octets)?;
    check_signature(&packet, request_authenticator, secret)?;
    let has_message_authenticator = check_message_authenticator(&packet, request_authenticator, secret)?;
    if require_message_authenticator && !has_message_authenticator {
        return Err(VerifyError::MessageAuthenticatorMissing);
    }
    if packet.first(attribute::PROXY_STATE).is_some() {
        return Err(VerifyError::ProxyState);
    }
    Ok(packet)
}

/// Returns whether the packet has a Message-Authenticator, without verifying it.
pub(crate) fn has_message_authenticator(packet: &Packet<'_>) -> bool {
    packet.first(attribute::MESSAGE_AUTHENTICATOR).is_some()
}

fn check_signature(packet: &Packet<'_>, field: &[u8; 16], secret: &[u8]) -> Result<(), VerifyError> {
    let right = signature(packet.octets(), field, secret);
    (bool::from(right.ct_eq(&packet.authenticator()))).ok_or(VerifyError::Authenticator)
}

/// Returns whether the packet has a Message-Authenticator, or an error if it has an invalid one.
fn check_message_authenticator(
    packet: &Packet<'_>,
    field: &[u8; 16],
    secret: &[u8],
) -> Result<bool, VerifyError> {
    let mut found =
        packet.with_offsets().filter(|(_, attribute)| attribute.kind == attribute::MESSAGE_AUTHENTICATOR);
    let Some((at, attribute)) = found.next() else {
        return Ok(false);
    };
    if attribute.value.len() != BLOCK || found.next().is_some() {
        return Err(VerifyError::MessageAuthenticator);
    }
    let right = message_authenticator(packet.octets(), at, field, secret);
    match bool::from(right.ct_eq(attribute.value)) {
        true => Ok(true),
        false => Err(VerifyError::MessageAuthenticator),
    }
}

/// Encodes a User-Password value (RFC 2865 §5.2), padded with zeros to full blocks. Returns `None` if the
/// password is too long.
pub(crate) fn hide_password(
    password: &[u8],
    secret: &[u8],
    request_authenticator: &[u8; 16],
) -> Option<Vec<u8>> {
    if password.len() > MAX_PASSWORD_LEN {
        return None;
    }
    let mut padded = password.to_vec();
    padded.resize(password.len().div_ceil(BLOCK).max(1) * BLOCK, 0);
    hide(&mut padded, secret, &[request_authenticator]);
    Some(padded)
}

/// Reverses [`hide_password`] and removes the padding. Returns `None` if the value has an invalid length.
#[cfg(test)]
pub(crate) fn reveal_password(
    hidden: &[u8],
    secret: &[u8],
    request_authenticator: &[u8; 16],
) -> Option<Zeroizing<Vec<u8>>> {
    if hidden.is_empty() || hidden.len() > MAX_PASSWORD_LEN || !hidden.len().is_multiple_of(BLOCK) {
        return None;
    }
    let mut plain = reveal(hidden, secret, &[request_authenticator]);
    let length = plain.iter().rposition(|octet| *octet != 0).map_or(0, |at| at + 1);
    plain.truncate(length);
    Some(plain)
}

/// Encodes a Tunnel-Password without its tag (RFC 2868 §3.5): the salt with its highest bit set, and the
/// hidden value. Returns `None` if the password is too long.
pub fn hide_tunnel_password(
    password: &[u8],
    salt: [u8; 2],
    secret: &[u8],
    request_authenticator: &[u8; 16],
) -> Option<Vec<u8>> {
    let length = u8::try_from(password.len()).ok().filter(|length| *length < 240)?;
    let salt = [salt[0] | 0x80, salt[1]];
    let mut plain = vec![length];
    plain.extend(password);
    plain.resize(plain.len().div_ceil(BLOCK) * BLOCK, 0);
    hide(&mut plain, secret, &[request_authenticator, &salt]);
    plain.splice(0..0, salt);
    Some(plain)
}

/// Reverses [`hide_tunnel_password`]. Returns `None` if the value is malformed.
pub(crate) fn reveal_tunnel_password(
    value: &[u8],
    secret: &[u8],
    request_authenticator: &[u8; 16],
) -> Option<Zeroizing<Vec<u8>>> {
    let (salt, hidden) = value.split_first_chunk::<2>()?;
    if hidden.is_empty() || !hidden.len().is_multiple_of(BLOCK) || salt[0] & 0x80 == 0 {
        return None;
    }
    let mut plain = reveal(hidden, secret, &[request_authenticator, salt]);
    let length = usize::from(*plain.first()?);
    plain.remove(0);
    (length <= plain.len()).then(|| {
        plain.truncate(length);
        plain
    })
}

/// Returns a copy of a verified reply with its Tunnel-Passwords and MPPE keys (RFC 2548 §2.4.2) decrypted.
/// Each value then consists of a zero salt, a length octet and the clear text. A value that cannot be
/// decrypted is overwritten with zeros.
pub(crate) fn reveal_salted(reply: &Packet<'_>, secret: &[u8], request_authenticator: &[u8; 16]) -> Vec<u8> {
    let mut octets = reply.octets().to_vec();
    for outer in reply.attributes() {
        let is_key = |a: &Attribute<'_>| {
            a.vendor == Some(MICROSOFT)
                && matches!(a.kind, microsoft::MPPE_SEND_KEY | microsoft::MPPE_RECV_KEY)
        };
        let password = outer.value.get(1..).filter(|_| outer.kind == attribute::TUNNEL_PASSWORD);
        for hidden in outer
            .of_vendor()
            .filter(|a| is_key(a) || crate::intercept::is_salted(a))
            .map(|a| a.value)
            .chain(password)
        {
            let at = hidden.as_ptr().addr() - reply.octets().as_ptr().addr();
            let field = &mut octets[at..at + hidden.len()];
            field.fill(0);
            if let Some(plain) = reveal_tunnel_password(hidden, secret, request_authenticator) {
                field[2] = plain.len() as u8;
                field[3..3 + plain.len()].copy_from_slice(&plain);
            }
        }
    }
    octets
}

/// XORs each block with the MD5 of the secret and the previous hidden block. The first block uses `start`
/// instead of a previous block.
fn hide(blocks: &mut [u8], secret: &[u8], start: &[&[u8]]) {
    let mut cover = keystream_block(secret, start);
    for block in blocks.as_chunks_mut::<BLOCK>().0 {
        block.iter_mut().zip(cover).for_each(|(octet, cover)| *octet ^= cover);
        cover = self::keystream_block(secret, &[block]);
    }
}

fn reveal(hidden: &[u8], secret: &[u8], start: &[&[u8]]) -> Zeroizing<Vec<u8>> {
    let mut cover = keystream_block(secret, start);
    let mut plain = Zeroizing::new(Vec::with_capacity(hidden.len()));
    for block in hidden.as_chunks::<BLOCK>().0 {
        plain.extend(block.iter().zip(cover).map(|(octet, cover)| octet ^ cover));
        cover = self::keystream_block(secret, &[block]);
    }
    plain
}

fn keystream_block(secret: &[u8], parts: &[&[u8]]) -> [u8; BLOCK] {
    let start = Md5::new().chain_update(secret);
    let whole = parts.iter().fold(start, |digest, part| digest.chain_update(part));
    whole.finalize().into()
}

#[cfg(test)]
mod tests {
    use std::net::Ipv4Addr;

    use proptest::prelude::*;

    use super::*;
    use crate::radius::Builder;

    const SECRET: &[u8] = b"radsecret";
    /// The shared secret in the examples of RFC 2865 §7 and RFC 5997 §6.
    const RFC_SECRET: &[u8] = b"xyzzy5461";
    const RANDOM: [u8; 16] =
        [0x10, 0x11, 0x12, 0x13, 0x14, 0x15, 0x16, 0x17, 0x18, 0x19, 0x1a, 0x1b, 0x1c, 0x1d, 0x1e, 0x1f];

    fn octets(text: &str) -> Vec<u8> {
        hex::decode(text).expect("hexadecimal")
    }

    fn block(text: &str) -> [u8; 16] {
        octets(text).try_into().expect("16 octets")
    }

    const ACCESS_REQUEST: &str = "012a003d101112131415161718191a1b1c1d1e1f5012b6b8348c24cc3ff1918fc21b73295150\
                                  0105626f620212991bc029d26876fd07171418a9257f35";
    const ACCESS_ACCEPT: &str =
        "022a002cd35a202d159ba7b1f9c0ba2f2fcaf70650125e93fbd65b181a18f1818e03cf44169e08060a000001";

    #[test]
    fn password_and_reply_match_rfc_2865_test_vectors() {
        let random = block("0f403f9473978057bd83d5cb98f4227a");
        let hidden = hide_password(b"arctangent", RFC_SECRET, &random).expect("short");
        assert_eq!(hidden, octets("0dbe708d93d413ce3196e43f782a0aee"));
        assert_eq!(reveal_password(&hidden, RFC_SECRET, &random).expect("one").as_slice(), b"arctangent");
        let mut reply = Builder::new(Code::ACCESS_ACCEPT, 0);
        reply.u32(6, 1).u32(15, 0).ipv4(14, [192, 168, 1, 3].into());
        let reply = reply.finish_reply(RFC_SECRET, &random).expect("packet fits");
        assert_eq!(reply[4..20], octets("86fe220e7624ba2a1005f6bf9b55e0b2"));
        assert!(verify_reply(&reply, RFC_SECRET, &random, false).is_ok());
    }

    #[test]
    fn status_server_matches_rfc_5997_test_vector() {
        let request = octets("0cda00268a54f4686fb394c52866e302185d062350125a665e2e1e8411f3e243822097c84fa3");
        let packet = verify_request(&request, RFC_SECRET).expect("signed");
        assert_eq!(packet.code(), Code::STATUS_SERVER);
        let mut again = Builder::new(Code::STATUS_SERVER, 0xda);
        assert_eq!(again.finish_access(RFC_SECRET, packet.authenticator()), Ok(request.clone()));
        let answer = octets("02da0014ef0d552a4bf2d693ec2b6fe8b5411d66");
        assert!(verify_reply(&answer, RFC_SECRET, &packet.authenticator(), false).is_ok());
        let unsigned = &[&request[..2], &[0, 20], &request[4..20]].concat();
        assert_eq!(verify_request(unsigned, RFC_SECRET), Err(VerifyError::MessageAuthenticatorMissing));
    }

    #[test]
    fn accounting_request_matches_test_vector() {
        let expected =
            octets("040900294d40ec0507f6b774d032e68e2667588d2806000000012c0a61626364313233340105626f62");
        let written = Builder::new(Code::ACCOUNTING_REQUEST, 9)
            .u32(40, 1)
            .text(44, "abcd1234")
            .text(1, "bob")
            .finish_request(SECRET);
        assert_eq!(written.as_ref(), Ok(&expected));
        assert!(verify_request(&expected, SECRET).is_ok());
        assert_eq!(verify_request(&expected, b"another"), Err(VerifyError::Authenticator));
    }

    #[test]
    fn access_request_and_accept_match_test_vectors() {
        let hidden = hide_password(b"hello", SECRET, &RANDOM).expect("short");
        let mut request = Builder::new(Code::ACCESS_REQUEST, 42);
        request.message_authenticator().text(1, "bob").octets(2, &hidden);
        assert_eq!(request.finish_access(SECRET, RANDOM), Ok(octets(ACCESS_REQUEST)));
        assert!(verify_request(&octets(ACCESS_REQUEST), SECRET).is_ok());
        let mut accept = Builder::new(Code::ACCESS_ACCEPT, 42);
        accept.message_authenticator().ipv4(8, Ipv4Addr::new(10, 0, 0, 1));
        assert_eq!(accept.finish_reply(SECRET, &RANDOM), Ok(octets(ACCESS_ACCEPT)));
        let accept = octets(ACCESS_ACCEPT);
        let packet = verify_reply(&accept, SECRET, &RANDOM, true).expect("signed");
        assert!(has_message_authenticator(&packet));
    }

    #[test]
    fn coa_request_matches_test_vector() {
        let expected = octets(
            "2b050030958b9a7829a7c91dc04134d27e92188550129c0d039a33220d0f0392678caf0ff91a2c0a6162636431323334",
        );
        let mut request = Builder::new(Code::COA_REQUEST, 5);
        request.message_authenticator().text(44, "abcd1234");
        assert_eq!(request.finish_request(SECRET).as_ref(), Ok(&expected));
        assert!(verify_request(&expected, SECRET).is_ok());
        let mut signed = Builder::new(Code::COA_REQUEST, 5);
        let signed = signed.octets(80, &[0; 16]).finish_request(SECRET).expect("packet fits");
        assert_eq!(verify_request(&signed, SECRET), Err(VerifyError::MessageAuthenticator));
    }

    #[test]
    fn tunnel_password_matches_test_vector() {
        let attribute = octets("451501800151c46987f064f5cc6d01da6b297174ba");
        let hidden = hide_tunnel_password(b"tpass", [0x80, 1], SECRET, &RANDOM).expect("short");
        assert_eq!(hidden, attribute[3..]);
        let plain = reveal_tunnel_password(&hidden, SECRET, &RANDOM).expect("one");
        assert_eq!(plain.as_slice(), b"tpass");
        assert_eq!(reveal_tunnel_password(&[], SECRET, &RANDOM), None);
        assert_eq!(reveal_tunnel_password(&[0x80, 1], SECRET, &RANDOM), None);
        assert_eq!(reveal_tunnel_password(&hidden[..17], SECRET, &RANDOM), None);
        assert_eq!(hide_tunnel_password(&[b'x'; 240], [0; 2], SECRET, &RANDOM), None);
    }

    /// A flipped bit, a wrong request authenticator and a wrong secret each invalidate a reply.
    #[test]
    fn s_150_forged_reply_fails_verification() {
        let accept = octets(ACCESS_ACCEPT);
        for at in 0..accept.len() {
            let mut forged = accept.clone();
            forged[at] ^= 1;
            assert!(verify_reply(&forged, SECRET, &RANDOM, false).is_err(), "octet {at}");
        }
        assert_eq!(verify_reply(&accept, SECRET, &[0; 16], false), Err(VerifyError::Authenticator));
        assert_eq!(verify_reply(&accept, b"other", &RANDOM, false), Err(VerifyError::Authenticator));
    }

    /// An Access-Accept is rejected if it lacks a required Message-Authenticator or contains Proxy-State.
    #[test]
    fn s_151_blastradius_mitigations_are_enforced() {
        let reply = |attributes: &[(u8, &[u8])]| {
            let mut builder = Builder::new(Code::ACCESS_ACCEPT, 1);
            for (kind, value) in attributes {
                builder.octets(*kind, value);
            }
            builder.finish_reply(SECRET, &RANDOM).expect("packet fits")
        };
        let plain = reply(&[(18, b"hi")]);
        assert!(verify_reply(&plain, SECRET, &RANDOM, false).is_ok());
        assert_eq!(
            verify_reply(&plain, SECRET, &RANDOM, true),
            Err(VerifyError::MessageAuthenticatorMissing)
        );
        let proxied = reply(&[(33, b"x")]);
        assert_eq!(verify_reply(&proxied, SECRET, &RANDOM, false), Err(VerifyError::ProxyState));
        for wrong in [&[0_u8; 16][..], &[0; 15], &[0; 17]] {
            assert_eq!(
                verify_reply(&reply(&[(80, wrong)]), SECRET, &RANDOM, false),
                Err(VerifyError::MessageAuthenticator)
            );
        }
        let mut twice = Builder::new(Code::ACCESS_ACCEPT, 1);
        twice.message_authenticator().octets(80, &[0; 16]);
        let twice = twice.finish_reply(SECRET, &RANDOM).expect("packet fits");
        assert_eq!(verify_reply(&twice, SECRET, &RANDOM, false), Err(VerifyError::MessageAuthenticator));
    }

    #[test]
    fn passwords_with_invalid_length_are_rejected() {
        assert_eq!(hide_password(&[b'x'; 129], SECRET, &RANDOM), None);
        assert_eq!(hide_password(b"", SECRET, &RANDOM).map(|hidden| hidden.len()), Some(16));
        assert_eq!(reveal_password(&[0; 15], SECRET, &RANDOM), None);
        assert_eq!(reveal_password(&[], SECRET, &RANDOM), None);
        assert_eq!(reveal_password(&[0; 144], SECRET, &RANDOM), None);
    }

    #[test]
    fn verify_request_rejects_a_reply_code() {
        let accept = octets(ACCESS_ACCEPT);
        assert_eq!(verify_request(&accept, SECRET), Err(VerifyError::Code(2)));
    }

    proptest! {
        #[test]
        fn hidden_passwords_round_trip(mut password in prop::collection::vec(any::<u8>(), 0..=128), secret: Vec<u8>, salt: [u8; 2]) {
            let hidden = hide_tunnel_password(&password, salt, &secret, &RANDOM).expect("short");
            let plain = reveal_tunnel_password(&hidden, &secret, &RANDOM).expect("one");
            prop_assert_eq!(plain.as_slice(), password.as_slice());
            let hidden = hide_password(&password, &secret, &RANDOM).expect("short");
            while password.last() == Some(&0) {
                password.pop();
            }
            let plain = reveal_password(&hidden, &secret, &RANDOM).expect("one");
            prop_assert_eq!(plain.as_slice(), password.as_slice());
        }

        #[test]
        fn verification_does_not_panic_on_arbitrary_bytes(received in prop::collection::vec(any::<u8>(), 0..200)) {
            let _ = verify_request(&received, SECRET);
            let _ = verify_reply(&received, SECRET, &RANDOM, true);
        }
    }
}
