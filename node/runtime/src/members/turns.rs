//! Lets only one member restart at a time, so that no session is lost when all members are upgraded at once.
//!
//! The leader grants the turn, and takes it back when that member has returned as a new process and has caught up. A
//! newly elected leader may not know which member has the turn, so it waits until that member has had time to announce
//! that it is stopping.
//!
//! A member that resets its links to attach the XDP program takes the same turn. Its process stays the same, so it
//! renews the turn for as long as it needs it. The turn ends [`UNUSED`] after the last renewal, or [`RESTART`] after it
//! if the member's link has not recovered.

use std::collections::BTreeMap;
use std::time::Duration;

use holdfast_cluster::NodeId;

/// How long a new leader gives no turn.
const SETTLE: Duration = Duration::from_secs(2);
/// A member that was stopped is waited for so long. One that is being repaired takes longer, and is only counted as missing.
const RESTART: Duration = Duration::from_secs(180);
/// Who was given the turn and has not begun to stop by then does not want it any more.
const UNUSED: Duration = Duration::from_secs(15);

/// A member with a vote, as the leader sees it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Voter {
    pub node: NodeId,
    /// The process that was last connected.
    pub boot: Option<u64>,
    pub is_witness: bool,
    pub is_stopping: bool,
    /// What keeps it from standing in for another.
    pub lacks: Option<&'static str>,
}

#[derive(Clone, Copy, Debug)]
struct Given {
    node: NodeId,
    boot: Option<u64>,
    at: Duration,
}

/// The turn, as its leader knows it.
#[derive(Debug, Default)]
pub struct Turns {
    /// Raft's term, and since when it is known here.
    term: Option<(u64, Duration)>,
    given: Option<Given>,
    /// Members that are being stopped, or have been and are not back, and since when that is known here.
    stopped: BTreeMap<NodeId, Duration>,
}

impl Turns {
    /// Gives the turn to `node`, or says what it has to wait for.
    pub fn handle_wish(
        &mut self,
        node: NodeId,
        term: u64,
        voters: &[Voter],
        now: Duration,
    ) -> Result<(), String> {
        let since = self
            .term
            .filter(|(known, _)| *known == term)
            .map_or(now, |(_, since)| since);
        self.term = Some((term, since));
        if now < since + SETTLE {
            return Err(
                "the cluster has a new leader, which waits two seconds before it allows a restart".into(),
            );
        }
        self.look_who_stops(voters, now);
        self.take_back(voters, now);
        if let Some(given) = self.given.filter(|given| given.node != node) {
            return Err(format!(
                "node {} is being restarted or is resetting its links; if it does not come back, check its log",
                given.node
            ));
        }
        let restarts = |(_, since): &(&NodeId, &Duration)| now < **since + RESTART;
        if let Some((other, _)) = self
            .stopped
            .iter()
            .filter(restarts)
            .find(|(other, _)| **other != node)
        {
            return Err(format!(
                "node {other} is being stopped, or was stopped and has not come back yet"
            ));
        }
        can_go(node, voters)?;
        let boot = voters
            .iter()
            .find(|voter| voter.node == node)
            .and_then(|voter| voter.boot);
        self.given = Some(Given { node, boot, at: now });
        Ok(())
    }

    fn look_who_stops(&mut self, voters: &[Voter], now: Duration) {
        let stopping = || voters.iter().filter(|voter| voter.is_stopping);
        self.stopped
            .retain(|node, _| stopping().any(|voter| voter.node == *node));
        for voter in stopping() {
            self.stopped.entry(voter.node).or_insert(now);
        }
    }

    /// Who has come back needs the turn no longer, nor who has not used it.
    fn take_back(&mut self, voters: &[Voter], now: Duration) {
        self.given.take_if(|given| {
            // One that was removed meanwhile is not waited for.
            voters
                .iter()
                .find(|voter| voter.node == given.node)
                .is_none_or(|voter| {
                    let is_well = !voter.is_stopping && voter.lacks.is_none();
                    let was_not_restarted = !voter.is_stopping && voter.boot == given.boot;
                    is_well && (voter.boot != given.boot || now >= given.at + UNUSED)
                        || was_not_restarted && now >= given.at + RESTART
                })
        });
    }
}

