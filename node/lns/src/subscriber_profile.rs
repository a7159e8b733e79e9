//! The settings that a local user entry or a RADIUS server authorizes for a subscriber.
//!
//! A profile is only a request: addresses and prefixes are allocated afterwards, and the session table can
//! refuse them. The result is the [`Grant`] in the session's row, which CoA,
//! accounting and the next owner use.

use std::net::{Ipv4Addr, Ipv6Addr};

use holdfast_cluster::records::{Grant, Withheld, WithheldCause};
use holdfast_dataplane::vrf::VrfId;
use holdfast_ppp::mppe::{Keys, Mode};
use holdfast_protocol::Secret;
use ipnet::{IpNet, Ipv4Net, Ipv6Net};

use crate::dialling::endpoint::LnsAddressOrHostname;
use crate::rows::ipv6::PrefixKind;

/// The addresses, routes, limits and accounting settings authorized for a subscriber.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct SubscriberProfile {
    /// The user name that session limits and address ownership are keyed by.
    pub user: String,
    /// What is stored with the session. The addresses, routes, VRF and line are added once they are decided.
    pub grant: Grant,
    /// The name of a separate downstream policy. It is empty if the grant's policy covers both directions, and once
    /// the rates are resolved.
    pub policy_down: String,
    /// The source of the IPv4 address, or `None` for no IPv4.
    pub ipv4: Option<AddressAssignment>,
    /// The sources of the IPv6 prefixes and single addresses.
    pub prefixes: Vec<(PrefixKind, PrefixAssignment)>,
    /// The IPv6 values that cannot be applied, and the IPv4 routes of a session without IPv4.
    pub withheld: Vec<Withheld>,
    /// Whether a policy has `ipv4 = false`.
    pub declines_ipv4: bool,
    /// The subscriber's interface identifier (RFC 5072). With `None`, the subscriber chooses it.
    pub interface_id: Option<[u8; 8]>,
    /// Networks behind the subscriber.
    pub routes: Vec<Route>,
    /// The `routes` that have a tag, which selects BGP communities.
    pub route_tags: Vec<(Route, u32)>,
    /// The network of a Framed-IP-Netmask. Once the login is granted, it is either the last of `routes` or `None`.
    pub network: Option<Ipv4Net>,
    /// Whether the session shares its fixed addresses with the customer's other lines.
    pub line: crate::rows::multi_line::LineSettings,
    /// The VRF of the addresses and routes.
    pub vrf: crate::rows::vrf::VrfSettings,
    /// DNS servers offered in IPCP. If empty, the configured servers are used.
    pub dns: Vec<Ipv4Addr>,
    /// DNS servers offered by Router Advertisements and DHCPv6. If empty, the configured servers are used.
    pub dns6: Vec<Ipv6Addr>,
    /// Maximum concurrent sessions of the user, or `None` for no limit.
    pub max_sessions: Option<u32>,
    /// Shown to the subscriber in the PAP Ack or CHAP Success.
    pub message: Vec<u8>,
    /// The MS-CHAPv2 success message, for [`holdfast_ppp::Verdict::Accept`].
    pub ms_chap_success: Option<Vec<u8>>,
    /// Whether the session uses MPPE. With `None`, the LAC profile decides.
    pub mppe: Option<Mode>,
    /// The MPPE keys derived from MS-CHAPv2.
    pub mppe_keys: Option<Keys>,
    /// The LNSs to switch the session to, in order of preference. If empty, this node runs PPP itself.
    pub next: Vec<NextLns>,
}

impl SubscriberProfile {
    /// The ID of the granted VRF.
    pub fn vrf_id(&self) -> VrfId {
        self.grant.vrf.as_deref().map_or(VrfId::DEFAULT, crate::rows::vrf::id)
    }

    /// The sources of the IPv6 networks of one kind.
    pub fn prefixes_of(&self, kind: PrefixKind) -> impl Iterator<Item = &PrefixAssignment> {
        self.prefixes.iter().filter(move |(own, _)| *own == kind).map(|(_, source)| source)
    }

    /// The IPv6 prefixes and single addresses that do not come from a pool.
    pub fn fixed_prefixes(&self) -> impl Iterator<Item = Ipv6Net> {
        self.prefixes.iter().filter_map(|(_, source)| source.fixed())
    }

