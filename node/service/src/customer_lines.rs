//! Describes the lines of a customer that has several: which one is active, and why.

use holdfast_management::api::{CustomerLine, LineRole, SessionInfo, WhyReport};

use crate::human;
use crate::why_summary::findings::DiagnosisFinding;

/// The lines of all sessions in a report, each once.
pub fn of_report(report: &WhyReport) -> Vec<CustomerLine> {
    let mut lines = Vec::<CustomerLine>::new();
    for line in report.sessions.iter().flat_map(|session| &session.lines) {
        lines.extend(
            lines
                .iter()
                .all(|known| ids(known) != ids(line))
                .then(|| line.clone()),
        );
    }
    lines
}

pub fn ids(line: &CustomerLine) -> String {
    format!("{}/{}", line.tunnel_id, line.session_id)
}

pub fn role(line: &CustomerLine) -> &'static str {
    match line.role {
        LineRole::Active => "active",
        LineRole::Standby => "on standby",
        LineRole::Silent => "silent",
        LineRole::Negotiating => "negotiating",
        LineRole::Unknown => "in an unknown state",
    }
}

/// Explains the role of one of `all` lines.
pub fn reason(line: &CustomerLine, all: &[CustomerLine]) -> String {
    let others = || all.iter().filter(|other| *other != line);
    let is_down = |other: &CustomerLine| other.role >= LineRole::Silent;
    let has_equal = |role| others().any(|other| (other.role, other.metric) == (role, line.metric));
    match line.role {
        LineRole::Active if others().any(|other| other.role == LineRole::Active) => {
            format!("it is preferred for {}", line.active_for.join(", "))
        }
        LineRole::Active if others().any(|other| is_down(other) && other.metric <= line.metric) => {
            "the preferred line does not work".into()
        }
        LineRole::Active if has_equal(LineRole::Standby) => {
            "it is the newest session with the lowest metric".into()
        }
        LineRole::Active => "it has the lowest metric".into(),
        LineRole::Standby if has_equal(LineRole::Active) => "a newer session has the same metric".into(),
        LineRole::Standby => "another line has a lower metric".into(),
        LineRole::Silent => format!(
            "it stopped answering {} ago{}",
            human::duration(line.silent_seconds.unwrap_or_default()),
            match line.active_for.is_empty() {
                true => ", and gets no downloads until it is stable",
                false => ", but gets the downloads because no line works",
            }
        ),
        LineRole::Negotiating => "PPP is not open".into(),
        LineRole::Unknown => "the node runs a newer release".into(),
    }
}

fn describe(line: &CustomerLine, all: &[CustomerLine]) -> String {
    let CustomerLine {
        user, lac, metric, ..
    } = line;
    format!(
        "{} ({user} at {lac}, metric {metric}) is {}: {}",
        ids(line),
        role(line),
        reason(line, all)
    )
}

/// The labelled lines of text for `holdfast session`.
pub(crate) fn details(info: &SessionInfo) -> Vec<(&'static str, String)> {
    let setting = info.line_metric.map(|metric| match info.lines.len() {
        0 => format!("backup, metric {metric}; no other line is online"),
        _ => format!("backup, metric {metric}"),
    });
    let labels = ["lines"].into_iter().chain(std::iter::repeat(""));
    [
        ("multi-line", setting.unwrap_or_default()),
        ("line group", info.line_group.clone()),
    ]
    .into_iter()
    .chain(labels.zip(info.lines.iter().map(|line| describe(line, &info.lines))))
    .collect()
}

/// Returns a finding for each silent line, and a note for each other line.
pub(crate) fn findings_and_notes(report: &WhyReport) -> (Vec<DiagnosisFinding>, Vec<String>) {
    let (all, mut findings, mut notes) = (of_report(report), Vec::new(), Vec::new());
    for line in &all {
        let text = format!("Line {}.", describe(line, &all));
        match line.role {
            LineRole::Silent => findings.push(DiagnosisFinding::fault(
                text,
                "the silent line, its CPE or its carrier",
                "Check the modem of that line; \"holdfast events\" shows whether other customers switched too.",
            )),
            _ => notes.push(text),
        }
    }
    if all.is_empty()
        && report
            .sessions
            .iter()
            .any(|session| session.line_metric.is_some())
    {
        notes.push("The session has multi_line, but no other line with its addresses is online.".to_owned());
    }
    (findings, notes)
}
