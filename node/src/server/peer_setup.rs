//! Connects a node to the other members of its cluster.

use std::sync::Arc;

use holdfast_cluster::limits::{COMMAND_VERSION, MINIMUM_VERSION};
use holdfast_cluster::replica::{Lineage, Replica};
use holdfast_config::Config;
use holdfast_daemon::recovery::obsolete_data_dir::SupersededMarkerWriter;
use holdfast_io::InboundMessage;
use holdfast_members::config_consistency::{ConfigConsistencyChecker, ConfigDigests};
use holdfast_members::peers::{self, PeerTransport, PeersConfig, StoredMembership};
use holdfast_members::{Members, SharedPeerState, witnesses};
use holdfast_table::TableHandle;
use holdfast_table::thread::failure_detector::FailureDetector;
use holdfast_table::thread::incoming::PeerDispatcher;
use holdfast_telemetry::metrics::Metrics;
use tokio::sync::mpsc;

/// Connects this node to the other members. Returns `None` on a standalone node. Incoming messages are queued
/// until the table's thread and the shards run.
pub(crate) fn connect_to_members(
    config: &Config,
    boot: u64,
    past: StoredMembership,
    table: &TableHandle,
    shards: &[mpsc::Sender<InboundMessage>],
    lineage: Lineage,
    metrics: &Arc<Metrics>,
) -> Result<Option<Arc<Members>>, peers::StartError> {
    let Some(cluster) = &config.cluster else {
        return Ok(None);
    };
    let ours = ConfigDigests::of(config);
    let Some(mut peers) = PeersConfig::of(config, boot, ours.encode(), lineage, metrics.clone()) else {
        return Ok(None);
    };
    peers.hello.past = past;
    let agreements = ConfigConsistencyChecker::new(ours, (MINIMUM_VERSION, COMMAND_VERSION));
    let peer_state = Arc::new(SharedPeerState::new(agreements));
    let incoming = PeerDispatcher::new(table.clone(), shards.to_vec(), peer_state.clone(), metrics.clone());
    let incoming = SupersededMarkerWriter { events: incoming, data_dir: config.node.data_dir.clone() };
    Ok(Some(Arc::new(Members::new(
        PeerTransport::start(peers, incoming)?,
        witnesses(&config.members),
        cluster.isolation_limit,
        peer_state,
    ))))
}

/// Creates this node's failure detector. It monitors the members of the Raft group, which may differ from the
/// configured members.
pub(super) fn membership(
    config: &Config,
    boot: u64,
    members: &Arc<Members>,
    replica: &Replica,
    metrics: &Arc<Metrics>,
) -> FailureDetector {
    members.set_shortest_timeout(config);
    let (group, lineage) = (replica.members(), replica.lineage());
    FailureDetector::new(config.node.id, boot, members.clone(), group, lineage, metrics.clone())
}
