//! What the parts of a support bundle share: the operator's choice about personal data, and the placeholders.

use std::net::{IpAddr, SocketAddr};

use serde::{Deserialize, Serialize};

/// Replaces a secret.
pub const SECRET: &str = "<secret>";
/// Replaces personal data.
pub const PERSONAL: &str = "<personal>";
/// Replaces a value that is not known to be harmless.
pub const WITHHELD: &str = "<withheld>";

/// Whether a support bundle has personal data.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum PersonalData {
    Withheld,
    Included,
}

/// Whether the text is an IP address, alone or with a port or a prefix length.
pub fn is_address(text: &str) -> bool {
    let (address, length) = text.split_once('/').unwrap_or((text, "0"));
    text.parse::<SocketAddr>().is_ok() || (address.parse::<IpAddr>().is_ok() && length.parse::<u8>().is_ok())
}

/// Replaces the IP addresses that stand as words in the text.
pub fn mask_addresses(text: &str) -> String {
    let is_separator = |c: char| !c.is_ascii_alphanumeric() && c != '.' && c != ':';
    let mask = |part: &str| {
        let word = part.trim_end_matches(is_separator);
        match [word, word.trim_end_matches(['.', ':'])].into_iter().find(|word| is_address(word)) {
            Some(address) => part.replacen(address, PERSONAL, 1),
            None => part.to_owned(),
        }
    };
    text.split_inclusive(is_separator).map(mask).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn addresses_are_masked_in_every_notation() {
        let masked = mask_addresses("2.0.12 at 03:10:00: 192.0.2.1:500, [::1]:4 (2001:db8::/48) 192.0.2.1.");
        assert_eq!(masked.replace(PERSONAL, "X"), "2.0.12 at 03:10:00: X, [X]:4 (X/48) X.");
    }
}
