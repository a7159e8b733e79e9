//! An index of the Ethernet pseudowires: their sessions, the tunnels that can carry them, the hosts behind
//! them, and the state of the trunks, the Ethernet interfaces on which they end.

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;
use std::sync::Arc;
use std::sync::atomic::AtomicU64;
use std::sync::atomic::Ordering::Relaxed;

use arc_swap::ArcSwapOption;
use holdfast_cluster::records::{EthernetRow, Reason, SessionRow};
use holdfast_dataplane::ethernet::{MacTable, TrunkAttachment};
pub use holdfast_members::trunk_reports::TrunkFaults;
use holdfast_protocol::{SessionIds, TunnelId};
use parking_lot::Mutex;

/// The Ethernet pseudowires by name, and the L2TPv3 tunnels by peer.
#[derive(Debug, Default)]
pub struct PseudowireIndex {
    known: Mutex<PseudowireIndexState>,
    /// Counts the changes that a pseudowire's owner may have to act on.
    changes: AtomicU64,
    trunks: ArcSwapOption<ClusterTrunkFaults>,
}

#[derive(Debug, Default)]
struct PseudowireIndexState {
    by_name: BTreeMap<String, PseudowireState>,
    /// The half-open and established L2TPv3 tunnels of each peer, by their age.
    tunnels: BTreeMap<IpAddr, BTreeSet<(u64, TunnelId)>>,
    /// Why the last tunnel to a peer did not open.
    unreached: BTreeMap<IpAddr, Arc<Reason>>,
    /// The tunnels in which our last session request has failed.
    refusing: BTreeSet<TunnelId>,
    last_generation: u64,
}

/// The state of one pseudowire.
#[derive(Clone, Debug, Default)]
pub struct PseudowireState {
    /// The pseudowire's sessions, by generation, which is higher for a newer session. There are several only
    /// until the older ones are cleared.
    pub sessions: BTreeSet<(u64, SessionIds)>,
    /// Why the last session ended, or why a later request of the peer was refused.
    pub last_end: Option<Arc<Reason>>,
    /// The reason for refusing a peer's request that may have been meant for this pseudowire.
    pub unmatched: Option<Arc<Reason>>,
    /// The high-water mark of the sequence numbers that its earlier sessions have reserved.
    pub numbers_used: u64,
    /// The MAC addresses behind the peer. They are kept across sessions.
    pub stations: Option<Arc<MacTable>>,
}

/// The trunk faults of all members.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ClusterTrunkFaults {
    /// This node's faults.
    pub own: TrunkFaults,
    /// The faults of the other live members.
    pub others: BTreeMap<holdfast_cluster::NodeId, TrunkFaults>,
}

impl ClusterTrunkFaults {
    /// Whether no node can use this VLAN or port.
    pub fn is_down(&self, attachment: &TrunkAttachment) -> bool {
        self.others.values().chain([&self.own]).all(|faults| faults.of(attachment).is_some())
    }
}

impl PseudowireIndex {
    /// Returns a counter that increases whenever a session, an owner or a trunk changes.
    pub fn changes(&self) -> u64 {
        self.changes.load(Relaxed)
    }

    pub fn get(&self, name: &str) -> PseudowireState {
        self.known.lock().by_name.get(name).cloned().unwrap_or_default()
    }

    /// Whether the pseudowire has a session, which may not be open yet.
    pub fn has_session(&self, name: &str) -> bool {
        self.known.lock().by_name.get(name).is_some_and(|status| !status.sessions.is_empty())
    }

    /// All pseudowires that have a session.
    pub fn all(&self) -> Vec<(String, PseudowireState)> {
        let known = self.known.lock();
        let used = known.by_name.iter().filter(|(_, status)| !status.sessions.is_empty());
        used.map(|(name, status)| (name.clone(), status.clone())).collect()
    }

    /// Returns a generation that gives a new session precedence over all known sessions.
    pub fn next_generation(&self) -> u64 {
        self.known.lock().last_generation + 1
    }

    /// The half-open and established L2TPv3 tunnels with this peer, the newest first.
    pub fn tunnels(&self, peer: IpAddr) -> Vec<TunnelId> {
        let known = self.known.lock();
        known.tunnels.get(&peer).into_iter().flatten().rev().map(|(_, id)| *id).collect()
    }

    /// Whether the last request of this side in a tunnel has failed, and dialling the peer has not failed since.
    pub fn has_refused(&self, tunnel: TunnelId) -> bool {
        self.known.lock().refusing.contains(&tunnel)
    }

