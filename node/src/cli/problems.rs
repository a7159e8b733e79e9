//! `holdfast problems` and `holdfast dismiss`.

use holdfast_api::frontend::{human, problem_groups};
use holdfast_api::{Condition, Reply, Request};
use holdfast_io::clock;

use super::output::BufferedStdout;
use super::output::list::{ListFormat, ListPrinter};
use super::output::text_table::Align::{Left, Right};
use super::output::text_table::TextTable;
use super::{CliError, NodeArgs, request, socket_selection};

/// Lists the problems of the whole cluster.
pub(super) fn list(node: &NodeArgs, format: ListFormat) -> Result<(), CliError> {
    if format.json || format.csv {
        return print(node, Request::Problems, format, "problem");
    }
    let (mut problems, mut table, mut output) = (Vec::new(), table(), BufferedStdout::new());
    socket_selection::connect(node)?.request::<CliError>(Request::Problems, |reply| {
        problems.extend(pick(reply));
        Ok(())
    })?;
    if problems.is_empty() {
        return ListPrinter::new(format, "problem", table, row).finish();
    }
    let groups = problem_groups::by_cause(&problems);
    for (place, problem) in groups.iter().flat_map(|group| group.iter().enumerate()) {
        let [code, subject, _, age, text] = row(problem.condition);
        let nodes = human::or_dash(&Vec::from_iter(problem.nodes.iter().map(u64::to_string)).join(","));
        let code = if place == 0 { code } else { format!("  {code}") };
        table.row([code, subject, nodes, age, text], &mut output)?;
    }
    table.finish(&mut output)?;
    output.line(human::count(groups.len() as u64, "problem"))?;
    output.finish()
}

/// Dismisses the problems of a subject, and lists them.
pub(super) fn dismiss(
    node: &NodeArgs,
    subject: String,
    code: Option<String>,
    format: ListFormat,
) -> Result<(), CliError> {
    print(node, Request::Dismiss { subject, code }, format, "dismissed problem")
}

fn print(node: &NodeArgs, request: Request, format: ListFormat, noun: &'static str) -> Result<(), CliError> {
    request::list(node, request, ListPrinter::new(format, noun, table(), row), pick)
}

fn table() -> TextTable<5> {
    TextTable::new([("CODE", Left), ("SUBJECT", Left), ("NODE", Right), ("AGE", Right), ("PROBLEM", Left)])
}

fn pick(reply: Reply) -> Option<Condition> {
    match reply {
        Reply::Problem(problem) => Some(*problem),
        _ => None,
    }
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
