//! Decides whether a login may share its fixed address and prefixes with other lines of the same customer.
//!
//! The session table enforces the same rules. Deciding here avoids a renegotiation, and gives a reason for a rejection.

use std::net::IpAddr;

use holdfast_aaa::FixedAddressClaim;
use holdfast_cluster::limits::LINES_PER_ADDRESS_MAX;
use holdfast_cluster::records::{MultiLine, SessionRow, Why, WithheldCause};
use holdfast_dataplane::bond::BondMode;
use holdfast_dataplane::vrf::VrfId;
use holdfast_lns::rows::{grant_row, ipv6};
use holdfast_lns::session::LoginDenial;
use holdfast_lns::subscriber_profile::{AddressAssignment, SubscriberProfile};
use holdfast_protocol::{SessionIds, TunnelId};
use holdfast_telemetry::metrics::{Counter, Limit};
use ipnet::IpNet;

use super::authorization::NO_ADDRESS;
use crate::engine::ControlPlaneState;

/// Derives the line's stored setting from the profile, whose policies must have been applied.
///
/// # Errors
/// Several lines share the IPv4 address, and this login cannot join them. Such an IPv6 prefix is only withheld.
pub(crate) fn admit(
    shared: &ControlPlaneState,
    ids: SessionIds,
    name: &[u8],
    profile: &mut SubscriberProfile,
) -> Result<(), LoginDenial> {
    profile.grant.multi_line = setting(shared, name, profile);
    shared.directory.customer_lines().set_granted(ids, profile.grant.multi_line.clone());
    let (vrf, fixed) = (profile.vrf_id(), Vec::from_iter(fixed_networks(profile)));
    let obstacle = |net: IpNet| obstacle(shared, ids, vrf, net);
    profile.withhold_networks(WithheldCause::InUse, |net| {
        Some(net.into()).filter(|net| fixed.contains(net)).and_then(obstacle)
    });
    fixed_networks(profile).find_map(obstacle).map_or(Ok(()), |detail| {
        shared.metrics.count(Counter::AddressTaken);
        Err(LoginDenial::new(NO_ADDRESS, Why::AddressInUse, detail))
    })
}

/// Why the login can neither join nor replace the lines that have `net`.
fn obstacle(shared: &ControlPlaneState, ids: SessionIds, vrf: VrfId, net: IpNet) -> Option<String> {
    let others =
        Vec::from_iter(shared.directory.customer_lines().holders(vrf, net).filter(|other| *other != ids));
    let (lines, can_join) = (others.len(), joins(shared, ids, net, others.first().copied()));
    let why = match lines {
        // A login can replace one session at most.
        2.. if !can_join => "this login needs a policy with multi_line, and their user name or line group",
        LINES_PER_ADDRESS_MAX.. => {
            shared.metrics.hit(Limit::LinesPerAddress);
            "that is the limit, so disconnect one of them"
        }
        _ => return None,
    };
    Some(format!("{lines} lines share {net}; {why}"))
}

/// Whether the login `ids` shares `net` with the session that the pools know as its holder. It then needs no
/// reservation, and replaces no session.
pub(crate) fn joins(
    shared: &ControlPlaneState,
    ids: SessionIds,
    net: IpNet,
    holder: Option<SessionIds>,
) -> bool {
    let vrf = shared.directory.vrfs().granted(ids);
    let lines = shared.directory.customer_lines();
    // A line that authenticates again may be that holder itself.
    let Some(holder) = holder.into_iter().chain(lines.holders(vrf, net)).find(|holder| *holder != ids) else {
        return false;
    };
    let both = lines.granted(ids).zip(lines.multi_line(holder));
    both.is_some_and(|(own, other)| own.may_share(other, &grant_row::prefix(net)))
}

/// The session of another tunnel that has the address or a prefix of this uncommitted row, and shares with no line.
pub(crate) fn rival(shared: &ControlPlaneState, tunnel: TunnelId, row: &SessionRow) -> Option<SessionIds> {
    let directory = &shared.directory;
    let vrf = directory.vrfs().granted((tunnel, row.id()?));
    let of_address =
        row.grant.ipv4_address().into_iter().flat_map(|address| directory.holders_in(vrf, address));
    let of_prefixes = ipv6::prefixes(&row.grant)
        .filter_map(|(_, net)| shared.subscribers.lock_prefixes().of(vrf).user_of(net));
    of_address
        .chain(of_prefixes)
        .find(|holder| holder.0 != tunnel && directory.customer_lines().multi_line(*holder).is_none())
}

/// Adapts a claim for `net`, which may be in hold-down for `last_user`. If that was another line of the same customer,
/// the login need not wait for the members that still forward to that line.
pub(super) fn claim_after<'a>(
    shared: &ControlPlaneState,
    claim: FixedAddressClaim<'a>,
    net: IpNet,
    last_user: Option<&str>,
) -> FixedAddressClaim<'a> {
    let Some(last_user) = last_user else { return claim };
    let vrf = shared.directory.vrfs().granted(claim.session);
    let lines = shared.directory.customer_lines();
    let both = lines.granted(claim.session).zip(lines.released_by(vrf, net, last_user));
    match both.is_some_and(|(own, last)| own.may_share(last, &grant_row::prefix(net))) {
        true => FixedAddressClaim { horizon: u64::MAX, ..claim },
        false => claim,
    }
}

fn setting(shared: &ControlPlaneState, name: &[u8], profile: &SubscriberProfile) -> Option<Box<MultiLine>> {
    let metric = profile.line.metric?;
    let (config, users) = (shared.config.load(), shared.subscribers.users.load());
    let mut line = Box::<MultiLine>::default();
    (line.metric, line.is_named) = (metric, profile.line.group.is_some());
    line.is_bonded = profile.line.bond.is_some();
    line.keeps_flows_whole = profile.line.bond == Some(BondMode::Flows);
    line.group = profile.line.group.clone().map_or_else(|| users.same_user().key(name), String::into_bytes);
    // The sessions of a name in `shared_users` belong to different customers.
    if line.is_named || !config.login.shared_users.iter().any(|user| users.same_user().matches(user, name)) {
        line.shared = fixed_networks(profile).map(grant_row::prefix).collect();
    }
    Some(line)
}

fn fixed_networks(profile: &SubscriberProfile) -> impl Iterator<Item = IpNet> {
    let address = match profile.ipv4 {
        Some(AddressAssignment::Fixed(address)) => Some(IpAddr::V4(address).into()),
        Some(AddressAssignment::Pool(_)) | None => None,
    };
    address.into_iter().chain(profile.fixed_prefixes().map(IpNet::V6))
}
