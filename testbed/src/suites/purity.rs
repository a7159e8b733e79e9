//! Scans the sources for violations of the rules in ARCHITECTURE.md, such as I/O in pure crates or misplaced
//! `unsafe`.
//!
//! The scan ignores comments and literals. It also ignores tests, which may use clocks and files.

use std::fs;
use std::ops::Range;
use std::path::{Path, PathBuf};

use super::{SuiteOutcome, TestRunContext, code_map, log_targets, module_cycles, overloaded_fields};

/// Identifiers that indicate sockets, clocks, tasks, entropy or other I/O.
const IMPURE: &[&str] = &[
    "UdpSocket",
    "TcpStream",
    "TcpListener",
    "UnixStream",
    "UnixDatagram",
    "UnixListener",
    "socket2",
    "Instant",
    "SystemTime",
    "UNIX_EPOCH",
    "tokio",
    "actix",
    "async",
    "await",
    "thread",
    "spawn",
    "sleep",
    "rand",
    "getrandom",
    "RandomState",
    "OsRng",
    "process",
    "nix",
    "libc",
    "println",
    "eprintln",
];
/// Identifiers that indicate file access, which only the cluster's Raft log may use.
const FILES: &[&str] = &["File", "OpenOptions", "std::fs", "std::env"];

/// The directories that must be pure, each with the files and directories in it that may do I/O.
const PURE: &[(&str, &[&str])] = &[
    ("protocol/src", &[]),
    ("ppp/src", &[]),
    ("cluster/src", &["cluster/src/log"]),
    ("node/dataplane/src", &[]),
    ("node/lns/src", &[]),
    ("node/aaa/src", &[]),
    ("node/runtime/src/accounting/outbox", &[]),
    ("node/runtime/src/traffic", &[]),
    ("node/runtime/src/table/engine", &[]),
    ("node/control/src/engine", &[]),
    ("node/src/call", &["node/src/call/driver.rs"]),
    ("node/import/src", &[]),
    (
        "node/monitoring/src/history/outages",
        &[
            "node/monitoring/src/history/outages/census.rs",
            "node/monitoring/src/history/outages/monitor.rs",
            "node/monitoring/src/history/outages/stored.rs",
        ],
    ),
];

/// Directories that may contain `unsafe`.
const UNSAFE_ALLOWED: &[&str] = &["node/io/src"];
const MEMBERS: &[&str] = &["protocol", "ppp", "cluster", "node", "testbed"];

pub fn run(context: &TestRunContext) -> SuiteOutcome {
    let mut outcome = SuiteOutcome::default();
    for (directory, except) in PURE {
        outcome.add(directory, fail_if_any(impurities(&context.workspace, directory, except)));
    }
    outcome.add("unsafe code", fail_if_any(unsafe_code(&context.workspace)));
    outcome.add("the code map", code_map::differences(&context.workspace).and_then(fail_if_any));
    outcome.add("log targets", fail_if_any(log_targets::find(&context.workspace)));
    outcome.add("module cycles", fail_if_any(module_cycles::find(&context.workspace)));
    outcome.add("overloaded fields", fail_if_any(overloaded_fields::find(&context.workspace)));
    outcome
}

fn fail_if_any(findings: Vec<String>) -> Result<(), String> {
    if findings.is_empty() { Ok(()) } else { Err(findings.join("\n")) }
}

fn impurities(workspace: &Path, directory: &str, except: &[&str]) -> Vec<String> {
    let mut findings = Vec::new();
    let mut files = sources(&workspace.join(directory));
    files.extend(Some(workspace.join(directory).with_extension("rs")).filter(|root| root.is_file()));
    if files.is_empty() {
        findings.push(format!("{directory}: no source files found"));
    }
    for path in files {
        let location = relative(workspace, &path);
        if except.iter().any(|exempt| location.starts_with(exempt)) {
            continue;
        }
        let code = without_tests(&code_of(&path));
        findings.extend(find_words(&code, IMPURE, &location));
        findings.extend(find_words(&code, FILES, &location));
    }
    findings
}

fn unsafe_code(workspace: &Path) -> Vec<String> {
    let all = MEMBERS.iter().flat_map(|member| sources(&workspace.join(member)));
    let files = all.map(|path| (relative(workspace, &path), path));
    let outside = files.filter(|(location, _)| !UNSAFE_ALLOWED.iter().any(|dir| location.starts_with(dir)));
    outside.flat_map(|(location, path)| find_words(&code_of(&path), &["unsafe"], &location)).collect()
}

/// Returns all Rust source files under a directory, sorted.
pub fn sources(dir: &Path) -> Vec<PathBuf> {
    let mut found = Vec::new();
    let Ok(entries) = fs::read_dir(dir) else {
        return found;
    };
    let mut paths: Vec<_> = entries.flatten().map(|entry| entry.path()).collect();
    paths.sort();
    for path in paths {
        if path.is_dir() && path.file_name().is_some_and(|name| name != "target") {
            found.extend(sources(&path));
        } else if path.extension().is_some_and(|extension| extension == "rs") {
            found.push(path);
        }
    }
    found
}

/// The Rust sources in the `src` directories of all crates under a directory.
pub fn crate_sources(workspace: &Path, directory: &str) -> Vec<PathBuf> {
    let mut found = sources(&workspace.join(directory));
    found.retain(|path| relative(workspace, path).contains("/src/"));
    found
}

pub(crate) fn relative(workspace: &Path, path: &Path) -> String {
    path.strip_prefix(workspace).unwrap_or(path).display().to_string()
}

