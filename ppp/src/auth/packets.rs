//! Parses and encodes the data of PAP (RFC 1334 §2.2) and CHAP (RFC 1994 §4) packets, which follows the code,
//! identifier and length.

use crate::secret::Secret;

/// Maximum length of a message to the user, in octets.
const MAX_MESSAGE: usize = 255;

/// Maximum length of a user name, in octets. The name is part of the state that is stored for an open link.
pub(crate) const MAX_NAME: usize = 255;

/// Parses a PAP Authenticate-Request: `peer-id length, peer-id, password length, password`.
pub(super) fn parse_pap_request(data: &[u8]) -> Option<(&[u8], Secret)> {
    let (name, rest) = split_length_prefixed(data)?;
    let (password, _) = split_length_prefixed(rest)?;
    Some((name, Secret::new(password)))
}

/// Encodes the data of a PAP Authenticate-Request.
pub(super) fn pap_request(name: &[u8], password: &[u8]) -> Vec<u8> {
    [&[length_prefix(name)], name, &[length_prefix(password)], password].concat()
}

/// Encodes the data of a PAP Authenticate-Ack or Authenticate-Nak: `message length, message`.
pub(super) fn pap_message(message: &[u8]) -> Vec<u8> {
    let message = chap_message(message);
    [&[length_prefix(message)], message].concat()
}

/// Returns the message of a PAP Authenticate-Ack or Authenticate-Nak. Some servers omit both the message and
/// its length.
pub(super) fn parse_pap_message(data: &[u8]) -> &[u8] {
    split_length_prefixed(data).map_or(&[], |(message, _)| message)
}

/// Returns the data of a CHAP Success or Failure, which is the message truncated to the maximum length.
pub(super) fn chap_message(message: &[u8]) -> &[u8] {
    &message[..message.len().min(MAX_MESSAGE)]
}

/// Parses a CHAP Challenge or Response: `value size, value, name`. The name has the same length limit as in
/// PAP.
pub(super) fn parse_chap_value(data: &[u8]) -> Option<(&[u8], &[u8])> {
    split_length_prefixed(data).filter(|(value, name)| !value.is_empty() && name.len() <= MAX_NAME)
}

/// Encodes the data of a CHAP Challenge or Response.
pub(super) fn chap_value(value: &[u8], name: &[u8]) -> Vec<u8> {
    [&[length_prefix(value)], value, name].concat()
}

fn length_prefix(field: &[u8]) -> u8 {
    u8::try_from(field.len()).expect("names, passwords, values and messages have at most 255 octets")
}

/// Returns the first length-prefixed field and the remaining data.
fn split_length_prefixed(data: &[u8]) -> Option<(&[u8], &[u8])> {
    let (length, rest) = data.split_first()?;
    rest.split_at_checked(usize::from(*length))
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    #[test]
    fn a_pap_request_is_read() {
        let (name, password) = parse_pap_request(b"\x04user\x06secret").unwrap();
        assert_eq!((name, password.expose()), (&b"user"[..], &b"secret"[..]));
    }

    #[test]
    fn a_pap_message_is_read() {
        assert_eq!(parse_pap_message(&pap_message(b"no such user")), b"no such user");
        for octets in [&b""[..], b"\x00", b"\x05no"] {
            assert_eq!(parse_pap_message(octets), b"");
        }
    }

    #[test]
    fn s_129_user_name_may_contain_any_bytes() {
        let mut octets = vec![255];
        octets.extend([0x00; 100]);
        octets.extend([0xff; 155]);
        octets.push(0);
        let (name, password) = parse_pap_request(&octets).unwrap();
        assert_eq!((name, password.expose()), (&octets[1..256], &[][..]));

        let (value, name) = parse_chap_value(b"\x02ab\x00\xff\xfe").unwrap();
        assert_eq!((value, name), (&b"ab"[..], &b"\x00\xff\xfe"[..]));
    }

    #[test]
    fn fields_with_invalid_lengths_are_rejected() {
        for octets in [&b""[..], b"\x05user", b"\x04user", b"\x04user\x07secret"] {
            assert!(parse_pap_request(octets).is_none(), "{octets:?}");
        }
        for octets in [&b""[..], b"\x00name", b"\x10short"] {
            assert!(parse_chap_value(octets).is_none(), "{octets:?}");
        }
        assert!(parse_chap_value(&[&[1, 0][..], &[b'n'; 256]].concat()).is_none());
    }

    #[test]
    fn message_is_truncated_to_255_octets() {
        assert_eq!(pap_message(b"hi"), b"\x02hi");
        assert_eq!(pap_message(&[b'x'; 300]).len(), 256);
    }

    proptest! {
        #[test]
        fn arbitrary_octets_never_panic(octets in proptest::collection::vec(any::<u8>(), 0..600)) {
            let _ = parse_pap_request(&octets);
            let _ = parse_chap_value(&octets);
        }
    }
}
