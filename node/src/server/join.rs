//! Connects a node to the other members of its cluster.

use std::sync::Arc;

use holdfast_cluster::limits::{COMMAND_VERSION, OLDEST_COMMAND_VERSION};
use holdfast_cluster::replica::{Lineage, Replica};
use holdfast_config::Config;
use holdfast_io::Inbound;
use holdfast_operator::recovery::obsolete::Marking;
use holdfast_runtime::members::config_consistency::{Agreement, Agreements};
use holdfast_runtime::members::{Heard, Members, witnesses};
use holdfast_runtime::peers::{self, Past, Peers, PeersConfig};
use holdfast_runtime::table::TableHandle;
use holdfast_runtime::table::thread::failure_detector::Membership;
use holdfast_runtime::table::thread::incoming::Incoming;
use holdfast_telemetry::metrics::Metrics;
use tokio::sync::mpsc;

/// Connects this node to the other members. Returns `None` on a standalone node. Incoming messages are queued
/// until the table's thread and the shards run.
pub fn join(
    config: &Config,
    boot: u64,
    past: Past,
    table: &TableHandle,
    shards: &[mpsc::Sender<Inbound>],
    lineage: Lineage,
    metrics: &Arc<Metrics>,
) -> Result<Option<Arc<Members>>, peers::StartError> {
    let Some(cluster) = &config.cluster else {
        return Ok(None);
    };
    let ours = Agreement::of(config);
    let Some(mut peers) = PeersConfig::of(config, boot, ours.encode(), lineage, metrics.clone()) else {
        return Ok(None);
    };
    peers.hello.past = past;
    let agreements = Agreements::new(ours, (OLDEST_COMMAND_VERSION, COMMAND_VERSION));
    let heard = Arc::new(Heard::new(agreements));
    let incoming = Incoming::new(table.clone(), shards.to_vec(), heard.clone(), metrics.clone());
    let incoming = Marking {
        events: incoming,
        data_dir: config.node.data_dir.clone(),
    };
    Ok(Some(Arc::new(Members::new(
        Peers::start(peers, incoming)?,
        witnesses(&config.members),
        cluster.isolation_limit,
        heard,
    ))))
}

/// Creates this node's failure detector. It monitors the members of the Raft group, which may differ from the
/// configured members.
pub fn membership(
    config: &Config,
    boot: u64,
    members: &Arc<Members>,
    replica: &Replica,
    metrics: &Arc<Metrics>,
) -> Membership {
    members.set_shortest_timeout(config);
    let (group, lineage) = (replica.members(), replica.lineage());
    Membership::new(
        config.node.id,
        boot,
        members.clone(),
        group,
        lineage,
        metrics.clone(),
    )
}
