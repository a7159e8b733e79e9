//! Remembers, reports and clears the *shared networks* that
//! [`holdfast_runtime::table::indexes::shared_network_detection`] detects. Such a network comes from a
//! Framed-IP-Netmask but holds the addresses of several users, so it is routed to none of them.
//!
//! The session table stores these networks. Until an upgrade is finalized it cannot, so the members copy them
//! from each other's memory.

use std::sync::atomic::AtomicU64;
use std::sync::atomic::Ordering::Relaxed;
use std::sync::{Arc, OnceLock, Weak};
use std::time::Duration;

use holdfast_cluster::commands::ExtendedCommand;
use holdfast_cluster::limits::{SHARED_NETWORKS_FROM, SHARED_NETWORKS_MAX};
use holdfast_cluster::{NodeId, Verdict};
use holdfast_config::NetmaskRoutes;
use holdfast_control::actors::context::NodeHandles;
use holdfast_io::clock;
use holdfast_management::api::{ApiError, Condition, ConditionCode, ErrorCode};
use holdfast_runtime::table::ProposalReplyTarget;
use holdfast_runtime::table::indexes::shared_network_detection::key;
use holdfast_telemetry::metrics::Limit;
use ipnet::Ipv4Net;
use tokio::sync::oneshot;
use tokio::task::JoinSet;
use tokio::time::{sleep, timeout};

use crate::NodeBackend;
use crate::cluster::member_rpc::{MemberRequest, MemberRpc};

const LOG_TARGET: &str = "holdfast::operator::netmasks";

/// How often a node looks for networks to store, and how often it asks the other members for theirs instead.
const STORE_INTERVAL: Duration = Duration::from_millis(200);
const COPY_INTERVAL: Duration = Duration::from_secs(1);
/// Nothing is copied for this long after a network was cleared, because other members may not have cleared it yet.
const COPY_PAUSE: Duration = Duration::from_secs(10);
const COMMIT_TIMEOUT: Duration = Duration::from_secs(5);

/// The state of the exchange between the members.
#[derive(Debug, Default)]
pub struct SharedNetworkSync {
    members: OnceLock<Weak<MemberRpc>>,
    /// Until when nothing is copied from other members, in seconds since boot. See [`COPY_PAUSE`].
    paused_until_s: AtomicU64,
}

/// Stores the shared networks in the table, or copies them from the other members until that is possible.
/// Spawn it as a task.
pub(crate) async fn sync_shared_networks(all: Arc<MemberRpc>) {
    let shared = &all.backend.shared;
    all.backend.process.netmasks.members.get_or_init(|| Arc::downgrade(&all));
    while !can_store(shared) {
        let copying: JoinSet<_> = upgraded_peers(shared).map(|node| copy_from(all.clone(), node)).collect();
        copying.join_all().await;
        sleep(COPY_INTERVAL).await;
    }
    loop {
        let unstored = shared.directory.netmasks().unstored();
        // A node that is behind may have detected a network that has been cleared since.
        if !unstored.is_empty()
            && shared.table.published().caught_up()
            && commit(shared, ExtendedCommand::change_shared_networks(unstored, [])).await
        {
            tracing::info!(target: LOG_TARGET, "stored shared networks in the session table");
            if withheld(shared).len() >= SHARED_NETWORKS_MAX {
                shared.metrics.hit(Limit::SharedNetworks);
            }
        }
        sleep(STORE_INTERVAL).await;
    }
}

/// Returns the networks that are not routed to any subscriber, because several users share them.
pub(crate) fn withheld(shared: &NodeHandles) -> Vec<Ipv4Net> {
    shared.directory.netmasks().withheld().collect()
}

/// The warning about wide netmasks.
pub(crate) fn condition(shared: &NodeHandles) -> Option<Condition> {
    let netmasks = shared.directory.netmasks();
    let text = match shared.config.load().login.netmask_routes {
        Some(NetmaskRoutes::All) => return None,
        Some(NetmaskRoutes::Narrow | NetmaskRoutes::None) => format!(
            "a Framed-IP-Netmask still routes {} to a session that began before [login] netmask_routes was set; \
             disconnect that session",
            netmasks.routed().next()?
        ),
        None => format!(
            "RADIUS sends a Framed-IP-Netmask wider than /28, such as for {}, which gives one subscriber the traffic of \
             the whole network until a second user is online in it; set [login] netmask_routes to \"narrow\", or to \
             \"all\" if such networks belong to single subscribers",
            netmasks.routed().chain(netmasks.withheld()).next()?
        ),
    };
    Some(ConditionCode::WideNetmask.with(text))
}

