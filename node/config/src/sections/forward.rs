//! `[[forward]]`, the configuration of tunnel switching: which sessions are switched, and to which next LNS.

use std::collections::HashSet;
use std::net::IpAddr;

use holdfast_lns::dialling::endpoint::{LnsAddressOrHostname, ParseEndpointError};
use holdfast_lns::switching::relayed_avps::RelayOptions;

use crate::keys::{keys_of, list, name, number, secret, section, value};
use crate::load::read::{RawValue, Reader, Scalar, Section};
use crate::{Config, Pattern, PeerIpsec, Secret};

/// The maximum number of endpoints in one section.
pub(crate) const ENDPOINTS_MAX: usize = 16;

section! {
    /// `[[forward]]`. The realms are stored in lower case.
    pub struct ForwardConfig {
        /// Unique name of this section. It appears in the log and identifies the tunnels to the next LNS.
        name: String = name::<64>().example("shops").required().public(),
        /// Switch users whose name ends in `@` and one of these realms. If `realms` and `users` are both
        /// empty, every user name matches.
        realms: Vec<String> = list().example("shop.example").default("").public(),
        /// Also switch users whose whole name matches one of these patterns. `*` and `?` are wildcards, and
        /// letter case is ignored.
        users: Vec<Pattern> = list().example("*/shop@carrier.example").default("").listed_after("lacs").personal(),
        /// Switch only sessions from these `[[lac]]` profiles. `[]` matches all profiles.
        lacs: Vec<String> = list().example("far").default("").public(),
        /// Switch only this [share](migration.md#move-a-share-of-the-lines) of the matching users, chosen by a hash
        /// of the user name. Lowering it switches nobody who was served here before.
        percent: Option<u8> = number(0..=100).example("90").optional("all").since(18).public(),
        /// With `percent`: matching users who are always switched, as patterns like those of `users`.
        always_users: Vec<Pattern> = list().example("bank-*@shop.example").default("").since(18).personal(),
        /// Matching users whom this section never switches. It overrides `always_users`.
        never_users: Vec<Pattern> = list().example("test@shop.example").default("").since(18).personal(),
        /// Whether Holdfast sends accounting records for the switched sessions. The next LNS usually sends its own.
        accounting: Option<bool> = value().example("true").optional("`false` with `percent`, else `true`").since(18).public(),
        /// Addresses or DNS names of 1 to 16 LNSs, tried in order until one accepts the session. The
        /// addresses of one DNS name share the load.
        endpoints: Vec<LnsAddressOrHostname> = list().example("198.51.100.1, 198.51.100.2:1701").required_elsewhere()
            .public(),
        /// The tunnel secret shared with the next LNS. Both ends authenticate each other with it.
        secret: Option<Secret> = secret("secret_file", "shops", "tunnel secret")
            .example("a long random secret").optional("none"),
        /// The Host Name AVP that Holdfast sends to the next LNS.
        host_name: Option<String> = name::<64>().example("wholesale").optional("as in `[node]`").public(),
        /// Source address of the tunnels to the next LNS. The default comes from `[anycast] addresses`, or
        /// else from `[node] listen`.
        source: Option<IpAddr> = value().example("192.0.2.1").optional("the first address that LACs dial").public(),
        /// With `"routed"`, new tunnels to the next LNS use only an [IPsec interface](ipsec.md#routed-mode).
        ipsec: PeerIpsec = value().default("off"),
        /// The details of a call that are sent to the next LNS.
        told: RelayOptions = keys_of!(RelayOptions {
            /// Whether to send the Calling Number and Called Number AVPs to the next LNS.
            numbers: bool = value().default(true),
            /// Whether to send the access line information (RFC 5515) to the next LNS.
            line: bool = value().default(true),
            /// Whether to send proxy LCP and proxy authentication AVPs to the next LNS. They are never sent
            /// without a tunnel secret.
            proxy: bool = value().default(true),
        }),
    }
}

/// A tunnel to a next LNS is normally named after its `[[forward]]`. If a RADIUS reply has selected the LNS,
/// the tunnel has this name instead, or `radius:ID` if the reply has a Tunnel-Assignment-Id.
pub const RADIUS_TUNNEL_NAME: &str = "radius";
/// The message for a section that uses this reserved name.
pub(crate) const RESERVED_NAME_MESSAGE: &str =
    "is reserved for tunnels that RADIUS servers request; choose another name";

/// Whether `name` is reserved for tunnels that a RADIUS server requests.
pub(crate) fn is_radius_tunnel_name(name: &str) -> bool {
    let rest = name.strip_prefix(RADIUS_TUNNEL_NAME);
    rest.is_some_and(|rest| rest.is_empty() || rest.starts_with(':'))
}

impl Scalar for LnsAddressOrHostname {
    fn from_raw(raw: &RawValue) -> Result<Self, String> {
        let text = raw.text()?;
        text.parse().map_err(|bad| match bad {
            ParseEndpointError::NoDestination => {
                format!("\"{text}\" cannot be dialled; use the LNS's unicast address and a port above 0")
            }
            ParseEndpointError::Syntax => format!(
                "must be an address or a DNS name, such as \"192.0.2.7\" or \"lns.example.net:1701\", not \
                 \"{text}\""
            ),
        })
    }
}

