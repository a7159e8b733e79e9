//! The `address` of a RADIUS server, which may be a DNS name.

use std::collections::BTreeSet;
use std::fmt;
use std::net::IpAddr;
use std::str::FromStr;
use std::sync::Arc;

use holdfast_lns::dialling::endpoint::is_host_name;

use crate::Config;
use crate::load::read::{RawValue, Reader, Scalar};

/// A RADIUS server as the file gives it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum RadiusHost {
    Address(IpAddr),
    /// In lower case.
    Name(Arc<str>),
}

impl RadiusHost {
    pub fn name(&self) -> Option<&Arc<str>> {
        match self {
            Self::Address(_) => None,
            Self::Name(name) => Some(name),
        }
    }
}

impl FromStr for RadiusHost {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        match text.parse() {
            Ok(address) => Ok(Self::Address(address)),
            Err(_) if is_host_name(text) => Ok(Self::Name(text.to_ascii_lowercase().into())),
            Err(_) => {
                Err(format!("must be an IPv4 or IPv6 address or a DNS name, without a port, not \"{text}\""))
            }
        }
    }
}

impl fmt::Display for RadiusHost {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Address(address) => address.fmt(f),
            Self::Name(name) => name.fmt(f),
        }
    }
}

impl Scalar for RadiusHost {
    fn from_raw(raw: &RawValue) -> Result<Self, String> {
        raw.text()?.parse()
    }
}

impl Config {
    /// The DNS names of the RADIUS servers.
    pub fn radius_names(&self) -> BTreeSet<Arc<str>> {
        self.radius.iter().filter_map(|server| server.host.name().cloned()).collect()
    }

    /// The addresses of all RADIUS servers.
    pub(crate) fn radius_addresses(&self) -> impl Iterator<Item = IpAddr> {
        self.radius.iter().flat_map(|server| server.addresses.iter().copied())
    }

    /// The addresses that a server's name had at its last successful lookup.
    pub fn addresses_of_radius(&self, name: &Arc<str>) -> &[IpAddr] {
        self.radius
            .iter()
            .find(|server| server.host.name() == Some(name))
            .map_or(&[], |server| &server.addresses)
    }

    pub fn set_addresses_of_radius(&mut self, name: &Arc<str>, addresses: &[IpAddr]) {
        for server in self.radius.iter_mut().filter(|server| server.host.name() == Some(name)) {
            server.addresses = addresses.to_vec();
        }
    }
}

/// A reseller's CoA client is recognized by its server's address, so its DNS must not be able to change that.
pub(crate) fn check(config: &Config, reader: &Reader) {
    for (index, server) in config.radius.iter().enumerate().filter(|(_, server)| server.host.name().is_some())
    {
        if config.is_foreign_group(&server.group) && !config.coa.policy.clients.is_empty() {
            let text = "must be an IP address, because it limits the CoA client at that address to the sessions of this \
                        group; if the server is your own, list its group in [aaa] radius";
            reader.mistake(&format!("radius[{index}].address"), text);
        }
    }
}

#[cfg(test)]
mod tests {
    use std::path::Path;

    use crate::{Config, ReloadDiff, Transport, test_config};

    const NAMED: &str = "[[radius]]\naddress = 'RADIUS.isp.example.'\nsecret = 's'\n";

    #[test]
    fn addresses_of_a_name_are_closed_to_subscribers_survive_a_reload_and_are_no_change() {
        let (file, address) = (test_config::with(NAMED), "192.0.2.9".parse().unwrap());
        let mut running = file.clone();
        running.set_addresses_of_radius(&"radius.isp.example.".into(), &[address]);
        assert!(running.closed_ports().iter().any(|port| port.host == address));
        let diff = ReloadDiff::between(&running, &file);
        assert_eq!((&diff.config.radius[0].addresses[..], diff.applied.len()), (&[address][..], 0));
    }

    #[test]
    fn certificate_must_have_the_name() {
        let config = test_config::with(&format!(
            "{NAMED}transport = 'tls'\nca = '/a'\ncertificate = '/c'\nkey = '/k'\n"
        ));
        let Transport::Tls(tls) = &config.radius[0].transport else { panic!("not TLS") };
        assert_eq!(tls.server_name.as_deref(), Some("radius.isp.example"));
    }

    #[test]
    fn resellers_server_needs_an_address_beside_coa_clients() {
        let text = format!(
            "[[pool]]\nname = 'p'\nprefixes = ['100.64.0.0/24']\n[[lac]]\nname = 'a'\nhost_name = '*'\nradius = ['other']\n\
             {NAMED}group = 'other'\n"
        );
        let parse = |more: &str| Config::parse(Path::new("h.toml"), &format!("{text}{more}"), []);
        parse("").unwrap();
        let error = parse("[[coa_client]]\naddress = '192.0.2.9'\nsecret = 's'\n").unwrap_err().to_string();
        assert!(error.contains("radius[0].address: must be an IP address"), "{error}");
    }
}
