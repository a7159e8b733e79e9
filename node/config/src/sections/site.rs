//! `[[site]]`: site-to-site tunnels that this node dials.

use std::collections::HashSet;
use std::net::{IpAddr, Ipv4Addr};
use std::time::Duration;

use holdfast_lns::dialling::endpoint::LnsAddressOrHostname;
use holdfast_lns::rows::v3::CookieLength;
use holdfast_lns::subscriber_profile::Route;

use super::forward::ENDPOINTS_MAX;
use crate::keys::{duration, list, name, secret, section, value};
use crate::load::read::{Reader, Section};
use crate::model::Config;
use crate::values::duration::{MINUTE, SECOND};
use crate::values::reserved_networks::{InfrastructureAddresses, ROUTES_MAX};
use crate::{Digest, Mppe, PeerIpsec, Secret, SiteTransport, Version};

/// The maximum number of sites. Each site is polled several times per second.
const SITES_MAX: usize = 1_024;
/// The longest password, in bytes, that every authentication method supports (RFC 1334 §2.2.1).
const PASSWORD_MAX: usize = 255;

section! {
    /// `[[site]]`: a remote site that Holdfast dials as LAC and PPP client.
    pub struct SiteConfig {
        /// Name of the site. It must be unique among `[[site]]` and `[[forward]]` sections.
        name: String = name::<64>().example("berlin").required().personal(),
        /// 1 to 16 addresses or DNS names of the remote site.
        endpoints: Vec<LnsAddressOrHostname> = list().example("198.51.100.1, 198.51.100.2:1701")
            .unset("required unless `lac` is set", Vec::new()).personal(),
        /// Reach the site by an [outgoing call](sites.md#call-a-site) to this number.
        call_number: Option<String> = name::<64>().example("030123456").optional("none").personal(),
        /// Place the outgoing call through a tunnel that a LAC of this `[[lac]]` has opened, instead of
        /// opening a tunnel to `endpoints`.
        lac: Option<String> = name::<64>().example("far").optional("none").public(),
        /// The tunnel secret shared with the remote site. Both ends authenticate each other with it.
        secret: Option<Secret> = secret("secret_file", "berlin", "tunnel secret")
            .example("a long random secret").optional("none"),
        /// The Host Name AVP that Holdfast sends to the remote site.
        host_name: Option<String> = name::<64>().example("munich").optional("as in `[node]`").personal(),
        /// Source address of the tunnel to the remote site. The default comes from `[anycast] addresses`, or
        /// else from `[node] listen`.
        source: Option<IpAddr> = value().example("192.0.2.1").optional("the first address that LACs dial").public(),
        /// The PPP user name with which Holdfast logs in at the remote site.
        user: String = name::<253>().example("munich").required().listed_after("endpoints").personal(),
        /// The PPP password with which Holdfast logs in at the remote site, at most 255 bytes.
        password: Secret = secret("password_file", "munich", "PPP password").example("a long password")
            .required_or(Secret::new("")).listed_after("user"),
        /// The user name with which the remote site logs in here, [if both ends
        /// dial](sites.md#if-both-ends-dial). It must differ from `user`.
        peer_user: Option<String> = name::<253>().example("berlin").optional("none").personal(),
        /// A fixed local IPv4 address for the PPP link.
        address: Option<Ipv4Addr> = value().example("10.0.0.2").optional("assigned by the remote site").personal(),
        /// Networks behind the remote site, at most 64, each optionally followed by a space and a metric.
        routes: Vec<Route> = list().example("10.20.0.0/16 1").default("").personal(),
        /// The `[[policy]]` for the traffic of this site.
        policy: Option<String> = value().example("fibre").optional("none").public(),
        /// With `"routed"`, a new tunnel to the remote site uses only an [IPsec interface](ipsec.md#routed-mode).
        ipsec: PeerIpsec = value().default("off"),
        /// Whether the session to the remote site is encrypted with [MPPE](ipsec.md#mppe). The remote site must
        /// request MS-CHAPv2.
        mppe: Mppe = value().default("off"),
        /// The L2TP version of new tunnels. With `[2, 3]`, Holdfast offers both, and the remote site chooses. See
        /// [L2TPv3](l2tpv3.md#dial-a-site).
        versions: Vec<Version> = list().example("2, 3").default("2").public(),
        /// In L2TPv3, `"ip"` uses IP protocol 115 instead of UDP. This needs `CAP_NET_RAW`.
        transport: SiteTransport = value().default("udp"),
        /// In L2TPv3, the digest of control messages. Without a secret it is only a checksum. With a secret and
        /// `"none"`, Holdfast uses the challenge of L2TPv2.
        digest: Option<Digest> = value().optional("`\"md5\"` with a secret, else `\"none\"`"),
        /// In L2TPv3, the secret that `secret` replaces. Holdfast signs with both and accepts either.
        previous_secret: Option<Secret> = secret("previous_secret_file", "berlin", "previous tunnel secret").example("old").optional("none"),
        /// In L2TPv3, the length of the cookie that the remote site must send: 0, 4 or 8 bytes.
        cookie: CookieLength = value().default(0).public(),
        /// In L2TPv3, whether to ask for the default sublayer with sequence numbers.
        sequencing: bool = value().default(false),
        /// In L2TPv3, the name of the circuit. A decimal number is sent as 4 bytes, as Cisco expects, and
        /// anything else as text.
        remote_end_id: Option<String> = name::<253>().example("1234").optional("`user`").personal(),
        /// Whether the site-to-site tunnel carries IPv4.
        ipv4: bool = value().default(true),
        /// Whether the site-to-site tunnel carries IPv6.
        ipv6: bool = value().default(true),
        /// Whether to request an IPv6 prefix from the remote site by DHCPv6 prefix delegation.
        prefix: bool = value().default(false),
        /// Holdfast sends an LCP Echo-Request when it has received nothing from the remote site for this
        /// long. The site is declared down when nothing has arrived for four intervals.
        keepalive: Duration = duration(SECOND..=10 * MINUTE).default("10s").public(),
    }
}

