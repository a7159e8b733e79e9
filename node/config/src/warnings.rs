//! Warnings about settings that are valid but probably unintended.
//!
//! `holdfast check` and a reload refuse a configuration that can serve no subscriber. A starting node only logs
//! a warning, because the other members may depend on its vote and its copy of the session table.

mod blocked_dns;
mod covered_servers;

use std::collections::HashSet;
use std::time::Duration;

use holdfast_cluster::limits::SESSIONS_MAX;

use super::load::read::Reader;
use super::model::Config;
use super::sections::aaa_radius_realm::LocalUse;
use super::values::duration;
use super::values::secret::Secret;

const SECOND: Duration = Duration::from_secs(1);
/// The `HOLDFAST_` variables that are valid although they set no key.
const OTHER_VARIABLES: [&str; 2] = ["HOLDFAST_FAULT_INJECTION", "HOLDFAST_SUPERVISED"];

/// Reports an error if no subscriber could ever log in. Call it only if there are no other errors, because a
/// misspelt key appears to be missing.
pub(crate) fn check(config: &Config, reader: &Reader) {
    for (key, text) in config.login_blockers() {
        reader.mistake(key, text);
    }
}

/// The warning about the limits of a two-member cluster.
pub const PAIR_LIMITS: &str = "If one node fails, the survivor keeps the established sessions but takes no new calls, \
    and stops forwarding at [cluster] isolation_limit unless you power off the other node and run \"holdfast cluster \
    promote --force\". We recommend that you add a witness, which makes failover automatic";

impl Config {
    /// Returns one warning for each setting that is valid but probably unintended.
    pub fn warnings(&self) -> Vec<String> {
        let mut warnings = self.service_errors(false);
        warnings.extend(self.even_members());
        warnings.extend(self.unused_users_or_servers());
        warnings.extend(super::decisions::vrf_entitlement::warnings(self));
        warnings.extend(self.unrestricted_lac_profile());
        warnings.extend(self.short_keepalive_intervals());
        warnings.extend(self.coa_without_listener());
        warnings.extend(self.control_characters_in_secrets());
        warnings.extend(covered_servers::warnings(self));
        warnings.extend(blocked_dns::warnings(self));
        warnings.extend(self.too_many_sessions());
        warnings.extend(super::sections::forward::warnings(self));
        warnings.extend(super::sections::unverified::warnings(self));
        warnings.extend(super::sections::web::warning(self));
        warnings
    }

    /// Returns a warning if some subscribers would get no DNS server. It is not among [`Self::warnings`],
    /// because a node that leaves DNS to RADIUS would log it at each reload.
    pub fn no_dns(&self) -> Option<String> {
        let has_ipv4 =
            self.ipv4_pools().next().is_some() || self.users.iter().any(|user| user.address.is_some());
        let has_ipv6_only = !has_ipv4
            || self.users.iter().any(|user| !user.ipv4)
            || self.policies.iter().any(|policy| !policy.ipv4);
        let (key, problem, example) = if has_ipv4 && self.ppp.dns.is_empty() {
            ("dns", "subscribers get no DNS server for IPv4", "192.0.2.53")
        } else if has_ipv6_only && self.ppp.dns6.is_empty() {
            ("dns6", "subscribers without IPv4 get no DNS server", "2001:db8::53")
        } else {
            return None;
        };
        let unless =
            match (self.uses_radius_authentication(), !self.users.is_empty() && self.uses_local_users()) {
                _ if self.is_witness() => return None,
                (false, false) => return None,
                (false, true) => "",
                (true, false) => " unless the RADIUS server sends one",
                (true, true) => " unless the RADIUS server sends one, and local [[user]]s never get one",
            };
        Some(format!(
            "[ppp] {key} is not set: {problem}{unless}; set it to your resolvers, such as {key} = [\"{example}\"]"
        ))
    }

    fn too_many_sessions(&self) -> Option<String> {
        let wanted = self.l2tp.max_sessions;
        let held = match self.session_entries() {
            ..=SESSIONS_MAX => return None,
            _ if wanted > SESSIONS_MAX => "so that limit applies",
            _ => "and a switched session counts twice",
        };
        Some(format!(
            "[l2tp] max_sessions is {wanted}, but the session table holds {SESSIONS_MAX} sessions, {held}; \
             lower max_sessions, and use a second cluster for more subscribers"
        ))
    }