/// Whether the others can do without `node`: a majority of all, one of them a node that serves.
fn can_go(node: NodeId, voters: &[Voter]) -> Result<(), String> {
    let Some(own) = voters.iter().find(|voter| voter.node == node) else {
        // It has no vote, and so serves nobody.
        return Ok(());
    };
    let others = || voters.iter().filter(|voter| voter.node != node);
    let well = || others().filter(|voter| voter.lacks.is_none());
    let can_go = match voters.len() {
        // A pair has no quorum during any restart, but the other node must be able to forward meanwhile.
        ..=2 => well().count() == others().count(),
        all => well().count() > all / 2 && (own.is_witness || well().any(|voter| !voter.is_witness)),
    };
    if can_go {
        return Ok(());
    }
    let unwell = others().filter_map(|voter| Some(format!("node {} {}", voter.node, voter.lacks?)));
    match unwell.collect::<Vec<_>>() {
        none if none.is_empty() => Err("no other node could serve subscribers during the restart".into()),
        unwell => Err(format!(
            "the cluster cannot operate without this node: {}",
            unwell.join(", ")
        )),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const LONG: Duration = Duration::from_secs(1000);

    fn id(number: u64) -> NodeId {
        NodeId::new(number)
    }

    fn voters(count: u64) -> Vec<Voter> {
        let voter = |number| Voter {
            node: id(number),
            boot: Some(number),
            is_witness: false,
            is_stopping: false,
            lacks: None,
        };
        (1..=count).map(voter).collect()
    }

    /// A leader that has led for long.
    fn turns() -> Turns {
        Turns {
            term: Some((7, Duration::ZERO)),
            ..Turns::default()
        }
    }

    #[test]
    fn one_after_the_other() {
        let (mut turns, mut voters) = (turns(), voters(3));
        assert_eq!(turns.handle_wish(id(1), 7, &voters, LONG), Ok(()));
        assert_eq!(turns.handle_wish(id(1), 7, &voters, LONG), Ok(()), "asked twice");
        let refusal = turns
            .handle_wish(id(2), 7, &voters, LONG)
            .expect_err("node 1 goes");
        assert!(refusal.contains("node 1 is being restarted"), "{refusal}");
        voters[0].lacks = Some("does not answer");
        assert!(
            turns.handle_wish(id(2), 7, &voters, LONG + UNUSED).is_err(),
            "it is away"
        );
        voters[0] = Voter {
            boot: Some(70),
            lacks: None,
            ..voters[0].clone()
        };
        assert_eq!(
            turns.handle_wish(id(2), 7, &voters, LONG + UNUSED),
            Ok(()),
            "it is back"
        );
    }

    #[test]
    fn who_does_not_use_its_turn_loses_it() {
        let (mut turns, voters) = (turns(), voters(3));
        assert_eq!(turns.handle_wish(id(1), 7, &voters, LONG), Ok(()));
        assert!(turns.handle_wish(id(2), 7, &voters, LONG + UNUSED / 2).is_err());
        assert_eq!(turns.handle_wish(id(2), 7, &voters, LONG + UNUSED), Ok(()));
    }

    #[test]
    fn a_member_that_renews_its_turn_keeps_it() {
        let (mut turns, voters) = (turns(), voters(3));
        assert_eq!(turns.handle_wish(id(1), 7, &voters, LONG), Ok(()));
        assert_eq!(turns.handle_wish(id(1), 7, &voters, LONG + UNUSED / 2), Ok(()));
        assert!(turns.handle_wish(id(2), 7, &voters, LONG + UNUSED).is_err());
    }

    #[test]
    fn a_link_that_stays_down_frees_the_turn_but_a_failed_restart_does_not() {
        for (is_stopping, is_free) in [(false, true), (true, false)] {
            let (mut turns, mut voters) = (turns(), voters(5));
            assert_eq!(turns.handle_wish(id(1), 7, &voters, LONG), Ok(()));
            voters[0].lacks = Some("does not answer");
            voters[0].is_stopping = is_stopping;
            assert!(turns.handle_wish(id(2), 7, &voters, LONG + UNUSED).is_err());
            let later = turns.handle_wish(id(2), 7, &voters, LONG + 2 * RESTART);
            assert_eq!(later.is_ok(), is_free);
        }
    }

    #[test]
    fn a_new_leader_first_looks_who_stops() {
        let (mut turns, mut voters) = (turns(), voters(3));
        assert!(turns.handle_wish(id(2), 8, &voters, LONG).is_err());
        assert!(turns.handle_wish(id(2), 8, &voters, LONG + SETTLE / 2).is_err());
        voters[0].is_stopping = true;
        let refusal = turns
            .handle_wish(id(2), 8, &voters, LONG + SETTLE)
            .expect_err("node 1 goes");
        assert!(refusal.contains("node 1 is being stopped"), "{refusal}");
        voters[0].is_stopping = false;
        assert_eq!(turns.handle_wish(id(2), 8, &voters, LONG + SETTLE), Ok(()));
    }

    #[test]
    fn who_is_away_for_repair_holds_up_nobody_whom_the_others_can_spare() {
        let (mut turns, mut voters) = (turns(), voters(5));
        voters[4].is_stopping = true;
        voters[4].lacks = Some("does not answer");
        assert!(
            turns.handle_wish(id(1), 7, &voters, LONG).is_err(),
            "it may be back soon"
        );
        assert_eq!(turns.handle_wish(id(1), 7, &voters, LONG + RESTART), Ok(()));
    }

    #[test]
    fn nobody_goes_whom_the_others_need() {
        let goes = |voters: &[Voter], node| turns().handle_wish(id(node), 7, voters, LONG);
        let mut three = voters(3);
        three[2].lacks = Some("does not answer");
        assert_eq!(
            goes(&three, 1),
            Err("the cluster cannot operate without this node: node 3 does not answer".into())
        );
        let mut pair = voters(2);
        assert_eq!(goes(&pair, 1), Ok(()));
        pair[1].lacks = Some("has no route to the core");
        assert!(goes(&pair, 1).is_err());
        assert_eq!(goes(&pair, 2), Ok(()));
        let mut five = voters(5);
        five[2].lacks = Some("does not answer");
        assert_eq!(goes(&five, 1), Ok(()));
        five[3].lacks = Some("has no route to the core");
        assert!(goes(&five, 1).is_err());
        let mut with_witnesses = voters(3);
        (with_witnesses[1].is_witness, with_witnesses[2].is_witness) = (true, true);
        assert_eq!(
            goes(&with_witnesses, 1),
            Err("no other node could serve subscribers during the restart".into())
        );
        assert_eq!(goes(&with_witnesses, 2), Ok(()));
        assert_eq!(goes(&voters(3), 9), Ok(()), "without a vote");
        assert_eq!(goes(&voters(1), 1), Ok(()), "alone");
    }
}
