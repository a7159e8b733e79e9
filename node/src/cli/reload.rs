//! `holdfast reload`: makes the node read its configuration again, and prints what changed.

use holdfast_management::api::{ReloadReport, Reply, Request};

use super::output::{self, BufferedStdout};
use super::request::{request_reply, unexpected_reply};
use super::{CliError, NodeArgs};

/// `holdfast reload`
pub fn reload(node: &NodeArgs, json: bool) -> Result<(), CliError> {
    let Reply::Reloaded(report) = request_reply(node, Request::Reload)? else {
        return Err(unexpected_reply());
    };
    if json {
        return output::print_json(&report);
    }
    let ReloadReport { applied, needs_restart, warnings } = report;
    let mut output = BufferedStdout::new();
    if applied.is_empty() && needs_restart.is_empty() {
        output.line("nothing has changed")?;
    }
    for (title, texts) in
        [("applied:", applied), ("needs a restart:", needs_restart), ("warnings:", warnings)]
    {
        if !texts.is_empty() {
            output.line(title)?;
        }
        for text in texts {
            output.line(format_args!("  {text}"))?;
        }
    }
    output.finish()
}