    /// Whether this node is a witness, which votes but serves no subscribers.
    pub fn is_witness(&self) -> bool {
        let mut members = self.members.iter();
        members.any(|member| member.id == self.node.id && member.witness)
    }

    /// Returns the errors for a configuration in which no subscriber can log in. A node that `has_tunnels` may
    /// disallow all its LACs, because that is how their subscribers are moved to another LNS.
    pub fn service_errors(&self, has_tunnels: bool) -> Vec<String> {
        let is_draining = has_tunnels && !self.lacs.is_empty() && self.lacs.iter().all(|lac| !lac.allowed);
        let blockers = self.login_blockers().into_iter().filter(|_| !is_draining);
        blockers.map(|(key, text)| format!("{key}: {text}")).collect()
    }

    /// Returns the reasons why no subscriber can log in, each with the key to fix.
    fn login_blockers(&self) -> Vec<(&'static str, &'static str)> {
        if self.is_witness() {
            return Vec::new();
        }
        // Site-to-site tunnels and pseudowires work without subscriber logins. They need a [[lac]] only if
        // they name one.
        let has_links = !self.sites.is_empty() || !self.pseudowires.is_empty();
        if has_links
            && self.users.is_empty()
            && self.forwards.is_empty()
            && !self.uses_radius_authentication()
        {
            return Vec::new();
        }
        let no_lac = match self.lacs.iter().any(|lac| lac.allowed) {
            true => None,
            false if self.lacs.is_empty() => {
                Some("is missing, so no LAC can open a tunnel; add a [[lac]] profile for your carrier's LACs")
            }
            false => Some("has no profile with allowed = true, so no LAC can open a tunnel"),
        };
        let no_lac = no_lac.map(|text| ("lac", text));
        no_lac.into_iter().chain(self.missing_authentication()).collect()
    }

    /// Returns a key and an error message if neither local users nor RADIUS can authenticate a subscriber.
    fn missing_authentication(&self) -> Option<(&'static str, &'static str)> {
        let users = !self.users.is_empty();
        if (users && self.uses_local_users()) || self.uses_radius_authentication() {
            return None;
        }
        // The upstream LNS authenticates switched subscribers.
        if !users && !self.forwards.is_empty() {
            return None;
        }
        Some(match (users, self.radius.is_empty()) {
            (false, true) => (
                "user",
                "is missing and there is no [[radius]] server, so no subscriber can be authenticated; add a \
                 [[user]] or a [[radius]] section",
            ),
            (true, _) => (
                "aaa.local",
                "disables the [[user]]s and no RADIUS server is used for authentication, so no subscriber \
                 can log in; set it to \"only\", or enable authentication on a [[radius]] server",
            ),
            (false, false) => (
                "radius",
                "is not used for authentication (because of local = \"only\", auth_port = 0 or an empty \
                 list of groups) and there are no [[user]]s, so no subscriber can log in",
            ),
        })
    }

    /// Returns each list of RADIUS server groups that a LAC profile or a realm selects.
    fn server_group_lists(&self) -> impl Iterator<Item = &Vec<String>> {
        let allowed = self.lacs.iter().filter(|lac| lac.allowed);
        let has_default = allowed.clone().any(|lac| lac.radius.is_none());
        let of_lacs = allowed.filter_map(|lac| lac.radius.as_ref());
        let of_lacs = of_lacs.chain(has_default.then_some(&self.aaa.radius));
        of_lacs.chain(self.realms.iter().map(|realm| &realm.radius))
    }

    /// Whether any login is checked against the local users.
    fn uses_local_users(&self) -> bool {
        self.aaa.local != LocalUse::Never || self.server_group_lists().any(Vec::is_empty)
    }

    /// Whether any login is authenticated by a RADIUS server.
    fn uses_radius_authentication(&self) -> bool {
        let auth = self.radius.iter().filter(|server| server.auth_port != 0);
        let auth: HashSet<&String> = auth.map(|server| &server.group).collect();
        self.aaa.local != LocalUse::Only
            && self.server_group_lists().flatten().any(|group| auth.contains(group))
    }

