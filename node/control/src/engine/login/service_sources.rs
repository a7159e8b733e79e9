//! Records where the rates and filters of a login come from.

use holdfast_aaa::policy::sources;
use holdfast_cluster::limits::SERVICE_SOURCES_FROM;
use holdfast_lns::rows::service_sources::Origin;
use holdfast_lns::subscriber_profile::SubscriberProfile;

use crate::engine::ControlPlaneState;

/// Must be called before the profile's policies are applied. `local` is the origin if RADIUS is not.
pub fn record(shared: &ControlPlaneState, profile: &mut SubscriberProfile, local: Origin) {
    if shared.table.published().version() >= SERVICE_SOURCES_FROM {
        let origin = if profile.identity.server_group.is_empty() { local } else { Origin::AccessAccept };
        profile.sources = sources::of_service(&shared.subscribers.policies.load(), &profile.service, origin);
    }
}
