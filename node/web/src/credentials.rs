//! Generates, hashes and verifies console passwords and API tokens.

use std::num::NonZeroU32;

use holdfast_config::sections::web::{PASSWORD_SCHEME, PasswordHash, TOKEN_SCHEME};
use holdfast_config::{AccountConfig, AccountLimits, Secret};
use ring::{digest, hmac, pbkdf2};
use subtle::ConstantTimeEq;

/// OWASP's recommendation for PBKDF2 with SHA-256, for a password that a person has chosen.
pub const ITERATIONS: NonZeroU32 = NonZeroU32::new(600_000).unwrap();
/// A random password needs few iterations, because it cannot be guessed even with a fast hash.
pub const ITERATIONS_IF_RANDOM: NonZeroU32 = NonZeroU32::new(1_000).unwrap();
/// Lets secret scanners recognize a token.
const TOKEN_PREFIX: &str = "hft_";

/// Generates a token with 256 random bits.
pub fn new_token() -> String {
    format!("{TOKEN_PREFIX}{}", hex::encode(rand::random::<[u8; 32]>()))
}

/// Returns the `token_hash` of a token.
pub fn hash_token(token: &str) -> String {
    format!("{TOKEN_SCHEME}:{}", sha256(token))
}

/// Returns the `token_hash` of a token whose account has these limits.
pub fn hash_token_with(token: &str, limits: &AccountLimits) -> String {
    format!("{}:{}", limits.token_scheme(), sha256(token))
}

/// Returns the `password_hash` of a password, with a new salt.
pub fn hash_password(password: &[u8], iterations: NonZeroU32) -> String {
    let salt = &hex::encode(rand::random::<[u8; 16]>());
    derive(password, PasswordHash { iterations, salt })
}

/// Finds the account that has this token.
pub(super) fn by_token<'a>(accounts: &'a [AccountConfig], token: &str) -> Option<&'a AccountConfig> {
    let digest = sha256(token);
    let is_match = |hash: &Secret| {
        let stored = hash.expose().rsplit(|byte| *byte == b':').next();
        stored.unwrap_or_default().ct_eq(digest.as_bytes()).into()
    };
    accounts.iter().find(|account| account.token_hash.as_ref().is_some_and(is_match))
}

/// Checks a password against `hash`. Without a hash it takes about as long, so that timing does not reveal
/// which accounts exist. Blocks.
pub(super) fn verify_password(hash: Option<&Secret>, password: &[u8]) -> bool {
    let absent = PasswordHash { iterations: ITERATIONS, salt: "none" };
    let derived = derive(password, hash.and_then(PasswordHash::parse).unwrap_or(absent));
    hash.is_some_and(|hash| hash.expose().ct_eq(derived.as_bytes()).into())
}

pub(super) fn sha256(text: &str) -> String {
    hex::encode(digest::digest(&digest::SHA256, text.as_bytes()))
}

pub(super) fn hmac_sha256(key: &Secret, text: &str) -> String {
    hex::encode(hmac::sign(&hmac::Key::new(hmac::HMAC_SHA256, key.expose()), text.as_bytes()))
}

fn derive(password: &[u8], PasswordHash { iterations, salt }: PasswordHash<'_>) -> String {
    let mut derived = [0; digest::SHA256_OUTPUT_LEN];
    pbkdf2::derive(pbkdf2::PBKDF2_HMAC_SHA256, iterations, salt.as_bytes(), password, &mut derived);
    format!("{PASSWORD_SCHEME}:{iterations}:{salt}:{}", hex::encode(derived))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_hash_from_another_implementation_accepts_only_its_password() {
        // Python: hashlib.pbkdf2_hmac("sha256", b"password", b"salt", 4096).hex()
        let hash = Secret::new(
            "pbkdf2-sha256:4096:salt:c5e478d59288c841aa530db6845c4c8d962893a001ce4e11a4963873aa98134a",
        );
        assert!(verify_password(Some(&hash), b"password"));
        assert!(!verify_password(Some(&hash), b"Password"));
        assert!(!verify_password(None, b""));
    }

    #[test]
    fn each_hash_of_a_password_has_its_own_salt() {
        let hashes = [(); 2].map(|()| Secret::new(hash_password(b"same", ITERATIONS_IF_RANDOM)));
        assert_ne!(hashes[0], hashes[1]);
        assert!(hashes.iter().all(|hash| verify_password(Some(hash), b"same")));
    }
}
