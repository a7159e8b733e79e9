//! Everything that the files say about users and groups.

use compact_str::CompactString;
use indexmap::IndexMap;
use serde::Serialize;

use crate::pair::{Attributes, Pair};

/// Further bad lines are only counted.
const BAD_LINES_MAX: usize = 1_000;

/// The users of all files that have been read.
#[derive(Debug, Default)]
pub struct Accounts {
    pub(crate) attributes: Attributes,
    pub(crate) users: IndexMap<CompactString, User>,
    pub(crate) groups: IndexMap<CompactString, Rows>,
    /// The entries of the `users` file, and the indexes of those named DEFAULT.
    pub(crate) entries: Vec<Entry>,
    pub(crate) defaults: Vec<usize>,
    pub(crate) has_groups: bool,
    pub(crate) bad_lines: Vec<BadLine>,
    pub(crate) bad_line_count: u64,
}

#[derive(Debug, Default)]
pub(crate) struct User {
    /// Indexes of its entries.
    pub entries: Vec<usize>,
    /// Its rows of `radreply`, or its last logged reply.
    pub own: Rows,
    /// The Unix time of that reply.
    pub logged_at: Option<u32>,
    /// The priority and the index of each of its groups.
    pub groups: Vec<(i64, usize)>,
    pub is_in_database: bool,
    /// Whether its name only says where the reply was found. One subscriber may then have several such names.
    pub is_nameless: bool,
}

#[derive(Debug, Default)]
pub(crate) struct Rows {
    pub pairs: Vec<Pair>,
    /// Whether one of them could not be read.
    pub has_bad_line: bool,
}

/// An entry of the `users` file.
#[derive(Debug)]
pub(crate) struct Entry {
    pub checks: Vec<Pair>,
    pub reply: Rows,
}

/// A line that could not be read. The text never quotes it, because it may have a password.
#[derive(Debug, PartialEq, Eq, Serialize)]
pub struct BadLine {
    pub file: String,
    pub line: usize,
    pub text: String,
}

impl Accounts {
    pub fn user_count(&self) -> usize {
        self.users.len()
    }

    pub(crate) fn user(&mut self, name: &str) -> &mut User {
        self.users.entry(name.into()).or_default()
    }

    /// Returns the index of a group.
    pub(crate) fn group(&mut self, name: &str) -> usize {
        let entry = self.groups.entry(name.into());
        let index = entry.index();
        entry.or_default();
        index
    }

    pub(crate) fn note_bad_line(&mut self, file: &str, line: usize, text: &str) {
        self.bad_line_count += 1;
        if self.bad_lines.len() < BAD_LINES_MAX {
            self.bad_lines.push(BadLine { file: file.to_owned(), line, text: text.to_owned() });
        }
    }
}