pub(crate) fn site_rules(config: &mut SiteConfig, s: &Section<'_>) {
    if config.lac.is_some() {
        lac_rules(config, s);
    } else if !(1..=ENDPOINTS_MAX).contains(&config.endpoints.len()) {
        s.add_error("endpoints", "must list from 1 to 16 addresses of the remote site");
    }
    super::v3::site_rules(config, s);
    if config.password.expose().len() > PASSWORD_MAX {
        s.add_error("password", "is longer than 255 bytes, the limit of PPP");
    }
    if !config.ipv4 && !config.ipv6 {
        s.add_error("ipv4", "ipv4 and ipv6 are both false, so the site would carry no traffic");
    }
    if config.prefix && !config.ipv6 {
        s.add_error("prefix", "requires ipv6 = true");
    }
    if config.peer_user.as_ref() == Some(&config.user) {
        s.add_error(
            "peer_user",
            "must differ from user: if both sites dial, the two names decide which tunnel is kept",
        );
    }
}

/// Checks a site that is reached by an outgoing call through a LAC. It uses that LAC's tunnel, so the
/// settings for a tunnel of its own are rejected.
fn lac_rules(config: &SiteConfig, s: &Section<'_>) {
    if config.call_number.is_none() {
        s.add_error("lac", "requires call_number, the number that the LAC must dial");
    }
    let of_own_tunnel = [
        ("endpoints", !config.endpoints.is_empty()),
        ("secret", config.secret.is_some()),
        ("host_name", config.host_name.is_some()),
        ("source", config.source.is_some()),
        ("ipsec", config.ipsec != PeerIpsec::Off),
    ];
    for (key, _) in of_own_tunnel.into_iter().filter(|(_, is_set)| *is_set) {
        s.add_error(key, "cannot be used with lac, because the LAC opens the tunnel; remove one of the two");
    }
}

