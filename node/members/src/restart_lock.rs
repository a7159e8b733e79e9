//! Lets only one member restart at a time, so that no session is lost when all members are upgraded at once.
//!
//! The leader grants the restart lock, and releases it when the holder has returned as a new process and has
//! caught up. A newly elected leader may have no record of the holder, so it waits until the holder has had
//! time to announce that it is stopping.
//!
//! A member that resets its links to attach the XDP program takes the same lock. Its process stays the same,
//! so it renews the lock for as long as it needs it. The lock expires [`UNUSED_LOCK_TIMEOUT`] after the last
//! renewal, or [`RESTART_TIMEOUT`] after it if the member's link has not recovered.

mod stand_in_health;

use std::collections::BTreeMap;
use std::time::Duration;

use holdfast_cluster::NodeId;

/// How long a new leader waits before it grants the lock.
const NEW_LEADER_DELAY: Duration = Duration::from_secs(2);
/// How long to wait for a stopped member to return. After that, for example during a repair, it is treated
/// like any missing member.
const RESTART_TIMEOUT: Duration = Duration::from_secs(180);
/// The lock expires if its holder has not begun to stop within this time.
const UNUSED_LOCK_TIMEOUT: Duration = Duration::from_secs(15);

/// A member with a vote, as the leader sees it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Voter {
    pub node: NodeId,
    /// The boot ID of the member's most recently connected process.
    pub boot: Option<u64>,
    /// Whether it is a witness, or in maintenance.
    pub only_votes: bool,
    pub is_stopping: bool,
    /// Why the member cannot take over from another, if it cannot.
    pub lacks: Option<&'static str>,
}

#[derive(Clone, Copy, Debug)]
struct LockHolder {
    node: NodeId,
    boot: Option<u64>,
    at: Duration,
}

/// The leader's state of the cluster-wide restart lock.
#[derive(Debug, Default)]
pub(crate) struct RestartLock {
    /// The Raft term, and when it was first seen here.
    term: Option<(u64, Duration)>,
    given: Option<LockHolder>,
    /// The members that are stopping or have not returned yet, and when each was first seen stopping.
    stopped: BTreeMap<NodeId, Duration>,
}

impl RestartLock {
    /// Grants the lock to `node`, or returns the reason why it must wait.
    pub(crate) fn handle_wish(
        &mut self,
        node: NodeId,
        term: u64,
        voters: &[Voter],
        now: Duration,
    ) -> Result<(), String> {
        let since = self.term.filter(|(known, _)| *known == term).map_or(now, |(_, since)| since);
        self.term = Some((term, since));
        if now < since + NEW_LEADER_DELAY {
            return Err(
                "the cluster has a new leader, which waits two seconds before it allows a restart".into()
            );
        }
        self.update_stopped_members(voters, now);
        self.release_if_done(voters, now);
        if let Some(given) = self.given.filter(|given| given.node != node) {
            return Err(format!(
                "node {} is being restarted or is resetting its links; if it does not come back, check its log",
                given.node
            ));
        }
        let restarts = |(_, since): &(&NodeId, &Duration)| now < **since + RESTART_TIMEOUT;
        if let Some((other, _)) = self.stopped.iter().filter(restarts).find(|(other, _)| **other != node) {
            return Err(format!("node {other} is being stopped, or was stopped and has not come back yet"));
        }
        check_can_restart(node, voters)?;
        let boot = voters.iter().find(|voter| voter.node == node).and_then(|voter| voter.boot);
        self.given = Some(LockHolder { node, boot, at: now });
        Ok(())
    }

    fn update_stopped_members(&mut self, voters: &[Voter], now: Duration) {
        let stopping = || voters.iter().filter(|voter| voter.is_stopping);
        self.stopped.retain(|node, _| stopping().any(|voter| voter.node == *node));
        for voter in stopping() {
            self.stopped.entry(voter.node).or_insert(now);
        }
    }

