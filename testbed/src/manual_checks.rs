//! Checks the manual against the code: commands and configuration examples must parse, links must resolve,
//! and named paths and counters must exist.

use std::collections::BTreeSet;
use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use clap::CommandFactory;
use holdfast_config::Config;
use holdfast_testbed::sources::crate_sources;

use crate::cli::Cli;

/// Mandatory sections, appended to configuration examples that omit them.
const POOL: &str = "\n[[pool]]\nname = \"a-pool-of-the-test\"\nprefixes = [\"10.255.0.0/24\"]\n";
const LAC: &str = "\n[[lac]]\nname = \"a-lac-of-the-test\"\nhost_name = \"*\"\n";

/// A manual page. `path` is relative to the workspace root.
pub(crate) struct Page {
    pub path: PathBuf,
    pub text: String,
}

/// A fenced code block.
struct CodeBlock<'a> {
    language: &'a str,
    text: String,
}

pub(crate) fn workspace() -> &'static Path {
    Path::new(concat!(env!("CARGO_MANIFEST_DIR"), "/.."))
}

pub(crate) fn pages() -> Vec<Page> {
    let paths = holdfast_dist::package::pages(workspace()).expect("the directories of the manual");
    let read = |path: PathBuf| Page {
        text: fs::read_to_string(workspace().join(&path)).expect("a page of the manual"),
        path,
    };
    paths.into_iter().map(read).collect()
}

impl Page {
    fn code_blocks(&self) -> Vec<CodeBlock<'_>> {
        let mut fragments = Vec::new();
        let mut lines = self.text.lines();
        while let Some(line) = lines.next() {
            let Some(language) = line.trim_start().strip_prefix("```") else {
                continue;
            };
            let inside: Vec<&str> =
                lines.by_ref().take_while(|line| !line.trim_start().starts_with("```")).collect();
            let text = inside.join("\n");
            fragments.push(CodeBlock { language, text });
        }
        fragments
    }

    /// Returns the text without its code blocks.
    fn prose(&self) -> String {
        let mut is_inside = false;
        let lines = self.text.lines().filter(|line| {
            let is_fence = line.trim_start().starts_with("```");
            is_inside ^= is_fence;
            !is_inside && !is_fence
        });
        lines.collect::<Vec<_>>().join("\n")
    }

    /// Returns the inline code spans.
    fn spans(&self) -> Vec<String> {
        let prose = self.prose();
        let spans = prose.split('`').skip(1).step_by(2);
        spans.map(|span| span.replace('\n', " ")).collect()
    }

    /// Returns the link anchors of the page's headings.
    pub(crate) fn anchors(&self) -> BTreeSet<String> {
        let heads = self.text.lines().filter(|line| line.starts_with('#'));
        let anchor = |head: &str| {
            let head = head.trim_start_matches('#').trim().to_lowercase();
            let kept = head.chars().filter(|c| c.is_alphanumeric() || matches!(c, ' ' | '-' | '_'));
            kept.collect::<String>().replace(' ', "-")
        };
        heads.map(anchor).collect()
    }
}

/// Returns the argument parser and the arguments, if the line runs one of the project's programs.
fn parse_invocation(line: &str) -> Option<(clap::Command, Vec<&str>)> {
    let words: Vec<&str> = line.split_whitespace().collect();
    let rest = |from: usize| words[from..].to_vec();
    let dist = |name| holdfast_dist::Cli::command().find_subcommand(name).cloned().expect("a subcommand");
    match words[..] {
        ["holdfast" | "target/release/holdfast", ..] => Some((holdfast::cli::command(), rest(1))),
        ["cargo", "testbed", ..] => Some((Cli::command(), rest(2))),
        ["cargo", "build-package", ..] => Some((dist("package"), rest(2))),
        ["cargo", "build-image", ..] => Some((dist("image"), rest(2))),
        ["cargo", "run", "--release", "-p", "holdfast-testbed", "--", ..] => Some((Cli::command(), rest(6))),
        ["cargo", "run", "--release", "--", ..] => Some((holdfast::cli::command(), rest(4))),
        _ => None,
    }
}

