//! Checks a subscriber's profile before anything is reserved: the limits on sessions per user, routes and networks
//! outside the pools, and conflicts with reserved ranges or the addresses of members and of the LAC.
//!
//! Both the configuration and a RADIUS server can be wrong. The subscriber is then refused, and the log says what
//! cannot be assigned.

use holdfast_aaa::fixed_networks::{self, AssignmentError, NON_POOL_NETWORKS_MAX};
use holdfast_aaa::local_users;
use holdfast_cluster::records::Why;
use holdfast_config::AddressSpace;
use holdfast_config::values::reserved_networks::InfrastructureAddresses;
use holdfast_lns::session::LoginDenial;
use holdfast_lns::subscriber_profile::SubscriberProfile;
use holdfast_protocol::SessionIds;
use holdfast_telemetry::metrics::{Counter, Limit};
use holdfast_telemetry::names;

use super::sessions_per_user::{count_rejection, denial, other_sessions};
use crate::engine::ControlPlaneState;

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
            _ if profile.grant.identity.server_group.is_empty() => Why::Misconfigured,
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
    if fixed_networks::fixed(profile).next().is_none() {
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
    fixed_networks::route_netmask(space, &own, profile);
    fixed_networks::check(profile, &own)?;
    if shared.directory.outside() >= NON_POOL_NETWORKS_MAX && has_outside_network(space, profile) {
        return Err(AssignmentError::Outside);
    }
    Ok(())
}

fn has_outside_network(space: AddressSpace<'_>, profile: &SubscriberProfile) -> bool {
    let wholes = space.whole_networks();
    fixed_networks::fixed(profile).any(|net| !wholes.iter().any(|whole| whole.contains(&net)))
}
