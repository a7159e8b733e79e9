//! Decides how a node with an empty data directory starts under `[cluster] automatic`: it bootstraps the
//! cluster together with the other nodes, or joins a running cluster.
//!
//! The node queries the other nodes before it takes part in Raft. It uses separate connections and reopens
//! them periodically, because members report their membership history only when they connect.

use std::collections::{BTreeMap, BTreeSet};
use std::convert::Infallible;
use std::future::pending;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use holdfast_cluster::NodeId;
use holdfast_cluster::replica::Lineage;
use holdfast_config::Config;
use holdfast_runtime::members::Members;
use holdfast_runtime::members::config_consistency::Agreement;
use holdfast_runtime::members::joining::Knock;
use holdfast_runtime::peers::{Frame, Hello, Past, PeerEvents, Peers, PeersConfig, PeersHandle, StartError};
use holdfast_telemetry::metrics::Metrics;
use tokio::time::{Instant, sleep};

use super::startup_status::Waits;

/// How often the connections are reopened.
const ROUND: Duration = Duration::from_secs(4);
const LOOK: Duration = Duration::from_millis(50);
const KNOCK: Duration = Duration::from_secs(1);

/// How this node must start, according to the membership history that the other nodes report.
#[derive(Clone, Debug, PartialEq, Eq)]
enum Finding {
    /// This node is an initial member. The cluster is about to be bootstrapped, or already runs and expects
    /// this node.
    Founds,
    /// The cluster runs without this node, so this node must join it.
    Joins,
    /// This node has been an active member of the running cluster, so it has lost its disk.
    HasLost,
    /// These nodes have not connected yet, and the cluster cannot be bootstrapped without them.
    Waits(Vec<NodeId>),
}

/// Returns `true` if the node must join a running cluster, and `false` if it is an initial member. Waits for
/// the other nodes without a timeout.
///
/// # Errors
/// The transport to the other members cannot be started.
pub async fn joins(config: &Config, metrics: &Arc<Metrics>, waits: &Waits) -> Result<bool, StartError> {
    let me = config.node.id;
    let listed = config.members.iter().map(|member| member.id);
    let others: BTreeSet<NodeId> = listed.filter(|node| *node != me).collect();
    loop {
        let boot = rand::random();
        let ours = Agreement::of(config).encode();
        let fresh = Lineage {
            generation: 0,
            fresh: true,
        };
        let Some(peers) = PeersConfig::of(config, boot, ours, fresh, metrics.clone()) else {
            return Ok(false);
        };
        let heard = Heard::default();
        let peers = Peers::start(peers, heard.clone())?;
        let finding = ask(me, boot, &others, &peers, &heard, waits).await;
        // `stop` blocks until the transport's thread has exited.
        let _ = tokio::task::spawn_blocking(move || peers.stop()).await;
        match finding {
            Finding::Founds => return Ok(false),
            Finding::Joins => return Ok(true),
            Finding::HasLost | Finding::Waits(_) => {}
        }
    }
}

/// Evaluates the other nodes' reports for up to `ROUND`. Returns early when the node can bootstrap or join.
async fn ask(
    me: NodeId,
    boot: u64,
    others: &BTreeSet<NodeId>,
    peers: &PeersHandle,
    heard: &Heard,
    waits: &Waits,
) -> Finding {
    let until = Instant::now() + ROUND;
    loop {
        let finding = judge(me, others, &heard.pasts());
        waits.say(finding.waits_for(me));
        if finding == Finding::HasLost {
            let knock = Knock { boot, has_lost: true };
            peers.order_all(&knock.encode());
        }
        if matches!(finding, Finding::Founds | Finding::Joins) || Instant::now() >= until {
            return finding;
        }
        sleep(LOOK).await;
    }
}

fn judge(me: NodeId, others: &BTreeSet<NodeId>, heard: &BTreeMap<NodeId, Past>) -> Finding {
    let missing = others.iter().filter(|node| !heard.contains_key(node));
    let mut running = heard.values().filter(|past| !past.group.is_empty()).peekable();
    if running.peek().is_none() {
        // A missing node may belong to an existing cluster, so bootstrapping needs a report from every node.
        let missing: Vec<NodeId> = missing.copied().collect();
        return match missing.is_empty() {
            true => Finding::Founds,
            false => Finding::Waits(missing),
        };
    }
    let mut belongs = false;
    for past in running.filter(|past| past.group.contains(&me)) {
        // This node was only a learner, so the cluster does not depend on its data.
        if past.learners.contains(&me) {
            return Finding::Joins;
        }
        belongs = true;
        if past.known.contains(&me) {
            return Finding::HasLost;
        }
    }
    match belongs {
        true => Finding::Founds,
        false => Finding::Joins,
    }
}

