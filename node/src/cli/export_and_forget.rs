//! `holdfast export` and `holdfast forget`: prints or deletes the data of one user.

use std::io::{self, IsTerminal};

use holdfast_api::frontend::human;
use holdfast_api::{Reply, Request};
use holdfast_telemetry::names;
use serde_json::json;

use super::{CliError, NodeArgs, output, request};

/// Prints all stored data about one user as JSON, without the limit that `why` has on the number of calls.
pub(super) fn export(node: &NodeArgs, user: String) -> Result<(), CliError> {
    let request = Request::Why { who: user.clone(), all: true };
    let Reply::Why(report) = request::request_reply(node, request)? else {
        return Err(request::unexpected_reply());
    };
    if report.series_more {
        output::print_stderr(
            "holdfast: this login is shared by more than 100 lines; the series of the other lines are not exported",
        );
    }
    output::print_json(&json!({
        "user": user,
        "sessions": report.sessions,
        "past": report.past,
        "series": report.series,
        "events": report.events,
    }))
}

/// Deletes a user's call history and graphs on all nodes. Asks for confirmation first if run at a terminal.
pub(super) fn forget(node: &NodeArgs, user: String, yes: bool, json: bool) -> Result<(), CliError> {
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
    let Reply::Forgotten { calls, sessions, missing } =
        request::request_reply(node, Request::Forget { user })?
    else {
        return Err(request::unexpected_reply());
    };
    if json {
        output::print_json(&json!({ "calls": calls, "sessions": sessions, "missing": missing }))?;
        return check_erased(&missing);
    }
    output::print(format_args!("{} deleted from the history", human::count(calls, "call")))?;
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
