//! Assigns sessions to aggregates, which are rate limits on the sum of many sessions, and holds the
//! aggregates' state that a node's threads share.

use std::sync::Arc;

use arc_swap::ArcSwap;
use holdfast_api::AggregateStatus;
use holdfast_cluster::records::SessionRow;
use holdfast_config::{AggregateTerms, Config};
use holdfast_dataplane::rate::{AGGREGATES_MAX, AggregateMembership, Aggregates};
use holdfast_lns::rows::session_kind::{SessionKind, SwitchedCallLeg};
use parking_lot::Mutex;

/// The numbers, counters and status of this node's aggregates.
#[derive(Debug)]
pub struct AggregateState {
    /// The limits and counters that the packet threads use.
    pub packets: Arc<Aggregates>,
    /// For reports: the aggregates with their numbers, in the order of the configuration.
    status: ArcSwap<Vec<(u8, AggregateStatus)>>,
    /// The aggregates' names. An aggregate's number is its index plus one.
    names: Mutex<Vec<String>>,
}

impl Default for AggregateState {
    fn default() -> Self {
        Self::new(1)
    }
}

impl AggregateState {
    pub(crate) fn new(shards: usize) -> Self {
        Self {
            packets: Arc::new(Aggregates::new(shards)),
            status: ArcSwap::default(),
            names: Mutex::default(),
        }
    }

    /// Returns the number by which the packet threads know an aggregate. It must survive a reload, because
    /// sessions are updated one by one and keep using the old numbers meanwhile.
    pub fn number(&self, config: &Config, name: &str) -> u8 {
        let mut names = self.names.lock();
        let at = names.iter().position(|known| known == name).unwrap_or_else(|| {
            if names.len() < AGGREGATES_MAX {
                names.push(name.to_owned());
                return names.len() - 1;
            }
            let is_removed =
                |known: &String| config.aggregates.iter().all(|aggregate| aggregate.name != *known);
            let at = names.iter().position(is_removed).expect("every configured aggregate gets a number");
            name.clone_into(&mut names[at]);
            at
        });
        at as u8 + 1
    }

    /// Gives each aggregate the number that it has in `other`.
    pub(crate) fn copy_numbers(&self, other: &Self) {
        let names = other.names.lock().clone();
        *self.names.lock() = names;
    }

    /// Returns the aggregates of a session in a tunnel of this `[[lac]]`. A switched session is counted once,
    /// on its inbound leg.
    pub fn membership(&self, config: &Config, lac: &str, row: &SessionRow) -> AggregateMembership {
        match SessionKind::of(row) {
            SessionKind::Terminated | SessionKind::Switched(SwitchedCallLeg::Inbound(_)) => {}
            SessionKind::Switched(SwitchedCallLeg::Outbound(_))
            | SessionKind::Site(_)
            | SessionKind::Ethernet => {
                return AggregateMembership::default();
            }
        }
        config.membership(&match_criteria(lac, row), |name| self.number(config, name))
    }

    /// Replaces the status of all aggregates, each with its number.
    pub fn publish(&self, status: Vec<(u8, AggregateStatus)>) {
        self.status.store(Arc::new(status));
    }

    /// Returns the status of the aggregates whose number `is_wanted` selects.
    pub fn status(&self, is_wanted: impl Fn(u8) -> bool) -> Vec<AggregateStatus> {
        let all = self.status.load();
        all.iter().filter(|(number, _)| is_wanted(*number)).map(|(_, status)| status.clone()).collect()
    }
}

/// Whether the fast path drops what exceeds the session's own rate limit. This depends on the current
/// configuration, so a reload can change it.
pub fn is_policed(config: &Config, row: &SessionRow) -> bool {
    matches!(SessionKind::of(row), SessionKind::Terminated | SessionKind::Site(_))
        && config.polices(&match_criteria("", row))
}

fn match_criteria<'a>(lac: &'a str, row: &'a SessionRow) -> AggregateTerms<'a> {
    let (user, grant) = (row.user().unwrap_or_default(), &row.grant);
    AggregateTerms { lac, user, policy: &grant.service.policy, classes: &grant.classes }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn aggregate_numbers_survive_reloads_and_are_reused_only_when_exhausted() {
        let state = AggregateState::new(1);
        let numbers = |names: &mut dyn Iterator<Item = usize>| {
            let section = |name| format!("[[aggregate]]\nname = '{name}'\nrealms = ['{name}']\n");
            let config = holdfast_config::test_config::with(&names.map(section).collect::<String>());
            Vec::from_iter(
                config.aggregates.iter().map(|aggregate| usize::from(state.number(&config, &aggregate.name))),
            )
        };
        assert_eq!(numbers(&mut (1..=2)), [1, 2]);
        assert_eq!(numbers(&mut [3, 2].into_iter()), [3, 2]);
        assert_eq!(numbers(&mut (2..=256)), Vec::from_iter((2..=255).chain([1])));
    }
}
