//! Chooses the cookie, the sublayer and the Remote End ID to request from an L2TPv3 peer.

use holdfast_protocol::v3::{Cookie, Format, Offer, Pseudowire, Transport};

/// The length of a cookie.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct CookieLength(u8);

/// The settings for an outbound L2TPv3 tunnel and its session.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct DialSettings {
    /// The digest and fallback options offered in the SCCRQ.
    pub offer: Offer,
    /// The transport of both the control connection and the session.
    pub transport: Transport,
    /// The length of the cookie that the peer must send.
    pub cookie: CookieLength,
    /// Whether the peer must send sequence numbers.
    pub sequencing: bool,
    /// The Remote End ID as configured.
    pub remote_end_id: String,
}

impl CookieLength {
    /// `None` unless `bytes` is 0, 4 or 8.
    pub fn new(bytes: u8) -> Option<Self> {
        matches!(bytes, 0 | 4 | 8).then_some(Self(bytes))
    }

    /// Returns the length in bytes.
    pub const fn get(self) -> u8 {
        self.0
    }

    pub(crate) fn cookie(self, random: u64) -> Cookie {
        Cookie::new(&random.to_be_bytes()[..self.0.into()]).expect("the length is valid")
    }
}

impl DialSettings {
    /// The session to request. `random` becomes its cookie.
    pub fn pseudowire(&self, random: u64) -> Pseudowire {
        let mut wire = Pseudowire {
            remote_end_id: remote_end_id(&self.remote_end_id),
            receive: Format {
                cookie: self.cookie.cookie(random),
                sublayer: self.sequencing,
                sequencing: self.sequencing,
            },
            ..Pseudowire::default()
        };
        // The lowest tie breaker wins. Our request must win, because this side could not serve the peer's
        // request for the same circuit.
        wire.tie_breaker = Some(0);
        wire
    }
}

/// Returns the data format to request from a peer that has requested `theirs`. The format is the same,
/// because some peers support nothing else. A configured `cookie` length takes precedence.
pub fn mirror(theirs: Format, cookie: Option<CookieLength>, random: u64) -> Format {
    let length = cookie.unwrap_or(CookieLength(theirs.cookie.as_bytes().len() as u8));
    Format { cookie: length.cookie(random), ..theirs }
}

/// The Remote End ID that is sent for a configured one. Cisco's circuit IDs are numbers of four bytes, and
/// other vendors use text.
pub fn remote_end_id(configured: &str) -> Vec<u8> {
    match configured.parse::<u32>() {
        Ok(number) if number.to_string() == configured => number.to_be_bytes().to_vec(),
        _ => configured.as_bytes().to_vec(),
    }
}

/// Formats a Remote End ID for display and for RADIUS: as text if it is printable, else as a number if it has
/// four bytes, else in hex.
pub fn remote_end_text(id: &[u8]) -> String {
    match (std::str::from_utf8(id), <[u8; 4]>::try_from(id)) {
        (Ok(text), _) if !text.contains(char::is_control) => text.to_owned(),
        (_, Ok(number)) => u32::from_be_bytes(number).to_string(),
        _ => format!("0x{}", hex::encode(id)),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn v_30_numeric_remote_end_id_is_sent_as_four_bytes_and_shown_as_text() {
        for (text, sent) in [("1234", &[0, 0, 4, 0xd2][..]), ("01234", b"01234"), ("shop", b"shop")] {
            let offer = Offer { digest: None, fallback: false };
            let dialling = DialSettings {
                offer,
                transport: Transport::Udp,
                cookie: CookieLength(0),
                sequencing: false,
                remote_end_id: text.into(),
            };
            assert_eq!(
                (&dialling.pseudowire(0).remote_end_id[..], remote_end_text(sent)),
                (sent, text.to_owned())
            );
        }
        assert_eq!([&b"1234"[..], b"a\nb"].map(remote_end_text), ["1234", "0x610a62"]);
    }

    #[test]
    fn v_35_cookie_length_mirrors_the_peer_unless_configured() {
        let length = |theirs: u8, configured: Option<u8>| {
            let theirs = Format { cookie: CookieLength(theirs).cookie(1), ..Format::default() };
            mirror(theirs, configured.map(CookieLength), 2).cookie.as_bytes().len()
        };
        assert_eq!([length(0, None), length(4, None), length(0, Some(8)), length(8, Some(0))], [0, 4, 8, 0]);
    }
}