    fn unused_users_or_servers(&self) -> Option<String> {
        if !self.uses_radius_authentication() && self.aaa.local != LocalUse::Only {
            return None;
        }
        if !self.users.is_empty() && !self.uses_local_users() {
            return Some(
                "the [[user]]s are never used, because RADIUS authenticates every subscriber; remove them, \
                 or set [aaa] local to \"first\" or \"fallback\""
                    .to_owned(),
            );
        }
        (!self.users.is_empty() && !self.radius.is_empty() && self.aaa.local == LocalUse::Only).then(|| {
            "the [[radius]] servers are never queried, because [aaa] local is \"only\"; remove that key to \
             authenticate subscribers with RADIUS"
                .to_owned()
        })
    }

    /// Warns about CoA clients without a listen address.
    fn coa_without_listener(&self) -> Option<String> {
        (!self.coa.policy.clients.is_empty() && self.coa.listen.is_empty()).then(|| {
            "[coa] listen is empty, so the node does not receive CoA-Requests or Disconnect-Requests from \
             the [[coa_client]]s"
                .to_owned()
        })
    }

    /// Warns about control characters in secrets. They usually come from a backslash in double quotes, which
    /// TOML reads as an escape.
    fn control_characters_in_secrets(&self) -> Vec<String> {
        let users = self.users.iter().map(|user| (format!("[[user]] \"{}\"", user.name), &user.password));
        let lacs = self.lacs.iter().filter_map(|lac| {
            let secret = lac.secret.as_ref()?;
            Some((format!("[[lac]] \"{}\"", lac.name), secret))
        });
        let servers =
            self.radius.iter().map(|server| (format!("[[radius]] \"{}\"", server.label), &server.secret));
        let has_control = |(_, secret): &(String, &Secret)| secret.expose().iter().any(u8::is_ascii_control);
        let all = users.chain(lacs).chain(servers).filter(has_control);
        all.map(|(owner, _)| {
            format!(
                "the secret of {owner} has a control character; write \\\\ for a backslash, or use \
                 single quotes"
            )
        })
        .collect()
    }

    /// Warns about a LAC profile that lets any host open tunnels.
    fn unrestricted_lac_profile(&self) -> Option<String> {
        let is_open = |lac: &&super::LacConfig| {
            let is_challenged = lac.secret.is_some() && lac.require_challenge;
            lac.allowed && !is_challenged && lac.addresses.is_empty() && lac.ipsec.mode().is_none()
        };
        let lac = self.lacs.iter().find(is_open)?;
        Some(format!(
            "the [[lac]] \"{}\" has neither a secret that it demands nor addresses: any host that reaches the L2TP \
             port can open tunnels; set addresses, or a secret without require_challenge = false",
            lac.name
        ))
    }

    /// Warns about keepalive intervals below one second.
    fn short_keepalive_intervals(&self) -> Vec<String> {
        let intervals = [
            ("[l2tp] hello_interval", self.l2tp.hello_interval, "LAC"),
            ("[ppp] echo_interval", self.ppp.echo_interval, "subscriber"),
        ];
        let too_short =
            intervals.into_iter().filter(|(_, interval, _)| !interval.is_zero() && *interval < SECOND);
        too_short
            .map(|(key, interval, peer)| {
                format!(
                    "{key} = \"{}\" sends more than one keepalive per second to every idle {peer}; a \
                     typical value is \"30s\"",
                    duration::format(interval)
                )
            })
            .collect()
    }

    fn even_members(&self) -> Option<String> {
        let voters = self.members.len();
        if self.cluster.is_some() && voters == 2 {
            return Some(format!(
                "a cluster of 2 members tolerates the loss of 0 of them without an operator. {PAIR_LIMITS}"
            ));
        }
        let even = self.cluster.is_some() && voters > 0 && voters.is_multiple_of(2);
        even.then(|| {
            format!(
                "a cluster of {voters} members tolerates the loss of {} of them, the same as a cluster of \
                 {}; add a witness to get an odd number of members",
                (voters - 1) / 2,
                voters - 1
            )
        })
    }
}

