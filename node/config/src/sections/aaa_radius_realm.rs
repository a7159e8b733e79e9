//! `[aaa]`, `[[radius]]` and `[[realm]]`: how subscribers are authenticated, and by which RADIUS servers.

use std::collections::HashSet;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};
use std::path::PathBuf;
use std::time::Duration;

use super::rate_and_ignored_attributes::AttributeSettings;
use crate::keys::{choices, combined, duration, list, name, no_key, number, secret, section, value};
use crate::load::read::{MISSING, Reader, Section};
use crate::values::duration::{self, HOUR, SECOND};
use crate::{Config, LacConfig, RadiusHost, Secret};

/// The group of a server without `group`.
pub(crate) const DEFAULT_GROUP: &str = "default";
/// The port of RADIUS over TLS (RFC 6614 §2.1).
const TLS_PORT: u16 = 2083;
/// The fixed shared secret of RADIUS over TLS (RFC 6614 §2.3). It can be public because TLS protects the
/// packets.
const TLS_SECRET: &str = "radsec";
/// The shortest interval of Status-Server packets (RFC 3539 §3.4.1).
const SHORTEST_STATUS: Duration = Duration::from_secs(6);

section! {
    /// `[aaa]`: how logins are authenticated, and how RADIUS replies are applied.
    pub struct AaaConfig {
        /// Whether tunnel attributes in an Access-Accept [switch the
        /// session](tunnel-switching.md#switching-by-radius) to another LNS.
        forward: bool = value().default(false),
        /// [Account for switched sessions](tunnel-switching.md#accounting) with Tunnel-Link-Start and
        /// Tunnel-Link-Stop records (RFC 2867) instead of Start and Stop.
        tunnel_links: bool = value().default(false),
        /// RADIUS server groups, in the order in which they are tried. A `[[realm]]` or a `[[lac]]` can name
        /// other groups.
        radius: Vec<String> = list().example("default").example("")
            .unset("`default`, and the groups that no realm or LAC names", Vec::new())
            .formatted_with(|groups: &Vec<String>| groups.join(", ")).public(),
        /// When local users (`[[user]]`) are used. `only`: local users only. `first`: local users, then
        /// RADIUS for unknown names. `fallback`: RADIUS, and local users while no RADIUS server answers.
        /// `never`: RADIUS only.
        local: LocalUse = value()
            .unset("`\"never\"` with `[[radius]]`, otherwise `\"only\"`", LocalUse::Only),
        /// The NAS-Identifier in RADIUS requests. It must be the same on all members.
        nas_identifier: Option<String> = name::<253>().example("lns.isp.example")
            .optional("the cluster ID, or the name of a standalone node").public(),
        /// The NAS-IP-Address in RADIUS requests. It must be the same on all members.
        nas_ip_address: Option<Ipv4Addr> = value().example("192.0.2.1")
            .optional("in a cluster, the first IPv4 address of `[anycast]`, or the [first owner's](radius.md#clusters)").public(),
        /// The NAS-IPv6-Address in RADIUS requests. It must be the same on all members.
        nas_ipv6_address: Option<Ipv6Addr> = value().example("2001:db8::1")
            .optional("in a cluster, the [first owner's](radius.md#clusters)").public(),
        /// Total timeout for authenticating one login, across all RADIUS servers and retransmissions.
        patience: Duration = duration(2 * SECOND..=50 * SECOND).default("20s").public(),
        /// What happens when RADIUS names a policy or filter that is not in the configuration. `refuse`: the
        /// login is rejected. Any other value is the name of a `[[policy]]` to apply instead. `holdfast
        /// status` lists the unknown names.
        ///
        /// `None` stands for `refuse`.
        unknown_policy: Option<String> = name::<64>().example("fibre").default(REFUSE)
            .map(|name| (name != REFUSE).then_some(name))
            .formatted_with(|name| name.as_deref().unwrap_or(REFUSE).to_owned()).public(),
        /// The `[[policy]]` to apply when neither RADIUS nor the `[[user]]` names one. Rate limits and
        /// timeouts from RADIUS take precedence over it.
        default_policy: Option<String> = name::<253>().example("fibre").optional("none")
            .formatted_with(|name| name.as_deref().unwrap_or("none").to_owned()).public(),
        /// The `[[policy]]` whose rate limits and filters restrict a session that has used up its
        /// [quota](business-lines.md#quotas).
        quota_policy: Option<String> = name::<253>().example("fibre").optional("the session ends")
            .formatted_with(|name| name.as_deref().unwrap_or("none").to_owned()).public(),
        /// Exceptions to the table of RADIUS attributes.
        attributes: AttributeSettings = AttributeSettings::keys(),
    }
}

