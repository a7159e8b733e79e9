//! `[[user]]`: local users, which Holdfast authenticates without RADIUS. `UserPrefixes` has the IPv6 keys.

use std::net::Ipv4Addr;

use holdfast_lns::subscriber_profile::Route;

use super::ipv6_prefixes;
use crate::keys::{combined, list, name, number, secret, section, value};
use crate::load::read::Section;
use crate::values::community::TAG_MAX;
use crate::{Mppe, Secret, UserPrefixes};

section! {
    /// `[[user]]`: a subscriber who is authenticated without RADIUS.
    pub struct UserConfig {
        /// The unique PPP user name. Letter case is ignored, unless two users differ only in case.
        name: String = name::<253>().example("ada@isp.example").required().personal(),
        /// The user's password in cleartext, which CHAP requires.
        password: Secret = secret("password_file", "ada", "password").example("a long password")
            .required_or(Secret::new("")),
        /// A fixed IPv4 address, inside or outside the pools. A user with a fixed address has one session, unless the
        /// policy has `multi_line`; with the default `[ppp] address_conflict`, a new login replaces the old session.
        address: Option<Ipv4Addr> = value().example("203.0.113.7").optional("from the pool").personal(),
        /// The `[[pool]]` that supplies this user's address.
        pool: Option<String> = value().example("standard").optional("as in `[[lac]]` or `[login]`").public(),
        /// Maximum number of concurrent sessions of this user.
        max_sessions: Option<u32> = number(1..=1_000_000).optional("none").public(),
        /// The `[[policy]]` for this user's sessions.
        policy: Option<String> = value().example("fibre").optional("none").public(),
        /// The [VRF](vrfs.md) of this user's sessions.
        vrf: Option<String> = value().example("red").optional("as in the policy or the realm").public(),
        /// Users with the same line group are [lines of one customer](business-lines.md#backup-lines), and may have the
        /// same fixed address and prefixes. Their policies need `multi_line`.
        line_group: Option<String> = name::<253>().example("acme").optional("the user's own sessions")
            .personal(),
        /// Networks routed to this user, at most 64, each optionally followed by a space and a metric
        /// (default 1). If two sessions have the same network, the session with the lower metric gets the
        /// traffic.
        routes: Vec<Route> = list().example("203.0.113.16/28 1").default("").personal(),
        /// The tag of all `routes`, which selects their [BGP communities](routers.md#communities).
        route_tag: Option<u32> = number(1..=TAG_MAX).optional("none").public(),
        /// Whether this user's sessions are encrypted with [MPPE](ipsec.md#mppe). Overrides `[[lac]] mppe`.
        mppe: Option<Mppe> = value().optional("as in `[[lac]]`"),
        /// Whether the user gets IPv4.
        ipv4: bool = value().default(true),
        /// The IPv6 settings of the user.
        ipv6: UserPrefixes = combined(UserPrefixes::keys(), ipv6_prefixes::user),
    }
}

impl UserConfig {
    /// Whether both users are in the same line group.
    pub(crate) fn shares_line_group(&self, other: &Self) -> bool {
        self.line_group.is_some() && self.line_group == other.line_group
    }
}

pub(crate) fn user_rules(user: &mut UserConfig, s: &Section<'_>) {
    if !user.ipv4 && !user.ipv6.enabled {
        s.add_error("ipv4", "ipv4 and ipv6 are both false, so the user would get no address");
    }
}
