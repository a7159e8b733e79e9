//! Looks up the DNS names of RADIUS servers.

use std::collections::BTreeMap;
use std::net::IpAddr;
use std::sync::{Arc, mpsc};
use std::time::{Duration, Instant};

use holdfast_config::Config;
use holdfast_io::resolver;

/// Longer than the system's resolver needs to fall back to its last name server.
pub const LOOKUP_TIMEOUT: Duration = Duration::from_secs(20);
/// For a start or a reload, which must not hang with the DNS. The daemon repeats a failed lookup.
pub const SHORT_TIMEOUT: Duration = Duration::from_secs(2);
/// Each address gets its own sockets.
const ADDRESSES_MAX: usize = 16;

/// For each name, its sorted addresses or why it has none.
#[derive(Debug)]
pub struct Lookups(pub BTreeMap<Arc<str>, Result<Vec<IpAddr>, String>>);

impl Lookups {
    /// Blocks for at most `timeout`.
    pub fn of(config: &Config, timeout: Duration) -> Self {
        let ((sender, results), deadline) = (mpsc::channel(), Instant::now() + timeout);
        let mut all = BTreeMap::new();
        for name in config.radius_names() {
            let (sender, key) = (sender.clone(), name.clone());
            let started =
                resolver::resolve(name.clone(), move |result| _ = sender.send((key, result.map(usable))));
            all.insert(
                name,
                Err(started.map_or_else(|it| it.to_string(), |()| "the DNS server does not answer".into())),
            );
        }
        drop(sender);
        all.extend(std::iter::from_fn(|| {
            results.recv_timeout(deadline.saturating_duration_since(Instant::now())).ok()
        }));
        Self(all)
    }

    /// A name whose lookup has failed keeps its addresses.
    pub fn apply(&self, config: &mut Config) {
        for (name, addresses) in self.found() {
            config.set_addresses_of_radius(name, addresses);
        }
    }

    pub fn changes(&self, config: &Config) -> bool {
        self.found().any(|(name, addresses)| config.addresses_of_radius(name) != addresses)
    }

    /// Each name that has failed, and a sentence about it.
    pub fn errors(&self) -> impl Iterator<Item = (&Arc<str>, String)> {
        self.0.iter().filter_map(|(name, result)| {
            Some((name, format!("cannot resolve the RADIUS server {name}: {}", result.as_ref().err()?)))
        })
    }

    fn found(&self) -> impl Iterator<Item = (&Arc<str>, &[IpAddr])> {
        self.0.iter().filter_map(|(name, result)| Some((name, result.as_deref().ok()?)))
    }
}

/// The resolver lists the family that this host can use first (RFC 6724). The other would be a server that is always down.
fn usable(mut addresses: Vec<IpAddr>) -> Vec<IpAddr> {
    let family = addresses.first().map(IpAddr::is_ipv4);
    addresses.retain(|address| Some(address.is_ipv4()) == family);
    addresses.sort();
    addresses.dedup();
    addresses.truncate(ADDRESSES_MAX);
    addresses
}

#[cfg(test)]
mod tests {
    use super::*;

    fn addresses(text: &str) -> Vec<IpAddr> {
        text.split(' ').map(|it| it.parse().unwrap()).collect()
    }

    #[test]
    fn order_of_the_answer_does_not_matter_and_one_family_is_used() {
        assert_eq!(
            usable(addresses("10.0.0.2 2001:db8::1 10.0.0.1 10.0.0.2")),
            addresses("10.0.0.1 10.0.0.2")
        );
    }

    #[test]
    fn failed_lookup_keeps_the_last_addresses() {
        let text = "[[pool]]\nname = 'p'\nprefixes = ['100.64.0.0/24']\n[[lac]]\nname = 'a'\nhost_name = '*'\n\
                    [[radius]]\naddress = 'localhost'\nsecret = 's'\n";
        let mut config = Config::parse("h.toml".as_ref(), text, []).unwrap();
        let found = Lookups::of(&config, LOOKUP_TIMEOUT);
        assert!(found.changes(&config));
        found.apply(&mut config);
        let failed = Lookups([("localhost".into(), Err("no answer".to_owned()))].into());
        assert!(!found.changes(&config) && !failed.changes(&config));
        failed.apply(&mut config);
        assert!(config.radius[0].addresses[0].is_loopback());
    }
}