/// Returns a warning for each `HOLDFAST_` variable that is ignored because it names no key.
pub fn stray_variables(environment: impl IntoIterator<Item = (String, String)>) -> Vec<String> {
    let strays = environment.into_iter().filter_map(|(variable, value)| {
        let rest = variable.strip_prefix("HOLDFAST_")?;
        let known = rest.contains("__") || OTHER_VARIABLES.contains(&variable.as_str());
        if known || is_kubernetes_service_variable(rest, &value) {
            return None;
        }
        let section = rest.split_once('_').filter(|(section, _)| {
            let section = section.to_lowercase();
            super::sections::single_names().contains(&section.as_str())
        });
        Some(match section {
            Some((section, key)) => format!(
                "environment variable {variable} is ignored; put two underscores between section and key: \
                 HOLDFAST_{section}__{key}"
            ),
            None => format!(
                "environment variable {variable} is ignored; to set a key, use the form \
                 HOLDFAST_SECTION__KEY"
            ),
        })
    });
    strays.collect()
}

/// Whether Kubernetes has set this variable. It sets variables for each Service in a pod's namespace, and a
/// Service may be named "holdfast" or "holdfast-...".
fn is_kubernetes_service_variable(rest: &str, value: &str) -> bool {
    let address = ["tcp://", "udp://", "sctp://"].iter().any(|scheme| value.starts_with(scheme));
    let service = rest.contains("SERVICE_HOST") || rest.contains("SERVICE_PORT");
    let port =
        ["_TCP", "_UDP", "_SCTP"].iter().any(|protocol| rest.contains(protocol)) && rest.contains("PORT_");
    address || service || port
}

#[cfg(test)]
mod tests {
    use std::path::Path;

    use super::*;

    const POOL: &str = "[[pool]]\nname = \"p\"\nprefixes = [\"100.64.0.0/24\"]\n";
    const LAC: &str = "[[lac]]\nname = \"l\"\nhost_name = \"*\"\nsecret = \"s\"\n";
    const USER: &str = "[[user]]\nname = \"u\"\npassword = \"p\"\n";
    const RADIUS: &str = "[[radius]]\naddress = \"10.0.0.5\"\nsecret = \"s\"\n";

    fn warnings(parts: &[&str]) -> Vec<String> {
        let config = Config::parse(Path::new("h.toml"), &(POOL.to_owned() + &parts.concat()), []);
        config.expect("valid config").warnings()
    }

    /// Asserts that there is exactly one warning, and that it contains `text`.
    fn warns(parts: &[&str], text: &str) {
        let warnings = warnings(parts);
        assert!(warnings.len() == 1 && warnings[0].contains(text), "{parts:?}: {warnings:?}");
    }

    #[test]
    fn reserved_name_for_a_forward_section_causes_a_warning() {
        let forward =
            |name| format!("[[forward]]\nname = '{name}'\nrealms = ['r']\nendpoints = ['192.0.2.7']\n");
        for name in ["radius", "radius:shop"] {
            warns(&[LAC, USER, &forward(name)], "is reserved for tunnels");
        }
        assert!(warnings(&[LAC, USER, &forward("radius-shop")]).is_empty());
    }

    #[test]
    fn probably_unintended_settings_cause_warnings() {
        for right in [&[LAC, USER][..], &[LAC, RADIUS], &[LAC, USER, RADIUS, "[aaa]\nlocal = \"first\"\n"]] {
            assert_eq!(warnings(right), [""; 0], "{right:?}");
        }
        warns(&[USER], "lac: is missing");
        let most = "[l2tp]\nmax_sessions = 1000000\n";
        assert_eq!(warnings(&[LAC, USER, most]), [""; 0]);
        warns(
            &[LAC, USER, "[l2tp]\nmax_sessions = 1000001\n"],
            "holds 1000000 sessions, so that limit applies",
        );
        warns(&[LAC, RADIUS, most, "[aaa]\nforward = true\n"], "a switched session counts twice");
        warns(&[LAC, "allowed = false\n", USER], "lac: has no profile");
        warns(&[LAC], "user: is missing");
        warns(&[LAC, RADIUS, "auth_port = 0\n"], "radius: is not used");
        warns(&[LAC, RADIUS, "[aaa]\nradius = []\n"], "radius: is not used");
        warns(&[LAC, "radius = []\n", RADIUS], "radius: is not used");
        warns(&[LAC, USER, RADIUS, "auth_port = 0\n"], "aaa.local: disables the [[user]]s");
        warns(&[LAC, USER, RADIUS], "the [[user]]s are never used");
        warns(&[LAC, USER, RADIUS, "[aaa]\nlocal = \"only\"\n"], "never queried");
        warns(&["[[lac]]\nname = \"l\"\nhost_name = \"*\"\n", USER], "any host that reaches");
        warns(&[LAC, "require_challenge = false\n", USER], "any host that reaches");
        warns(&[LAC, USER, "[l2tp]\nhello_interval = \"1ms\"\n"], "hello_interval = \"1ms\"");
        warns(&[LAC, USER, "[ppp]\necho_interval = \"999ms\"\n"], "echo_interval");
        warns(&[LAC, "[[user]]\nname = \"u\"\npassword = \"he\\new\"\n"], "has a control character");
        warns(
            &[LAC, USER, "[coa]\nlisten = []\n[[coa_client]]\naddress = \"10.0.0.5\"\nsecret = \"s\"\n"],
            "[coa] listen is empty",
        );
        let realm = "[[realm]]\nname = \"isp.example\"\nradius = []\n";
        assert_eq!(warnings(&[LAC, USER, RADIUS, realm]), [""; 0], "the users of that realm");
    }

