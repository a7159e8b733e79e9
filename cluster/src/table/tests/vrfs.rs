//! Tests of the same address in several VRFs, in both encodings.

use super::*;
use crate::commands::{ChangeTunnel, PutSession};
use crate::limits::VRF_ID_MAX;
use crate::records::{NasAttributes, SessionRow, TunnelNotes, Vrf};
use crate::testing::{address, open};

const TUNNEL: u16 = 0x0301;

fn in_vrf(id: u16, vrf: u16) -> SessionRow {
    let mut row = open(id, &format!("user{id}"), address(1));
    row.grant.vrf = (vrf != 0).then(|| Box::new(Vrf { id: vrf.into(), name: "name".into() }));
    row
}

/// Opens sessions, each given with its VRF, in one command and with the same address.
fn log_in(bench: &mut TableFixture, sessions: &[(u16, u16)]) -> bool {
    let put = |&(id, vrf): &(u16, u16)| PutSession::of(in_vrf(id, vrf));
    bench.change_sessions(TUNNEL, sessions.iter().map(put)).is_accepted()
}

#[test]
fn each_vrf_has_its_own_holder_and_hold_down_also_after_a_snapshot() {
    for version in [15, 18] {
        let mut bench = TableFixture::at_version(version, TUNNEL);
        assert!(log_in(&mut bench, &[(1, 1), (2, 2)]));
        assert!(bench.remove(TUNNEL, 2).is_accepted());
        bench.table = through_snapshot(&bench.table);
        assert_eq!([0, 1, 2].map(|vrf| bench.table.released_in_vrf(vrf).count()), [0, 0, 1]);
        assert_eq!(bench.table.holder(address(1).into()), None);
        assert!(!log_in(&mut bench, &[(3, 2)]));
        assert!(!log_in(&mut bench, &[(3, 3), (4, 0), (5, 1)]));
        assert!(log_in(&mut bench, &[(6, 3), (7, 0)]), "the refused command has left nothing");
    }
}

#[test]
fn a_session_keeps_its_first_vrf() {
    for version in [15, 18] {
        let mut bench = TableFixture::at_version(version, TUNNEL);
        assert!(log_in(&mut bench, &[(1, 1), (2, 0)]));
        assert!(log_in(&mut bench, &[(1, 1)]));
        for sessions in [&[(1, 2)][..], &[(2, 2)], &[(3, VRF_ID_MAX + 1)]] {
            assert!(!log_in(&mut bench, sessions), "{sessions:?}");
        }
        let mut again = in_vrf(4, 1);
        again.ppp = in_vrf(1, 1).ppp;
        assert!(bench.put_replacing(TUNNEL, again, Some((TUNNEL, 1))).is_accepted());
        assert!(
            bench
                .session(TUNNEL, 1)
                .is_some_and(|row| row.grant.vrf.is_some() && row.grant.addresses.is_empty())
        );
    }
    let mut bench = TableFixture::with_tunnel(TUNNEL);
    assert!(!log_in(&mut bench, &[(3, 2), (3, 3)]) && !log_in(&mut bench, &[(3, 2), (3, 0)]));
    assert!(!log_in(&mut TableFixture::at_version(14, TUNNEL), &[(1, 1)]));
}

#[test]
fn pending_records_keep_the_vrf_and_the_nas_of_their_session() {
    let records = |version| {
        let mut bench = TableFixture::at_version(version, TUNNEL);
        let nas =
            |name: &str| Some(Box::new(NasAttributes { identifier: name.into(), ..Default::default() }));
        assert!(log_in(&mut bench, &[(1, 5), (2, 0)]));
        let notes = Some(TunnelNotes { nas: nas("tunnel"), ..TunnelNotes::default() });
        assert!(bench.run(ChangeTunnel { notes, ..bench.next_change(TUNNEL) }).is_accepted());
        assert!(bench.put(TUNNEL, SessionRow { nas: nas("own"), ..in_vrf(2, 0) }).is_accepted());
        assert!(bench.remove(TUNNEL, 1).is_accepted() && bench.remove(TUNNEL, 2).is_accepted());
        Vec::from_iter(through_snapshot(&bench.table).outbox().map(|record| {
            let (vrf, nas) = (record.session.grant.vrf.as_ref(), record.nas.as_ref());
            format!("{} {}", vrf.map_or(0, |vrf| vrf.id), nas.map_or("-", |nas| &nas.identifier))
        }))
    };
    assert_eq!([records(17), records(18)], [["5 -", "0 -", "5 tunnel", "0 own"]; 2]);
    assert_eq!(records(16), ["0 -"; 4], "older members store none");
}
