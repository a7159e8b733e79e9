//! Turns fuzz steps into session table commands. A command must carry its tunnel's current generation (a
//! fencing token) and next revision (a change count). Random values would nearly always be rejected, so the
//! builder takes both from its own copy of the table.

use holdfast_cluster::Table;
use holdfast_cluster::commands::{
    Acknowledge, Assign, ChangeTunnel, Command, CommandBatch, CreateTunnel, FinalTraffic, Finalize, Move,
    PutSession, Raise, Reclaim, RemoveSession, RemoveTunnel, SessionKey, SetMaintenance, StopTime, Take,
    Tick, TunnelAnswer, TunnelUpdate,
};
use holdfast_cluster::limits::{COMMAND_VERSION, TABLE_TIME_JUMP_MAX_MS};
use holdfast_cluster::migrate::v17::ExtensionEntry;
use holdfast_cluster::migrate::v17::extension_change::Action;
use holdfast_cluster::records::{Blackhole, Intercept, MultiLine, SessionRow, TunnelRow, TunnelState, Vrf};
use holdfast_protocol::{SessionId, TunnelId};

use super::{ME, rows};

const OTHER_NODE: u64 = 2;

#[derive(Default)]
pub(super) struct CommandSequenceBuilder {
    table: Table,
    commands: Vec<Command>,
    last: Command,
    calls: u32,
    has_damage: bool,
}

impl CommandSequenceBuilder {
    pub(super) fn new() -> Self {
        let mut script = Self::default();
        script.push(Raise { version: COMMAND_VERSION });
        for node in [OTHER_NODE, ME.get()] {
            script.push(Take { groups: vec![1, 2], node, incarnation: 1 });
        }
        script
    }

    /// Whether a correct node could have written all rows.
    pub(super) fn is_plausible(&self) -> bool {
        !self.has_damage
    }

    pub(super) fn take_commands(&mut self) -> Vec<Command> {
        std::mem::take(&mut self.commands)
    }

    /// Adds the commands of one step. `target` selects a tunnel and a session. Operations from 16 on produce
    /// commands that no correct node would send.
    pub(super) fn step(&mut self, operation: u8, target: u8, arguments: [u8; 2]) {
        let (operation, [a, b]) = (operation % 24, arguments);
        self.has_damage |= operation >= 16;
        let (tunnel_id, session_id) = rows::ids(target);
        let new = rows::tunnel(tunnel_id, self.table.now_ms(), arguments);
        let stored = TunnelId::new(tunnel_id).and_then(|id| self.table.tunnel(id));
        let id = SessionId::new(session_id).expect("not zero");
        let session = stored.and_then(|tunnel| tunnel.session(id)).map(|row| SessionRow::clone(row));
        let tunnel = stored.map_or_else(|| new.clone(), |tunnel| TunnelRow::clone(tunnel.row()));
        let change = self.next_change(&tunnel);
        let ChangeTunnel { tunnel_id, generation, .. } = change;
        match operation {
            0 => self.push(CreateTunnel { generation, row: Some(new) }),
            1 => self.push(ChangeTunnel { update: Some(update(&tunnel, arguments)), ..change }),
            2..=5 | 16 => {
                self.calls += 1;
                // Operation 16 changes the kind of an existing session.
                let session = session.filter(|_| operation != 16);
                let mut row =
                    session.unwrap_or_else(|| rows::call(&tunnel, session_id, self.calls, arguments));
                rows::advance(&mut row, a >> 4 & 3, b, self.table.now_ms());
                let holder = self.table.holder(rows::address(b).into()).filter(|_| operation == 5);
                let key =
                    |(tunnel, session)| SessionKey { any_user: true, ..SessionKey::new(tunnel, session) };
                match operation {
                    4 => self.put_line(change, row, a),
                    _ => self.put(change, Some(row), holder.map(key)),
                }
            }
            6 => {
                let remove = RemoveSession { session_id: session_id.into(), ..RemoveSession::default() };
                self.push(ChangeTunnel { sessions: vec![remove.into()], ..change });
            }
            7 | 8 => self.push(extension(&change, id, arguments)),
            9 => self.push(RemoveTunnel { tunnel_id, generation }),
            10 => self.push(Reclaim { tunnel_id, generation: generation.saturating_add(1) }),
            11..=15 => self.cluster_step(operation, tunnel_id >> 8, a),
            _ => self.step_with_damage(operation, change, new, session, arguments),
        }
    }

    fn cluster_step(&mut self, operation: u8, group: u32, argument: u8) {
        let sequence = u64::from(argument & 7);
        match operation {
            11 => (0..=argument & 15).for_each(|_| self.push(self.tick())),
            12 => self.push(Move {
                groups: vec![group],
                to: if argument & 3 == 1 { OTHER_NODE } else { ME.get() },
            }),
            13 if argument & 0x80 != 0 => {
                let network = |bit: u8| {
                    (argument & bit != 0).then_some(([203, 0, 113, 0].into(), 20 + (argument >> 2 & 15)))
                };
                self.push(Command::change_shared_networks(network(1), network(2)));
            }
            13 if argument & 0x40 != 0 => {
                let nodes = |bit: u8| Vec::from_iter((argument & bit != 0).then_some(OTHER_NODE));
                self.push(SetMaintenance { before: nodes(1), after: nodes(2) });
            }
            13 if argument & 0x30 == 0x30 => {
                let (id, ended_unix_s) = (u32::from(argument & 1), u64::from(argument & 2));
                let sessions = self
                    .table
                    .tunnels()
                    .flat_map(|(tunnel, it)| it.sessions().map(move |(id, row)| ((tunnel, id), row)));
                let order = Intercept { id, ended_unix_s, ..Intercept::default() };
                let order = sessions.last().map(|(ids, row)| order.for_session(ids, row)).unwrap_or_default();
                self.push(Intercept {
                    session: order.session.clone().filter(|_| argument & 4 == 0),
                    ..order
                });
            }
            13 if argument & 0x20 != 0 => {
                let until_ms = self.table.elapsed_ms().saturating_add(u64::from(argument >> 2 & 7) * 1_000);
                self.push(Blackhole::new(([100, 64, 0, argument & 3].into(), 32), until_ms));
            }
            13 => self.push(Assign { from: OTHER_NODE, incarnation: 1, alive: vec![ME.get()], term: 0 }),
            14 if argument & 8 == 0 => self.push(Acknowledge { sequences: vec![sequence] }),
            14 => {
                let records = vec![FinalTraffic { sequence, traffic: Some(Default::default()) }];
                let elapsed_ms = [0, 1, self.table.elapsed_ms() / 2, u64::MAX][usize::from(argument >> 6)];
                let times = (argument & 16 != 0).then_some(StopTime { sequence, elapsed_ms });
                self.push(Finalize { records }.with_stop_times(Vec::from_iter(times)));
            }
            _ => self.push(self.last.clone()),
        }
    }

