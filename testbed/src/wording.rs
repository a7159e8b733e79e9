//! Checks the wording of the manual, `--help`, messages, the starter configuration, the chart and the
//! package, and of the comments and private names in the code.
//!
//! The list has only words that are wrong wherever they appear. It cannot find an unclear sentence.

use std::collections::HashMap;
use std::fs;
use std::path::{Path, PathBuf};
use std::sync::LazyLock;

use clap::CommandFactory;
use holdfast_testbed::suites::purity::{crate_sources, is_tests, sources, string_literals, without_tests};

use crate::cli::Cli;
use crate::manual_checks::{pages, workspace};

/// Non-standard words and phrases, and what to write instead.
const NON_STANDARD: &[(&[&str], &str)] = &[
    (&["he", "him", "his", "himself"], "the subscriber, the node, it"),
    (&["somebody", "nobody", "whoever"], "the name of the actor"),
    (&["anew"], "again"),
    (&["slow way"], "slow path"),
    (&["line of our own", "lines of our own"], "site-to-site tunnel"),
    (&["pass over", "passes over", "passed over"], "ignore, skip"),
    (&["born", "reborn"], "started, restarted"),
    (&["for good"], "permanently"),
    (&["by itself", "by themselves"], "automatically"),
    (&["sign of life", "signs of life"], "keepalive, echo reply"),
    (&["mend", "mends", "mended"], "fix"),
    (&["mistake", "mistakes"], "error"),
    (&["folder", "folders"], "directory"),
    (&["vouch", "vouches", "vouched", "vouching"], "grant a lease"),
    (&["judge", "judges", "judged", "judgement"], "authenticate, validate"),
    (&["owe", "owes", "owed"], "pending"),
    (&["name server", "name servers"], "DNS server"),
    (&["network card", "network cards"], "NIC"),
    (&["half dead"], "degraded"),
    (&["takeover", "takeovers"], "failover"),
    (&["see the module"], "what the item is"),
];

/// Each phrase with its replacement. Searching every line of the sources for every phrase would take a minute.
static BY_FIRST_WORD: LazyLock<HashMap<&str, Vec<(&str, &str)>>> = LazyLock::new(|| {
    let mut index = HashMap::<_, Vec<_>>::new();
    for (phrases, instead) in NON_STANDARD {
        for phrase in *phrases {
            index.entry(phrase.split(' ').next().unwrap_or(phrase)).or_default().push((*phrase, *instead));
        }
    }
    index
});

/// The directories of the crates whose string literals can reach a user.
const PRODUCT: [&str; 4] = ["node", "cluster", "ppp", "protocol"];

/// Log messages that operators match on. A release may change what follows them, but not these words.
const STABLE_LOG_MESSAGES: &[&str] = &[
    "subscriber online",
    "subscriber offline",
    "waiting for a quorum of the cluster",
    "this node must not join the others:",
    "there is no quorum of the cluster",
    "this node has not followed the cluster",
    "the groups of a node that",
    "cannot reach a member:",
    "a peer was refused:",
    "the session table has failed:",
    "the session table cannot go on:",
    "the packet thread did not run",
    "hangs; no beat for the parent process",
    "a thread of this node has stopped",
    "the threads of this node stall",
    "the server has been silent for",
    "a router is down",
    "this node has lost its way to",
    "unknown LAC refused:",
    "wrong tunnel secret:",
    "the LAC does not authorize us:",
    "call refused",
    "subscriber refused:",
    "RADIUS server:",
    "reply of a RADIUS server dropped:",
    "no accounting server of the group answers",
    "accounting records are lost:",
    "a subscriber's network cannot be routed to the TUN:",
    "sessions have a filter that is not in the configuration",
    "reload: nothing has changed:",
];

