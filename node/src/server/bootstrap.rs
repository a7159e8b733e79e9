//! Decides how a node with an empty data directory starts: it bootstraps the cluster together with all other
//! nodes, or joins a running cluster.
//!
//! The node queries the other nodes before it takes part in Raft. It uses separate connections and reopens
//! them periodically, because members report their membership history only when they connect.

use std::collections::{BTreeMap, BTreeSet};
use std::future::pending;
use std::sync::Arc;
use std::time::Duration;

use holdfast_cluster::NodeId;
use holdfast_cluster::replica::Lineage;
use holdfast_config::Config;
use holdfast_members::Members;
use holdfast_members::config_consistency::ConfigDigests;
use holdfast_members::joining::JoinRequest;
use holdfast_members::peers::{
    Frame, Hello, PeerEventHandler, PeerTransport, PeersConfig, PeersHandle, StartError, StoredMembership,
};
use holdfast_telemetry::metrics::Metrics;
use parking_lot::Mutex;
use tokio::time::{Instant, sleep};

use super::startup_status::StartupStatus;

/// How often this node reconnects to the other nodes while it waits to bootstrap or join. They report their
/// stored membership only on a new connection.
const RECONNECT_INTERVAL: Duration = Duration::from_secs(4);
const POLL_INTERVAL: Duration = Duration::from_millis(50);
const JOIN_REQUEST_INTERVAL: Duration = Duration::from_secs(1);

/// How this node must start, according to the membership history that the other nodes report.
#[derive(Clone, Debug, PartialEq, Eq)]
enum BootstrapDecision {
    /// This node is an initial member. The cluster is about to be bootstrapped, or already runs and expects
    /// this node.
    Bootstrap,
    /// The cluster runs without this node, so this node must join it.
    Join,
    /// This node has been an active member of the running cluster, so it has lost its disk.
    LostDisk,
    /// These nodes have not connected yet, and the cluster cannot be bootstrapped without them.
    Wait(Vec<NodeId>),
}

/// Returns `true` if the node must join a running cluster, and `false` if it is an initial member. Waits for
/// the other nodes without a timeout.
///
/// # Errors
/// The transport to the other members cannot be started.
pub(crate) async fn should_join(
    config: &Config,
    metrics: &Arc<Metrics>,
    waits: &StartupStatus,
) -> Result<bool, StartError> {
    let me = config.node.id;
    let listed = config.members.iter().map(|member| member.id);
    let others: BTreeSet<NodeId> = listed.filter(|node| *node != me).collect();
    loop {
        let boot = rand::random();
        let ours = ConfigDigests::of(config).encode();
        let fresh = Lineage { recovery_id: 0, fresh: true };
        let Some(peers) = PeersConfig::of(config, boot, ours, fresh, metrics.clone()) else {
            return Ok(false);
        };
        let reports = ReportedMemberships::default();
        let peers = PeerTransport::start(peers, reports.clone())?;
        let finding = wait_for_decision(config, boot, &others, &peers, &reports, waits).await;
        // `stop` blocks until the transport's thread has exited.
        let _ = tokio::task::spawn_blocking(move || peers.stop()).await;
        match finding {
            BootstrapDecision::Bootstrap => return Ok(false),
            BootstrapDecision::Join => return Ok(true),
            BootstrapDecision::LostDisk | BootstrapDecision::Wait(_) => {}
        }
    }
}

/// Evaluates the other nodes' reports for up to `RECONNECT_INTERVAL`. Returns early when the node can
/// bootstrap or join.
async fn wait_for_decision(
    config: &Config,
    boot: u64,
    others: &BTreeSet<NodeId>,
    peers: &PeersHandle,
    reports: &ReportedMemberships,
    waits: &StartupStatus,
) -> BootstrapDecision {
    let (me, until) = (config.node.id, Instant::now() + RECONNECT_INTERVAL);
    loop {
        let finding = match decide(me, others, &reports.snapshot()) {
            // No member would add this node again. `cluster_identity_check` refuses the start, and names the remedy.
            BootstrapDecision::LostDisk if !config.is_automatic() => BootstrapDecision::Bootstrap,
            finding => finding,
        };
        waits.set_wait_reason(finding.wait_reason(me));
        if finding == BootstrapDecision::LostDisk {
            let join = JoinRequest { boot, has_lost: true };
            peers.broadcast(&join.encode());
        }
        if matches!(finding, BootstrapDecision::Bootstrap | BootstrapDecision::Join)
            || Instant::now() >= until
        {
            return finding;
        }
        sleep(POLL_INTERVAL).await;
    }
}

fn decide(
    me: NodeId,
    others: &BTreeSet<NodeId>,
    reports: &BTreeMap<NodeId, StoredMembership>,
) -> BootstrapDecision {
    let missing = others.iter().filter(|node| !reports.contains_key(node));
    let mut running = reports.values().filter(|past| !past.group.is_empty()).peekable();
    if running.peek().is_none() {
        // A missing node may belong to an existing cluster, so bootstrapping needs a report from every node.
        let missing: Vec<NodeId> = missing.copied().collect();
        return match missing.is_empty() {
            true => BootstrapDecision::Bootstrap,
            false => BootstrapDecision::Wait(missing),
        };
    }
    let mut belongs = false;
    for past in running.filter(|past| past.group.contains(&me)) {
        // This node was only a learner (a non-voting member), so the cluster does not depend on its data.
        if past.learners.contains(&me) {
            return BootstrapDecision::Join;
        }
        belongs = true;
        if past.known.contains(&me) {
            return BootstrapDecision::LostDisk;
        }
    }
    match belongs {
        true => BootstrapDecision::Bootstrap,
        false => BootstrapDecision::Join,
    }
}

