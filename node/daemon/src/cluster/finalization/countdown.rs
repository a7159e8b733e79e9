//! The countdown to the automatic finalization of an upgrade, after which no rollback is possible. It uses no
//! I/O or clocks.
//!
//! Each member regularly queries all members (a *survey*), and counts the time during which they all run the
//! new release. The finalization is due when every member's count has reached its own `auto_finalize`. Any
//! uncertainty therefore delays the finalization.

use std::fmt;
use std::time::Duration;

use holdfast_cluster::NodeId;
use holdfast_cluster::limits::COMMAND_VERSION;
use serde::{Deserialize, Serialize};

/// The maximum time that one survey adds to the count. A longer gap means that this process was suspended and
/// could not observe the other members.
const STEP_MAX: Duration = Duration::from_secs(5);

/// A member's reply to the query whether the upgrade can be finalized.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct FinalizationReadiness {
    /// The newest table version that the member supports.
    pub version: u32,
    /// The time left on the member's countdown, or `None` if its `auto_finalize` is "never".
    pub remaining: Option<Duration>,
    pub obstacle: Option<FinalizationBlocker>,
    /// Whether the member has started a new cluster with this release.
    #[serde(default)]
    pub is_founder: bool,
}

/// Why the upgrade cannot be finalized now. The most important reason sorts first.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(crate) enum FinalizationBlocker {
    OlderRelease(NodeId),
    NoAnswer(NodeId),
    /// The member's executable was replaced on disk, so its next start may run an older release.
    BinaryReplaced(NodeId),
    NotInSync(NodeId),
    /// The member may be stopping for a rollback.
    MemberStopping,
}

/// When the upgrade is finalized automatically.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum AutoFinalizeTime {
    In(Duration),
    /// This member has disabled automatic finalization.
    Never(NodeId),
}

/// The result of asking all members.
pub(crate) type FinalizationPollResult = Result<AutoFinalizeTime, FinalizationBlocker>;

/// Combines the answers of all members.
pub(super) fn evaluate(
    answers: impl IntoIterator<Item = (NodeId, Result<FinalizationReadiness, FinalizationBlocker>)>,
) -> FinalizationPollResult {
    let answers = Vec::from_iter(answers);
    let is_new_cluster = answers.iter().all(|(_, answer)| answer.as_ref().is_ok_and(|it| it.is_founder));
    let each = answers.into_iter().map(|(node, answer)| match answer? {
        report if report.version < COMMAND_VERSION => Err(FinalizationBlocker::OlderRelease(node)),
        FinalizationReadiness { obstacle: Some(blocker), .. } => Err(blocker),
        _ if is_new_cluster => Ok(AutoFinalizeTime::In(Duration::ZERO)),
        report => Ok(report.remaining.map_or(AutoFinalizeTime::Never(node), AutoFinalizeTime::In)),
    });
    let each: Vec<FinalizationPollResult> = each.collect();
    match each.iter().filter_map(|one| one.err()).min() {
        Some(blocker) => Err(blocker),
        None => Ok(each.into_iter().flatten().max().expect("a node always asks itself")),
    }
}

/// One member's countdown.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct FinalizationCountdown {
    /// The value of `auto_finalize` under which the time was counted.
    delay: Option<Duration>,
    counted: Duration,
    /// The time of the last survey, if that found no obstacle.
    #[serde(skip)]
    running_since: Option<Duration>,
}

impl FinalizationCountdown {
    /// Processes the result of a survey. `now` is a monotonic time, and `delay` the current value of
    /// `auto_finalize`.
    pub(super) fn handle_input(
        &mut self,
        now: Duration,
        delay: Option<Duration>,
        survey: FinalizationPollResult,
    ) {
        if delay != self.delay || matches!(survey, Err(FinalizationBlocker::OlderRelease(_))) {
            *self = Self { delay, ..Self::default() };
        }
        let runs = matches!(survey, Ok(AutoFinalizeTime::In(_)));
        if let Some(since) = self.running_since.filter(|_| runs) {
            self.counted = self.counted.saturating_add(now.saturating_sub(since).min(STEP_MAX));
        }
        self.running_since = runs.then_some(now);
    }

    /// Returns the remaining time. A changed `delay` restarts the countdown. Otherwise removing the
    /// `auto_finalize` setting, which a rollback requires, could shorten the delay and finalize immediately.
    pub(super) fn remaining(&self, delay: Option<Duration>) -> Option<Duration> {
        let counted = if delay == self.delay { self.counted } else { Duration::ZERO };
        Some(delay?.saturating_sub(counted))
    }

