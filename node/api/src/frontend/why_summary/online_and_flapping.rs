//! The summary for a subscriber who is online, including repeated disconnects.

use crate::{LineQuality, LineSymptom, LineVerdict, PastCall, Service, SessionInfo, WhyReport};

use super::drops::CARRIER;
use super::findings::DiagnosisFinding;
use super::{
    LocalTimeFormatter, Story, findings, ids, is_disconnecting, is_online, node_problems, phase, quality,
    session_name,
};

/// This many disconnects within a day are a fault.
const DISCONNECTS_MIN: usize = 3;
const DAY_S: u64 = 24 * 3600;

pub(super) fn summarize_online(
    session: &SessionInfo,
    report: &WhyReport,
    clock: LocalTimeFormatter,
) -> Story {
    let since = report.now_unix_s.saturating_sub(session.connected_seconds.unwrap_or_default());
    let address =
        [&session.address, &session.link_prefix, &session.delegated_prefix].into_iter().flatten().next();
    let address = address.map_or_else(String::new, |address| format!(" with {address}"));
    let headline = match report.sessions_total {
        _ if report.service == Service::Nobody => {
            format!(
                "{} was last known to be online{address}, but this node serves nobody.",
                session_name(session)
            )
        }
        0 | 1 => format!("{} has been online since {}{address}.", session_name(session), clock.since(since)),
        count => format!("{} is online and has {count} sessions.", session_name(session)),
    };
    let mut findings: Vec<DiagnosisFinding> = node_problems(report).collect();
    findings.extend(
        by_urgency(report, clock).into_iter().flat_map(|session| session_findings(session, report, clock)),
    );
    let (silent_lines, other_lines) = crate::frontend::customer_lines::findings_and_notes(report);
    findings.extend(silent_lines);
    match flapping(report) {
        Some(own) => findings.insert(rank_of_flapping(&findings, report), own),
        None => findings.extend(repeated_disconnects(report).map(|(_, finding)| finding)),
    }
    let failed = report.past.first().filter(|call| call.online_seconds.is_none() && call.over_unix_s > since);
    findings.extend(failed.map(|call| {
        DiagnosisFinding::caveat(format!(
            "Another call failed at {}: {}.",
            clock.at(call.over_unix_s),
            call.cause
        ))
    }));
    let otherwise = match findings.is_empty() {
        true => "nothing is wrong with the session",
        false => "no current fault was found, but see the notes above",
    };
    let mut summary = Story::new(headline, findings, otherwise);
    summary.notes.splice(..0, other_lines);
    let ipsec = session.diagnosis.as_ref().and_then(|diagnosis| diagnosis.ipsec.as_ref());
    if let Some(ipsec) = ipsec.filter(|ipsec| !ipsec.is_missing && report.sessions_total <= 1) {
        summary.notes.push(format!("IPsec protects the tunnel: {}.", ipsec.text));
    }
    let diagnosis = session.diagnosis.iter().filter(|_| report.sessions_total <= 1);
    summary.notes.extend(diagnosis.flat_map(|diagnosis| super::ipv6::notes(session, &diagnosis.ipv6)));
    if let Some(rest) = session.placement.strip_prefix("the ").filter(|_| report.sessions_total <= 1) {
        summary.notes.push(format!("The {rest}."));
    }
    summary.notes.extend(super::sources::rate_notes(&report.sessions));
    summary.notes.extend(super::quota::notes(&report.sessions));
    let line = line_quality(session).filter(|_| report.sessions_total <= 1);
    let recent = line.and_then(|line| quality::recent(&line.recent));
    summary.notes.extend(recent.map(|recent| format!("In the last minutes: {recent}.")));
    summary.notes.extend(line.and_then(quality::basis));
    let is_idle = (session.tx_rate_bits_per_second, session.rx_rate_bits_per_second) == (Some(0), Some(0));
    if is_idle && report.sessions_total <= 1 {
        summary.notes.push("There is no traffic at the moment.".to_owned());
    }
    summary
}

/// Returns the findings for one of a subscriber's sessions.
fn session_findings(
    session: &SessionInfo,
    report: &WhyReport,
    clock: LocalTimeFormatter,
) -> Vec<DiagnosisFinding> {
    let mut findings = match is_online(session) {
        true => findings::check_session(session),
        false if is_disconnecting(session) => {
            vec![DiagnosisFinding::caveat("The call is disconnecting.".to_owned())]
        }
        false => vec![DiagnosisFinding::caveat(format!(
            "The call is still negotiating; phase: {}.",
            phase(session).0
        ))],
    };
    if let Some(line) = line_quality(session) {
        let at = rank_of_measurements(session, line).min(findings.len());
        findings.splice(at..at, quality::findings(line, clock));
    }
    for finding in findings.iter_mut().filter(|_| report.sessions_total > 1) {
        finding.text = format!("Session {}: {}", ids(session), finding.text);
    }
    findings
}

