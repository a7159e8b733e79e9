//! The summary for a subscriber who is not online during a mass redial. A call that waits for admission has no user
//! name yet, so the subscriber's records would suggest that the line or the CPE is dead.

use crate::support::disconnect_reasons::OVERLOAD_REMEDY;
use crate::{PastCall, WhyReport};

use super::Story;
use super::drops::PROVIDER;
use super::findings::DiagnosisFinding;

/// A subscriber whose last call is older than this was not disconnected by the cause of the mass redial.
const RECENT_S: u64 = 6 * 3600;

pub(super) fn finding(report: &WhyReport) -> Option<DiagnosisFinding> {
    let text = format!("At the LNS, {}.", report.mass_redial.as_ref()?);
    Some(DiagnosisFinding::fault(text, PROVIDER, OVERLOAD_REMEDY))
}

/// Names the mass redial as the fault, unless the subscriber would be offline without it too.
pub(super) fn explain(report: &WhyReport, summary: &mut Story) {
    let Some(finding) = finding(report) else { return };
    let has_own_cause = |last: &PastCall| {
        let was_rejected =
            last.online_seconds.is_none() && !last.user.is_empty() && last.why != "mass_redial";
        was_rejected || last.why == "quota" || last.over_unix_s + RECENT_S < report.now_unix_s
    };
    let has_problem = report.sessions.iter().flat_map(|it| &it.diagnosis).any(|it| it.problem.is_some());
    summary.notes.insert(0, finding.text);
    if !has_problem && !report.past.first().is_some_and(has_own_cause) {
        (summary.fault, summary.remedy, summary.has_fault) = (finding.fault, finding.remedy, true);
    }
}
