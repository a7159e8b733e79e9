//! The summary at the top of `holdfast why`: the subscriber's state, how long it has lasted, and where the fault lies.
//! This module does no I/O.

use holdfast_management::api::{LineQuality, PastCall, SessionInfo, SiteInfo, Subscriber, WhyReport};
use time::{OffsetDateTime, UtcOffset};

use self::drops::{CARRIER, PROVIDER};
use self::findings::DiagnosisFinding;
use super::human;

pub mod drops;
pub mod findings;
mod pseudowire;
pub mod quality;

/// This many disconnects within a day are a fault.
const DISCONNECTS_MIN: usize = 3;
const DAY_S: u64 = 24 * 3600;
/// If this many lines go down together, the cause is an outage and not a single line.
const OUTAGE_LINES: u64 = 5;
/// An outage explains why a subscriber is offline for this long. After that, the other subscribers have
/// reconnected.
const OUTAGE_S: u64 = 1800;
/// A CPE that has not redialled within this time probably will not.
const REDIAL_S: u64 = 180;
/// A call that has been negotiating for this long is stuck.
const STUCK_S: u64 = 5;

/// Formats timestamps in the user's time zone.
#[derive(Clone, Copy, Debug)]
pub struct LocalTimeFormatter {
    pub now_unix_s: u64,
    pub offset: UtcOffset,
}

impl LocalTimeFormatter {
    /// Uses the time zone of this process.
    pub fn local(now_unix_s: u64) -> Self {
        let offset = UtcOffset::current_local_offset().unwrap_or(UtcOffset::UTC);
        Self { now_unix_s, offset }
    }

    /// Formats a time as `14:02`, preceded by the date unless it is today.
    pub fn at(self, unix_s: u64) -> String {
        let [then, now] = [unix_s, self.now_unix_s].map(|unix_s| {
            let time = OffsetDateTime::from_unix_timestamp(unix_s.try_into().unwrap_or_default());
            time.unwrap_or(OffsetDateTime::UNIX_EPOCH).to_offset(self.offset)
        });
        let time = format!("{:02}:{:02}", then.hour(), then.minute());
        match then.date() == now.date() {
            true => time,
            false => format!("{} {time}", then.date()),
        }
    }

    /// Formats a time with its age: `14:02 (12m 05s ago)`.
    fn since(self, unix_s: u64) -> String {
        let ago = human::duration(self.now_unix_s.saturating_sub(unix_s));
        format!("{} ({ago} ago)", self.at(unix_s))
    }
}

/// The verdict of `why`.
#[derive(Clone, Debug, Default, PartialEq, Eq, serde::Serialize, utoipa::ToSchema)]
pub struct Story {
    /// The state of the subscriber, in one sentence.
    pub headline: String,
    /// Where the fault lies.
    pub fault: String,
    /// What to do; empty: nothing.
    pub remedy: String,
    /// The findings behind it, and what else is worth knowing.
    pub notes: Vec<String>,
    /// Whether a finding points to a fault.
    pub has_fault: bool,
}

/// A verdict with the facts behind it.
#[derive(Debug, serde::Serialize, utoipa::ToSchema)]
pub struct Explanation {
    #[serde(flatten)]
    pub story: Story,
    #[serde(flatten)]
    pub report: WhyReport,
}

impl Explanation {
    /// Summarizes a node's report for the search text `query`.
    pub fn new(query: &str, report: WhyReport, clock: LocalTimeFormatter) -> Self {
        let summary = summarize(query, &report, clock);
        Self {
            story: summary,
            report,
        }
    }
}

