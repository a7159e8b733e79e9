//! What the control side tells the forwarding tables.

use std::net::{IpAddr, Ipv4Addr, SocketAddr};
use std::sync::Arc;

use holdfast_protocol::{Group, SessionId, SessionIds, TunnelId};
use ipnet::IpNet;

use super::counters::{SessionShared, TunnelShared};
use super::encapsulation::Encapsulation;
use super::ethernet::CircuitEntry;
use super::filter::FilterSet;
use super::ipsec::{Channels, Mode, Rules};
use super::lcp_echo::Magics;
use super::mppe::Checkpoint;
use super::protect::Protected;
use super::rate::Limits;

/// A tunnel that may exchange datagrams with its peer.
#[derive(Clone, Debug)]
pub struct TunnelEntry {
    /// Our id.
    pub tunnel: TunnelId,
    /// The LAC's address and port; datagrams from anywhere else are dropped (S-8).
    pub peer: SocketAddr,
    /// The address and port to which the LAC sends and from which we answer. `None`: the first socket of the peer's
    /// family, and the kernel picks the address.
    pub local: Option<SocketAddr>,
    /// Whether it uses L2TPv3.
    pub is_v3: bool,
    /// The IPsec mode in which the tunnel was opened.
    pub ipsec: Option<Mode>,
    /// This side has opened the tunnel, so the IPsec rules for LACs do not apply to it.
    pub is_dialled: bool,
    /// Where the shard notes when it last heard from the peer, and finds what the way to it takes.
    pub shared: Arc<TunnelShared>,
}

/// A prefix behind a subscriber.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct SessionRoute {
    /// Which.
    pub net: IpNet,
    /// Of sessions with the same prefix the lowest has it.
    pub metric: u32,
    /// Of those with the same metric the one that opened last, by the table's clock.
    pub opened_ms: u64,
}

impl From<IpNet> for SessionRoute {
    fn from(net: IpNet) -> Self {
        Self {
            net,
            metric: 0,
            opened_ms: 0,
        }
    }
}

impl std::str::FromStr for SessionRoute {
    type Err = ipnet::AddrParseError;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        text.parse::<IpNet>().map(Self::from)
    }
}

/// A session of a tunnel that was announced before.
#[derive(Clone, Debug)]
pub struct SessionEntry {
    /// Our id of the tunnel.
    pub tunnel: TunnelId,
    /// Our id of the session.
    pub session: SessionId,
    /// How the LAC knows the session.
    pub encapsulation: Encapsulation,
    /// Whether user data may pass. Before that only PPP control frames do (S-91).
    pub open: bool,
    /// Whether IPv6 may pass: IPV6CP is open. IPv4 may pass where there is an address.
    pub ipv6: bool,
    /// Ours on the IPv6 link: fe80::/64 and this is the gateway's address there.
    pub interface_id: u64,
    /// The subscriber's own address.
    pub address: Option<Ipv4Addr>,
    /// Further prefixes of the subscriber, of either family.
    pub routes: Vec<SessionRoute>,
    /// Those that the session was given, of either family: he reaches them wherever they run.
    pub name_servers: Arc<Vec<IpAddr>>,
    /// The largest IP packet, octets, that the subscriber takes. The way to his LAC may take less. At least [`crate::table::MIN_MTU`].
    pub mtu: u16,
    /// Whether the MSS of TCP connections is held to what the session carries.
    pub mss_clamp: bool,
    /// Whether the configuration has the line [probed](crate::probe).
    pub is_probed: bool,
    /// Whether the LAC required sequence numbers (AVP 39).
    pub sequencing: bool,
    /// Set if the session has negotiated MPPE.
    pub mppe: Option<Box<Checkpoint>>,
    /// The session's rates.
    pub limits: Limits,
    /// The number of the session's filters, given by a [`TableUpdate::Filters`] before;
    /// [`crate::table::NO_FILTERS`] if it has none.
    pub filters: u16,
    /// Of LCP, while `open`.
    pub magics: Magics,
    /// Counters and send sequence. An update of the same session carries the same one.
    pub shared: Arc<SessionShared>,
}

/// One change of the forwarding tables. Every shard applies all of them in the order in which they were given.
#[derive(Clone, Debug)]
pub enum TableUpdate {
    /// What sessions with filters of this number may send and receive from now on.
    Filters(u16, Arc<FilterSet>),
    /// What no subscriber reaches from now on.
    Protected(Arc<Protected>),
    /// Which LACs must use IPsec from now on.
    IpsecRules(Arc<Rules>),
    /// The IPsec SAs and interfaces that exist from now on.
    IpsecChannels(Arc<Channels>),
    /// Whether this node holds the MPPE keys of the group's sessions from now on. `true` begins a new term even if the node
    /// held them before.
    Anchor(Group, bool),
    /// A new tunnel, or new values of a known one; its sessions stay.
    Tunnel(TunnelEntry),
    /// The way to the tunnel's peer takes more or less than before ([`TunnelShared::path_mtu`]).
    Path(TunnelId),
    /// The tunnel and all its sessions are gone.
    RemoveTunnel(TunnelId),
    /// A new session, or new values of a known one. Ignored if its tunnel is not known.
    Session(SessionEntry),
    /// The session carries Ethernet. This comes before each [`Self::Session`] of that session.
    Circuit(SessionIds, Box<CircuitEntry>),
    /// Whether this node may use the trunk for that session from now on, as long as it has a lease.
    Attach(SessionIds, bool),
    /// The session is gone.
    RemoveSession(TunnelId, SessionId),
    /// All frames that come from the first session leave by the second one from now on; `None`: they are for us again. Ignored if the
    /// first one is not known.
    Onward(SessionIds, Option<SessionIds>),
}
