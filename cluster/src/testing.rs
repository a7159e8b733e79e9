//! Rows and commands for tests.

use std::collections::BTreeMap;
use std::net::Ipv4Addr;

use holdfast_protocol::{SessionId, TunnelId};

use crate::commands::{
    ChangeTunnel, Command, CommandBatch, CreateTunnel, PutSession, Raise, RemoveSession, SessionChange, Take,
    Tick,
};
use crate::ids::{Epoch, Generation, NodeId};
use crate::limits::COMMAND_VERSION;
use crate::migrate;
use crate::records::{
    Grant, NcpRow, PppRow, Prefix, QueuedMessage, SessionRow, SessionState, SocketAddress, TunnelRow,
    TunnelState,
};
use crate::table::{ApplyResult, Effect, Refusal, Restore, Table};

/// A SplitMix64 generator. The seed determines the whole run.
#[derive(Default)]
pub(crate) struct Random(pub(crate) u64);

impl Random {
    pub(crate) fn below(&mut self, bound: u64) -> u64 {
        self.0 = self.0.wrapping_add(0x9e37_79b9_7f4a_7c15);
        let value = (self.0 ^ (self.0 >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
        let value = (value ^ (value >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
        (value ^ (value >> 31)) % bound
    }
}

/// A table under test, with its last log index and the effects of the last command.
#[derive(Clone)]
pub(crate) struct TableFixture {
    pub(crate) table: Table,
    pub(crate) effects: Vec<Effect>,
    pub(crate) index: u64,
}

/// Returns the generation (fencing token) with which tunnels start after `epoch` ownership changes of their
/// group, as the raw number that commands and rows use.
pub(crate) fn first_generation(epoch: u32) -> u64 {
    Generation::first_of(Epoch::new(epoch)).get()
}

/// Builds a map from (node ID, value) pairs.
pub(crate) fn by_node<const N: usize>(pairs: [(u64, u64); N]) -> BTreeMap<NodeId, u64> {
    pairs.map(|(node, has)| (NodeId::new(node), has)).into()
}

impl TableFixture {
    /// Creates a table in which node 1 owns all groups.
    pub(crate) fn new() -> Self {
        Self::empty_at(COMMAND_VERSION)
    }

    pub(crate) fn empty_at(version: u32) -> Self {
        let mut bench = Self { table: Table::new(), effects: Vec::new(), index: 0 };
        let commands = vec![Raise { version }.into()];
        bench.table.apply(0, CommandBatch { commands, ..CommandBatch::default() }, &mut Vec::new());
        assert!(bench.run(take(0..256, 1, 1)).is_accepted());
        bench
    }

    /// Creates a table with one established tunnel.
    pub(crate) fn with_tunnel(id: u16) -> Self {
        Self::at_version(COMMAND_VERSION, id)
    }

    pub(crate) fn at_version(version: u32, id: u16) -> Self {
        let mut bench = Self::empty_at(version);
        assert!(bench.run(create(id)).is_accepted());
        bench.establish(id);
        bench
    }

    pub(crate) fn establish(&mut self, id: u16) {
        let mut change = self.next_change(id);
        change.update = Some(crate::commands::TunnelUpdate {
            state: Some(TunnelState::Established as i32),
            ..Default::default()
        });
        assert!(self.run(change).is_accepted());
    }

    /// Applies one command as its own log entry, proposed by node 1.
    pub(crate) fn run(&mut self, command: impl Into<Command>) -> ApplyResult {
        self.run_from(1, command)
    }

    /// Applies one command as its own log entry, proposed by `origin`, in the encoding of the table's version.
    pub(crate) fn run_from(&mut self, origin: u64, command: impl Into<Command>) -> ApplyResult {
        self.index += 1;
        self.effects.clear();
        let command = match self.table.rules().has_v17_rows {
            true => migrate::downgrade(&self.table, command.into()),
            false => Ok(command.into()),
        };
        let command = match command {
            Ok(command) => command,
            Err(refusal) => return ApplyResult::Refused(refusal),
        };
        let batch = CommandBatch { origin, commands: vec![command], ..CommandBatch::default() };
        let results = self.table.apply(self.index, batch, &mut self.effects);
        results.into_iter().next().expect("one result per command")
    }

    /// Returns an empty change with the tunnel's current generation and next revision.
    pub(crate) fn next_change(&self, tunnel: u16) -> ChangeTunnel {
        let id = TunnelId::new(tunnel).expect("nonzero ID");
        let row = self.table.tunnel(id).expect("a tunnel").row();
        ChangeTunnel {
            tunnel_id: u32::from(tunnel),
            generation: self.table.current_generation(row).get(),
            revision: row.revision + 1,
            ..ChangeTunnel::default()
        }
    }

    /// Applies changes of sessions as one command.
    pub(crate) fn change_sessions(
        &mut self,
        tunnel: u16,
        changes: impl IntoIterator<Item: Into<SessionChange>>,
    ) -> ApplyResult {
        let sessions = changes.into_iter().map(Into::into).collect();
        self.run(ChangeTunnel { sessions, ..self.next_change(tunnel) })
    }

    pub(crate) fn put(&mut self, tunnel: u16, row: SessionRow) -> ApplyResult {
        self.put_replacing(tunnel, row, None)
    }

    pub(crate) fn put_replacing(
        &mut self,
        tunnel: u16,
        row: SessionRow,
        replaces: Option<(u16, u16)>,
    ) -> ApplyResult {
        let replaces = replaces.map(|(tunnel_id, session_id)| crate::commands::SessionKey {
            tunnel_id: u32::from(tunnel_id),
            session_id: u32::from(session_id),
            any_user: false,
        });
        self.change_sessions(tunnel, [PutSession { row: Some(row.into()), replaces }])
    }

    pub(crate) fn remove(&mut self, tunnel: u16, session: u16) -> ApplyResult {
        let remove = RemoveSession { session_id: u32::from(session), terminate_cause: 1, reason: None };
        self.change_sessions(tunnel, [remove])
    }

    /// Advances the table's replicated clock in steps of one second.
    pub(crate) fn advance_seconds(&mut self, seconds: u64) {
        for _ in 0..seconds {
            let now_ms = self.table.now_ms() + 1_000;
            self.run(Tick { now_ms, unix_s: now_ms / 1_000, ..Tick::default() });
        }
    }

    pub(crate) fn session(&self, tunnel: u16, session: u16) -> Option<&SessionRow> {
        self.table.session(TunnelId::new(tunnel)?, SessionId::new(session)?).map(|row| &**row)
    }
}

pub(crate) fn take(groups: impl IntoIterator<Item = u32>, node: u64, incarnation: u64) -> Take {
    Take { groups: groups.into_iter().collect(), node, incarnation }
}

/// Returns a command by which the group's first owner (epoch 1) creates a half-open tunnel, with the same ID
/// on both sides.
pub(crate) fn create(id: u16) -> CreateTunnel {
    CreateTunnel { generation: first_generation(1), row: Some(tunnel_row(id)) }
}

pub(crate) fn tunnel_row(id: u16) -> TunnelRow {
    let address =
        |text: &str| Some(SocketAddress::from(text.parse::<std::net::SocketAddr>().expect("valid address")));
    TunnelRow {
        tunnel_id: u32::from(id),
        state: TunnelState::HalfOpen as i32,
        local: address("192.0.2.1:1701"),
        peer: address("198.51.100.7:1701"),
        peer_tunnel_id: u32::from(id),
        profile: "default".to_owned(),
        host_name: b"lac".to_vec(),
        peer_window: 4,
        sccrq_hash: vec![7; 16],
        ns: 1,
        nr: 1,
        unacknowledged: vec![QueuedMessage { ns: 0, octets: b"SCCRP".to_vec() }],
        ..TunnelRow::default()
    }
}

pub(crate) fn connected(id: u16) -> SessionRow {
    SessionRow {
        session_id: u32::from(id),
        peer_session_id: u32::from(id),
        state: SessionState::Connected as i32,
        calling_number: b"0301234567".to_vec(),
        called_number: b"0800".to_vec(),
        tx_speed: 100_000_000,
        rx_speed: 40_000_000,
        acct_session_id: format!("acct-{id}"),
        ..SessionRow::default()
    }
}

/// A session with IPCP open.
pub(crate) fn open(id: u16, user: &str, address: Ipv4Addr) -> SessionRow {
    let ncp = NcpRow {
        open: true,
        request_id: 1,
        request_hash: 1,
        local: vec![192, 0, 2, 1],
        peer: address.octets().to_vec(),
        dns: vec![vec![192, 0, 2, 53]],
        ..NcpRow::default()
    };
    let ppp = PppRow {
        local_magic: 1,
        peer_magic: 2,
        local_mru: 1492,
        peer_mru: 1492,
        user: user.as_bytes().to_vec(),
        ipcp: Some(Box::new(ncp)),
        ..PppRow::default()
    };
    let grant = Grant { addresses: vec![Prefix::host(address.into())], ..Grant::default() };
    SessionRow { ppp: Some(ppp), grant, ..connected(id) }
}

pub(crate) fn address(last: u8) -> Ipv4Addr {
    Ipv4Addr::new(100, 64, 0, last)
}

/// Returns the reason for a refusal, unwrapping `Refusal::Session`. Panics if the command was accepted.
pub(crate) fn refusal(result: ApplyResult) -> Refusal {
    match result {
        ApplyResult::Refused(Refusal::Session { why, .. }) => *why,
        ApplyResult::Refused(refusal) => refusal,
        ApplyResult::Accepted { index } => panic!("accepted at {index}"),
    }
}

pub(crate) fn row(bench: &TableFixture, id: u16) -> TunnelRow {
    TunnelRow::clone(bench.table.tunnel(TunnelId::new(id).expect("nonzero ID")).expect("a tunnel").row())
}

/// Encodes a snapshot of the table, and returns the table that is restored from it.
pub(crate) fn through_snapshot(table: &Table) -> Table {
    let mut restore = Restore::default();
    table.image().encode(|part| restore.part(part)).expect("the snapshot decodes");
    restore.finish().expect("the snapshot is complete and consistent")
}
