//! Authorizes an authenticated subscriber: applies policies and limits, and assigns an address.
//!
//! An address is reserved here, before the session opens. The reservation is confirmed when the session table
//! stores the session as open ([`holdfast_runtime::table::forwarding`]), and the end of the session frees it.

use std::net::Ipv4Addr;
use std::sync::PoisonError;

use holdfast_aaa::address_conflict::DisplacedSession;
use holdfast_aaa::prefixes::SessionPrefixes;
use holdfast_aaa::{AllocationError, AllocationRequest, FixedAddressClaim};
use holdfast_cluster::records::{Prefix, Why};
use holdfast_lns::hold_down_transfer::ReusedPrefix;
use holdfast_lns::session::{AuthorizedLogin, LoginDenial};
use holdfast_lns::subscriber_profile::{AddressAssignment, SubscriberProfile};
use holdfast_planted_bugs::{Bug, is_planted};
use holdfast_ppp::AuthRequest;
use holdfast_protocol::{Group, SessionId, SessionIds, TunnelId};
use holdfast_runtime::messages::SessionCommand;
use holdfast_telemetry::logging::EscapedText;
use holdfast_telemetry::metrics::Counter;
use holdfast_telemetry::{names, throttled};
use tracing::span::EnteredSpan;

use super::{prefixes, profile_checks};
use crate::engine::ControlPlaneState;

const LOG_TARGET: &str = "holdfast::actors::subscriber";

/// The message for a subscriber who gets no address, whatever the cause.
const NO_ADDRESS: &str = "No address available";

/// Authenticates a local user, and finds an address. What is logged goes into `span`.
pub fn authenticate_local(
    shared: &ControlPlaneState,
    ids: SessionIds,
    request: &AuthRequest,
    span: impl Fn() -> EnteredSpan,
) -> Result<AuthorizedLogin, LoginDenial> {
    let open_sessions = |_: &str| profile_checks::other_sessions(shared, ids, &request.name);
    let result = shared.subscribers.users.load().judge(request, open_sessions);
    let granted = result.map_err(|rejection| {
        profile_checks::count_rejection(shared, &rejection);
        profile_checks::denial(&rejection)
    })?;
    grant(shared, ids, &request.name, granted, span)
}

