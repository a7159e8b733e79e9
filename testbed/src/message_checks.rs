//! Checks the messages and comments in the code against the manual.

use std::fs;
use std::path::{Path, PathBuf};

use holdfast_testbed::sources::{crate_sources, is_tests, string_literals, without_tests};

use crate::manual_checks::{pages, workspace};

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

/// The string literals of the product outside its tests, with continued lines joined.
fn messages() -> Vec<String> {
    let files = PRODUCT.iter().flat_map(|path| crate_sources(workspace(), path));
    let mut messages = Vec::new();
    for path in files.filter(|path| !is_tests(path)) {
        let source = without_tests(&fs::read_to_string(&path).expect("a source file"));
        // A literal without a space is a key, a label or a code.
        for literal in string_literals(&source).iter().filter(|text| text.contains(' ')) {
            let text: String = literal.split("\\\n").map(str::trim_start).collect();
            messages.push(text.replace("\\n", " "));
        }
    }
    messages
}

fn files(path: &Path) -> Vec<PathBuf> {
    match fs::read_dir(path) {
        Ok(entries) => entries.flatten().flat_map(|entry| files(&entry.path())).collect(),
        Err(_) => vec![path.to_owned()],
    }
}

#[test]
fn stable_log_messages_are_logged_and_documented() {
    let messages = messages();
    let manual = fs::read_to_string(workspace().join("docs/operations.md")).expect("the page on logging");
    for stable in STABLE_LOG_MESSAGES {
        let is_logged = messages.iter().any(|text| text.contains(stable));
        assert!(is_logged, "no message contains \"{stable}\"");
        assert!(manual.contains(stable), "docs/operations.md lacks \"{stable}\"");
    }
}

/// Returns each page that a text names, with its anchor or "".
fn references(text: &str) -> impl Iterator<Item = (&str, &str)> {
    let words = text.split(|c: char| !c.is_ascii_alphanumeric() && !"-_./#".contains(c));
    let parts = words.map(|word| word.trim_end_matches('.')).map(|it| it.split_once('#').unwrap_or((it, "")));
    parts.filter(|(file, _)| file.len() > ".md".len() && file.ends_with(".md"))
}

#[test]
fn pages_that_messages_and_comments_name_exist() {
    let (pages, mut seen, mut missing) = (pages(), 0, Vec::new());
    let directories = ["cluster", "helm", "node", "ppp", "protocol"];
    for path in directories.iter().flat_map(|directory| files(&workspace().join(directory))) {
        let text = fs::read_to_string(&path).unwrap_or_default();
        for (file, anchor) in references(&text).filter(|(file, _)| !file.starts_with("testbed/")) {
            let file = file.rsplit_once("/usr/share/doc/holdfast/").map_or(file, |(_, rest)| rest);
            let name = file.rsplit_once("docs/").map_or(file, |(_, name)| name);
            let page =
                pages.iter().find(|page| [Path::new("docs").join(name), name.into()].contains(&page.path));
            if !page.is_some_and(|page| anchor.is_empty() || page.anchors().contains(anchor)) {
                missing.push(format!("{}: {file}#{anchor}", path.display()));
            }
            seen += 1;
        }
    }
    assert!(missing.is_empty(), "{missing:#?}");
    assert!(seen > 100, "only {seen} references were found");
}
