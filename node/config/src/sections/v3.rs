//! The values of the keys for L2TPv3 in `[[lac]]` and `[[site]]`, and their rules.

use std::net::{IpAddr, Ipv4Addr, SocketAddr};

use holdfast_lns::fnv1a;
use holdfast_lns::rows::v3::{CookieLength, DialSettings};
use holdfast_protocol::v3::{self, Algorithm, Offer};

use crate::keys::{KeyValueType, choices};
use crate::load::read::{RawValue, Scalar, Section};
use crate::{Config, LacConfig, SiteConfig};

/// A version of L2TP.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Version {
    /// L2TPv2 (RFC 2661).
    V2,
    /// L2TPv3 (RFC 3931).
    V3,
}

choices! {
    /// The values of `transport`.
    pub enum SiteTransport {
        Udp = "udp",
        Ip = "ip",
    }
}

choices! {
    /// The values of `digest`.
    pub enum Digest {
        Md5 = "md5",
        Sha1 = "sha1",
        None = "none",
    }
}

impl Scalar for Version {
    const KIND: KeyValueType = KeyValueType::Number(2, 3);

    fn from_raw(raw: &RawValue) -> Result<Self, String> {
        match i64::from_raw(raw)? {
            2 => Ok(Self::V2),
            3 => Ok(Self::V3),
            other => Err(format!("{other} is out of range: 2 to 3")),
        }
    }

    fn show(&self) -> Option<String> {
        Some(if *self == Self::V2 { "2" } else { "3" }.to_owned())
    }
}

impl Scalar for CookieLength {
    const KIND: KeyValueType = KeyValueType::Number(0, 8);

    fn from_raw(raw: &RawValue) -> Result<Self, String> {
        let bytes = i64::from_raw(raw)?;
        u8::try_from(bytes).ok().and_then(Self::new).ok_or_else(|| match bytes {
            0..=8 => format!("must be 0, 4 or 8, not {bytes}"),
            _ => format!("{bytes} is out of range: 0 to 8"),
        })
    }

    fn show(&self) -> Option<String> {
        Some(self.get().to_string())
    }
}

impl Digest {
    /// Returns the digest algorithm for `setting`. The default is MD5 if there is a secret, and otherwise no
    /// digest.
    pub fn algorithm(setting: Option<Self>, has_secret: bool) -> Option<Algorithm> {
        match setting {
            Some(Self::Md5) => Some(Algorithm::Md5),
            Some(Self::Sha1) => Some(Algorithm::Sha1),
            Some(Self::None) => None,
            None => has_secret.then_some(Algorithm::Md5),
        }
    }
}

impl SiteConfig {
    /// Returns the L2TPv3 options for dialling the site, or `None` if it uses only L2TPv2.
    pub fn v3(&self) -> Option<DialSettings> {
        self.versions.contains(&Version::V3).then(|| DialSettings {
            offer: Offer {
                digest: Digest::algorithm(self.digest, self.secret.is_some()),
                fallback: self.versions.contains(&Version::V2),
            },
            transport: match self.transport {
                SiteTransport::Udp => v3::Transport::Udp,
                SiteTransport::Ip => v3::Transport::Ip,
            },
            cookie: self.cookie,
            sequencing: self.sequencing,
            remote_end_id: self.remote_end_id.clone().unwrap_or_else(|| self.user.clone()),
        })
    }
}

impl Config {
    /// Whether the node needs sockets for IP protocol 115.
    pub fn uses_ip_transport(&self) -> bool {
        let answers = self.l2tp.over_ip && self.lacs.iter().any(|lac| lac.versions.contains(&Version::V3));
        answers
            || self.sites.iter().any(|site| site.transport == SiteTransport::Ip)
            || self.pseudowires.iter().any(|wire| wire.transport() == v3::Transport::Ip)
    }

