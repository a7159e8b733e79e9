//! Tests of the fields that have a second meaning in the old encoding.

use prost::Message;

use crate::Undecodable;
use crate::commands::{ChangeTunnel, TunnelAnswer, TunnelUpdate};
use crate::migrate::extensions::Extensions;
use crate::migrate::{session, tunnel, v17};
use crate::records::{
    AuditDue, ControlRow, GapCopies, IpsecMode, LineAttribute, MppeKeys, Opened, PppRow, Prefix, Route,
    SessionRow, TunnelNotes, TunnelRow, UnansweredCalls, Unverified, Why,
};
use crate::testing::{TableFixture, address, create, open, row, tunnel_row};

#[test]
fn ipsec_mode_and_port_use_the_upper_16_bits() {
    for (mode, stored) in
        [(Some(IpsecMode::Transport), 0x1_0100), (Some(IpsecMode::Routed), 0x2_0100), (None, 0x100)]
    {
        let row = TunnelRow {
            ipsec: mode.map(Into::into),
            protocol_version: 0x100,
            reply_port: 0x1234,
            ..tunnel_row(1)
        };
        let (old, list) = tunnel::stored(row.clone());
        assert_eq!((old.protocol_version, old.peer_window), (stored, 0x1234_0004));
        assert_eq!(tunnel::upgrade(old, list), row);
    }
}

#[test]
fn sccrq_hash_field_holds_the_endpoint_for_outbound_tunnels() {
    for (dialled, hash, endpoint) in [(false, "lns:1701", ""), (true, "", "lns:1701")] {
        let old = v17::TunnelRow { dialled, sccrq_hash: b"lns:1701".to_vec(), ..Default::default() };
        let row = tunnel::upgrade(old, Extensions::default());
        assert_eq!(
            (&*row.sccrq_hash, &*row.dialled_endpoint, row.original),
            (hash.as_bytes(), endpoint, None)
        );
    }
}

#[test]
fn answer_of_a_dialled_peer_has_the_same_effect_in_both_encodings() {
    let v3 = |router_id| ControlRow { router_id, ..ControlRow::default() };
    for (offered, answered) in [(None, None), (Some(v3(1)), None), (Some(v3(1)), Some(v3(2)))] {
        for version in [17, 18] {
            let (mut bench, mut new) = (TableFixture::at_version(version, 1), create(2));
            new.row = Some(TunnelRow {
                dialled: true,
                sccrq_hash: Vec::new(),
                v3: offered.clone().map(Box::new),
                ..tunnel_row(2)
            });
            let answer = TunnelAnswer {
                peer_tunnel_id: 9,
                peer_window: 16,
                reply_port: 1800,
                host_name: b"far".to_vec(),
                v3: answered.clone(),
            };
            let update = Some(TunnelUpdate { answer: Some(answer), ..TunnelUpdate::default() });
            assert!(
                bench.run(new).is_accepted()
                    && bench.run(ChangeTunnel { update, ..bench.next_change(2) }).is_accepted()
            );
            let row = row(&bench, 2);
            assert_eq!(row.peer_address().map(|peer| peer.port()), Some(1800));
            assert_eq!((row.peer_tunnel_id, row.peer_window, &*row.host_name), (9, 16, &b"far"[..]));
            assert_eq!(row.v3.as_deref(), answered.as_ref());
        }
    }
}

#[test]
fn markers_in_the_list_of_protocols_become_fields() {
    let ppp = PppRow {
        passes_frames: true,
        mppe: Some(Box::new(MppeKeys { send: vec![1; 40], receive: vec![2; 40] })),
        ending_cause: Some(6),
        opened: Some(Opened::default()),
        ..PppRow::default()
    };
    let row = SessionRow { ppp: Some(ppp), ethernet: Some(Box::default()), ..SessionRow::default() };
    let (old, list) = session::stored(row.clone());
    let stored = old
        .ppp
        .iter()
        .flat_map(|ppp| &ppp.ncps)
        .map(|ncp| (ncp.protocol, ncp.open, ncp.request_id, ncp.local.first()));
    assert_eq!(
        Vec::from_iter(stored),
        [(0x8031, true, 0, None), (0x80fd, false, 0, Some(&1)), (0xc021, false, 6, None)]
    );
    assert_eq!(old.ppp.as_ref().map(|ppp| ppp.opened_ms), Some(1));
    assert!(!format!("{old:?} {row:?}").contains("1, 1, 1"), "the keys are secret");
    assert_eq!(session::upgrade(old, &list), row);
}