/// Reports conflicts between sites and other sections, invalid routes, and exceeded limits.
pub(crate) fn check(config: &Config, own: &InfrastructureAddresses, reader: &Reader) {
    if config.sites.len() > SITES_MAX {
        reader.mistake("site", format!("there are more than {SITES_MAX} [[site]] sections"));
    }
    let forwards: HashSet<&String> = config.forwards.iter().map(|forward| &forward.name).collect();
    let policies: HashSet<&String> = config.policies.iter().map(|policy| &policy.name).collect();
    let lacs: HashSet<&String> = config.lacs.iter().map(|lac| &lac.name).collect();
    let listen: HashSet<_> = config.node.listen.iter().collect();
    for (index, site) in config.sites.iter().enumerate() {
        let report = |key: &str, text: String| reader.mistake(&format!("site[{index}].{key}"), text);
        if forwards.contains(&site.name) {
            report("name", format!("\"{}\" is already used by a [[forward]]", site.name));
        }
        if super::forward::is_radius_tunnel_name(&site.name) {
            report("name", super::forward::RESERVED_NAME_MESSAGE.to_owned());
        }
        let addresses = || site.endpoints.iter().filter_map(LnsAddressOrHostname::address);
        if let Some(own) = addresses().find(|end| listen.contains(end)) {
            report("endpoints", format!("{own} is this node's own listen address"));
        }
        if let Some(name) = site.lac.as_ref().filter(|name| !lacs.contains(name)) {
            report("lac", format!("there is no [[lac]] named \"{name}\""));
        }
        let policy = site.policy.as_ref();
        if let Some(name) = policy.filter(|name| !policies.contains(name)) {
            report("policy", format!("there is no [[policy]] named \"{name}\""));
        }
        if config.policies.iter().any(|entry| Some(&entry.name) == policy && entry.follows_line()) {
            report(
                "policy",
                "follows the speed of the line, which a site does not have; use a policy with fixed rates"
                    .to_owned(),
            );
        }
        if site.routes.len() > ROUTES_MAX {
            report("routes", format!("has more than {ROUTES_MAX} routes"));
        }
        for (position, route) in site.routes.iter().enumerate().take(ROUTES_MAX) {
            let key = format!("routes[{position}]");
            let net = route.net;
            if let Some(end) = addresses().find(|end| net.contains(&end.ip())) {
                let end = end.ip();
                report(&key, format!("{net} contains {end}, the tunnel endpoint of this site"));
            } else if let Some(why) = own.forbids(&net) {
                report(&key, format!("{net} cannot be routed to a remote site: {why}"));
            } else if site.routes[..position].iter().any(|earlier| earlier.net == net) {
                report(&key, format!("{net} is listed twice"));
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
    use super::*;
    use crate::test_config::parse_whole;

    fn parse(keys: &str) -> Result<Config, String> {
        let text = format!(
            "[[pool]]\nname = \"p\"\nprefixes = [\"100.64.0.0/24\"]\n\
             [[forward]]\nname = \"taken\"\nrealms = [\"a\"]\nendpoints = [\"192.0.2.7\"]\n\
             [[site]]\nuser = \"us\"\npassword = \"x\"\n{keys}"
        );
        parse_whole(&text)
    }

    #[test]
    fn site_section_is_parsed() {
        let keys = "name = \"berlin\"\nendpoints = [\"192.0.2.8\"]\nroutes = [\"10.2.0.0/16\", \"2001:db8:2::/48\"]\n";
        let config = parse(keys).expect("valid config");
        let site = config.site("berlin").expect("site exists");
        assert_eq!(site.endpoints, ["192.0.2.8:1701".parse().expect("valid address")]);
        assert_eq!((site.routes.len(), site.ipv4, site.prefix), (2, true, false));
    }

    #[test]
    fn invalid_site_settings_are_reported() {
        let end = "endpoints = [\"192.0.2.8\"]\n";
        for (keys, expected) in [
            ("name = \"a\"\n".to_owned(), "from 1 to 16 addresses"),
            (format!("name = \"taken\"\n{end}"), "is already used by a [[forward]]"),
            ("name = \"a\"\nlac = \"x\"\n".to_owned(), "requires call_number"),
            ("name = \"a\"\nlac = \"x\"\ncall_number = \"1\"\n".to_owned(), "there is no [[lac]]"),
            (format!("name = \"a\"\nlac = \"x\"\ncall_number = \"1\"\n{end}"), "cannot be used with lac"),
            (format!("name = \"radius:x\"\n{end}"), "RADIUS servers request"),
            (format!("name = \"a\"\n{end}routes = [\"192.0.2.0/24\"]\n"), "the tunnel endpoint of this site"),
            (
                format!("name = \"a\"\n{end}routes = [\"100.64.0.0/16\"]\n"),
                "cannot be routed to a remote site",
            ),
            (format!("name = \"a\"\n{end}policy = \"none\"\n"), "there is no [[policy]]"),
            (format!("name = \"a\"\n{end}peer_user = \"us\"\n"), "must differ from user"),
            (format!("name = \"a\"\n{end}ipv4 = false\nipv6 = false\n"), "would carry no traffic"),
        ] {
            let error = parse(&keys).map(|_| ()).expect_err(&keys);
            assert!(error.contains(expected), "{keys}: {error}");
        }
    }
}
