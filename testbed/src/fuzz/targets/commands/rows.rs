//! Builds tunnel and session records (rows) of every kind from a few bits of fuzz input. They draw on only a
//! few addresses and names, so that they often conflict.

use std::net::{Ipv4Addr, Ipv6Addr, SocketAddr};

use holdfast_cluster::records::{
    Caller, EthernetRow, Grant, IpsecMode, MppeKeys, NcpRow, Opened, PppRow, Prefix, Route, Service,
    SessionRow, SessionState, TunnelRow,
};
use holdfast_lns::line_percent_and_overhead::LineRatePolicy;
use prost::Message;

pub(super) const ADDRESSES: u8 = 16;

/// Session kinds. Any other value means an ordinary, locally terminated session.
const MPPE: u32 = 1;
const SEQUENCED: u32 = 2;
const INBOUND_LEG: u32 = 3;
const OUTBOUND_LEG: u32 = 4;
const SITE: u32 = 5;
const ETHERNET: u32 = 6;

pub(super) fn address(number: u8) -> Ipv4Addr {
    Ipv4Addr::new(100, 64, 0, number % ADDRESSES)
}

/// Maps a fuzz byte to the IDs of one of four tunnels and one of eight sessions. The tunnels are in two
/// tunnel groups (the ID's high byte).
pub(super) fn ids(target: u8) -> (u16, u16) {
    ([0x101, 0x102, 0x201, 0x202][usize::from(target >> 4 & 3)], u16::from(target & 7) + 1)
}

pub(super) fn peer(number: u8) -> SocketAddr {
    SocketAddr::from(([198, 51, 100, number & 3], 1701))
}

pub(super) fn tunnel(id: u16, now_ms: u64, [kind, number]: [u8; 2]) -> TunnelRow {
    let dialled = kind & 1 != 0;
    TunnelRow {
        tunnel_id: id.into(),
        created_ms: now_ms,
        dialled,
        local: Some(SocketAddr::from(([192, 0, 2, 1], 1701)).into()),
        peer: Some(peer(number).into()),
        peer_tunnel_id: u32::from(!dialled),
        profile: "any".into(),
        v3: (kind & 2 != 0).then(Box::default),
        ipsec: [None, None, Some(IpsecMode::Transport), Some(IpsecMode::Routed)][usize::from(kind >> 2 & 3)]
            .map(Into::into),
        ..TunnelRow::default()
    }
}

/// Builds the initial row of a call, with the session kind stored in `call_serial`.
pub(super) fn call(tunnel: &TunnelRow, id: u16, serial: u32, [kind, other]: [u8; 2]) -> SessionRow {
    let mut row = SessionRow {
        session_id: id.into(),
        peer_session_id: serial,
        call_serial: u32::from(kind & 7),
        acct_session_id: serial.to_string(),
        tx_speed: 16_000_000,
        ..SessionRow::default()
    };
    if tunnel.is_v3() {
        row.pseudowire = Some(Box::default());
    }
    match row.call_serial {
        SEQUENCED => row.sequencing_required = true,
        OUTBOUND_LEG => {
            let (tunnel, session) = ids(other);
            row.caller =
                Some(Caller { tunnel_id: tunnel.into(), session_id: session.into(), attempt: serial });
        }
        SITE => row.site = Some(Box::default()),
        ETHERNET if tunnel.is_v3() => {
            let circuit = EthernetRow {
                vlan: u32::from(other & 1),
                generation: serial.into(),
                max_addresses: 4,
                static_id: (other & 2 != 0).then_some(u32::from(other & 4)),
                ..EthernetRow::default()
            };
            row.ethernet = Some(Box::new(circuit));
        }
        _ => {}
    }
    row
}