    /// The Router ID for L2TPv3.
    pub fn router_id(&self) -> u32 {
        let shared = self.anycast.iter().flat_map(|anycast| &anycast.addresses).copied();
        let own =
            shared.chain(self.node.listen.iter().map(SocketAddr::ip)).find_map(|address| match address {
                IpAddr::V4(address) if !address.is_unspecified() => Some(address),
                _ => None,
            });
        self.l2tp.router_id.or(own).map_or_else(|| fnv1a(&self.node.host_name) as u32, Ipv4Addr::to_bits)
    }
}

pub(crate) fn lac_rules(lac: &LacConfig, s: &Section<'_>) {
    common_rules(&lac.versions, &[("cookie", lac.cookie.is_some())], s);
    if lac.require_digest && (lac.secret.is_none() || lac.versions != [Version::V3]) {
        s.add_error("require_digest", "needs a secret and versions = [3]; set both, or remove this key");
    }
}

pub(crate) fn site_rules(site: &SiteConfig, s: &Section<'_>) {
    let keys = [
        ("transport", site.transport != SiteTransport::Udp),
        ("digest", site.digest.is_some()),
        ("previous_secret", site.previous_secret.is_some()),
        ("cookie", site.cookie != CookieLength::default()),
        ("sequencing", site.sequencing),
        ("remote_end_id", site.remote_end_id.is_some()),
    ];
    common_rules(&site.versions, &keys, s);
    if site.versions.contains(&Version::V3) && site.call_number.is_some() {
        s.add_error("versions", "must be [2] with call_number, because outgoing calls need L2TPv2");
    }
    if site.versions.contains(&Version::V2) && site.transport == SiteTransport::Ip {
        s.add_error("transport", "\"ip\" needs versions = [3], because L2TPv2 works only over UDP");
    }
}

/// Checks `versions`, and rejects L2TPv3 keys if version 3 is disabled. `keys` lists those keys, each with
/// whether it is set.
fn common_rules(versions: &[Version], keys: &[(&str, bool)], s: &Section<'_>) {
    if !matches!(versions, [_] | [Version::V2, Version::V3] | [Version::V3, Version::V2]) {
        s.add_error("versions", "must be [2], [3] or [2, 3]");
    }
    for (key, _) in keys.iter().filter(|(_, is_set)| *is_set && !versions.contains(&Version::V3)) {
        s.add_error(key, "applies only to L2TPv3; add 3 to versions, or remove this key");
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::test_config::parse_whole;

    fn parse(lac: &str, site: &str) -> Result<Config, String> {
        let text = format!(
            "[[pool]]\nname = 'p'\nprefixes = ['100.64.0.0/24']\n[[lac]]\nname = 'l'\nhost_name = '*'\n{lac}\n\
             [[site]]\nname = 's'\nendpoints = ['192.0.2.8']\nuser = 'u'\npassword = 'p'\n{site}"
        );
        parse_whole(&text)
    }

    #[test]
    fn a_key_that_would_have_no_effect_is_an_error() {
        for (lac, site, error) in [
            ("versions = []", "", "must be [2], [3] or [2, 3]"),
            ("cookie = 8", "", "applies only to L2TPv3"),
            ("versions = [3]\ncookie = 6", "", "must be 0, 4 or 8"),
            (
                "versions = [2, 3]\nsecret = 's'\nrequire_digest = true",
                "",
                "needs a secret and versions = [3]",
            ),
            ("versions = [3]\nrequire_digest = true", "", "needs a secret and versions = [3]"),
            ("", "sequencing = true", "applies only to L2TPv3"),
            ("", "versions = [2, 3]\ntransport = 'ip'", "needs versions = [3]"),
        ] {
            let message = parse(lac, site).expect_err(error);
            assert!(message.contains(error), "{message}");
        }
    }

    #[test]
    fn raw_sockets_are_opened_only_where_they_can_be_used() {
        let cases = [
            ("", "versions = [3]"),
            ("versions = [3]\n[l2tp]\nover_ip = false", ""),
            ("versions = [2, 3]", ""),
            ("", "versions = [3]\ntransport = 'ip'"),
        ];
        assert_eq!(
            cases.map(|(lac, site)| parse(lac, site).expect("valid").uses_ip_transport()),
            [false, false, true, true]
        );
    }
}
