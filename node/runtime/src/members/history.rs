//! The messages between members for the call history: the record of a refused LAC, which is opaque here, and the
//! request to delete a user's records.

const TAG: u8 = 0xd7;

/// An order of four octets ends a session, so this is longer, whatever the user is called.
const FORGET: [u8; 5] = [0xd8; 5];

/// As it is sent. Who does not know the message passes it over.
pub fn encode(record: &[u8]) -> Vec<u8> {
    [&[TAG], record].concat()
}

/// As it came; `None` if it is something else.
pub fn decode(octets: &[u8]) -> Option<&[u8]> {
    octets.strip_prefix(&[TAG])
}

/// An order to delete what is kept of a user.
pub fn encode_forget(user: &[u8]) -> Vec<u8> {
    [&FORGET[..], user].concat()
}

/// Whom it names; `None` if it is something else.
pub fn decode_forget(octets: &[u8]) -> Option<&[u8]> {
    octets.strip_prefix(&FORGET)
}
