//! Property tests: invariants of the table that hold after any sequence of commands.

use std::collections::{BTreeMap, BTreeSet};

use holdfast_protocol::{Group, TunnelId};
use proptest::prelude::*;
use prost::Message;

use super::address_index::AddressRange;
use super::{ApplyResult, Effect, Ownership, Restore, Table};
use crate::commands::command::Kind;
use crate::commands::{
    Acknowledge, Assign, ChangeTunnel, Command, CommandBatch, CreateTunnel, FinalTraffic, Finalize, Move,
    PutSession, Raise, Reclaim, RemoveSession, RemoveTunnel, SessionChange, SessionKey, Tick, TunnelUpdate,
};
use crate::ids::NodeId;
use crate::records::{QueuedMessage, Traffic, TunnelState};
use crate::testing::{address, connected, create, first_generation, open, take, through_snapshot};

/// A random command template. It usually gives a valid command when completed from the table's state.
#[derive(Clone, Debug)]
enum CommandTemplate {
    Take(Vec<u32>, u64, u64),
    Assign(u64, u64, Vec<u64>),
    Move(Vec<u32>, u64),
    Create(u16),
    Change {
        tunnel: u16,
        off: u8,
        state: Option<TunnelState>,
        sessions: Vec<SessionChangeTemplate>,
        message: bool,
    },
    Reclaim(u16),
    Remove(u16),
    Tick(u64),
    Acknowledge(u64),
    Finalize(u64, u64),
    Raise(u32),
}

#[derive(Clone, Debug)]
enum SessionChangeTemplate {
    Put { id: u16, user: u8, address: Option<u8>, replaces: Option<(u16, u16)> },
    Remove(u16),
}

fn tunnel_ids() -> impl Strategy<Value = u16> {
    (0u16..2, 1u16..4).prop_map(|(group, index)| group << 8 | index)
}

fn groups() -> impl Strategy<Value = Vec<u32>> {
    proptest::collection::vec(prop_oneof![9 => 0u32..2, 1 => 0u32..300], 0..3)
}

fn session_step() -> impl Strategy<Value = SessionChangeTemplate> {
    let replaces = proptest::option::weighted(0.3, (tunnel_ids(), 1u16..6));
    let put = (1u16..6, 0u8..3, proptest::option::weighted(0.8, 1u8..5), replaces);
    prop_oneof![
        3 => put.prop_map(|(id, user, address, replaces)| SessionChangeTemplate::Put { id, user, address, replaces }),
        1 => (1u16..6).prop_map(SessionChangeTemplate::Remove),
    ]
}

fn step() -> impl Strategy<Value = CommandTemplate> {
    let state = proptest::option::weighted(
        0.2,
        prop_oneof![
            6 => Just(TunnelState::Established),
            1 => Just(TunnelState::Closing),
            1 => Just(TunnelState::Closed),
        ],
    );
    let off = prop_oneof![8 => Just(1u8), 1 => Just(0u8), 1 => Just(2u8)];
    let sessions = proptest::collection::vec(session_step(), 0..4);
    let change = (tunnel_ids(), off, state, sessions, any::<bool>());
    prop_oneof![
        1 => (groups(), 1u64..4, 1u64..5).prop_map(|(groups, node, incarnation)| {
            CommandTemplate::Take(groups, node, incarnation)
        }),
        1 => (0u64..4, 0u64..5, proptest::collection::vec(0u64..5, 0..4)).prop_map(|(from, incarnation, alive)| {
            CommandTemplate::Assign(from, incarnation, alive)
        }),
        1 => (groups(), 0u64..5).prop_map(|(groups, to)| CommandTemplate::Move(groups, to)),
        3 => tunnel_ids().prop_map(CommandTemplate::Create),
        12 => change.prop_map(|(tunnel, off, state, sessions, message)| {
            CommandTemplate::Change { tunnel, off, state, sessions, message }
        }),
        1 => tunnel_ids().prop_map(CommandTemplate::Reclaim),
        1 => tunnel_ids().prop_map(CommandTemplate::Remove),
        2 => (0u64..6_000).prop_map(CommandTemplate::Tick),
        1 => (0u64..20).prop_map(CommandTemplate::Acknowledge),
        1 => (0u64..20, 0u64..3).prop_map(|(sequence, octets)| CommandTemplate::Finalize(sequence, octets)),
        1 => (0u32..5).prop_map(CommandTemplate::Raise),
    ]
}

