//! The import's notes, by source line: what behaves differently with the new file, and what was not converted.

use super::source::SourceLocation;

/// The note for a DNS search list.
pub(crate) const NO_SEARCH_LIST: &str = "subscribers get no DNS search list until you add dhcpv6_options = [\"24 domain NAME\"] to their [[policy]]";

/// The maximum length of an option's name in a note, in bytes.
const NAME_BYTES_MAX: usize = 60;
/// The maximum number of option names in one note. The note still lists all line numbers.
const NAMES_MAX: usize = 6;

/// The severity of a note.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum NoteSeverity {
    /// Subscribers, RADIUS servers or billing can notice a difference.
    Change,
    /// The line is not converted, and the service stays the same.
    Unused,
}

/// A note on a line, or on the default of an option that the file does not set.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct ImportNote {
    pub kind: NoteSeverity,
    /// The line that the note refers to.
    pub origin: SourceLocation,
    /// The reason, or Holdfast's alternative.
    pub why: String,
}

/// All notes of an import, ordered by file and line.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Notes {
    names: Vec<String>,
    left: Vec<ImportNote>,
}

impl Notes {
    /// Creates the list. `names` holds the file names, by file index.
    pub fn new(names: Vec<String>, left: Vec<ImportNote>) -> Self {
        Self { names, left }
    }

    /// Formats the notes of one kind like compiler messages: `FILE:LINE: WHAT: WHY`. Consecutive notes with
    /// the same text are merged.
    pub fn texts(&self, kind: NoteSeverity) -> Vec<String> {
        texts(&self.left, kind, |file| format!("{}:", self.names[file]))
    }
}

/// Formats notes like [`Notes::texts`]. `location` returns the prefix for a file's line numbers.
pub fn texts(left: &[ImportNote], kind: NoteSeverity, location: impl Fn(usize) -> String) -> Vec<String> {
    let left: Vec<&ImportNote> = left.iter().filter(|left| left.kind == kind).collect();
    let groups = left.chunk_by(|a, b| a.origin.file == b.origin.file && a.why == b.why);
    let text = |group: &[&ImportNote]| {
        let mut names: Vec<&str> = group.iter().map(|left| left.origin.what.as_str()).collect();
        names.dedup();
        let more = if names.len() > NAMES_MAX { ", ..." } else { "" };
        names.truncate(NAMES_MAX);
        let names = names.iter().map(|name| sanitize_name(name)).collect::<Vec<_>>().join(", ");
        let why = replace_control_characters(&group[0].why);
        if group[0].origin.is_default() {
            return format!("{names}: {why}");
        }
        let lines = ranges(group.iter().map(|left| left.origin.line));
        format!("{}{lines}: {names}{more}: {why}", location(group[0].origin.file))
    };
    groups.map(text).collect()
}

/// Formats ascending numbers as `2,5,7-9`.
fn ranges(numbers: impl Iterator<Item = usize>) -> String {
    let mut ranges: Vec<(usize, usize)> = Vec::new();
    for number in numbers {
        match ranges.last_mut() {
            Some((_, last)) if number <= *last + 1 => *last = number,
            _ => ranges.push((number, number)),
        }
    }
    let text = |(first, last): (usize, usize)| match first == last {
        true => first.to_string(),
        false => format!("{first}-{last}"),
    };
    ranges.into_iter().map(text).collect::<Vec<_>>().join(",")
}

/// Truncates a name from the old file and replaces its control characters, so that it cannot control the
/// terminal or end a comment.
pub(crate) fn sanitize_name(text: &str) -> String {
    let end = text.floor_char_boundary(NAME_BYTES_MAX);
    let more = if end < text.len() { "..." } else { "" };
    replace_control_characters(&text[..end]) + more
}

fn replace_control_characters(text: &str) -> String {
    text.replace(char::is_control, "?")
}

#[cfg(test)]
mod tests {
    use super::*;

    fn unused_note(line: usize, what: &str, why: &str) -> ImportNote {
        let origin = SourceLocation { file: 0, line, what: what.into() };
        ImportNote { kind: NoteSeverity::Unused, origin, why: why.into() }
    }

    #[test]
    fn consecutive_notes_with_the_same_text_are_merged() {
        let notes = Notes::new(
            vec!["old.conf".into()],
            vec![
                unused_note(3, "a", "no"),
                unused_note(4, "b", "no"),
                unused_note(9, "x\x1b[2J", "other"),
                unused_note(10, "c", "no"),
                unused_note(12, "c", "no"),
            ],
        );
        let expected = ["old.conf:3-4: a, b: no", "old.conf:9: x?[2J: other", "old.conf:10,12: c: no"];
        assert_eq!(notes.texts(NoteSeverity::Unused), expected);
        assert_eq!(notes.texts(NoteSeverity::Change), [""; 0]);
    }
}