    /// Why the last tunnel to this peer did not open, unless one has opened since.
    pub fn unreached(&self, peer: IpAddr) -> Option<Arc<Reason>> {
        self.known.lock().unreached.get(&peer).cloned()
    }

    /// Records why we refused a request from the pseudowire's peer, unless the pseudowire has a session.
    pub fn note_refused(&self, name: &str, reason: Arc<Reason>, is_meant: bool) {
        let mut known = self.known.lock();
        let status = known.by_name.entry(name.to_owned()).or_default();
        match is_meant {
            _ if !status.sessions.is_empty() => {}
            true => (status.last_end, status.unmatched) = (Some(reason), None),
            false => status.unmatched = Some(reason),
        }
    }

    /// Returns the trunk faults, or `None` before the first check.
    pub fn trunks(&self) -> Option<Arc<ClusterTrunkFaults>> {
        self.trunks.load_full()
    }

    /// Publishes the result of a trunk check.
    pub fn set_trunks(&self, view: ClusterTrunkFaults) {
        if self.trunks.load().as_deref() != Some(&view) {
            self.trunks.store(Some(Arc::new(view)));
            self.note_change();
        }
    }

    /// Removes the entries of pseudowires and peers that are no longer configured.
    pub fn retain(&self, is_name: impl Fn(&str) -> bool, is_peer: impl Fn(IpAddr) -> bool) {
        let mut known = self.known.lock();
        known.by_name.retain(|name, status| !status.sessions.is_empty() || is_name(name));
        known.unreached.retain(|peer, _| is_peer(*peer));
    }

    pub(crate) fn note_change(&self) {
        self.changes.fetch_add(1, Relaxed);
    }

    /// Adds or updates a pseudowire's session, and returns the pseudowire's MAC address table.
    pub(crate) fn put(&self, ids: SessionIds, row: &EthernetRow, is_open: bool) -> Arc<MacTable> {
        self.note_change();
        let mut known = self.known.lock();
        if is_open && !row.is_dialled {
            known.refusing.remove(&ids.0);
        }
        known.last_generation = known.last_generation.max(row.generation);
        let status = known.by_name.entry(row.name.clone()).or_default();
        status.sessions.insert((row.generation, ids));
        status.unmatched = None;
        let size = row.max_addresses as usize;
        status.stations.take_if(|stations| !stations.is_sized_for(size));
        status.stations.get_or_insert_with(|| Arc::new(MacTable::new(size))).clone()
    }

    pub(crate) fn remove(&self, ids: SessionIds, session: &SessionRow, reason: Option<Arc<Reason>>) {
        let Some(row) = &session.ethernet else { return };
        self.note_change();
        let mut known = self.known.lock();
        if row.is_dialled && session.ppp.as_ref().is_none_or(|ppp| ppp.opened.is_none()) {
            known.refusing.insert(ids.0);
        }
        if let Some(status) = known.by_name.get_mut(&row.name) {
            status.numbers_used = status.numbers_used.max(session.sequence_reserved);
            status.sessions.remove(&(row.generation, ids));
            status.last_end = reason;
        }
    }

    pub(crate) fn set_tunnel(&self, peer: IpAddr, key: (u64, TunnelId), is_live: bool) {
        let mut known = self.known.lock();
        if !is_live {
            known.refusing.remove(&key.1);
        }
        let tunnels = known.tunnels.entry(peer).or_default();
        match is_live {
            true => tunnels.insert(key),
            false => tunnels.remove(&key),
        };
        if tunnels.is_empty() {
            known.tunnels.remove(&peer);
        }
    }

    pub(crate) fn set_unreached(&self, peer: IpAddr, reason: Option<Reason>) {
        let known = &mut *self.known.lock();
        let Some(reason) = reason else {
            known.unreached.remove(&peer);
            return;
        };
        known.unreached.insert(peer, Arc::new(reason));
        // A peer may allow only one control connection, so the existing ones get another chance.
        for (_, tunnel) in known.tunnels.get(&peer).into_iter().flatten() {
            known.refusing.remove(tunnel);
        }
    }

    /// Prunes the index after a snapshot has replaced the table: removes all tunnels, and the sessions that
    /// no longer exist.
    pub(crate) fn retain_rows(&self, is_session: impl Fn(SessionIds) -> bool) {
        let mut known = self.known.lock();
        known.tunnels.clear();
        for status in known.by_name.values_mut() {
            status.sessions.retain(|(_, ids)| is_session(*ids));
        }
    }
}
