//! Checks a subscriber's profile before anything is reserved: the limits on sessions per user, routes and networks
//! outside the pools, and conflicts with reserved ranges or the addresses of members and of the LAC.
//!
//! Both the configuration and a RADIUS server can be wrong. The subscriber is then refused, and the log says what
//! cannot be assigned.

use holdfast_aaa::local_users;
use holdfast_cluster::records::Why;
use holdfast_config::AddressSpace;
use holdfast_config::values::reserved_networks::{
    self, AssignmentError, InfrastructureAddresses, NON_POOL_NETWORKS_MAX,
};
use holdfast_lns::rows::netmask;
use holdfast_lns::session::LoginDenial;
use holdfast_lns::subscriber_profile::SubscriberProfile;
use holdfast_protocol::SessionIds;
use holdfast_telemetry::metrics::{Counter, Limit};
use holdfast_telemetry::{names, throttled};

use super::sessions_per_user::{count_rejection, denial, other_sessions};
use crate::engine::ControlPlaneState;

const LOG_TARGET: &str = "holdfast::actors::claims";

/// Checks the profile. The network of a Framed-IP-Netmask becomes a route if it can belong exclusively to this
/// subscriber.
///
/// # Errors
/// The session limit is reached, or a network cannot be assigned.
pub(crate) fn check(
    shared: &ControlPlaneState,
    space: AddressSpace<'_>,
    ids: SessionIds,
    profile: &mut SubscriberProfile,
) -> Result<(), LoginDenial> {
    let open = |user: &str| other_sessions(shared, ids, &names::bytes(user));
    if let Err(rejection) = local_users::check_session_limit(profile, open) {
        count_rejection(shared, &rejection);
        return Err(denial(&rejection));
    }
    check_networks(shared, space, ids, profile).map_err(|error| {
        shared.metrics.count(Counter::GrantMisfit);
        let why = match error {
            AssignmentError::Outside => {
                shared.metrics.hit(Limit::OutsideNetworks);
                Why::CallRefused
            }
            _ if profile.identity.server_group.is_empty() => Why::Misconfigured,
            _ => Why::RadiusUnusable,
        };
        LoginDenial::new("Service not available", why, error.to_string())
    })
}

fn check_networks(
    shared: &ControlPlaneState,
    space: AddressSpace<'_>,
    ids: SessionIds,
    profile: &mut SubscriberProfile,
) -> Result<(), AssignmentError> {
    if reserved_networks::fixed(profile).next().is_none() {
        return Ok(());
    }
    let mut own = InfrastructureAddresses::in_space(space);
    // Members and LACs are in the default VRF.
    let is_default = space.vrf.is_none();
    let members = shared.cluster.as_ref().filter(|_| is_default).map(|members| members.addresses());
    for address in members.into_iter().flatten() {
        own = own.and(address, "the address of a member");
    }
    if let Some(tunnel) = shared.directory.tunnel(ids.0).filter(|_| is_default) {
        own = own.and(tunnel.peer.ip(), "the LAC's address");
        if let Some(local) = tunnel.local {
            own = own.and(local.ip(), "the local address of the tunnel");
        }
    }
    route_netmask(shared, space, &own, profile);
    reserved_networks::check(profile, &own)?;
    if shared.directory.outside() >= NON_POOL_NETWORKS_MAX && has_outside_network(space, profile) {
        return Err(AssignmentError::Outside);
    }
    Ok(())
}

/// Turns a Framed-IP-Netmask into a route. A network that is known to contain several users is not stored
/// with the session, so that members of an older release do not route it either.
fn route_netmask(
    shared: &ControlPlaneState,
    space: AddressSpace<'_>,
    own: &InfrastructureAddresses,
    profile: &mut SubscriberProfile,
) {
    let Some(network) = profile.network.take() else {
        return;
    };
    let Some(route) = reserved_networks::route_of_netmask(space, own, network) else {
        return;
    };
    if space.config.login.netmask_routes.is_none() && netmask::is_wide(network) {
        if shared.directory.netmasks().is_withheld(network) {
            return;
        }
        throttled!(warn, target: LOG_TARGET, %network, "RADIUS sent a Framed-IP-Netmask wider than /28, which routes the whole network to one \
            subscriber until a second user is online in it; set [login] netmask_routes");
    }
    // In a VRF, the route is stored like a Framed-Route, which a shared network of the default VRF cannot withdraw.
    profile.network = space.vrf.is_none().then_some(network);
    profile.routes.push(route);
}

fn has_outside_network(space: AddressSpace<'_>, profile: &SubscriberProfile) -> bool {
    let wholes = space.whole_networks();
    reserved_networks::fixed(profile).any(|net| !wholes.iter().any(|whole| whole.contains(&net)))
}
