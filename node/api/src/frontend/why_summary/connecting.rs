//! The summary for a call that is still negotiating, or is ending.

use crate::support::disconnect_reasons::FaultLocation;
use crate::{SessionInfo, WhyReport};

use super::findings::DiagnosisFinding;
use super::online_and_flapping::flapping;
use super::{LocalTimeFormatter, REDIAL_S, Story, findings, phase, session_name};
use crate::frontend::human;

/// A call that has been negotiating for this long is stuck.
const STUCK_S: u64 = 5;

pub(super) fn summarize_connecting(
    session: &SessionInfo,
    report: &WhyReport,
    clock: LocalTimeFormatter,
) -> Story {
    let (phase, if_stuck) = phase(session);
    let headline = format!(
        "{} is not online yet: the call has been negotiating for {}; phase: {phase}.",
        session_name(session),
        human::duration(session.age_seconds)
    );
    let diagnosis = session.diagnosis.clone().unwrap_or_default();
    let problem = diagnosis.problem.iter();
    let problem = problem.map(|it| {
        DiagnosisFinding::fault(format!("Problem so far: {}.", it.cause), &it.side_text, &it.remedy)
    });
    let mut findings: Vec<DiagnosisFinding> =
        problem.chain(findings::check_tunnels(session, &diagnosis)).collect();
    let last = report.past.first().filter(|call| call.over_unix_s + 2 * REDIAL_S >= clock.now_unix_s);
    findings.extend(last.map(|last| {
        let text = format!("The previous call ended at {}: {}.", clock.at(last.over_unix_s), last.cause);
        // The disconnect cause of an established session does not explain this attempt.
        match last.online_seconds {
            Some(_) => DiagnosisFinding::caveat(text),
            None => DiagnosisFinding::fault(text, &last.side_text, &last.remedy),
        }
    }));
    findings.extend(findings::missing_nodes(&diagnosis));
    let is_stuck = session.age_seconds >= STUCK_S && !if_stuck.is_empty();
    Story::new(
        headline,
        findings,
        if is_stuck { if_stuck } else { "not known yet; repeat the command in a few seconds" },
    )
}

pub(super) fn summarize_disconnecting(session: &SessionInfo, report: &WhyReport) -> Story {
    let problem = session.diagnosis.as_ref().and_then(|diagnosis| diagnosis.problem.as_ref());
    let cause = problem.map_or_else(String::new, |problem| format!(": {}", problem.cause));
    let fault = problem.filter(|problem| problem.side_text != FaultLocation::Nowhere.text());
    let fault =
        fault.map(|problem| DiagnosisFinding::fault(String::new(), &problem.side_text, &problem.remedy));
    Story::new(
        format!("{} is disconnecting{cause}.", session_name(session)),
        flapping(report).into_iter().chain(fault).collect(),
        "not known yet; the CPE should redial within a few minutes",
    )
}
