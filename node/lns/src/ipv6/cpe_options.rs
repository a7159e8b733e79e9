//! The options by which a CPE finds the ISP's services, above all those that carry its IPv4 over IPv6.

use std::fmt;
use std::net::Ipv6Addr;
use std::str::FromStr;

use ipnet::Ipv6Net;

/// OPTION_AFTR_NAME (RFC 6334).
pub const AFTR_NAME: u16 = 64;

/// The options of a policy.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct CpeOptions {
    /// The DS-Lite tunnel endpoint.
    pub aftr_name: Option<DomainName>,
    /// The prefix for Router Advertisements.
    pub nat64_prefix: Option<Nat64Prefix>,
    /// Any other DHCPv6 options.
    pub dhcp: Vec<DhcpOption>,
}

impl CpeOptions {
    /// The DHCPv6 options of a policy may have this many bytes. A reply then has room for them beside the longest DUID,
    /// and as many addresses, prefixes and DNS servers as a session can have.
    pub const DHCP_BYTES_MAX: usize = 512;

    /// The DHCPv6 options. `aftr_name` replaces the policy's.
    pub fn dhcp_options(&self, aftr_name: Option<&DomainName>) -> Vec<DhcpOption> {
        let aftr = aftr_name.or(self.aftr_name.as_ref());
        let aftr = aftr.map(|name| DhcpOption { code: AFTR_NAME, value: name.to_wire() });
        aftr.into_iter().chain(self.dhcp.iter().cloned()).collect()
    }
}

/// A fully qualified domain name, without the final dot.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct DomainName(String);

impl DomainName {
    /// Decodes uncompressed labels (RFC 1035 §3.1).
    pub fn from_wire(mut octets: &[u8]) -> Option<Self> {
        let mut labels = Vec::new();
        while let [length @ 1..=u8::MAX, rest @ ..] = octets {
            let label;
            (label, octets) = rest.split_at_checked(usize::from(*length))?;
            labels.push(str::from_utf8(label).ok()?);
        }
        labels.join(".").parse().ok().filter(|_| octets.len() <= 1)
    }

    fn to_wire(&self) -> Vec<u8> {
        let labels = self.0.split('.').flat_map(|label| [label.len() as u8].into_iter().chain(label.bytes()));
        labels.chain([0]).collect()
    }
}

impl FromStr for DomainName {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let name = text.strip_suffix('.').unwrap_or(text);
        let is_label = |label: &str| {
            let is_allowed = |byte: u8| byte.is_ascii_alphanumeric() || b"-_".contains(&byte);
            (1..=63).contains(&label.len()) && label.bytes().all(is_allowed)
        };
        let is_address = name.bytes().all(|byte| byte.is_ascii_digit() || byte == b'.');
        match name.len() <= 253 && name.split('.').all(is_label) && !is_address {
            true => Ok(Self(name.to_owned())),
            false => Err(format!("must be a DNS name such as \"aftr.isp.example\", not {text:?}")),
        }
    }
}

impl fmt::Display for DomainName {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.fmt(f)
    }
}

/// The prefix behind which a NAT64 has the IPv4 internet (RFC 6052).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Nat64Prefix {
    pub(super) net: Ipv6Net,
    /// The Prefix Length Code (RFC 8781 §4).
    pub(super) length_code: u16,
}

impl FromStr for Nat64Prefix {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let net = text.parse::<Ipv6Net>().ok().filter(|net| *net == net.trunc());
        let net =
            net.ok_or_else(|| format!("must be an IPv6 prefix such as \"64:ff9b::/96\", not {text:?}"))?;
        let code = [96, 64, 56, 48, 40, 32].iter().position(|length| *length == net.prefix_len());
        let code =
            code.ok_or_else(|| format!("{net} must have a prefix length of 96, 64, 56, 48, 40 or 32"))?;
        Ok(Self { net, length_code: code as u16 })
    }
}

impl fmt::Display for Nat64Prefix {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.net.fmt(f)
    }
}

/// A DHCPv6 option that the server passes on without knowing it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct DhcpOption {
    /// The option's number.
    pub code: u16,
    /// Its content, without the number and the length.
    pub value: Vec<u8>,
}