/// Moves a call to a phase: unchanged (0), connected (1), open (2) or ending (3).
pub(super) fn advance(row: &mut SessionRow, phase: u8, terms: u8, now_ms: u64) {
    if phase > 0 {
        row.set_state(SessionState::Connected);
    }
    if phase < 2 || row.caller.is_some() {
        return;
    }
    let opened = Some(Opened { table_ms: now_ms, elapsed_ms: now_ms });
    let mut ppp = PppRow { user: vec![b'a' + (terms >> 4 & 1)], opened, ..PppRow::default() };
    let line_up = LineRatePolicy { percent: terms & 0x40, ..LineRatePolicy::default() }.to_row();
    let Grant { vrf, multi_line, quota, .. } = std::mem::take(&mut row.grant);
    row.grant = Grant {
        vrf,
        multi_line,
        quota,
        line_up,
        line_down: line_up,
        interim_interval_s: Some(60),
        ..Grant::default()
    };
    match row.call_serial {
        ETHERNET if row.is_ethernet() => ppp.passes_frames = true,
        INBOUND_LEG => (row.next_lns, ppp.passes_frames) = (Some(Box::default()), true),
        _ => negotiate(&mut ppp, &mut row.grant, terms),
    }
    if row.call_serial == MPPE {
        ppp.mppe = Some(Box::new(MppeKeys { send: vec![terms; 40], receive: vec![terms >> 4; 40] }));
    }
    row.ppp = Some(ppp);
    if phase == 3 {
        row.close(Some(1));
    }
    row.sequence_reserved = row.sequence_reserved.saturating_add(1024);
}

fn negotiate(ppp: &mut PppRow, grant: &mut Grant, terms: u8) {
    let ncp = |bytes| {
        Some(Box::new(NcpRow {
            open: true,
            local: vec![1; bytes],
            peer: vec![2; bytes],
            ..NcpRow::default()
        }))
    };
    (ppp.ipcp, ppp.ipv6cp) = (ncp(4), ncp(8));
    grant.addresses.push(Prefix::host(address(terms).into()));
    if terms & 0x20 != 0 {
        let link = Ipv6Addr::new(0x2001, 0xdb8, 0, (terms % ADDRESSES).into(), 0, 0, 0, 0);
        grant.link_prefix = Some(Prefix { address: link.octets().to_vec(), length: 64 });
        grant.addresses.extend(grant.link_prefix.clone());
        grant.routes.push(Route {
            network: Prefix { address: vec![203, 0, 113, 0], length: 28 },
            ..Route::default()
        });
    }
    if terms & 0x40 != 0 {
        grant.service = Service {
            policy: if terms & 0x80 != 0 { "policed".into() } else { String::new() },
            rate_down: 10_000_000,
            filters: vec!["no-mail".into()],
            rules: vec!["deny in udp from any to any 53".into()],
            ..Service::default()
        };
    }
}

/// The message with one byte of its encoding replaced, if it still decodes.
pub(super) fn damaged<M: Message + Default>(message: M, [at, value]: [u8; 2]) -> M {
    let mut bytes = message.encode_to_vec();
    let at = usize::from(at) * bytes.len() / 256;
    if let Some(byte) = bytes.get_mut(at) {
        *byte = value;
    }
    M::decode(bytes.as_slice()).unwrap_or(message)
}

/// Sets the numeric field with this tag, if there is one, to a value at which arithmetic tends to overflow.
pub(super) fn set_extreme<M: Message + Clone>(message: &mut M, [tag, value]: [u8; 2]) {
    let value =
        [u64::MAX, 0, 1, 1 << 16, u32::MAX.into(), 1 << 63, u64::MAX - 1, 0xffff][usize::from(value & 7)];
    let (mut field, mut changed) = (Vec::new(), message.clone());
    prost::encoding::uint64::encode(u32::from(tag & 31).max(1), &value, &mut field);
    if changed.merge(field.as_slice()).is_ok() {
        *message = changed;
    }
}

/// Like [`set_extreme`], for a session's row or one of its nested messages.
pub(super) fn set_extreme_in_session(row: &mut SessionRow, arguments: [u8; 2]) {
    match (arguments[0] >> 5, &mut row.ethernet) {
        (0 | 1, _) => set_extreme(row, arguments),
        (2, _) => set_extreme(row.ppp.get_or_insert_default(), arguments),
        (3, _) => set_extreme(&mut row.grant, arguments),
        (4 | 5, Some(circuit)) => set_extreme(circuit, arguments),
        _ => set_extreme(&mut row.grant.service, arguments),
    }
}