    /// Whether the profile routes an IPv6 network to the subscriber.
    pub fn has_ipv6_routes(&self) -> bool {
        self.routes.iter().any(|route| route.net.addr().is_ipv6())
    }

    /// Whether the profile assigns or routes an IPv6 network.
    pub fn has_ipv6(&self) -> bool {
        !self.prefixes.is_empty() || self.has_ipv6_routes()
    }

    /// The first prefix, pool or route, as [`Self::withheld`] would name it. For the profile of a single attribute.
    pub fn first_network(&self) -> Option<String> {
        let prefix = self.prefixes.first().map(|(_, source)| source.to_string());
        prefix.or_else(|| Some(self.routes.first()?.net.to_string()))
    }

    /// Records an IPv6 value that the session does not get.
    pub fn withhold(&mut self, cause: WithheldCause, value: impl ToString, detail: impl Into<String>) {
        self.withheld.push(Withheld { cause: cause.into(), value: value.to_string(), detail: detail.into() });
    }

    /// The value whose loss may have left the session without IPv6.
    pub fn last_withheld_ipv6(&self) -> Option<&Withheld> {
        self.withheld.iter().rfind(|it| it.cause() != WithheldCause::NoIpv4)
    }

    /// Removes and records each fixed IPv6 prefix and route against which there is an `objection`.
    pub fn withhold_networks(
        &mut self,
        cause: WithheldCause,
        mut objection: impl FnMut(Ipv6Net) -> Option<String>,
    ) {
        let mut removed = Vec::new();
        let mut stays = |net| objection(net).map(|detail| removed.push((net, detail))).is_none();
        self.prefixes.retain(|(_, source)| source.fixed().is_none_or(&mut stays));
        self.routes.retain(|route| match route.net {
            IpNet::V4(_) => true,
            IpNet::V6(net) => stays(net),
        });
        removed.into_iter().for_each(|(net, detail)| self.withhold(cause, net, detail));
    }
}

/// An LNS that a RADIUS server has named as a target for tunnel switching.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct NextLns {
    /// The LNS's address or DNS name.
    pub endpoint: LnsAddressOrHostname,
    /// Determines the order in which LNSs are tried.
    pub priority: LnsPriority,
    /// The tunnel secret.
    pub secret: Option<Secret>,
    /// The Tunnel-Assignment-ID. Sessions with the same ID share a tunnel.
    pub assignment: String,
    /// The Host Name to send to this LNS, or `None` for the default.
    pub host_name: Option<String>,
}

impl NextLns {
    /// Whether both lead to the same tunnel, whatever their priorities.
    pub fn is_same_tunnel(&self, other: &Self) -> bool {
        (&self.endpoint, &self.secret) == (&other.endpoint, &other.secret)
            && (&self.assignment, &self.host_name) == (&other.assignment, &other.host_name)
    }
}

/// LNSs with a lower priority value are tried first, and those with the same value share the load.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct LnsPriority {
    /// Tunnel-Preference, or the position in a `[[forward]]`. The highest value if the server sent none.
    pub preference: u32,
    /// Breaks ties in `preference`: the index of this LNS's part in a list of endpoints that is divided by
    /// `/`.
    pub group: u8,
}

/// Where a user's address comes from.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum AddressAssignment {
    /// A static address.
    Fixed(Ipv4Addr),
    /// A free address from the named pool, or from the first pool.
    Pool(Option<String>),
}

/// Where a user's prefix comes from.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum PrefixAssignment {
    /// A static prefix.
    Fixed(Ipv6Net),
    /// A free prefix from the named pool, or from the first pool that has such prefixes.
    Pool(Option<String>),
}

impl PrefixAssignment {
    /// The static prefix, if this is one.
    pub fn fixed(&self) -> Option<Ipv6Net> {
        match self {
            Self::Fixed(net) => Some(*net),
            Self::Pool(_) => None,
        }
    }
}

/// The network, or the pool's name.
impl std::fmt::Display for PrefixAssignment {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        match self {
            Self::Fixed(net) => net.fmt(f),
            Self::Pool(name) => f.write_str(name.as_deref().unwrap_or_default()),
        }
    }
}

/// A network behind the subscriber.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Route {
    /// The destination network.
    pub net: IpNet,
    /// If several sessions have the same route, the lowest metric wins.
    pub metric: u32,
}