#[test]
fn framed_route_that_looks_like_a_wide_netmask_is_stored_twice() {
    for (is_wide_netmask, flags) in [(true, &[true][..]), (false, &[false, false])] {
        let mut row = open(1, "alice", address(1));
        let network = Prefix { address: vec![100, 64, 0, 0], length: 24 };
        row.grant.routes.push(Route { network, is_wide_netmask, ..Route::default() });
        row.grant.identity.server_group = "default".into();
        let (old, list) = session::stored(row);
        let routes = session::upgrade(old, &list).grant.routes;
        assert_eq!(Vec::from_iter(routes.iter().map(|route| route.is_wide_netmask)), flags);
    }
}

/// `testbed/stored` lacks these entries, which exist only during an outage or an overload.
#[test]
fn transient_extensions_keep_their_encoding() {
    let notes = TunnelNotes {
        audit_due: Some(AuditDue { since_ms: 7, begun_ms: 8 }),
        gap_copies: Some(GapCopies { ns: 5, nr: 6, copies: 2, first_ms: 300 }),
        unanswered_calls: Some(UnansweredCalls::new(vec![309, 7, 9])),
        nas: None,
    };
    let mut row = SessionRow::default();
    row.grant.unverified =
        Some(Box::new(Unverified { why: Why::RadiusSilent.into(), detail: b"isp".to_vec() }));
    let lists = [tunnel::stored(TunnelRow { notes, ..TunnelRow::default() }).1, session::stored(row).1];
    assert_eq!(
        Vec::from_iter(lists.iter().flat_map(|list| &list.0).map(Message::encode_to_vec)),
        [
            &b"\x08\x01\x1a\x04\x08\x07\x10\x08"[..],
            b"\x08\x0b\x1a\x09\x08\x05\x10\x06\x18\x02\x20\xac\x02",
            b"\x08\x0c\x1a\x06\x0a\x04\x07\x02\xac\x02",
            b"\x08\x0d\x10\x01\x1a\x07\x08\x0e\x12\x03isp",
        ]
    );
}

#[test]
fn value_that_the_old_encoding_lacks_is_refused_and_not_dropped() {
    let mut row = SessionRow { session_id: 1, ..SessionRow::default() };
    // The old encoding has a service only within the PPP state.
    row.grant.service.rate_down = 1_000;
    for (version, is_accepted) in [(17, false), (18, true)] {
        assert_eq!(TableFixture::at_version(version, 1).put(1, row.clone()).is_accepted(), is_accepted);
    }
}

#[test]
fn check_encoding_names_the_invalid_tunnel_field() {
    let valid = tunnel::stored(tunnel_row(1)).0;
    let control = |bytes: &[u8]| v17::TunnelRow { control: bytes.to_vec(), ..valid.clone() };
    for (old, what) in [
        (control(&[0xff]), "L2TPv3 control state"),
        // An unknown digest type must not turn the digests off.
        (control(&[8, 3, 0x20, 9]), "L2TPv3 control state"),
        (v17::TunnelRow { protocol_version: 1 << 18, ..valid.clone() }, "IPsec mode"),
        (v17::TunnelRow { dialled: true, sccrq_hash: vec![0xff], ..valid.clone() }, "dialled endpoint"),
    ] {
        assert_eq!(
            tunnel::upgrade(old, Extensions::default()).check_encoding(),
            Err(Undecodable::Field(what))
        );
    }
}

#[test]
fn check_encoding_names_the_invalid_session_field() {
    let (valid, list) = session::stored(open(1, "alice", address(1)));
    assert_eq!(session::upgrade(valid.clone(), &list).check_encoding(), Ok(()));
    let line = |number, value: &[u8]| v17::SessionRow {
        line: vec![LineAttribute { number, value: value.to_vec() }],
        ..valid.clone()
    };
    let ncp = |protocol| {
        let mut row = valid.clone();
        row.ppp.get_or_insert_default().ncps.push(v17::NcpRow { protocol, ..Default::default() });
        row
    };
    for (old, what) in [
        (line(0x1_0000, &[0xff]), "L2TPv3 session state"),
        // A cookie of one byte.
        (line(0x1_0000, &[0x22, 3, 0x0a, 1, 7]), "L2TPv3 session state"),
        (line(0x1_0001, &[0xff]), "Ethernet pseudowire"),
        // The invalid VLAN 4096 must not be read as 0, which means the whole port.
        (line(0x1_0001, &[0x18, 0x80, 0x20]), "Ethernet pseudowire"),
        (line(0x1_0002, &[0xff]), "line rates"),
        (line(0x1_0003, &[]), "line attributes"),
        (v17::SessionRow { peer_session_id: 0x1_0000, ..valid.clone() }, "peer's session ID"),
        (ncp(0x80fd), "MPPE keys"),
        (ncp(0x8057), "network protocols"),
        (ncp(0x8281), "network protocols"),
    ] {
        let row = session::upgrade(old, &list);
        assert_eq!((row.check_encoding(), row.line.len()), (Err(Undecodable::Field(what)), 0));
    }
}
