//! `holdfast problems` and `holdfast dismiss`.

use holdfast_io::clock;
use holdfast_management::api::{Condition, Reply, Request};
use holdfast_service::human;

use super::output::list::{ListFormat, ListPrinter};
use super::output::text_table::Align::{Left, Right};
use super::output::text_table::TextTable;
use super::{CliError, NodeArgs, request};

/// Lists the problems of the whole cluster.
pub fn list(node: &NodeArgs, format: ListFormat) -> Result<(), CliError> {
    print(node, Request::Problems, format, "problem")
}

/// Dismisses the problems of a subject, and lists them.
pub fn dismiss(
    node: &NodeArgs,
    subject: String,
    code: Option<String>,
    format: ListFormat,
) -> Result<(), CliError> {
    print(node, Request::Dismiss { subject, code }, format, "dismissed problem")
}

fn print(node: &NodeArgs, request: Request, format: ListFormat, noun: &'static str) -> Result<(), CliError> {
    let table = TextTable::new([
        ("CODE", Left),
        ("SUBJECT", Left),
        ("NODE", Right),
        ("AGE", Right),
        ("PROBLEM", Left),
    ]);
    let pick = |reply| match reply {
        Reply::Problem(problem) => Some(*problem),
        _ => None,
    };
    request::list(node, request, ListPrinter::new(format, noun, table, row), pick)
}

fn row(problem: &Condition) -> [String; 5] {
    [
        problem.code.clone(),
        human::or_dash(&problem.subject),
        if problem.node == 0 { human::dash() } else { problem.node.to_string() },
        human::duration(clock::unix().as_secs().saturating_sub(problem.since_unix_s)),
        problem.text.clone(),
    ]
}