    fn step_with_damage(
        &mut self,
        operation: u8,
        change: ChangeTunnel,
        mut new: TunnelRow,
        mut session: Option<SessionRow>,
        arguments: [u8; 2],
    ) {
        let generation = change.generation;
        match operation {
            17 => self.put(change, session.map(|row| rows::damaged(row, arguments)), None),
            18 | 19 => {
                session.iter_mut().for_each(|row| rows::set_extreme_in_session(row, arguments));
                self.put(change, session, None);
            }
            20 => self.push(CreateTunnel { generation, row: Some(rows::damaged(new, arguments)) }),
            21 => {
                rows::set_extreme(&mut new, arguments);
                self.push(CreateTunnel { generation, row: Some(new) });
            }
            22 => {
                let mut tick = self.tick();
                rows::set_extreme(&mut tick, arguments);
                self.push(tick);
            }
            _ => {
                let peer = (arguments[0] & 0x80 != 0).then(|| rows::peer(arguments[1]).into());
                let mut update = TunnelUpdate { peer, ..TunnelUpdate::default() };
                rows::set_extreme(&mut update, arguments);
                self.push(ChangeTunnel { update: Some(update), ..change });
            }
        }
    }

    fn tick(&self) -> Tick {
        Tick {
            now_ms: self.table.now_ms() + TABLE_TIME_JUMP_MAX_MS,
            unix_s: self.table.unix_s().saturating_add(6),
            missed_ms: 1_000,
        }
    }

    fn next_change(&self, row: &TunnelRow) -> ChangeTunnel {
        ChangeTunnel {
            tunnel_id: row.tunnel_id,
            generation: self.table.current_generation(row).get(),
            revision: row.revision + 1,
            ..ChangeTunnel::default()
        }
    }

    fn put(&mut self, change: ChangeTunnel, row: Option<SessionRow>, replaces: Option<SessionKey>) {
        self.push(ChangeTunnel {
            sessions: vec![PutSession { row: row.map(Into::into), replaces }.into()],
            ..change
        });
    }

    /// Puts a session that may share all its addresses with the other lines of one of two customers, in
    /// the default VRF or in another one.
    fn put_line(&mut self, change: ChangeTunnel, mut row: SessionRow, bits: u8) {
        let line = MultiLine {
            is_named: bits >> 6 == 3,
            metric: (bits >> 6).into(),
            shared: row.grant.addresses.clone(),
            ..MultiLine::default()
        };
        let vrf = (bits & 0x20 != 0).then(|| Box::new(Vrf { id: 1, name: "red".to_owned() }));
        (row.grant.vrf, row.grant.multi_line) = (vrf.or(row.grant.vrf), Some(Box::new(line)));
        self.put(change, Some(row), None);
    }

    fn push(&mut self, command: impl Into<Command>) {
        self.last = command.into();
        let batch =
            CommandBatch { origin: ME.get(), commands: vec![self.last.clone()], ..CommandBatch::default() };
        self.table.apply(self.table.applied() + 1, batch, &mut Vec::new());
        self.commands.push(self.last.clone());
    }
}

/// Builds a tunnel state change. An outbound tunnel that leaves the half-open state also stores its peer's
/// SCCRP values.
fn update(row: &TunnelRow, [state, port]: [u8; 2]) -> TunnelUpdate {
    let mut update = TunnelUpdate { state: Some(i32::from(state & 3).max(1)), ..TunnelUpdate::default() };
    if row.dialled && row.state() == TunnelState::HalfOpen {
        let v3 = row.v3.as_deref().filter(|_| state & 4 == 0).cloned();
        update.answer = Some(TunnelAnswer {
            peer_tunnel_id: 9,
            peer_window: 4,
            reply_port: port.into(),
            host_name: Vec::new(),
            v3,
        });
    }
    update
}

/// Builds a command of table version 17 that changes a row's extension list. The bits of `flags` select the tunnel's list instead of the
/// session's (1), removal (2), the mandatory flag (4) and a tag up to 16 (8), which the higher bits choose.
fn extension(change: &ChangeTunnel, session: SessionId, [flags, value]: [u8; 2]) -> Command {
    let tag = if flags & 8 != 0 { 1 + u32::from(flags >> 4) } else { 9_000 };
    let action = match flags & 2 {
        0 => Action::Set(ExtensionEntry { tag, mandatory: flags & 4 != 0, value: vec![8, value] }),
        _ => Action::Clear(tag),
    };
    Command::with_v17_extension(change, if flags & 1 != 0 { 0 } else { session.get().into() }, action)
}
