//! Validates and applies the commands of a log entry: it creates and removes tunnels, refuses commands of
//! former owners, and advances the replicated clock. Ownership of tunnel groups is in `ownership`, and
//! `ChangeTunnel` is in `tunnel_change`.

use std::sync::Arc;

use holdfast_planted_bugs::{Bug, is_planted, table_panic};
use holdfast_protocol::TunnelId;
use prost::Message;

use super::apply_result::{ApplyResult, Effect, Refusal};
use super::{PeerTunnelKey, Table, Tunnel};
use crate::commands::command::Kind;
use crate::commands::{
    Acknowledge, Command, CommandBatch, CreateTunnel, Finalize, FinalizeBackdated, Raise, Reclaim,
    RemoveTunnel, Tick,
};
use crate::ids::{Generation, Initiator, NodeId, tunnel_id};
use crate::limits::{
    COMMAND_VERSION, ID_REST_MS, ROW_OCTETS_MAX, TABLE_TIME_JUMP_MAX_MS, TABLE_TIME_STEP_MS,
};
use crate::migrate::{self, Rewrites};
use crate::panics;
use crate::records::{TunnelRow, TunnelState};

impl Table {
    /// Applies the commands of the log entry `index` in order. Returns one result per command, and appends to
    /// `effects`.
    pub fn apply(&mut self, index: u64, batch: CommandBatch, effects: &mut Vec<Effect>) -> Vec<ApplyResult> {
        let origin = batch.origin;
        panics::note_entry(effects.len());
        let results = batch
            .commands
            .into_iter()
            .map(|command| {
                let first = effects.len();
                panics::note_command(index, &command, first);
                let result = self.apply_command(origin, command, effects);
                if self.version >= crate::limits::CALL_ENDS_VERSION {
                    self.call_ends +=
                        effects[first..].iter().filter(|effect| effect.ends_call()).count() as u64;
                }
                table_panic::strike("apply", effects[first..].iter().filter_map(changed_user));
                result.map_or_else(ApplyResult::Refused, |()| ApplyResult::Accepted { index })
            })
            .collect();
        panics::note_done();
        self.skip_to(index);
        results
    }

    /// How many [calls have ended](Effect::ends_call), or `None` in a version that does not count them. All members give an
    /// end the same number, so a call history can tell whether it has all.
    pub fn call_ends(&self) -> Option<u64> {
        (self.version >= crate::limits::CALL_ENDS_VERSION).then_some(self.call_ends)
    }

    /// Advances the applied index past a log entry without commands.
    pub fn skip_to(&mut self, index: u64) {
        self.applied = self.applied.max(index);
    }

    fn apply_command(
        &mut self,
        origin: u64,
        command: Command,
        effects: &mut Vec<Effect>,
    ) -> Result<(), Refusal> {
        self.check_proposer(origin, &command)?;
        self.rules().check(&command)?;
        match command.kind {
            Some(Kind::Take(take)) => self.take(&take, effects),
            Some(Kind::Assign(assign)) => self.assign(&assign, effects),
            Some(Kind::Move(groups)) => self.move_groups(&groups, effects),
            Some(Kind::CreateTunnel(create)) => self.create_tunnel(create, Ok(()), effects),
            Some(Kind::CreateTunnelV17(create)) => {
                let (create, validity) = migrate::upgrade_creation(create, &command.extensions_v17);
                self.create_tunnel(create, validity, effects)
            }
            Some(Kind::ChangeTunnel(change)) => {
                match self.tunnel_to_change(change.tunnel_id, change.generation, change.revision)? {
                    Some(_) => self.change_tunnel(change, Rewrites::default(), effects),
                    None => Ok(()),
                }
            }
            Some(Kind::ChangeTunnelV17(change)) => {
                let Some(tunnel) =
                    self.tunnel_to_change(change.tunnel_id, change.generation, change.revision)?
                else {
                    return Ok(());
                };
                let (change, rewrites) =
                    migrate::upgrade_change(self.rules(), tunnel, change, &command.extensions_v17)?;
                self.change_tunnel(change, rewrites, effects)
            }
            Some(Kind::Reclaim(reclaim)) => self.reclaim(&reclaim, effects),
            Some(Kind::RemoveTunnel(remove)) => self.remove_tunnel(&remove, effects),
            Some(Kind::Tick(tick)) => {
                self.tick(&tick);
                Ok(())
            }
            Some(Kind::Raise(raise)) => self.raise(&raise),
            Some(Kind::Acknowledge(acknowledge)) => {
                self.acknowledge(&acknowledge);
                Ok(())
            }
            Some(Kind::Finalize(finalize)) => {
                self.finalize(finalize);
                Ok(())
            }
            Some(Kind::FinalizeBackdated(FinalizeBackdated { finalize, times })) => {
                times.into_iter().for_each(|time| self.outbox.backdate(time));
                self.finalize(finalize.unwrap_or_default());
                Ok(())
            }
            Some(Kind::SetBlackhole(row)) => self.set_blackhole(&row),
            Some(Kind::SetIntercept(order)) => self.set_intercept(order),
            Some(Kind::SetMaintenance(change)) => self.set_maintenance(&change),
            Some(Kind::SetTimers(step)) => self.timers.after(&step).map(|timers| self.timers = timers),
            Some(Kind::ChangeSharedNetworks(change)) => {
                self.change_shared_networks(&change.add, &change.remove)
            }
            None => Err(Refusal::Malformed("unknown command")),
        }
    }

