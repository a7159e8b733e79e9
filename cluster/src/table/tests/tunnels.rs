//! Tests of tunnel creation, revisions, sequence numbers and removal.

use std::assert_matches;

use super::*;
use crate::ids::NodeId;

use crate::commands::{ChangeTunnel, Command, CreateTunnel, Raise, RemoveTunnel, TunnelUpdate};
use crate::limits::UNACKNOWLEDGED_MAX;
use crate::records::{AccountingKind, QueuedMessage, TunnelRow, TunnelState};
use crate::table::{ApplyResult, Effect, Refusal, Table};
use crate::testing::first_generation;
use crate::testing::{TableFixture, address, connected, create, tunnel_row};

#[test]
fn creation_in_an_unowned_group_is_refused() {
    let mut bench = TableFixture { table: Table::new(), ..TableFixture::new() };
    assert_matches!(refusal(bench.run(create(0x0301))), Refusal::Deposed { .. });
}

#[test]
fn duplicate_creation_is_accepted_but_an_id_conflict_is_refused() {
    let mut bench = TableFixture::new();
    assert!(bench.run(create(0x0301)).is_accepted());
    assert!(bench.run(create(0x0301)).is_accepted());
    assert!(bench.effects.is_empty(), "a resubmission has no effect");
    let other = TunnelRow { sccrq_hash: vec![8; 16], ..tunnel_row(0x0301) };
    let other = CreateTunnel { row: Some(other), ..create(0x0301) };
    assert_eq!(refusal(bench.run(other)), Refusal::TunnelIdTaken(tunnel(0x0301)));
}

#[test]
fn second_half_open_tunnel_from_the_same_peer_is_refused() {
    let mut bench = TableFixture::new();
    assert!(bench.run(create(0x0301)).is_accepted());
    let again = TunnelRow { peer_tunnel_id: 0x0301, ..tunnel_row(0x0402) };
    let again = CreateTunnel { row: Some(again), ..create(0x0402) };
    assert_eq!(
        refusal(bench.run(again.clone())),
        Refusal::HalfOpen { tunnel: tunnel(0x0301), owner: NodeId::new(1) }
    );
    bench.establish(0x0301);
    assert!(bench.run(again).is_accepted(), "the key is for half-open tunnels only");
}

#[test]
fn removed_tunnel_id_cannot_be_reused_for_a_minute() {
    let mut bench = TableFixture::with_tunnel(0x0301);
    let change = ChangeTunnel { update: close(TunnelState::Closed, 32_000), ..bench.next_change(0x0301) };
    assert!(bench.run(change).is_accepted());
    let remove = RemoveTunnel { tunnel_id: 0x0301, generation: first_generation(1) };
    assert_eq!(refusal(bench.run(remove)), Refusal::TooEarly { remaining_ms: 32_000 });
    bench.advance_seconds(32);
    assert!(bench.run(remove).is_accepted());
    assert_eq!(
        bench.effects,
        [Effect::TunnelRemoved { tunnel: tunnel(0x0301), free_from_ms: bench.table.now_ms() + 61_000 }]
    );
    assert!(bench.run(remove).is_accepted(), "a repeat");
    bench.advance_seconds(60);
    assert_eq!(refusal(bench.run(create(0x0301))), Refusal::IdResting(0x0301));
    bench.advance_seconds(1);
    assert!(bench.run(create(0x0301)).is_accepted());
}

#[test]
fn only_a_closed_tunnel_can_be_removed() {
    let mut bench = TableFixture::with_tunnel(0x0301);
    let remove = RemoveTunnel { tunnel_id: 0x0301, generation: first_generation(1) };
    assert_matches!(refusal(bench.run(remove)), Refusal::Malformed(_));
}

#[test]
fn revisions_must_be_consecutive() {
    let mut bench = TableFixture::with_tunnel(0x0301);
    let change = bench.next_change(0x0301);
    let ahead = ChangeTunnel { revision: change.revision + 1, ..change.clone() };
    assert_eq!(refusal(bench.run(ahead)), Refusal::RevisionGap { revision: 4, current: 2 });
    assert!(bench.run(change.clone()).is_accepted());
    assert!(bench.run(change).is_accepted(), "a resubmission");
    assert!(bench.effects.is_empty());
    assert_eq!(row(&bench, 0x0301).revision, 3);
}

#[test]
fn refused_command_does_not_affect_the_rest_of_its_batch() {
    let mut bench = TableFixture::with_tunnel(0x0301);
    let good: Command = bench.next_change(0x0301).into();
    let bad: Command = ChangeTunnel { tunnel_id: 0x0999, ..bench.next_change(0x0301) }.into();
    let batch = crate::commands::CommandBatch { origin: 1, commands: vec![bad, good], ..Default::default() };
    let results = bench.table.apply(100, batch, &mut bench.effects);
    assert_eq!(
        results,
        [ApplyResult::Refused(Refusal::NoTunnel(0x0999)), ApplyResult::Accepted { index: 100 }]
    );
}

