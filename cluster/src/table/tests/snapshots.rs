//! Tests of taking and restoring snapshots.

use std::assert_matches;

use super::*;

use crate::commands::CreateTunnel;
use crate::records::TunnelRow;
use crate::table::{Refusal, Restore};
use crate::testing::{TableFixture, address, connected, create, open, tunnel_row};

#[test]
fn snapshot_restores_the_whole_table() {
    let mut bench = TableFixture::with_tunnel(0x0301);
    assert!(bench.run(create(0x0402)).is_accepted());
    for id in 1..=200 {
        assert!(bench.put(0x0301, open(id, &format!("user{id}"), address(id as u8))).is_accepted());
    }
    assert!(bench.put(0x0301, connected(1)).is_accepted());
    assert!(bench.remove(0x0301, 2).is_accepted());
    assert!(bench.put_replacing(0x0301, open(300, "user3", address(3)), Some((0x0301, 3))).is_accepted());
    bench.advance_seconds(1);

    let restored = through_snapshot(&bench.table);
    assert_eq!(restored.digest(), bench.table.digest());
    assert_eq!(restored.session_count(), bench.table.session_count());
    let mut again = TableFixture { table: restored, ..bench.clone() };
    assert_eq!(
        refusal(again.put(0x0301, open(301, "x", address(2)))),
        Refusal::Address { session: session(301), why: AddressRefusal::Resting }
    );
    assert_matches!(
        refusal(again.put(0x0301, open(301, "x", address(4)))),
        Refusal::Address { why: AddressRefusal::Taken { .. }, .. }
    );
    let twin = TunnelRow { peer_tunnel_id: 0x0402, ..tunnel_row(0x0403) };
    let twin = CreateTunnel { row: Some(twin), ..create(0x0403) };
    assert_matches!(refusal(again.run(twin)), Refusal::HalfOpen { .. });
}

#[test]
fn snapshot_is_unaffected_by_later_changes() {
    let mut bench = with_ann_online();
    let (image, digest) = (bench.table.image(), bench.table.digest());
    assert!(bench.remove(0x0301, 1).is_accepted());
    let mut restore = Restore::default();
    image.encode(|part| restore.part(part)).expect("decodes");
    assert_eq!(restore.finish().expect("whole").digest(), digest);
}

#[test]
fn last_user_of_an_address_is_erased_only_after_the_hold_down() {
    let mut bench = TableFixture::with_tunnel(0x0301);
    for (id, user) in [(1, "ann"), (2, "bob")] {
        assert!(bench.put(0x0301, open(id, user, address(id as u8))).is_accepted());
        assert!(bench.remove(0x0301, id).is_accepted());
    }
    let mut erase_after = |seconds| {
        bench.advance_seconds(seconds);
        bench.table.erase_last_users(|user, _| user == b"ann");
        let users = bench.table.released().map(|(_, _, user)| user.to_vec());
        users.collect::<Vec<_>>()
    };
    assert_eq!(erase_after(30), [b"ann", b"bob"]);
    assert_eq!(erase_after(1), [&b""[..], b"bob"]);
}
