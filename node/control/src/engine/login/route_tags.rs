//! Reports the route tags of a login that select no BGP community.

use std::cell::LazyCell;

use holdfast_config::AddressSpace;
use holdfast_lns::subscriber_profile::{Route, SubscriberProfile};
use holdfast_telemetry::metrics::Counter;
use holdfast_telemetry::throttled;

use crate::engine::ControlPlaneState;

pub(super) fn report(shared: &ControlPlaneState, space: AddressSpace<'_>, profile: &SubscriberProfile) {
    let pools = LazyCell::new(|| space.networks());
    for (Route { net, .. }, tag) in &profile.route_tags {
        let why = if space.config.anycast.as_ref().and_then(|anycast| anycast.metric_offset(*tag)).is_none() {
            "[anycast] communities does not list the tag"
        } else if pools.iter().chain(space.fixed_blocks()).any(|whole| whole.contains(net)) {
            "the route is announced only as part of a pool or of fixed_blocks"
        } else {
            continue;
        };
        shared.metrics.count(Counter::RouteTagsIgnored);
        throttled!(info, %net, tag, "a tagged route gets no BGP community, because {why}");
    }
}
