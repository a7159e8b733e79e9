//! `[[lac]]`: the profiles of LACs.

use std::time::Duration;

use holdfast_lns::rows::v3::CookieLength;
use ipnet::IpNet;

use super::ppp::check_auth;
use super::quality::{PROBE_INTERVAL_MAX, check_probe_interval};
use super::unverified::UnverifiedConfig;
use crate::keys::{duration, keys_of, list, name, number, secret, section, value};
use crate::load::read::Section;
use crate::{AuthMethod, DefaultPools, LacIpsec, Mppe, Pattern, Secret, Version};

section! {
    /// `[[lac]]`: a LAC profile, which selects LACs and gives them a secret, limits and defaults.
    pub struct LacConfig {
        /// Unique name of the LAC profile.
        name: String = name::<64>().example("carrier").required().public(),
        /// Pattern that the LAC's Host Name AVP must match; `*` and `?` are wildcards. A profile must set
        /// `host_name`, `addresses` or both.
        host_name: Pattern = value().example("bras-*").default("*").personal(),
        /// Addresses or prefixes that the LAC's source address must match. `[]` matches any address. The fast
        /// path also uses them to find the LAC-facing NICs at start-up.
        addresses: Vec<IpNet> = list().example("192.0.2.0/24").default("").personal(),
        /// With `false`, Holdfast refuses new tunnels from matching LACs and new calls in their existing
        /// tunnels. [Existing sessions stay up](migration.md#roll-back).
        allowed: bool = value().default(true).listed_after("require_challenge"),
        /// The shared secret for tunnel authentication and hidden AVPs.
        secret: Option<Secret> = secret("secret_file", "carrier", "tunnel secret").example("shared")
            .optional("none"),
        /// `true`: Holdfast challenges the LAC to prove that it knows the secret. `false`: Holdfast only
        /// answers the LAC's challenge.
        require_challenge: bool = value().unset("`true` with a secret", false),
        /// Tolerate LACs that deviate from RFC 2661: ignore unknown vendor-specific AVPs even if they are
        /// marked mandatory, and accept an SCCRQ without Framing Capabilities and an OCRQ with nothing but its
        /// session ID.
        permissive: bool = value().default(false),
        /// The L2TP versions with which these LACs may open new tunnels. See [L2TPv3](l2tpv3.md).
        versions: Vec<Version> = list().example("2, 3").default("2").public(),
        /// Whether these LACs must authenticate every control message with an L2TPv3 digest. This needs a secret and
        /// `versions = [3]`.
        require_digest: bool = value().default(false),
        /// The secret that `secret` replaces, so that [open tunnels keep working](changes.md#tunnel-secrets).
        previous_secret: Option<Secret> = secret("previous_secret_file", "carrier", "previous tunnel secret").example("old").optional("none"),
        /// In L2TPv3, the length of the cookie that these LACs must send in the data messages of new
        /// sessions: 0, 4 or 8 bytes.
        cookie: Option<CookieLength> = value().example("8").optional("as long as the LAC's own cookie").public(),
        /// Whether these LACs must use [IPsec](ipsec.md): `"required"` for transport mode, `"routed"` for tunnel
        /// mode behind an interface. A change blocks their existing tunnels.
        ipsec: LacIpsec = value().default("off"),
        /// Whether the sessions of this profile are encrypted with [MPPE](ipsec.md#mppe). Unless it is `"off"`,
        /// Holdfast offers MS-CHAPv2 first and does not accept proxy authentication. A change applies to new logins.
        mppe: Mppe = value().default("off"),
        /// Whether Holdfast answers [outgoing calls](carrier.md#outgoing-calls) (OCRQ) from these LACs.
        outgoing_calls: bool = value().default(true),
        /// Patterns, at most 1,024, of which the called number of an outgoing call must match one; `*` and `?` are
        /// wildcards. Incoming calls are not checked.
        called_numbers: Vec<Pattern> = list().example("0800*").default("*").personal(),
        /// Authentication methods for the sessions of this profile. Overrides `[ppp] auth`.
        auth: Option<Vec<AuthMethod>> = list().described_as_text().example("pap").optional("as in `[ppp]`").public(),
        /// Whether to accept proxy LCP and proxy authentication from these LACs. Overrides `[ppp]
        /// accept_proxy`.
        accept_proxy: Option<bool> = value().optional("as in `[ppp]`"),
        /// RADIUS server groups for the sessions of this profile. Overrides `[aaa] radius`. `[]` selects the
        /// local users.
        radius: Option<Vec<String>> = list().example("default").example("").optional("as in `[aaa]`").public(),
        /// Overrides the default pools of `[login]`.
        pools: DefaultPools = keys_of!(DefaultPools {
            /// The default IPv4 pool for the sessions of this profile. Overrides `[login] pool`.
            ipv4: Option<String> = value().named("pool").example("business").optional("as in `[login]`").public(),
            /// The default pool of IPv6 link prefixes for the sessions of this profile. Overrides `[login]
            /// link_pool`.
            link: Option<String> = value().named("link_pool").example("business").optional("as in `[login]`")
                .public(),
            /// The default pool of delegated prefixes for the sessions of this profile. Overrides `[login]
            /// delegated_pool`.
            delegated: Option<String> = value().named("delegated_pool").example("business")
                .optional("as in `[login]`").public(),
        }),
        /// The time between the LCP echoes that [measure the lines](support.md#line-quality) of these LACs. Overrides
        /// `[quality] probe_interval`.
        probe_interval: Option<Duration> = duration(Duration::ZERO..=PROBE_INTERVAL_MAX).example("5s").optional("as in `[quality]`")
            .public(),
        /// Maximum number of concurrent tunnels of this profile.
        max_tunnels: Option<usize> = number(1..=65_535).optional("none").public(),
        /// Maximum number of concurrent sessions of this profile.
        max_sessions: Option<usize> = number(1..=10_000_000).optional("none").public(),
        /// The path MTU to these LACs: the largest IP packet, in bytes, that the carrier's network carries. A
        /// new value also applies to existing sessions.
        path_mtu: Option<u16> = number(576..=9216).optional("the MTU of the route to the LAC").public().per_node(),
        /// The sessions of logins that have failed.
        unverified: UnverifiedConfig = UnverifiedConfig::keys(),
    }
}

/// The maximum number of patterns in `called_numbers`. Each outgoing call is compared with all of them.
const CALLED_NUMBERS_MAX: usize = 1_024;

pub(crate) fn lac_rules(lac: &mut LacConfig, s: &Section<'_>) {
    if !s.is_set("host_name") && lac.addresses.is_empty() {
        s.add_error(
            "host_name",
            "is missing; set host_name or addresses to select the LACs (host_name = \"*\" matches any LAC)",
        );
    }
    if !s.is_set("require_challenge") {
        lac.require_challenge = lac.secret.is_some();
    } else if lac.require_challenge && lac.secret.is_none() {
        s.add_error("require_challenge", "needs a secret to verify the LAC's challenge response");
    }
    if !(1..=CALLED_NUMBERS_MAX).contains(&lac.called_numbers.len()) {
        s.add_error(
            "called_numbers",
            "must list from 1 to 1,024 patterns; to allow no number, set outgoing_calls = false",
        );
    }
    super::v3::lac_rules(lac, s);
    super::unverified::lac_rules(lac, s);
    check_probe_interval(s, lac.probe_interval.unwrap_or_default());
    if let Some(methods) = &lac.auth {
        check_auth(s, methods);
    }
}
