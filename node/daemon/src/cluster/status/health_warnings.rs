//! The warnings of `holdfast cluster status` about members that stall, and about timers that do not fit the round-trip
//! times.

use holdfast_api::NodeStatus;
use holdfast_cluster::Timers;
use holdfast_cluster::liveness::Health;
use holdfast_members::ClusterTiming;

/// The value of `health` in JSON.
pub(super) const fn name(health: Health) -> &'static str {
    match health {
        Health::Well => "well",
        Health::Unsteady => "unsteady",
        Health::Stalling => "stalling",
        Health::Hung => "hung",
    }
}

pub(super) fn stall_warning(node: &NodeStatus, health: Health) -> Option<String> {
    let what = match health {
        Health::Well | Health::Unsteady => return None,
        Health::Stalling => "stalls repeatedly",
        Health::Hung => "has a hung thread",
    };
    let groups = match node.groups {
        0 => "it gets no tunnel groups until it has recovered",
        _ => "it keeps its tunnel groups because no other node is healthier",
    };
    Some(format!(
        "node {} {what}; {groups}. Check its host for CPU throttling, CPU steal time, swapping and a slow \
         disk",
        node.id
    ))
}

/// Returns a warning if the failure timeout is too short for the round-trip times. The required timeout
/// includes a margin, so the warning appears before calls fail.
pub(super) fn failure_timeout_warning(timing: &ClusterTiming) -> Option<String> {
    let remedy = match () {
        () if timing.needed_timeout <= timing.timers.timeout() => return None,
        () if timing.needed_timeout > Timers::TIMEOUT_MAX => {
            "the members are too far apart, so move them closer together or check the network between them"
        }
        () => "the leader raises it as soon as the cluster has a quorum",
    };
    Some(format!(
        "the members need a failure timeout of {} ms, but the cluster uses {} ms, so new calls may fail; \
         {remedy}",
        timing.needed_timeout.as_millis(),
        timing.timers.timeout().as_millis()
    ))
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;

    #[test]
    fn timers_that_are_too_short_are_reported_with_the_reason() {
        let warning = |round_trip_ms| {
            let timing = ClusterTiming {
                needed_timeout: Timers::timeout_for(Duration::from_millis(round_trip_ms)),
                ..ClusterTiming::default()
            };
            failure_timeout_warning(&timing).unwrap_or_default()
        };
        assert_eq!(warning(45), "");
        assert!(warning(50).contains("the leader raises it"));
        assert!(warning(150).contains("of 800 ms, but the cluster uses 300 ms"));
        assert!(warning(500).contains("too far apart"));
    }
}
