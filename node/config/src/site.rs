//! `[[site]]`: lines of our own to other sites, dialled from here.

use std::collections::HashSet;
use std::net::{IpAddr, Ipv4Addr};
use std::time::Duration;

use super::Secret;
use super::forward::ENDPOINTS_MAX;
use super::model::Config;
use super::networks::{Own, ROUTES_MAX};
use super::read::{Reader, Section};
use super::values::Name;
use crate::lns::endpoint::Endpoint;
use crate::lns::profile::Route;

/// Sites in all; each is looked at several times a second.
const SITES_MAX: usize = 1_024;
/// Octets of a password that any method can carry (RFC 1334 §2.2.1).
const PASSWORD_MAX: usize = 255;

/// `[[site]]`
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SiteConfig {
    /// Unique; the line is listed by it, and its tunnel remembers by it what it is for.
    pub name: String,
    /// Addresses or DNS names of the far end, the first one first.
    pub endpoints: Vec<Endpoint>,
    /// The tunnel's secret.
    pub secret: Option<Secret>,
    /// As we call ourselves there; `None`: as everywhere.
    pub host_name: Option<String>,
    /// From where the tunnel is opened; `None`: from the first address to which LACs dial.
    pub source: Option<IpAddr>,
    /// Who we are there.
    pub user: String,
    /// What proves it.
    pub password: Secret,
    /// The user as whom the far end dials in here, if it does: one of both lines is enough.
    pub peer_user: Option<String>,
    /// Our address on the line; `None`: the one that the far end gives.
    pub address: Option<Ipv4Addr>,
    /// Networks behind the far end.
    pub routes: Vec<Route>,
    /// What the line is held to.
    pub policy: Option<String>,
    /// Whether it carries IPv4.
    pub ipv4: bool,
    /// Whether it carries IPv6.
    pub ipv6: bool,
    /// Whether the far end is asked for a prefix.
    pub prefix: bool,
    /// After so much silence the far end is asked for a sign of life; after four times as much it counts as gone.
    pub keepalive: Duration,
}

/// Reads one.
pub(super) fn site(mut s: Section<'_>) -> SiteConfig {
    let name: Name<64> = s.required("name");
    let endpoints: Vec<Endpoint> = s.list("endpoints").unwrap_or_default();
    if !(1..=ENDPOINTS_MAX).contains(&endpoints.len()) {
        s.mistake("endpoints", "must list from 1 to 16 addresses of the remote site");
    }
    let user: Name<253> = s.required("user");
    if !s.has_secret("password", "password_file") {
        s.mistake("password", "is missing");
    }
    let password = s
        .secret("password", "password_file")
        .unwrap_or_else(|| Secret::new(""));
    if password.expose().len() > PASSWORD_MAX {
        s.mistake("password", "is longer than 255 bytes, the limit of PPP");
    }
    let config = SiteConfig {
        name: name.0,
        endpoints,
        secret: s.secret("secret", "secret_file"),
        host_name: s.optional::<Name<64>>("host_name").map(|name| name.0),
        source: s.optional("source"),
        user: user.0,
        password,
        peer_user: s.optional::<Name<253>>("peer_user").map(|user| user.0),
        address: s.optional("address"),
        routes: s.list("routes").unwrap_or_default(),
        policy: s.optional("policy"),
        ipv4: s.value("ipv4", true),
        ipv6: s.value("ipv6", true),
        prefix: s.value("prefix", false),
        keepalive: s.duration(
            "keepalive",
            Duration::from_secs(10),
            Duration::from_secs(1)..=Duration::from_secs(600),
        ),
    };
    if !config.ipv4 && !config.ipv6 {
        s.mistake(
            "ipv4",
            "ipv4 and ipv6 are both false, so the site would carry no traffic",
        );
    }
    if config.prefix && !config.ipv6 {
        s.mistake("prefix", "requires ipv6 = true");
    }
    if config.peer_user.as_ref() == Some(&config.user) {
        s.mistake(
            "peer_user",
            "must differ from user: if both sites dial, the two names decide which tunnel is kept",
        );
    }
    s.finish();
    config
}

