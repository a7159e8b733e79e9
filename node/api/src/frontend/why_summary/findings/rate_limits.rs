//! Reports that a session has reached its rate limit, or its share of an aggregate.

use crate::{Diagnosis, LineLimit, SessionAggregate, SessionInfo};

use super::{DiagnosisFinding, is_current};
use crate::frontend::human::bit_rate;
use crate::frontend::why_summary::drops::{AT_RATE_LIMIT, RATE_LIMIT};

/// A session has reached its rate limit if its traffic is at least this percentage of the limit.
const AT_LIMIT_PERCENT: u64 = 90;

pub(super) fn at_rate_limit(session: &SessionInfo, diagnosis: &Diagnosis) -> Vec<DiagnosisFinding> {
    let has_drops =
        |reason: &str| diagnosis.dropped.iter().any(|count| count.reason == reason && is_current(count));
    let down = (session.rate_down_bits_per_second, session.tx_rate_bits_per_second);
    let up = (session.rate_up_bits_per_second, session.rx_rate_bits_per_second);
    let directions = [
        (
            "downstream",
            down,
            &session.line_limit_down,
            diagnosis.is_shaped || has_drops("rate_down"),
            &diagnosis.rate_down_nodes,
        ),
        ("upstream", up, &session.line_limit_up, has_drops("rate_up"), &diagnosis.rate_up_nodes),
    ];
    let mut findings = Vec::new();
    // A flood explains the downstream limit.
    for (direction, (limit, now), line, is_held, nodes) in
        directions.into_iter().skip(diagnosis.flood.is_some().into())
    {
        let share_of = |aggregate: &SessionAggregate| match direction {
            "upstream" => aggregate.share_up_bits_per_second,
            _ => aggregate.share_down_bits_per_second,
        };
        let shares =
            session.aggregates.iter().filter_map(|aggregate| Some((share_of(aggregate)?, &aggregate.name)));
        let share = shares.min().filter(|(share, _)| limit == 0 || *share < limit);
        let lowest = share.map_or(limit, |(share, _)| share);
        let is_near =
            now.is_some_and(|now| now.saturating_mul(100) >= lowest.saturating_mul(AT_LIMIT_PERCENT));
        match share {
            Some((share, name)) => findings.push(aggregate_full(direction, name, share, is_held || is_near)),
            None if limit > 0 && (is_held || is_near) => {
                findings.push(limit_reached(direction, limit, line.as_ref()))
            }
            None => {}
        }
        findings.extend(divided(direction, nodes).filter(|_| is_held || is_near));
        if line.as_ref().is_some_and(|line| line.speed_bits_per_second == 0) {
            findings.push(DiagnosisFinding::caveat(format!(
                "The LAC has not reported the line's {direction} speed, so the rate limit cannot follow it."
            )));
        }
    }
    findings
}

fn divided(direction: &str, nodes: &[u64]) -> Option<DiagnosisFinding> {
    let (last, others) = nodes.split_last().filter(|(_, others)| !others.is_empty())?;
    let others = Vec::from_iter(others.iter().map(u64::to_string)).join(", ");
    Some(DiagnosisFinding::caveat(format!(
        "Nodes {others} and {last} forward the {direction} traffic, and the limit applies to their sum."
    )))
}

fn aggregate_full(direction: &str, name: &str, share: u64, is_held: bool) -> DiagnosisFinding {
    let (full, share) = (format!("The aggregate {name} is full {direction}"), bit_rate(share));
    match is_held {
        true => DiagnosisFinding::fault(
            format!("{full}, and limits the session to {share}."),
            "the aggregate rate",
            "Raise the rate of the [[aggregate]], or the weight of the session's policy.",
        ),
        false => {
            DiagnosisFinding::caveat(format!("{full}. The session is using less than its share of {share}."))
        }
    }
}

fn limit_reached(direction: &str, limit: u64, line: Option<&LineLimit>) -> DiagnosisFinding {
    let text = format!("The session has reached its {direction} rate limit of {}", bit_rate(limit));
    match line.filter(|line| line.speed_bits_per_second > 0 && line.fixed_bits_per_second != limit) {
        Some(line) => DiagnosisFinding::fault(
            format!(
                "{text}, which is {} % of the line's speed of {}, less the overhead.",
                line.percent,
                bit_rate(line.speed_bits_per_second)
            ),
            "the speed of the access line",
            "Check what is using the bandwidth. If the line should be faster, ask the carrier about its sync rate.",
        ),
        None => DiagnosisFinding::fault(text + ".", RATE_LIMIT, AT_RATE_LIMIT),
    }
}