impl Finding {
    /// Describes what the node is waiting for. Returns `None` if it can proceed.
    fn waits_for(&self, me: NodeId) -> Option<String> {
        match self {
            Self::Founds | Self::Joins => None,
            Self::HasLost => Some(format!(
                "its data directory is empty, but node {me} has run before, so its disk was lost. The other \
                 members remove this node and add it again automatically, provided that a majority of the \
                 members is running"
            )),
            Self::Waits(missing) => {
                let missing: Vec<String> = missing.iter().map(NodeId::to_string).collect();
                Some(format!(
                    "waiting to bootstrap the cluster, which requires all members to be running: node {} is \
                     missing",
                    missing.join(", node ")
                ))
            }
        }
    }
}

/// Under `[cluster] automatic`, sends join requests periodically while this node is not a voter. Runs until
/// the future is dropped.
pub async fn knock(config: &Config, members: Option<&Arc<Members>>) -> Infallible {
    let (Some(members), node) = (members.filter(|_| config.is_automatic()), config.node.id) else {
        return pending().await;
    };
    loop {
        sleep(KNOCK).await;
        if !members.group().voters.contains(&node) || members.is_removed(node) {
            members.knock();
        }
    }
}

/// The membership history that each node reported when it connected.
#[derive(Clone, Debug, Default)]
struct Heard(Arc<Mutex<BTreeMap<NodeId, Past>>>);

impl Heard {
    fn pasts(&self) -> BTreeMap<NodeId, Past> {
        self.0.lock().expect("nothing panics with the map locked").clone()
    }
}

/// Only the Hello of each connection is used.
impl PeerEvents for Heard {
    fn on_frame(&self, _from: NodeId, _frame: Frame) {}

    fn on_datagram(&self, _from: NodeId, _octets: Vec<u8>) {}

    fn on_up(&self, node: NodeId, hello: Hello) {
        let mut pasts = self.0.lock().expect("nothing panics with the map locked");
        pasts.insert(node, hello.past);
    }

    fn on_down(&self, _node: NodeId, _refused: bool) {}

    fn on_superseded(&self, _node: NodeId) {}
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns the decision of node 3 of 3. Each entry of `said` has a reporting node, its Raft members, and
    /// the nodes that have run before.
    fn finds(said: &[(u64, &[u64], &[u64])]) -> Finding {
        finds_as(3, said)
    }

    /// Returns the decision of node `me`. Nodes with an ID of 4 or higher are learners.
    fn finds_as(me: u64, said: &[(u64, &[u64], &[u64])]) -> Finding {
        let others = [1, 2].map(NodeId::new).into();
        let past = |group: &[u64], known: &[u64]| Past {
            group: NodeId::each(group.iter().copied()),
            known: NodeId::each(known.iter().copied()),
            learners: group
                .iter()
                .filter(|id| **id > 3)
                .map(|id| NodeId::new(*id))
                .collect(),
        };
        let heard = said
            .iter()
            .map(|(node, group, known)| (NodeId::new(*node), past(group, known)));
        judge(NodeId::new(me), &others, &heard.collect())
    }

    #[test]
    fn a_cluster_is_founded_when_all_are_there_and_none_remembers_one() {
        assert_eq!(
            finds(&[]),
            Finding::Waits([1, 2].map(NodeId::new).into()),
            "alone"
        );
        assert_eq!(finds(&[(2, &[], &[])]), Finding::Waits(vec![NodeId::new(1)]));
        assert_eq!(finds(&[(1, &[], &[]), (2, &[], &[])]), Finding::Founds);
        assert_eq!(
            finds(&[(1, &[1, 2, 3], &[1])]),
            Finding::Founds,
            "the others have just begun"
        );
    }

    #[test]
    fn who_was_never_part_of_it_joins() {
        assert_eq!(finds(&[(1, &[1, 2], &[1, 2])]), Finding::Joins);
        assert_eq!(
            finds(&[(1, &[1, 2], &[1, 2, 3])]),
            Finding::Joins,
            "it was removed"
        );
        let half_in = finds_as(4, &[(1, &[1, 2, 4], &[1, 2])]);
        assert_eq!(
            half_in,
            Finding::Joins,
            "it got half of the table before it ended"
        );
    }

    #[test]
    fn who_was_part_of_it_has_lost_its_disk() {
        assert_eq!(finds(&[(1, &[1, 2, 3], &[1, 2, 3])]), Finding::HasLost);
        assert_eq!(
            finds(&[(1, &[], &[]), (2, &[1, 2, 3], &[1, 2, 3])]),
            Finding::HasLost,
            "node 1 has lost its own as well"
        );
    }
}
