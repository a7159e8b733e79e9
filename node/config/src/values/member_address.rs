//! The address of a cluster member: an IP address, or a DNS name whose address may change.

use std::fmt::{self, Debug, Display};
use std::net::{IpAddr, SocketAddr};
use std::str::FromStr;

use holdfast_lns::dialling::endpoint::is_host_name;

use crate::sections::cluster::PORT;

/// The value of `[[member]] address`.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord)]
pub enum MemberAddress {
    At(SocketAddr),
    /// A DNS name, which is resolved for each new connection.
    Named {
        host: String,
        port: u16,
    },
}

impl MemberAddress {
    /// Returns the IP address, or `None` for a DNS name.
    pub fn ip(&self) -> Option<IpAddr> {
        match self {
            Self::At(address) => Some(address.ip()),
            Self::Named { .. } => None,
        }
    }

    pub fn port(&self) -> u16 {
        match self {
            Self::At(address) => address.port(),
            Self::Named { port, .. } => *port,
        }
    }
}

impl From<SocketAddr> for MemberAddress {
    fn from(address: SocketAddr) -> Self {
        Self::At(address)
    }
}

impl Display for MemberAddress {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::At(address) => Display::fmt(address, f),
            Self::Named { host, port } => write!(f, "{host}:{port}"),
        }
    }
}

/// Must equal [`Display`]: members compare digests of this text, and older releases format a plain address
/// like that.
impl Debug for MemberAddress {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        Display::fmt(self, f)
    }
}

impl FromStr for MemberAddress {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let no_port = |text: &str| format!("\"{text}\" has port 0; use {PORT}");
        if let Ok(address) = text.parse::<SocketAddr>() {
            return match address.port() {
                0 => Err(no_port(text)),
                _ => Ok(Self::At(address)),
            };
        }
        if let Ok(ip) = text.parse::<IpAddr>() {
            return Err(format!("needs a port: \"{}\"", SocketAddr::new(ip, PORT)));
        }
        let form = || {
            format!(
                "must be \"ADDRESS:PORT\" or \"NAME:PORT\", such as \"10.0.0.1:{PORT}\" or \"lns-1.isp.example:{PORT}\", not \"{text}\""
            )
        };
        let Some((host, port)) = text.rsplit_once(':') else {
            return Err(match is_host_name(text) {
                true => format!("needs a port: \"{text}:{PORT}\""),
                false => form(),
            });
        };
        match port.parse() {
            _ if !is_host_name(host) => Err(form()),
            Ok(0) => Err(no_port(text)),
            Ok(port) => Ok(Self::Named { host: host.to_lowercase(), port }),
            Err(_) => Err(form()),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn parses_ip_addresses_and_dns_names_with_ports() {
        let parse = |text: &str| text.parse::<MemberAddress>().map(|address| address.to_string());
        for text in ["10.0.0.1:1710", "[2001:db8::1]:1710", "lns-0.lns.isp.svc:1710", "lns_2:99"] {
            assert_eq!(parse(text).as_deref(), Ok(text));
        }
        assert_eq!(parse("LNS-1.Example.:1710").as_deref(), Ok("lns-1.example.:1710"));
        for (text, expected) in [
            ("10.0.0.1", "needs a port: \"10.0.0.1:1710\""),
            ("2001:db8::1", "needs a port: \"[2001:db8::1]:1710\""),
            ("lns-1", "needs a port: \"lns-1:1710\""),
            ("lns-1:0", "port 0"),
            ("10.0.0.1:0", "port 0"),
            ("10.0.0.300:1710", "must be"),
            ("lns 1:1710", "must be"),
            ("-a:1710", "must be"),
            (":1710", "must be"),
            ("lns-1:port", "must be"),
            ("", "must be"),
        ] {
            let error = parse(text).expect_err(text);
            assert!(error.contains(expected), "{text}: {error}");
        }
    }
}
