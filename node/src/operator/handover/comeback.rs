//! Gives a node its share of the groups without a command: when a new cluster starts, and when it is
//! healthy again after it lost its groups by stalling, hanging or being unfit.

use std::sync::Arc;
use std::time::Duration;

use holdfast_cluster::NodeId;
use holdfast_cluster::liveness::Health;
use holdfast_protocol::Group;

use crate::actors::context::Shared;
use crate::api::ClusterOrder;
use crate::io::{Pulses, clock};
use crate::members::Members;
use crate::operator::cluster_orders::{move_first_share, move_groups};

const LOG_TARGET: &str = "holdfast::operator::handover::comeback";

const INTERVAL: Duration = Duration::from_millis(500);
/// Short, so that a new cluster has its shares before the first LACs connect.
const DISTRIBUTION_POLL: Duration = Duration::from_millis(10);
/// A single stall can cost a node its groups this long before repeated stalls make it sick.
const LOST_BEFORE: Duration = Duration::from_secs(60);
/// A node that falls sick again this soon after its return waits longer before the next one: from the first of these times up to the second.
const RELAPSE: Duration = Duration::from_secs(3_600);
const BACK_OFF: (Duration, Duration) = (Duration::from_secs(60), Duration::from_secs(960));

/// To be spawned; ends with its task.
pub async fn keep(shared: Arc<Shared>, pulses: Arc<Pulses>) {
    let Some(members) = &shared.members else { return };
    let (published, mut comeback) = (shared.table.published(), Comeback::default());
    take_first_share(&shared, members).await;
    loop {
        tokio::time::sleep(INTERVAL).await;
        if members.take_drained() {
            comeback.is_drained = true;
            members.fitness().handle_drain();
        }
        let owns = published.own_groups().next().is_some();
        let health = pulses
            .condition()
            .health
            .max(fitness_as_health(members, published.me()));
        if !comeback.is_due(clock::since_boot(), health, owns) || members.is_resetting_links() {
            continue;
        }
        match move_groups(&shared, members, ClusterOrder::Undrain { node: published.me() }).await {
            Ok(groups) => tracing::info!(
                target: LOG_TARGET,
                groups,
                "this node has recovered and has taken its share of the tunnel groups back"
            ),
            Err(error) => tracing::debug!(target: LOG_TARGET, "this node cannot take its tunnel groups back yet: {error}"),
        }
    }
}

/// An unfit node returns by the same rules as a sick one, including the back-off after a relapse.
fn fitness_as_health(members: &Members, me: NodeId) -> Health {
    match () {
        () if members.is_unfit(me) => Health::Stalling,
        () if members.fitness().is_held_down() => Health::Unsteady,
        () => Health::Well,
    }
}

/// The leader of a new cluster distributes the groups over the nodes that run at that moment, and unevenly if the table
/// has not reached its newest version yet. Each founding member therefore asks for its share.
/// An automatic member does that in any case, and a joining one waits for the operator.
async fn take_first_share(shared: &Shared, members: &Members) {
    let (published, config) = (shared.table.published(), shared.config.load_full());
    let is_founder = config
        .cluster
        .as_ref()
        .is_some_and(|cluster| !cluster.join && !cluster.automatic);
    if !is_founder || published.incarnation() != 1 {
        return;
    }
    while Group::all().any(|group| published.owner(group) == NodeId::NONE) {
        tokio::time::sleep(DISTRIBUTION_POLL).await;
    }
    while !members.take_drained() {
        if !members.is_resetting_links() {
            match move_first_share(shared, members).await {
                Ok(0) => return,
                Ok(groups) => {
                    tracing::info!(target: LOG_TARGET, groups, "this node has taken over its share of the tunnel groups");
                    continue;
                }
                Err(error) => tracing::debug!(target: LOG_TARGET, "this node cannot take its share yet: {error}"),
            }
        }
        tokio::time::sleep(INTERVAL).await;
    }
}

#[derive(Debug, Default)]
struct Comeback {
    /// When the node last owned groups.
    owned: Option<Duration>,
    /// When the node was last not healthy, if it has been sick since it last owned groups while healthy.
    unwell: Option<Duration>,
    /// The node has been without groups since it fell sick.
    was_emptied: bool,
    /// An operator has drained the node, and has not given it groups since.
    is_drained: bool,
    /// When the node last had its groups back, and how much longer it waits the next time.
    back_off: Option<(Duration, Duration)>,
}

impl Comeback {
    fn is_due(&mut self, now: Duration, health: Health, owns: bool) -> bool {
        if owns {
            self.owned = Some(now);
        }
        self.was_emptied |= self.unwell.is_some() && !owns;
        // A node whose table thread hangs learns only afterwards that its groups have moved.
        if owns && health == Health::Well {
            self.is_drained = false;
            let was_emptied = std::mem::take(&mut self.was_emptied);
            if let Some(unwell) = self.unwell.take().filter(|_| was_emptied) {
                let wait = self.wait(unwell);
                self.back_off = Some((now, (2 * wait).clamp(BACK_OFF.0, BACK_OFF.1)));
            }
        }
        let has_lost = health.is_sick() && self.owned.is_some_and(|owned| now < owned + LOST_BEFORE);
        if has_lost || (self.unwell.is_some() && health != Health::Well) {
            self.unwell = Some(now);
        }
        let has_waited = |unwell| now >= unwell + self.wait(unwell);
        !self.is_drained && health == Health::Well && self.unwell.is_some_and(has_waited)
    }

    /// A node that stalls only under load would otherwise lose and take its groups every minute.
    fn wait(&self, unwell: Duration) -> Duration {
        let relapse = self.back_off.filter(|(back, _)| unwell < *back + RELAPSE);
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
    fn due(mut comeback: Comeback, checks: &[(Health, bool)]) -> Vec<usize> {
        let is_due = |at: &usize| {
            let (health, owns) = checks[*at];
            comeback.is_due(Duration::from_secs(30 * *at as u64), health, owns)
        };
        (0..checks.len()).filter(is_due).collect()
    }

    #[test]
    fn only_groups_that_sickness_has_cost_come_back() {
        let due = |checks: &[_]| due(Comeback::default(), checks);
        assert_eq!(
            due(&[
                HEALTHY,
                (Stalling, false),
                (Unsteady, false),
                EMPTY,
                HEALTHY,
                EMPTY
            ]),
            [3]
        );
        assert_eq!(
            due(&[HEALTHY, (Hung, true), (Unsteady, true), (Unsteady, false), EMPTY]),
            [4]
        );
        assert!(
            due(&[HEALTHY, (Stalling, true), HEALTHY, EMPTY]).is_empty(),
            "nothing had moved"
        );
        assert!(
            due(&[HEALTHY, EMPTY, EMPTY, (Stalling, false), EMPTY]).is_empty(),
            "it was empty before"
        );
    }

    #[test]
    fn a_node_that_was_drained_while_it_hung_stays_empty() {
        let drained = Comeback {
            is_drained: true,
            ..Comeback::default()
        };
        assert!(due(drained, &[(Hung, true), (Unsteady, false), EMPTY]).is_empty());
    }

    #[test]
    fn each_relapse_doubles_the_wait() {
        let relapse = |checks| {
            [HEALTHY, (Stalling, false)]
                .into_iter()
                .chain(vec![EMPTY; checks])
        };
        let checks: Vec<_> = [1, 2, 4].into_iter().flat_map(relapse).collect();
        assert_eq!(due(Comeback::default(), &checks), [2, 6, 12]);
    }
}