#[test]
fn shell_examples_parse() {
    let mut seen = 0;
    for page in pages() {
        for fragment in page.code_blocks().iter().filter(|fragment| fragment.language == "sh") {
            let checked = Command::new("bash").args(["-n", "-c", &fragment.text]).output();
            let checked = checked.expect("bash runs");
            assert!(checked.status.success(), "{}: {checked:?}", page.path.display());
            for line in fragment.text.replace("\\\n", " ").lines() {
                let line = line.split(['|', '#', '>']).next().unwrap_or_default();
                let Some((program, arguments)) = parse_invocation(line) else {
                    continue;
                };
                let taken = program.try_get_matches_from(["program"].into_iter().chain(arguments));
                if let Err(error) = taken {
                    panic!("{}: {line}: {error}", page.path.display());
                }
                seen += 1;
            }
        }
    }
    assert!(seen > 20, "the manual has commands");
}

/// Tables and prose abbreviate commands, so only their subcommands and flags are checked.
#[test]
fn inline_commands_use_existing_subcommands_and_flags() {
    let mut seen = 0;
    for page in pages() {
        for span in page.spans() {
            let words: Vec<&str> = span.split(|c: char| c.is_whitespace() || "[]|".contains(c)).collect();
            let (mut command, words) = match words.split_first() {
                Some((&"holdfast", words)) if !words.is_empty() => (holdfast::cli::command(), words),
                Some((&("bench" | "chaos" | "restart" | "sim" | "demo"), _)) => (Cli::command(), &words[..]),
                _ => continue,
            };
            for word in words.iter().filter(|word| !word.is_empty()) {
                let location = format!("{}: `{span}`: {word}", page.path.display());
                if let Some(flag) = word.strip_prefix("--") {
                    let flag = flag.trim_end_matches([',', '.']);
                    // Building adds `--help` and `--version`.
                    command.build();
                    let has_flag = command.get_arguments().any(|argument| argument.get_long() == Some(flag));
                    assert!(has_flag, "{location} is not a flag");
                } else if command.has_subcommands() {
                    let found = command.find_subcommand(word).cloned();
                    command = found.unwrap_or_else(|| panic!("{location} is not a command"));
                    seen += 1;
                }
            }
        }
    }
    assert!(seen > 40, "the manual names commands");
}

#[test]
fn configuration_examples_parse() {
    let mut seen = 0;
    for page in pages() {
        for fragment in page.code_blocks().iter().filter(|fragment| fragment.language == "toml") {
            let mut text = fragment.text.clone();
            for (head, missing) in [("[[pool]]", POOL), ("[[lac]]", LAC)] {
                if !text.contains(head) {
                    text += missing;
                }
            }
            if let Err(error) = Config::parse(&page.path, &text, []) {
                panic!("{error}\n{text}");
            }
            seen += 1;
        }
    }
    assert!(seen > 5, "the manual has fragments");
}

/// The checks are shallow: `holdfast` command lines in systemd units, and balanced braces in FreeRADIUS
/// files.
#[test]
fn code_blocks_have_a_known_language_and_plausible_syntax() {
    for page in pages() {
        for CodeBlock { language, text } in page.code_blocks() {
            let location = page.path.display();
            match language {
                "ini" => {
                    let calls = text
                        .lines()
                        .filter_map(|line| line.split_once('='))
                        .filter(|(key, _)| key.starts_with("Exec"));
                    for (_, call) in calls {
                        let words: Vec<&str> = call.split_whitespace().collect();
                        if words[0].ends_with("/holdfast") {
                            let taken = holdfast::cli::command().try_get_matches_from(words);
                            assert!(taken.is_ok(), "{location}: {call}: {taken:?}");
                        }
                    }
                }
                "freeradius" => {
                    let [open, close] = ['{', '}'].map(|bracket| text.matches(bracket).count());
                    assert_eq!(open, close, "{location}: brackets");
                }
                // The suite `chart` renders these.
                "yaml" if page.path.ends_with("kubernetes.md") => {}
                // The suite `monitoring` validates these with Prometheus.
                "yaml" => {
                    assert!(text.contains("scrape_configs:"), "{location}: no configuration of Prometheus")
                }
                "mermaid" => assert!(
                    text.starts_with("sequenceDiagram") || text.starts_with("flowchart"),
                    "{location}: unknown kind of diagram"
                ),
                "sh" | "toml" | "text" | "" => {}
                other => panic!("{location}: no test checks fragments of \"{other}\""),
            }
        }
    }
}