/// The value of `[aaa] unknown_policy` that rejects a login with an unknown policy or filter.
const REFUSE: &str = "refuse";

choices! {
    /// The values of `[aaa] local`.
    pub enum LocalUse {
        Only = "only",
        First = "first",
        Fallback = "fallback",
        Never = "never",
    }
}

section! {
    /// `[[radius]]`: one server. The default ports are those of RFC 2865 §3 and RFC 2866 §3.
    pub struct RadiusConfig {
        /// The group, address and ports, which together identify the server.
        label: String = no_key(),
        /// The server group that this server belongs to. `[aaa]`, `[[realm]]` and `[[lac]]` select groups by
        /// name.
        group: String = name::<64>().example("gold").default(DEFAULT_GROUP).public(),
        /// IPv4 or IPv6 address of the RADIUS server, or its [DNS name](radius.md#dns-names).
        host: RadiusHost = value().named("address").example("10.0.0.6").example("radius.isp.example")
            .required_or(RadiusHost::Address(Ipv4Addr::UNSPECIFIED.into())).public(),
        /// The address of `host`, or those of its last successful lookup, which may be none.
        addresses: Vec<IpAddr> = no_key(),
        /// Port for authentication. With 0, the server is not used for authentication.
        auth_port: u16 = number(0..=u16::MAX).unset("1812, or 2083 with TLS", 1812).public(),
        /// Port for accounting. With 0, the server is not used for accounting.
        acct_port: u16 = number(0..=u16::MAX).unset("1813, or 2083 with TLS", 1813).public(),
        /// The RADIUS shared secret. With TLS, the default is `radsec`.
        secret: Secret = secret("secret_file", "radius", "shared secret")
            .example("another long random secret").unset("required without TLS", Secret::new(TLS_SECRET)),
        /// Priority of the server within its group. Lower values are tried first.
        priority: u32 = number(0..=1_000_000).unset("the position in the file", 0).public(),
        /// Whether replies to Access-Requests must have a Message-Authenticator. `yes`: required. `auto`:
        /// required once the server has sent one. `no`: optional. A Message-Authenticator that is present is
        /// always verified.
        require_message_authenticator: Requirement = value().default("yes"),
        /// Interval at which an unresponsive server is probed with Status-Server (RFC 5997), 6s to 1h. With
        /// `"0s"`, Holdfast probes the server with a real request instead.
        status_server: Duration = duration(Duration::ZERO..=HOUR).described_as_text().example("10s")
            .default("0s").public(),
        /// Delay before the first retransmission of a request over UDP. The delay doubles with each
        /// retransmission. With TLS, Holdfast sends the request once and waits for `timeout` × `tries`.
        timeout: Duration = duration(SECOND / 10..=16 * SECOND).default("2s").public(),
        /// How many times a request is sent to this server before Holdfast tries the next server.
        tries: u32 = number(1..=10).default(3).public(),
        /// How long Holdfast avoids a server after declaring it dead.
        dead_time: Duration = duration(SECOND..=HOUR).default("30s").public(),
        /// An account in the subscribers' database, with which each node logs in every 5 s by PAP. [Unverified
        /// sessions](radius.md#unverified-sessions) need it.
        test_user: Option<String> = name::<253>().example("lns-test").optional("none").personal(),
        /// The password of `test_user`, at most 128 bytes.
        test_password: Option<Secret> = secret("test_password_file", "radius", "test account's password")
            .example("a long random password").optional("none"),
        /// Whether the server's Access-Accepts may order a [lawful intercept](personal-data.md#lawful-intercept).
        intercept: bool = value().default(false).since(18),
        /// UDP, or TLS with its files.
        transport: Transport = combined(TransportKeys::keys(), transport),
    }
}

