//! Reports on IPv6: the diagnosis of one session, and the problem of sessions that lack a value of their login.

use holdfast_api::frontend::human;
use holdfast_api::{Condition, ConditionCode, Ipv6Diagnosis, WithheldValue};
use holdfast_cluster::records::{SessionRow, Withheld, WithheldCause};
use holdfast_control::actors::context::NodeHandles;
use holdfast_lns::rows;
use holdfast_members::diagnostic_queries::SessionDiagnostics;
use holdfast_ppp::Ncp;
use holdfast_table::indexes::withheld::WithheldGroup;
use holdfast_telemetry::names;

/// `observed` has the answers of all members, of which only the owner knows the CPE's requests.
pub(super) fn diagnosis(
    shared: &NodeHandles,
    row: &SessionRow,
    observed: &[&SessionDiagnostics],
) -> Ipv6Diagnosis {
    let (offer, owner) = (shared.engine.ipv6_offer(row), observed.iter().find(|one| !one.dhcpv6.is_empty()));
    let mut diagnosis = Ipv6Diagnosis {
        is_assigned: row.ppp.as_ref().is_some_and(|ppp| ppp.ipv6cp.is_some()),
        is_open: rows::is_ncp_open(row, Ncp::Ipv6cp),
        withheld: row.grant.withheld().iter().map(report).collect(),
        ..Ipv6Diagnosis::default()
    };
    if let Some(owner) = owner {
        (diagnosis.asked_for, diagnosis.dhcpv6) = (owner.asked_for.clone(), owner.dhcpv6.clone());
        diagnosis.unrequested_option = owner.unrequested_option.and_then(|code| code.try_into().ok());
    }
    if diagnosis.is_open && row.site.is_none() {
        diagnosis.awaits_finalization =
            !offer.leases_addresses && rows::ipv6::addresses(row).next().is_some();
        diagnosis.aftr_name = offer.aftr_name(&row.grant).map(|name| name.to_string()).unwrap_or_default();
        diagnosis.nat64_prefix = offer.nat64_prefix().map(|prefix| prefix.to_string()).unwrap_or_default();
        diagnosis.dhcpv6_options = offer.dhcp_options(&row.grant).iter().map(|option| option.code).collect();
    }
    diagnosis
}

/// One problem for each cause and exhausted pool. It lasts until the last affected session has ended.
pub(super) fn conditions(shared: &NodeHandles) -> impl Iterator<Item = Condition> {
    let condition = |group: WithheldGroup| {
        let (tunnel, session) = group.example;
        let row = shared.directory.session(tunnel, session)?.row;
        let example = report(row.grant.withheld().iter().find(|withheld| group.has(withheld))?);
        let subscribers = group.sessions as u64;
        let what = match group.pool.as_str() {
            "" if group.cause == WithheldCause::NoIpv4 => "an IPv4 route is missing".to_owned(),
            "" => "some IPv6 is missing".to_owned(),
            pool => format!("an IPv6 prefix is missing, because the pool {pool} was exhausted,"),
        };
        let text = format!(
            "{what} in {}; in session {tunnel}/{session}, {}. {}",
            human::count(subscribers, "session"),
            example.text(),
            example.remedy()
        );
        let subject = format!("{} {}", group.cause.key(), group.pool);
        Some(Condition {
            subscribers: Some(subscribers),
            ..ConditionCode::Ipv6Withheld.about(subject.trim_end(), text)
        })
    };
    shared.directory.withheld().groups().into_iter().filter_map(condition)
}

fn report(withheld: &Withheld) -> WithheldValue {
    let [value, detail] = [&withheld.value, &withheld.detail].map(|text| names::printable(text));
    WithheldValue { value, cause: withheld.cause().key().to_owned(), detail }
}
