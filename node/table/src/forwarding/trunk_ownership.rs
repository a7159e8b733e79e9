//! Decides for which Ethernet pseudowires this node may use the trunk, the Ethernet interface on which they
//! end. This module does no I/O.
//!
//! Two nodes on one VLAN would duplicate every broadcast and send each other's frames back to the peer. The
//! rules are:
//!
//! 1. The newest open session for a VLAN is its *holder*. All nodes derive the same holder from the table.
//! 2. A node detaches from the VLAN as soon as it applies the Raft log entry after which it no longer owns
//!    the holder.
//! 3. The holder's owner attaches only once every former owner has detached: the former owner has reported
//!    that entry as applied, or its last lease (its time-limited permission to act as owner) has ended. After a
//!    failover that takes one lease, and otherwise until the leader must have stopped renewing it.
//! 4. An attached node uses the trunk only while it has a lease. The packet threads check that.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use holdfast_cluster::NodeId;
use holdfast_dataplane::ethernet::{TrunkAttachment, Vlan};
use holdfast_planted_bugs::{Bug, is_planted};
use holdfast_protocol::{Group, SessionIds};

/// A longer time between two polls is a stall, or a jump of the clock, in which no time may have passed for the others.
const POLL_INTERVAL_MAX: Duration = Duration::from_millis(20);

/// A position in the log, and when this node has applied it.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct AppliedLogPosition {
    pub index: u64,
    /// The time since boot.
    pub at: Duration,
}

/// Tracks which session holds each VLAN or port, and when this node may attach to it.
#[derive(Debug)]
pub(crate) struct TrunkOwnership {
    me: NodeId,
    owners: [NodeId; Group::COUNT],
    /// The tunnel groups for which this process, and not just an earlier process of this node, is the active
    /// owner.
    anchored: [bool; Group::COUNT],
    sessions: BTreeMap<SessionIds, (TrunkAttachment, u64)>,
    /// The open sessions of each VLAN or port, sorted by generation, which is higher for a newer session.
    candidates: BTreeMap<TrunkAttachment, BTreeSet<(u64, SessionIds)>>,
    holders: BTreeMap<TrunkAttachment, (SessionIds, NodeId)>,
    /// The nodes that may still be attached, each with the entry that detaches it. `NONE` stands for any node.
    leaving: BTreeMap<(u64, NodeId), FormerOwner>,
    polled_at: Duration,
    /// See [`holdfast_cluster::Timers::lease_wait`].
    lease_wait: Duration,
    /// This node's holders that are not attached yet, each with the log index at which it became the holder.
    waiting: BTreeMap<SessionIds, u64>,
    attached: BTreeSet<SessionIds>,
    detached: Vec<SessionIds>,
}

#[derive(Debug)]
struct FormerOwner {
    since: Duration,
    /// The leader has granted it no lease since then.
    is_fenced: bool,
}

impl TrunkOwnership {
    /// Creates a state in which no group has an owner.
    pub(crate) fn new(me: NodeId) -> Self {
        Self {
            me,
            owners: [NodeId::NONE; Group::COUNT],
            anchored: [false; Group::COUNT],
            sessions: BTreeMap::new(),
            candidates: BTreeMap::new(),
            holders: BTreeMap::new(),
            leaving: BTreeMap::new(),
            polled_at: Duration::ZERO,
            lease_wait: Duration::ZERO,
            waiting: BTreeMap::new(),
            attached: BTreeSet::new(),
            detached: Vec::new(),
        }
    }

    /// Adds an open session. Its attachment and its generation never change.
    pub(crate) fn put(
        &mut self,
        applied: AppliedLogPosition,
        ids: SessionIds,
        attachment: TrunkAttachment,
        generation: u64,
    ) {
        if self.sessions.insert(ids, (attachment.clone(), generation)).is_none() {
            self.candidates.entry(attachment.clone()).or_default().insert((generation, ids));
            self.update_holder_and_port(applied, attachment);
        }
    }

    pub(crate) fn remove(&mut self, applied: AppliedLogPosition, ids: SessionIds) {
        let Some((attachment, generation)) = self.sessions.remove(&ids) else {
            return;
        };
        let candidates = self.candidates.entry(attachment.clone()).or_default();
        candidates.remove(&(generation, ids));
        if candidates.is_empty() {
            self.candidates.remove(&attachment);
        }
        self.update_holder_and_port(applied, attachment);
    }

    /// Records a group's owner.
    pub(crate) fn set_owner(&mut self, applied: AppliedLogPosition, group: Group, owner: NodeId) {
        self.owners[group.index()] = owner;
        let of_group = self.sessions.range(super::sessions_of(group));
        for attachment in of_group.map(|(_, (attachment, _))| attachment.clone()).collect::<Vec<_>>() {
            self.update_holder(applied, attachment);
        }
    }