choices! {
    /// The values of `[[radius]] require_message_authenticator`.
    pub enum Requirement {
        Yes = "yes",
        Auto = "auto",
        No = "no",
    }
}

/// How a server is reached.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Transport {
    /// RADIUS over UDP (RFC 2865).
    Udp,
    /// RADIUS over TLS, also called RadSec (RFC 6614).
    Tls(TlsSettings),
}

section! {
    /// The keys that make up a [`Transport`].
    struct TransportKeys {
        /// The transport protocol. `udp`: RADIUS over UDP. `tls`: RADIUS over TLS (RadSec, RFC 6614).
        transport: TransportName = value().default("udp").listed_after("address"),
        tls: TlsSettings = TlsSettings::keys(),
    }
}

section! {
    /// The settings of a TLS connection.
    pub struct TlsSettings {
        /// For RadSec: the CA certificates (PEM) that verify the server's certificate.
        ca: PathBuf = value().example("/etc/holdfast/radius-ca.pem")
            .unset("required with TLS", PathBuf::new()).public().per_node(),
        /// For RadSec: Holdfast's client certificate (PEM).
        certificate: PathBuf = value().example("/etc/holdfast/radius.pem")
            .unset("required with TLS", PathBuf::new()).public().per_node(),
        /// For RadSec: the private key (PEM) of the client certificate.
        key: PathBuf = value().example("/etc/holdfast/radius.key").unset("required with TLS", PathBuf::new())
            .withheld().per_node(),
        /// For RadSec: the name that the server's certificate must contain.
        server_name: Option<String> = name::<253>().example("radius.example")
            .optional("the value of `address`").public(),
    }
}

section! {
    /// `[[realm]]`. The name is stored in lower case.
    pub struct RealmConfig {
        /// The realm: the part of a user name after the last `@`. Letter case is ignored.
        name: String = name::<253>().example("isp.example").required().public(),
        /// RADIUS server groups for the users of this realm. `[]` selects the local users.
        radius: Vec<String> = list().example("default").default("").public(),
        /// The [VRF](vrfs.md) of this realm's users, unless RADIUS, a `[[user]]` or their own policy names one.
        vrf: Option<String> = value().example("red").optional("none").public(),
        /// The only VRFs that this realm's users can get. The default VRF is allowed only if the list has `"default"`.
        /// Without the list, a [reseller's server](radius.md#resellers-servers) can select only `vrf` and the default VRF.
        allowed_vrfs: Option<Vec<String>> = list().example("red, default").optional("all, for your own servers").public(),
    }
}

impl RealmConfig {
    /// Whether the realm's users may be in the VRF with this name.
    pub fn allows_vrf(&self, vrf: &str) -> bool {
        self.allowed_vrfs.as_ref().is_none_or(|allowed| allowed.iter().any(|name| name == vrf))
    }
}

