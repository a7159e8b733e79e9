//! Reads the workspace's Rust sources, for the checks that compare them with the manual.

use std::fs;
use std::ops::Range;
use std::path::{Path, PathBuf};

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

pub fn relative(workspace: &Path, path: &Path) -> String {
    path.strip_prefix(workspace).unwrap_or(path).display().to_string()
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
    fn string_literals_are_found_outside_comments() {
        let source = "// \"a\"\nlet b = ('\"', \"b \\\" b\", r#\"c \" c\"#);";
        assert_eq!(string_literals(source), ["\"b \\\" b\"", "r#\"c \" c\"#"]);
    }

    #[test]
    fn test_modules_are_ignored() {
        let code = "fn a() {}\n#[cfg(test)]\nmod tests {\n use std::time::Instant;\n}";
        assert_eq!(without_tests(code), "fn a() {}");
    }
}
