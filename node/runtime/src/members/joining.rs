//! Join requests for `[cluster] automatic`, where the membership follows the configuration.
//!
//! A joining node repeatedly sends a request to every member that it reaches. One member, normally the
//! leader, checks which nodes request to join and which are no longer configured, and issues the commands
//! that an operator would, one at a time.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Mutex;
use std::time::{Duration, Instant};

use holdfast_cluster::NodeId;

/// The message's type octet. See [`super::handover`] for other types.
const KNOCK: u8 = 0xd6;
/// How long a join request is valid. A node that is still waiting repeats its request.
pub const KNOCK_COUNTS: Duration = Duration::from_secs(5);

/// A node's request to join the cluster.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Knock {
    /// The boot ID of the sending process. Requests of earlier processes are ignored.
    pub boot: u64,
    /// Whether the node was a member and has lost its data. It must then be removed before it can be added
    /// again.
    pub has_lost: bool,
}

impl Knock {
    /// Encodes the request. Releases that do not support it ignore it.
    pub fn encode(self) -> Vec<u8> {
        let mut octets = vec![KNOCK, u8::from(self.has_lost)];
        octets.extend(self.boot.to_be_bytes());
        octets
    }

    /// Decodes a request. Returns `None` for other messages.
    pub fn decode(octets: &[u8]) -> Option<Self> {
        let [KNOCK, lost, boot @ ..] = octets else {
            return None;
        };
        Some(Self {
            boot: u64::from_be_bytes(boot.try_into().ok()?),
            has_lost: *lost != 0,
        })
    }
}

/// The most recent join request of each node.
#[derive(Debug, Default)]
pub struct Knocks(Mutex<BTreeMap<NodeId, (Knock, Instant)>>);

impl Knocks {
    pub(crate) fn heard(&self, from: NodeId, knock: Knock) {
        let mut all = self.0.lock().expect("nothing panics with the map locked");
        all.insert(from, (knock, Instant::now()));
    }

    /// Returns the unexpired requests of currently connected processes. `boot` returns a node's current boot
    /// ID.
    pub fn waiting(&self, boot: impl Fn(NodeId) -> Option<u64>) -> BTreeMap<NodeId, Knock> {
        let mut all = self.0.lock().expect("nothing panics with the map locked");
        all.retain(|_, (_, at)| at.elapsed() < KNOCK_COUNTS);
        let is_there = |(node, (knock, _)): &(&NodeId, &(Knock, Instant))| boot(**node) == Some(knock.boot);
        all.iter()
            .filter(is_there)
            .map(|(node, (knock, _))| (*node, *knock))
            .collect()
    }
}

/// The cluster state from which the next automatic membership change is decided.
#[derive(Clone, Debug, Default)]
pub struct View {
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
    pub knocks: BTreeMap<NodeId, Knock>,
}

/// The next change to the membership.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Step {
    Add(NodeId),
    Remove(NodeId),
}

