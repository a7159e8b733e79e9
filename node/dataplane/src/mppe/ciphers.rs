//! The MPPE ciphers of a forwarding table, and the tunnel groups (ranges of tunnel IDs) for which this node
//! may use them.

use std::collections::BTreeMap;

use holdfast_protocol::{Group, SessionIds, TunnelId};

use super::{Cipher, KeyCheckpoint, KeySearchBudget};

/// The MPPE ciphers of all sessions. Their key reservations change only through table updates, and therefore
/// in Raft log order. That order decides which node a reserved block of keys belongs to.
#[derive(Debug)]
pub(crate) struct Ciphers {
    by_group: Vec<BTreeMap<SessionIds, Cipher>>,
    is_anchor: [bool; Group::COUNT],
    budget: KeySearchBudget,
}

impl Default for Ciphers {
    fn default() -> Self {
        Self {
            by_group: vec![BTreeMap::new(); Group::COUNT],
            is_anchor: [false; Group::COUNT],
            budget: KeySearchBudget::default(),
        }
    }
}

impl Ciphers {
    /// Whether this node encrypts and decrypts for the sessions of this tunnel.
    pub(crate) fn is_anchor(&self, tunnel: TunnelId) -> bool {
        self.is_anchor[tunnel.group().index()]
    }

    /// Returns the session's cipher and this thread's key search budget, if this node is the one that
    /// encrypts and decrypts for the session.
    pub(crate) fn get(&mut self, ids: SessionIds) -> Option<(&mut Cipher, &mut KeySearchBudget)> {
        let is_anchor = self.is_anchor(ids.0);
        let cipher = self.by_group[ids.0.group().index()].get_mut(&ids)?;
        is_anchor.then_some((cipher, &mut self.budget))
    }

    /// Returns a copy for some tunnels, which skips all keys reserved so far.
    pub(crate) fn without_used_keys(&self, is_own: impl Fn(TunnelId) -> bool) -> Self {
        let mut by_group = self.by_group.clone();
        by_group.iter_mut().for_each(|ciphers| ciphers.retain(|ids, _| is_own(ids.0)));
        by_group.iter_mut().flat_map(BTreeMap::values_mut).for_each(Cipher::take_over);
        Self { by_group, is_anchor: self.is_anchor, budget: KeySearchBudget::default() }
    }

    pub(crate) fn set_anchor(&mut self, group: Group, is_anchor: bool) {
        self.is_anchor[group.index()] = is_anchor;
        self.by_group[group.index()].values_mut().for_each(Cipher::take_over);
    }

    pub(crate) fn put(&mut self, ids: SessionIds, stored: Option<&KeyCheckpoint>) {
        let ciphers = &mut self.by_group[ids.0.group().index()];
        match stored {
            Some(stored) => ciphers.entry(ids).or_insert_with(|| Cipher::new(*stored)).follow(*stored),
            None => _ = ciphers.remove(&ids),
        }
    }
}
