//! Ranks the servers for a request, by health, server group and priority.

use std::time::Duration;

use super::RadiusRequest;
use super::dead_server_detection::Health;
use super::endpoint::Endpoint;

/// Sort key for server selection, lowest first: the health class, and then the order within that class.
pub(super) type ServerSortKey = (u8, usize, u64, u64);

/// Returns whether a server has the request's purpose and belongs to one of its groups.
pub(super) fn serves(request: &RadiusRequest, endpoint: &Endpoint) -> bool {
    let settings = &endpoint.settings;
    settings.purpose == request.purpose && request.groups.iter().any(|group| **group == *settings.group)
}

pub(super) fn rank(now: Duration, request: &RadiusRequest, endpoint: &Endpoint) -> ServerSortKey {
    let settings = &endpoint.settings;
    let group = request.groups.iter().position(|group| **group == *settings.group).unwrap_or(usize::MAX);
    let in_order = |class| (class, group, u64::from(settings.priority), endpoint.sent);
    let dead_time = settings.trial_delay();
    match endpoint.health {
        Health::Alive => in_order(0),
        health @ Health::Dead { .. } if health.may_be_tried(now, dead_time) => in_order(0),
        // As with a dead server, one request tests whether the server has recovered.
        Health::Suspect if dead_time.is_some_and(|time| now >= endpoint.last_request + time) => in_order(0),
        Health::Suspect => in_order(1),
        Health::Dead { since } | Health::Trial { since } => {
            (2, 0, u64::try_from(since.as_micros()).unwrap_or(u64::MAX), 0)
        }
    }
}
