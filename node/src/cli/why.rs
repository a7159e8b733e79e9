//! `holdfast why`: tells support staff what is wrong with a subscriber's connection.

use std::io::{self, IsTerminal};

use holdfast_management::api::{PastCall, Reply, Request, SessionInfo, WhyReport};
use holdfast_service::human;
use holdfast_service::human::{dash, or_dash};
use holdfast_service::why_summary::{Explanation, LocalTimeFormatter, is_online};
use holdfast_telemetry::names;
use serde_json::json;

use super::output::text_table::Align::{Left, Right};
use super::output::text_table::TextTable;
use super::output::{self, BufferedStdout};
use super::{CliError, NodeArgs, query};

/// The maximum length of a name and of a cause in the table, in characters.
const NAME_MAX: usize = 32;
const CAUSE_MAX: usize = 80;

/// Requests the subscriber's report, and prints a summary that support staff can read out to the customer.
pub fn why(node: &NodeArgs, query: String, json: bool) -> Result<(), CliError> {
    let Reply::Why(report) = query::request_reply(
        node,
        Request::Why {
            who: query.clone(),
            all: false,
        },
    )?
    else {
        return Err(query::unexpected_reply());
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
    if report.sessions.len() + report.past.len() > 0 {
        output.line("")?;
        table(&report, clock, &mut output)?;
    }
    if report.past_more > 0 {
        output.line(format_args!(
            "{} not shown",
            human::count(report.past_more, "older call")
        ))?;
    }
    output.finish()
}

/// Prints all stored data about one user as JSON, without the limit that `why` has on the number of calls.
pub fn export(node: &NodeArgs, user: String) -> Result<(), CliError> {
    let request = Request::Why {
        who: user.clone(),
        all: true,
    };
    let Reply::Why(report) = query::request_reply(node, request)? else {
        return Err(query::unexpected_reply());
    };
    if report.series_more {
        output::print_stderr(
            "holdfast: this login is shared by more than 100 lines; the series of the other lines are not exported",
        );
    }
    output::print_json(
        &json!({ "user": user, "sessions": report.sessions, "past": report.past, "series": report.series }),
    )
}

/// Deletes a user's call history and graphs on all nodes. Asks for confirmation first if run at a terminal.
pub fn forget(node: &NodeArgs, user: String, yes: bool, json: bool) -> Result<(), CliError> {
    if !yes && io::stdin().is_terminal() {
        output::print_stderr(format_args!(
            "Delete the call history and the graphs of {} on all nodes? This cannot be undone. [y/N]",
            names::printable(&user)
        ));
        let mut answer = String::new();
        let read = io::stdin().read_line(&mut answer);
        read.map_err(|error| CliError::Failure(format!("cannot read the answer: {error}")))?;
        if !matches!(answer.trim(), "y" | "Y" | "yes") {
            return Err(CliError::Failure("nothing was deleted".to_owned()));
        }
    }
    let Reply::Forgotten {
        calls,
        sessions,
        missing,
    } = query::request_reply(node, Request::Forget { user })?
    else {
        return Err(query::unexpected_reply());
    };
    if json {
        output::print_json(&json!({ "calls": calls, "sessions": sessions, "missing": missing }))?;
        return check_erased(&missing);
    }
    output::print(format_args!(
        "{} deleted from the history",
        human::count(calls, "call")
    ))?;
    output::print("The user name is removed from the session table's files on every node within a minute.")?;
    if calls == 0 && sessions == 0 {
        output::print("No record matched. Specify the full user name, as \"holdfast why\" shows it.")?;
    }
    if sessions > 0 {
        output::print(
            "The user is online, and the current session will be recorded when it ends. Run the command \
             again after that.",
        )?;
    }
    check_erased(&missing)
}

/// Fails if any node has not confirmed the erasure.
fn check_erased(missing: &[impl ToString]) -> Result<(), CliError> {
    match missing {
        [] => Ok(()),
        missing => {
            let missing: Vec<String> = missing.iter().map(ToString::to_string).collect();
            Err(CliError::Failure(format!(
                "the records on node {} were not deleted because there was no answer; run the command again \
                 when all nodes are reachable",
                missing.join(", node ")
            )))
        }
    }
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
    let state = if is_online(session) {
        "is online"
    } else {
        "is negotiating"
    };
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
    let lac = if call.lac.is_empty() {
        &call.lac_address
    } else {
        &call.lac
    };
    let cause = match times {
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
