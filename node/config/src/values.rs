//! Parses single values: addresses, prefixes, names and secrets.
//!
//! Each error says what the value must be. No error contains a secret.

pub(super) mod addresses;
pub mod community;
pub mod duration;
pub(super) mod member_address;
pub(crate) mod pattern;
pub mod pem;
pub mod reserved_networks;
pub(crate) mod secret;

use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr};
use std::path::PathBuf;
use std::str::FromStr;

use ipnet::{IpNet, Ipv4Net, Ipv6Net};
use tracing_subscriber::filter::Targets;

use super::keys::KeyValueType;
use super::load::read::{RawValue, Scalar};
use super::{Pattern, Secret};

/// An address with a port. Error messages suggest `STANDARD_PORT`, the port of the service that the key configures.
pub(crate) struct AddressWithPort<const STANDARD_PORT: u16>(pub SocketAddr);

impl<const STANDARD_PORT: u16> Scalar for AddressWithPort<STANDARD_PORT> {
    const KIND: KeyValueType = KeyValueType::Address;

    fn from_raw(raw: &RawValue) -> Result<Self, String> {
        let text = raw.text()?;
        // "::1:1701" is a valid IPv6 address, but was probably meant as an address with a port.
        let without_port = text.strip_suffix(&format!(":{STANDARD_PORT}"));
        let bare = without_port.into_iter().chain([text]).find_map(|text| text.parse::<IpAddr>().ok());
        match (text.parse::<SocketAddr>(), bare) {
            (Ok(address), _) if address.port() != 0 => Ok(Self(address)),
            (Ok(_), _) => Err(format!("\"{text}\" has port 0; use a fixed port, such as {STANDARD_PORT}")),
            (Err(_), Some(ip)) => Err(format!("needs a port: \"{}\"", SocketAddr::new(ip, STANDARD_PORT))),
            (Err(_), None) => Err(format!(
                "must be \"ADDRESS:PORT\", such as \"192.0.2.1:{STANDARD_PORT}\" or \"[2001:db8::1]:{STANDARD_PORT}\", \
                 not \"{text}\""
            )),
        }
    }
}

macro_rules! addresses {
    ($($type:ty => $parse:ident, $expected:literal;)*) => {$(
        impl Scalar for $type {
            const KIND: KeyValueType = KeyValueType::Address;

            fn from_raw(raw: &RawValue) -> Result<Self, String> {
                $parse(raw.text()?, $expected)
            }
        }
    )*};
}

addresses! {
    Ipv4Addr => parse_address, "an IPv4 address";
    Ipv6Addr => parse_address, "an IPv6 address";
    IpAddr => parse_address, "an IPv4 or IPv6 address";
    Ipv4Net => parse_prefix, "an IPv4 prefix such as \"100.64.0.0/16\"";
    Ipv6Net => parse_prefix, "an IPv6 prefix such as \"2001:db8::/48\"";
    IpNet => parse_address_or_prefix, "an address or a prefix such as \"192.0.2.0/24\"";
}

fn parse_address<T: FromStr>(text: &str, expected: &str) -> Result<T, String> {
    text.parse().map_err(|_| format!("must be {expected}, not \"{text}\""))
}

fn parse_prefix<T: FromStr + Copy + Into<IpNet>>(text: &str, expected: &str) -> Result<T, String> {
    let net: T = parse_address(text, expected)?;
    match net.into().trunc() {
        prefix if prefix == net.into() => Ok(net),
        prefix => Err(format!("\"{text}\" has host bits set; the prefix is \"{prefix}\"")),
    }
}

fn parse_address_or_prefix(text: &str, expected: &str) -> Result<IpNet, String> {
    text.parse::<IpAddr>().map(IpNet::from).or_else(|_| parse_prefix(text, expected))
}

/// The error for a `text` that is none of the `words`.
pub(crate) fn not_a_choice(words: &[&str], text: &str) -> String {
    let (last, others) = words.split_last().expect("there are several choices");
    format!("must be \"{}\" or \"{last}\", not \"{text}\"", others.join("\", \""))
}