    /// Returns whether `stored` must be rewritten: restarting from it would shorten the countdown, or
    /// lengthen it by more than a few seconds.
    pub(crate) fn needs_saving(&self, stored: &Self) -> bool {
        self.delay != stored.delay
            || self.counted.checked_sub(stored.counted).is_none_or(|ahead| ahead >= STEP_MAX)
    }
}

impl fmt::Display for FinalizationBlocker {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::OlderRelease(node) => write!(f, "node {node} runs an older release; upgrade it"),
            Self::NoAnswer(node) => {
                write!(f, "node {node} does not answer; start it, or remove it from the cluster")
            }
            Self::BinaryReplaced(node) => {
                write!(f, "the binary of node {node} was replaced after its start; restart that node")
            }
            Self::NotInSync(node) => {
                write!(f, "node {node} is not in sync with a leader; see \"holdfast cluster status\"")
            }
            Self::MemberStopping => f.write_str("a node is stopping; wait until it is back"),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const NODE: NodeId = NodeId::new(2);
    const NO_OBSTACLE: FinalizationPollResult = Ok(AutoFinalizeTime::In(Duration::MAX));

    /// The seconds that remain after surveys at these times, each with its `auto_finalize`.
    fn remaining(surveys: &[(u64, u64, FinalizationPollResult)]) -> u64 {
        let mut countdown = FinalizationCountdown::default();
        for (now, delay, survey) in surveys {
            countdown.handle_input(Duration::from_secs(*now), Some(Duration::from_secs(*delay)), *survey);
        }
        countdown.remaining(countdown.delay).expect("the countdown is enabled").as_secs()
    }

    #[test]
    fn countdown_advances_only_while_no_member_blocks_finalization() {
        let with = |survey| {
            remaining(&[
                (50, 60, NO_OBSTACLE),
                (52, 60, NO_OBSTACLE),
                (54, 60, survey),
                (56, 60, NO_OBSTACLE),
                (57, 60, NO_OBSTACLE),
            ])
        };
        assert_eq!(with(NO_OBSTACLE), 53);
        assert_eq!(with(Err(FinalizationBlocker::NoAnswer(NODE))), 57);
        assert_eq!(with(Ok(AutoFinalizeTime::Never(NODE))), 57);
        assert_eq!(with(Err(FinalizationBlocker::OlderRelease(NODE))), 59, "a rollback restarts the count");
    }

    #[test]
    fn clock_jump_does_not_advance_the_countdown() {
        assert_eq!(remaining(&[(0, 60, NO_OBSTACLE), (1_000_000, 60, NO_OBSTACLE)]), 55);
    }

    #[test]
    fn shorter_delay_restarts_the_countdown() {
        assert_eq!(remaining(&[(0, 60, NO_OBSTACLE), (5, 60, NO_OBSTACLE), (6, 3, NO_OBSTACLE)]), 3);
        let (long, short) = (Duration::from_secs(60), Some(Duration::from_secs(3)));
        let countdown = FinalizationCountdown { delay: Some(long), counted: long / 2, running_since: None };
        assert_eq!(countdown.remaining(short), short, "also before the next survey");
    }

    #[test]
    fn only_a_cluster_of_founders_is_finalized_at_once() {
        let member = |is_founder| {
            (
                NODE,
                Ok(FinalizationReadiness {
                    version: COMMAND_VERSION,
                    remaining: None,
                    obstacle: None,
                    is_founder,
                }),
            )
        };
        assert_eq!(evaluate([member(true), member(true)]), Ok(AutoFinalizeTime::In(Duration::ZERO)));
        assert_eq!(evaluate([member(true), member(false)]), Ok(AutoFinalizeTime::Never(NODE)));
    }

    #[test]
    fn finalization_waits_for_the_least_ready_member() {
        let report = |version, seconds: Option<u64>| {
            Ok(FinalizationReadiness {
                version,
                remaining: seconds.map(Duration::from_secs),
                obstacle: None,
                is_founder: false,
            })
        };
        let of = |first, second| evaluate([(NodeId::new(1), first), (NODE, second)]);
        let due = report(COMMAND_VERSION, Some(0));
        assert_eq!(
            of(due, report(COMMAND_VERSION + 1, Some(9))),
            Ok(AutoFinalizeTime::In(Duration::from_secs(9)))
        );
        assert_eq!(of(due, report(COMMAND_VERSION, None)), Ok(AutoFinalizeTime::Never(NODE)));
        assert_eq!(
            of(due, Err(FinalizationBlocker::NoAnswer(NODE))),
            Err(FinalizationBlocker::NoAnswer(NODE))
        );
        let older = report(COMMAND_VERSION - 1, Some(0));
        assert_eq!(
            of(Err(FinalizationBlocker::MemberStopping), older),
            Err(FinalizationBlocker::OlderRelease(NODE))
        );
    }
}