    /// `validity` is the result of an earlier check, which does not apply to a duplicate.
    fn create_tunnel(
        &mut self,
        create: CreateTunnel,
        validity: Result<(), Refusal>,
        effects: &mut Vec<Effect>,
    ) -> Result<(), Refusal> {
        let Some(mut row) = create.row else {
            return Err(Refusal::Malformed("no row"));
        };
        let id = row.id().ok_or(Refusal::Malformed("no tunnel ID"))?;
        self.check_epoch(id, Generation::new(create.generation))?;
        if let Some(tunnel) = self.tunnels.get(&id) {
            return check_duplicate_creation(&tunnel.row, &row, create.generation);
        }
        if let Some(&since) = self.hold_down.get(&id)
            && !id_hold_down_expired(since, self.now_ms)
        {
            return Err(Refusal::IdResting(id.get()));
        }
        // The key detects retransmitted SCCRQs. An outbound tunnel has none: the peer's tunnel ID is not
        // known yet, and the peer sends no SCCRQ.
        let key = peer_key(&row);
        if key.is_none() && row.initiator() == Initiator::Peer {
            return Err(Refusal::Malformed("no peer"));
        }
        validity?;
        self.rules().check_new_tunnel(&row)?;
        check_new_row(&row)?;
        self.check_row_size(&row)?;
        key.map_or(Ok(()), |key| self.check_half_open(key))?;

        row.generation = create.generation;
        row.revision = 1;
        let row = Arc::new(row);
        let tunnel =
            Tunnel { row: Arc::clone(&row), sessions: Default::default(), hold_down: Default::default() };
        if let Some(key) = key.filter(|_| row.state() == TunnelState::HalfOpen) {
            self.half_open.insert(key, id);
        }
        self.hold_down.remove(&id);
        self.tunnels.insert(id, Arc::new(tunnel));
        effects.push(Effect::TunnelChanged { tunnel: id, row });
        Ok(())
    }

    fn reclaim(&mut self, reclaim: &Reclaim, effects: &mut Vec<Effect>) -> Result<(), Refusal> {
        let (id, tunnel) = self.find(reclaim.tunnel_id)?;
        let generation = Generation::new(reclaim.generation);
        self.check_epoch(id, generation)?;
        let current = self.current_generation(&tunnel.row);
        if generation < current {
            return Err(Refusal::Deposed { generation, current });
        }
        if reclaim.generation == tunnel.row.generation {
            return Ok(());
        }
        let tunnel = self.tunnel_mut(id);
        Arc::make_mut(&mut tunnel.row).generation = reclaim.generation;
        effects.push(Effect::TunnelChanged { tunnel: id, row: Arc::clone(&tunnel.row) });
        Ok(())
    }

