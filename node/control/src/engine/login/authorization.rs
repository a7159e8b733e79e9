//! Authorizes an authenticated subscriber: applies policies and limits, and assigns an address.
//!
//! An address is reserved here, before the session opens. The reservation is confirmed when the session table
//! stores the session as open ([`holdfast_table::forwarding`]), and the end of the session frees it.

mod ipv4_address;

use std::net::Ipv4Addr;

use holdfast_aaa::address_conflict::DisplacedSession;
use holdfast_aaa::authorization::{self, Login, Refusal};
use holdfast_aaa::policy::sources;
use holdfast_aaa::{AllocationError, FixedAddressClaim};
use holdfast_cluster::records::{Why, WithheldCause};
use holdfast_config::{AddressSpace, Config};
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
pub(super) const NO_SERVICE: &str = "Service not available";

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
    let (config, table_version) = (shared.config.load(), shared.table.published().version());
    let space = authorize(shared, (&config, table_version), (ids, name), &mut granted, &span)?;
    super::vrf::pin(shared, ids, space)?;
    super::shared_addresses::admit(shared, ids, name, &mut granted)?;
    let duplicate = super::duplicate_logins::admit(shared, space, ids, name, &granted)?;
    profile_and_network_checks::check(shared, space, ids, &mut granted)?;
    super::route_tags::report(shared, space, &granted);
    let user = granted.user.clone();
    let claim = FixedAddressClaim {
        user: &user,
        session: ids,
        conflict: config.ppp.address_conflict,
        horizon: horizon(shared),
    };
    let address = granted.ipv4.as_ref().map(|assignment| assign(shared, space.id(), claim, assignment));
    let (address, displaced) = address.transpose().map_err(|error| no_address(shared, &error))?.unzip();
    let assigned = ipv6_prefixes::assign(shared, claim, displaced.flatten(), &mut granted);
    ipv6_prefixes::report_withheld(shared, ids.0, &granted, &span);
    let is_empty = address.is_none() && assigned.prefixes.is_empty() && !granted.has_ipv6_routes();
    if let Some(last) = granted.last_withheld_ipv6().filter(|_| is_empty) {
        let (counter, why) = match last.cause() {
            WithheldCause::InUse => (Counter::AddressTaken, Why::AddressInUse),
            _ => (Counter::PoolExhausted, Why::NoFreeAddress),
        };
        shared.metrics.count(counter);
        return Err(LoginDenial::new(NO_ADDRESS, why, &last.detail));
    }
    if let Some(displaced) = assigned.displaced.filter(|displaced| displaced.is_pending) {
        // That login is still negotiating at this node, and this one has taken over its reservation.
        shared.command_session(displaced.session, SessionCommand::Close(Why::Replaced));
    }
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
    let login = AuthorizedLogin {
        address,
        prefixes: assigned.prefixes,
        unclaimed: assigned.unclaimed,
        local: address.and_then(|address| space.gateway_for(address)).unwrap_or(Ipv4Addr::UNSPECIFIED),
        dns,
        replaces: assigned.displaced.map(DisplacedSession::key).or(duplicate),
        inherits: Vec::new(),
        table_version,
        profile: granted,
    };
    Ok(AuthorizedLogin { inherits: reused_networks(shared, &login), ..login })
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

/// Applies the configuration to the profile, and returns the subscriber's VRF.
fn authorize<'c>(
    shared: &ControlPlaneState,
    (config, table_version): (&'c Config, u32),
    (ids, name): (SessionIds, &[u8]),
    granted: &mut SubscriberProfile,
    span: &impl Fn() -> EnteredSpan,
) -> Result<AddressSpace<'c>, LoginDenial> {
    let (policies, tunnel) = (shared.subscribers.policies.load(), shared.directory.tunnel(ids.0));
    sources::store(
        &policies,
        granted,
        if granted.grant.unverified.is_some() { Origin::Lac } else { Origin::User },
    );
    let login = Login {
        config,
        policies: &policies,
        name,
        lac: super::authentication::lac_profile(tunnel.as_ref(), config)?,
        mppe: super::mppe::of_lac(shared, ids.0),
        is_sequenced: shared.directory.session(ids.0, ids.1).is_some_and(|call| call.row.sequencing_required),
        table_version,
    };
    let own = |own| profile_and_network_checks::with_peers(shared, tunnel.as_ref(), own);
    let (space, unknown) =
        authorization::authorize(login, granted, own).map_err(|refusal| denial(shared, granted, &refusal))?;
    for unknown in unknown {
        let _span = span();
        super::ignored_attribute_log::count_unknown_name(shared, &unknown);
        let fallback = &granted.grant.service.policy;
        throttled!(warn, user = %EscapedText(name), "the configuration has no [[policy]] or [[filter]] \
            {unknown:?}; the subscriber gets the fallback policy {fallback:?}");
    }
    Ok(space)
}

/// Counts a refusal, and returns its denial.
fn denial(shared: &ControlPlaneState, profile: &SubscriberProfile, refusal: &Refusal) -> LoginDenial {
    let is_local = profile.grant.identity.server_group.is_empty();
    let (counter, message, why) = match refusal {
        Refusal::Pool(error) => return no_address(shared, error),
        Refusal::Policy(unknown) => {
            super::ignored_attribute_log::count_unknown_name(shared, &unknown.0);
            (None, NO_SERVICE, Why::Misconfigured)
        }
        Refusal::Vrf(_) => (Some(Counter::VrfLoginsRejected), NO_SERVICE, Why::Misconfigured),
        Refusal::MppeKeys => (None, NO_SERVICE, Why::RadiusUnusable),
        Refusal::Bond(_) => (Some(Counter::BondLoginsRejected), NO_SERVICE, Why::Misconfigured),
        Refusal::NoAddress(_) => (Some(Counter::PoolExhausted), NO_ADDRESS, Why::Misconfigured),
        Refusal::Network(_) | Refusal::NothingLeft(..) => (
            Some(Counter::GrantMisfit),
            NO_SERVICE,
            if is_local { Why::Misconfigured } else { Why::RadiusUnusable },
        ),
    };
    counter.into_iter().for_each(|counter| shared.metrics.count(counter));
    LoginDenial::new(message, why, refusal.to_string())
}
