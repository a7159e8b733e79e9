//! Follows changes of this node's configured role. A node that becomes a witness hands over its tunnels, and a node
//! that stops being a witness takes its share.

use std::sync::Arc;
use std::time::Duration;

use holdfast_cluster::NodeId;
use tokio::time::{Instant, sleep};

use super::cluster_orders::move_groups;
use super::turns;
use crate::actors::context::Shared;
use crate::api::ClusterOrder;
use crate::members::Members;

const LOG_TARGET: &str = "holdfast::operator::role";

/// How often it looks: what is handed over may come back from a node that does not know yet.
const LOOK: Duration = Duration::from_secs(1);
/// How long files may differ: a platform takes up to two minutes to bring them to all.
const AGREEMENT: Duration = Duration::from_secs(180);
/// After a hand-over that did not succeed.
const PAUSE: Duration = Duration::from_secs(10);

/// To be spawned; ends with the node.
pub async fn follow(shared: Arc<Shared>) {
    let Some(members) = &shared.members else { return };
    let node = shared.config.load().node.id;
    let mut was_witness = members.is_witness(node);
    let mut said = String::new();
    loop {
        sleep(LOOK).await;
        let is_witness = members.is_witness(node);
        if was_witness != is_witness {
            await_agreement(members).await;
        }
        if std::mem::replace(&mut was_witness, is_witness) && !is_witness {
            turns::expect_share(&shared.config.load().node.data_dir);
            turns::take_share(&shared, members).await;
        }
        if !is_witness || shared.table.published().own_groups().next().is_none() {
            continue;
        }
        match move_groups(&shared, members, ClusterOrder::Drain { node }).await {
            Ok(groups) => {
                said.clear();
                tracing::info!(
                    target: LOG_TARGET,
                    groups,
                    "this node has become a witness and has handed over its tunnels"
                );
            }
            Err(error) => {
                let text = error.to_string();
                if text != said {
                    tracing::warn!(
                        target: LOG_TARGET,
                        "this node is a witness but cannot hand over its tunnels, so it still serves them: \
                         {text}"
                    );
                }
                said = text;
                sleep(PAUSE).await;
            }
        }
    }
}

/// Until the others have the same `[[member]]`s: whoever does not know who serves would send tunnels back, or elsewhere. One with an older program
/// learns it at its next start, so it is not waited for without end.
async fn await_agreement(members: &Members) {
    let until = Instant::now() + AGREEMENT;
    let differs = |node: &NodeId| members.agreements().has_other_members(*node);
    while members.alive().iter().any(differs) && Instant::now() < until {
        sleep(LOOK).await;
    }
}