pub(crate) fn code_of(path: &Path) -> String {
    if is_tests(path) { String::new() } else { strip(&fs::read_to_string(path).unwrap_or_default()) }
}

/// Whether the file contains only tests.
pub fn is_tests(path: &Path) -> bool {
    let mut parts = path.components().filter_map(|part| part.as_os_str().to_str());
    parts.any(|part| part == "tests" || part.ends_with("tests.rs"))
}

/// Returns the code before the test module, which comes last in a file.
pub fn without_tests(code: &str) -> String {
    let lines: Vec<_> = code.lines().collect();
    let tests = lines.windows(2).position(|pair| {
        pair[0].trim() == "#[cfg(test)]" && pair[1].contains("mod ") && pair[1].ends_with('{')
    });
    lines[..tests.unwrap_or(lines.len())].join("\n")
}

/// Every whole-word occurrence of the words, as `file:line: word`.
fn find_words(code: &str, words: &[&str], location: &str) -> Vec<String> {
    let part_of_name = |character: char| character.is_alphanumeric() || character == '_';
    let is_whole_word = |line: &str, start: usize, word: &str| {
        !line[..start].ends_with(part_of_name) && !line[start + word.len()..].starts_with(part_of_name)
    };
    let mut found = Vec::new();
    for (number, line) in code.lines().enumerate() {
        for word in words {
            if line.match_indices(word).any(|(start, _)| is_whole_word(line, start, word)) {
                found.push(format!("{location}:{}: {word}", number + 1));
            }
        }
    }
    found
}

/// Replaces each comment and each string or character literal with a space, and keeps the line numbers.
fn strip(source: &str) -> String {
    let mut code = String::with_capacity(source.len());
    let mut copied = 0;
    for range in comments_and_literals(source) {
        code.push_str(&source[copied..range.start]);
        copied = range.end;
        code.extend(source[range].matches('\n'));
        code.push(' ');
    }
    code + &source[copied..]
}

/// The string literals of a source file as they are written, including their quotes.
pub fn string_literals(source: &str) -> Vec<&str> {
    let skipped = comments_and_literals(source).into_iter().map(|range| &source[range]);
    skipped.filter(|text| text.starts_with(['"', 'r'])).collect()
}

fn comments_and_literals(source: &str) -> Vec<Range<usize>> {
    let mut found = Vec::new();
    let mut at = 0;
    while let Some(character) = source[at..].chars().next() {
        let length = skipped_length(&source[at..], source[..at].chars().next_back());
        found.extend((length > 0).then_some(at..at + length));
        at += length.max(character.len_utf8());
    }
    found
}

/// The length of the comment or literal at the start of `rest`; 0 if there is none.
fn skipped_length(rest: &str, before: Option<char>) -> usize {
    let to_end_of = |mark: &str, from: usize| {
        rest.get(from..).and_then(|tail| tail.find(mark)).map_or(rest.len(), |at| from + at + mark.len())
    };
    if rest.starts_with("//") {
        return rest.find('\n').unwrap_or(rest.len());
    }
    if rest.starts_with("/*") {
        return to_end_of("*/", 2);
    }
    let after_name = before.is_some_and(|character| character.is_alphanumeric() || character == '_');
    if let Some(raw) = rest.strip_prefix('r').filter(|_| !after_name || before == Some('b')) {
        let hashes = raw.len() - raw.trim_start_matches('#').len();
        if raw[hashes..].starts_with('"') {
            return to_end_of(&format!("\"{}", "#".repeat(hashes)), hashes + 2);
        }
    }
    if rest.starts_with('"') {
        return quoted_length(rest, '"');
    }
    // 'a' and '\n' are literals, 'a without a second quote is a lifetime.
    let mut characters = rest.chars();
    match (characters.next(), characters.next(), characters.next()) {
        (Some('\''), Some('\\'), _) => quoted_length(rest, '\''),
        (Some('\''), Some(character), Some('\'')) => 2 + character.len_utf8(),
        _ => 0,
    }
}

/// The length of a literal with backslash escapes, both quotes included.
fn quoted_length(rest: &str, quote: char) -> usize {
    let mut escaped = false;
    for (at, character) in rest.char_indices().skip(1) {
        if !escaped && character == quote {
            return at + 1;
        }
        escaped = !escaped && character == '\\';
    }
    rest.len()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn comments_and_literals_are_ignored() {
        let source = "let a = \"Instant \\\" Instant\"; // Instant\nlet b = r#\"Instant\"#; /* Instant */ let c: &'a Instant;";
        assert_eq!(find_words(&strip(source), &["Instant"], "x.rs"), ["x.rs:2: Instant"]);
    }

    #[test]
    fn string_literals_are_found_outside_comments() {
        let source = "// \"a\"\nlet b = ('\"', \"b \\\" b\", r#\"c \" c\"#);";
        assert_eq!(string_literals(source), ["\"b \\\" b\"", "r#\"c \" c\"#"]);
    }

    #[test]
    fn only_whole_words_match() {
        let code = "let operand = random();\nuse rand::rng;";
        assert_eq!(find_words(code, &["rand"], "x.rs"), ["x.rs:2: rand"]);
    }

    #[test]
    fn test_modules_are_ignored() {
        let code = "fn a() {}\n#[cfg(test)]\nmod tests {\n use std::time::Instant;\n}";
        assert_eq!(without_tests(code), "fn a() {}");
    }
}
