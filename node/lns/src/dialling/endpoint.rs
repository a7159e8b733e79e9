//! Parses the endpoint of a remote LNS from the configuration or RADIUS: an address or a DNS name, with an
//! optional port.

use std::fmt::{self, Debug, Display};
use std::net::{IpAddr, SocketAddr};
use std::str::FromStr;
use std::sync::Arc;

use holdfast_protocol::iana::UDP_PORT;

/// Maximum length of a DNS name in bytes (RFC 1035 §2.3.4).
const NAME_MAX: usize = 253;

/// An LNS that can be dialled.
#[derive(Clone, PartialEq, Eq)]
pub enum LnsAddressOrHostname {
    /// An IP address and port.
    Address(SocketAddr),
    /// A DNS name, which is resolved when a tunnel is needed.
    Name {
        /// The name in lower case.
        host: Arc<str>,
        /// The UDP port, used with every address that the name resolves to.
        port: u16,
    },
}

/// Why a text is not an [`LnsAddressOrHostname`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ParseEndpointError {
    /// The text is neither an address nor a DNS name.
    Syntax,
    /// The address or the port cannot be the destination of a tunnel.
    NoDestination,
}

impl LnsAddressOrHostname {
    /// Returns the address, or `None` for a DNS name.
    pub fn address(&self) -> Option<SocketAddr> {
        match self {
            Self::Address(address) => Some(*address),
            Self::Name { .. } => None,
        }
    }

    /// Returns the DNS name, or `None` for an address.
    pub fn host(&self) -> Option<&Arc<str>> {
        match self {
            Self::Address(_) => None,
            Self::Name { host, .. } => Some(host),
        }
    }

    /// The port that the SCCRQ is sent to.
    pub fn port(&self) -> u16 {
        match self {
            Self::Address(address) => address.port(),
            Self::Name { port, .. } => *port,
        }
    }
}

impl FromStr for LnsAddressOrHostname {
    type Err = ParseEndpointError;

    fn from_str(text: &str) -> Result<Self, ParseEndpointError> {
        let bare = text.strip_prefix('[').and_then(|rest| rest.strip_suffix(']'));
        let without_port = bare.unwrap_or(text).parse();
        let without_port = without_port.map(|ip: IpAddr| SocketAddr::new(ip, UDP_PORT));
        let endpoint = match without_port.or_else(|_| text.parse()) {
            Ok(address) if is_unicast(address.ip()) => Self::Address(address),
            Ok(_) => return Err(ParseEndpointError::NoDestination),
            Err(_) => parse_dns_endpoint(text).ok_or(ParseEndpointError::Syntax)?,
        };
        match endpoint.port() {
            0 => Err(ParseEndpointError::NoDestination),
            _ => Ok(endpoint),
        }
    }
}

impl Display for LnsAddressOrHostname {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Address(address) => Display::fmt(address, f),
            Self::Name { host, port } => write!(f, "{host}:{port}"),
        }
    }
}

/// Must match [`Display`]: cluster members compare their settings by hashing this text, and earlier releases
/// print a plain address this way.
impl Debug for LnsAddressOrHostname {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        Display::fmt(self, f)
    }
}

/// Returns whether this address can be the destination of a tunnel.
pub fn is_unicast(ip: IpAddr) -> bool {
    !ip.is_unspecified() && !ip.is_multicast() && ip != IpAddr::from([255; 4])
}

/// Returns whether `text` consists of DNS labels of letters, digits, `-` and `_`. The last label must contain
/// a letter, to reject mistyped IP addresses.
pub fn is_host_name(text: &str) -> bool {
    let mut labels = text.strip_suffix('.').unwrap_or(text).split('.');
    let is_label = |label: &str| {
        (1..=63).contains(&label.len())
            && !label.starts_with('-')
            && !label.ends_with('-')
            && label.chars().all(|c| c.is_ascii_alphanumeric() || matches!(c, '-' | '_'))
    };
    text.len() <= NAME_MAX
        && labels.clone().all(is_label)
        && labels.next_back().is_some_and(|last| last.contains(|c: char| c.is_ascii_alphabetic()))
}

fn parse_dns_endpoint(text: &str) -> Option<LnsAddressOrHostname> {
    let (host, port) = match text.split_once(':') {
        Some((host, port)) => (host, port.parse().ok()?),
        None => (text, UDP_PORT),
    };
    is_host_name(host).then(|| LnsAddressOrHostname::Name { host: host.to_ascii_lowercase().into(), port })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn parses_addresses_and_hostnames_with_and_without_a_port() {
        for (text, expected) in [
            ("192.0.2.1", Ok("192.0.2.1:1701")),
            ("192.0.2.1:1702", Ok("192.0.2.1:1702")),
            ("2001:db8::1", Ok("[2001:db8::1]:1701")),
            ("[2001:db8::1]", Ok("[2001:db8::1]:1701")),
            ("[2001:db8::1]:1702", Ok("[2001:db8::1]:1702")),
            ("LNS.Example", Ok("lns.example:1701")),
            ("lns.example.:1702", Ok("lns.example.:1702")),
            ("192.0.2.300", Err(ParseEndpointError::Syntax)),
            ("lns example", Err(ParseEndpointError::Syntax)),
            ("lns.example:70000", Err(ParseEndpointError::Syntax)),
            ("", Err(ParseEndpointError::Syntax)),
            ("0.0.0.0", Err(ParseEndpointError::NoDestination)),
            ("224.0.0.1", Err(ParseEndpointError::NoDestination)),
            ("lns.example:0", Err(ParseEndpointError::NoDestination)),
        ] {
            let parsed = text.parse::<LnsAddressOrHostname>().map(|endpoint| endpoint.to_string());
            assert_eq!(parsed, expected.map(str::to_owned), "{text}");
        }
    }
}