    /// Releases the lock if its holder has returned or has not used it in time.
    fn release_if_done(&mut self, voters: &[Voter], now: Duration) {
        self.given.take_if(|given| {
            // Do not wait for a holder that has been removed from the cluster.
            voters.iter().find(|voter| voter.node == given.node).is_none_or(|voter| {
                let is_healthy = !voter.is_stopping && voter.lacks.is_none();
                let was_not_restarted = !voter.is_stopping && voter.boot == given.boot;
                is_healthy && (voter.boot != given.boot || now >= given.at + UNUSED_LOCK_TIMEOUT)
                    || was_not_restarted && now >= given.at + RESTART_TIMEOUT
            })
        });
    }
}

/// Checks that the cluster can operate without `node`: the other healthy voters must form a quorum and
/// include a serving node.
fn check_can_restart(node: NodeId, voters: &[Voter]) -> Result<(), String> {
    let Some(own) = voters.iter().find(|voter| voter.node == node) else {
        // A node that is not a voter serves no subscribers.
        return Ok(());
    };
    let others = || voters.iter().filter(|voter| voter.node != node);
    let healthy = || others().filter(|voter| voter.lacks.is_none());
    let can_go = match voters.len() {
        // A pair has no quorum during any restart, but the other node must be able to forward meanwhile.
        ..=2 => healthy().count() == others().count(),
        all => healthy().count() > all / 2 && (own.only_votes || healthy().any(|voter| !voter.only_votes)),
    };
    if can_go {
        return Ok(());
    }
    let unhealthy = others().filter_map(|voter| Some(format!("node {} {}", voter.node, voter.lacks?)));
    match unhealthy.collect::<Vec<_>>() {
        none if none.is_empty() => Err("no other node could serve subscribers during the restart".into()),
        unhealthy => Err(format!("the cluster cannot operate without this node: {}", unhealthy.join(", "))),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const START: Duration = Duration::from_secs(1000);

    fn id(number: u64) -> NodeId {
        NodeId::new(number)
    }

    fn voters(count: u64) -> Vec<Voter> {
        let voter = |number| Voter {
            node: id(number),
            boot: Some(number),
            only_votes: false,
            is_stopping: false,
            lacks: None,
        };
        (1..=count).map(voter).collect()
    }

    /// Returns the lock of a leader that was elected long ago.
    fn settled_lock() -> RestartLock {
        RestartLock { term: Some((7, Duration::ZERO)), ..RestartLock::default() }
    }

    #[test]
    fn members_restart_one_at_a_time() {
        let (mut lock, mut voters) = (settled_lock(), voters(3));
        assert_eq!(lock.handle_wish(id(1), 7, &voters, START), Ok(()));
        assert_eq!(lock.handle_wish(id(1), 7, &voters, START), Ok(()), "asked twice");
        let refusal = lock.handle_wish(id(2), 7, &voters, START).expect_err("node 1 goes");
        assert!(refusal.contains("node 1 is being restarted"), "{refusal}");
        voters[0].lacks = Some("does not answer");
        assert!(
            lock.handle_wish(id(2), 7, &voters, START + UNUSED_LOCK_TIMEOUT).is_err(),
            "the lock holder is down"
        );
        voters[0] = Voter { boot: Some(70), lacks: None, ..voters[0].clone() };
        assert_eq!(
            lock.handle_wish(id(2), 7, &voters, START + UNUSED_LOCK_TIMEOUT),
            Ok(()),
            "the lock holder is back"
        );
    }

    #[test]
    fn unused_lock_expires() {
        let (mut lock, voters) = (settled_lock(), voters(3));
        assert_eq!(lock.handle_wish(id(1), 7, &voters, START), Ok(()));
        assert!(lock.handle_wish(id(2), 7, &voters, START + UNUSED_LOCK_TIMEOUT / 2).is_err());
        assert_eq!(lock.handle_wish(id(2), 7, &voters, START + UNUSED_LOCK_TIMEOUT), Ok(()));
    }

    #[test]
    fn renewed_lock_does_not_expire() {
        let (mut lock, voters) = (settled_lock(), voters(3));
        assert_eq!(lock.handle_wish(id(1), 7, &voters, START), Ok(()));
        assert_eq!(lock.handle_wish(id(1), 7, &voters, START + UNUSED_LOCK_TIMEOUT / 2), Ok(()));
        assert!(lock.handle_wish(id(2), 7, &voters, START + UNUSED_LOCK_TIMEOUT).is_err());
    }

    #[test]
    fn lock_of_an_unreachable_member_expires_unless_it_is_restarting() {
        for (is_stopping, is_free) in [(false, true), (true, false)] {
            let (mut lock, mut voters) = (settled_lock(), voters(5));
            assert_eq!(lock.handle_wish(id(1), 7, &voters, START), Ok(()));
            voters[0].lacks = Some("does not answer");
            voters[0].is_stopping = is_stopping;
            assert!(lock.handle_wish(id(2), 7, &voters, START + UNUSED_LOCK_TIMEOUT).is_err());
            let later = lock.handle_wish(id(2), 7, &voters, START + 2 * RESTART_TIMEOUT);
            assert_eq!(later.is_ok(), is_free);
        }
    }

    #[test]
    fn new_leader_waits_for_stop_announcements_before_granting_the_lock() {
        let (mut lock, mut voters) = (settled_lock(), voters(3));
        assert!(lock.handle_wish(id(2), 8, &voters, START).is_err());
        assert!(lock.handle_wish(id(2), 8, &voters, START + NEW_LEADER_DELAY / 2).is_err());
        voters[0].is_stopping = true;
        let refusal = lock.handle_wish(id(2), 8, &voters, START + NEW_LEADER_DELAY).expect_err("node 1 goes");
        assert!(refusal.contains("node 1 is being stopped"), "{refusal}");
        voters[0].is_stopping = false;
        assert_eq!(lock.handle_wish(id(2), 8, &voters, START + NEW_LEADER_DELAY), Ok(()));
    }

    #[test]
    fn stopped_member_blocks_restarts_only_until_the_timeout() {
        let (mut lock, mut voters) = (settled_lock(), voters(5));
        voters[4].is_stopping = true;
        voters[4].lacks = Some("does not answer");
        assert!(lock.handle_wish(id(1), 7, &voters, START).is_err(), "the node may be back soon");
        assert_eq!(lock.handle_wish(id(1), 7, &voters, START + RESTART_TIMEOUT), Ok(()));
    }

    #[test]
    fn restart_is_refused_if_the_cluster_needs_the_node() {
        let try_restart = |voters: &[Voter], node| settled_lock().handle_wish(id(node), 7, voters, START);
        let mut three = voters(3);
        three[2].lacks = Some("does not answer");
        assert_eq!(
            try_restart(&three, 1),
            Err("the cluster cannot operate without this node: node 3 does not answer".into())
        );
        let mut pair = voters(2);
        assert_eq!(try_restart(&pair, 1), Ok(()));
        pair[1].lacks = Some("has no route to the core");
        assert!(try_restart(&pair, 1).is_err());
        assert_eq!(try_restart(&pair, 2), Ok(()));
        let mut five = voters(5);
        five[2].lacks = Some("does not answer");
        assert_eq!(try_restart(&five, 1), Ok(()));
        five[3].lacks = Some("has no route to the core");
        assert!(try_restart(&five, 1).is_err());
        let mut with_witnesses = voters(3);
        (with_witnesses[1].only_votes, with_witnesses[2].only_votes) = (true, true);
        assert_eq!(
            try_restart(&with_witnesses, 1),
            Err("no other node could serve subscribers during the restart".into())
        );
        assert_eq!(try_restart(&with_witnesses, 2), Ok(()));
        assert_eq!(try_restart(&voters(3), 9), Ok(()), "not a voter");
        assert_eq!(try_restart(&voters(1), 1), Ok(()), "alone");
    }
}