    /// Removes a closed tunnel whose deadline has passed. A missing tunnel is accepted, because the command
    /// may be a duplicate.
    fn remove_tunnel(&mut self, remove: &RemoveTunnel, effects: &mut Vec<Effect>) -> Result<(), Refusal> {
        let Some(id) = tunnel_id(remove.tunnel_id) else {
            return Err(Refusal::NoTunnel(remove.tunnel_id));
        };
        let Some(tunnel) = self.tunnels.get(&id) else {
            return Ok(());
        };
        self.check_generation(&tunnel.row, Generation::new(remove.generation))?;
        if tunnel.row.state() != TunnelState::Closed {
            return Err(Refusal::Malformed("the tunnel is not closed"));
        }
        let remaining_ms = tunnel.row.deadline_ms.saturating_sub(self.now_ms);
        if remaining_ms > 0 {
            return Err(Refusal::TooEarly { remaining_ms });
        }
        self.tunnels.remove(&id);
        self.hold_down.insert(id, self.now_ms);
        effects.push(Effect::TunnelRemoved { tunnel: id, free_from_ms: id_hold_down_end(self.now_ms) });
        Ok(())
    }

    /// Returns the time before this tick that the replicated clock has missed, such as time without a leader.
    /// `step` is how far the tick advances that clock.
    fn missed_before(&self, tick: &Tick, step: u64) -> u64 {
        if let Some(missed_ms) = self.rules().missed_ms(tick) {
            return missed_ms;
        }
        // A leader whose disk has stalled remains the leader, and reports the stall as one long step. A former and a
        // new leader may both report the same outage, so the wall clock bounds the sum.
        let stalled = tick.now_ms.saturating_sub(self.now_ms) - step;
        let by_wall_clock = tick.unix_s.saturating_sub(self.unix_s).saturating_mul(1_000);
        tick.missed_ms.saturating_add(stalled).min(by_wall_clock.saturating_sub(step))
    }

    fn tick(&mut self, tick: &Tick) {
        let step = tick.now_ms.saturating_sub(self.now_ms).min(TABLE_TIME_JUMP_MAX_MS);
        self.missed_ms = self.missed_ms.saturating_add(self.missed_before(tick, step));
        self.now_ms += step;
        self.unix_s = tick.unix_s;
        self.expire_blackholes();
        self.expire_intercepts();
        let now_ms = self.now_ms;
        self.hold_down.retain(|_, since| !id_hold_down_expired(*since, now_ms));
        // Expire session IDs once per tick instead of on each change, because a busy tunnel has thousands in
        // hold-down.
        for tunnel in self.tunnels.values_mut() {
            if tunnel.hold_down.values().any(|since| id_hold_down_expired(*since, now_ms)) {
                Arc::make_mut(tunnel).hold_down.retain(|_, since| !id_hold_down_expired(*since, now_ms));
            }
        }
    }

    /// Raises the table version, which never decreases. An unsupported version stops the replica before it
    /// gets here.
    fn raise(&mut self, raise: &Raise) -> Result<(), Refusal> {
        if raise.version > COMMAND_VERSION {
            return Err(Refusal::Malformed("unsupported session table version"));
        }
        self.version = self.version.max(raise.version);
        Ok(())
    }

    fn acknowledge(&mut self, acknowledge: &Acknowledge) {
        for sequence in
            acknowledge.sequences.iter().filter(|sequence| **sequence != 0 || !is_planted(Bug::RecordsKept))
        {
            self.outbox.remove(*sequence);
        }
    }

    /// Stores the final traffic counters of Stops.
    fn finalize(&mut self, finalize: Finalize) {
        finalize.records.into_iter().for_each(|last| self.outbox.finalize(last));
    }

    /// Checks the size of the row without its queued messages, which have their own limits.
    pub(super) fn check_row_size(&self, row: &TunnelRow) -> Result<(), Refusal> {
        let (size, limit) =
            self.rules().tunnel_size(row).unwrap_or_else(|| (row.encoded_len(), ROW_OCTETS_MAX));
        let queued: usize = row.unacknowledged.iter().map(|message| message.octets.len() + 16).sum();
        (size.saturating_sub(queued) <= limit).ok_or(Refusal::Full("size of a tunnel row"))
    }

    pub(super) fn find(&self, tunnel: u32) -> Result<(TunnelId, &Tunnel), Refusal> {
        let id = tunnel_id(tunnel).ok_or(Refusal::NoTunnel(tunnel))?;
        let tunnel = self.tunnels.get(&id).ok_or(Refusal::NoTunnel(tunnel))?;
        Ok((id, tunnel))
    }

