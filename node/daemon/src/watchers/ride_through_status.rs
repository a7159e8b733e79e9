//! Gathers the inputs of the [ride-through decision](holdfast_lns::ride_through::decision), which is whether
//! a node without a quorum keeps its tunnels alive, and describes the result to operators. It runs on the
//! health monitor's thread, because the session table's thread may hang.

use std::time::Duration;

use holdfast_api::frontend::human;
use holdfast_api::{Condition, ConditionCode};
use holdfast_cluster::liveness::Health;
use holdfast_io::{Dataplane, clock};
use holdfast_lns::ride_through::decision::{
    ForwardedPacketCounts, NoRideThroughReason, RideThroughDecider, RideThroughInputs, RideThroughMode,
};
use holdfast_table::RuntimeHandles;
use holdfast_telemetry::metrics::Counter;

/// Decides whether the node rides through, publishes the decision, and logs any change.
pub(super) fn check(decider: &mut RideThroughDecider, common: &RuntimeHandles, health: Health) {
    let Some(members) = &common.members else { return };
    let (published, config) = (common.table.published(), common.config.load());
    let seen = RideThroughInputs {
        is_configured: config.cluster.as_ref().is_some_and(|cluster| cluster.ride_through),
        health,
        ..members.observe(published.me())
    };
    let decision = decider.decide(clock::since_boot(), &seen, || forwarded(&common.dataplane));
    let mode = decision.mode;
    match (published.ride_through.decide(decision), mode) {
        (RideThroughMode::Riding { .. }, RideThroughMode::Riding { .. }) => {}
        (RideThroughMode::Riding { .. }, RideThroughMode::Normal) => {
            tracing::info!("ride-through has ended: the cluster is working again")
        }
        (before, _) if before != mode => {
            common
                .metrics
                .add(Counter::RideThroughs, u64::from(matches!(mode, RideThroughMode::Riding { .. })));
            condition(common).inspect(|condition| tracing::warn!("{}", condition.text));
        }
        _ => {}
    }
}

/// Returns the remaining ride-through time, or `None` if this node is not riding through.
pub fn remaining(common: &RuntimeHandles) -> Option<Duration> {
    match common.table.published().ride_through.decision().mode {
        RideThroughMode::Riding { until } => {
            Some(Duration::from_secs(until.checked_sub(clock::since_boot())?.as_secs() + 1))
        }
        RideThroughMode::Normal | RideThroughMode::Unable(_) => None,
    }
}

/// Returns a status warning if this node is riding through, or has lost its quorum and cannot ride through.
pub fn condition(common: &RuntimeHandles) -> Option<Condition> {
    let mut condition = describe(common)?;
    let sessions = common.directory.sessions() as u64;
    condition.text += &format!(". The cluster last had {}", human::count(sessions, "session"));
    condition.subscribers = Some(sessions);
    Some(condition)
}

fn describe(common: &RuntimeHandles) -> Option<Condition> {
    if let RideThroughMode::Unable(reason) = common.table.published().ride_through.decision().mode {
        return Some(ConditionCode::NoRideThrough.with(format!(
            "this node cannot ride through the loss of its quorum, because {}. LACs give up the tunnels that no other \
             node serves after about 31 seconds; restore a quorum",
            cause(reason)
        )));
    }
    let remedy = match common.table.published().frozen() {
        Some(_) => "restart the frozen members one at a time",
        None => {
            "do not restart this node. If the other members are powered off and cannot return in time, see \
                 \"holdfast cluster promote\""
        }
    };
    Some(ConditionCode::RidingThrough.with(format!(
        "this node is riding through the loss of its quorum for another {}: established sessions stay online, but new \
         calls fail. Restore a quorum before then; {remedy}",
        human::duration(remaining(common)?.as_secs())
    )))
}

const fn cause(reason: NoRideThroughReason) -> &'static str {
    match reason {
        NoRideThroughReason::SwitchedOff => "[cluster] ride_through is false",
        NoRideThroughReason::Expired => {
            "the outage has lasted longer than [cluster] isolation_limit or two hours"
        }
        NoRideThroughReason::NoRoute => "it has no route to the LACs or to the core",
        NoRideThroughReason::UpstreamOnly => {
            "it gets no traffic from the core, which suggests that the other members are working"
        }
    }
}

fn forwarded(dataplane: &Dataplane) -> ForwardedPacketCounts {
    let (fast, slow) = (dataplane.fast().map(|fast| fast.counted()).unwrap_or_default(), dataplane.totals());
    ForwardedPacketCounts {
        upstream: fast.up + slow.iter().map(|shard| shard.uplink).sum::<u64>(),
        downstream: fast.down + slow.iter().map(|shard| shard.downlink).sum::<u64>(),
    }
}