/// Finds an address and prefixes for an authenticated subscriber, who sent `name`.
pub fn grant(
    shared: &ControlPlaneState,
    ids: SessionIds,
    name: &[u8],
    mut granted: SubscriberProfile,
    span: impl Fn() -> EnteredSpan,
) -> Result<AuthorizedLogin, LoginDenial> {
    // The session table stores the name as the subscriber sent it, so the pools must use that spelling too.
    granted.user = names::text(name);
    apply_policies(shared, name, &mut granted, &span)?;
    super::mppe::decide(shared, ids.0, &mut granted)?;
    let duplicate = super::login_rules::admit(shared, ids, name, &mut granted)?;
    profile_checks::check(shared, ids, &mut granted)?;
    let claim = FixedAddressClaim {
        user: &granted.user,
        session: ids,
        conflict: shared.config.load().ppp.address_conflict,
        horizon: horizon(shared),
    };
    let address = granted
        .ipv4
        .as_ref()
        .map(|assignment| assign(shared, claim, assignment));
    let (address, displaced) = address
        .transpose()
        .map_err(|error| no_address(shared, &error))?
        .unzip();
    let assigned = prefixes::assign(shared, claim, displaced.flatten(), &granted, &span);
    let prefixes = assigned.pair;
    if let (None, [None, None], Some(conflict)) = (address, prefixes, assigned.conflict) {
        shared.metrics.count(Counter::AddressTaken);
        return Err(LoginDenial::new(
            NO_ADDRESS,
            Why::AddressInUse,
            conflict.to_string(),
        ));
    }
    if let Some(displaced) = assigned.displaced.filter(|displaced| displaced.is_pending) {
        end_pending(shared, displaced.session);
    }
    let inherits = reused_networks(shared, &granted.user, address, prefixes);
    shared.metrics.count(Counter::AuthAccepted);
    let config = shared.config.load();
    let dns = if granted.dns.is_empty() {
        &config.ppp.dns
    } else {
        &granted.dns
    };
    let dns = [dns.first().copied(), dns.get(1).copied()];
    if granted.dns6.is_empty() {
        granted.dns6.clone_from(&config.ppp.dns6);
    }
    Ok(AuthorizedLogin {
        address,
        link_prefix: prefixes[0],
        delegated_prefix: prefixes[1],
        local: address
            .and_then(|address| config.gateway_for(address))
            .unwrap_or(Ipv4Addr::UNSPECIFIED),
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
    shared.order_session((tunnel, session), SessionCommand::Close(Why::Replaced));
}

/// Applies the policies that the profile names.
fn apply_policies(
    shared: &ControlPlaneState,
    name: &[u8],
    granted: &mut SubscriberProfile,
    span: &impl Fn() -> EnteredSpan,
) -> Result<(), LoginDenial> {
    let count = |unknown: &str| super::ignored_attributes::count_unknown_name(shared, unknown);
    let completed = shared.subscribers.policies.load().complete_login(granted);
    let unknown = completed.map_err(|unknown| {
        count(&unknown.0);
        LoginDenial::new("Service not available", Why::Misconfigured, unknown.to_string())
    })?;
    for unknown in unknown {
        let _span = span();
        count(&unknown);
        let fallback = &granted.service.policy;
        throttled!(warn, target: LOG_TARGET, user = %EscapedText(name), "the configuration has no [[policy]] or [[filter]] \
            {unknown:?}; the subscriber gets the fallback policy {fallback:?}");
    }
    Ok(())
}

/// Returns the session's address, and the session that loses this address, if any. The session keeps its current
/// address if that is still valid for the user.
fn assign(
    shared: &ControlPlaneState,
    claim: FixedAddressClaim<'_>,
    assignment: &AddressAssignment,
) -> Result<(Ipv4Addr, Option<DisplacedSession>), AllocationError> {
    let (key, user) = (claim.session, claim.user);
    let now = shared.now().monotonic;
    let mut pools = shared
        .subscribers
        .pools
        .lock()
        .unwrap_or_else(PoisonError::into_inner);
    let own = shared
        .directory
        .address_of(key)
        .filter(|address| pools.is_held_by(*address, user));
    let (address, displaced) = match (assignment, own) {
        (AddressAssignment::Fixed(address), _) => (*address, pools.reserve_fixed(now, *address, claim)?),
        (AddressAssignment::Pool(_), Some(address)) => (address, None),
        (AddressAssignment::Pool(pool), None) => {
            let published = shared.table.published();
            let is_own = |group| published.owner(group) == published.me();
            let request = allocation_request(shared, key, &is_own);
            (pools.reserve(now, pool.as_deref(), user, request)?, None)
        }
    };
    if let Some(displaced) = displaced.filter(|displaced| displaced.is_pending) {
        // Otherwise the end of the displaced session would cancel the reservation that now belongs to this
        // one.
        shared.directory.unreserve(displaced.session);
    }
    if let Some(earlier) = shared
        .directory
        .reserve(key, address)
        .filter(|earlier| *earlier != address)
    {
        pools.cancel(earlier);
    }
    Ok((address, displaced))
}

/// Describes the session to the pools, which pick an address or prefix for it.
pub fn allocation_request<'a>(
    shared: &ControlPlaneState,
    key: SessionIds,
    is_own: &'a dyn Fn(Group) -> bool,
) -> AllocationRequest<'a> {
    let (group, is_own): (_, &dyn Fn(Group) -> bool) = match is_planted(Bug::SliceShared) {
        true => (Group::new(0), &|_| true),
        false => (key.0.group(), is_own),
    };
    AllocationRequest {
        group,
        is_own,
        horizon: horizon(shared),
    }
}

/// The index of the last Raft log entry that every forwarding node has applied. See
/// [`AllocationRequest::horizon`].
fn horizon(shared: &ControlPlaneState) -> u64 {
    let members = shared.cluster.as_ref();
    members.map_or(u64::MAX, |members| members.horizon())
}

/// The subscriber's networks that the session table still reserves for their previous user (hold-down), if
/// that user's name differs, even only in spelling.
fn reused_networks(
    shared: &ControlPlaneState,
    user: &str,
    address: Option<Ipv4Addr>,
    pair: SessionPrefixes,
) -> Vec<ReusedPrefix> {
    let now = shared.now().monotonic;
    let from = |address| {
        let pools = shared
            .subscribers
            .pools
            .lock()
            .unwrap_or_else(PoisonError::into_inner);
        let from = pools.inherited_from(now, address, user)?;
        Some(ReusedPrefix {
            network: Prefix::host(address.into()),
            from: names::bytes(from),
        })
    };
    let address = address.and_then(from);
    let prefixes = prefixes::reused_prefixes(shared, user, pair);
    address.into_iter().chain(prefixes).collect()
}

/// Records that the table has rejected the address reserved for this session. The next attempt gets a different one.
pub fn address_refused(shared: &ControlPlaneState, tunnel: TunnelId, session: SessionId) {
    shared.metrics.count(Counter::AddressRefused);
    prefixes::refused(shared, tunnel, session);
    let now = shared.now().monotonic;
    let index = shared.table.published().applied();
    if let Some(address) = shared.directory.unreserve((tunnel, session)) {
        shared
            .subscribers
            .pools
            .lock()
            .unwrap_or_else(PoisonError::into_inner)
            .refused(now, index, address);
    }
}

/// Frees the address and prefixes that were reserved but never confirmed, when the session's actor stops.
pub fn release(shared: &ControlPlaneState, tunnel: TunnelId, session: SessionId) {
    prefixes::release(shared, tunnel, session);
    if let Some(address) = shared.directory.unreserve((tunnel, session)) {
        shared
            .subscribers
            .pools
            .lock()
            .unwrap_or_else(PoisonError::into_inner)
            .cancel(address);
    }
}
