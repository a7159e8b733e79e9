//! Builds the report on one current session, for the control socket.

use std::net::IpAddr;

use super::placement::Placement;
use crate::watchers::path_mtu_poll_and_warning;
use holdfast_aaa::radius::quota;
use holdfast_accounting::CounterCheckpoint;
use holdfast_api::support::AccessLineIds;
use holdfast_api::{AggregateUse, LineLimit, SessionAggregate, SessionInfo, UnverifiedLogin};
use holdfast_cluster::records::{NextLnsRow, SessionRow, SocketAddress};
use holdfast_control::actors::context::NodeHandles;
use holdfast_control::engine::quotas;
use holdfast_dataplane::rate::{AggregateMembership, Medium, RateLimit};
use holdfast_lns::line_percent_and_overhead::LineRatePolicy;
use holdfast_lns::rows::ipv6::{PrefixKind, of_kind};
use holdfast_lns::rows::mppe;
use holdfast_lns::rows::session_kind::SessionKind;
use holdfast_lns::{access_line, rows};
use holdfast_ppp::Ncp;
use holdfast_protocol::SessionIds;
use holdfast_table::forwarding;
use holdfast_table::forwarding::route_sync;
use holdfast_telemetry::names;

/// Builds the report on a session. `now_ms` and `elapsed_ms` are the session table's two replicated clocks:
/// the first gives the call's age, the second how long it has been connected.
pub(crate) fn build(
    shared: &NodeHandles,
    checkpoint: &CounterCheckpoint,
    ids: SessionIds,
    row: &SessionRow,
    (now_ms, elapsed_ms): (u64, u64),
) -> SessionInfo {
    let (tunnel, session) = ids;
    let totals = checkpoint.totals(&row.acct_session_id);
    let rate = checkpoint.rate(&row.acct_session_id);
    let mtu =
        path_mtu_poll_and_warning::max_packet_size(shared, tunnel, row).min(shared.config.load().ppp.mtu);
    let (lac, facts) = (shared.directory.tunnel(tunnel), shared.directory.session(tunnel, session));
    let ppp = row.ppp.as_ref().filter(|_| row.is_open());
    let ipv6 = rows::is_ncp_open(row, Ncp::Ipv6cp);
    let [mut links, mut delegated] = [PrefixKind::Link, PrefixKind::Delegated]
        .map(|kind| of_kind(&row.grant, kind).filter(|_| ipv6).map(|prefix| prefix.to_string()));
    let leased = ipv6.then(|| shared.engine.ipv6_offer(row).addresses(row));
    let method = ppp.and_then(|ppp| rows::auth_method(ppp.auth_method)).map(config_method);
    let service = ppp.map(|_| row.grant.service.clone()).unwrap_or_default();
    let line = AccessLineIds::of(row);
    let (speeds, actual) = (access_line::speeds(row), access_line::actual_rates(row));
    let ([line_up, line_down], limits) = (LineRatePolicy::of(&row.grant), forwarding::limits(row));
    let ip_rate = |limit: Option<RateLimit>, fixed| {
        limit.filter(|_| ppp.is_some()).map_or(fixed, |limit| limit.ip_rate())
    };
    let dns_servers = rows::dns_servers(row).into_iter().filter(|server| match server {
        IpAddr::V4(_) => rows::is_ncp_open(row, Ncp::Ipcp),
        IpAddr::V6(_) => ipv6,
    });
    let routed = ppp.and(facts.as_ref()).map(|facts| shared.config.load().login.routed(&facts.row));
    let routes = routed.iter().flat_map(|row| route_sync::framed_routes(row));
    let multi_line = shared.directory.customer_lines().multi_line(ids).cloned();
    SessionInfo {
        line_metric: multi_line.as_ref().map(|line| line.metric),
        line_group: multi_line
            .filter(|line| line.is_named)
            .map_or_else(String::new, |line| names::text(&line.group)),
        bond: super::customer_lines::bond_state(shared, ids),
        lines: super::customer_lines::of(shared, ids),
        circuit_id: names::text(line.circuit_id),
        remote_id: names::text(line.remote_id),
        line_down_bits_per_second: actual.tx,
        line_up_bits_per_second: actual.rx,
        dns_servers: dns_servers.map(|server| server.to_string()).collect(),
        routes: routes.map(|net| net.to_string()).collect(),
        site: SessionKind::of(row).site_name().to_owned(),
        vrf: shared.directory.vrfs().name(ids),
        unverified: row.grant.unverified.as_deref().map(UnverifiedLogin::of),
        diagnosis: None,
        policy: service.policy,
        rate_up_bits_per_second: ip_rate(limits.up, service.rate_up),
        rate_down_bits_per_second: ip_rate(limits.down, service.rate_down),
        policed: facts.as_ref().is_some_and(|facts| facts.is_policed),
        line_limit_up: line_limit(row, line_up, speeds.rx, service.rate_up),
        line_limit_down: line_limit(row, line_down, speeds.tx, service.rate_down),
        aggregates: aggregates(shared, facts.map(|facts| facts.membership).unwrap_or_default()),
        filters: service.filters,
        filter_rules: service.rules,
        tunnel_id: tunnel.get(),
        session_id: session.get(),
        peer_session_id: row.peer_session_id,
        pseudowire: pseudowire_info((tunnel, session), row),
        user: row.user().map_or_else(String::new, names::text),
        address: ppp.and_then(|_| row.grant.ipv4_address()).map(|address| address.to_string()),
        link_prefix: links.next(),
        delegated_prefix: delegated.next(),
        further_link_prefixes: links.collect(),
        further_delegated_prefixes: delegated.collect(),
        ipv6_addresses: leased.iter().flatten().map(ToString::to_string).collect(),
        state: holdfast_table::indexes::session_counts::state(row).into(),
        calling_number: names::text(&row.calling_number),
        called_number: names::text(&row.called_number),
        acct_session_id: row.acct_session_id.clone(),
        auth_method: method.map_or_else(String::new, |method| method.name().into()),
        mppe: ppp.is_some_and(mppe::is_on),
        mru: ppp.filter(|_| !row.is_ethernet()).map_or(0, |_| rows::link_mtu(row, mtu)),
        tx_bits_per_second: row.tx_speed,
        rx_bits_per_second: row.rx_speed,
        connected_seconds: ppp.map(|ppp| ppp.lasted(elapsed_ms).as_secs()),
        expires_in_seconds: row
            .grant
            .expires_unix_s
            .map(|date| date.saturating_sub(shared.engine.wall_time().unix_s)),
        quota: row
            .grant
            .quota
            .as_deref()
            .map(|it| quota::report(it, quotas::usage(&shared.engine, ids, row))),
        onward: SessionKind::of(row).next_lns().map_or_else(String::new, describe_next_lns),
        placement: Placement::of(shared, &shared.config.load(), tunnel, row)
            .map(|it| it.explanation())
            .unwrap_or_default(),
        age_seconds: now_ms.saturating_sub(row.created_ms) / 1000,
        rx_packets: totals.rx_packets,
        rx_octets: totals.rx_octets,
        tx_packets: totals.tx_packets,
        tx_octets: totals.tx_octets,
        drops: totals.drops,
        rx_rate_bits_per_second: rate.map(|[rx, _]| rx),
        tx_rate_bits_per_second: rate.map(|[_, tx]| tx),
        lac: lac.as_ref().map_or_else(String::new, |lac| names::text(&lac.host_name)),
        lac_address: lac.map_or_else(String::new, |lac| lac.peer.to_string()),
        owner: shared.table.published().owner(tunnel.group()),
    }
}

