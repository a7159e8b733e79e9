//! Applies `ChangeTunnel`: checks the revision, updates the tunnel's fields, and then changes its sessions
//! (in `session_changes`).

use std::sync::Arc;

use super::Table;
use super::apply::{check_row_size, peer_key, tunnel_extensions};
use super::apply_result::{Effect, Refusal};
use super::session_changes::SessionTransaction;
use crate::commands::{ChangeTunnel, ExtensionChange, TunnelUpdate};
use crate::ids::Generation;
use crate::limits::SESSION_CHANGES_MAX;
use crate::records::{TunnelRow, TunnelState};

impl Table {
    /// Applies a change atomically.
    ///
    /// A change with the current generation and a revision up to the row's is a resubmission. It is accepted
    /// again, without effect.
    pub(super) fn change_tunnel(
        &mut self,
        mut change: ChangeTunnel,
        extensions: &[ExtensionChange],
        effects: &mut Vec<Effect>,
    ) -> Result<(), Refusal> {
        let (id, tunnel) = self.find(change.tunnel_id)?;
        self.check_generation(&tunnel.row, Generation::new(change.generation))?;
        if change.revision <= tunnel.row.revision {
            return Ok(());
        }
        let before = Arc::clone(&tunnel.row);
        let row = Arc::new(self.updated_row(&before, &mut change)?);
        let list = tunnel_extensions(&tunnel.extensions, extensions)?;
        let mut transaction = SessionTransaction::new(self, id, Arc::clone(&row), extensions);
        if let Err(refusal) = transaction.run(change) {
            self.addresses.rollback();
            return Err(refusal);
        }
        let staged = transaction.finish();
        self.reindex_half_open(&before, &row);
        effects.push(Effect::TunnelChanged { tunnel: id, row: Arc::clone(&row) });
        self.commit(id, row, list, staged, effects);
        Ok(())
    }

    /// Returns the tunnel's row after the change. Sessions are handled separately.
    fn updated_row(&self, before: &TunnelRow, change: &mut ChangeTunnel) -> Result<TunnelRow, Refusal> {
        let (revision, current) = (change.revision, before.revision);
        if revision.saturating_sub(current) > 1 {
            return Err(Refusal::RevisionGap { revision, current });
        }
        if change.sessions.len() > SESSION_CHANGES_MAX {
            return Err(Refusal::Full("session changes in one change"));
        }
        let mut row = before.clone();
        row.generation = change.generation;
        row.revision = revision;
        super::sequence_numbers::advance(&mut row, change)?;
        if let Some(update) = change.update.take() {
            self.update(&mut row, update)?;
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
        row.apply_sccrp_fields(&update).map_err(|_| Refusal::Malformed("unreadable answer of the peer"))?;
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
        check_row_size(row)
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