/// How many of the session's other findings come before those from the measurements. An outage matters more
/// than a filter or a rate limit, and one unresponsive LAC is not the cause if all LACs are affected.
fn rank_of_measurements(session: &SessionInfo, line: &LineQuality) -> usize {
    let of_tunnels = session.diagnosis.iter().flat_map(|known| findings::check_tunnels(session, known));
    match line.verdict {
        Some(LineVerdict::SharedFault) => of_tunnels.take_while(|it| it.fault != CARRIER).count(),
        Some(LineVerdict::Silent | LineVerdict::CarrierFault) => of_tunnels.count(),
        _ => usize::MAX,
    }
}

/// The online session that the verdict is about: the first one with a fault, preferably a measured fault.
pub fn session_of_verdict(report: &WhyReport, clock: LocalTimeFormatter) -> Option<&SessionInfo> {
    by_urgency(report, clock).into_iter().find(|session| is_online(session))
}

fn by_urgency(report: &WhyReport, clock: LocalTimeFormatter) -> Vec<&SessionInfo> {
    let mut sessions = Vec::from_iter(&report.sessions);
    sessions.sort_by_cached_key(|session| {
        let measured = line_quality(session).map_or_else(Vec::new, |line| quality::findings(line, clock));
        [measured, session_findings(session, report, clock)]
            .map(|all| all.iter().all(|it| it.fault.is_empty()))
    });
    sessions
}

fn line_quality(session: &SessionInfo) -> Option<&LineQuality> {
    session.diagnosis.as_ref()?.quality.as_deref()
}

/// A line that keeps dropping matters more than the loss or latency that it shares with others, but less than an outage.
fn rank_of_flapping(findings: &[DiagnosisFinding], report: &WhyReport) -> usize {
    let is_cut_off = |session: &SessionInfo| {
        line_quality(session).is_some_and(|line| {
            line.troubles().iter().any(|it| it.symptom == LineSymptom::Silence && it.until_unix_s.is_none())
        }) || session
            .diagnosis
            .as_ref()
            .is_some_and(|known| !findings::check_tunnels(session, known).is_empty())
    };
    let shared = findings.iter().position(|it| quality::is_beyond_the_line(&it.fault));
    shared.filter(|_| !report.sessions.iter().any(is_cut_off)).unwrap_or(findings.len())
}

/// Reports repeated disconnects that are the line's or the CPE's own fault, and not part of outages.
pub(super) fn flapping(report: &WhyReport) -> Option<DiagnosisFinding> {
    let (worst, finding) = repeated_disconnects(report)?;
    let remedy = match worst.side.as_str() {
        "line" => {
            "The line keeps dropping. Check the cabling and the CPE's power supply, and then report an intermittent line fault."
        }
        "router" => "The CPE keeps ending its session. Check its idle timeout, its log and its firmware.",
        _ => return None,
    };
    let is_own = |(at, call): &(usize, &PastCall)| {
        call.why == worst.why && report.outages.iter().all(|it| it.call != *at)
    };
    let own = report.past.iter().enumerate().filter(is_own).count();
    (own >= DISCONNECTS_MIN - 1).then(|| DiagnosisFinding::fault(finding.text, quality::LINE, remedy))
}

/// Reports a line that has disconnected repeatedly within the last day, with a call of the most frequent cause.
fn repeated_disconnects(report: &WhyReport) -> Option<(&PastCall, DiagnosisFinding)> {
    let is_recent =
        |call: &&PastCall| call.online_seconds.is_some() && call.over_unix_s + DAY_S >= report.now_unix_s;
    let lost: Vec<&PastCall> =
        report.past.iter().filter(is_recent).filter(|call| call.side != "nowhere").collect();
    let worst = lost.iter().max_by_key(|one| lost.iter().filter(|other| other.why == one.why).count())?;
    let is_cut = report.past_more > 0
        && report.past.last().is_some_and(|it| it.over_unix_s + DAY_S >= report.now_unix_s);
    let at_least = if is_cut { "at least " } else { "" };
    let text = format!(
        "The session was disconnected {at_least}{} times in the last 24 hours. Most frequent cause: {}.",
        lost.len(),
        worst.cause
    );
    (lost.len() >= DISCONNECTS_MIN)
        .then(|| (*worst, DiagnosisFinding::fault(text, &worst.side_text, &worst.remedy)))
}
