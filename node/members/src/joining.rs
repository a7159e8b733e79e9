//! Join requests for `[cluster] automatic`, where the membership follows the configuration.
//!
//! A joining node repeatedly sends a request to every member that it reaches. One member, normally the
//! leader, checks which nodes request to join and which are no longer configured, and issues the commands
//! that an operator would, one at a time.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use holdfast_cluster::NodeId;
use holdfast_io::clock;
use parking_lot::Mutex;

use super::latest_by_member::LatestByMember;
use crate::peers::tags;

/// How long a join request is valid. A node that is still waiting repeats its request.
pub(crate) const JOIN_REQUEST_LIFETIME: Duration = Duration::from_secs(5);

/// A node's request to join the cluster.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct JoinRequest {
    /// The random ID that the sending process chose at its start. Requests of earlier processes are ignored.
    pub boot: u64,
    /// Whether the node was a member and has lost its data. It must then be removed before it can be added
    /// again.
    pub has_lost: bool,
}

impl JoinRequest {
    /// Encodes the request. Releases that do not support it ignore it.
    pub fn encode(self) -> Vec<u8> {
        let mut octets = vec![tags::JOIN_REQUEST, u8::from(self.has_lost)];
        octets.extend(self.boot.to_be_bytes());
        octets
    }

    /// Decodes a request. Returns `None` for other messages.
    pub fn decode(octets: &[u8]) -> Option<Self> {
        let [tags::JOIN_REQUEST, lost, boot @ ..] = octets else {
            return None;
        };
        Some(Self { boot: u64::from_be_bytes(boot.try_into().ok()?), has_lost: *lost != 0 })
    }
}

/// The most recent join request of each node.
#[derive(Debug, Default)]
pub struct JoinRequests(Mutex<LatestByMember<JoinRequest>>);

impl JoinRequests {
    pub fn record(&self, from: NodeId, request: JoinRequest) {
        self.0.lock().insert(clock::since_boot(), from, request);
    }

    /// Returns the unexpired requests of currently connected processes. `boot` returns a node's current boot
    /// ID.
    pub fn waiting(&self, boot: impl Fn(NodeId) -> Option<u64>) -> BTreeMap<NodeId, JoinRequest> {
        let mut all = self.0.lock();
        let recent = all.recent(clock::since_boot(), JOIN_REQUEST_LIFETIME).map(|(node, it)| (node, *it));
        recent.filter(|(node, request)| boot(*node) == Some(request.boot)).collect()
    }
}

/// The cluster state from which the next automatic membership change is decided.
#[derive(Clone, Debug, Default)]
pub struct MembershipSnapshot {
    pub me: NodeId,
    /// [`NodeId::NONE`] while there is no leader.
    pub leader: NodeId,
    /// The members in this node's configuration.
    pub listed: BTreeSet<NodeId>,
    /// The members of the Raft group, including those that are not voters yet.
    pub group: BTreeSet<NodeId>,
    pub voters: BTreeSet<NodeId>,
    pub alive: BTreeSet<NodeId>,
    /// The nodes whose configuration has a different member list.
    pub differ: BTreeSet<NodeId>,
    pub knocks: BTreeMap<NodeId, JoinRequest>,
}

/// The next change to the membership.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum NextMembershipChange {
    Add(NodeId),
    Remove(NodeId),
}

