//! Checks a subscriber's profile against what only a running node knows, before anything is reserved: the limits on
//! sessions per user and on networks outside the pools, and the addresses of the members and the LAC.

use holdfast_aaa::fixed_networks::{self, AssignmentError, NON_POOL_NETWORKS_MAX};
use holdfast_aaa::local_users;
use holdfast_cluster::records::{Why, WithheldCause};
use holdfast_config::AddressSpace;
use holdfast_config::values::reserved_networks::InfrastructureAddresses;
use holdfast_lns::session::LoginDenial;
use holdfast_lns::subscriber_profile::SubscriberProfile;
use holdfast_protocol::SessionIds;
use holdfast_table::indexes::directory::TunnelIndexEntry;
use holdfast_telemetry::metrics::{Counter, Limit};
use holdfast_telemetry::names;
use ipnet::IpNet;

use super::authorization::NO_SERVICE;
use super::sessions_per_user::{count_rejection, denial, other_sessions};
use crate::engine::ControlPlaneState;

/// # Errors
/// The user's session limit is reached, or the limit on networks, and the subscriber has such an IPv4 network.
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
    if shared.directory.outside() < NON_POOL_NETWORKS_MAX {
        return Ok(());
    }
    let wholes = space.whole_networks();
    let objection = |net: IpNet| {
        let is_outside = !wholes.iter().any(|whole| whole.contains(&net));
        is_outside
            .then(|| AssignmentError::Outside.to_string())
            .inspect(|_| shared.metrics.hit(Limit::OutsideNetworks))
    };
    profile.withhold_networks(WithheldCause::Limit, |net| objection(net.into()));
    fixed_networks::fixed(profile).find_map(objection).map_or(Ok(()), |why| {
        shared.metrics.count(Counter::GrantMisfit);
        Err(LoginDenial::new(NO_SERVICE, Why::CallRefused, why))
    })
}

/// Adds the addresses of the members and of the login's tunnel to those that no subscriber may have.
pub(super) fn with_peers(
    shared: &ControlPlaneState,
    tunnel: Option<&TunnelIndexEntry>,
    mut own: InfrastructureAddresses,
) -> InfrastructureAddresses {
    for address in shared.cluster.iter().flat_map(|members| members.addresses()) {
        own = own.and(address, "the address of a member");
    }
    if let Some(tunnel) = tunnel {
        own = own.and(tunnel.peer.ip(), "the LAC's address");
        if let Some(local) = tunnel.local {
            own = own.and(local.ip(), "the local address of the tunnel");
        }
    }
    own
}
