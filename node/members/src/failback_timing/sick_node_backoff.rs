//! Decides when a node that lost its tunnel groups while it was sick (its threads stalled or hung) may take
//! them back. This is called a failback.

use std::time::Duration;

use holdfast_cluster::liveness::Health;

/// Groups lost up to this long before the node became sick are attributed to the sickness. One stall can
/// cause a failover, but only repeated stalls make a node sick.
const LOSS_ATTRIBUTION_WINDOW: Duration = Duration::from_secs(60);
/// A node that becomes sick again within this time after a failback delays the next failback. `BACK_OFF`
/// holds the minimum and maximum delay.
const RELAPSE_WINDOW: Duration = Duration::from_secs(3_600);
const BACK_OFF: (Duration, Duration) = (Duration::from_secs(60), Duration::from_secs(960));

#[derive(Debug, Default)]
pub(super) struct FailbackState {
    /// When the node last owned groups.
    owned_at: Option<Duration>,
    /// When the node was last unhealthy. Set when it becomes sick, and cleared when it is healthy and owns
    /// groups again.
    unhealthy_at: Option<Duration>,
    /// Whether the node has lost all its groups since it became sick.
    was_emptied: bool,
    /// An operator has drained the node, and has not given it groups since.
    pub(super) is_drained: bool,
    /// The time of the last failback, and the delay before the next one.
    back_off: Option<(Duration, Duration)>,
}

impl FailbackState {
    pub(super) fn is_due(&mut self, now: Duration, health: Health, owns: bool) -> bool {
        if owns {
            self.owned_at = Some(now);
        }
        self.was_emptied |= self.unhealthy_at.is_some() && !owns;
        // A node whose table thread hangs learns only afterwards that its groups have moved.
        if owns && health == Health::Well {
            self.is_drained = false;
            let was_emptied = std::mem::take(&mut self.was_emptied);
            if let Some(unhealthy_at) = self.unhealthy_at.take().filter(|_| was_emptied) {
                let wait = self.backoff_delay(unhealthy_at);
                self.back_off = Some((now, (2 * wait).clamp(BACK_OFF.0, BACK_OFF.1)));
            }
        }
        let has_lost =
            health.is_sick() && self.owned_at.is_some_and(|owned| now < owned + LOSS_ATTRIBUTION_WINDOW);
        if has_lost || (self.unhealthy_at.is_some() && health != Health::Well) {
            self.unhealthy_at = Some(now);
        }
        let has_waited = |unhealthy_at| now >= unhealthy_at + self.backoff_delay(unhealthy_at);
        !self.is_drained && health == Health::Well && self.unhealthy_at.is_some_and(has_waited)
    }

    /// Returns the backoff delay. Without it, a node that stalls only under load would lose and retake its
    /// groups every minute.
    fn backoff_delay(&self, unhealthy_at: Duration) -> Duration {
        let relapse = self.back_off.filter(|(back, _)| unhealthy_at < *back + RELAPSE_WINDOW);
        relapse.map_or(Duration::ZERO, |(_, wait)| wait)
    }
}

#[cfg(test)]
mod tests {
    use Health::{Hung, Stalling, Unsteady, Well};

    use super::*;

    const HEALTHY: (Health, bool) = (Well, true);
    const EMPTY: (Health, bool) = (Well, false);

    /// One check per 30 seconds. Returns the checks at which the node asks for its share.
    fn due(mut failback: FailbackState, checks: &[(Health, bool)]) -> Vec<usize> {
        let is_due = |at: &usize| {
            let (health, owns) = checks[*at];
            failback.is_due(Duration::from_secs(30 * *at as u64), health, owns)
        };
        (0..checks.len()).filter(is_due).collect()
    }

    #[test]
    fn failback_happens_only_for_groups_lost_while_the_node_was_unhealthy() {
        let due = |checks: &[_]| due(FailbackState::default(), checks);
        assert_eq!(due(&[HEALTHY, (Stalling, false), (Unsteady, false), EMPTY, HEALTHY, EMPTY]), [3]);
        assert_eq!(due(&[HEALTHY, (Hung, true), (Unsteady, true), (Unsteady, false), EMPTY]), [4]);
        assert!(due(&[HEALTHY, (Stalling, true), HEALTHY, EMPTY]).is_empty(), "no group had moved");
        assert!(
            due(&[HEALTHY, EMPTY, EMPTY, (Stalling, false), EMPTY]).is_empty(),
            "the node owned no groups before"
        );
    }

    #[test]
    fn node_drained_while_it_hung_gets_no_failback() {
        let drained = FailbackState { is_drained: true, ..FailbackState::default() };
        assert!(due(drained, &[(Hung, true), (Unsteady, false), EMPTY]).is_empty());
    }

    #[test]
    fn each_repeated_failure_doubles_the_failback_delay() {
        let relapse = |checks| [HEALTHY, (Stalling, false)].into_iter().chain(vec![EMPTY; checks]);
        let checks: Vec<_> = [1, 2, 4].into_iter().flat_map(relapse).collect();
        assert_eq!(due(FailbackState::default(), &checks), [2, 6, 12]);
    }
}