/// Executes `holdfast clear-shared-network`.
pub(crate) async fn clear(backend: &NodeBackend, network: Ipv4Net) -> Result<(), ApiError> {
    let shared = &backend.shared;
    let error = |code, why: &str| ApiError::new(code, format!("cannot clear {network}: {why}"));
    if !shared.directory.netmasks().is_withheld(network) {
        return Err(error(ErrorCode::NotFound, "\"holdfast status\" does not list it as a shared network"));
    }
    if shared.directory.netmasks().is_contested(network) {
        let why =
            "several users are still online in it; correct their RADIUS replies and disconnect them first";
        return Err(error(ErrorCode::BadRequest, why));
    }
    let is_confirmed = match can_store(shared) {
        true => remove_from_table(shared, network).await,
        false => clear_on_peers(backend, network).await,
    };
    if !is_confirmed {
        let why =
            "the members did not confirm the change in time; see \"holdfast cluster status\", and try again";
        return Err(error(ErrorCode::Unavailable, why));
    }
    clear_here(backend, network);
    // Wait for the table's thread, so that the next command sees the result.
    shared.table.ask_soon(|_| ()).await;
    Ok(())
}

/// Removes a network from this node's memory.
pub(crate) fn clear_here(backend: &NodeBackend, network: Ipv4Net) {
    let until = clock::since_boot() + COPY_PAUSE;
    backend.process.netmasks.paused_until_s.store(until.as_secs(), Relaxed);
    backend.shared.directory.netmasks().clear(network);
}

/// The other members forget a network when it leaves the table, so one that was detected just now must enter it first.
async fn remove_from_table(shared: &NodeHandles, network: Ipv4Net) -> bool {
    let is_new = shared.directory.netmasks().unstored().contains(&key(network));
    (!is_new || commit(shared, ExtendedCommand::change_shared_networks([key(network)], [])).await)
        && commit(shared, ExtendedCommand::change_shared_networks([], [key(network)])).await
}

async fn clear_on_peers(backend: &NodeBackend, network: Ipv4Net) -> bool {
    let Some(all) = backend.process.netmasks.members.get().and_then(Weak::upgrade) else {
        return false;
    };
    for node in Vec::from_iter(upgraded_peers(&backend.shared)) {
        if all.ask::<()>(Some(node), MemberRequest::ClearSharedNetwork(network)).await.is_err() {
            return false;
        }
    }
    true
}

async fn copy_from(all: Arc<MemberRpc>, node: NodeId) {
    let networks: Vec<Ipv4Net> = all.ask(Some(node), MemberRequest::SharedNetworks).await.unwrap_or_default();
    let mut netmasks = all.backend.shared.directory.netmasks();
    if clock::since_boot().as_secs() >= all.backend.process.netmasks.paused_until_s.load(Relaxed) {
        networks.into_iter().for_each(|network| netmasks.adopt(network));
    }
}

/// Returns the connected members whose release supports shared networks.
fn upgraded_peers(shared: &NodeHandles) -> impl Iterator<Item = NodeId> {
    let peers = shared.members.iter().flat_map(|members| members.peers().status());
    peers.filter_map(|peer| {
        (peer.connected.is_some() && peer.hello?.newest_version >= SHARED_NETWORKS_FROM)
            .then_some(peer.member.id)
    })
}

fn can_store(shared: &NodeHandles) -> bool {
    shared.table.published().version() >= SHARED_NETWORKS_FROM
}

async fn commit(shared: &NodeHandles, command: ExtendedCommand) -> bool {
    let (waiter, verdict) = oneshot::channel();
    shared.table.propose_extended(ProposalReplyTarget::Waiter(waiter), command);
    matches!(timeout(COMMIT_TIMEOUT, verdict).await, Ok(Ok(Verdict::Accepted { .. })))
}
