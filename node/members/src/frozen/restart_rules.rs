//! Decides when a frozen member (its session table has failed, and it only forwards) exits, and when it may
//! be restarted. Neither decision needs a leader.
//!
//! A restarted member forwards nothing until there is a quorum again, although it sends heartbeats. So one
//! frozen member must stay until a member with a running table reports that it forwards.

use std::collections::BTreeMap;
use std::time::Duration;

use holdfast_cluster::NodeId;
use holdfast_cluster::reachability::Extent;
use serde::{Deserialize, Serialize};

/// A frozen member exits once a running member has forwarded for this long. It waits because the running
/// member may be about to hit the same fault.
const EXIT_AFTER: Duration = Duration::from_secs(10);
/// A frozen member may be restarted once a running member has forwarded for this long. By then the routers
/// have the running member's routes.
const RESTART_AFTER: Duration = Duration::from_secs(3);
/// A restart request is announced for this long before it is granted, so that members see each other's
/// concurrent requests.
const ANNOUNCE_TIME: Duration = Duration::from_secs(3);
/// A restart request that is not repeated, or a permission that is not used, expires after this long.
const REQUEST_LIFETIME: Duration = Duration::from_secs(15);
/// How long to wait for a stopped frozen member to return. It is shorter than the Helm chart's wait for
/// permission to restart.
const RESTART_TIMEOUT: Duration = Duration::from_secs(60);

/// How well a member forwards. Better ranks compare as greater.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum ForwardingAbility {
    /// The member is starting or isolated, or is a witness.
    #[default]
    NotForwarding,
    /// The member announces no routes, has a hung thread or has no route to the LACs.
    Impaired,
    /// The member has no route to the core.
    Partial,
    /// The member forwards without restrictions.
    Full,
}

/// Whether a frozen member is about to be restarted.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum RestartRequestState {
    #[default]
    NotWanted,
    Wanted,
    Taken,
}

/// The state of another member.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum OtherMemberStatus {
    /// The member is down, unreachable, stopping or still loading its table.
    Absent,
    Frozen(ForwardingAbility, RestartRequestState),
    /// The member's session table is running.
    Running(ForwardingAbility),
}

/// The cluster as a frozen member sees it.
#[derive(Clone, Debug)]
pub struct FrozenRestartInputs {
    pub me: NodeId,
    pub rank: ForwardingAbility,
    /// Whether this member has been out of sync with a leader for longer than `[cluster] isolation_limit`.
    pub is_isolated: bool,
    /// All other members together are not a quorum, as in a pair.
    pub is_in_every_quorum: bool,
    pub others: BTreeMap<NodeId, OtherMemberStatus>,
}

/// Why a frozen member exits.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ExitReason {
    /// The isolation limit has expired, so the member must stop forwarding.
    Isolated,
    /// Another member forwards, and a restart may repair this one.
    Replaced,
}

/// The state machine that decides when a frozen member exits or may be restarted.
#[derive(Debug, Default)]
pub struct FreezeState {
    inputs: Option<FrozenRestartInputs>,
    /// Since when a running member has forwarded at least as well as this one.
    replaced_since: Option<Duration>,
    /// When each other member was last seen frozen.
    seen_frozen: BTreeMap<NodeId, Duration>,
    restart: RestartRequestState,
    first_request: Duration,
    last_request: Duration,
}

impl FreezeState {
    /// Updates the view of the cluster. Returns a reason if this member must exit.
    pub fn handle_view(&mut self, now: Duration, view: FrozenRestartInputs) -> Option<ExitReason> {
        self.replaced_since = view.is_replaced().then(|| self.replaced_since.unwrap_or(now));
        let frozen = view.others.iter().filter(|(_, other)| matches!(other, OtherMemberStatus::Frozen(..)));
        self.seen_frozen.extend(frozen.map(|(node, _)| (*node, now)));
        if now >= self.last_request + REQUEST_LIFETIME {
            self.restart = RestartRequestState::NotWanted;
        }
        if self.inputs.insert(view).is_isolated {
            return Some(ExitReason::Isolated);
        }
        // Do not exit while a restart is requested, because the planned stop would then look like a failure.
        (self.restart == RestartRequestState::NotWanted && self.is_replaced_for(EXIT_AFTER, now))
            .then_some(ExitReason::Replaced)
    }