/// Removes code spans and format arguments, which contain names and not prose.
fn prose(text: &str) -> String {
    let text = text.replace("```", " ");
    let outside_spans = text.split('`').step_by(2);
    let is_name = |name: &str| name.chars().all(|c| c.is_alphanumeric() || "_:?.".contains(c));
    let outside_arguments = outside_spans.flat_map(|text| text.split('{')).map(|part| {
        let argument = part.split_once('}').filter(|(name, _)| is_name(name));
        argument.map_or(part, |(_, rest)| rest)
    });
    outside_arguments.collect::<Vec<_>>().join(" ")
}

/// The non-standard words of a text, each with its replacement.
fn findings(text: &str) -> Vec<String> {
    // A comma separates phrases: `name, server` does not match `name server`.
    let prose = prose(text).replace(',', " _ ");
    let words = prose.split(|c: char| !c.is_alphanumeric() && c != '_');
    let words: Vec<&str> = words.filter(|word| !word.is_empty()).collect();
    let mut found = Vec::new();
    for (at, word) in words.iter().enumerate() {
        for (phrase, instead) in BY_FIRST_WORD.get(word.to_lowercase().as_str()).into_iter().flatten() {
            let following = words.get(at..at + phrase.split(' ').count());
            if following.is_some_and(|following| following.join(" ").eq_ignore_ascii_case(phrase)) {
                found.push(format!("\"{phrase}\" (write: {instead})"));
            }
        }
    }
    if words.contains(&"Who") {
        found.push("a sentence that begins with \"Who\" (write: A node that ...)".to_owned());
    }
    found
}

/// Fails with the findings of all texts. The minimum guards against a source of texts that has become empty.
fn assert_plain(texts: &[(String, String)], at_least: usize) {
    assert!(texts.len() >= at_least, "only {} texts were found", texts.len());
    let of_text = |(place, text): &(String, String)| {
        let found = findings(text).into_iter();
        found.map(|finding| format!("{place}: {finding}")).collect::<Vec<_>>()
    };
    let found: Vec<String> = texts.iter().flat_map(of_text).collect();
    assert!(found.is_empty(), "non-standard words:\n{}", found.join("\n"));
}

fn help_texts(name: String, command: &mut clap::Command, texts: &mut Vec<(String, String)>) {
    texts.push((format!("{name} -h"), command.render_help().to_string()));
    texts.push((format!("{name} --help"), command.render_long_help().to_string()));
    for subcommand in command.get_subcommands_mut() {
        help_texts(format!("{name} {}", subcommand.get_name()), subcommand, texts);
    }
}

/// The string literals of the product outside its tests, with continued lines joined.
fn messages() -> Vec<(String, String)> {
    let files = PRODUCT.iter().flat_map(|path| crate_sources(workspace(), path));
    let mut messages = Vec::new();
    for path in files.filter(|path| !is_tests(path)) {
        let source = without_tests(&fs::read_to_string(&path).expect("a source file"));
        // A literal without a space is a key, a label or a code.
        for literal in string_literals(&source).iter().filter(|text| text.contains(' ')) {
            let text: String = literal.split("\\\n").map(str::trim_start).collect();
            messages.push((format!("{}: {text}", path.display()), text.replace("\\n", " ")));
        }
    }
    messages
}

pub(crate) fn files(path: &Path) -> Vec<PathBuf> {
    match fs::read_dir(path) {
        Ok(entries) => entries.flatten().flat_map(|entry| files(&entry.path())).collect(),
        Err(_) => vec![path.to_owned()],
    }
}

#[test]
fn manual_has_no_banned_words() {
    let pages = pages().into_iter();
    let texts: Vec<_> = pages.map(|page| (page.path.display().to_string(), page.text)).collect();
    assert_plain(&texts, 30);
}

#[test]
fn help_text_has_no_banned_words() {
    let mut texts = Vec::new();
    for mut program in [holdfast::cli::command(), Cli::command(), holdfast_dist::Cli::command()] {
        help_texts(program.get_name().to_owned(), &mut program, &mut texts);
    }
    assert_plain(&texts, 80);
}

#[test]
fn messages_have_no_banned_words() {
    assert_plain(&messages(), 2000);
}

