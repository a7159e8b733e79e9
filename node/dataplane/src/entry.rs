//! Entries and updates that the control plane sends to the forwarding tables.

use std::net::{IpAddr, Ipv4Addr, SocketAddr};
use std::sync::Arc;

use holdfast_protocol::{Group, SessionId, SessionIds, TunnelId};
use ipnet::IpNet;

use super::bond::Bond;
use super::counters::{SharedSessionState, SharedTunnelState};
use super::encapsulation::Encapsulation;
use super::ethernet::EthernetPseudowireEntry;
use super::filter::FilterSet;
use super::ipsec::{IpsecRequirements, Mode, SasAndInterfaces};
use super::lcp_echo::MagicNumbers;
use super::mppe::KeyCheckpoint;
use super::protect::ProtectedAddresses;
use super::rate::RateLimits;
use super::vrf::{VrfEntry, VrfId};

/// A tunnel that may exchange datagrams with its peer.
#[derive(Clone, Debug)]
pub struct TunnelEntry {
    /// The local tunnel ID.
    pub tunnel: TunnelId,
    /// The LAC's address and port; datagrams from anywhere else are dropped (S-8).
    pub peer: SocketAddr,
    /// The local address and port of the tunnel. With `None`, the first socket of the peer's address family
    /// is used and the kernel picks the address.
    pub local: Option<SocketAddr>,
    /// Whether the tunnel uses L2TPv3.
    pub is_v3: bool,
    /// The IPsec mode in which the tunnel was opened.
    pub ipsec: Option<Mode>,
    /// Whether this is an outbound tunnel. The IPsec rules for LACs do not apply to those.
    pub is_dialled: bool,
    /// State shared with the actor, such as the last receive time and the path MTU.
    pub shared: Arc<SharedTunnelState>,
}

/// A prefix routed to a subscriber.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct SessionRoute {
    /// The prefix.
    pub net: IpNet,
    /// If several sessions have the same prefix, the lowest metric wins.
    pub metric: u32,
    /// When the session opened, by the session table's clock. Among equal metrics, the newest session wins.
    pub opened_ms: u64,
}

impl From<IpNet> for SessionRoute {
    fn from(net: IpNet) -> Self {
        Self { net, metric: 0, opened_ms: 0 }
    }
}

impl std::str::FromStr for SessionRoute {
    type Err = ipnet::AddrParseError;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        text.parse::<IpNet>().map(Self::from)
    }
}

/// The forwarding entry of a session. Its tunnel must already be in the table.
#[derive(Clone, Debug)]
pub struct SessionEntry {
    /// The local tunnel ID.
    pub tunnel: TunnelId,
    /// The local session ID.
    pub session: SessionId,
    /// The L2TP version and the LAC's IDs for the session.
    pub encapsulation: Encapsulation,
    /// Whether user data may pass. Before that only PPP control frames do (S-91).
    pub open: bool,
    /// Whether IPV6CP is open, which allows IPv6 traffic. IPv4 is allowed if the session has an address.
    pub ipv6: bool,
    /// The local IPv6 interface identifier. With fe80::/64 it forms the gateway's link-local address.
    pub interface_id: u64,
    /// The VRF of the subscriber's address and routes.
    pub vrf: VrfId,
    /// The subscriber's own address.
    pub address: Option<Ipv4Addr>,
    /// The metric and opening time of `address`, if other lines of the customer may have the same address.
    pub shared_address: Option<SessionRoute>,
    /// Set if the line shares downloads with other lines. It must have a shaped download rate.
    pub bond: Option<Bond>,
    /// Further prefixes of the subscriber, of either family.
    pub routes: Vec<SessionRoute>,
    /// The IPv4 and IPv6 DNS servers assigned to the session. The subscriber can reach them even at protected
    /// addresses.
    pub name_servers: Arc<Vec<IpAddr>>,
    /// The largest IP packet that the subscriber accepts, in bytes, and at least [`crate::table::MIN_MTU`].
    /// The path MTU to the LAC may impose a lower limit.
    pub mtu: u16,
    /// Whether the TCP MSS is clamped to fit the session's MTU.
    pub mss_clamp: bool,
    /// Whether the forwarded packets are copied for a lawful intercept. No report may show this.
    pub is_mirrored: bool,
    /// Whether [probing](crate::probe) is configured for the subscriber's line.
    pub is_probed: bool,
    /// Whether the LAC required sequence numbers (AVP 39).
    pub sequencing: bool,
    /// Set if the session has negotiated MPPE.
    pub mppe: Option<Box<KeyCheckpoint>>,
    /// The session's rate limits.
    pub limits: RateLimits,
    /// The ID of the session's filter set from an earlier [`TableUpdate::Filters`], or
    /// [`crate::table::NO_FILTERS`].
    pub filters: u16,
    /// The LCP magic numbers. Valid while `open` is set.
    pub magics: MagicNumbers,
    /// Counters and send sequence number. Every update of a session carries the same `Arc`.
    pub shared: Arc<SharedSessionState>,
}

/// One change to the forwarding table.
#[derive(Clone, Debug)]
pub enum TableUpdate {
    /// Defines or replaces the filter set with this ID.
    Filters(u16, Arc<FilterSet>),
    /// Replaces the set of addresses that subscribers must not reach.
    Protected(Arc<ProtectedAddresses>),
    /// Replaces or removes the settings of a VRF.
    Vrf(VrfId, Option<Arc<VrfEntry>>),
    /// Replaces the rules for which LACs must use IPsec.
    IpsecRules(Arc<IpsecRequirements>),
    /// Replaces the set of available IPsec SAs and interfaces.
    IpsecChannels(Arc<SasAndInterfaces>),
    /// Whether this node holds the MPPE keys of the sessions in this tunnel group (a range of tunnel IDs)
    /// from now on. `true` begins a new period of ownership even if the node held them before.
    Anchor(Group, bool),
    /// Adds a tunnel, or updates a tunnel and keeps its sessions.
    Tunnel(TunnelEntry),
    /// The path MTU to the tunnel's peer has changed ([`SharedTunnelState::path_mtu`]).
    Path(TunnelId),
    /// Removes a tunnel and all its sessions.
    RemoveTunnel(TunnelId),
    /// Adds or updates a session. Ignored if its tunnel is unknown.
    Session(SessionEntry),
    /// The session carries Ethernet. This comes before each [`Self::Session`] of that session.
    Circuit(SessionIds, Box<EthernetPseudowireEntry>),
    /// Whether this node may use the trunk interface for this Ethernet session from now on. It also needs a
    /// lease, the cluster leader's time-limited permission to send.
    Attach(SessionIds, bool),
    /// Removes a session.
    RemoveSession(TunnelId, SessionId),
    /// Tunnel switching: relays all frames from the first session to the second. With `None`, frames are
    /// processed locally again. Ignored if the first session is unknown.
    OtherLeg(SessionIds, Option<SessionIds>),
}