impl View {
    /// Returns the next membership change. Returns `None` if no change is needed, if another node is
    /// responsible, or while the member lists of the remaining members still differ.
    pub fn next_step(&self) -> Option<Step> {
        let stays = |node: &&NodeId| self.group.contains(*node) && self.alive.contains(*node);
        // A leader that is being removed has an outdated or unrelated configuration, so another member acts.
        let acts = match self.listed.contains(&self.leader) {
            true => self.leader,
            false => *self.listed.iter().find(stays)?,
        };
        let is_settled = !self
            .listed
            .iter()
            .filter(stays)
            .any(|node| self.differ.contains(node));
        if self.leader == NodeId::NONE || acts != self.me || !is_settled {
            return None;
        }
        let knocking = || self.knocks.iter().filter(|(node, _)| self.listed.contains(*node));
        let lost = knocking().find(|(node, knock)| knock.has_lost && self.group.contains(*node));
        // Remove dead members first, which lowers the quorum. Then remove the highest ID, as a StatefulSet
        // does.
        let unlisted = self.group.iter().filter(|node| !self.listed.contains(*node));
        let unlisted = unlisted.max_by_key(|node| (!self.alive.contains(*node), **node));
        let new = knocking().find(|(node, knock)| !knock.has_lost && !self.voters.contains(*node));
        let remove = lost.map(|(node, _)| *node).or(unlisted.copied());
        remove.map(Step::Remove).or(new.map(|(node, _)| Step::Add(*node)))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn ids(ids: &[u64]) -> BTreeSet<NodeId> {
        ids.iter().map(|id| NodeId::new(*id)).collect()
    }

    /// Returns a view of three members with the same configuration and node 1 as leader.
    fn view(listed: &[u64]) -> View {
        View {
            me: NodeId::new(1),
            leader: NodeId::new(1),
            listed: ids(listed),
            group: ids(&[1, 2, 3]),
            voters: ids(&[1, 2, 3]),
            alive: ids(&[1, 2, 3]),
            ..View::default()
        }
    }

    fn knocks(node: u64, has_lost: bool) -> BTreeMap<NodeId, Knock> {
        [(NodeId::new(node), Knock { boot: 7, has_lost })].into()
    }

    const ADD_4: Option<Step> = Some(Step::Add(NodeId::new(4)));
    const REMOVE_3: Option<Step> = Some(Step::Remove(NodeId::new(3)));

    #[test]
    fn nothing_is_done_while_all_is_as_the_files_say() {
        assert_eq!(view(&[1, 2, 3]).next_step(), None);
        assert_eq!(
            view(&[1, 2, 3, 4]).next_step(),
            None,
            "it does not run, or hears nobody"
        );
    }

    #[test]
    fn who_knocks_and_is_in_the_file_is_taken_in() {
        let grown = View {
            knocks: knocks(4, false),
            ..view(&[1, 2, 3, 4])
        };
        assert_eq!(grown.next_step(), ADD_4);
        let half = View {
            group: ids(&[1, 2, 3, 4]),
            ..grown.clone()
        };
        assert_eq!(half.next_step(), ADD_4, "it has no vote yet");
        let other = View {
            me: NodeId::new(2),
            ..grown.clone()
        };
        assert_eq!(other.next_step(), None, "the leader acts");
        let strange = View {
            listed: ids(&[1, 2, 3]),
            ..grown.clone()
        };
        assert_eq!(strange.next_step(), None, "it is in no file");
        let unsettled = View {
            differ: ids(&[3]),
            ..grown
        };
        assert_eq!(unsettled.next_step(), None, "node 3 has the old file");
    }

    #[test]
    fn who_is_in_no_file_is_taken_out_once_the_others_agree() {
        assert_eq!(view(&[1, 2]).next_step(), REMOVE_3);
        let its_file = View {
            differ: ids(&[3]),
            ..view(&[1, 2])
        };
        assert_eq!(its_file.next_step(), REMOVE_3, "its own file does not count");
        let unsettled = View {
            differ: ids(&[2]),
            ..view(&[1, 2])
        };
        assert_eq!(unsettled.next_step(), None);
        let gone = View {
            alive: ids(&[1, 2]),
            ..view(&[1, 2])
        };
        assert_eq!(gone.next_step(), REMOVE_3, "dead or alive");
        let half_dead = View {
            group: ids(&[1, 2, 3, 4, 5]),
            alive: ids(&[1, 2, 5]),
            ..view(&[1, 2, 3])
        };
        assert_eq!(
            half_dead.next_step(),
            Some(Step::Remove(NodeId::new(4))),
            "the dead first"
        );
        let leads = |leader, me| View {
            leader: NodeId::new(leader),
            me: NodeId::new(me),
            ..view(&[1, 2])
        };
        assert_eq!(leads(3, 1).next_step(), REMOVE_3, "it leads itself");
        assert_eq!(leads(3, 2).next_step(), None);
        assert_eq!(leads(0, 1).next_step(), None, "nobody leads");
    }

    #[test]
    fn who_has_lost_its_disk_is_taken_out_first() {
        let lost = View {
            knocks: knocks(3, true),
            alive: ids(&[1, 2]),
            ..view(&[1, 2, 3])
        };
        assert_eq!(lost.next_step(), REMOVE_3);
        let out = View {
            group: ids(&[1, 2]),
            voters: ids(&[1, 2]),
            ..lost.clone()
        };
        assert_eq!(out.next_step(), None, "it has to begin anew first");
        let again = View {
            knocks: knocks(3, false),
            ..out
        };
        assert_eq!(again.next_step(), Some(Step::Add(NodeId::new(3))));
    }

    #[test]
    fn a_knock_comes_as_it_went_and_counts_for_its_process_alone() {
        let knock = Knock {
            boot: u64::MAX - 1,
            has_lost: true,
        };
        let octets = knock.encode();
        assert_ne!(
            octets.len(),
            4,
            "taken for the end of a session by older programs"
        );
        assert_eq!(Knock::decode(&octets), Some(knock));
        assert_eq!(Knock::decode(&octets[1..]), None);
        assert_eq!(Knock::decode(&octets[..5]), None);
        let knocks = Knocks::default();
        knocks.heard(NodeId::new(4), knock);
        assert_eq!(knocks.waiting(|_| Some(knock.boot)).len(), 1);
        assert_eq!(knocks.waiting(|_| Some(1)).len(), 0);
    }
}
