//! The messages between members for the call history: the record of a refused LAC, which is opaque here, and the
//! request to delete a user's records.

use crate::peers::tags;

/// The tag of a deletion request. Any four-octet message is a disconnect command, so the tag alone must be
/// longer than that.
const FORGET_USER_TAG: [u8; 5] = [tags::FORGET_USER; 5];

/// Encodes a history record. Releases that do not support the message ignore it.
pub fn encode(record: &[u8]) -> Vec<u8> {
    [&[tags::HISTORY_RECORD], record].concat()
}

/// Returns the history record in a message, or `None` for other messages.
pub fn decode(octets: &[u8]) -> Option<&[u8]> {
    octets.strip_prefix(&[tags::HISTORY_RECORD])
}

/// Encodes a request to delete a user's records.
pub fn encode_forget(user: &[u8]) -> Vec<u8> {
    [&FORGET_USER_TAG[..], user].concat()
}

/// Returns the user name in a deletion request, or `None` for other messages.
pub fn decode_forget(octets: &[u8]) -> Option<&[u8]> {
    octets.strip_prefix(&FORGET_USER_TAG)
}
