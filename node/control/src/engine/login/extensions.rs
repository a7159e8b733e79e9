//! Completes the values that a login stores with its session.

use holdfast_aaa::policy::sources;
use holdfast_lns::rows::service_sources::{Origin, to_entry};
use holdfast_lns::subscriber_profile::SubscriberProfile;

use crate::engine::ControlPlaneState;

/// Adds the sources of the rates and filters. It must be called before the
/// profile's policies are applied. `local` is the origin if RADIUS is not.
pub(crate) fn complete(shared: &ControlPlaneState, profile: &mut SubscriberProfile, local: Origin) {
    let origin = if profile.identity.server_group.is_empty() { local } else { Origin::AccessAccept };
    let sources = sources::of_service(&shared.subscribers.policies.load(), &profile.service, origin);
    to_entry(sources).iter().for_each(|entry| profile.extensions.set(entry));
}