impl MembershipSnapshot {
    /// Returns the next membership change. Returns `None` if no change is needed, if another node is
    /// responsible, or while the member lists of the remaining members still differ.
    pub fn next_step(&self) -> Option<NextMembershipChange> {
        let is_live_member = |node: &&NodeId| self.group.contains(*node) && self.alive.contains(*node);
        // A leader that is being removed has an outdated or unrelated configuration, so another member acts.
        let acts = match self.listed.contains(&self.leader) {
            true => self.leader,
            false => *self.listed.iter().find(is_live_member)?,
        };
        let is_settled = !self.listed.iter().filter(is_live_member).any(|node| self.differ.contains(node));
        if self.leader == NodeId::NONE || acts != self.me || !is_settled {
            return None;
        }
        let joining = || self.knocks.iter().filter(|(node, _)| self.listed.contains(*node));
        let lost = joining().find(|(node, request)| request.has_lost && self.group.contains(*node));
        // Remove dead members first, which lowers the quorum. Then remove the highest ID, as a StatefulSet
        // does.
        let unlisted = self.group.iter().filter(|node| !self.listed.contains(*node));
        let unlisted = unlisted.max_by_key(|node| (!self.alive.contains(*node), **node));
        let new = joining().find(|(node, request)| !request.has_lost && !self.voters.contains(*node));
        let remove = lost.map(|(node, _)| *node).or(unlisted.copied());
        remove.map(NextMembershipChange::Remove).or(new.map(|(node, _)| NextMembershipChange::Add(*node)))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn ids(ids: &[u64]) -> BTreeSet<NodeId> {
        ids.iter().map(|id| NodeId::new(*id)).collect()
    }

    /// Returns a view of three members with the same configuration and node 1 as leader.
    fn view(listed: &[u64]) -> MembershipSnapshot {
        MembershipSnapshot {
            me: NodeId::new(1),
            leader: NodeId::new(1),
            listed: ids(listed),
            group: ids(&[1, 2, 3]),
            voters: ids(&[1, 2, 3]),
            alive: ids(&[1, 2, 3]),
            ..MembershipSnapshot::default()
        }
    }

    fn join_requests(node: u64, has_lost: bool) -> BTreeMap<NodeId, JoinRequest> {
        [(NodeId::new(node), JoinRequest { boot: 7, has_lost })].into()
    }

    const ADD_4: Option<NextMembershipChange> = Some(NextMembershipChange::Add(NodeId::new(4)));
    const REMOVE_3: Option<NextMembershipChange> = Some(NextMembershipChange::Remove(NodeId::new(3)));

    #[test]
    fn no_change_without_a_join_request_or_an_unlisted_member() {
        assert_eq!(view(&[1, 2, 3]).next_step(), None);
        assert_eq!(view(&[1, 2, 3, 4]).next_step(), None, "the node is down or isolated");
    }

    #[test]
    fn configured_node_is_added_on_its_join_request() {
        let grown = MembershipSnapshot { knocks: join_requests(4, false), ..view(&[1, 2, 3, 4]) };
        assert_eq!(grown.next_step(), ADD_4);
        let half = MembershipSnapshot { group: ids(&[1, 2, 3, 4]), ..grown.clone() };
        assert_eq!(half.next_step(), ADD_4, "the node is not a voter yet");
        let other = MembershipSnapshot { me: NodeId::new(2), ..grown.clone() };
        assert_eq!(other.next_step(), None, "only the leader acts");
        let unlisted = MembershipSnapshot { listed: ids(&[1, 2, 3]), ..grown.clone() };
        assert_eq!(unlisted.next_step(), None, "the node is not configured");
        let unsettled = MembershipSnapshot { differ: ids(&[3]), ..grown };
        assert_eq!(unsettled.next_step(), None, "node 3 has the old config");
    }

    #[test]
    fn unlisted_member_is_removed_once_the_other_configurations_agree() {
        assert_eq!(view(&[1, 2]).next_step(), REMOVE_3);
        let own_differs = MembershipSnapshot { differ: ids(&[3]), ..view(&[1, 2]) };
        assert_eq!(own_differs.next_step(), REMOVE_3, "node 3's own config is ignored");
        let unsettled = MembershipSnapshot { differ: ids(&[2]), ..view(&[1, 2]) };
        assert_eq!(unsettled.next_step(), None);
        let dead = MembershipSnapshot { alive: ids(&[1, 2]), ..view(&[1, 2]) };
        assert_eq!(dead.next_step(), REMOVE_3, "a dead node is removed too");
        let half_dead =
            MembershipSnapshot { group: ids(&[1, 2, 3, 4, 5]), alive: ids(&[1, 2, 5]), ..view(&[1, 2, 3]) };
        assert_eq!(
            half_dead.next_step(),
            Some(NextMembershipChange::Remove(NodeId::new(4))),
            "dead nodes are removed first"
        );
        let leads = |leader, me| MembershipSnapshot {
            leader: NodeId::new(leader),
            me: NodeId::new(me),
            ..view(&[1, 2])
        };
        assert_eq!(leads(3, 1).next_step(), REMOVE_3, "node 3 is the leader");
        assert_eq!(leads(3, 2).next_step(), None);
        assert_eq!(leads(0, 1).next_step(), None, "there is no leader");
    }

    #[test]
    fn member_that_lost_its_data_is_removed_before_it_rejoins() {
        let lost =
            MembershipSnapshot { knocks: join_requests(3, true), alive: ids(&[1, 2]), ..view(&[1, 2, 3]) };
        assert_eq!(lost.next_step(), REMOVE_3);
        let out = MembershipSnapshot { group: ids(&[1, 2]), voters: ids(&[1, 2]), ..lost.clone() };
        assert_eq!(out.next_step(), None, "the node must be reset first");
        let again = MembershipSnapshot { knocks: join_requests(3, false), ..out };
        assert_eq!(again.next_step(), Some(NextMembershipChange::Add(NodeId::new(3))));
    }

    #[test]
    fn join_request_round_trips_and_is_valid_only_for_its_process() {
        let request = JoinRequest { boot: u64::MAX - 1, has_lost: true };
        let octets = request.encode();
        assert_ne!(octets.len(), 4, "older releases would decode this as a disconnect");
        assert_eq!(JoinRequest::decode(&octets), Some(request));
        assert_eq!(JoinRequest::decode(&octets[1..]), None);
        assert_eq!(JoinRequest::decode(&octets[..5]), None);
        let requests = JoinRequests::default();
        requests.record(NodeId::new(4), request);
        assert_eq!(requests.waiting(|_| Some(request.boot)).len(), 1);
        assert_eq!(requests.waiting(|_| Some(1)).len(), 0);
    }
}
