//! Applies `ChangeTunnel`: checks the revision, updates the tunnel's fields, and then changes its sessions
//! (in `session_changes`).

use std::sync::Arc;

use super::apply::peer_key;
use super::apply_result::{Effect, Refusal};
use super::session_changes::SessionTransaction;
use super::{Table, Tunnel};
use crate::commands::{ChangeTunnel, TunnelUpdate};
use crate::ids::Generation;
use crate::limits::SESSION_CHANGES_MAX;
use crate::migrate::Rewrites;
use crate::records::{TunnelRow, TunnelState};

impl Table {
    /// Returns `None` for a resubmission: a change with the current generation and a revision up to the row's. It is
    /// accepted again, without effect.
    pub(super) fn tunnel_to_change(
        &self,
        tunnel: u32,
        generation: u64,
        revision: u64,
    ) -> Result<Option<&Tunnel>, Refusal> {
        let (_, tunnel) = self.find(tunnel)?;
        self.check_generation(&tunnel.row, Generation::new(generation))?;
        let current = tunnel.row.revision;
        match revision.saturating_sub(current) {
            0 => Ok(None),
            1 => Ok(Some(tunnel)),
            _ => Err(Refusal::RevisionGap { revision, current }),
        }
    }

    /// Atomically applies a change that [`Self::tunnel_to_change`] has admitted.
    pub(super) fn change_tunnel(
        &mut self,
        mut change: ChangeTunnel,
        rewrites: Rewrites,
        effects: &mut Vec<Effect>,
    ) -> Result<(), Refusal> {
        let (id, tunnel) = self.find(change.tunnel_id)?;
        let before = Arc::clone(&tunnel.row);
        let row = rewrites.tunnel.map_or_else(|| TunnelRow::clone(&before), |row| *row);
        let row = Arc::new(self.updated_row(row, &mut change)?);
        let mut transaction = SessionTransaction::new(self, id, Arc::clone(&row));
        if let Err(refusal) = transaction.run(change, rewrites.sessions) {
            self.addresses.rollback();
            return Err(refusal);
        }
        let staged = transaction.finish();
        self.reindex_half_open(&before, &row);
        effects.push(Effect::TunnelChanged { tunnel: id, row: Arc::clone(&row) });
        self.commit(id, row, staged, effects);
        Ok(())
    }

    /// Returns the tunnel's row after the change. Sessions are handled separately.
    fn updated_row(&self, mut row: TunnelRow, change: &mut ChangeTunnel) -> Result<TunnelRow, Refusal> {
        if change.sessions.len() > SESSION_CHANGES_MAX {
            return Err(Refusal::Full("session changes in one change"));
        }
        row.generation = change.generation;
        row.revision = change.revision;
        super::sequence_numbers::advance(&mut row, change)?;
        if change.notes.is_some() || change.update.is_some() {
            row.notes = change.notes.take().unwrap_or(row.notes);
            self.update(&mut row, change.update.take().unwrap_or_default())?;
        }
        Ok(row)
    }

    fn update(&self, row: &mut TunnelRow, update: TunnelUpdate) -> Result<(), Refusal> {
        if let Some(state) = update.state {
            if TunnelState::try_from(state).is_err() || state < row.state {
                return Err(Refusal::Malformed("the tunnel's state goes backwards"));
            }
            row.state = state;
        }
        if let Some(deadline_ms) = update.deadline_ms {
            row.deadline_ms = deadline_ms;
        }
        if let Some(answer) = update.answer.filter(|_| row.dialled) {
            (row.peer_tunnel_id, row.host_name) = (answer.peer_tunnel_id, answer.host_name);
            (row.peer_window, row.reply_port) = (answer.peer_window, answer.reply_port);
            row.v3 = answer.v3.filter(|_| row.v3.is_some()).map(Box::new);
        }
        if let Some(reason) = update.close_reason {
            row.close_reason = Some(reason);
        }
        if let Some(peer) = update.peer {
            let moved = row.peer.as_ref() != Some(&peer);
            row.peer = Some(peer);
            let key = peer_key(row).ok_or(Refusal::Malformed("no peer"))?;
            if moved && row.state() == TunnelState::HalfOpen {
                self.check_half_open(key)?;
            }
        }
        self.check_row_size(row)
    }

    fn reindex_half_open(&mut self, before: &TunnelRow, after: &TunnelRow) {
        if before.state() == TunnelState::HalfOpen
            && let Some(key) = peer_key(before)
        {
            self.half_open.remove(&key);
        }
        if after.state() == TunnelState::HalfOpen
            && let (Some(key), Some(id)) = (peer_key(after), after.id())
        {
            self.half_open.insert(key, id);
        }
    }
}
