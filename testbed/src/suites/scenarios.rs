//! Generates and checks `testbed/scenarios.md`, which maps numbered cases to their tests.
//!
//! A test for cases 31 and 32 is named `s_31_s_32_...`, and a test for cases 1 to 4 `s_1_to_s_4_...`.
//! `holdfast-testbed scenarios --write` generates the table from those names. The suite checks that the table
//! is up to date, that every required case has a test, and that each listed test ran and passed.

mod catalogue;

use std::collections::BTreeMap;
use std::fs;
use std::path::{Path, PathBuf};
use std::process::ExitCode;

use holdfast_host::toolchain;

use super::unit::{self, TestRun};
use super::{SuiteOutcome, TestRunContext};
use crate::sources::{relative, sources};
use catalogue::{case_id, cases};

const HEAD: &str = "# Which test proves which case\n\n\
    Made by `cargo testbed scenarios --write` from the names of the test functions;\n\
    `holdfast-testbed test` checks it against them, and that each of them ran.\n\
    The S cases cover L2TPv2, PPP and the data plane, and the V cases cover L2TPv3.\n\n\
    | # | case | tests |\n|---|---|---|\n";

#[derive(Debug, clap::Args)]
pub struct Arguments {
    /// Regenerate the table instead of checking it
    #[arg(long)]
    write: bool,
}

/// A test function whose name starts with case numbers.
#[derive(Debug, Clone, PartialEq, Eq)]
struct NumberedTest {
    name: String,
    file: String,
    numbers: Vec<String>,
}

pub fn run(context: &TestRunContext) -> SuiteOutcome {
    let tests = numbered_tests(&context.workspace);
    let (mut outcome, run) = (SuiteOutcome::default(), unit::test_run(context));
    outcome.add("the table is up to date", check_table(&context.workspace, &tests));
    outcome.add("every number exists", check_numbers(&tests));
    for (id, _) in cases().filter(|(_, scenario)| scenario.not_due.is_none()) {
        outcome.add(&id, check_scenario(&id, &tests, &run));
    }
    outcome
}

/// `holdfast-testbed scenarios`.
pub fn command(arguments: &Arguments) -> ExitCode {
    let workspace = toolchain::workspace();
    let tests = numbered_tests(workspace);
    let result = match arguments.write {
        true => fs::write(table_path(workspace), table(&tests)).map_err(|error| error.to_string()),
        false => check_table(workspace, &tests),
    };
    let lacking = |id: &String| !tests.iter().any(|test| test.numbers.contains(id));
    let due = cases().filter(|(_, scenario)| scenario.not_due.is_none());
    let missing: Vec<_> = due.map(|(id, _)| id).filter(lacking).collect();
    println!("{} numbered tests; no test for: {}", tests.len(), missing.join(" "));
    match result.and(check_numbers(&tests)) {
        Ok(()) => ExitCode::SUCCESS,
        Err(message) => {
            eprintln!("{message}");
            ExitCode::FAILURE
        }
    }
}

fn table_path(workspace: &Path) -> PathBuf {
    workspace.join("testbed/scenarios.md")
}

fn check_table(workspace: &Path, tests: &[NumberedTest]) -> Result<(), String> {
    let path = table_path(workspace);
    let written = fs::read_to_string(&path).map_err(|error| format!("{}: {error}", path.display()))?;
    let expected = table(tests);
    if written == expected {
        return Ok(());
    }
    let differing = written.lines().zip(expected.lines()).find(|(written, expected)| written != expected);
    let (written, expected) = differing.unwrap_or(("", "(the lengths differ)"));
    Err(format!(
        "{} is not what the tests give; first difference:\n- {written}\n+ {expected}",
        path.display()
    ))
}

fn check_numbers(tests: &[NumberedTest]) -> Result<(), String> {
    let unknown = |number: &String| cases().all(|(id, _)| id != *number);
    let unmatched = tests.iter().filter(|test| test.numbers.iter().any(unknown));
    let unmatched: Vec<_> =
        unmatched.map(|test| format!("{}: {} names no known case", test.file, test.name)).collect();
    if unmatched.is_empty() { Ok(()) } else { Err(unmatched.join("\n")) }
}