    /// Sets whether this process is the active owner of a tunnel group. Only then are the group's pseudowires
    /// attached.
    pub(crate) fn set_anchored(&mut self, group: Group, is_anchored: bool) {
        self.anchored[group.index()] = is_anchored;
    }

    /// Records a failover from `node`, which gets no new lease before it has applied this entry. Its last lease may
    /// still run, because the leader does not wait for a member that refuses connections.
    pub(crate) fn note_fenced(&mut self, node: NodeId) {
        let of_node =
            self.leaving.iter_mut().filter(|((_, leaving), former)| *leaving == node && !former.is_fenced);
        of_node.for_each(|(_, former)| {
            *former = FormerOwner { since: former.since.max(self.polled_at), is_fenced: true }
        });
    }

    /// Excludes local stalls from the waits for former owners. Call it before [`Self::take_attached`].
    pub(crate) fn advance_clock(&mut self, now: Duration, lease_wait: Duration) {
        let stall = now.saturating_sub(self.polled_at + POLL_INTERVAL_MAX)
            * u32::from(!is_planted(Bug::ClockJumpEndsLeases));
        self.leaving.values_mut().for_each(|former| former.since = now.min(former.since + stall));
        (self.polled_at, self.lease_wait) =
            (now, lease_wait * u32::from(!is_planted(Bug::TrunkUsedAtFailover)));
    }

    /// Records that the table was replaced or loaded, so that any node may be a former owner.
    pub(crate) fn note_history_lost(&mut self, applied: AppliedLogPosition) {
        self.leaving
            .insert((applied.index, NodeId::NONE), FormerOwner { since: applied.at, is_fenced: false });
    }

    /// Returns the sessions that must be detached before the last change is reported as applied.
    pub(crate) fn take_detached(&mut self) -> Vec<SessionIds> {
        std::mem::take(&mut self.detached)
    }

    /// Returns the sessions that may be attached now. `has_applied` returns whether a node, or with `NONE`
    /// every other member, has applied an entry. After the timeout `timeout`, a node that has not applied
    /// the entry has no lease either.
    pub(crate) fn take_attached(
        &mut self,
        now: Duration,
        timeout: Duration,
        has_applied: impl Fn(NodeId, u64) -> bool,
    ) -> Vec<SessionIds> {
        self.leaving.retain(|(index, node), former| {
            let wait = if former.is_fenced { self.lease_wait } else { timeout };
            now < former.since + wait && !has_applied(*node, *index)
        });
        let blocked = self
            .leaving
            .keys()
            .next()
            .filter(|_| !is_planted(Bug::TrunkShared))
            .map_or(u64::MAX, |(index, _)| *index);
        let is_due =
            |ids: &SessionIds, index: &mut u64| *index < blocked && self.anchored[ids.0.group().index()];
        let due: Vec<_> = self.waiting.extract_if(.., is_due).map(|(ids, _)| ids).collect();
        self.attached.extend(&due);
        due
    }

    /// Updates the holders of an attachment and of its port. A pseudowire for the whole port waits until no
    /// VLAN of its trunk has a session. Both kinds coexist only during a configuration change.
    fn update_holder_and_port(&mut self, applied: AppliedLogPosition, attachment: TrunkAttachment) {
        let port = TrunkAttachment { vlan: None, ..attachment.clone() };
        self.update_holder(applied, port);
        self.update_holder(applied, attachment);
    }

    fn update_holder(&mut self, applied: AppliedLogPosition, attachment: TrunkAttachment) {
        let newest = self.candidates.get(&attachment).and_then(BTreeSet::last);
        let holder = newest.filter(|_| attachment.vlan.is_some() || !self.has_vlans(&attachment));
        let holder = holder.map(|(_, ids)| (*ids, self.owners[ids.0.group().index()]));
        let before = match holder {
            Some(holder) => self.holders.insert(attachment, holder),
            None => self.holders.remove(&attachment),
        };
        if before == holder {
            return;
        }
        match before {
            Some((ids, owner)) if owner == self.me => {
                self.waiting.remove(&ids);
                self.detached.extend(self.attached.take(&ids));
            }
            Some((_, owner)) if owner != NodeId::NONE => {
                _ = self
                    .leaving
                    .insert((applied.index, owner), FormerOwner { since: applied.at, is_fenced: false })
            }
            _ => {}
        }
        if let Some((ids, _)) = holder.filter(|(_, owner)| *owner == self.me) {
            self.waiting.insert(ids, applied.index);
        }
    }

    fn has_vlans(&self, port: &TrunkAttachment) -> bool {
        let first = TrunkAttachment { vlan: Vlan::new(1), ..port.clone() };
        let next = self.candidates.range(first..).next();
        next.is_some_and(|(attachment, _)| attachment.trunk == port.trunk)
    }
}

#[cfg(test)]
mod tests;