/// Returns every line of Rust in the workspace, with its location.
fn source_lines() -> Vec<(String, String)> {
    let directories = PRODUCT.iter().chain(&["testbed"]);
    let mut lines = Vec::new();
    for path in directories.flat_map(|directory| sources(&workspace().join(directory))) {
        let source = fs::read_to_string(&path).expect("a source file");
        let numbered = source.lines().zip(1..);
        lines
            .extend(numbered.map(|(line, number)| (format!("{}:{number}", path.display()), line.to_owned())));
    }
    lines
}

/// Splits the name that a line defines into words. `pub` items are skipped, because released names must stay.
fn defined_name(line: &str) -> Option<String> {
    let is_keyword = |word: &&str| {
        ["async", "const", "enum", "fn", "mod", "static", "struct", "trait", "type"].contains(word)
    };
    let mut words = line.split_whitespace().skip_while(|word| word.starts_with("pub("));
    words.next().filter(is_keyword)?;
    let name = words.find(|word| !is_keyword(word))?;
    let mut spaced = String::new();
    for letter in name.chars().take_while(|c| c.is_alphanumeric() || *c == '_') {
        if letter.is_uppercase() && spaced.ends_with(char::is_lowercase) {
            spaced.push(' ');
        }
        spaced.push(letter);
    }
    Some(spaced.replace('_', " ").to_lowercase())
}

#[test]
fn comments_have_no_banned_words_and_fit_120_columns() {
    let mut comments = source_lines();
    comments.retain(|(_, line)| line.trim_start().starts_with("//"));
    assert_plain(&comments, 20_000);
    // A table row cannot be wrapped.
    comments.retain(|(_, line)| line.chars().count() > 120 && !line.ends_with('|'));
    assert!(comments.is_empty(), "too long: {comments:#?}");
}

#[test]
fn private_identifiers_have_no_banned_words() {
    assert_eq!(defined_name("pub(super) struct DataFolder;").as_deref(), Some("data folder"));
    let lines = source_lines().into_iter();
    let names = lines.filter_map(|(place, line)| Some((place, defined_name(&line)?)));
    // `Disk::sync_folder` is a released trait method.
    assert_plain(&names.filter(|(_, name)| name != "sync folder").collect::<Vec<_>>(), 5_000);
}

#[test]
fn installed_files_have_no_banned_words() {
    let places = ["helm", "node/package", "node/config/src/init_template.toml", "node/config/src/dev.toml"];
    let paths = places.iter().flat_map(|place| files(&workspace().join(place)));
    let read = |path: PathBuf| (path.display().to_string(), fs::read_to_string(&path).expect("a text file"));
    assert_plain(&paths.map(read).collect::<Vec<_>>(), 30);
}

#[test]
fn stable_log_messages_are_logged_and_documented() {
    let messages = messages();
    let manual = fs::read_to_string(workspace().join("docs/operations.md")).expect("the page on logging");
    for stable in STABLE_LOG_MESSAGES {
        let is_logged = messages.iter().any(|(_, text)| text.contains(stable));
        assert!(is_logged, "no message contains \"{stable}\"");
        assert!(manual.contains(stable), "docs/operations.md lacks \"{stable}\"");
    }
}

#[test]
fn banned_words_are_reported_only_in_prose() {
    let cases = [
        ("Start it anew.", 1),
        ("He takes the slow\nway.", 2),
        ("A half-dead node", 1),
        ("Who is back has its share.", 1),
        ("It shows who is online.", 0),
        ("the fields name, server and address", 0),
        ("Use this header; recommend nothing.", 0),
        ("Run as `nobody`, and read takeovers_total.", 0),
        ("cannot open {folder}: {error:?}", 0),
        ("cannot open the folder {path}", 1),
        ("{ \"description\": \"Nobody gets it\" }", 1),
    ];
    for (text, expected) in cases {
        assert_eq!(findings(text).len(), expected, "{text}: {:?}", findings(text));
    }
}
