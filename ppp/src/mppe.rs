//! MPPE (RFC 3078) modes, negotiation status, and key derivation from MS-CHAPv2 (RFC 3079 §3).
//!
//! Only the stateless mode with 128-bit keys is negotiated. The application encrypts the packets.

use std::fmt;

use md4::Md4;
use sha1::{Digest, Sha1};
use zeroize::{Zeroize, Zeroizing};

use crate::auth::ms_chap::{Response, nt_password_hash};
use crate::auth::{AuthRequest, Credential};
use crate::secret::Secret;

const MASTER: &[u8] = b"This is the MPPE Master Key";
const TO_CLIENT: &[u8] =
    b"On the client side, this is the receive key; on the server side, it is the send key.";
const TO_SERVER: &[u8] =
    b"On the client side, this is the send key; on the server side, it is the receive key.";

/// Whether a link uses MPPE. The variants are ordered from least to most strict.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub enum Mode {
    /// CCP gets a Protocol-Reject.
    #[default]
    Off,
    /// The link opens without encryption if the peer refuses MPPE.
    Optional,
    /// The link ends if the peer refuses MPPE.
    Required,
}

/// The status of a link's MPPE negotiation.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Status {
    /// The link is not encrypted.
    #[default]
    Off,
    /// CCP has begun, and no network protocol opens before it is decided. A link that ends meanwhile keeps this status.
    Negotiating,
    /// All IP packets must be encrypted, until LCP is negotiated again.
    On,
    /// The link ends, because MPPE is required and the authentication has yielded no keys.
    NoKeys,
    /// The link ends, because MPPE is required and the peer has refused it.
    Refused,
    /// The link ends, because the peer has stopped or restarted CCP. A restart would use the same key stream again.
    Interrupted,
}

/// The MPPE start keys for sending and receiving at one end of the link.
#[derive(Clone, PartialEq, Eq)]
pub struct Keys {
    send: [u8; 16],
    receive: [u8; 16],
}

impl Keys {
    /// Wraps existing keys, such as those from MS-MPPE-Send-Key and MS-MPPE-Recv-Key (RFC 2548 §2.4).
    pub fn new(send: [u8; 16], receive: [u8; 16]) -> Self {
        Self { send, receive }
    }

    /// Derives the server's keys from a request that was verified with `password`. Returns `None` unless the
    /// request uses MS-CHAPv2.
    pub fn of_server(request: &AuthRequest, password: &Secret) -> Option<Self> {
        let Credential::MsChapV2 { response, .. } = &request.credential else {
            return None;
        };
        Self::derive(response, password, [TO_CLIENT, TO_SERVER])
    }

    /// The client's keys for its MS-CHAPv2 Response. `None` if the password is not UTF-8.
    pub(crate) fn of_client(response: &[u8; 49], password: &Secret) -> Option<Self> {
        Self::derive(response, password, [TO_SERVER, TO_CLIENT])
    }

    /// The key for the packets that this end sends.
    pub fn send(&self) -> &[u8; 16] {
        &self.send
    }

    /// The key for the packets that this end receives.
    pub fn receive(&self) -> &[u8; 16] {
        &self.receive
    }

    /// GetMasterKey and GetAsymmetricStartKey (RFC 3079 §3.4).
    fn derive(response: &[u8; 49], password: &Secret, directions: [&[u8]; 2]) -> Option<Self> {
        let hash_hash = Zeroizing::new(<[u8; 16]>::from(Md4::digest(*nt_password_hash(password.expose())?)));
        let master = Zeroizing::new(digest(&[&*hash_hash, Response::new(response).nt_response, MASTER]));
        let [send, receive] = directions.map(|text| digest(&[&*master, &[0; 40], text, &[0xf2; 40]]));
        Some(Self { send, receive })
    }
}

impl Drop for Keys {
    fn drop(&mut self) {
        self.send.zeroize();
        self.receive.zeroize();
    }
}

impl fmt::Debug for Keys {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Keys(..)")
    }
}

fn digest(parts: &[&[u8]]) -> [u8; 16] {
    let whole = parts.iter().fold(Sha1::new(), Sha1::chain_update).finalize();
    *whole.first_chunk().expect("SHA-1 has 20 bytes")
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::auth::ms_chap;

    #[test]
    fn the_keys_are_those_of_rfc_3079_section_3_5_3() {
        let challenge = 0x5b5d_7c7d_7b3f_2f3e_3c2c_6021_3226_2628_u128.to_be_bytes();
        let peer_challenge = 0x2140_2324_255e_262a_2829_5f2b_3a33_7c7e_u128.to_be_bytes();
        let response = ms_chap::response(&challenge, &peer_challenge, b"User", b"clientPass").expect("UTF-8");
        let request = AuthRequest {
            name: b"User".to_vec(),
            credential: Credential::MsChapV2 { id: 1, challenge, response },
        };
        let password = Secret::new("clientPass");
        let server = Keys::of_server(&request, &password).expect("it is MS-CHAPv2");
        assert_eq!(u128::from_be_bytes(server.send), 0x8b7c_dc14_9b99_3a1b_a118_cb15_3f56_dccb);
        let client = Keys::of_client(&response, &password).expect("UTF-8");
        assert_eq!((client.send, client.receive), (server.receive, server.send));
        assert_ne!(server.send, server.receive);
        assert_eq!(format!("{server:?}"), "Keys(..)");
    }
}
