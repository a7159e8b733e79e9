//! Decides when the XDP program may be attached to a NIC whose driver resets the link for that.
//!
//! | Situation | The program is attached |
//! |---|---|
//! | The node starts | Before the node votes, serves or announces routes. |
//! | Another member can take over | Under the restart lock, after the tunnels are handed over and the routes withdrawn. |
//! | No other node can take over | When no subscriber is online, or after `holdfast reload`. |
//!
//! The leader grants the restart lock, so that only one member at a time goes out of service.

use std::sync::Arc;
use std::time::Duration;

use holdfast_api::{ApiError, ClusterOperation, ErrorCode};
use holdfast_control::actors::context::NodeHandles;
use holdfast_io::Dataplane;
use holdfast_io::tasks::Task;
use holdfast_io::xdp::{ConfiguredAddresses, FastPath, LinksBeforeReset};
use holdfast_members::Members;
use tokio::task::spawn_blocking;
use tokio::time::{Instant, sleep, timeout};

use super::cluster::drain_and_rebalance::move_groups;
use super::cluster::{add_and_remove, rolling_restart};

const POLL_INTERVAL: Duration = Duration::from_millis(200);
/// How long to wait for the link's carrier to return. It is less than the 31 seconds after which a LAC gives
/// up a standalone node's tunnel.
const CARRIER_TIMEOUT: Duration = Duration::from_secs(15);
/// How long LACP and the routes may take after the carrier is back.
const OPEN_TIMEOUT: Duration = Duration::from_secs(5);
/// How long the routers get to move the traffic to other members.
const CONVERGENCE_DELAY: Duration = Duration::from_secs(2);
/// The time between two requests for the restart lock, and between two renewals.
const LOCK_REQUEST_INTERVAL: Duration = Duration::from_secs(1);
/// The leader delays its requests so that the other members go first, because its own link reset requires a
/// change of leader.
const LEADER_DELAY: Duration = Duration::from_secs(4);
/// The restart lock is renewed for at most this long, so that a member that stays unhealthy does not block
/// restarts.
const LOCK_HOLD_MAX: Duration = Duration::from_secs(120);
/// The delay after an attempt that had to be abandoned.
const RETRY_DELAY: Duration = Duration::from_secs(30);

/// Attaches the program to NICs that come into use while the node runs. Runs until its task is aborted.
/// `withdraw(true)` keeps the node's routes withdrawn until `withdraw(false)`.
pub async fn schedule(shared: Arc<NodeHandles>, withdraw: impl Fn(bool)) {
    let Some(fast) = shared.dataplane.fast() else {
        return;
    };
    while Task::essential("fast-path-attach").must_restart(attach_when_due(&shared, fast, &withdraw)).await {
        // The panic may have interrupted a reset of the links.
        withdraw(false);
        shared.members.iter().for_each(|members| members.set_resetting_links(false));
    }
}

async fn attach_when_due(shared: &NodeHandles, fast: &FastPath, withdraw: &impl Fn(bool)) {
    let mut config = shared.config.load_full();
    loop {
        sleep(POLL_INTERVAL).await;
        let is_requested = fast.take_retry_request();
        let before = std::mem::replace(&mut config, shared.config.load_full());
        if is_requested || !Arc::ptr_eq(&before, &config) {
            let expected = ConfiguredAddresses::of(&config);
            let apply = if is_requested { FastPath::retry } else { FastPath::reconfigure };
            blocking(&shared.dataplane, move |fast| apply(fast, expected)).await;
        }
        if fast.standing().pending.is_empty() || fast.is_broken() {
            continue;
        }
        match shared.members.as_deref().filter(|members| has_other_serving_member(shared, members)) {
            Some(members) => try_attach_under_lock(shared, members, fast, withdraw).await,
            None if is_requested || shared.directory.sessions() == 0 => attach(&shared.dataplane, log).await,
            None => fast.explain_pending(
                "no other node can take over, so this waits until no subscriber is online or until you run \
                 \"holdfast reload\""
                    .to_owned(),
            ),
        }
    }
}

/// Attaches the XDP program now, and waits until the links work again or the timeouts have passed. `report`
/// receives a progress message.
pub async fn attach(dataplane: &Dataplane, report: impl Fn(String)) {
    let Some(carriers) = blocking(dataplane, FastPath::attach).await.flatten() else {
        return;
    };
    let (carriers, fast) = (Arc::new(carriers), dataplane.fast().expect("XDP was just attached"));
    let names = carriers.reset.join(", ");
    report(format!("waiting for the link of {names} after attaching the XDP program"));
    let missing = wait_for_carrier(&carriers).await.join(", ");
    if !missing.is_empty() {
        let seconds = CARRIER_TIMEOUT.as_secs();
        return tracing::warn!(
            "fast path: {missing} still has no carrier after {seconds} s; continuing without it"
        );
    }
    // The fast path starts using a NIC when a next hop replies through it, which shows that the switch
    // forwards again.
    let until = Instant::now() + OPEN_TIMEOUT;
    let is_open = |name: &String| fast.standing().nics.contains(name);
    while !carriers.reset.iter().all(is_open) && Instant::now() < until {
        fast.wake();
        sleep(POLL_INTERVAL).await;
    }
    tracing::info!("fast path: the link of {names} is up");
}

