//! Keeps the manual short and about the current release, and checks the references to it from outside.

use std::fs;
use std::path::Path;

use crate::manual_checks::{Page, pages, workspace};
use crate::wording::files;

const PAGES_MAX: usize = 36;
const WORDS_MAX: usize = 60_000;

const GENERATED: [&str; 4] = ["alerts.md", "configuration.md", "metrics.md", "radius-attributes.md"];
const ABOUT_RELEASES: [&str; 3] = ["CHANGELOG.md", "storage-formats.md", "upgrade.md"];

/// Words with which a page would describe what an earlier release did, or what must wait for an upgrade.
const RELEASE_WORDS: [&str; 10] = [
    "0.1.0",
    "0.2.0",
    "8cfcd63",
    "e42d45e",
    "05707f7",
    "e967d1e",
    "older member",
    "older release",
    "earlier release",
    "table version",
];

fn is_one_of(page: &Page, names: &[&str]) -> bool {
    names.iter().any(|name| page.path.ends_with(name))
}

fn written_pages() -> Vec<Page> {
    let is_written =
        |page: &Page| page.path.parent() == Some(Path::new("docs")) && !is_one_of(page, &GENERATED);
    pages().into_iter().filter(is_written).collect()
}

#[test]
fn manual_stays_short() {
    let pages = written_pages();
    let words: usize = pages.iter().map(|page| page.text.split_whitespace().count()).sum();
    assert!((20..=PAGES_MAX).contains(&pages.len()), "{} pages", pages.len());
    assert!(words <= WORDS_MAX, "{words} words");
}

#[test]
fn only_the_pages_about_releases_mention_earlier_ones() {
    let mut found = Vec::new();
    for page in written_pages().iter().filter(|page| !is_one_of(page, &ABOUT_RELEASES)) {
        // The list of problem codes quotes the daemon.
        let lines = page.text.lines().filter(|line| !line.starts_with("| `table_version_held`"));
        // The spaces keep an address such as 10.2.0.1 from matching a version.
        let words = lines.flat_map(|line| line.split(|c: char| c.is_whitespace() || "()`,".contains(c)));
        let text = String::from_iter(words.flat_map(|word| [" ", word])).to_lowercase();
        let mentioned = RELEASE_WORDS.iter().filter(|words| text.contains(&format!(" {words}")));
        found.extend(mentioned.map(|words| format!("{}: {words}", page.path.display())));
    }
    assert!(found.is_empty(), "move these to upgrade.md or storage-formats.md: {found:#?}");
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