/// Builds a step's command with the table's current generation and revision, as an owner would.
fn command(table: &Table, step: &CommandTemplate) -> Command {
    let epoch = |id: u16| table.ownership(Group::new((id >> 8) as u8)).epoch;
    let found = |id: u16| table.tunnel(TunnelId::new(id).expect("nonzero ID")).map(|tunnel| tunnel.row());
    let generation = |id: u16| {
        found(id).map_or(first_generation(epoch(id).get()), |row| table.current_generation(row).get())
    };
    match *step {
        CommandTemplate::Take(ref groups, node, incarnation) => {
            take(groups.clone(), node, incarnation).into()
        }
        CommandTemplate::Assign(from, incarnation, ref alive) => {
            Assign { term: 0, from, incarnation, alive: alive.clone() }.into()
        }
        CommandTemplate::Move(ref groups, to) => Move { groups: groups.clone(), to }.into(),
        CommandTemplate::Create(id) => {
            CreateTunnel { generation: first_generation(epoch(id).get()), ..create(id) }.into()
        }
        CommandTemplate::Reclaim(id) => {
            Reclaim { tunnel_id: u32::from(id), generation: generation(id) + 1 }.into()
        }
        CommandTemplate::Remove(id) => {
            RemoveTunnel { tunnel_id: u32::from(id), generation: generation(id) }.into()
        }
        CommandTemplate::Tick(ms) => {
            Tick { now_ms: table.now_ms() + ms, unix_s: 1, ..Tick::default() }.into()
        }
        CommandTemplate::Raise(version) => Raise { version }.into(),
        CommandTemplate::Acknowledge(sequence) => Acknowledge { sequences: vec![sequence] }.into(),
        CommandTemplate::Finalize(sequence, input_octets) => Finalize {
            records: vec![FinalTraffic {
                sequence,
                traffic: Some(Traffic { input_octets, ..Traffic::default() }),
            }],
        }
        .into(),
        CommandTemplate::Change { tunnel, off, state, ref sessions, message } => {
            let row = found(tunnel);
            let ns = row.map_or(0, |row| row.ns);
            let messages = message.then(|| QueuedMessage { ns, octets: vec![1] }).into_iter().collect();
            let update = TunnelUpdate { state: state.map(|state| state as i32), ..TunnelUpdate::default() };
            ChangeTunnel {
                tunnel_id: u32::from(tunnel),
                generation: generation(tunnel),
                revision: row.map_or(1, |row| row.revision) + u64::from(off),
                messages,
                update: Some(update),
                sessions: sessions.iter().map(session_change).collect(),
                ..ChangeTunnel::default()
            }
            .into()
        }
    }
}

fn session_change(step: &SessionChangeTemplate) -> SessionChange {
    match *step {
        SessionChangeTemplate::Remove(id) => {
            RemoveSession { session_id: u32::from(id), terminate_cause: 1, reason: None }.into()
        }
        SessionChangeTemplate::Put { id, user, address: last, replaces } => {
            let user = ["", "ann", "bob"][usize::from(user)];
            let row = last.map_or_else(|| connected(id), |last| open(id, user, address(last)));
            let replaces = replaces.map(|(tunnel, session)| SessionKey {
                tunnel_id: u32::from(tunnel),
                session_id: u32::from(session),
                any_user: false,
            });
            PutSession { row: Some(row.into()), replaces }.into()
        }
    }
}

/// Applies the steps, and passes the table, the command, its result and its effects to `check` after each.
/// Returns the final table and the applied batches.
fn run(
    steps: &[CommandTemplate],
    mut check: impl FnMut(&Table, &Command, &ApplyResult, &[Effect]),
) -> (Table, Vec<CommandBatch>) {
    let mut table = Table::new();
    let mut batches = Vec::new();
    for (index, step) in (1..).zip(steps) {
        let command = command(&table, step);
        let batch = CommandBatch {
            origin: proposer(&table, &command),
            commands: vec![command.clone()],
            ..CommandBatch::default()
        };
        batches.push(batch.clone());
        let mut effects = Vec::new();
        let results = table.apply(index, batch, &mut effects);
        check(&table, &command, &results[0], &effects);
    }
    (table, batches)
}

/// Returns the node that would propose the command: the tunnel's owner.
fn proposer(table: &Table, command: &Command) -> u64 {
    let tunnel = match &command.kind {
        Some(Kind::CreateTunnel(create)) => create.row.as_ref().map_or(0, |row| row.tunnel_id),
        Some(Kind::ChangeTunnel(change)) => change.tunnel_id,
        Some(Kind::Reclaim(reclaim)) => reclaim.tunnel_id,
        Some(Kind::RemoveTunnel(remove)) => remove.tunnel_id,
        _ => 0,
    };
    table.ownership(Group::new((tunnel >> 8) as u8)).owner.get()
}

