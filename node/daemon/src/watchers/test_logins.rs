//! Has the RADIUS servers tested with their test accounts, and shares the results with the sessions and the members.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use holdfast_aaa::unverified::{OUTAGE_AFTER, RadiusAvailability};
use holdfast_cluster::NodeId;
use holdfast_control::actors::context::NodeHandles;
use holdfast_io::clock;
use holdfast_members::Members;
use holdfast_members::latest_by_member::Retention;
use holdfast_members::reports::Report;
use holdfast_members::topics::Topic;
use serde::{Deserialize, Serialize};

const INTERVAL: Duration = Duration::from_millis(250);
const IDLE_INTERVAL: Duration = Duration::from_secs(2);

#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
struct SilentRadius {
    groups: BTreeSet<String>,
}

impl Report for SilentRadius {
    const TOPIC: Topic = Topic::SilentRadius;
    const RETENTION: Retention = Retention::For(OUTAGE_AFTER);
}

/// Runs until the node stops. Spawn it as a task.
pub(crate) async fn run(shared: Arc<NodeHandles>) {
    loop {
        let config = shared.config.load_full();
        let (me, has_accounts) =
            (config.node.id, config.radius.iter().any(|server| server.test_user.is_some()));
        if !config.is_witness() {
            let members = shared.members.as_deref().filter(|_| has_accounts);
            let view = RadiusAvailability {
                measured_at: clock::since_boot(),
                servers: shared.radius.test_logins(config),
                silent_elsewhere: members.map_or_else(Vec::new, |members| silent_elsewhere(members, me)),
            };
            members
                .into_iter()
                .for_each(|members| SilentRadius { groups: view.silent_groups() }.send(members));
            shared.engine.radius_availability.store(Arc::new(view));
        }
        tokio::time::sleep(if has_accounts { INTERVAL } else { IDLE_INTERVAL }).await;
    }
}

/// A running member that reports nothing may have answers.
fn silent_elsewhere(members: &Members, me: NodeId) -> Vec<BTreeSet<String>> {
    let mut reports = SilentRadius::of_others(members);
    let others = members.group().all().into_iter().filter(|node| *node != me && !members.is_witness(*node));
    let of = |node| reports.remove(&node).map(|it| it.groups).or(members.is_alive(node).then(BTreeSet::new));
    others.filter_map(of).collect()
}
