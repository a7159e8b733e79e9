//! The secret that a LAC and an LNS share (RFC 2661 §4.2, §5.1.1): tunnel authentication and hidden AVPs.

use std::fmt;

use zeroize::Zeroizing;

/// A shared secret. It is zeroed on drop, and omitted from `Debug`.
#[derive(Clone, PartialEq, Eq)]
pub struct Secret(Zeroizing<Vec<u8>>);

impl Secret {
    /// Creates a secret from its bytes.
    pub fn new(octets: impl Into<Vec<u8>>) -> Self {
        Self(Zeroizing::new(octets.into()))
    }

    /// Returns the secret's bytes, for computing a digest.
    pub fn expose(&self) -> &[u8] {
        &self.0
    }
}

impl fmt::Debug for Secret {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Secret(..)")
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn debug_output_hides_the_secret() {
        assert_eq!(format!("{:?}", Secret::new("tunnel-secret")), "Secret(..)");
    }
}