impl Scalar for PathBuf {
    fn from_raw(raw: &RawValue) -> Result<Self, String> {
        let text = raw.text()?;
        let path = PathBuf::from(text);
        // Reject relative paths: started from another working directory, the daemon would open a different
        // data directory and miss its stored sessions.
        if path.is_absolute() { Ok(path) } else { Err(format!("must be an absolute path, not \"{text}\"")) }
    }

    fn show(&self) -> Option<String> {
        Some(self.display().to_string())
    }
}

impl Scalar for Secret {
    fn from_raw(raw: &RawValue) -> Result<Self, String> {
        match raw.text()? {
            "" => Err("must not be empty".to_owned()),
            text => Ok(Secret::new(text)),
        }
    }
}

impl Scalar for Pattern {
    fn from_raw(raw: &RawValue) -> Result<Self, String> {
        match raw.text()? {
            "" => Err("must not be empty; \"*\" matches any name".to_owned()),
            text => Ok(Pattern::new(text)),
        }
    }
}

/// A non-empty name of at most `N` bytes, without control characters.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct BoundedName<const N: usize>(pub String);

impl<const N: usize> Scalar for BoundedName<N> {
    fn from_raw(raw: &RawValue) -> Result<Self, String> {
        let text = raw.text()?;
        if text.is_empty() || text.len() > N || text.chars().any(char::is_control) {
            return Err(format!("must be 1 to {N} bytes long, without control characters"));
        }
        Ok(Self(text.to_owned()))
    }
}

/// The name of a network interface: 1 to 15 bytes, which is the kernel's limit.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct InterfaceName(pub String);

impl Scalar for InterfaceName {
    fn from_raw(raw: &RawValue) -> Result<Self, String> {
        let text = raw.text()?;
        let fits = |c: char| c.is_ascii_graphic() && !matches!(c, '/' | ':' | '%');
        match (1..=15).contains(&text.len()) && text.chars().all(fits) && text != "." && text != ".." {
            true => Ok(Self(text.to_owned())),
            false => Err(format!("must be an interface name of 1 to 15 characters, not \"{text}\"")),
        }
    }
}

/// A file mode in octal that grants access only to the owner and optionally the group.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct SocketMode(pub u32);

impl Scalar for SocketMode {
    const KIND: KeyValueType = KeyValueType::Choice(&["0600", "0660"]);

    fn from_raw(raw: &RawValue) -> Result<Self, String> {
        let text = raw.text()?;
        match u32::from_str_radix(text, 8) {
            Ok(mode) if mode & !0o660 == 0 && mode & 0o600 == 0o600 => Ok(Self(mode)),
            _ => Err(format!("must be \"0600\" (owner only) or \"0660\" (owner and group), not \"{text}\"")),
        }
    }
}

/// The levels, and an example of directives.
const LOG_LEVELS: &[&str] =
    &["error", "warn", "info", "debug", "trace", "off", "info,holdfast::actors=debug"];

/// Directives for `tracing`'s filter.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct LogLevel(pub String);

impl Scalar for LogLevel {
    const KIND: KeyValueType = KeyValueType::OpenChoice(LOG_LEVELS);

    fn from_raw(raw: &RawValue) -> Result<Self, String> {
        let text = raw.text()?;
        let error = || {
            format!(
                "must be error, warn, info, debug, trace, off or directives such as \"info,holdfast::actors=debug\", \
                 not \"{text}\""
            )
        };
        // The filter would treat a single unknown word as a target name, and enable all levels for that
        // target.
        let plain = !text.contains(['=', ',', '[', ':']);
        if plain && !LOG_LEVELS.contains(&text.to_ascii_lowercase().as_str()) {
            return Err(error());
        }
        // Use Targets and not EnvFilter, whose regular expressions can take minutes to compile.
        text.parse::<Targets>().map(|_| Self(text.to_owned())).map_err(|_| error())
    }
}
