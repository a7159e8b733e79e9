//! Groups problems by their cause, for people. JSON, CSV and the metrics keep one entry for each problem.

use std::collections::HashMap;

use super::human;
use crate::{Condition, ConditionCode as Code, Service};

/// The problems of one LAC, from the most basic one to its symptoms.
const OF_LAC: &[Code] =
    &[Code::LacCannotConnect, Code::LacOutage, Code::LacSilent, Code::CallsFailing, Code::LacLoss];
const OF_RADIUS: &[Code] = &[
    Code::RadiusDown,
    Code::TestAccountFails,
    Code::RadiusUnreachable,
    Code::LoginsUnanswered,
    Code::UnverifiedSessions,
];
/// What a node reports about itself, each with what the others then report about it.
const MIRRORED: &[(Code, Code)] = &[
    (Code::NoRouteToLacs, Code::MemberNoRoute),
    (Code::NoRouteToCore, Code::MemberNoRoute),
    (Code::DiskFull, Code::MemberDiskFull),
    (Code::Hung, Code::MemberUnhealthy),
    (Code::Stalling, Code::MemberUnhealthy),
    (Code::TableFailed, Code::MemberFrozen),
];
const OF_QUORUM: &[Code] = &[
    Code::NoQuorum,
    Code::MemberUnresponsive,
    Code::PromotionNeeded,
    Code::Isolated,
    Code::RidingThrough,
    Code::NoRideThrough,
    Code::CountersMissing,
];

/// One problem, as one or several nodes report it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ReportedProblem<'a> {
    /// The earliest report.
    pub condition: &'a Condition,
    /// Empty for a problem of the whole cluster.
    pub nodes: Vec<u64>,
}

#[derive(PartialEq, Eq, Hash)]
enum Cause<'a> {
    Lac(&'a str),
    MassRedial,
    Radius,
    Quorum,
    Member(String, &'static str),
    Own(&'a str, &'a str),
}

/// The worst effect on subscribers, unless none is known.
pub fn headline(service: Service, problems: &[Condition]) -> Option<String> {
    let is_offline = |it: &&Condition| it.is_outage() || it.is_any(&[Code::LacSilent]);
    // Two problems may count the same subscribers.
    let offline =
        problems.iter().filter(is_offline).filter_map(|it| it.subscribers).max().filter(|it| *it > 0);
    let offline =
        offline.map(|count| format!("an outage affects at least {}", human::count(count, "subscriber")));
    let of_node = (service != Service::Normal).then(|| service.effect().to_owned());
    of_node.into_iter().chain(offline).reduce(|first, second| format!("{first}, and {second}"))
}

/// Returns one list for each cause, which comes first in it. The lists keep the order of `problems`.
pub fn by_cause(problems: &[Condition]) -> Vec<Vec<ReportedProblem<'_>>> {
    let has = |code| problems.iter().any(|it| it.is_any(&[code]));
    let (is_radius_down, lacks_quorum) =
        (has(Code::RadiusDown) || has(Code::TestAccountFails), has(Code::NoQuorum));
    let (mut places, mut groups) = (HashMap::new(), Vec::<Vec<ReportedProblem<'_>>>::new());
    for condition in problems {
        let at = *places.entry(cause(condition, is_radius_down, lacks_quorum)).or_insert(groups.len());
        groups.resize(groups.len().max(at + 1), Vec::new());
        match groups[at].iter_mut().find(|it| condition.node != 0 && it.condition.text == condition.text) {
            Some(same) => {
                same.nodes.insert(same.nodes.partition_point(|node| *node < condition.node), condition.node);
                same.condition = std::cmp::min_by_key(same.condition, condition, |it| it.since_unix_s);
            }
            None => groups[at].push(ReportedProblem {
                condition,
                nodes: Vec::from_iter((condition.node != 0).then_some(condition.node)),
            }),
        }
    }
    let order = [OF_LAC, OF_RADIUS, OF_QUORUM].concat();
    for group in &mut groups {
        group.sort_by_key(|it| {
            (
                order.iter().position(|code| it.condition.is_any(&[*code])),
                it.nodes.is_empty(),
                &it.condition.subject,
            )
        });
    }
    groups
}

fn cause(it: &Condition, is_radius_down: bool, lacks_quorum: bool) -> Cause<'_> {
    match MIRRORED.iter().find(|(own, seen)| it.is_any(&[*own, *seen])) {
        Some((_, seen)) if it.is_any(&[*seen]) => Cause::Member(it.subject.clone(), seen.name()),
        Some((_, seen)) => Cause::Member(it.node.to_string(), seen.name()),
        None if it.is_of_mass_redial() => Cause::MassRedial,
        None if it.is_any(OF_LAC) => Cause::Lac(&it.subject),
        None if is_radius_down && it.is_any(OF_RADIUS) => Cause::Radius,
        None if lacks_quorum && it.is_any(OF_QUORUM) => Cause::Quorum,
        None => Cause::Own(&it.code, &it.subject),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn lacs_that_wait_for_a_mass_redial_are_one_problem_with_it() {
        let outage = |lac, text| Condition { subscribers: Some(40), ..Code::LacOutage.about(lac, text) };
        let waiting = ["a", "b"].map(|lac| outage(lac, Condition::WAITS_FOR_REDIAL));
        let all = [&waiting[..], &[Code::MassRedial.with(""), outage("c", "down")]].concat();
        let causes =
            Vec::from_iter(by_cause(&all).iter().map(|group| (&*group[0].condition.code, group.len())));
        assert_eq!(causes, [("mass_redial", 3), ("lac_outage", 1)]);
        assert_eq!(
            headline(Service::Nobody, &all).unwrap(),
            "this node serves nobody, and an outage affects at least 40 subscribers"
        );
        assert_eq!(headline(Service::Normal, &all[2..3]), None);
    }

    #[test]
    fn dead_lac_lossy_lac_and_radius_outage_are_three_entries() {
        let mut problems = vec![
            Code::LoginsUnanswered.about("default", "logins"),
            Code::LacLoss.about("a@::1", "a loses"),
            Code::LacLoss.about("b@::2", "b loses"),
            Code::LacOutage.about("a@::1", "a is down"),
        ];
        for (node, port) in [(2, "accounting"), (3, "access"), (1, "access")] {
            problems.push(Condition { node, ..Code::RadiusDown.about(port, port) });
        }
        let show = |it: &ReportedProblem<'_>| format!("{} {:?}", it.condition.text, it.nodes);
        let groups =
            by_cause(&problems).into_iter().map(|group| Vec::from_iter(group.iter().map(show)).join(", "));
        assert_eq!(
            Vec::from_iter(groups),
            ["access [1, 3], accounting [2], logins []", "a is down [], a loses []", "b loses []"]
        );
    }

    #[test]
    fn dead_members_are_one_entry_only_if_they_cost_the_quorum() {
        let problems = [
            Code::MemberUnresponsive.about(2, ""),
            Code::MemberUnresponsive.about(3, ""),
            Code::NoQuorum.with(""),
        ];
        assert_eq!([by_cause(&problems[..2]).len(), by_cause(&problems).len()], [2, 1]);
    }
}
