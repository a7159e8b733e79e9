//! The summary for a site-to-site tunnel that is down.

use crate::{SiteInfo, WhyReport};

use super::findings::DiagnosisFinding;
use super::{Story, node_problems, phase, quoted};

pub(super) fn summarize_site_down(site: &SiteInfo, report: &WhyReport) -> Story {
    let name = quoted(&site.name);
    let headline = match site.state.as_str() {
        "called" => {
            let headline = format!(
                "Site {name} is connected through a call that it placed to this LNS, so Holdfast does not \
                 dial it."
            );
            return Story::new(
                headline,
                Vec::new(),
                "not known; repeat the command with the user name that the remote site logs in with",
            );
        }
        "down" => format!("Site {name} is down."),
        _ => format!("Site {name} is not up yet: Holdfast is dialling {}.", site.endpoint),
    };
    let mut findings: Vec<DiagnosisFinding> = node_problems(report).collect();
    let connecting = report
        .sessions
        .first()
        .map(|session| format!("Phase: {}.", phase(session).0.replace("the CPE", "the remote site")));
    findings.extend(connecting.map(DiagnosisFinding::caveat));
    if !site.last_end.is_empty() {
        let text = format!("Last failure: {}.", site.last_end);
        findings.push(match report.past.first().filter(|call| call.cause == site.last_end) {
            Some(call) => DiagnosisFinding::fault(text, &call.side_text, &call.remedy),
            None => DiagnosisFinding::caveat(text),
        });
    }
    Story::new(headline, findings, "the remote site, or its [[site]] section")
}
