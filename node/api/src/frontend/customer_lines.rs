//! Describes the lines of a customer that has several: which one is active, and why.

use crate::{BondState, CustomerLine, LineRole, SessionInfo, WhyReport};
use holdfast_lns::bonding::{BondObstacle, UNEQUAL_ABOVE_MS};

use crate::frontend::human;
use crate::frontend::why_summary::findings::DiagnosisFinding;

/// The lines of all sessions in a report, each once.
pub fn of_report(report: &WhyReport) -> Vec<CustomerLine> {
    let mut lines = Vec::<CustomerLine>::new();
    for line in report.sessions.iter().flat_map(|session| &session.lines) {
        lines.extend(lines.iter().all(|known| ids(known) != ids(line)).then(|| line.clone()));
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
        LineRole::Active if line.is_sharing => format!("it is {}", setting(line.bond)),
        LineRole::Active
            if line.bond.is_some() && others().all(|other| is_down(other) && other.bond.is_some()) =>
        {
            "no other line of the bond works".into()
        }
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
            "it was found unresponsive {} ago{}",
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

/// Says what `multi_line` does for a line.
fn setting(bond: Option<BondState>) -> String {
    match bond {
        None => "backup".into(),
        Some(BondState::Packets) => "bonded by packet".into(),
        Some(BondState::Flows) => "bonded by flow".into(),
        Some(BondState::UnequalDelays) => {
            format!(
                "bonded by flow (the lines' round-trip times differed by more than {UNEQUAL_ABOVE_MS} ms)"
            )
        }
        Some(other) => obstacle(other).map_or("bonded".into(), |why| format!("not bonded ({why})")),
    }
}

fn obstacle(bond: BondState) -> Option<BondObstacle> {
    match bond {
        BondState::NoRate => Some(BondObstacle::NoRate),
        BondState::Policed => Some(BondObstacle::Policed),
        BondState::Sequenced => Some(BondObstacle::Sequenced),
        BondState::Encrypted => Some(BondObstacle::Encrypted),
        BondState::Packets | BondState::Flows | BondState::UnequalDelays | BondState::Unknown => None,
    }
}

fn describe(line: &CustomerLine, all: &[CustomerLine]) -> String {
    let CustomerLine { user, lac, metric, .. } = line;
    format!("{} ({user} at {lac}, metric {metric}) is {}: {}", ids(line), role(line), reason(line, all))
}

/// The labelled lines of text for `holdfast session`.
pub(crate) fn details(info: &SessionInfo) -> Vec<(&'static str, String)> {
    let setting = info.line_metric.map(|metric| match info.lines.len() {
        0 => format!("{}, metric {metric}; no other line is online", setting(info.bond)),
        _ => format!("{}, metric {metric}", setting(info.bond)),
    });
    let labels = ["lines"].into_iter().chain(std::iter::repeat(""));
    [("multi-line", setting.unwrap_or_default()), ("line group", info.line_group.clone())]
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
        findings.extend(line.bond.and_then(obstacle).map(|why| {
            DiagnosisFinding::fault(
                format!("Line {} is not bonded: {why}.", ids(line)),
                "the settings of that line",
                "Correct the settings; until then, the line acts as a backup line.",
            )
        }));
    }
    if all.is_empty() && report.sessions.iter().any(|session| session.line_metric.is_some()) {
        notes.push("The session has multi_line, but no other line with its addresses is online.".to_owned());
    }
    (findings, notes)
}
