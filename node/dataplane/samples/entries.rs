//! Tunnels and sessions for the tables of tests.

use std::net::SocketAddr;
use std::sync::Arc;

use holdfast_dataplane::rate::Limits;
use holdfast_dataplane::sequence::SendSequence;
use holdfast_dataplane::table::NO_FILTERS;
use holdfast_dataplane::{Magics, SessionEntry, SessionShared, TunnelEntry};
use holdfast_protocol::{SessionId, TunnelId};

/// Shards of the tables of tests.
pub const SHARDS: usize = 4;

pub fn tunnel_id(id: u16) -> TunnelId {
    TunnelId::new(id).expect("not zero")
}

pub fn session_id(id: u16) -> SessionId {
    SessionId::new(id).expect("not zero")
}

pub fn peer() -> SocketAddr {
    "192.0.2.1:1701".parse().expect("an address")
}

pub fn tunnel(id: u16) -> TunnelEntry {
    TunnelEntry {
        ipsec: None,
        is_dialled: false,
        tunnel: tunnel_id(id),
        peer: peer(),
        local: Some("198.51.100.1:1701".parse().expect("an address")),
        peer_tunnel: tunnel_id(0x7000 | (id & 0xfff)),
        shared: Arc::default(),
    }
}

pub fn session(tunnel: u16, id: u16, address: [u8; 4]) -> SessionEntry {
    SessionEntry {
        tunnel: tunnel_id(tunnel),
        session: session_id(id),
        peer_session: session_id(0x7000 | (id & 0xfff)),
        open: true,
        ipv6: false,
        interface_id: 1,
        address: Some(address.into()),
        routes: Vec::new(),
        name_servers: Arc::default(),
        mtu: 1400,
        mss_clamp: true,
        sequencing: false,
        mppe: None,
        filters: NO_FILTERS,
        limits: Limits::default(),
        magics: Magics { local: 7, peer: 9 },
        shared: Arc::new(SessionShared::new(SHARDS, SendSequence::default())),
    }
}
