//! The summary for a subscriber who is offline, including the detection of an outage of many lines.

use crate::{PastCall, WhyReport};

use super::drops::CARRIER;
use super::findings::DiagnosisFinding;
use super::online_and_flapping::flapping;
use super::{LocalTimeFormatter, REDIAL_S, Story, name, phase};
use crate::frontend::timeline;

/// If this many lines go down together, the cause is an outage and not a single line.
const OUTAGE_LINES: u64 = 5;
/// An outage explains why a subscriber is offline for this long. After that, the other subscribers have
/// reconnected.
const OUTAGE_S: u64 = 1800;

/// Reports an outage if the call ended together with many other calls of its LAC.
pub(super) fn outage(
    newest: &PastCall,
    report: &WhyReport,
    clock: LocalTimeFormatter,
) -> Option<DiagnosisFinding> {
    let is_of_lac = matches!(newest.side.as_str(), "carrier" | "line" | "provider");
    let is_recent = newest.over_unix_s + OUTAGE_S > report.now_unix_s;
    if !is_of_lac || !is_recent || report.together < OUTAGE_LINES || newest.online_seconds.is_none() {
        return None;
    }
    let lac = if newest.lac.is_empty() { &newest.lac_address } else { &newest.lac };
    let (count, when) = (report.together, clock.since(newest.over_unix_s));
    let text =
        format!("{count} lines of LAC {lac} went down in the same minute, at {when}: {}.", newest.cause);
    Some(match newest.side.as_str() {
        "line" => DiagnosisFinding::fault(text, CARRIER, "Ask the carrier."),
        _ => DiagnosisFinding::fault(text, &newest.side_text, &newest.remedy),
    })
}

/// Names the last outage or mass disconnect of the timeline that one of the subscriber's calls was part of.
pub(super) fn outage_note(report: &WhyReport, clock: LocalTimeFormatter) -> Option<String> {
    let link = report.outages.first().filter(|_| report.subscribers_total <= 1)?;
    let (call, event) = (report.past.get(link.call)?, &link.event);
    let start = clock.at(event.at_unix_s);
    let when = match event.until_unix_s.map(|until_s| clock.at(until_s)) {
        None => format!("that began at {start} and is not over"),
        Some(end) if end == start => format!("at {start}"),
        Some(end) => format!("from {start} to {end}"),
    };
    Some(format!(
        "The {} at {} was part of the {} {when}: {}.",
        if call.online_seconds.is_some() { "disconnect" } else { "failed call" },
        clock.at(call.over_unix_s),
        timeline::outage_noun(event),
        timeline::describe(event).trim_end_matches('.')
    ))
}

pub(super) fn summarize_offline(newest: &PastCall, report: &WhyReport, clock: LocalTimeFormatter) -> Story {
    let (query, when, cause) = (call_name(newest), clock.since(newest.over_unix_s), &newest.cause);
    let mut findings = unnamed_calls(report, clock);
    let is_quota = newest.why == "quota";
    let is_quiet = findings.is_empty() && !is_quota && newest.over_unix_s + REDIAL_S <= report.now_unix_s;
    let is_recent = newest.over_unix_s + OUTAGE_S > report.now_unix_s;
    let is_explained = is_recent && matches!(newest.side.as_str(), "provider" | "carrier");
    let headline = if let Some(outage) = outage(newest, report, clock) {
        findings.push(DiagnosisFinding::fault(String::new(), &outage.fault, &outage.remedy));
        format!("{query} is offline: {}", outage.text)
    } else if newest.online_seconds.is_none() {
        let again = match report.failed_in_a_row {
            0 | 1 => String::new(),
            // The same refusal is recorded only once a minute.
            times if newest.acct_session_id.is_empty() => format!(", at least {times} times in a row"),
            times => format!(", for the {} time in a row", ordinal(times)),
        };
        format!("{query} failed to connect at {when}{again}: {cause}.")
    } else if is_quiet {
        let remedy = "Restart the CPE. If no new call arrives, report a line fault to the carrier.";
        let is_subscriber = newest.site.is_empty() && report.elsewhere.is_empty();
        findings.extend(
            (is_subscriber && !is_explained)
                .then(|| DiagnosisFinding::fault(String::new(), "router, line or carrier", remedy)),
        );
        format!("No call from {query} since {when}, when the last session ended: {cause}.")
    } else {
        findings.extend(flapping(report).filter(|_| !is_quota));
        format!("{query} has been offline since {when}: {cause}.")
    };
    // The side "nowhere" means that the disconnect was intended, although the subscriber has not reconnected
    // yet.
    let fault = if is_quota {
        super::drops::ACCOUNT
    } else if newest.side == "nowhere" {
        ""
    } else {
        &newest.side_text
    };
    findings.push(DiagnosisFinding::fault(String::new(), fault, &newest.remedy));
    Story::new(headline, findings, "not known yet; the CPE should redial within a few minutes")
}

/// Reports newer calls from the subscriber's line that have no user name, so that a search by name misses
/// them.
fn unnamed_calls(report: &WhyReport, clock: LocalTimeFormatter) -> Vec<DiagnosisFinding> {
    let current = report.unnamed_session.iter().map(|session| {
        DiagnosisFinding::caveat(format!(
            "A call from the same line is negotiating now; phase: {}.",
            phase(session).0
        ))
    });
    let past = report.unnamed_call.iter().map(|call| {
        let when = clock.since(call.over_unix_s);
        let text =
            format!("A later call from the same line ended at {when} without a user name: {}.", call.cause);
        DiagnosisFinding::fault(text, &call.side_text, &call.remedy)
    });
    current.chain(past).collect()
}

fn call_name(call: &PastCall) -> String {
    match call.why.as_str() {
        "lac_unknown" | "lac_secret" => format!("LAC {} ({})", call.lac, call.lac_address),
        _ => name(&call.site, &call.user, [&call.calling_number, &call.circuit_id, &call.remote_id]),
    }
}

pub(super) fn ordinal(number: u64) -> String {
    let ending = match (number % 10, number % 100) {
        (_, 11..=13) => "th",
        (1, _) => "st",
        (2, _) => "nd",
        (3, _) => "rd",
        _ => "th",
    };
    format!("{number}{ending}")
}
