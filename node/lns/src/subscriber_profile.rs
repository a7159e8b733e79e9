//! The settings that a local user entry or a RADIUS server authorizes for a subscriber.
//!
//! A profile is only a request: addresses and prefixes are allocated afterwards, and the session table can
//! refuse them. The result is the [`Grant`] in the session's row, which CoA,
//! accounting and the next owner use.

use std::net::{Ipv4Addr, Ipv6Addr};

use holdfast_cluster::records::Grant;
use holdfast_dataplane::vrf::VrfId;
use holdfast_ppp::mppe::{Keys, Mode};
use holdfast_protocol::Secret;
use ipnet::{IpNet, Ipv4Net, Ipv6Net};

use crate::dialling::endpoint::LnsAddressOrHostname;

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
    /// The prefix announced on the link, if any.
    pub link_prefix: Option<PrefixAssignment>,
    /// The prefix delegated by DHCPv6, if any.
    pub delegated_prefix: Option<PrefixAssignment>,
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

/// A network behind the subscriber.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Route {
    /// The destination network.
    pub net: IpNet,
    /// If several sessions have the same route, the lowest metric wins.
    pub metric: u32,
}
