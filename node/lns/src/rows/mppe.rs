//! The MPPE state in a session's row.

mod key_desync;

use holdfast_cluster::records::{MppeKeys, PppRow};
use holdfast_dataplane::mppe::{KeyChain, KeyCheckpoint, OVERHEAD};
use holdfast_ppp::Direction;
use holdfast_protocol::avp::DisconnectCause;

use crate::subscriber_profile::SubscriberProfile;
pub(crate) use key_desync::KeyDesyncDetector;
pub use key_desync::is_decryption_error;

/// The reason for rejecting a login that requires MPPE but would be switched.
pub const REJECT_SWITCHED: &str =
    "the [[lac]] requires MPPE, which Holdfast cannot enforce in a switched session";
/// The reason for rejecting a login that requires MPPE but has no keys (see [`lacks_keys`]).
pub const REJECT_WITHOUT_KEYS: &str = "MPPE is required, but the Access-Accept allows no 128-bit keys or lacks MS-MPPE-Send-Key \
                                and MS-MPPE-Recv-Key; with FreeRADIUS, set use_mppe = yes";

/// Whether the login has used MS-CHAPv2, and still has no keys.
pub fn lacks_keys(profile: &SubscriberProfile) -> bool {
    profile.ms_chap_success.is_some() && profile.mppe_keys.is_none()
}

/// Whether the session has negotiated MPPE.
pub fn is_on(ppp: &PppRow) -> bool {
    ppp.mppe.is_some()
}

/// The bytes that MPPE adds to each packet of this session.
pub fn overhead(ppp: &PppRow) -> u16 {
    if is_on(ppp) { OVERHEAD } else { 0 }
}

/// The stored state, if the session has negotiated MPPE.
///
/// # Panics
/// If the keys are undecodable. Continuing without them would send clear text.
pub fn checkpoint(ppp: &PppRow) -> Option<KeyCheckpoint> {
    let keys = ppp.mppe.as_ref()?;
    let chain =
        |bytes: &[u8]| KeyChain::from_bytes(bytes).expect("a session with undecodable keys is not served");
    Some(KeyCheckpoint { send: chain(&keys.send), receive: chain(&keys.receive) })
}

/// Replaces the stored state.
pub fn store(ppp: &mut PppRow, checkpoint: &KeyCheckpoint) {
    ppp.mppe =
        Some(Box::new(MppeKeys { send: checkpoint.send.to_bytes(), receive: checkpoint.receive.to_bytes() }));
}

/// Returns the disconnect cause for the LAC if the peer refuses required encryption (RFC 3145 §3.1).
pub(crate) fn refusal_cause() -> DisconnectCause {
    const COMPULSORY_ENCRYPTION: u16 = 4;
    DisconnectCause {
        code: COMPULSORY_ENCRYPTION,
        protocol: 0,
        direction: Direction::Peer as u8,
        text: Vec::new(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn stored_keys_neither_open_the_session_nor_appear_in_debug_output() {
        let (mut ppp, stored) = (PppRow::default(), KeyCheckpoint::new(&[201; 16], &[202; 16]));
        assert_eq!(checkpoint(&ppp), None);
        store(&mut ppp, &KeyCheckpoint::new(&[1; 16], &[2; 16]));
        store(&mut ppp, &stored);
        assert_eq!((checkpoint(&ppp), ppp.is_open()), (Some(stored), false));
        let shown = format!("{ppp:?}");
        assert!(!shown.contains("201") && !shown.contains("202"), "{shown}");
    }
}