pub(crate) fn aaa_rules(
    aaa: &mut AaaConfig,
    s: &Section<'_>,
    servers: &[RadiusConfig],
    (realms, lacs): (&[RealmConfig], &[LacConfig]),
) {
    if !s.is_set("local") && !servers.is_empty() {
        aaa.local = LocalUse::Never;
    }
    if s.is_set("radius") {
        return;
    }
    // The group of a realm or LAC may belong to a reseller, who must not see the other subscribers' passwords.
    let named = realms.iter().map(|realm| &realm.radius).chain(lacs.iter().flat_map(|lac| &lac.radius));
    let mut taken: HashSet<&String> = named.flatten().filter(|group| *group != DEFAULT_GROUP).collect();
    let groups = servers.iter().map(|server| &server.group);
    aaa.radius = groups.filter(|group| taken.insert(group)).cloned().collect();
    let is_used = aaa.local != LocalUse::Only && lacs.iter().any(|lac| lac.radius.is_none());
    if let Some(server) = servers.first().filter(|_| is_used && aaa.radius.is_empty()) {
        let text = format!(
            "is missing, and every RADIUS group belongs to a [[realm]] or [[lac]]; list the groups that get all other \
             logins and their passwords, such as radius = [{:?}], or set radius = [] for the local users",
            server.group
        );
        s.add_error("radius", text);
    }
}

/// Checks a `[[radius]]` section, and fills in its dependent defaults. `position` is its index among those
/// sections, which is the default priority.
pub(crate) fn server_rules(server: &mut RadiusConfig, s: &Section<'_>, position: usize) {
    if server.transport != Transport::Udp {
        for (key, port) in [("auth_port", &mut server.auth_port), ("acct_port", &mut server.acct_port)] {
            if !s.is_set(key) {
                *port = TLS_PORT;
            }
        }
    } else if !s.has("secret") && !s.has("secret_file") {
        s.add_error("secret", MISSING);
    }
    if !s.is_set("priority") {
        server.priority = u32::try_from(position).unwrap_or(u32::MAX);
    }
    if !server.status_server.is_zero() && server.status_server < SHORTEST_STATUS {
        let shortest = duration::format(SHORTEST_STATUS);
        s.add_error("status_server", format!("must be \"0s\" (disabled) or at least {shortest}"));
    }
    super::unverified::server_rules(server, s);
    let (auth_port, acct_port) = (server.auth_port, server.acct_port);
    if auth_port == 0 && acct_port == 0 {
        s.add_error("auth_port", "auth_port and acct_port are both 0, so the server would never be used");
    }
    server.label = format!("{} {} {auth_port} {acct_port}", server.group, server.host);
    match (&server.host, &mut server.transport) {
        (RadiusHost::Address(address), _) => server.addresses = vec![*address],
        (RadiusHost::Name(name), Transport::Tls(tls)) => {
            tls.server_name.get_or_insert_with(|| name.trim_end_matches('.').to_owned());
        }
        (RadiusHost::Name(_), Transport::Udp) => {}
    }
}

/// Builds the transport. TLS requires the settings `ca`, `certificate` and `key`, and UDP rejects all TLS
/// settings.
fn transport(keys: TransportKeys, s: &Section<'_>) -> Transport {
    let files = ["ca", "certificate", "key"].into_iter();
    if keys.transport == TransportName::Udp {
        for key in files.chain(["server_name"]).filter(|key| s.has(key)) {
            s.replace_error(key, "has no effect unless transport is \"tls\"");
        }
        return Transport::Udp;
    }
    for key in files.filter(|key| !s.has(key)) {
        s.add_error(key, MISSING);
    }
    Transport::Tls(keys.tls)
}

pub(crate) fn realm_rules(realm: &mut RealmConfig, s: &Section<'_>) {
    if realm.name.contains('@') {
        s.add_error("name", "must be the part of a user name after the @, without the @");
    }
    realm.name.make_ascii_lowercase();
}

