//! Authenticates a subscriber: at once against the local users, or through RADIUS, whose answer comes later.

mod radius_reject_messages;

use std::sync::Weak;

use holdfast_aaa::radius::attribute_results::Outcome;
use holdfast_aaa::radius::client::{AuthOrAccounting, RadiusRequest};
use holdfast_aaa::radius::packet::Packet;
use holdfast_aaa::radius::rates_and_filters::AttributeContext;
use holdfast_aaa::radius::reply::{self, AccessRequestInfo, LoginDecision};
use holdfast_aaa::radius::request::{ReportedSessionInfo, RequestContent};
use holdfast_cluster::records::{SessionRow, Why};
use holdfast_config::LocalUse;
use holdfast_config::radius_attributes::dictionary::attribute;
use holdfast_lns::session::{AuthorizedLogin, LoginDenial};
use holdfast_lns::subscriber_profile::{AddressAssignment, SubscriberProfile};
use holdfast_planted_bugs::{Bug, first_value, is_planted};
use holdfast_ppp::{AuthRequest, Credential};
use holdfast_protocol::SessionIds;
use holdfast_radius_client::{RadiusFailure, RadiusOutcome};
use holdfast_table::indexes::directory::TunnelIndexEntry;
use holdfast_table::messages::{AccessRequestResult, SessionCommand, ShardInput};
use holdfast_telemetry::metrics::Counter;
use holdfast_telemetry::names;
use tracing::span::EnteredSpan;

use super::own_endpoints::EndpointCheck;
use super::{authorization, ignored_attribute_log};
use crate::engine::{Output, ShardContext};
use radius_reject_messages::{FAILED, denial_for_reject, denial_for_request_error, no_answer, unavailable};

/// Starts authentication. Returns the result for a local user, or sends an Access-Request and returns `None`.
/// The RADIUS reply reaches the session as [`SessionCommand::Judged`], unless `wanted` is dropped first. Log
/// lines go into `span`.
pub(crate) fn begin(
    shard: &ShardContext,
    ids: SessionIds,
    (question, wanted): (u64, Weak<()>),
    row: &SessionRow,
    request: Box<AuthRequest>,
    span: impl Fn() -> EnteredSpan,
) -> Option<Result<AuthorizedLogin, LoginDenial>> {
    let shared = &*shard.shared;
    let config = shared.config.load();
    let tunnel = shared.directory.tunnel(ids.0);
    let profile = match lac_profile(tunnel.as_ref(), &config) {
        Ok(profile) => profile,
        Err(denial) => return Some(Err(denial)),
    };
    let groups = config.radius_groups(profile, &request.name);
    let local_first =
        config.aaa.local == LocalUse::First && shared.subscribers.users.load().knows(&request.name);
    if groups.is_empty() || local_first {
        return Some(authorization::authenticate_local(shared, ids, &request, span));
    }
    let facts = ReportedSessionInfo {
        tunnel: ids.0,
        row,
        lac: tunnel.as_ref().map(|tunnel| tunnel.peer),
        local: tunnel.as_ref().and_then(|tunnel| tunnel.local),
        lac_name: tunnel.as_ref().map_or(&[], |tunnel| &tunnel.host_name),
        own_name: &config.node.host_name,
    };
    let renamed =
        AuthRequest { name: config.login.radius_name(&request.name), credential: request.credential.clone() };
    let index = shared.directory.nas();
    let nas = index.identity(index.of_session(ids).as_deref(), &config, &groups[0]);
    let content = match RequestContent::access(&renamed, &nas, &facts) {
        Ok(content) => content,
        Err(error) => return Some(Err(denial_for_request_error(shared, error))),
    };
    let ask = RadiusRequest {
        token: token(ids),
        groups: groups.iter().map(|group| group.as_str().into()).collect(),
        purpose: AuthOrAccounting::Access,
        content,
        timeout: config.aaa.patience,
        wanted: Some(wanted),
        lac: tunnel.as_ref().map(|tunnel| tunnel.peer.ip()),
    };
    let inbox = shared.shard_of(ids.0).clone();
    let callback = move |answer| {
        let answered = AccessRequestResult { question, request, answer };
        inbox.send(ShardInput::Session {
            tunnel: ids.0,
            session: ids.1,
            command: SessionCommand::Judged(Box::new(answered)),
        });
    };
    shard.emit(Output::AskRadius(Box::new(ask), Box::new(callback)));
    None
}