#[test]
fn messages_are_queued_in_ns_order_until_acknowledged() {
    let mut bench = TableFixture::with_tunnel(0x0301);
    let message = |ns| QueuedMessage { ns, octets: vec![ns as u8] };
    let change = ChangeTunnel {
        received: Some(2),
        acknowledged: Some(1),
        messages: vec![message(1), message(2)],
        ..bench.next_change(0x0301)
    };
    assert!(bench.run(change).is_accepted());
    let after = row(&bench, 0x0301);
    assert_eq!((after.ns, after.nr, after.unacknowledged), (3, 2, vec![message(1), message(2)]));

    for wrong in [
        ChangeTunnel { messages: vec![message(4)], ..bench.next_change(0x0301) },
        ChangeTunnel { received: Some(1), ..bench.next_change(0x0301) },
        ChangeTunnel { acknowledged: Some(4), ..bench.next_change(0x0301) },
        ChangeTunnel { acknowledged: Some(0x1_0000), ..bench.next_change(0x0301) },
    ] {
        assert_matches!(refusal(bench.run(wrong)), Refusal::Malformed(_));
    }
    assert_eq!(row(&bench, 0x0301).revision, 3, "a refused change changes nothing");
}

#[test]
fn sequence_numbers_wrap() {
    let mut bench = TableFixture::new();
    let row_before = TunnelRow {
        ns: 0,
        nr: 0xffff,
        unacknowledged: vec![QueuedMessage { ns: 0xffff, octets: vec![] }],
        ..tunnel_row(0x0301)
    };
    assert!(bench.run(CreateTunnel { row: Some(row_before), ..create(0x0301) }).is_accepted());
    let change = ChangeTunnel { received: Some(0), acknowledged: Some(0), ..bench.next_change(0x0301) };
    assert!(bench.run(change).is_accepted());
    assert_eq!((row(&bench, 0x0301).nr, row(&bench, 0x0301).unacknowledged.len()), (0, 0));
}

#[test]
fn unacknowledged_messages_are_bounded() {
    let mut bench = TableFixture::with_tunnel(0x0301);
    let messages = (1..=UNACKNOWLEDGED_MAX as u32).map(|ns| QueuedMessage { ns, octets: vec![] }).collect();
    let change = ChangeTunnel { messages, ..bench.next_change(0x0301) };
    assert_matches!(refusal(bench.run(change)), Refusal::Full(_));
}

#[test]
fn closing_a_tunnel_removes_its_sessions() {
    let mut bench = with_ann_online();
    let change = ChangeTunnel {
        update: close(TunnelState::Closing, 0),
        terminate_cause: 2,
        ..bench.next_change(0x0301)
    };
    assert!(bench.run(change).is_accepted());
    assert_eq!((bench.table.session_count(), bench.table.holder(address(1).into())), (0, None));
    let stop = bench.table.outbox().last().expect("a Stop");
    assert_eq!((stop.kind, stop.terminate_cause), (AccountingKind::Stop, 2));
    assert_eq!(refusal(bench.put(0x0301, connected(2))), Refusal::NotEstablished);
    let back = ChangeTunnel { update: close(TunnelState::Established, 0), ..bench.next_change(0x0301) };
    assert_matches!(refusal(bench.run(back)), Refusal::Malformed(_));
}

/// A new outbound tunnel has no peer tunnel ID yet, and several may go to the same peer.
#[test]
fn outbound_tunnels_need_table_version_8() {
    let mut bench = TableFixture::empty_at(7);
    let dial = |id| {
        let row = TunnelRow { peer_tunnel_id: 0, dialled: true, sccrq_hash: Vec::new(), ..tunnel_row(id) };
        CreateTunnel { row: Some(row), ..create(id) }
    };
    assert_matches!(refusal(bench.run(dial(0x0301))), Refusal::Malformed(_));
    assert!(bench.run(Raise { version: 8 }).is_accepted());
    assert!(bench.run(dial(0x0301)).is_accepted() && bench.run(dial(0x0302)).is_accepted());
    let answered = ChangeTunnel {
        update: Some(TunnelUpdate {
            state: Some(TunnelState::Established.into()),
            answer: Some(crate::commands::TunnelAnswer {
                peer_tunnel_id: 9,
                host_name: b"next".to_vec(),
                ..Default::default()
            }),
            ..TunnelUpdate::default()
        }),
        ..bench.next_change(0x0301)
    };
    assert!(bench.run(answered).is_accepted());
    let table = through_snapshot(&bench.table);
    let row = table.tunnel(tunnel(0x0301)).expect("tunnel exists").row();
    assert_eq!((row.peer_tunnel_id, &*row.host_name), (9, &b"next"[..]));
    assert_eq!(table.tunnel(tunnel(0x0302)).map(|found| found.row().state()), Some(TunnelState::HalfOpen));
}