impl Story {
    /// Builds a summary. The first finding that is a fault gives the fault's location; if there is none,
    /// `otherwise` is used.
    fn new(headline: String, findings: Vec<DiagnosisFinding>, otherwise: &str) -> Self {
        let first = findings.iter().find(|finding| !finding.fault.is_empty());
        let (fault, remedy) = first.map_or((otherwise, ""), |first| (&first.fault, &first.remedy));
        let note = |finding: &DiagnosisFinding| match finding.remedy.as_str() {
            own if own.is_empty() || own == remedy => finding.text.clone(),
            own => format!("{} {own}", finding.text),
        };
        let notes = findings
            .iter()
            .filter(|finding| !finding.text.is_empty())
            .map(note);
        Self {
            headline,
            fault: fault.to_owned(),
            remedy: remedy.to_owned(),
            notes: notes.collect(),
            has_fault: first.is_some(),
        }
    }
}

/// Summarizes a node's report for the search text `query`.
fn summarize(query: &str, report: &WhyReport, clock: LocalTimeFormatter) -> Story {
    // Check for a pseudowire first, because its calls can look like several subscribers. An online subscriber
    // with the same name takes precedence.
    let is_pseudowire =
        |session: &SessionInfo| session.user.starts_with(holdfast_lns::rows::ethernet::PREFIX);
    if let Some(wire) = report
        .pseudowire
        .as_ref()
        .filter(|_| report.sessions.iter().all(is_pseudowire))
    {
        return pseudowire::summarize(wire, report, clock);
    }
    if report.subscribers_total > 1 {
        return summarize_several_matches(query, report, clock);
    }
    let mut summary = match (report.sessions.first(), &report.site, report.past.first()) {
        (Some(session), _, _) if is_online(session) => return summarize_online(session, report, clock),
        (_, Some(site), _) => return summarize_site_down(site, report),
        (Some(session), None, _) => summarize_connecting(session, report, clock),
        (None, None, Some(newest)) => summarize_offline(newest, report, clock),
        (None, None, None) => summarize_no_match(query, report, clock),
    };
    if let Some(other) = report.elsewhere.first() {
        let (user, ids) = (quoted(&other.user), ids(other));
        summary
            .notes
            .push(format!("{user} is online now in another session, {ids}."));
    }
    summary
        .notes
        .extend(node_problems(report).map(|finding| finding.text));
    summary
        .notes
        .extend(report.turned_away.iter().map(|lac| refused_lac_note(lac, clock)));
    summary
}

pub fn is_online(session: &SessionInfo) -> bool {
    matches!(session.state.as_str(), "open" | "forwarded")
}

fn summarize_several_matches(query: &str, report: &WhyReport, clock: LocalTimeFormatter) -> Story {
    let at_least = if report.subscribers_more { "At least " } else { "" };
    let headline = format!(
        "{at_least}{} subscribers match \"{query}\":",
        report.subscribers_total
    );
    let listed = report
        .subscribers
        .iter()
        .map(|subscriber| subscriber_list_entry(subscriber, clock));
    let more = report
        .subscribers_total
        .saturating_sub(report.subscribers.len() as u64);
    let more = (more > 0).then(|| format!("  and {more} more"));
    let mut findings: Vec<DiagnosisFinding> = listed.chain(more).map(DiagnosisFinding::caveat).collect();
    findings.extend(node_problems(report));
    findings.extend(
        report
            .past
            .first()
            .and_then(|newest| outage(newest, report, clock)),
    );
    for session in &report.sessions {
        let of_tunnels = session
            .diagnosis
            .iter()
            .flat_map(|known| findings::check_tunnels(session, known));
        let new: Vec<DiagnosisFinding> = of_tunnels.filter(|finding| !findings.contains(finding)).collect();
        findings.extend(new);
    }
    Story::new(
        headline,
        findings,
        "not known yet; repeat the command with one full user name",
    )
}

fn subscriber_list_entry(subscriber: &Subscriber, clock: LocalTimeFormatter) -> String {
    let Subscriber {
        user,
        site,
        calling_number,
        circuit_id,
        remote_id,
        ..
    } = subscriber;
    let line = [calling_number, circuit_id, remote_id];
    let state = match subscriber.over_unix_s {
        Some(over) => format!(
            "offline, last call ended at {}: {}",
            clock.at(over),
            subscriber.cause
        ),
        None => subscriber.state.clone(),
    };
    let from = line.into_iter().find(|id| !id.is_empty() && !user.is_empty());
    let from = from.map_or_else(String::new, |line| format!(" (line {line})"));
    format!("  {}{from} is {state}", name(site, user, line))
}

