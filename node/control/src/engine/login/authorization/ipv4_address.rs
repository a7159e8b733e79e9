//! Reserves and releases the IPv4 address of a subscriber.

use std::net::{IpAddr, Ipv4Addr};

use holdfast_aaa::address_conflict::DisplacedSession;
use holdfast_aaa::{AllocationError, AllocationRequest, FixedAddressClaim};
use holdfast_cluster::records::Prefix;
use holdfast_dataplane::vrf::VrfId;
use holdfast_lns::hold_down_transfer::ReusedPrefix;
use holdfast_lns::session::AuthorizedLogin;
use holdfast_lns::subscriber_profile::AddressAssignment;
use holdfast_planted_bugs::{Bug, is_planted};
use holdfast_protocol::{Group, SessionIds};
use holdfast_telemetry::metrics::Counter;
use holdfast_telemetry::names;

use crate::engine::ControlPlaneState;
use crate::engine::login::{ipv6_prefixes, shared_addresses};

/// Returns the session's address, and the session that loses this address, if any. The session keeps its current
/// address if that is still valid for the user.
pub(super) fn assign(
    shared: &ControlPlaneState,
    vrf: VrfId,
    claim: FixedAddressClaim<'_>,
    assignment: &AddressAssignment,
) -> Result<(Ipv4Addr, Option<DisplacedSession>), AllocationError> {
    let (key, user) = (claim.session, claim.user);
    let now = shared.now().monotonic;
    let mut all = shared.subscribers.lock_pools();
    let pools = all.of(vrf);
    let joins =
        |address| shared_addresses::joins(shared, key, IpAddr::V4(address).into(), pools.claimant(address));
    let own = shared
        .directory
        .address_of(key)
        .filter(|address| pools.is_held_by(*address, user))
        .filter(|address| shared.directory.holders_in(vrf, *address).iter().all(|holder| *holder == key));
    let (address, displaced) = match (assignment, own) {
        (AddressAssignment::Fixed(address), _) if joins(*address) => (*address, None),
        (AddressAssignment::Fixed(address), _) => {
            let last_user = pools.inherited_from(now, *address, user);
            let claim = shared_addresses::claim_after(shared, claim, IpAddr::V4(*address).into(), last_user);
            (*address, pools.reserve_fixed(now, *address, claim)?)
        }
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
    if let Some(earlier) = shared.directory.reserve(key, address).filter(|earlier| *earlier != address) {
        pools.cancel(earlier);
    }
    Ok((address, displaced))
}

/// Builds the request with which a pool selects an address or prefix for the session `key`. The session's
/// tunnel group selects the part of the pool, and `is_own` tells which groups this node owns.
pub(crate) fn allocation_request<'a>(
    shared: &ControlPlaneState,
    key: SessionIds,
    is_own: &'a dyn Fn(Group) -> bool,
) -> AllocationRequest<'a> {
    let (group, is_own): (_, &dyn Fn(Group) -> bool) = match is_planted(Bug::SliceShared) {
        true => (Group::new(0), &|_| true),
        false => (key.0.group(), is_own),
    };
    AllocationRequest { group, is_own, horizon: horizon(shared) }
}

/// The index of the last Raft log entry that every forwarding node has applied. See
/// [`AllocationRequest::horizon`].
pub(super) fn horizon(shared: &ControlPlaneState) -> u64 {
    let members = shared.cluster.as_ref();
    members.map_or(u64::MAX, |members| members.horizon())
}

/// The subscriber's networks that the session table still reserves for their previous user (hold-down), if
/// that user's name differs, even only in spelling.
pub(super) fn reused_networks(shared: &ControlPlaneState, login: &AuthorizedLogin) -> Vec<ReusedPrefix> {
    let (vrf, user) = (login.profile.vrf_id(), &login.profile.user);
    let now = shared.now().monotonic;
    let from = |address| {
        let mut all = shared.subscribers.lock_pools();
        let pools = all.of(vrf);
        let from = pools.inherited_from(now, address, user)?;
        Some(ReusedPrefix { network: Prefix::host(address.into()), from: names::bytes(from) })
    };
    login.address.and_then(from).into_iter().chain(ipv6_prefixes::reused_prefixes(shared, login)).collect()
}

/// Records that the table has rejected the address and prefixes reserved for this session. The next attempt gets
/// different ones.
pub(crate) fn address_refused(shared: &ControlPlaneState, ids: SessionIds) {
    let vrf = shared.directory.vrfs().granted(ids);
    shared.metrics.count(Counter::AddressRefused);
    let now = shared.now().monotonic;
    let index = shared.table.published().applied();
    shared.subscribers.lock_prefixes().of(vrf).refused(now, index, ids);
    if let Some(address) = shared.directory.unreserve(ids) {
        shared.subscribers.lock_pools().of(vrf).refused(now, index, address);
    }
}

/// Frees the address and prefixes that were reserved but never confirmed, when the session's actor stops.
pub(crate) fn release(shared: &ControlPlaneState, ids: SessionIds) {
    let vrf = shared.directory.vrfs().granted(ids);
    shared.subscribers.lock_prefixes().of(vrf).abandon(ids);
    shared.directory.unverified().release(ids);
    shared.directory.vrfs().forget_grant(ids);
    shared.directory.customer_lines().set_granted(ids, None);
    if let Some(address) = shared.directory.unreserve(ids) {
        let mut all = shared.subscribers.lock_pools();
        let pools = all.of(vrf);
        // The reservation of a shared address may belong to another line.
        if pools.claimant(address).is_none_or(|claimant| claimant == ids) {
            pools.cancel(address);
        }
    }
}