    /// Returns a tunnel that must exist. Copies it first if a snapshot still shares it.
    pub(super) fn tunnel_mut(&mut self, id: TunnelId) -> &mut Tunnel {
        Arc::make_mut(self.tunnels.get_mut(&id).expect("looked up by the caller"))
    }

    /// Refuses tunnel commands from any node but the owner. A tunnel's generation (fencing token) belongs to
    /// one owner, so a correct proposer is never affected. The check stops another node from using a
    /// generation that it has merely read from the table.
    fn check_proposer(&self, origin: u64, command: &Command) -> Result<(), Refusal> {
        // An invalid tunnel ID is refused later, with a more specific error.
        let Some(id) = command.tunnel().filter(|_| self.rules().checks_proposer) else {
            return Ok(());
        };
        let owner = self.ownership(id.group()).owner;
        (origin == owner.get() || is_planted(Bug::EpochUnchecked)).ok_or(Refusal::NotOwner { origin, owner })
    }

    /// Checks that the generation began under the current owner of the tunnel's group, that is, in the
    /// group's current epoch.
    fn check_epoch(&self, id: TunnelId, generation: Generation) -> Result<(), Refusal> {
        let group = self.ownership(id.group());
        let current = Generation::first_of(group.epoch);
        (group.owner != NodeId::NONE && generation.epoch() == group.epoch)
            .ok_or(Refusal::Deposed { generation, current })
    }

    /// Checks that `generation` is the generation that may change the row.
    pub(super) fn check_generation(&self, row: &TunnelRow, generation: Generation) -> Result<(), Refusal> {
        let current = self.current_generation(row);
        (generation == current || is_planted(Bug::EpochUnchecked))
            .ok_or(Refusal::Deposed { generation, current })
    }

    pub(super) fn check_half_open(&self, key: PeerTunnelKey) -> Result<(), Refusal> {
        match self.half_open.get(&key) {
            Some(&tunnel) => Err(Refusal::HalfOpen { tunnel, owner: self.ownership(tunnel.group()).owner }),
            None => Ok(()),
        }
    }
}

fn changed_user(effect: &Effect) -> Option<&[u8]> {
    match effect {
        Effect::SessionChanged { row, .. } => row.user(),
        _ => None,
    }
}

/// Accepts a duplicate of the command that created `row`. Refuses any other, because the tunnel ID is in use.
fn check_duplicate_creation(row: &TunnelRow, requested: &TunnelRow, generation: u64) -> Result<(), Refusal> {
    let same = row.generation == generation
        && row.created_ms == requested.created_ms
        && row.peer_tunnel_id == requested.peer_tunnel_id
        && row.sccrq_hash == requested.sccrq_hash
        && row.dialled_endpoint == requested.dialled_endpoint
        && row.challenge == requested.challenge;
    match (same, row.id()) {
        (true, _) => Ok(()),
        (false, Some(id)) => Err(Refusal::TunnelIdTaken(id)),
        (false, None) => Err(Refusal::Malformed("no tunnel ID")),
    }
}

fn check_new_row(row: &TunnelRow) -> Result<(), Refusal> {
    if !matches!(row.state(), TunnelState::HalfOpen | TunnelState::Established) {
        return Err(Refusal::Malformed("a new tunnel must be half-open or established"));
    }
    super::sequence_numbers::check(row)
}

/// Returns the key that identifies a retransmitted SCCRQ, or `None` for an outbound tunnel.
pub(super) fn peer_key(row: &TunnelRow) -> Option<PeerTunnelKey> {
    if row.initiator() == Initiator::Local {
        return None;
    }
    let peer = row.peer.as_ref()?.to_std()?;
    let has_id = tunnel_id(row.peer_tunnel_id).is_some() || (row.v3.is_some() && row.peer_tunnel_id != 0);
    has_id.then_some((peer, row.peer_tunnel_id))
}

pub(super) fn id_hold_down_expired(since_ms: u64, now_ms: u64) -> bool {
    now_ms >= id_hold_down_end(since_ms)
}

/// Returns when an ID that was released at `since_ms` may be reused.
pub(super) fn id_hold_down_end(since_ms: u64) -> u64 {
    since_ms + ID_REST_MS + TABLE_TIME_STEP_MS
}
