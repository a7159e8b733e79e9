//! `holdfast cluster finalize`, the last step of an upgrade, which enables the new storage formats and rules
//! out a rollback. Also prints the status lines about an upgrade that is not finalized yet.

use holdfast_api::frontend::finalization;
use holdfast_api::frontend::why_summary::LocalTimeFormatter;
use holdfast_api::{PendingFinalization, Reply, Request};
use holdfast_io::clock;

use crate::cli::output::{self, BufferedStdout};
use crate::cli::request::{request_reply, unexpected_reply};
use crate::cli::{CliError, NodeArgs};

/// Finalizes the upgrade and prints the result.
pub(crate) fn finalize(node: &NodeArgs, json: bool) -> Result<(), CliError> {
    let Reply::Finalized(done) = request_reply(node, Request::Finalize)? else {
        return Err(unexpected_reply());
    };
    if json {
        return output::print_json(&done);
    }
    let (previous, version) = (done.previous_version, done.table_version);
    if previous == version {
        return output::print(format!(
            "Nothing to finalize: the session table already has version {version}."
        ));
    }
    let features = match done.features.join(", ") {
        names if names.is_empty() => names,
        names => format!("\nNow available: {names}."),
    };
    output::print(format!(
        "The upgrade is finalized: the table version rose from {previous} to {version}. A rollback is no longer possible.{features}"
    ))
}

/// Prints the state of a pending finalization, or nothing if the upgrade is finalized.
pub(crate) fn print_pending(
    pending: Option<&PendingFinalization>,
    output: &mut BufferedStdout,
) -> Result<(), CliError> {
    let Some(pending) = pending else { return Ok(()) };
    let mut label = if pending.is_new_cluster { "setup" } else { "upgrade" };
    for line in finalization::lines(pending, LocalTimeFormatter::local(clock::unix().as_secs())) {
        output.line(format_args!("{:<11}{line}", std::mem::take(&mut label)))?;
    }
    Ok(())
}
