//! Decides when each tunnel group may move during a planned handover.
//!
//! A group moves as soon as it has no work in progress, and after [`FINISH_TIMEOUT`] at the latest. To let a group
//! become idle, new calls are held during the first and the last second, each for at most [`CALL_HOLD_TIME`]. A call
//! held in the first second is processed between these two periods. A call held in the last second is
//! answered by the next owner.
//!
//! The caller determines what is in progress, chooses the next owner and moves the group.

use std::collections::BTreeSet;
use std::time::Duration;

use holdfast_protocol::Group;

/// The longest time for which a new call is held.
pub(crate) const CALL_HOLD_TIME: Duration = Duration::from_secs(1);

/// How long work in progress may take to finish.
pub const FINISH_TIMEOUT: Duration = Duration::from_secs(3);

/// How long the session table may take to commit the next owner of a group that is ready to move.
pub const TRANSFER_TIMEOUT: Duration = Duration::from_secs(2);

/// A group's phase in a handover.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum HandoverPhase {
    /// The group is finishing its work in progress.
    Finishing {
        /// Whether new calls are held.
        holds_calls: bool,
    },
    /// The next owner is being chosen. All incoming messages are held for that owner.
    Leaving,
}

/// The progress of a planned handover of tunnel groups.
#[derive(Debug)]
pub struct HandoverProgress {
    began: Duration,
    finishing: BTreeSet<Group>,
    leaving: BTreeSet<Group>,
}

impl HandoverProgress {
    /// Starts a handover of `groups`.
    pub fn new(now: Duration, groups: impl IntoIterator<Item = Group>) -> Self {
        Self { began: now, finishing: groups.into_iter().collect(), leaving: BTreeSet::new() }
    }

    /// Advances the handover, and returns the groups that have just become ready to move. Groups that another
    /// node already owns are no longer tracked.
    pub fn handle_look(
        &mut self,
        now: Duration,
        is_here: impl Fn(Group) -> bool,
        is_busy: impl Fn(Group) -> bool,
    ) -> Vec<Group> {
        self.finishing.retain(|group| is_here(*group));
        self.leaving.retain(|group| is_here(*group));
        let is_time_up = now >= self.began + FINISH_TIMEOUT;
        let due: Vec<Group> =
            self.finishing.iter().copied().filter(|group| is_time_up || !is_busy(*group)).collect();
        for group in &due {
            self.finishing.remove(group);
            self.leaving.insert(*group);
        }
        due
    }

    /// Returns the phase of each group that this node still owns.
    pub fn phases(&self, now: Duration) -> impl Iterator<Item = (Group, HandoverPhase)> {
        let since = now.saturating_sub(self.began);
        let holds_calls = since < CALL_HOLD_TIME || since >= FINISH_TIMEOUT - CALL_HOLD_TIME;
        let finishing = HandoverPhase::Finishing { holds_calls };
        let leaving = self.leaving.iter().map(|group| (*group, HandoverPhase::Leaving));
        self.finishing.iter().map(move |group| (*group, finishing)).chain(leaving)
    }

    /// Returns the groups that are waiting for their next owner.
    pub fn leaving(&self) -> impl Iterator<Item = Group> {
        self.leaving.iter().copied()
    }

    /// Returns whether all groups have moved.
    pub fn is_done(&self) -> bool {
        self.finishing.is_empty() && self.leaving.is_empty()
    }

    /// Returns whether the handover has timed out, because no node took the remaining groups.
    pub fn is_in_vain(&self, now: Duration) -> bool {
        now >= self.began + FINISH_TIMEOUT + TRANSFER_TIMEOUT
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const fn at(milliseconds: u64) -> Duration {
        Duration::from_millis(7_000 + milliseconds)
    }

    fn groups<const N: usize>(numbers: [u8; N]) -> [Group; N] {
        numbers.map(Group::new)
    }

    fn always_owned(_: Group) -> bool {
        true
    }

    fn phase(handover: &HandoverProgress, now: Duration, group: Group) -> Option<HandoverPhase> {
        let mut phases = handover.phases(now);
        phases.find(|(of, _)| *of == group).map(|(_, phase)| phase)
    }

    #[test]
    fn group_moves_as_soon_as_it_is_idle() {
        let mut handover = HandoverProgress::new(at(0), groups([1, 2, 3]));
        assert_eq!(handover.handle_look(at(0), always_owned, |group| group != Group::new(2)), groups([2]));
        assert_eq!(phase(&handover, at(0), Group::new(2)), Some(HandoverPhase::Leaving));
        assert_eq!(handover.handle_look(at(10), always_owned, |group| group != Group::new(2)), groups([]));
        assert_eq!(handover.handle_look(at(400), always_owned, |group| group == Group::new(1)), groups([3]));
        assert_eq!(handover.leaving().collect::<Vec<_>>(), groups([2, 3]));
        assert!(!handover.is_done());
    }

    #[test]
    fn busy_group_moves_after_three_seconds() {
        let mut handover = HandoverProgress::new(at(0), groups([1, 2]));
        assert_eq!(handover.handle_look(at(2_999), always_owned, |_| true), groups([]));
        assert_eq!(handover.handle_look(at(3_000), always_owned, |_| true), groups([1, 2]));
        assert!(!handover.is_in_vain(at(4_999)));
        assert!(handover.is_in_vain(at(5_000)));
    }

    #[test]
    fn new_calls_wait_only_in_the_first_and_last_second_of_a_handover() {
        let handover = HandoverProgress::new(at(0), groups([9]));
        let holds = |since| {
            phase(&handover, at(since), Group::new(9)) == Some(HandoverPhase::Finishing { holds_calls: true })
        };
        assert!(holds(0) && holds(999));
        assert!(!holds(1_000) && !holds(1_999));
        assert!(holds(2_000) && holds(2_999));
    }

    #[test]
    fn handover_completes_once_other_nodes_own_all_groups_for_any_reason() {
        let mut handover = HandoverProgress::new(at(0), groups([1, 2]));
        handover.handle_look(at(0), always_owned, |group| group == Group::new(1));
        // One group was handed over as planned. The other moved because this node was declared dead.
        handover.handle_look(at(100), |_| false, |_| true);
        assert!(handover.is_done());
        assert_eq!(phase(&handover, at(100), Group::new(1)), None);
    }
}