/// Notes what single values cannot show.
pub(super) fn check(config: &Config, own: &Own, reader: &Reader) {
    if config.sites.len() > SITES_MAX {
        reader.mistake(
            "site",
            format!("there are more than {SITES_MAX} [[site]] sections"),
        );
    }
    let forwards: HashSet<&String> = config.forwards.iter().map(|forward| &forward.name).collect();
    let policies: HashSet<&String> = config.policies.iter().map(|policy| &policy.name).collect();
    let listen: HashSet<_> = config.node.listen.iter().collect();
    for (index, site) in config.sites.iter().enumerate() {
        let mistake = |key: &str, text: String| reader.mistake(&format!("site[{index}].{key}"), text);
        if forwards.contains(&site.name) {
            mistake(
                "name",
                format!("\"{}\" is already used by a [[forward]]", site.name),
            );
        }
        if super::forward::is_of_radius(&site.name) {
            mistake("name", super::forward::OF_RADIUS.to_owned());
        }
        let addresses = || site.endpoints.iter().filter_map(Endpoint::address);
        if let Some(own) = addresses().find(|end| listen.contains(end)) {
            mistake("endpoints", format!("{own} is this node's own listen address"));
        }
        let policy = site.policy.as_ref();
        if let Some(name) = policy.filter(|name| !policies.contains(name)) {
            mistake("policy", format!("there is no [[policy]] named \"{name}\""));
        }
        if site.routes.len() > ROUTES_MAX {
            mistake("routes", format!("has more than {ROUTES_MAX} routes"));
        }
        for (position, route) in site.routes.iter().enumerate().take(ROUTES_MAX) {
            let key = format!("routes[{position}]");
            let net = route.net;
            if let Some(end) = addresses().find(|end| net.contains(&end.ip())) {
                let end = end.ip();
                mistake(
                    &key,
                    format!("{net} contains {end}, the tunnel endpoint of this site"),
                );
            } else if let Some(why) = own.forbids(&net) {
                mistake(&key, format!("{net} cannot be routed to a remote site: {why}"));
            } else if site.routes[..position].iter().any(|earlier| earlier.net == net) {
                mistake(&key, format!("{net} is listed twice"));
            }
        }
    }
}

impl Config {
    /// The site with this name.
    pub fn site(&self, name: &str) -> Option<&SiteConfig> {
        self.sites.iter().find(|site| site.name == name)
    }
}

#[cfg(test)]
mod tests {
    use std::path::Path;

    use super::*;

    fn parse(keys: &str) -> Result<Config, String> {
        let text = format!(
            "[[pool]]\nname = \"p\"\nprefixes = [\"100.64.0.0/24\"]\n\
             [[forward]]\nname = \"taken\"\nrealms = [\"a\"]\nendpoints = [\"192.0.2.7\"]\n\
             [[site]]\nuser = \"us\"\npassword = \"x\"\n{keys}"
        );
        Config::parse(Path::new("h.toml"), &text, []).map_err(|error| error.to_string())
    }

    #[test]
    fn a_site_is_read() {
        let keys = "name = \"berlin\"\nendpoints = [\"192.0.2.8\"]\nroutes = [\"10.2.0.0/16\", \"2001:db8:2::/48\"]\n";
        let config = parse(keys).expect("it is right");
        let site = config.site("berlin").expect("it is there");
        assert_eq!(site.endpoints, ["192.0.2.8:1701".parse().expect("an address")]);
        assert_eq!((site.routes.len(), site.ipv4, site.prefix), (2, true, false));
    }

    #[test]
    fn mistakes_name_their_key() {
        let end = "endpoints = [\"192.0.2.8\"]\n";
        for (keys, said) in [
            ("name = \"a\"\n".to_owned(), "from 1 to 16 addresses"),
            (
                format!("name = \"taken\"\n{end}"),
                "is already used by a [[forward]]",
            ),
            (format!("name = \"radius:x\"\n{end}"), "RADIUS servers request"),
            (
                format!("name = \"a\"\n{end}routes = [\"192.0.2.0/24\"]\n"),
                "the tunnel endpoint of this site",
            ),
            (
                format!("name = \"a\"\n{end}routes = [\"100.64.0.0/16\"]\n"),
                "cannot be routed to a remote site",
            ),
            (
                format!("name = \"a\"\n{end}policy = \"none\"\n"),
                "there is no [[policy]]",
            ),
            (
                format!("name = \"a\"\n{end}peer_user = \"us\"\n"),
                "must differ from user",
            ),
            (
                format!("name = \"a\"\n{end}ipv4 = false\nipv6 = false\n"),
                "would carry no traffic",
            ),
        ] {
            let told = parse(&keys).map(|_| ()).expect_err(&keys);
            assert!(told.contains(said), "{keys}: {told}");
        }
    }
}