impl BootstrapDecision {
    /// Describes what the node is waiting for. Returns `None` if it can proceed.
    fn wait_reason(&self, me: NodeId) -> Option<String> {
        match self {
            Self::Bootstrap | Self::Join => None,
            Self::LostDisk => Some(format!(
                "its data directory is empty, but node {me} has run before, so its disk was lost. The other \
                 members remove this node and add it again automatically, provided that a majority of the \
                 members is running"
            )),
            Self::Wait(missing) => {
                let missing: Vec<String> = missing.iter().map(NodeId::to_string).collect();
                Some(format!(
                    "waiting to bootstrap the cluster, which requires all members to be running: node {} {} \
                     missing",
                    missing.join(", node "),
                    if missing.len() == 1 { "is" } else { "are" }
                ))
            }
        }
    }
}

/// Under `[cluster] automatic`, sends join requests periodically while this node is not a voter. Runs until
/// the future is dropped.
pub(crate) async fn send_join_requests(config: &Config, members: Option<&Arc<Members>>) -> ! {
    let (Some(members), node) = (members.filter(|_| config.is_automatic()), config.node.id) else {
        pending::<!>().await
    };
    loop {
        sleep(JOIN_REQUEST_INTERVAL).await;
        if !members.group().voters.contains(&node) || members.is_removed(node) {
            members.knock();
        }
    }
}

/// The stored cluster membership that each other node reported when it connected.
#[derive(Clone, Debug, Default)]
struct ReportedMemberships(Arc<Mutex<BTreeMap<NodeId, StoredMembership>>>);

impl ReportedMemberships {
    fn snapshot(&self) -> BTreeMap<NodeId, StoredMembership> {
        self.0.lock().clone()
    }
}

/// Only the Hello of each connection is used.
impl PeerEventHandler for ReportedMemberships {
    fn on_frame(&self, _from: NodeId, _frame: Frame) {}

    fn on_datagram(&self, _from: NodeId, _octets: Vec<u8>) {}

    fn on_up(&self, node: NodeId, hello: Hello) {
        let mut histories = self.0.lock();
        histories.insert(node, hello.past);
    }

    fn on_down(&self, _node: NodeId, _refused: bool) {}

    fn on_superseded(&self, _node: NodeId) {}
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns the decision of node 3 of 3. Each entry of `reported` has a reporting node, its Raft members, and
    /// the nodes that have run before.
    fn decision(reported: &[(u64, &[u64], &[u64])]) -> BootstrapDecision {
        decision_of_node(3, reported)
    }

    /// Returns the decision of node `me`. Nodes with an ID of 4 or higher are learners.
    fn decision_of_node(me: u64, reported: &[(u64, &[u64], &[u64])]) -> BootstrapDecision {
        let others = [1, 2].map(NodeId::new).into();
        let past = |group: &[u64], known: &[u64]| StoredMembership {
            group: NodeId::each(group.iter().copied()),
            known: NodeId::each(known.iter().copied()),
            learners: group.iter().filter(|id| **id > 3).map(|id| NodeId::new(*id)).collect(),
        };
        let reports = reported.iter().map(|(node, group, known)| (NodeId::new(*node), past(group, known)));
        decide(NodeId::new(me), &others, &reports.collect())
    }

    #[test]
    fn bootstraps_when_all_nodes_report_no_existing_cluster() {
        assert_eq!(decision(&[]), BootstrapDecision::Wait([1, 2].map(NodeId::new).into()), "alone");
        assert_eq!(decision(&[(2, &[], &[])]), BootstrapDecision::Wait(vec![NodeId::new(1)]));
        assert_eq!(decision(&[(1, &[], &[]), (2, &[], &[])]), BootstrapDecision::Bootstrap);
        assert_eq!(
            decision(&[(1, &[1, 2, 3], &[1])]),
            BootstrapDecision::Bootstrap,
            "the other nodes have just bootstrapped"
        );
    }

    #[test]
    fn new_removed_or_learner_node_joins() {
        assert_eq!(decision(&[(1, &[1, 2], &[1, 2])]), BootstrapDecision::Join);
        assert_eq!(decision(&[(1, &[1, 2], &[1, 2, 3])]), BootstrapDecision::Join, "this node was removed");
        let half_in = decision_of_node(4, &[(1, &[1, 2, 4], &[1, 2])]);
        assert_eq!(half_in, BootstrapDecision::Join, "this node stopped partway through joining");
    }

    #[test]
    fn known_member_without_data_is_detected_as_having_lost_its_disk() {
        assert_eq!(decision(&[(1, &[1, 2, 3], &[1, 2, 3])]), BootstrapDecision::LostDisk);
        assert_eq!(
            decision(&[(1, &[], &[]), (2, &[1, 2, 3], &[1, 2, 3])]),
            BootstrapDecision::LostDisk,
            "node 1 has also lost its disk"
        );
    }
}
