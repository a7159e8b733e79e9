//! Tests of the row fields that also store unrelated values. Their accessors must keep the encoding of table
//! version 11.

use super::*;
use crate::commands::TunnelUpdate;
use crate::records::{LineAttribute, NcpRow, PppRow, SessionRow, TunnelRow};
use crate::testing::{address, open, tunnel_row};

#[test]
fn ipsec_mode_and_port_use_the_upper_16_bits() {
    let mut row = tunnel_row(1);
    for (mode, stored) in
        [(Some(IpsecMode::Transport), 0x1_0100), (Some(IpsecMode::Routed), 0x2_0100), (None, 0x100)]
    {
        row.set_ipsec_mode(mode);
        row.set_protocol_version(0x100);
        assert_eq!((row.protocol_version, row.ipsec_mode(), row.check_encoding()), (stored, mode, Ok(())));
    }
    let mut update = TunnelUpdate::default();
    update.set_window_and_port(16, Some(0x1234));
    row.dialled = true;
    row.apply_sccrp_fields(&update).expect("it has no encoded part");
    assert_eq!((row.peer_window, row.receive_window()), (0x1234_0010, 16));
    assert_eq!(row.peer_address().map(|peer| peer.port()), Some(0x1234));
}

#[test]
fn sccrq_hash_field_holds_the_endpoint_for_outbound_tunnels() {
    let mut row = tunnel_row(1);
    let hash = u64::from_be_bytes(*b"lns:1701");
    row.set_request_hash(hash);
    assert_eq!((row.request_hash(), row.dialled_endpoint()), (Some(hash), None));
    row.dialled = true;
    assert_eq!((row.request_hash(), row.dialled_endpoint()), (None, Some("lns:1701")));
}

#[test]
fn metadata_stored_in_the_ncp_list_is_not_counted_as_an_ncp() {
    let mut ppp = PppRow::default();
    assert_eq!(ppp.opened(), None);
    ppp.open_as_ethernet(Opened::default());
    ppp.set_mppe_keys(&MppeKeys { send: [1; 40], receive: [2; 40] });
    ppp.set_terminate_cause(6);
    let stored = ppp.ncps.iter().map(|ncp| (ncp.protocol, ncp.open, ncp.request_id, ncp.local.first()));
    assert_eq!(
        Vec::from_iter(stored),
        [(0x8031, true, 0, None), (0x80fd, false, 0, Some(&1)), (0xc021, false, 6, None)]
    );
    assert_eq!(ppp.network_protocols().count(), 0);
    assert_eq!((ppp.opened_ms, ppp.lasted(500).as_millis()), (1, 500));
}

#[test]
fn check_encoding_names_the_invalid_tunnel_field() {
    let control = |bytes: &[u8]| TunnelRow { expected_response: bytes.to_vec(), ..tunnel_row(1) };
    for (row, what) in [
        (control(&[0xff]), "L2TPv3 control state"),
        // An unknown digest type must not turn the digests off.
        (control(&[8, 3, 0x20, 9]), "L2TPv3 control state"),
        (TunnelRow { protocol_version: 1 << 18, ..tunnel_row(1) }, "IPsec mode"),
        (TunnelRow { dialled: true, sccrq_hash: vec![0xff], ..tunnel_row(1) }, "dialled endpoint"),
    ] {
        assert_eq!(row.check_encoding(), Err(Undecodable::Field(what)));
    }
}

#[test]
fn check_encoding_names_the_invalid_session_field() {
    let valid = open(1, "alice", address(1));
    assert_eq!(valid.check_encoding(), Ok(()));
    let line = |number, value: &[u8]| SessionRow {
        line: vec![LineAttribute { number, value: value.to_vec() }],
        ..valid.clone()
    };
    let ncp = |protocol| {
        let mut row = valid.clone();
        row.ppp.get_or_insert_default().ncps.push(NcpRow { protocol, ..NcpRow::default() });
        row
    };
    for (row, what) in [
        (line(0x1_0000, &[0xff]), "L2TPv3 session state"),
        // A cookie of one byte.
        (line(0x1_0000, &[0x22, 3, 0x0a, 1, 7]), "L2TPv3 session state"),
        (line(0x1_0001, &[0xff]), "Ethernet pseudowire"),
        // The invalid VLAN 4096 must not be read as 0, which means the whole port.
        (line(0x1_0001, &[0x18, 0x80, 0x20]), "Ethernet pseudowire"),
        (line(0x1_0002, &[0xff]), "line rates"),
        (line(0x1_0003, &[]), "line attributes"),
        (SessionRow { peer_session_id: 0x1_0000, ..valid.clone() }, "peer's session ID"),
        (ncp(0x80fd), "MPPE keys"),
        (ncp(0x8057), "network protocols"),
        (ncp(0x8281), "network protocols"),
    ] {
        assert_eq!(row.check_encoding(), Err(Undecodable::Field(what)));
        assert_eq!(row.line_attributes().count(), 0);
    }
}