fn aggregates(shared: &NodeHandles, membership: AggregateMembership) -> Vec<SessionAggregate> {
    let share = |side: AggregateUse| Some(side.share_bits_per_second? * u64::from(membership.weight));
    let known = shared.directory.aggregates().status(|number| membership.numbers.contains(&number));
    known
        .into_iter()
        .map(|aggregate| SessionAggregate {
            name: aggregate.name,
            weight: membership.weight,
            share_down_bits_per_second: share(aggregate.down),
            share_up_bits_per_second: share(aggregate.up),
        })
        .collect()
}

fn line_limit(row: &SessionRow, terms: LineRatePolicy, speed: u64, fixed: u64) -> Option<LineLimit> {
    let line = terms.line(row, speed);
    let line_type = line.map_or("", |line| match line.medium {
        Medium::Ethernet => "ethernet",
        Medium::Ptm => "ptm",
        Medium::Atm => "atm",
    });
    (terms.is_set() && row.is_open()).then(|| LineLimit {
        percent: terms.percent,
        speed_bits_per_second: speed,
        line_type: line_type.to_owned(),
        overhead_bytes: line.map_or(0, |line| line.overhead),
        fixed_bits_per_second: fixed,
    })
}

const fn config_method(method: holdfast_ppp::AuthMethod) -> holdfast_config::AuthMethod {
    match method {
        holdfast_ppp::AuthMethod::Pap => holdfast_config::AuthMethod::Pap,
        holdfast_ppp::AuthMethod::ChapMd5 => holdfast_config::AuthMethod::ChapMd5,
        holdfast_ppp::AuthMethod::MsChapV2 => holdfast_config::AuthMethod::MsChapV2,
    }
}

/// Describes the next LNS of a switched session, such as `shops at 192.0.2.7:1701`.
fn describe_next_lns(next_lns: &NextLnsRow) -> String {
    let endpoint = next_lns.endpoint.as_ref().and_then(SocketAddress::to_std);
    match endpoint {
        Some(endpoint) => format!("{} at {endpoint}", next_lns.name),
        None => next_lns.name.clone(),
    }
}

fn pseudowire_info(
    ids: holdfast_protocol::SessionIds,
    row: &SessionRow,
) -> Option<holdfast_api::types::PseudowireInfo> {
    let wire = holdfast_lns::rows::v3::pseudowire(row)?;
    Some(holdfast_api::types::PseudowireInfo {
        local_session_id: holdfast_protocol::v3::session_id(ids),
        remote_end_id: holdfast_lns::rows::v3::remote_end_text(&wire.remote_end_id),
        cookie_bytes_down: wire.send.cookie.as_bytes().len() as u8,
        cookie_bytes_up: wire.receive.cookie.as_bytes().len() as u8,
        sublayer: wire.send.sublayer,
        sequencing: wire.send.sequencing,
        circuit_active: wire.is_active(),
    })
}