fn summarize_online(session: &SessionInfo, report: &WhyReport, clock: LocalTimeFormatter) -> Story {
    let since = report
        .now_unix_s
        .saturating_sub(session.connected_seconds.unwrap_or_default());
    let address = [&session.address, &session.link_prefix, &session.delegated_prefix]
        .into_iter()
        .flatten()
        .next();
    let address = address.map_or_else(String::new, |address| format!(" with {address}"));
    let headline = match report.sessions_total {
        0 | 1 => format!(
            "{} has been online since {}{address}.",
            session_name(session),
            clock.since(since)
        ),
        count => format!("{} is online and has {count} sessions.", session_name(session)),
    };
    let mut findings: Vec<DiagnosisFinding> = node_problems(report).collect();
    findings.extend(
        report
            .sessions
            .iter()
            .flat_map(|session| session_findings(session, report, clock)),
    );
    findings.extend(repeated_disconnects(report));
    let failed = report
        .past
        .first()
        .filter(|call| call.online_seconds.is_none() && call.over_unix_s > since);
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
    let ipsec = session
        .diagnosis
        .as_ref()
        .and_then(|diagnosis| diagnosis.ipsec.as_ref());
    if let Some(ipsec) = ipsec.filter(|ipsec| !ipsec.is_missing && report.sessions_total <= 1) {
        summary
            .notes
            .push(format!("IPsec protects the tunnel: {}.", ipsec.text));
    }
    let recent = line_quality(session).filter(|_| report.sessions_total <= 1);
    let recent = recent.and_then(|line| quality::recent(&line.recent));
    summary
        .notes
        .extend(recent.map(|recent| format!("In the last minutes: {recent}.")));
    let is_idle = (session.tx_rate_bits_per_second, session.rx_rate_bits_per_second) == (Some(0), Some(0));
    if is_idle && report.sessions_total <= 1 {
        summary
            .notes
            .push("There is no traffic at the moment.".to_owned());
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
        false => vec![DiagnosisFinding::caveat(format!(
            "The call is still negotiating; phase: {}.",
            phase(session).0
        ))],
    };
    findings.extend(
        line_quality(session)
            .into_iter()
            .flat_map(|line| quality::findings(line, clock)),
    );
    for finding in findings.iter_mut().filter(|_| report.sessions_total > 1) {
        finding.text = format!("Session {}: {}", ids(session), finding.text);
    }
    findings
}

fn line_quality(session: &SessionInfo) -> Option<&LineQuality> {
    session.diagnosis.as_ref()?.quality.as_deref()
}

fn node_problems(report: &WhyReport) -> impl Iterator<Item = DiagnosisFinding> {
    let finding = |text| {
        DiagnosisFinding::fault(
            format!("The LNS has a problem: {text}."),
            PROVIDER,
            "See \"holdfast status\".",
        )
    };
    report.hindrances.iter().map(finding)
}

/// Reports a line that has disconnected repeatedly within the last day.
fn repeated_disconnects(report: &WhyReport) -> Option<DiagnosisFinding> {
    let is_recent =
        |call: &&PastCall| call.online_seconds.is_some() && call.over_unix_s + DAY_S >= report.now_unix_s;
    let lost: Vec<&PastCall> = report
        .past
        .iter()
        .filter(is_recent)
        .filter(|call| call.side != "nowhere")
        .collect();
    let worst = lost
        .iter()
        .max_by_key(|one| lost.iter().filter(|other| other.why == one.why).count())?;
    let at_least = if report.past_more > 0 { "at least " } else { "" };
    let text = format!(
        "The session was disconnected {at_least}{} times in the last 24 hours. Most frequent cause: {}.",
        lost.len(),
        worst.cause
    );
    (lost.len() >= DISCONNECTS_MIN).then(|| DiagnosisFinding::fault(text, &worst.side_text, &worst.remedy))
}

