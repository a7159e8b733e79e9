//! Reports the route tags of a login that select no BGP community.

use std::cell::LazyCell;

use holdfast_cluster::limits::ROUTE_TAGS_FROM;
use holdfast_config::AddressSpace;
use holdfast_lns::subscriber_profile::{Route, SubscriberProfile};
use holdfast_telemetry::metrics::Counter;
use holdfast_telemetry::throttled;

use crate::engine::ControlPlaneState;

/// Also removes the tags while the session table cannot store them. Earlier releases accept such logins too.
pub(super) fn admit(shared: &ControlPlaneState, space: AddressSpace<'_>, profile: &mut SubscriberProfile) {
    let can_store = shared.table.published().version() >= ROUTE_TAGS_FROM;
    let pools = LazyCell::new(|| space.networks());
    for (Route { net, .. }, tag) in &profile.route_tags {
        let why = if space.config.anycast.as_ref().and_then(|anycast| anycast.metric_offset(*tag)).is_none() {
            "[anycast] communities does not list the tag"
        } else if !can_store {
            "the upgrade is not finalized"
        } else if pools.iter().chain(space.fixed_blocks()).any(|whole| whole.contains(net)) {
            "the route is announced only as part of a pool or of fixed_blocks"
        } else {
            continue;
        };
        shared.metrics.count(Counter::RouteTagsIgnored);
        throttled!(info, %net, tag, "a tagged route gets no BGP community, because {why}");
    }
    profile.route_tags.retain(|_| can_store);
}
