//! Stores the pseudowires of one control connection, and maps the peer's 32-bit Session IDs to 16-bit
//! handles.
//!
//! An entry outlives its call, because the CDN is encoded after the call has been removed. [`PseudowireTable::sweep`]
//! deletes these stale entries each time the table has doubled in size.

use std::collections::BTreeMap;

use super::Pseudowire;
use crate::call::CallTable;
use crate::ids::SessionId;

/// Number of entries added to the sweep threshold, so that a small table is not swept constantly.
const SWEEP_SLACK: usize = 16;

/// The pseudowires of one control connection, indexed by handle and by the peer's Session ID.
#[derive(Debug, Default)]
pub(crate) struct PseudowireTable {
    by_handle: BTreeMap<SessionId, Pseudowire>,
    handles: BTreeMap<u32, SessionId>,
    /// Locally initiated calls that the peer has not answered yet, by local session ID.
    placed: BTreeMap<SessionId, Pseudowire>,
    last_handle: u16,
    sweep_at: usize,
}

impl PseudowireTable {
    pub(crate) fn get(&self, handle: SessionId) -> Option<&Pseudowire> {
        self.by_handle.get(&handle)
    }

    pub(crate) fn get_mut(&mut self, handle: SessionId) -> Option<&mut Pseudowire> {
        self.by_handle.get_mut(&handle)
    }

    pub(crate) fn find(&self, peer_id: u32) -> Option<SessionId> {
        self.handles.get(&peer_id).copied()
    }

    pub(crate) fn placed(&self, local: SessionId) -> Option<&Pseudowire> {
        self.placed.get(&local)
    }

    pub(crate) fn all_placed(&self) -> impl Iterator<Item = (SessionId, &Pseudowire)> {
        self.placed.iter().map(|(local, wire)| (*local, wire))
    }

    pub(crate) fn place(&mut self, local: SessionId, wire: Pseudowire) {
        self.placed.insert(local, wire);
    }

    pub(crate) fn take_placed(&mut self, local: SessionId) -> Option<Pseudowire> {
        self.placed.remove(&local)
    }

    /// Stores a pseudowire under the handle of its peer ID. `None` if all handles are in use.
    pub(crate) fn put(&mut self, wire: Pseudowire) -> Option<SessionId> {
        let handle = self.find(wire.peer_id).or_else(|| self.free_handle())?;
        self.handles.insert(wire.peer_id, handle);
        self.by_handle.insert(handle, wire);
        Some(handle)
    }

    fn free_handle(&mut self) -> Option<SessionId> {
        let after_last = (1..=u16::MAX).map(|step| self.last_handle.wrapping_add(step));
        let handle =
            after_last.filter_map(SessionId::new).find(|handle| !self.by_handle.contains_key(handle))?;
        self.last_handle = handle.get();
        Some(handle)
    }

    /// Deletes the entries of ended calls, if the table has reached the sweep threshold.
    pub(crate) fn sweep(&mut self, calls: &CallTable) {
        if self.by_handle.len() + self.placed.len() < self.sweep_at {
            return;
        }
        self.by_handle
            .retain(|handle, _| calls.by_peer(*handle).is_some() || calls.request(*handle).is_some());
        self.handles.retain(|_, handle| self.by_handle.contains_key(handle));
        self.placed.retain(|local, _| calls.get(*local).is_some_and(|call| call.peer.is_none()));
        self.sweep_at =
            (2 * (self.by_handle.len() + self.placed.len()) + SWEEP_SLACK).min(usize::from(u16::MAX));
    }
}
