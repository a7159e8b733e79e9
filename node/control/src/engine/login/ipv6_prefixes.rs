//! Assigns IPv6 prefixes to a subscriber, as [`super::authorization`] assigns the IPv4 address.

use holdfast_aaa::address_conflict::{DisplacedSession, FixedAddressClaim};
use holdfast_aaa::prefixes::{PrefixError, PrefixKind, SessionPrefixes};
use holdfast_config::AddressSpace;
use holdfast_dataplane::vrf::VrfId;
use holdfast_lns::hold_down_transfer::ReusedPrefix;
use holdfast_lns::ipv6;
use holdfast_lns::rows::grant_row;
use holdfast_lns::subscriber_profile::{PrefixAssignment, SubscriberProfile};
use holdfast_protocol::{SessionId, TunnelId};
use holdfast_telemetry::metrics::Counter;
use holdfast_telemetry::{names, throttled};
use ipnet::Ipv6Net;
use tracing::span::EnteredSpan;

use super::{authorization, shared_addresses};
use crate::engine::ControlPlaneState;

/// The IPv6 prefixes that a login gets.
#[derive(Debug, Default)]
pub(crate) struct AssignedPrefixes {
    /// The link prefix and the delegated one.
    pub pair: SessionPrefixes,
    /// The session that the login replaces, for its address or for a prefix.
    pub displaced: Option<DisplacedSession>,
    /// Why a fixed prefix is missing, if another session has or had it.
    pub conflict: Option<PrefixError>,
}

/// Assigns a session's prefixes. If a prefix is not available, the subscriber goes without it and keeps IPv4.
/// `displaced` is the session that the login replaces for its IPv4 address.
pub(crate) fn assign(
    shared: &ControlPlaneState,
    space: AddressSpace<'_>,
    claim: FixedAddressClaim<'_>,
    displaced: Option<DisplacedSession>,
    profile: &SubscriberProfile,
    span: impl Fn() -> EnteredSpan,
) -> AssignedPrefixes {
    let mut assigned = AssignedPrefixes { displaced, ..AssignedPrefixes::default() };
    let without = |why: &str| {
        let _span = span();
        let (user, why) = (names::printable(claim.user), names::printable(why));
        shared.metrics.count(Counter::PrefixExhausted);
        throttled!(of shared.lac(claim.session.0) => warn, %user, "no IPv6 prefix: {why}");
    };
    for (purpose, assignment) in
        [(PrefixKind::Delegated, &profile.delegated_prefix), (PrefixKind::Link, &profile.link_prefix)]
    {
        let Some(assignment) = assignment else { continue };
        if let PrefixAssignment::Fixed(prefix) = assignment
            && let Some(why) = space.prefix_error(*prefix, purpose == PrefixKind::Link)
        {
            without(&why);
            continue;
        }
        match reserve(shared, space.id(), claim, purpose, assignment, &mut assigned) {
            Ok(prefix) => assigned.pair[purpose as usize] = prefix,
            Err(error) => {
                without(&error.to_string());
                if matches!(assignment, PrefixAssignment::Fixed(_)) {
                    assigned.conflict = Some(error);
                }
            }
        }
    }
    assigned
}

fn reserve(
    shared: &ControlPlaneState,
    vrf: VrfId,
    claim: FixedAddressClaim<'_>,
    purpose: PrefixKind,
    assignment: &PrefixAssignment,
    assigned: &mut AssignedPrefixes,
) -> Result<Option<Ipv6Net>, PrefixError> {
    let now = shared.now().monotonic;
    let mut all = shared.subscribers.lock_prefixes();
    let prefixes = all.of(vrf);
    match assignment {
        PrefixAssignment::Fixed(prefix) => {
            // Many ISPs take the link prefix from the delegated one, which is reserved already.
            let delegated = assigned.pair[PrefixKind::Delegated as usize];
            if !delegated.is_some_and(|delegated| delegated.contains(prefix))
                && !shared_addresses::joins(
                    shared,
                    claim.session,
                    (*prefix).into(),
                    prefixes.claimant(*prefix),
                )
            {
                let last_user = prefixes.inherited_from(now, *prefix, claim.user);
                let claim = shared_addresses::claim_after(shared, claim, (*prefix).into(), last_user);
                assigned.displaced =
                    prefixes.reserve_fixed(now, purpose, *prefix, claim, assigned.displaced)?;
            }
            Ok(Some(*prefix))
        }
        PrefixAssignment::Pool(pool) => {
            let published = shared.table.published();
            let is_own = |group| published.owner(group) == published.me();
            let request = authorization::allocation_request(shared, claim.session, &is_own);
            prefixes.reserve(now, claim.session, claim.user, purpose, pool.as_deref(), request)
        }
    }
}

/// The prefixes of a session that another user had until recently.
pub(crate) fn reused_prefixes(
    shared: &ControlPlaneState,
    vrf: VrfId,
    user: &str,
    pair: SessionPrefixes,
) -> Vec<ReusedPrefix> {
    let now = shared.now().monotonic;
    let mut all = shared.subscribers.lock_prefixes();
    let prefixes = all.of(vrf);
    let from = |prefix: Ipv6Net| {
        let from = prefixes.inherited_from(now, prefix, user)?;
        Some(ReusedPrefix { network: grant_row::prefix(prefix.into()), from: names::bytes(from) })
    };
    let mut inherited: Vec<_> = pair.into_iter().flatten().filter_map(from).collect();
    // Both prefixes may be the same /64, which the table stores only once.
    inherited.dedup();
    inherited
}

/// Records that the table has rejected the prefixes reserved for this session. The next attempt gets different ones.
pub(crate) fn refused(shared: &ControlPlaneState, tunnel: TunnelId, session: SessionId) {
    let vrf = shared.directory.vrfs().granted((tunnel, session));
    let now = shared.now().monotonic;
    let index = shared.table.published().applied();
    let mut all = shared.subscribers.lock_prefixes();
    let prefixes = all.of(vrf);
    prefixes.refused(now, index, (tunnel, session));
}

/// Frees the prefixes that were reserved but never confirmed, when the session's actor stops.
pub(crate) fn release(shared: &ControlPlaneState, tunnel: TunnelId, session: SessionId) {
    let vrf = shared.directory.vrfs().granted((tunnel, session));
    let mut all = shared.subscribers.lock_prefixes();
    let prefixes = all.of(vrf);
    prefixes.abandon((tunnel, session));
}

/// Maps a session's IPv6 counter to the node's counter.
pub(crate) const fn counter(counter: ipv6::Ipv6Counter) -> Counter {
    use ipv6::Ipv6Counter as Ipv6;
    match counter {
        Ipv6::RouterAdvertisements => Counter::RouterAdvertisements,
        Ipv6::RouterSolicitations => Counter::RouterSolicitations,
        Ipv6::Dhcp6Answered => Counter::Dhcp6Answered,
        Ipv6::Dhcp6Malformed => Counter::Dhcp6Malformed,
        Ipv6::Dhcp6Ignored => Counter::Dhcp6Ignored,
        Ipv6::Ipv6Malformed => Counter::Ipv6Malformed,
    }
}
