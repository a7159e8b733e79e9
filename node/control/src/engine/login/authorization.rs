//! Authorizes an authenticated subscriber: applies policies and limits, and assigns an address.
//!
//! An address is reserved here, before the session opens. The reservation is confirmed when the session table
//! stores the session as open ([`holdfast_table::forwarding`]), and the end of the session frees it.

mod ipv4_address;

use std::net::Ipv4Addr;

use holdfast_aaa::address_conflict::DisplacedSession;
use holdfast_aaa::policy::sources;
use holdfast_aaa::{AllocationError, FixedAddressClaim};
use holdfast_cluster::records::Why;
use holdfast_lns::rows::service_sources::Origin;
use holdfast_lns::session::{AuthorizedLogin, LoginDenial};
use holdfast_lns::subscriber_profile::SubscriberProfile;
use holdfast_ppp::AuthRequest;
use holdfast_protocol::SessionIds;
use holdfast_table::messages::SessionCommand;
use holdfast_telemetry::logging::EscapedText;
use holdfast_telemetry::metrics::Counter;
use holdfast_telemetry::{names, throttled};
use tracing::span::EnteredSpan;

use super::{ipv6_prefixes, profile_and_network_checks, sessions_per_user};
use crate::engine::ControlPlaneState;
pub(crate) use ipv4_address::release;
pub(crate) use ipv4_address::{address_refused, allocation_request};
use ipv4_address::{assign, horizon, reused_networks};

/// The message for a subscriber who gets no address, whatever the cause.
pub(super) const NO_ADDRESS: &str = "No address available";

/// Authenticates a local user, and finds an address. What is logged goes into `span`.
pub(crate) fn authenticate_local(
    shared: &ControlPlaneState,
    ids: SessionIds,
    request: &AuthRequest,
    span: impl Fn() -> EnteredSpan,
) -> Result<AuthorizedLogin, LoginDenial> {
    let open_sessions = |_: &str| sessions_per_user::other_sessions(shared, ids, &request.name);
    let result = shared.subscribers.users.load().judge(request, open_sessions);
    let granted = result.map_err(|rejection| {
        sessions_per_user::count_rejection(shared, &rejection);
        sessions_per_user::denial(&rejection)
    })?;
    grant(shared, ids, &request.name, granted, span)
}

/// Finds an address and prefixes for an authenticated subscriber, who sent `name`.
pub(crate) fn grant(
    shared: &ControlPlaneState,
    ids: SessionIds,
    name: &[u8],
    mut granted: SubscriberProfile,
    span: impl Fn() -> EnteredSpan,
) -> Result<AuthorizedLogin, LoginDenial> {
    // The session table stores the name as the subscriber sent it, so the pools must use that spelling too.
    granted.user = names::text(name);
    apply_policies(shared, name, &mut granted, &span)?;
    let config = shared.config.load();
    let space = super::vrf::admit(shared, &config, ids, name, &mut granted)?;
    super::mppe::decide(shared, ids.0, &mut granted)?;
    super::shared_addresses::admit(shared, ids, name, &mut granted)?;
    let duplicate = super::duplicate_logins::admit(shared, space, ids, name, &mut granted)?;
    profile_and_network_checks::check(shared, space, ids, &mut granted)?;
    super::route_tags::report(shared, space, &granted);
    let claim = FixedAddressClaim {
        user: &granted.user,
        session: ids,
        conflict: config.ppp.address_conflict,
        horizon: horizon(shared),
    };
    let address = granted.ipv4.as_ref().map(|assignment| assign(shared, space.id(), claim, assignment));
    let (address, displaced) = address.transpose().map_err(|error| no_address(shared, &error))?.unzip();
    let assigned = ipv6_prefixes::assign(shared, space, claim, displaced.flatten(), &granted, &span);
    let prefixes = assigned.pair;
    if let (None, [None, None], Some(conflict)) = (address, prefixes, assigned.conflict) {
        shared.metrics.count(Counter::AddressTaken);
        return Err(LoginDenial::new(NO_ADDRESS, Why::AddressInUse, conflict.to_string()));
    }
    if let Some(displaced) = assigned.displaced.filter(|displaced| displaced.is_pending) {
        end_pending(shared, displaced.session);
    }
    let inherits = reused_networks(shared, space.id(), &granted.user, address, prefixes);
    shared.metrics.count(if granted.grant.unverified.is_some() {
        Counter::UnverifiedLogins
    } else {
        Counter::AuthAccepted
    });
    let dns = if granted.dns.is_empty() { space.dns() } else { &granted.dns };
    let dns = [dns.first().copied(), dns.get(1).copied()];
    if granted.dns6.is_empty() {
        granted.dns6 = space.dns6().to_vec();
    }
    Ok(AuthorizedLogin {
        address,
        link_prefix: prefixes[0],
        delegated_prefix: prefixes[1],
        local: address.and_then(|address| space.gateway_for(address)).unwrap_or(Ipv4Addr::UNSPECIFIED),
        dns,
        replaces: assigned.displaced.map(DisplacedSession::key).or(duplicate),
        inherits,
        profile: granted,
    })
}

fn no_address(shared: &ControlPlaneState, error: &AllocationError) -> LoginDenial {
    let (counter, why) = match error {
        AllocationError::Taken { .. } => (Counter::AddressTaken, Why::AddressInUse),
        AllocationError::Resting { .. } => (Counter::AddressResting, Why::AddressInUse),
        AllocationError::Exhausted { waiting: true, .. } => (Counter::PoolWaiting, Why::NoFreeAddress),
        AllocationError::Exhausted { .. } => (Counter::PoolExhausted, Why::NoFreeAddress),
        AllocationError::Draining(_) | AllocationError::NoPool(_) => {
            (Counter::PoolExhausted, Why::Misconfigured)
        }
    };
    shared.metrics.count(counter);
    LoginDenial::new(NO_ADDRESS, why, error.to_string())
}

/// Ends a login at this node that is still negotiating, since a newer one has taken over its reservation.
fn end_pending(shared: &ControlPlaneState, (tunnel, session): SessionIds) {
    shared.command_session((tunnel, session), SessionCommand::Close(Why::Replaced));
}

/// Applies the policies that the profile names.
fn apply_policies(
    shared: &ControlPlaneState,
    name: &[u8],
    granted: &mut SubscriberProfile,
    span: &impl Fn() -> EnteredSpan,
) -> Result<(), LoginDenial> {
    let count = |unknown: &str| super::ignored_attribute_log::count_unknown_name(shared, unknown);
    let policies = shared.subscribers.policies.load();
    sources::store(
        &policies,
        granted,
        if granted.grant.unverified.is_some() { Origin::Lac } else { Origin::User },
    );
    let completed = policies.complete_login(granted);
    let unknown = completed.map_err(|unknown| {
        count(&unknown.0);
        LoginDenial::new("Service not available", Why::Misconfigured, unknown.to_string())
    })?;
    for unknown in unknown {
        let _span = span();
        count(&unknown);
        let fallback = &granted.grant.service.policy;
        throttled!(warn, user = %EscapedText(name), "the configuration has no [[policy]] or [[filter]] \
            {unknown:?}; the subscriber gets the fallback policy {fallback:?}");
    }
    Ok(())
}