fn phase(session: &SessionInfo) -> (&'static str, &'static str) {
    findings::phase(
        session
            .diagnosis
            .as_ref()
            .map_or("", |diagnosis| &diagnosis.phase),
    )
}

fn summarize_connecting(session: &SessionInfo, report: &WhyReport, clock: LocalTimeFormatter) -> Story {
    let (phase, if_stuck) = phase(session);
    let headline = format!(
        "{} is not online yet: the call has been negotiating for {}; phase: {phase}.",
        session_name(session),
        human::duration(session.age_seconds)
    );
    let diagnosis = session.diagnosis.clone().unwrap_or_default();
    let problem = diagnosis.problem.iter();
    let problem = problem.map(|it| {
        DiagnosisFinding::fault(
            format!("Problem so far: {}.", it.cause),
            &it.side_text,
            &it.remedy,
        )
    });
    let mut findings: Vec<DiagnosisFinding> = problem
        .chain(findings::check_tunnels(session, &diagnosis))
        .collect();
    let last = report
        .past
        .first()
        .filter(|call| call.over_unix_s + 2 * REDIAL_S >= clock.now_unix_s);
    findings.extend(last.map(|last| {
        let text = format!(
            "The previous call ended at {}: {}.",
            clock.at(last.over_unix_s),
            last.cause
        );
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
        if is_stuck {
            if_stuck
        } else {
            "not known yet; repeat the command in a few seconds"
        },
    )
}

fn summarize_site_down(site: &SiteInfo, report: &WhyReport) -> Story {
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
        _ => format!(
            "Site {name} is not up yet: Holdfast is dialling {}.",
            site.endpoint
        ),
    };
    let mut findings: Vec<DiagnosisFinding> = node_problems(report).collect();
    let connecting = report.sessions.first().map(|session| {
        format!(
            "Phase: {}.",
            phase(session).0.replace("the CPE", "the remote site")
        )
    });
    findings.extend(connecting.map(DiagnosisFinding::caveat));
    if !site.last_end.is_empty() {
        let text = format!("Last failure: {}.", site.last_end);
        findings.push(
            match report.past.first().filter(|call| call.cause == site.last_end) {
                Some(call) => DiagnosisFinding::fault(text, &call.side_text, &call.remedy),
                None => DiagnosisFinding::caveat(text),
            },
        );
    }
    Story::new(headline, findings, "the remote site, or its [[site]] section")
}

/// Reports an outage if the call ended together with many other calls of its LAC.
fn outage(newest: &PastCall, report: &WhyReport, clock: LocalTimeFormatter) -> Option<DiagnosisFinding> {
    let is_of_lac = matches!(newest.side.as_str(), "carrier" | "line" | "provider");
    let is_recent = newest.over_unix_s + OUTAGE_S > report.now_unix_s;
    if !is_of_lac || !is_recent || report.together < OUTAGE_LINES || newest.online_seconds.is_none() {
        return None;
    }
    let lac = if newest.lac.is_empty() {
        &newest.lac_address
    } else {
        &newest.lac
    };
    let (count, when) = (report.together, clock.since(newest.over_unix_s));
    let text = format!(
        "{count} lines of LAC {lac} went down in the same minute, at {when}: {}.",
        newest.cause
    );
    Some(match newest.side.as_str() {
        "line" => DiagnosisFinding::fault(text, CARRIER, "Ask the carrier."),
        _ => DiagnosisFinding::fault(text, &newest.side_text, &newest.remedy),
    })
}

fn summarize_offline(newest: &PastCall, report: &WhyReport, clock: LocalTimeFormatter) -> Story {
    let (query, when, cause) = (call_name(newest), clock.since(newest.over_unix_s), &newest.cause);
    let mut findings = unnamed_calls(report, clock);
    let is_quiet = findings.is_empty() && newest.over_unix_s + REDIAL_S <= report.now_unix_s;
    let is_recent = newest.over_unix_s + OUTAGE_S > report.now_unix_s;
    let is_explained = is_recent && matches!(newest.side.as_str(), "provider" | "carrier");
    let headline = if let Some(outage) = outage(newest, report, clock) {
        findings.push(DiagnosisFinding::fault(
            String::new(),
            &outage.fault,
            &outage.remedy,
        ));
        format!("{query} is offline: {}", outage.text)
    } else if newest.online_seconds.is_none() {
        let is_same = |call: &&PastCall| call.why == newest.why && call.online_seconds.is_none();
        let again = match report.past.iter().take_while(is_same).count() {
            0 | 1 => String::new(),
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
        format!("{query} has been offline since {when}: {cause}.")
    };
    // The side "nowhere" means that the disconnect was intended, although the subscriber has not reconnected
    // yet.
    let fault = if newest.side == "nowhere" {
        ""
    } else {
        &newest.side_text
    };
    findings.push(DiagnosisFinding::fault(String::new(), fault, &newest.remedy));
    Story::new(
        headline,
        findings,
        "not known yet; the CPE should redial within a few minutes",
    )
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
        let text = format!(
            "A later call from the same line ended at {when} without a user name: {}.",
            call.cause
        );
        DiagnosisFinding::fault(text, &call.side_text, &call.remedy)
    });
    current.chain(past).collect()
}