/// Turns the RADIUS answer for a pending login into a decision. If it `may_wait`, returns `None` while the DNS name
/// of a tunnel endpoint is being resolved.
pub(crate) fn finish(
    shard: &ShardContext,
    ids: SessionIds,
    answered: &AccessRequestResult,
    may_wait: bool,
    span: impl Fn() -> EnteredSpan,
) -> Option<Result<AuthorizedLogin, LoginDenial>> {
    let (shared, request) = (&*shard.shared, &answered.request);
    Some(match &answered.answer {
        RadiusOutcome::Reply { group, server, octets } => {
            on_reply(shard, ids, request, (group, server, octets), may_wait, span)?
        }
        // The servers are alive, so they decide, and the local users are no fallback.
        RadiusOutcome::None(RadiusFailure::Shed) => Err(unavailable(shared, RadiusFailure::Shed)),
        RadiusOutcome::None(why) if shared.config.load().aaa.local == LocalUse::Fallback => {
            authorization::authenticate_local(shared, ids, request, span).map_err(|denial| {
                match denial.reason.why() {
                    // The user may exist in RADIUS, so report the missing reply as the cause.
                    Why::UnknownUser => LoginDenial { reason: no_answer(*why), ..denial },
                    _ => denial,
                }
            })
        }
        RadiusOutcome::None(why) => Err(unavailable(shared, *why)),
    })
}

fn on_reply(
    shard: &ShardContext,
    ids: SessionIds,
    request: &AuthRequest,
    (group, server, octets): (&str, &str, &[u8]),
    may_wait: bool,
    span: impl Fn() -> EnteredSpan,
) -> Option<Result<AuthorizedLogin, LoginDenial>> {
    let (shared, endpoints) = (&*shard.shared, EndpointCheck::new(shard, ids.0));
    let cached = is_planted(Bug::AcceptRemembered).then(|| first_value(&request.name, octets));
    let packet = Packet::parse(cached.as_deref().unwrap_or(octets)).expect("the client has parsed it");
    let user = names::text(&request.name);
    let (config, policies) = (shared.config.load(), shared.subscribers.policies.load());
    let info = AccessRequestInfo {
        name: &request.name,
        user: &user,
        ms_chap: matches!(request.credential, Credential::MsChapV2 { .. }),
        group,
        passes_on: config.aaa.forward,
        this_lns: &endpoints,
        context: AttributeContext {
            policies: &policies,
            settings: &config.aaa.attributes,
            time: shared.wall_time(),
            table_version: shared.table.published().version(),
        },
    };
    let mut reading = reply::read(&packet, &info);
    if may_wait && endpoints.is_undecided(info.passes_on) {
        return None;
    }
    if let LoginDecision::Accept(profile) = &mut reading.decision
        && config.accounting.authenticated_name.unwrap_or(true)
        && packet.first(attribute::USER_NAME).is_none()
    {
        let name = Some(config.login.radius_name(&request.name)).filter(|name| *name != request.name);
        profile.grant.identity.accounted_user = name.unwrap_or_default();
    }
    if let LoginDecision::Accept(profile) = &mut reading.decision
        && reading.has_intercept_order
    {
        profile.grant.intercept =
            super::intercept::of_accept(shared, &packet, &request.name, (group, server));
    }
    if reading.findings.iter().any(|finding| finding.outcome != Outcome::Applied) {
        let _span = span();
        ignored_attribute_log::report(shared, &reading.findings, &request.name, server);
    }
    Some(match reading.decision {
        LoginDecision::Accept(profile) if !profile.next.is_empty() => {
            Ok(AuthorizedLogin::elsewhere(*profile))
        }
        LoginDecision::Accept(profile) => authorization::grant(shared, ids, &request.name, *profile, span),
        LoginDecision::Refuse(_) if is_planted(Bug::RejectIgnored) => {
            let profile = SubscriberProfile {
                ipv4: Some(AddressAssignment::Pool(None)),
                ..SubscriberProfile::default()
            };
            authorization::grant(shared, ids, &request.name, profile, span)
        }
        LoginDecision::Refuse(refusal) => Err(denial_for_reject(shared, &packet, refusal)),
        LoginDecision::Unusable(why) => {
            shared.metrics.count(Counter::RadiusUnusable);
            let why = format!("{server}: {why}; correct the reply, or see [aaa] ignore_attributes");
            Err(LoginDenial::new(FAILED, Why::RadiusUnusable, why))
        }
        LoginDecision::UnknownName(unknown, why) => {
            ignored_attribute_log::count_unknown_name(shared, &unknown.0);
            Err(LoginDenial::new(authorization::NO_SERVICE, Why::Misconfigured, why))
        }
    })
}

/// The RADIUS client's token for a session's Access-Request. Other requests have higher tokens.
pub fn token((tunnel, session): SessionIds) -> u64 {
    u64::from(tunnel.get()) << 16 | u64::from(session.get())
}

/// The name of the `[[lac]]` for a login in this tunnel. If the section has been removed, the login must not get the
/// default RADIUS group and pool instead.
pub(super) fn lac_profile<'a>(
    tunnel: Option<&'a TunnelIndexEntry>,
    config: &'a holdfast_config::Config,
) -> Result<&'a str, LoginDenial> {
    match tunnel {
        Some(tunnel) if tunnel.lacks_profile(config) => {
            let detail = format!("the tunnel's [[lac]] \"{}\" has been removed", tunnel.admitted_by);
            Err(LoginDenial::new(authorization::NO_SERVICE, Why::Misconfigured, detail))
        }
        tunnel => Ok(tunnel.map_or("", |tunnel| tunnel.profile_in(config))),
    }
}