fn assert_ids_and_addresses_unique(table: &Table) {
    let (mut spans, mut sessions) = (BTreeSet::new(), 0);
    let mut half_open = BTreeSet::new();
    for (id, tunnel) in table.tunnels() {
        assert_eq!(tunnel.row().id(), Some(id));
        if tunnel.row().state() == TunnelState::HalfOpen {
            let key = super::apply::peer_key(tunnel.row()).expect("a peer");
            assert!(half_open.insert(key), "duplicate half-open key");
            assert_eq!(table.half_open.get(&key), Some(&id));
        }
        for (session, row) in tunnel.sessions() {
            assert_eq!(row.id(), Some(session));
            sessions += 1;
            for prefix in &row.grant.addresses {
                assert!(spans.insert(AddressRange::of(prefix).expect("a span")), "duplicate address");
                let holder = table.holder(prefix.ip().expect("valid address"));
                assert_eq!(holder, Some((id, session)));
            }
        }
    }
    assert_eq!(table.session_count(), sessions);
    assert_eq!(table.half_open.len(), half_open.len());
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 256, ..ProptestConfig::default() })]

    #[test]
    fn ids_and_addresses_are_unique_and_revisions_never_skip(steps in proptest::collection::vec(step(), 1..80)) {
        let mut revisions: BTreeMap<u16, u64> = BTreeMap::new();
        run(&steps, |table, command, result, effects| {
            assert_ids_and_addresses_unique(table);
            if !result.is_accepted() {
                assert!(effects.is_empty(), "refused means unchanged");
            }
            let now: BTreeMap<u16, u64> =
                table.tunnels().map(|(id, tunnel)| (id.get(), tunnel.row().revision)).collect();
            for (id, revision) in &now {
                let before = revisions.get(id).copied().unwrap_or(0);
                assert!(*revision == before || *revision == before + 1, "{before} to {revision}");
                let changed = *revision != before;
                let by_it = matches!(&command.kind, Some(Kind::ChangeTunnel(change)) if change.revision == *revision)
                    || matches!(&command.kind, Some(Kind::CreateTunnel(_)));
                assert!(!changed || by_it && result.is_accepted());
            }
            revisions = now;
        });
    }

    #[test]
    fn group_epoch_counts_changes_between_registered_owners(steps in proptest::collection::vec(step(), 1..80)) {
        let mut before: Vec<Ownership> = vec![Ownership::default(); Group::COUNT];
        run(&steps, |table, _, _, effects| {
            let now: Vec<Ownership> = Group::all().map(|group| table.ownership(group)).collect();
            for (number, (before, now)) in (0u8..=255).zip(before.iter().zip(&now)) {
                let Ownership { owner, epoch, incarnation } = *now;
                let changed = before != now;
                assert_eq!(epoch, if changed { before.epoch.next() } else { before.epoch });
                let told = effects.contains(&Effect::GroupTaken { group: Group::new(number), owner, epoch });
                assert_eq!(told, changed, "group {number}");
                assert!(owner != NodeId::NONE || !changed, "an owner is never taken away");
                assert!(owner == NodeId::NONE || table.incarnation(owner) >= Some(incarnation));
            }
            before = now;
        });
    }

    #[test]
    fn the_same_commands_make_the_same_table(
        steps in proptest::collection::vec(step(), 1..60),
        cut in 0usize..60,
    ) {
        let (table, batches) = run(&steps, |_, _, _, _| ());
        let cut = cut.min(batches.len());
        let replay = |table: &mut Table, from: usize, batches: &[CommandBatch]| {
            for (index, batch) in (from as u64 + 1..).zip(batches) {
                let batch = CommandBatch::decode(batch.encode_to_vec().as_slice()).expect("encoded above");
                table.apply(index, batch, &mut Vec::new());
            }
        };
        let mut again = Table::new();
        replay(&mut again, 0, &batches[..cut]);
        let mut restored = through_snapshot(&again);
        replay(&mut again, cut, &batches[cut..]);
        prop_assert_eq!(again.digest(), table.digest(), "full replay");
        replay(&mut restored, cut, &batches[cut..]);
        prop_assert_eq!(restored.digest(), table.digest(), "snapshot and tail");
    }

    #[test]
    fn arbitrary_bytes_cause_no_panic(octets in proptest::collection::vec(any::<u8>(), 0..200)) {
        let mut table = Table::new();
        if let Ok(batch) = CommandBatch::decode(octets.as_slice()) {
            table.apply(1, batch, &mut Vec::new());
        }
        let _ = Restore::default().part(&octets);
    }
}