/// Returns the interfaces that are still without a carrier.
async fn wait_for_carrier(carriers: &Arc<LinksBeforeReset>) -> Vec<String> {
    let until = Instant::now() + CARRIER_TIMEOUT;
    loop {
        // Sleep first, because a bond and its VLANs lose their carrier slightly later than the bond's NICs.
        sleep(POLL_INTERVAL).await;
        let carriers = carriers.clone();
        let missing = spawn_blocking(move || carriers.missing()).await.unwrap_or_default();
        if missing.is_empty() || Instant::now() >= until {
            return missing;
        }
    }
}

/// Whether the cluster has another member that serves subscribers, even if that member is down at the moment.
fn has_other_serving_member(shared: &NodeHandles, members: &Members) -> bool {
    let (me, group) = (shared.config.load().node.id, members.group());
    group.voters.iter().any(|node| *node != me && !members.is_witness(*node))
}

/// Requests the restart lock once, and attaches the XDP program if the lock is granted.
async fn try_attach_under_lock(
    shared: &NodeHandles,
    members: &Members,
    fast: &FastPath,
    withdraw: &impl Fn(bool),
) {
    let explain =
        |error: &ApiError| fast.explain_pending(format!("this node waits for its turn: {}", error.message));
    let leads = || shared.table.published().status().leader_id == shared.config.load().node.id;
    if leads() {
        sleep(LEADER_DELAY).await;
    }
    if let Err(error) = request_restart_lock(shared, members).await {
        explain(&error);
        return sleep(LOCK_REQUEST_INTERVAL).await;
    }
    if leads() {
        // The next leader has no record of this lock, so this node must request it again.
        add_and_remove::transfer_leadership(shared).await;
        return;
    }
    fast.explain_pending("this node is handing over its work first".to_owned());
    let renewals = async {
        let _ = timeout(LOCK_HOLD_MAX, renew_restart_lock(shared, members)).await;
        std::future::pending().await
    };
    let used = tokio::select! {
        used = drain_and_attach(shared, members, withdraw) => used,
        never = renewals => never,
    };
    if let Err(error) = used {
        tracing::warn!("fast path: attaching the XDP program is postponed: {}", error.message);
        explain(&error);
        sleep(RETRY_DELAY).await;
    }
}

/// Requests the restart lock, but only if another node is healthy. In a cluster of two, the leader always
/// grants the lock because a restart cannot wait for a better time. A link reset can wait.
async fn request_restart_lock(shared: &NodeHandles, members: &Members) -> Result<(), ApiError> {
    if !members.has_healthy_stand_in(shared.config.load().node.id) {
        return Err(ApiError::new(ErrorCode::NotYet, "no other node can serve subscribers at the moment"));
    }
    rolling_restart::acquire_lock_from_leader(shared, members).await
}

async fn renew_restart_lock(shared: &NodeHandles, members: &Members) {
    loop {
        sleep(LOCK_REQUEST_INTERVAL).await;
        // Errors can be ignored: the leader keeps the lock reserved while this node is unreachable.
        let _ = rolling_restart::acquire_lock_from_leader(shared, members).await;
    }
}

/// Drains this node, attaches the XDP program, and takes the groups back. A member that was already drained
/// stays drained.
async fn drain_and_attach(
    shared: &NodeHandles,
    members: &Members,
    withdraw: &impl Fn(bool),
) -> Result<(), ApiError> {
    let had_groups = owns_groups(shared);
    if had_groups {
        // Write a marker file, so that the next start takes the tunnel groups back if this process exits
        // first.
        rolling_restart::expect_share(&shared.config.load().node.data_dir);
    }
    members.set_resetting_links(true);
    let drained = drain_and_withdraw(shared, members, withdraw).await;
    if drained.is_ok() {
        attach(&shared.dataplane, log).await;
    }
    withdraw(false);
    members.set_resetting_links(false);
    if had_groups {
        rolling_restart::take_share(shared, members).await;
    }
    drained
}

async fn drain_and_withdraw(
    shared: &NodeHandles,
    members: &Members,
    withdraw: &impl Fn(bool),
) -> Result<(), ApiError> {
    let node = shared.config.load().node.id;
    // Do not drain a node without groups. It may have lost them because it stalled, and a drain would stop it
    // from taking them back when it recovers.
    let groups = match owns_groups(shared) {
        true => move_groups(shared, members, ClusterOperation::Drain { node }).await?,
        false => 0,
    };
    tracing::info!(
        groups,
        "fast path: handed over the tunnel groups; withdrawing the routes for a link reset"
    );
    withdraw(true);
    sleep(CONVERGENCE_DELAY).await;
    // The leader may have changed, or another member may have failed.
    request_restart_lock(shared, members).await?;
    match owns_groups(shared) {
        true => Err(ApiError::new(ErrorCode::NotYet, "this node was given tunnel groups again")),
        false => Ok(()),
    }
}

fn owns_groups(shared: &NodeHandles) -> bool {
    shared.table.published().own_groups().next().is_some()
}

fn log(text: String) {
    tracing::info!("fast path: {text}");
}

/// Runs a blocking call of the fast path. `None` if there is no fast path, or if the call has panicked.
async fn blocking<T: Send + 'static>(
    dataplane: &Dataplane,
    call: impl FnOnce(&FastPath) -> T + Send + 'static,
) -> Option<T> {
    let dataplane = dataplane.clone();
    spawn_blocking(move || dataplane.fast().map(call)).await.ok().flatten()
}
