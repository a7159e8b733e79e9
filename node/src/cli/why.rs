//! `holdfast why`: tells support staff what is wrong with a subscriber's connection.

use holdfast_api::frontend::human::{dash, or_dash};
use holdfast_api::frontend::why_summary::{Explanation, LocalTimeFormatter, is_online};
use holdfast_api::frontend::{human, timeline};
use holdfast_api::{PastCall, Reply, Request, SessionInfo, WhyReport};
use holdfast_telemetry::names;

use super::output::text_table::Align::{Left, Right};
use super::output::text_table::TextTable;
use super::output::{self, BufferedStdout};
use super::{CliError, NodeArgs, request};

/// The maximum length of a name and of a cause in the table, in characters.
const NAME_MAX: usize = 32;
const CAUSE_MAX: usize = 80;

/// Requests the subscriber's report, and prints a summary that support staff can read out to the customer.
pub(super) fn why(node: &NodeArgs, query: String, json: bool) -> Result<(), CliError> {
    let Reply::Why(report) = request::request_reply(node, Request::Why { who: query.clone(), all: false })?
    else {
        return Err(request::unexpected_reply());
    };
    let clock = LocalTimeFormatter::local(report.now_unix_s);
    let explanation = Explanation::new(&query, *report, clock);
    if json {
        return output::print_json(&explanation);
    }
    let Explanation { story, report } = explanation;
    let mut output = BufferedStdout::new();
    for line in std::iter::once(&story.headline).chain(&story.notes) {
        output.line(names::printable(line))?;
    }
    output.line(format!("Where to look: {}. {}", story.fault, story.remedy).trim_end())?;
    if let Some(link) = report.outages.first() {
        let (noun, at) = (timeline::outage_noun(&link.event), link.event.at_unix_s);
        output.line(format_args!("Timeline of the {noun}: holdfast events --at @{at}"))?;
    }
    if report.sessions.len() + report.past.len() > 0 {
        output.line("")?;
        table(&report, clock, &mut output)?;
    }
    if report.past_more > 0 {
        output.line(format_args!("{} not shown", human::count(report.past_more, "older call")))?;
    }
    output.finish()
}

fn table(report: &WhyReport, clock: LocalTimeFormatter, output: &mut BufferedStdout) -> Result<(), CliError> {
    let mut table = TextTable::new([
        ("ENDED", Left),
        ("ONLINE", Right),
        ("WHAT HAPPENED", Left),
        ("USER", Left),
        ("CALLING", Left),
        ("LAC", Left),
        ("ADDRESS", Left),
        ("DOWN", Right),
        ("UP", Right),
    ]);
    for session in &report.sessions {
        table.row(active_session_row(session), output)?;
    }
    let is_again = |call: &PastCall, next: &PastCall| {
        let key = |call: &PastCall| (call.cause.clone(), call.user.clone(), call.calling_number.clone());
        call.online_seconds.is_none() && next.online_seconds.is_none() && key(call) == key(next)
    };
    for again in report.past.chunk_by(is_again) {
        table.row(past_call_row(&again[0], again.len(), clock), output)?;
    }
    table.finish(output)
}

fn active_session_row(session: &SessionInfo) -> [String; 9] {
    let online = session.connected_seconds;
    let state = if is_online(session) { "is online" } else { "is negotiating" };
    let what = format!("{state}; session {}/{}", session.tunnel_id, session.session_id);
    let address = session.address.as_ref().or(session.link_prefix.as_ref());
    [
        "now".to_owned(),
        online.map_or_else(dash, human::duration),
        what,
        truncate_cell(&session.user, NAME_MAX),
        truncate_cell(&session.calling_number, NAME_MAX),
        truncate_cell(&session.lac, NAME_MAX),
        address.map_or_else(dash, Clone::clone),
        human::octets(session.tx_octets),
        human::octets(session.rx_octets),
    ]
}

/// Returns the table row for a past call. `times` is the number of consecutive identical attempts.
fn past_call_row(call: &PastCall, times: usize, clock: LocalTimeFormatter) -> [String; 9] {
    let lac = if call.lac.is_empty() { &call.lac_address } else { &call.lac };
    let cause = match times {
        1 if call.unverified.is_some() => format!("unverified name; {}", call.cause),
        1 => call.cause.clone(),
        times => format!("{times} times: {}", call.cause),
    };
    let address = call.address.as_ref().or(call.link_prefix.as_ref());
    [
        clock.at(call.over_unix_s),
        call.online_seconds.map_or_else(dash, human::duration),
        truncate_cell(&cause, CAUSE_MAX),
        truncate_cell(&call.user, NAME_MAX),
        truncate_cell(&call.calling_number, NAME_MAX),
        truncate_cell(lac, NAME_MAX),
        address.map_or_else(dash, Clone::clone),
        human::octets(call.tx_octets),
        human::octets(call.rx_octets),
    ]
}

/// Truncates a long text, which would otherwise widen its whole column. `--json` prints the full text.
fn truncate_cell(text: &str, most: usize) -> String {
    let text = names::printable(text);
    match text.char_indices().nth(most) {
        None => or_dash(&text),
        Some((end, _)) => format!("{}...", &text[..end]),
    }
}
