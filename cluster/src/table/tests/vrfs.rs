//! Tests of the same address in several VRFs.

use super::*;
use crate::commands::{ChangeTunnel, Command, ExtensionChange, PutSession, Raise};
use crate::limits::{NAS_ATTRIBUTES_FROM, VRF_ID_MAX, VRFS_FROM};
use crate::records::{NasAttributes, Vrf};
use crate::testing::{address, open};

const TUNNEL: u16 = 0x0301;

fn fixture(version: u32) -> TableFixture {
    let mut bench = TableFixture::with_tunnel(TUNNEL);
    assert!(bench.run(Raise { version }).is_accepted());
    bench
}

/// Opens sessions, each given with its VRF, in one command and with the same address.
fn log_in(bench: &mut TableFixture, sessions: &[(u16, u16)]) -> bool {
    let put = |(id, _): &(u16, u16)| {
        PutSession { row: Some(open(*id, &format!("user{id}"), address(1))), replaces: None }.into()
    };
    let set = |(id, vrf): &(u16, u16)| {
        ExtensionChange::set(&Vrf::new(*vrf, "name".into())).of_session(session(*id))
    };
    let change = ChangeTunnel { sessions: sessions.iter().map(put).collect(), ..bench.next_change(TUNNEL) };
    let extensions = sessions.iter().filter(|(_, vrf)| *vrf != 0).map(set).collect();
    bench.run(Command::from(change).with_extensions(extensions)).is_accepted()
}

#[test]
fn each_vrf_has_its_own_holder_and_hold_down_also_after_a_snapshot() {
    let mut bench = fixture(VRFS_FROM);
    assert!(log_in(&mut bench, &[(1, 1), (2, 2)]));
    assert!(bench.remove(TUNNEL, 2).is_accepted());
    assert_eq!(bench.table.session_vrf(tunnel(TUNNEL), session(2)).map(|vrf| vrf.id), Some(2));
    bench.table = through_snapshot(&bench.table);
    assert_eq!([0, 1, 2].map(|vrf| bench.table.released_in_vrf(vrf).count()), [0, 0, 1]);
    assert_eq!(bench.table.holder(address(1).into()), None);
    assert!(!log_in(&mut bench, &[(3, 2)]));
    assert!(!log_in(&mut bench, &[(3, 3), (4, 0), (5, 1)]));
    assert!(log_in(&mut bench, &[(6, 3), (7, 0)]), "the refused command has left nothing");
}

#[test]
fn a_session_keeps_its_first_vrf() {
    let mut bench = fixture(VRFS_FROM);
    assert!(log_in(&mut bench, &[(1, 1), (2, 0)]));
    assert!(log_in(&mut bench, &[(1, 1)]));
    for sessions in [&[(1, 2)][..], &[(2, 2)], &[(3, 2), (3, 3)], &[(3, VRF_ID_MAX + 1)]] {
        assert!(!log_in(&mut bench, sessions), "{sessions:?}");
    }
    assert!(!log_in(&mut fixture(VRFS_FROM - 1), &[(1, 1)]));
}

#[test]
fn pending_records_keep_the_vrf_and_the_nas_of_their_session() {
    let records = |version| {
        let mut bench = fixture(version);
        let nas = |name: &str| {
            ExtensionChange::set(&NasAttributes { identifier: name.into(), ..Default::default() })
        };
        assert!(log_in(&mut bench, &[(1, 5), (2, 0)]));
        let both = vec![nas("tunnel"), nas("own").of_session(session(2))];
        assert!(bench.run(Command::from(bench.next_change(TUNNEL)).with_extensions(both)).is_accepted());
        assert!(bench.remove(TUNNEL, 1).is_accepted() && bench.remove(TUNNEL, 2).is_accepted());
        let table = through_snapshot(&bench.table);
        Vec::from_iter(table.outbox().map(|record| {
            let list = table.pending_extensions(record.sequence)?;
            Some((
                list.get::<Vrf>().unwrap_or_default().id,
                list.get::<NasAttributes>().unwrap_or_default().identifier,
            ))
        }))
    };
    let with = |vrf, nas: &str| Some((vrf, nas.to_owned()));
    assert_eq!(records(NAS_ATTRIBUTES_FROM), [with(5, ""), None, with(5, "tunnel"), with(0, "own")]);
    assert_eq!(records(NAS_ATTRIBUTES_FROM - 1), [None, None, None, None], "older members store none");
}