    #[test]
    fn missing_dns_server_causes_a_warning() {
        let no_dns = |parts: &[&str]| {
            let config = Config::parse(Path::new("h.toml"), &parts.concat(), []);
            config.expect("valid config").no_dns().unwrap_or_default()
        };
        let (dns, dns6) = ("[ppp]\ndns = [\"192.0.2.53\"]\n", "[ppp]\ndns6 = [\"2001:db8::53\"]\n");
        let pool6 = "[[pool]]\nname = \"p\"\nlink_prefixes = [\"2001:db8:1::/48\"]\n";
        assert!(no_dns(&[POOL, LAC, USER]).contains("no DNS server for IPv4;"));
        assert!(no_dns(&[POOL, LAC, RADIUS]).contains("unless the RADIUS server"));
        assert!(no_dns(&[pool6, LAC, USER, dns]).starts_with("[ppp] dns6"));
        assert!(no_dns(&[POOL, LAC, USER, "ipv4 = false\n", dns]).starts_with("[ppp] dns6"));
        assert_eq!(no_dns(&[POOL, LAC, USER, dns]), "");
        assert_eq!(no_dns(&[pool6, LAC, USER, dns6]), "");
    }

    #[test]
    fn ignored_environment_variable_causes_a_warning() {
        let stray =
            |variable: &str, value: &str| stray_variables([(variable.to_owned(), value.to_owned())]).pop();
        assert!(stray("HOLDFAST_PPP_MRU", "1400").is_some_and(|text| text.ends_with("HOLDFAST_PPP__MRU")));
        assert!(
            stray("HOLDFAST_LOGLEVEL", "debug").is_some_and(|text| text.ends_with("HOLDFAST_SECTION__KEY"))
        );
        for (variable, value) in [
            ("HOLDFAST_PPP__MRU", "1400"),
            ("HOLDFAST_FAULT_INJECTION", "1"),
            ("HOLDFAST_SERVICE_HOST", "10.0.0.1"),
            ("HOLDFAST_API_SERVICE_PORT_RADIUS", "1812"),
            ("HOLDFAST_PORT", "udp://10.0.0.1:1701"),
            ("HOLDFAST_PORT_1701_UDP_ADDR", "10.0.0.1"),
            ("PATH", "/bin"),
        ] {
            assert_eq!(stray(variable, value), None);
        }
    }

    #[test]
    fn tunnel_switch_site_or_pseudowire_without_users_causes_no_warning() {
        let forward = "[[forward]]\nname = 'f'\nrealms = ['r']\nendpoints = ['192.0.2.7']\n";
        let site = "[[site]]\nname = 's'\nendpoints = ['192.0.2.7']\nuser = 'u'\npassword = 'p'\n";
        let wire = "[[pseudowire]]\nname = 'w'\ntrunk = 'eth3'\nsignalling = 'static'\n\
                    peer = '192.0.2.7'\nsend_session_id = 1\nreceive_session_id = 2\n";
        for parts in [&[LAC, forward][..], &[site], &[wire]] {
            assert_eq!(warnings(parts), [""; 0], "{parts:?}");
        }
        warns(&[forward], "lac: is missing");
    }
}