pub(crate) fn forward_rules(forward: &mut ForwardConfig, s: &Section<'_>) {
    let realms = &mut forward.realms;
    if realms.iter().any(|realm| realm.contains('@') || realm.is_empty()) {
        s.add_error("realms", "each realm must be the part of a user name after the @, without the @");
    }
    realms.iter_mut().for_each(|realm| realm.make_ascii_lowercase());
    if realms.is_empty() && forward.users.is_empty() && forward.lacs.is_empty() && forward.percent.is_none() {
        s.add_error(
            "realms",
            "is missing; set realms, users or lacs to select the sessions to switch, or percent",
        );
    }
    if forward.percent.is_none() && !forward.always_users.is_empty() {
        s.add_error("always_users", "has an effect only with percent; list these users in users instead");
    }
    if !(1..=ENDPOINTS_MAX).contains(&forward.endpoints.len()) {
        s.add_error("endpoints", "must list from 1 to 16 LNSs");
    }
}

/// Reports unknown LAC profiles, and endpoints that would loop back to this node.
pub(crate) fn check(config: &Config, reader: &Reader) {
    let lacs: HashSet<&String> = config.lacs.iter().map(|lac| &lac.name).collect();
    let listen: HashSet<_> = config.node.listen.iter().collect();
    for (index, forward) in config.forwards.iter().enumerate() {
        let report = |key: &str, text: String| reader.mistake(&format!("forward[{index}].{key}"), text);
        for name in forward.lacs.iter().filter(|name| !lacs.contains(name)) {
            report("lacs", format!("there is no [[lac]] named \"{name}\""));
        }
        let mut addresses = forward.endpoints.iter().filter_map(LnsAddressOrHostname::address);
        if let Some(own) = addresses.find(|address| listen.contains(address)) {
            report(
                "endpoints",
                format!("{own} is this node's own listen address, so switched sessions would loop"),
            );
        }
    }
}

/// Warns about each `[[forward]]` whose name is reserved for RADIUS tunnels. This is not an error, because
/// earlier releases accept such names.
pub(crate) fn warnings(config: &Config) -> impl Iterator<Item = String> {
    let reserved = config.forwards.iter().filter(|forward| is_radius_tunnel_name(&forward.name));
    reserved.map(|forward| format!("[[forward]] name \"{}\" {RESERVED_NAME_MESSAGE}", forward.name))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::test_config::parse_whole;

    fn parse(text: &str) -> Result<Config, String> {
        let pool = "[[pool]]\nname = \"p\"\nprefixes = [\"100.64.0.0/24\"]\n";
        parse_whole(&(pool.to_owned() + text))
    }

    #[test]
    fn forward_section_is_selected_by_lac_or_realm() {
        let config = parse(
            "[[lac]]\nname = \"a\"\nhost_name = \"a\"\n[[lac]]\nname = \"b\"\nhost_name = \"b\"\n\
             [[forward]]\nname = \"realm\"\nrealms = [\"Shop.example\"]\nendpoints = [\"192.0.2.7\"]\n\
             [[forward]]\nname = \"all of b\"\nlacs = [\"b\"]\nendpoints = [\"192.0.2.8:1702\", \"2001:db8::8\", \"lns.invalid\"]\n",
        )
        .expect("valid config");
        let name = |lac, user: Option<&str>| {
            config.forward(lac, user.map(str::as_bytes)).map(|found| found.name.as_str())
        };
        assert_eq!(name("a", None), None);
        assert_eq!(name("a", Some("ada@other.example")), None);
        assert_eq!(name("a", Some("shop.example")), None);
        assert_eq!(name("a", Some("x@ada@SHOP.example")), Some("realm"));
        assert_eq!(name("b", None), Some("all of b"));
        assert_eq!(name("b", Some("ada@shop.example")), Some("realm"));
        let endpoints: Vec<String> = config.forwards[1].endpoints.iter().map(ToString::to_string).collect();
        assert_eq!(endpoints, ["192.0.2.8:1702", "[2001:db8::8]:1701", "lns.invalid:1701"]);
    }

    #[test]
    fn invalid_forward_sections_are_reported() {
        let errors =
            |keys: &str| parse(&format!("[[forward]]\nname = \"x\"\n{keys}")).map(|_| ()).unwrap_err();
        for (keys, expected) in [
            ("endpoints = [\"192.0.2.7\"]", "set realms, users or lacs"),
            ("realms = [\"a\"]", "from 1 to 16 LNSs"),
            ("realms = [\"a\"]\nendpoints = [\"0.0.0.0\"]", "cannot be dialled"),
            ("lacs = [\"a\"]\nendpoints = [\"192.0.2.7\"]", "no [[lac]] named \"a\""),
            ("realms = [\"a\"]\nendpoints = [\"0.0.0.0:1701\"]", "cannot be dialled"),
        ] {
            let error = errors(keys);
            assert!(error.contains(expected), "{keys}: {error}");
        }
    }
}
