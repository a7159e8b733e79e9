//! Sample tunnel and session entries for forwarding tables in tests.

use std::net::SocketAddr;
use std::sync::Arc;

use holdfast_dataplane::rate::RateLimits;
use holdfast_dataplane::sequence::SendSequence;
use holdfast_dataplane::table::NO_FILTERS;
use holdfast_dataplane::{
    Encapsulation, MagicNumbers, Pseudowire, SessionEntry, SharedSessionState, TunnelEntry,
};
use holdfast_protocol::v3::{Cookie, Format, Transport};
use holdfast_protocol::{SessionId, TunnelId};

/// Number of shards in tests.
pub const SHARDS: usize = 4;

pub fn tunnel_id(id: u16) -> TunnelId {
    TunnelId::new(id).expect("nonzero ID")
}

pub fn session_id(id: u16) -> SessionId {
    SessionId::new(id).expect("nonzero ID")
}

pub fn peer() -> SocketAddr {
    "192.0.2.1:1701".parse().expect("valid address")
}

pub fn tunnel(id: u16) -> TunnelEntry {
    TunnelEntry {
        ipsec: None,
        is_dialled: false,
        tunnel: tunnel_id(id),
        peer: peer(),
        local: Some("198.51.100.1:1701".parse().expect("valid address")),
        is_v3: false,
        shared: Arc::default(),
    }
}

pub fn session(tunnel: u16, id: u16, address: [u8; 4]) -> SessionEntry {
    SessionEntry {
        vrf: Default::default(),
        tunnel: tunnel_id(tunnel),
        session: session_id(id),
        encapsulation: Encapsulation::V2(
            tunnel_id(0x7000 | (tunnel & 0xfff)),
            session_id(0x7000 | (id & 0xfff)),
        ),
        open: true,
        ipv6: false,
        interface_id: 1,
        address: Some(address.into()),
        routes: Vec::new(),
        name_servers: Arc::default(),
        mtu: 1400,
        mss_clamp: true,
        is_mirrored: false,
        is_probed: true,
        shared_address: None,
        bond: None,
        sequencing: false,
        mppe: None,
        filters: NO_FILTERS,
        limits: RateLimits::default(),
        magics: MagicNumbers { local: 7, peer: 9 },
        shared: Arc::new(SharedSessionState::new(SHARDS, SendSequence::default())),
    }
}

/// The peer's Session ID of a [`pseudowire`].
pub const PEER_ID: u32 = 0x7654_3210;

/// Returns an L2TPv3 data format whose cookie is `cookie` repetitions of `byte`.
pub fn format(cookie: usize, byte: u8, sublayer: bool) -> Format {
    Format { cookie: Cookie::new(&vec![byte; cookie]).expect("a valid length"), sublayer, sequencing: false }
}

/// Converts a tunnel and its session to L2TPv3.
pub fn pseudowire(
    tunnel: &mut TunnelEntry,
    session: &mut SessionEntry,
    transport: Transport,
    receive: Format,
    send: Format,
) {
    tunnel.is_v3 = true;
    if transport == Transport::Ip {
        tunnel.local.iter_mut().chain([&mut tunnel.peer]).for_each(|end| end.set_port(0));
    }
    session.encapsulation =
        Encapsulation::V3(Pseudowire { peer_id: PEER_ID, transport, send, receive, is_active: true });
}
