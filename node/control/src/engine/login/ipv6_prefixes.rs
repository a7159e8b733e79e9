//! Assigns IPv6 prefixes to a subscriber, as [`super::authorization`] assigns the IPv4 address.

use holdfast_aaa::address_conflict::{DisplacedSession, FixedAddressClaim};
use holdfast_aaa::prefixes::PrefixError;
use holdfast_cluster::records::WithheldCause;
use holdfast_dataplane::vrf::VrfId;
use holdfast_lns::hold_down_transfer::ReusedPrefix;
use holdfast_lns::ipv6;
use holdfast_lns::rows::grant_row;
use holdfast_lns::rows::ipv6::{PrefixKind, SessionPrefixes, addresses};
use holdfast_lns::session::AuthorizedLogin;
use holdfast_lns::subscriber_profile::{PrefixAssignment, SubscriberProfile};
use holdfast_protocol::TunnelId;
use holdfast_telemetry::metrics::Counter;
use holdfast_telemetry::{names, throttled};
use ipnet::Ipv6Net;
use tracing::span::EnteredSpan;

use super::{authorization, shared_addresses};
use crate::engine::ControlPlaneState;

/// The IPv6 prefixes that a login gets.
#[derive(Debug, Default)]
pub(crate) struct AssignedPrefixes {
    pub prefixes: SessionPrefixes,
    /// See [`holdfast_lns::session::AuthorizedLogin::unclaimed`].
    pub unclaimed: Vec<Ipv6Net>,
    /// The session that the login replaces, for its address or for a prefix.
    pub displaced: Option<DisplacedSession>,
}

/// Assigns a session's prefixes. One that is not available is withheld, and the subscriber keeps the others and IPv4.
/// `displaced` is the session that the login replaces for its IPv4 address.
pub(crate) fn assign(
    shared: &ControlPlaneState,
    claim: FixedAddressClaim<'_>,
    displaced: Option<DisplacedSession>,
    profile: &mut SubscriberProfile,
) -> AssignedPrefixes {
    let mut assigned = AssignedPrefixes { displaced, ..AssignedPrefixes::default() };
    if profile.prefixes.is_empty() {
        return assigned;
    }
    // The largest first, because a network inside another one needs no reservation. Pools come last.
    let mut wanted = Vec::from_iter(profile.prefixes.iter().cloned().enumerate());
    wanted.sort_by_key(|(_, (_, source))| source.fixed().map_or(u8::MAX, |net| net.prefix_len()));
    let (mut granted, mut nets) = (vec![None; wanted.len()], Vec::new());
    for (at, (kind, source)) in wanted {
        match reserve(shared, profile.vrf_id(), claim, (kind, &source), &nets, &mut assigned) {
            Ok(net) => {
                granted[at] = net.map(|net| (kind, net));
                nets.extend(net);
            }
            Err(error) => profile.withhold(cause(&error), source, error.to_string()),
        }
    }
    shared.subscribers.lock_prefixes().of(profile.vrf_id()).cancel_others(claim.session, &nets);
    AssignedPrefixes { prefixes: granted.into_iter().flatten().collect(), ..assigned }
}

const fn cause(error: &PrefixError) -> WithheldCause {
    match error {
        PrefixError::Exhausted { .. } => WithheldCause::PoolExhausted,
        PrefixError::NoPool(_) => WithheldCause::UnknownPool,
        PrefixError::Taken { .. } | PrefixError::Refused(_) | PrefixError::Resting { .. } => {
            WithheldCause::InUse
        }
    }
}

/// `earlier` has the networks that this login has got so far.
fn reserve(
    shared: &ControlPlaneState,
    vrf: VrfId,
    claim: FixedAddressClaim<'_>,
    (kind, source): (PrefixKind, &PrefixAssignment),
    earlier: &[Ipv6Net],
    assigned: &mut AssignedPrefixes,
) -> Result<Option<Ipv6Net>, PrefixError> {
    let now = shared.now().monotonic;
    let mut all = shared.subscribers.lock_prefixes();
    let prefixes = all.of(vrf);
    match *source {
        // Many ISPs take the link prefix from the delegated one.
        PrefixAssignment::Fixed(prefix) if earlier.iter().any(|net| net.contains(&prefix)) => {
            Ok(Some(prefix))
        }
        PrefixAssignment::Fixed(prefix) => {
            if let Some((ids, user)) = prefixes.neighbour(prefix, claim.user)
                && let Some(neighbour) = shared.directory.session(ids.0, ids.1)
                && addresses(&neighbour.row).any(|own| own == prefix.addr())
            {
                return Err(PrefixError::Taken { prefix, user: user.to_owned() });
            }
            if !shared_addresses::joins(shared, claim.session, prefix.into(), prefixes.claimant(prefix)) {
                let last_user = prefixes.inherited_from(now, prefix, claim.user);
                let claim = shared_addresses::claim_after(shared, claim, prefix.into(), last_user);
                assigned.displaced = prefixes.reserve_fixed(now, kind, prefix, claim, assigned.displaced)?;
            }
            assigned.unclaimed.extend(prefixes.is_covered(now, prefix).then_some(prefix));
            Ok(Some(prefix))
        }
        PrefixAssignment::Pool(ref pool) => {
            let published = shared.table.published();
            let is_own = |group| published.owner(group) == published.me();
            let request = authorization::allocation_request(shared, claim.session, &is_own);
            prefixes.reserve(now, (claim.session, claim.user), (kind, pool.as_deref()), request, earlier)
        }
    }
}

/// Counts and logs what a login has not got.
pub(crate) fn report_withheld(
    shared: &ControlPlaneState,
    tunnel: TunnelId,
    profile: &SubscriberProfile,
    span: impl Fn() -> EnteredSpan,
) {
    for withheld in &profile.withheld {
        let _span = span();
        let [user, value, why] =
            [&profile.user, &withheld.value, &withheld.detail].map(|text| names::printable(text));
        if withheld.cause() == WithheldCause::NoIpv4 {
            throttled!(of shared.lac(tunnel) => warn, %user, %value, "no IPv4 route: {why}");
        } else {
            shared.metrics.count(Counter::PrefixExhausted);
            throttled!(of shared.lac(tunnel) => warn, %user, %value, "no IPv6 prefix: {why}");
        }
    }
}

/// The prefixes of a session that another user had until recently.
pub(crate) fn reused_prefixes(shared: &ControlPlaneState, login: &AuthorizedLogin) -> Vec<ReusedPrefix> {
    let from = |prefix: Ipv6Net| {
        let (now, mut all) = (shared.now().monotonic, shared.subscribers.lock_prefixes());
        let from = all.of(login.profile.vrf_id()).inherited_from(now, prefix, &login.profile.user)?;
        Some(ReusedPrefix { network: grant_row::prefix(prefix.into()), from: names::bytes(from) })
    };
    login.claimed_prefixes().filter_map(from).collect()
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