    /// Returns the state of this member's restart request, for its reports.
    pub fn turn(&self) -> RestartRequestState {
        self.restart
    }

    /// Whether this member has its turn to restart, or another member would keep the sessions online. `look` returns
    /// the current view, because the last one may still show a member that has just stopped.
    pub fn may_stop(&self, look: impl FnOnce(ForwardingAbility) -> FrozenRestartInputs) -> bool {
        let mut view = look(self.inputs.as_ref().map_or(ForwardingAbility::Full, |last| last.rank));
        for other in view.others.values_mut() {
            if let OtherMemberStatus::Frozen(_, RestartRequestState::Wanted | RestartRequestState::Taken) =
                other
            {
                *other = OtherMemberStatus::Absent;
            }
        }
        self.restart == RestartRequestState::Taken || view.is_replaced() || view.check_forwarding().is_ok()
    }

    /// Puts the wish to stop into this member's reports. Returns how much longer the others need to learn of it.
    pub fn announce_restart(&mut self, now: Duration) -> Duration {
        self.last_request = now;
        match self.restart {
            RestartRequestState::Taken => return Duration::ZERO,
            RestartRequestState::NotWanted => {
                (self.restart, self.first_request) = (RestartRequestState::Wanted, now)
            }
            RestartRequestState::Wanted => {}
        }
        (self.first_request + ANNOUNCE_TIME).saturating_sub(now)
    }

    /// Ends the announcement, so that the other members can rely on this one again.
    pub fn withdraw_restart(&mut self) {
        self.restart = RestartRequestState::NotWanted;
    }

    /// Requests permission to be restarted.
    ///
    /// # Errors
    /// The member must wait. The text gives the reason.
    pub fn request_restart(&mut self, now: Duration) -> Result<(), String> {
        let wait = self.announce_restart(now);
        if self.restart == RestartRequestState::Taken {
            return Ok(());
        }
        if !self.is_replaced_for(RESTART_AFTER, now) {
            let view = self.inputs.as_ref().filter(|_| wait.is_zero());
            let view = view.ok_or(
                "this node is frozen, and is agreeing on the order of restarts with the other members",
            )?;
            self.check_order(now, view)?;
            view.check_forwarding()?;
        }
        self.restart = RestartRequestState::Taken;
        Ok(())
    }

    fn is_replaced_for(&self, time: Duration, now: Duration) -> bool {
        self.replaced_since.is_some_and(|since| now >= since + time)
    }

    /// Checks that no other member restarts first. Members restart one at a time, and the one that forwards
    /// best restarts last.
    fn check_order(&self, now: Duration, view: &FrozenRestartInputs) -> Result<(), String> {
        let goes_first = |node: NodeId, other: OtherMemberStatus| match other {
            OtherMemberStatus::Frozen(_, RestartRequestState::Taken) => true,
            OtherMemberStatus::Frozen(rank, RestartRequestState::Wanted) => {
                (rank, node) < (view.rank, view.me)
            }
            OtherMemberStatus::Absent => {
                self.seen_frozen.get(&node).is_some_and(|at| now < *at + RESTART_TIMEOUT)
            }
            OtherMemberStatus::Frozen(_, RestartRequestState::NotWanted) | OtherMemberStatus::Running(_) => {
                false
            }
        };
        match view.others.iter().find(|(node, other)| goes_first(**node, **other)) {
            Some((node, _)) => {
                Err(format!("node {node} is being restarted first; if it does not come back, check its log"))
            }
            None => Ok(()),
        }
    }
}

impl FrozenRestartInputs {
    fn is_replaced(&self) -> bool {
        let needed = self.rank.max(ForwardingAbility::Impaired);
        self.others.values().any(|other| matches!(other, OtherMemberStatus::Running(rank) if *rank >= needed))
    }

