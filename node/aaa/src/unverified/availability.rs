//! Decides from the test logins of all members whether RADIUS is down, and whether a Reject can be believed.

use std::collections::BTreeSet;
use std::time::Duration;

use crate::radius::client::test_logins::TestedServer;

/// For how long no member must have had an answer.
pub const OUTAGE_AFTER: Duration = Duration::from_secs(20);
/// A member that has never had an answer agrees to an outage after this time, so that its restart does not end one.
const FIRST_ANSWER_TIMEOUT: Duration = Duration::from_secs(3);
/// Older results prove nothing.
const AGE_MAX: Duration = Duration::from_secs(2);

/// One node's view of the authentication servers.
#[derive(Clone, Debug, Default)]
pub struct RadiusAvailability {
    pub measured_at: Duration,
    pub servers: Vec<TestedServer>,
    /// [`Self::silent_groups`] of each other member that can take calls.
    pub silent_elsewhere: Vec<BTreeSet<String>>,
}

impl RadiusAvailability {
    /// The groups for which this member agrees to an outage.
    pub fn silent_groups(&self) -> BTreeSet<String> {
        let answers = |it: &&TestedServer| {
            it.silent_for < FIRST_ANSWER_TIMEOUT || it.last_answer.is_some_and(|age| age < OUTAGE_AFTER)
        };
        let group = |it: &TestedServer| it.group.clone();
        &BTreeSet::from_iter(self.servers.iter().map(group))
            - &self.servers.iter().filter(answers).map(group).collect()
    }

    /// Whether all servers of a login's groups are down.
    pub fn is_down(&self, now: Duration, groups: &[String]) -> bool {
        let is_down = |it: &TestedServer| {
            it.silent_for >= OUTAGE_AFTER
                && self.silent_elsewhere.iter().all(|silent| silent.contains(&it.group))
        };
        now <= self.measured_at + AGE_MAX && self.of(groups).next().is_some() && self.of(groups).all(is_down)
    }

    /// Whether a server has accepted its test account both before a request and after the Reject for it. A server
    /// without its database may reject every login. `None` until a test shows it.
    pub fn confirms_reject(
        &self,
        group: &str,
        address: &str,
        (asked, rejected): (Duration, Duration),
    ) -> Option<bool> {
        let server = self.servers.iter().find(|it| it.group == group && it.address == address);
        match server.and_then(|server| server.accepted) {
            Some((first, last)) if first <= asked => (last >= rejected).then_some(true),
            _ => Some(false),
        }
    }

    pub(super) fn of<'a>(&'a self, groups: &'a [String]) -> impl Iterator<Item = &'a TestedServer> {
        self.servers.iter().filter(|server| groups.contains(&server.group))
    }
}
