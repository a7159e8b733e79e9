//! The summary at the top of `holdfast why`: the subscriber's state, how long it has lasted, and where the fault lies.
//! This module does no I/O.

use crate::{PastCall, SessionInfo, Subscriber, WhyReport};
use time::{OffsetDateTime, UtcOffset};

use self::drops::PROVIDER;
use self::findings::DiagnosisFinding;
use super::human;
use connecting::{summarize_connecting, summarize_disconnecting};
use offline_and_outage::{outage, outage_note, summarize_offline};
pub use online_and_flapping::session_of_verdict;
use online_and_flapping::summarize_online;
use site::summarize_site_down;

mod connecting;
pub(crate) mod drops;
pub(crate) mod findings;
mod ipv6;
mod mass_redial;
mod offline_and_outage;
mod online_and_flapping;
mod pseudowire;
pub mod quality;
pub mod quota;
mod site;
mod sources;

/// A CPE that has not redialled within this time probably will not.
const REDIAL_S: u64 = 180;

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
        let mut summary = summarize(query, &report, clock);
        summary.notes.extend(outage_note(&report, clock));
        Self { story: summary, report }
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
        let notes = findings.iter().filter(|finding| !finding.text.is_empty()).map(note);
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
    if let Some(wire) = report.pseudowire.as_ref().filter(|_| report.sessions.iter().all(is_pseudowire)) {
        return pseudowire::summarize(wire, report, clock);
    }
    if has_several_customers(report) {
        return summarize_several_matches(query, report, clock);
    }
    let mut summary = match (report.sessions.first(), &report.site, report.past.first()) {
        (Some(session), _, _) if is_online(session) => return summarize_online(session, report, clock),
        (_, Some(site), _) => return summarize_site_down(site, report),
        (Some(session), None, _) if is_disconnecting(session) => summarize_disconnecting(session, report),
        (Some(session), None, _) => summarize_connecting(session, report, clock),
        (None, None, Some(newest)) => summarize_offline(newest, report, clock),
        (None, None, None) => summarize_no_match(query, report, clock),
    };
    mass_redial::explain(report, &mut summary);
    if let Some(other) = report.elsewhere.first() {
        let (user, ids) = (quoted(&other.user), ids(other));
        summary.notes.push(format!("{user} is online now in another session, {ids}."));
    }
    if let Some(first) = node_problems(report).next().filter(|_| report.service.is_last_known()) {
        // This node has recorded no call since, so the subscriber's last one explains nothing.
        (summary.fault, summary.remedy, summary.has_fault) = (first.fault, first.remedy, true);
    }
    summary.notes.extend(node_problems(report).map(|finding| finding.text));
    summary.notes.extend(report.turned_away.iter().map(|lac| refused_lac_note(lac, clock)));
    summary
}

/// Whether the search has matched several subscribers that are not all lines of one customer.
pub fn has_several_customers(report: &WhyReport) -> bool {
    let are_lines = |first: &SessionInfo| {
        let is_line = |subscriber: &Subscriber| first.lines.iter().any(|line| line.user == subscriber.user);
        first.has_lines(&report.sessions) && report.subscribers.iter().all(is_line)
    };
    report.subscribers_total > 1 && !report.sessions.first().is_some_and(are_lines)
}

pub fn is_online(session: &SessionInfo) -> bool {
    matches!(session.state.as_str(), "open" | "forwarded")
}

/// Whether the call is ending, whether or not it has been online.
pub fn is_disconnecting(session: &SessionInfo) -> bool {
    session.state == "disconnecting" || session.diagnosis.as_ref().is_some_and(|it| it.phase == "terminating")
}

fn summarize_several_matches(query: &str, report: &WhyReport, clock: LocalTimeFormatter) -> Story {
    let at_least = if report.subscribers_more { "At least " } else { "" };
    let headline = format!("{at_least}{} subscribers match \"{query}\":", report.subscribers_total);
    let listed = report.subscribers.iter().map(|subscriber| subscriber_list_entry(subscriber, clock));
    let more = report.subscribers_total.saturating_sub(report.subscribers.len() as u64);
    let more = (more > 0).then(|| format!("  and {more} more"));
    let mut findings: Vec<DiagnosisFinding> = listed.chain(more).map(DiagnosisFinding::caveat).collect();
    findings.extend(node_problems(report).chain(mass_redial::finding(report)));
    findings.extend(report.past.first().and_then(|newest| outage(newest, report, clock)));
    for session in &report.sessions {
        let of_tunnels = session.diagnosis.iter().flat_map(|known| findings::check_tunnels(session, known));
        let new: Vec<DiagnosisFinding> = of_tunnels.filter(|finding| !findings.contains(finding)).collect();
        findings.extend(new);
    }
    Story::new(headline, findings, "not known yet; repeat the command with one full user name")
}

fn subscriber_list_entry(subscriber: &Subscriber, clock: LocalTimeFormatter) -> String {
    let Subscriber { user, site, calling_number, circuit_id, remote_id, .. } = subscriber;
    let line = [calling_number, circuit_id, remote_id];
    let state = match subscriber.over_unix_s {
        Some(over) => format!("offline, last call ended at {}: {}", clock.at(over), subscriber.cause),
        None if subscriber.unverified.is_some() => "online, but unverified".to_owned(),
        None => subscriber.state.clone(),
    };
    let from = line.into_iter().find(|id| !id.is_empty() && !user.is_empty());
    let from = from.map_or_else(String::new, |line| format!(" (line {line})"));
    let vrf = match subscriber.vrf.as_str() {
        "" => String::new(),
        vrf => format!(" in the VRF {vrf}"),
    };
    format!("  {}{from}{vrf} is {state}", name(site, user, line))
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

fn phase(session: &SessionInfo) -> (&'static str, &'static str) {
    findings::phase(session.diagnosis.as_ref().map_or("", |diagnosis| &diagnosis.phase))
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
        if lac.lac.is_empty() { "of unknown name" } else { &lac.lac },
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
    name(&session.site, &session.user, [&session.calling_number, &session.circuit_id, &session.remote_id])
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

#[cfg(test)]
mod tests;
