//! Verifies PAP, CHAP and MS-CHAPv2 credentials against a cleartext password.

use md5::{Digest, Md5};
use subtle::ConstantTimeEq;

use super::{AuthRequest, Credential, ms_chap};
use crate::secret::Secret;

/// The result of a successful password check.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Accepted {
    /// The MS-CHAPv2 authenticator response, to be passed in [`Verdict::Accept`](super::Verdict::Accept).
    pub ms_chap_success: Option<Vec<u8>>,
}

impl AuthRequest {
    /// Verifies the credential against the user's password. Returns `None` if the credential is wrong or
    /// absent.
    pub fn verify(&self, password: &Secret) -> Option<Accepted> {
        let password = password.expose();
        let plain = |right: bool| right.then_some(Accepted { ms_chap_success: None });
        match &self.credential {
            Credential::None => None,
            Credential::Pap { password: presented } => plain(presented.expose().ct_eq(password).into()),
            Credential::ChapMd5 { id, challenge, response } => {
                plain(chap_md5(*id, password, challenge).ct_eq(response).into())
            }
            Credential::MsChapV2 { challenge, response, .. } => {
                let success = ms_chap::verify(challenge, response, &self.name, password)?;
                Some(Accepted { ms_chap_success: Some(success) })
            }
        }
    }
}

/// The response of CHAP with MD5 (RFC 1994 §4.1).
pub(super) fn chap_md5(id: u8, secret: &[u8], challenge: &[u8]) -> [u8; 16] {
    Md5::new().chain_update([id]).chain_update(secret).chain_update(challenge).finalize().into()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn request(credential: Credential) -> AuthRequest {
        AuthRequest { name: b"user".to_vec(), credential }
    }

    #[test]
    fn pap_compares_the_password() {
        let request = request(Credential::Pap { password: Secret::new(*b"secret") });
        assert!(request.verify(&Secret::new(*b"secret")).is_some());
        assert!(request.verify(&Secret::new(*b"secreT")).is_none());
        assert!(request.verify(&Secret::new(*b"")).is_none());
    }

    #[test]
    fn chap_response_verifies_only_with_the_right_password() {
        let request = request(Credential::ChapMd5 {
            id: 7,
            challenge: 0x00112233445566778899aabbccddeeff_u128.to_be_bytes().to_vec(),
            response: 0x15c1682eb7ac3daca85d727884af20a0_u128.to_be_bytes(),
        });
        assert!(request.verify(&Secret::new(*b"secret")).is_some());
        assert!(request.verify(&Secret::new(*b"other")).is_none());
    }

    #[test]
    fn request_without_a_credential_fails_verification() {
        assert!(request(Credential::None).verify(&Secret::new(*b"")).is_none());
    }

    #[test]
    fn a_credential_does_not_show_in_debug_output() {
        let request = request(Credential::ChapMd5 { id: 7, challenge: vec![1], response: [0x5a; 16] });
        let text = format!("{request:?}");
        assert!(text.contains("ChapMd5") && !text.contains("90"), "{text}");
    }
}