fn summarize_no_match(query: &str, report: &WhyReport, clock: LocalTimeFormatter) -> Story {
    let since = report.since_unix_s.map_or_else(
        || "this node has no records".to_owned(),
        |since| format!("records begin at {}", clock.at(since)),
    );
    Story {
        headline: format!("No session or past call matches \"{query}\" ({since})."),
        fault: "the spelling of the search text".to_owned(),
        remedy: "Try part of the user name, the calling number, the circuit ID or the address. If this node \
            joined the cluster recently, try another node. If nothing matches, no call was recorded: \
            check the CPE, the line and the carrier."
            .to_owned(),
        notes: Vec::new(),
        has_fault: false,
    }
}

fn refused_lac_note(lac: &PastCall, clock: LocalTimeFormatter) -> String {
    format!(
        "LAC {} ({}) was refused at {}: {}. {} Until this is fixed, its subscribers cannot connect.",
        if lac.lac.is_empty() {
            "of unknown name"
        } else {
            &lac.lac
        },
        lac.lac_address,
        clock.at(lac.over_unix_s),
        lac.cause,
        lac.remedy
    )
}

fn ids(session: &SessionInfo) -> String {
    format!("{}/{}", session.tunnel_id, session.session_id)
}

fn session_name(session: &SessionInfo) -> String {
    name(
        &session.site,
        &session.user,
        [&session.calling_number, &session.circuit_id, &session.remote_id],
    )
}

fn call_name(call: &PastCall) -> String {
    match call.why.as_str() {
        "lac_unknown" | "lac_secret" => format!("LAC {} ({})", call.lac, call.lac_address),
        _ => name(
            &call.site,
            &call.user,
            [&call.calling_number, &call.circuit_id, &call.remote_id],
        ),
    }
}

fn name(site: &str, user: &str, line: [&String; 3]) -> String {
    match (site, user, line.into_iter().find(|id| !id.is_empty())) {
        ("", "", None) => "An unidentified line".to_owned(),
        ("", "", Some(line)) => format!("Line {}", quoted(line)),
        ("", user, _) => quoted(user),
        (site, _, _) => format!("Site {}", quoted(site)),
    }
}

/// Quotes a name that contains spaces, so that it is not read as part of the sentence.
fn quoted(name: &str) -> String {
    match name.contains(char::is_whitespace) {
        true => format!("\"{name}\""),
        false => name.to_owned(),
    }
}

fn ordinal(number: usize) -> String {
    let ending = match (number % 10, number % 100) {
        (_, 11..=13) => "th",
        (1, _) => "st",
        (2, _) => "nd",
        (3, _) => "rd",
        _ => "th",
    };
    format!("{number}{ending}")
}

#[cfg(test)]
mod tests;
