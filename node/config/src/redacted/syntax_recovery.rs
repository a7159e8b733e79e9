//! Parses what is readable of a file that is not valid TOML.

use toml_edit::{DocumentMut, Table};

/// Each error costs one parse. Of a file with more errors, only the keys before the first error are kept.
const SYNTAX_ERRORS_MAX: usize = 16;

pub(super) struct Recovered {
    pub table: Table,
    /// The file with its unreadable lines emptied, so that the other lines keep their numbers.
    pub text: String,
    pub error_lines: Vec<usize>,
}

pub(super) fn parse(text: &str) -> Recovered {
    let (mut lines, mut error_lines) = (Vec::from_iter(text.split('\n')), Vec::new());
    for _ in 0..=SYNTAX_ERRORS_MAX {
        let text = lines.join("\n");
        let offset = match text.parse::<DocumentMut>() {
            Ok(document) => {
                return Recovered { table: document.into_table(), text, error_lines };
            }
            Err(error) => error.span().map_or(0, |span| span.start),
        };
        let index = text.bytes().take(offset).filter(|byte| *byte == b'\n').count();
        let count = unreadable_lines(&lines[index..]);
        lines[index..index + count].fill("");
        error_lines.push(index + 1);
    }
    // An unclosed string or list is reported after its start, so search backwards for the last complete key.
    error_lines.truncate(1);
    let ends = (0..error_lines[0])
        .rev()
        .filter(|end| lines[*end].contains(['=', '[']) || *end + 1 == error_lines[0]);
    let start = ends.take(SYNTAX_ERRORS_MAX).find_map(|end| {
        let text = lines[..end].join("\n") + "\n";
        Some((text.parse::<DocumentMut>().ok()?.into_table(), text))
    });
    let (table, text) = start.unwrap_or_default();
    Recovered { table, text, error_lines }
}

/// Returns how many lines an error in the first one makes unreadable.
fn unreadable_lines(lines: &[&str]) -> usize {
    let is_header = |line: &str| line.trim_start().starts_with('[');
    match lines[0] {
        // The following lines may be the content of a string.
        line if line.contains("\"\"\"") || line.contains("'''") => lines.len(),
        line if line.contains('=') && !is_header(line) => 1,
        // The keys below a damaged header must not count as keys of the previous section.
        _ => 1 + lines[1..].iter().take_while(|line| !is_header(line)).count(),
    }
}