fn check_scenario(id: &str, tests: &[NumberedTest], run: &TestRun) -> Result<(), String> {
    let mut found = tests.iter().filter(|test| test.numbers.iter().any(|number| number == id)).peekable();
    if found.peek().is_none() {
        return Err("no test carries this number".to_owned());
    }
    let verdict = |test: &NumberedTest| {
        let mut verdicts =
            run.verdicts.iter().filter(|(path, _)| path.rsplit("::").next() == Some(&test.name));
        match verdicts.next() {
            None => Some(format!("{} in {} did not run", test.name, test.file)),
            Some((path, verdict)) if verdict != "ok" => Some(format!("{path} in {}: {verdict}", test.file)),
            Some(_) => None,
        }
    };
    let faults: Vec<_> = found.filter_map(verdict).collect();
    if faults.is_empty() { Ok(()) } else { Err(faults.join("\n")) }
}

/// The whole table as text.
fn table(tests: &[NumberedTest]) -> String {
    let mut by_number: BTreeMap<&String, Vec<String>> = BTreeMap::new();
    for test in tests {
        for number in &test.numbers {
            by_number.entry(number).or_default().push(format!("`{}` ({})", test.name, test.file));
        }
    }
    let rows = cases().map(|(id, scenario)| {
        let tests = by_number.get(&id).map(|tests| tests.join("<br>"));
        let proof = tests.unwrap_or_else(|| scenario.not_due.unwrap_or("**none**").to_owned());
        format!("| {id} | {} | {proof} |\n", scenario.case)
    });
    HEAD.to_owned() + &rows.collect::<String>()
}

/// All numbered tests of the workspace, by file and then by their order there.
fn numbered_tests(workspace: &Path) -> Vec<NumberedTest> {
    let members = ["cluster", "node", "ppp", "protocol", "testbed"];
    let files = members.iter().flat_map(|member| sources(&workspace.join(member)));
    let in_file = |path: PathBuf| {
        let file = relative(workspace, &path);
        let text = fs::read_to_string(&path).unwrap_or_default();
        text.lines().filter_map(|line| numbered_test(line, &file)).collect::<Vec<_>>()
    };
    files.flat_map(in_file).collect()
}

/// Parses a source line that starts the definition of a numbered test.
fn numbered_test(line: &str, file: &str) -> Option<NumberedTest> {
    let code = line.trim_start();
    let code = code.strip_prefix("pub ").unwrap_or(code);
    let code = code.strip_prefix("async ").unwrap_or(code);
    let name = code.strip_prefix("fn ")?.split(['(', '<']).next()?;
    let series = name.get(..1).filter(|series| ["s", "v"].contains(series))?;
    let prefix = format!("{series}_");
    let (mut numbers, mut rest) = (Vec::new(), name);
    loop {
        let (range, tail) = rest.strip_prefix("to_").map_or((false, rest), |tail| (true, tail));
        let Some((number, tail)) = tail.strip_prefix(&prefix).and_then(|tail| tail.split_once('_')) else {
            break;
        };
        let Ok(number) = number.parse() else { break };
        let first = numbers.last().filter(|_| range).map_or(number, |last| last + 1);
        numbers.extend(first..=number);
        rest = tail;
    }
    (!numbers.is_empty()).then(|| NumberedTest {
        name: name.to_owned(),
        file: file.to_owned(),
        numbers: numbers.iter().map(|number| case_id(series, *number)).collect(),
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn case_numbers_are_parsed_from_test_names() {
        let numbers = |line: &str| numbered_test(line, "x.rs").map(|test| test.numbers.join(" "));
        assert_eq!(numbers("    fn s_30_old_ns() {"), Some("S-30".into()));
        assert_eq!(numbers("fn v_08_v_25_avps() {"), Some("V-08 V-25".into()));
        assert_eq!(numbers("async fn s_31_s_32_ahead() {"), Some("S-31 S-32".into()));
        assert_eq!(numbers("fn s_1_to_s_4_s_7_malformed() {"), Some("S-1 S-2 S-3 S-4 S-7".into()));
        assert_eq!(numbers("fn session() {"), None);
        assert_eq!(numbers("fn s_x_y() {"), None);
        assert_eq!(numbers("    s_30_old_ns();"), None);
    }

    #[test]
    fn case_fails_if_its_test_did_not_run() {
        let test = numbered_test("fn s_30_old_ns() {", "x.rs").expect("a numbered test");
        let mut run = TestRun::default();
        assert!(check_scenario("S-30", std::slice::from_ref(&test), &run).is_err());
        run.verdicts.insert("channel::tests::s_30_old_ns".into(), "ok".into());
        assert_eq!(check_scenario("S-30", std::slice::from_ref(&test), &run), Ok(()));
        assert!(check_scenario("S-31", &[test], &run).is_err());
    }
}
