//! Finds the line number of each key. This needs a second parse, because the `config` crate discards
//! positions.

use std::collections::BTreeMap;
use std::ops::Range;

use toml_edit::{Document, Item, TableLike, TomlError, Value};

/// No known key has a longer path, in bytes. The children of a longer path are not indexed, because each
/// entry would store a copy of that path.
const PATH_BYTES_MAX: usize = 128;

/// Maps key paths such as `ppp.mru`, `user[2]` and `node.listen[1]` to their line numbers.
#[derive(Debug, Default)]
pub(crate) struct LineNumbers(BTreeMap<String, usize>);

/// A TOML syntax error.
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct SyntaxError {
    /// The line number, starting at 1.
    pub line: Option<usize>,
    /// One sentence without the line's content, which may be a secret.
    pub text: String,
}

impl LineNumbers {
    /// Indexes the keys of `text`. Fails if the text is not valid TOML, in which case no further check is
    /// possible.
    pub(crate) fn of(text: &str) -> Result<Self, SyntaxError> {
        let starts = LineStarts::of(text);
        let document = Document::parse(text).map_err(|error| syntax_error(text, &starts, &error))?;
        let mut lines = KeyIndexer { starts, found: BTreeMap::new() };
        lines.item("", document.as_item());
        Ok(Self(lines.found))
    }

    /// Returns the line of `key`, or of its closest enclosing table or list if the key is absent.
    pub(crate) fn line(&self, key: &str) -> Option<usize> {
        let mut path = key;
        loop {
            if let Some(line) = self.0.get(path) {
                return Some(*line);
            }
            path = &path[..path.rfind(['.', '['])?];
        }
    }
}

fn syntax_error(text: &str, starts: &LineStarts, error: &TomlError) -> SyntaxError {
    let line = error.span().map(|span| starts.line(span.start));
    let foreign = line.and_then(|line| text.lines().nth(line - 1)).and_then(lookalike_character_error);
    let text = match foreign {
        Some(text) => text,
        None => format!("not valid TOML: {}", error.message().trim().replace('\n', ", ")),
    };
    SyntaxError { line, text }
}

/// Reports a typographic quote or a Unicode space, which word processors and web pages substitute for the
/// ASCII character.
fn lookalike_character_error(line: &str) -> Option<String> {
    line.char_indices().find_map(|(at, c)| {
        let plain = match c {
            '“' | '”' | '„' | '‟' | '«' | '»' => "a plain \"",
            '‘' | '’' | '‚' | '‛' => "a plain '",
            '\u{a0}' | '\u{2000}'..='\u{200b}' | '\u{202f}' | '\u{2060}' | '\u{3000}' | '\u{feff}' => {
                "a plain space"
            }
            _ => return None,
        };
        let column = line[..at].chars().count() + 1;
        Some(format!(
            "has the character U+{:04X} in column {column}, which only looks like {plain}; replace it with \
             the ASCII character",
            u32::from(c)
        ))
    })
}

/// The byte offset of each line after the first. It allows a binary search, because a file may hold a hundred
/// thousand users.
struct LineStarts(Vec<usize>);

impl LineStarts {
    fn of(text: &str) -> Self {
        Self(text.match_indices('\n').map(|(offset, _)| offset + 1).collect())
    }

    fn line(&self, offset: usize) -> usize {
        1 + self.0.partition_point(|start| *start <= offset)
    }
}

struct KeyIndexer {
    starts: LineStarts,
    found: BTreeMap<String, usize>,
}

impl KeyIndexer {
    fn note(&mut self, path: String, span: Option<Range<usize>>) {
        if let Some(span) = span {
            let line = self.starts.line(span.start);
            self.found.insert(path, line);
        }
    }

    fn item(&mut self, path: &str, item: &Item) {
        match item {
            _ if path.len() > PATH_BYTES_MAX => {}
            Item::None => {}
            Item::Value(value) => self.value(path, value),
            Item::Table(table) => self.keys(path, table),
            Item::ArrayOfTables(tables) => {
                for (index, table) in tables.iter().enumerate() {
                    let path = format!("{path}[{index}]");
                    self.note(path.clone(), table.span());
                    self.keys(&path, table);
                }
            }
        }
    }

    fn keys(&mut self, path: &str, table: &dyn TableLike) {
        for (name, _) in table.iter() {
            let Some((key, item)) = table.get_key_value(name) else {
                continue;
            };
            let path = join(path, name);
            self.note(path.clone(), key.span());
            self.item(&path, item);
        }
    }

    fn value(&mut self, path: &str, value: &Value) {
        match value {
            Value::Array(array) => {
                for (index, value) in array.iter().enumerate() {
                    let path = format!("{path}[{index}]");
                    self.note(path.clone(), value.span());
                    self.value(&path, value);
                }
            }
            Value::InlineTable(table) => self.keys(path, table),
            Value::String(_)
            | Value::Integer(_)
            | Value::Float(_)
            | Value::Boolean(_)
            | Value::Datetime(_) => {}
        }
    }
}

/// Returns `section.key`, or only the key at the top level.
pub(crate) fn join(path: &str, key: &str) -> String {
    if path.is_empty() { key.to_owned() } else { format!("{path}.{key}") }
}

#[cfg(test)]
mod tests {
    use super::*;

    const TEXT: &str = "\
[node]
name = \"a\"
listen = [
  \"x\",
  \"y\",
]

[[user]]
name = \"a\"

[[user]]
name = \"b\"
[ppp]
";

    #[test]
    fn finds_keys_list_elements_and_tables() {
        let lines = LineNumbers::of(TEXT).expect("valid TOML");
        assert_eq!(lines.line("node.name"), Some(2));
        assert_eq!(lines.line("node.listen"), Some(3));
        assert_eq!(lines.line("node.listen[1]"), Some(5));
        assert_eq!(lines.line("user[0].name"), Some(9));
        assert_eq!(lines.line("user[1]"), Some(11));
        assert_eq!(lines.line("user[1].name"), Some(12));
    }

    #[test]
    fn missing_key_maps_to_the_line_of_its_table_header() {
        let lines = LineNumbers::of(TEXT).expect("valid TOML");
        assert_eq!(lines.line("user[1].password"), Some(11));
        assert_eq!(lines.line("ppp.mru"), Some(13));
        assert_eq!(lines.line("pool"), None);
    }

    #[test]
    fn syntax_error_has_the_line_number_but_not_its_content() {
        let error = LineNumbers::of("[node]\nname = \"hunter2\nid = 1\n").expect_err("an open string");
        assert_eq!(error.line, Some(2));
        assert!(!error.text.contains("hunter2"), "{}", error.text);
    }
}