/// Parses `NUMBER TYPE VALUE`.
impl FromStr for DhcpOption {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        fn first_word(text: &str) -> (&str, &str) {
            text.trim().split_once(char::is_whitespace).unwrap_or((text.trim(), ""))
        }
        let (code, rest) = first_word(text);
        let (kind, rest) = first_word(rest);
        let wrong = || {
            format!(
                "must be the option's number, its type (hex, text, address or domain) and its value, such as \
                 \"24 domain isp.example\", not {text:?}"
            )
        };
        let code = match code.parse().map_err(|_| wrong())? {
            23 => {
                return Err(
                    "option 23 comes from [ppp] dns6 or from RADIUS; set the DNS servers there".into()
                );
            }
            AFTR_NAME => return Err("option 64 has its own key; set aftr_name instead".into()),
            code @ (0..=9 | 11..=14 | 18..=20 | 25 | 26 | 67) => {
                return Err(format!("option {code} is part of the DHCPv6 exchange, and cannot be set"));
            }
            code => code,
        };
        let words = rest.split_whitespace();
        let address = |word: &str| match word.parse::<Ipv6Addr>() {
            Ok(address) => Ok(address.octets().to_vec()),
            Err(_) => Err(format!("option {code}: {word:?} is not an IPv6 address")),
        };
        let domain = |word: &str| word.parse::<DomainName>().map(|name| name.to_wire());
        let value = match kind.to_ascii_lowercase().as_str() {
            "hex" => hex::decode(
                String::from_iter(words.map(|word| word.trim_start_matches("0x"))).replace(':', ""),
            )
            .map_err(|_| format!("option {code}: the value must be pairs of hexadecimal digits"))?,
            _ if rest.is_empty() => return Err(wrong()),
            "text" => rest.trim().into(),
            "address" => words.map(address).collect::<Result<Vec<_>, _>>()?.concat(),
            "domain" => words.map(domain).collect::<Result<Vec<_>, _>>()?.concat(),
            _ => return Err(wrong()),
        };
        Ok(Self { code, value })
    }
}

impl fmt::Display for DhcpOption {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} hex {}", self.code, hex::encode(&self.value))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn domain_name_is_read_as_text_and_as_labels() {
        let name: DomainName = "aftr.isp.example.".parse().expect("a name");
        assert_eq!(name.to_wire(), b"\x04aftr\x03isp\x07example\0");
        assert_eq!(DomainName::from_wire(&name.to_wire()), Some(name.clone()));
        assert_eq!(DomainName::from_wire(b"\x04aftr\x03isp\x07example"), Some(name));
        for octets in [&b"\x04aftr\x09isp\0"[..], b"\x01a\0\x01b\0", b"\0", b"\x03a b\0"] {
            assert_eq!(DomainName::from_wire(octets), None, "{octets:?}");
        }
        for text in ["", "a..b", "2001:db8::1", "192.0.2.1", "a b", &"a".repeat(64)] {
            assert!(text.parse::<DomainName>().is_err(), "{text}");
        }
    }

    #[test]
    fn option_is_read_in_each_type() {
        let read = |text: &str| text.parse::<DhcpOption>().map(|option| option.to_string());
        for (text, expected) in [
            ("95 hex 0059 00:0d 0xFF", "95 hex 0059000dff"),
            (" 41  TEXT  a b ", "41 hex 612062"),
            ("24 domain a.b c", "24 hex 0161016200016300"),
            ("31 address ::1", "31 hex 00000000000000000000000000000001"),
            ("1000 hex", "1000 hex "),
        ] {
            assert_eq!(read(text).as_deref(), Ok(expected));
        }
        for (text, expected) in [
            ("95 0059", "its type"),
            ("95 hex 005", "pairs of hexadecimal"),
            ("70000 hex 00", "the option's number"),
            ("24 domain", "its value"),
            ("31 address 192.0.2.1", "not an IPv6 address"),
            ("3 hex 00", "cannot be set"),
            ("23 address ::1", "dns6"),
            ("64 domain a.b", "aftr_name"),
        ] {
            assert!(read(text).is_err_and(|error| error.contains(expected)), "{text}: {:?}", read(text));
        }
    }

    #[test]
    fn nat64_prefix_has_one_of_six_lengths() {
        let code = |text: &str| text.parse::<Nat64Prefix>().map(|prefix| prefix.length_code).ok();
        assert_eq!(["64:ff9b::/96", "2001:db8::/64", "2001:db8::/32"].map(code), [Some(0), Some(1), Some(5)]);
        assert_eq!(["64:ff9b::/95", "64:ff9b::1/96", "10.0.0.0/32"].map(code), [None; 3]);
    }
}