#[test]
fn the_readme_links_to_every_page() {
    let pages = pages();
    let is_index = |page: &&Page| page.path == Path::new("docs/README.md");
    let index = &pages.iter().find(is_index).expect("the manual has an index").text;
    for page in pages.iter().filter(|page| !is_index(page)) {
        let link = format!("](../{})", page.path.display()).replace("../docs/", "");
        assert!(index.contains(&link), "docs/README.md lacks {link}");
    }
}

#[test]
fn manual_and_helm_chart_state_the_current_version() {
    const VERSION: &str = env!("CARGO_PKG_VERSION");
    let read = |path: &str| fs::read_to_string(workspace().join(path)).expect("a file of the workspace");
    let chart = read("helm/Chart.yaml");
    assert!(chart.contains(&format!("\nversion: {VERSION}\nappVersion: \"{VERSION}\"\n")));
    assert!(read("CHANGELOG.md").contains(&format!("\n## {VERSION}\n")));

    let pages = pages();
    let words = pages.iter().flat_map(|page| page.text.split_whitespace());
    let packages: Vec<&str> = words.filter(|word| word.contains("_amd64.deb")).collect();
    assert!(!packages.is_empty());
    for package in packages {
        assert!(package.contains(&format!("holdfast_{VERSION}_")), "{package}");
    }
}

#[test]
fn links_and_anchors_resolve() {
    let pages = pages();
    let mut seen = 0;
    for page in &pages {
        let prose = page.prose();
        let targets = prose.split("](").skip(1).filter_map(|rest| rest.split(')').next());
        for target in targets.filter(|target| !target.contains("://")) {
            let (file, anchor) = target.split_once('#').unwrap_or((target, ""));
            let location = format!("{}: {target}", page.path.display());
            let path = match file {
                "" => page.path.clone(),
                file => page.path.parent().expect("a file has a parent directory").join(file),
            };
            assert!(workspace().join(&path).exists(), "{location} does not exist");
            if !anchor.is_empty() {
                let plain = fs::canonicalize(workspace().join(&path)).expect("the path exists");
                let matches = |page: &&Page| {
                    fs::canonicalize(workspace().join(&page.path)).is_ok_and(|path| path == plain)
                };
                let found = pages.iter().find(matches).expect("links with anchors lead to pages");
                assert!(found.anchors().contains(anchor), "{location} is not a heading");
            }
            seen += 1;
        }
    }
    assert!(seen > 30, "the manual has links");
}

/// A path may begin at the root, in the `src` directory of a crate under `node`, or with the name of such a crate.
fn path_exists(path: &str) -> bool {
    let node = workspace().join("node");
    let (first, rest) = path.split_once('/').expect("a path");
    let crates = fs::read_dir(&node).expect("the directory of the daemon").flatten();
    let mut candidates =
        vec![workspace().join(path), node.join("src").join(path), node.join(first).join("src").join(rest)];
    candidates.extend(crates.map(|entry| entry.path().join("src").join(path)));
    candidates.iter().any(|location| location.exists())
}

#[test]
fn paths_and_counters_in_the_manual_exist() {
    let node: String =
        crate_sources(workspace(), "node").iter().filter_map(|path| fs::read_to_string(path).ok()).collect();
    let is_path = |span: &str| {
        let is_plain = |c: char| c.is_ascii_lowercase() || c.is_ascii_digit() || "_-./".contains(c);
        let is_rate = matches!(span.split_once('/'), Some((number, "s" | "min" | "h")) if number.parse::<u32>().is_ok());
        span.contains('/') && !span.starts_with(['/', '.']) && !is_rate && span.chars().all(is_plain)
    };
    let (mut paths, mut counters, mut missing) = (0, 0, Vec::new());
    for page in pages() {
        for span in page.spans() {
            let location = format!("{}: `{span}`", page.path.display());
            if is_path(&span) && !span.starts_with("target/") {
                missing.extend((!path_exists(&span)).then_some(location));
                paths += 1;
            } else if span.ends_with("_total") && !span.contains(' ') {
                missing.extend((!node.contains(&format!("\"{span}\""))).then_some(location));
                counters += 1;
            }
        }
    }
    assert!(missing.is_empty(), "missing: {missing:#?}");
    assert!(paths > 60 && counters > 20, "{paths} paths, {counters} counters");
}