/// Reports unknown server groups and policies, duplicate servers, and an `[aaa] local` that needs a missing
/// server.
pub(crate) fn check(config: &Config, reader: &Reader) {
    let known: HashSet<&String> = config.radius.iter().map(|server| &server.group).collect();
    let mut groups = vec![("aaa.radius".to_owned(), &config.aaa.radius)];
    for (index, lac) in config.lacs.iter().enumerate() {
        groups.extend(lac.radius.as_ref().map(|radius| (format!("lac[{index}].radius"), radius)));
    }
    for (index, realm) in config.realms.iter().enumerate() {
        groups.push((format!("realm[{index}].radius"), &realm.radius));
    }
    for (key, named) in groups {
        for (position, group) in named.iter().enumerate().filter(|(_, group)| !known.contains(group)) {
            let text = format!("there is no [[radius]] with group = \"{group}\"");
            reader.mistake(&format!("{key}[{position}]"), text);
        }
    }
    crate::radius_host::check(config, reader);
    let mut labels = HashSet::new();
    for (index, server) in config.radius.iter().enumerate() {
        if !labels.insert(&server.label) {
            reader.mistake(
                &format!("radius[{index}].address"),
                "this server is already in its group, with the same ports",
            );
        }
    }
    let is_unknown = |name: &&String| !config.policies.iter().any(|policy| policy.name == **name);
    if let Some(name) = config.aaa.unknown_policy.as_ref().filter(is_unknown) {
        let text =
            format!("must be \"{REFUSE}\" or the name of a [[policy]]; no [[policy]] is named {name:?}");
        reader.mistake("aaa.unknown_policy", text);
    }
    if let Some(name) = config.aaa.default_policy.as_ref().filter(is_unknown) {
        reader.mistake("aaa.default_policy", format!("there is no [[policy]] named {name:?}"));
    }
    if let Some(name) = config.aaa.quota_policy.as_ref().filter(is_unknown) {
        let text =
            format!("there is no [[policy]] named {name:?}; add it, or remove this key to end such sessions");
        reader.mistake("aaa.quota_policy", text);
    }
    if config.radius.is_empty() && config.aaa.local != LocalUse::Only {
        reader.mistake("aaa.local", "must be \"only\" when there is no [[radius]] server");
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum TransportName {
    Udp,
    Tls,
}

choices! { TransportName { Self::Udp => "udp", Self::Tls => "tls" } }

#[cfg(test)]
mod tests {
    use super::*;
    use crate::test_config::parse_with;

    const BASE: &str = "[[pool]]\nname = \"p\"\nprefixes = [\"100.64.0.0/24\"]\n\
                        [[lac]]\nname = \"a\"\nhost_name = \"a*\"\nradius = [\"of-lac\"]\n\
                        [[lac]]\nname = \"b\"\nhost_name = \"*\"\n";
    const SERVERS: &str = "[[radius]]\naddress = \"10.0.0.1\"\nsecret = \"s\"\n\
                           [[radius]]\ngroup = \"of-lac\"\naddress = \"10.0.0.2\"\nsecret = \"s\"\nacct_port = 0\n\
                           [[radius]]\ngroup = \"of-realm\"\naddress = \"2001:db8::1\"\n\
                           transport = \"tls\"\nca = \"/ca\"\ncertificate = \"/c\"\nkey = \"/k\"\n\
                           [[realm]]\nname = \"Gold.Example\"\nradius = [\"of-realm\"]\n\
                           [[realm]]\nname = \"local\"\n";

    fn parse(text: &str) -> Result<Config, Vec<String>> {
        parse_with(text, &[])
    }

    #[test]
    fn server_group_is_chosen_by_realm_then_lac_then_default() {
        let config = parse(&format!("{BASE}{SERVERS}[aaa]\nradius = [\"default\"]\n")).expect("valid config");
        let groups = |profile: &str, name: &str| config.radius_groups(profile, name.as_bytes()).to_vec();
        assert_eq!(groups("b", "bob"), ["default"]);
        assert_eq!(groups("a", "bob"), ["of-lac"]);
        assert_eq!(groups("a", "bob@x@GOLD.example"), ["of-realm"]);
        assert_eq!(groups("a", "bob@silver.example"), ["of-lac"]);
        assert!(groups("a", "bob@local").is_empty());
        assert_eq!(config.aaa.local, LocalUse::Never);
    }

    #[test]
    fn only_local_users_apply_without_radius_servers() {
        let text = BASE.replace("radius = [\"of-lac\"]\n", "");
        let config = parse(&text).expect("valid config");
        assert_eq!(config.aaa.local, LocalUse::Only);
        assert!(config.radius_groups("b", b"bob").is_empty());
    }

    #[test]
    fn other_logins_never_go_to_the_group_of_a_realm_or_lac() {
        let more = "[[radius]]\ngroup = 'backup'\naddress = '10.0.0.3'\nsecret = 's'\n\
                    [[realm]]\nname = 'own.example'\nradius = ['of-realm', 'default']\n";
        let config = parse(&format!("{BASE}{SERVERS}{more}")).expect("valid config");
        assert_eq!(config.radius_groups("b", b"bob"), ["default", "backup"]);
    }

    #[test]
    fn file_without_a_group_for_other_logins_is_refused_if_there_can_be_any() {
        let text = format!("{BASE}[[radius]]\ngroup = 'of-lac'\naddress = '10.0.0.2'\nsecret = 's'\n");
        let errors = parse(&text).expect_err("LAC b has no group").concat();
        assert!(errors.contains("aaa.radius: is missing"), "{errors}");
        for remedy in ["radius = ['of-lac']", "radius = []", "local = 'only'"] {
            parse(&format!("{text}[aaa]\n{remedy}")).expect(remedy);
        }
        parse(&text.replace("\"*\"", "'*'\nradius = []")).expect("each LAC has its own list");
    }

    #[test]
    fn invalid_radius_settings_are_reported() {
        let text = format!(
            "{BASE}[aaa]\nlocal = \"sometimes\"\nradius = [\"nobody\"]\npatience = \"1s\"\n\
             [[radius]]\naddress = \"10.0.0.256\"\nsecret = \"\"\nstatus_server = \"2s\"\nca = \"/ca\"\ntries = 0\n\
             [[radius]]\naddress = \"10.0.0.1\"\nsecret = \"s\"\ntransport = \"tls\"\nrequire_message_authenticator = \"maybe\"\n\
             [[radius]]\naddress = \"10.0.0.1\"\nsecret = \"s\"\nauth_port = 2083\nacct_port = 2083\n\
             [[radius]]\naddress = \"10.0.0.3\"\nsecret = \"s\"\nauth_port = 0\nacct_port = 0\n\
             [[realm]]\nname = \"@x\"\n"
        );
        let found = parse(&text).expect_err("mistakes").join("\n");
        for expected in [
            "lac[0].radius[0]: there is no [[radius]] with group = \"of-lac\"",
            "aaa.local: must be \"only\"",
            "aaa.radius[0]: there is no [[radius]] with group = \"nobody\"",
            "aaa.patience: 1s is out of range",
            "radius[0].address: must be an IPv4 or IPv6 address",
            "radius[0].secret: must not be empty",
            "radius[0].status_server: must be \"0s\" (disabled) or at least 6s",
            "radius[0].ca: has no effect",
            "radius[0].tries: 0 is out of range",
            "radius[1].ca: is missing",
            "radius[1].key: is missing",
            "radius[1].require_message_authenticator: must be \"yes\"",
            "radius[2].address: this server is already in its group",
            "radius[3].auth_port: auth_port and acct_port are both 0",
            "realm[0].name: must be the part of a user name after the @",
        ] {
            assert!(found.contains(expected), "{expected} in\n{found}");
        }
    }

    #[test]
    fn debug_output_hides_the_radius_secret() {
        let config = parse(&format!("{BASE}{}", SERVERS.replace("\"s\"", "\"hush\""))).expect("valid config");
        assert!(!format!("{config:?}").contains("hush"));
    }
}