    fn check_forwarding(&self) -> Result<(), String> {
        let others = || self.others.values();
        let has_standby =
            others().any(|other| matches!(other, OtherMemberStatus::Frozen(rank, _) if *rank >= self.rank));
        // If the quorum needs this member, the others cannot start forwarding, however long it waits.
        let is_awaited =
            self.is_in_every_quorum && others().all(|other| matches!(other, OtherMemberStatus::Running(_)));
        if has_standby || is_awaited || self.rank == ForwardingAbility::NotForwarding {
            return Ok(());
        }
        Err("this node is frozen, and no other member could forward its traffic; restart the other members with a \
             working binary first, so that they form a quorum"
            .into())
    }
}

impl From<Extent> for ForwardingAbility {
    fn from(extent: Extent) -> Self {
        match extent {
            Extent::Nothing => Self::Impaired,
            Extent::Part => Self::Partial,
            Extent::Whole => Self::Full,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const FROZEN: OtherMemberStatus =
        OtherMemberStatus::Frozen(ForwardingAbility::Full, RestartRequestState::NotWanted);
    const STARTING: OtherMemberStatus = OtherMemberStatus::Running(ForwardingAbility::NotForwarding);
    const SERVING: OtherMemberStatus = OtherMemberStatus::Running(ForwardingAbility::Full);

    fn at(second: u64) -> Duration {
        Duration::from_secs(1_000 + second)
    }

    /// How the frozen member `all[me]` sees the cluster.
    fn view(me: usize, all: &[OtherMemberStatus]) -> FrozenRestartInputs {
        let id = |index| NodeId::new(index as u64 + 1);
        let mut others: BTreeMap<_, _> = (0..).map(id).zip(all.iter().copied()).collect();
        let Some(OtherMemberStatus::Frozen(rank, _)) = others.remove(&id(me)) else {
            panic!("the member is not frozen");
        };
        FrozenRestartInputs {
            me: id(me),
            rank,
            is_isolated: false,
            is_in_every_quorum: all.len() == 2,
            others,
        }
    }

    /// Returns the second in which the first member exits. `others` gives the other members' states for each
    /// second.
    fn exit_time(others: impl Fn(u64) -> [OtherMemberStatus; 2]) -> Option<u64> {
        let mut freeze = FreezeState::default();
        (0..600).find(|second| {
            let [two, three] = others(*second);
            freeze.handle_view(at(*second), view(0, &[FROZEN, two, three])).is_some()
        })
    }

    /// Returns the second in which the first member may restart, if all members were frozen at first.
    fn restart_time(all: &[OtherMemberStatus]) -> Option<u64> {
        let mut freeze = FreezeState::default();
        freeze.handle_view(at(0), view(0, &vec![FROZEN; all.len()]));
        (0..600).find(|second| {
            freeze.handle_view(at(*second), view(0, all));
            freeze.request_restart(at(*second)).is_ok()
        })
    }

    #[test]
    fn frozen_member_exits_only_if_a_running_member_forwards_equally_well() {
        let useless = [
            OtherMemberStatus::Absent,
            FROZEN,
            STARTING,
            OtherMemberStatus::Running(ForwardingAbility::Impaired),
            OtherMemberStatus::Running(ForwardingAbility::Partial),
        ];
        for one in useless {
            assert_eq!(exit_time(|_| [one, SERVING]), Some(10));
            for other in useless {
                assert_eq!(exit_time(|_| [one, other]), None, "{one:?} {other:?}");
            }
        }
    }

    #[test]
    fn member_that_has_just_stopped_or_is_about_to_does_not_permit_a_shutdown() {
        let mut freeze = FreezeState::default();
        freeze.handle_view(at(0), view(0, &[FROZEN, STARTING, FROZEN]));
        let may_stop = |third| freeze.may_stop(|_| view(0, &[FROZEN, STARTING, third]));
        assert!(may_stop(FROZEN) && may_stop(SERVING));
        assert!(!may_stop(OtherMemberStatus::Absent));
        for turn in [RestartRequestState::Wanted, RestartRequestState::Taken] {
            assert!(!may_stop(OtherMemberStatus::Frozen(ForwardingAbility::Full, turn)));
        }
    }

    #[test]
    fn repeatedly_failing_member_cannot_replace_a_frozen_one() {
        assert_eq!(exit_time(|second| [if second % 10 < 9 { SERVING } else { FROZEN }; 2]), None);
    }

    #[test]
    fn frozen_member_exits_at_the_isolation_limit() {
        let isolated = FrozenRestartInputs { is_isolated: true, ..view(0, &[FROZEN; 3]) };
        assert_eq!(FreezeState::default().handle_view(at(0), isolated), Some(ExitReason::Isolated));
    }

    #[test]
    fn last_forwarding_member_may_not_restart() {
        let witness =
            OtherMemberStatus::Frozen(ForwardingAbility::NotForwarding, RestartRequestState::NotWanted);
        for other in [OtherMemberStatus::Absent, STARTING, witness] {
            assert_eq!(restart_time(&[FROZEN, STARTING, other]), None, "{other:?}");
        }
        assert_eq!(restart_time(&[FROZEN, STARTING, SERVING]), Some(3));
        assert_eq!(restart_time(&[witness, STARTING, STARTING]), Some(3));
    }

    #[test]
    fn member_that_does_not_return_delays_the_next_restart() {
        assert_eq!(restart_time(&[FROZEN, STARTING, FROZEN]), Some(3));
        assert_eq!(restart_time(&[FROZEN, OtherMemberStatus::Absent, FROZEN]), Some(60));
    }

    #[test]
    fn second_node_of_a_pair_may_restart_once_the_first_is_running() {
        assert_eq!(restart_time(&[FROZEN, OtherMemberStatus::Absent]), None);
        assert_eq!(restart_time(&[FROZEN, STARTING]), Some(3));
    }

    #[test]
    fn abandoned_restart_request_expires() {
        let mut freeze = FreezeState::default();
        assert!(freeze.request_restart(at(0)).is_err());
        let exit = |second| freeze.handle_view(at(second), view(0, &[FROZEN, SERVING]));
        assert_eq!([0, 14, 15].map(exit), [None, None, Some(ExitReason::Replaced)]);
    }

    /// Reports take a second to arrive, a restart takes five, and restarted members forward once two of them
    /// run.
    #[test]
    fn three_frozen_members_restart_one_at_a_time_and_keep_forwarding() {
        for case in 0..1_000 {
            let request_times = [case / 100, case / 10 % 10, case % 10];
            let (mut all, mut stopped) = ([FROZEN; 3], [0; 3]);
            let mut freezes: [FreezeState; 3] = Default::default();
            for second in 0..60 {
                let reported = all;
                let has_quorum =
                    reported.iter().filter(|one| matches!(one, OtherMemberStatus::Running(_))).count() >= 2;
                for (me, freeze) in freezes.iter_mut().enumerate() {
                    all[me] = match reported[me] {
                        OtherMemberStatus::Frozen(rank, _) => {
                            stopped[me] = second;
                            let exits = freeze.handle_view(at(second), view(me, &reported)).is_some();
                            match exits
                                || second >= request_times[me] && freeze.request_restart(at(second)).is_ok()
                            {
                                true => OtherMemberStatus::Absent,
                                false => OtherMemberStatus::Frozen(rank, freeze.turn()),
                            }
                        }
                        OtherMemberStatus::Absent if second >= stopped[me] + 5 => STARTING,
                        STARTING if has_quorum => SERVING,
                        same => same,
                    };
                }
                assert!(
                    all.iter().any(|one| matches!(*one, OtherMemberStatus::Frozen(..) | SERVING)),
                    "{case}"
                );
                assert!(all.iter().filter(|one| **one == OtherMemberStatus::Absent).count() <= 1, "{case}");
            }
            assert_eq!(all, [SERVING; 3], "{case}");
        }
    }
}
