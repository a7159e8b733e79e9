//! What `holdfast why` knows about a session's IPv6.

use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

/// What the CPE has asked for in IPv6, what it is offered, and what was withheld.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(default)]
pub struct Ipv6Diagnosis {
    /// True if the login has given the session IPv6.
    pub is_assigned: bool,
    /// True if IPV6CP is open.
    pub is_open: bool,
    /// What the CPE has asked for since the session's last restart or failover: `ipv6` (by IPV6CP), and `address` and
    /// `prefix` (by DHCPv6).
    pub asked_for: Vec<String>,
    /// The CPE's DHCPv6 client, by its last message: `silent`, `stateless`, `soliciting`, `bound` or `released`. It is
    /// `unknown` from a restart or failover until the next message, and empty if the session's node did not respond.
    pub dhcpv6: String,
    /// True if the session has an address that is not leased until the upgrade is finalized.
    pub awaits_finalization: bool,
    /// Name of the DS-Lite tunnel endpoint that DHCPv6 offers; empty if none.
    pub aftr_name: String,
    /// NAT64 prefix in the Router Advertisements; empty if none.
    pub nat64_prefix: String,
    /// Numbers of the options that DHCPv6 offers, apart from the DNS servers.
    pub dhcpv6_options: Vec<u16>,
    /// The first of these options that the CPE has not requested; null if there is none, or if that is not known.
    pub unrequested_option: Option<u16>,
    /// The IPv6 values of the login that the session does not have; at most 16.
    pub withheld: Vec<WithheldValue>,
}

impl Ipv6Diagnosis {
    /// Whether `asked_for` has this key.
    pub(crate) fn has_asked(&self, key: &str) -> bool {
        self.asked_for.iter().any(|asked| asked == key)
    }
}

/// An IPv6 value of a login that the session does not have.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(default)]
pub struct WithheldValue {
    /// The address, prefix or route, the pool's name, or the attribute's name if its value is unreadable.
    pub value: String,
    /// `invalid`, `limit`, `unknown_pool`, `pool_exhausted`, `in_use`, `mtu` or `no_ipv4`.
    pub cause: String,
    /// Human-readable reason.
    pub detail: String,
}

impl WithheldValue {
    /// Names the value and the reason.
    pub fn text(&self) -> String {
        let Self { value, detail, .. } = self;
        match self.cause.as_str() {
            "mtu" => format!("IPv6 is withheld: {detail}"),
            "no_ipv4" => format!("the IPv4 route {value} is withheld: {detail}"),
            "unknown_pool" | "pool_exhausted" => {
                format!("the IPv6 prefix from the pool {value} is withheld: {detail}")
            }
            _ => format!("the IPv6 value {value} is withheld: {detail}"),
        }
    }

    /// What to do about it.
    pub fn remedy(&self) -> &'static str {
        match self.cause.as_str() {
            "pool_exhausted" => "Enlarge the pool, and then let the subscriber reconnect.",
            "unknown_pool" => {
                "Add the [[pool]] or correct its name in RADIUS, and then let the subscriber reconnect."
            }
            "in_use" => {
                "Make sure that no other account has this network, and then let the subscriber reconnect."
            }
            "no_ipv4" => "Give the account an IPv4 address, or remove the route.",
            "mtu" => "Raise the MRU in the CPE, or the Framed-MTU in RADIUS, to at least 1280.",
            _ => {
                "Correct the account, check it with \"holdfast radius test\", and then let the subscriber reconnect."
            }
        }
    }
}
