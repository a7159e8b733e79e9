//! The result of an audit.

use compact_str::CompactString;
use indexmap::IndexSet;
use serde::{Deserialize, Serialize};

use crate::accounts::BadLine;

const EXAMPLES: usize = 3;

/// How a user's service at Holdfast compares with what the reply asks for. The worst comes first.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Verdict {
    Rejected,
    NotJudged,
    Changed,
    Same,
}

#[derive(Debug, Serialize)]
pub struct Report {
    pub counts: Counts,
    /// The worst and most frequent first. A user may have several causes.
    pub causes: Vec<CauseGroup>,
    /// The first thousand.
    pub bad_lines: Vec<BadLine>,
    /// The sections that the configuration lacks, as TOML with values to fill in.
    pub stubs: String,
    pub users: Vec<UserRow>,
}

#[derive(Debug, Default, PartialEq, Eq, Serialize)]
pub struct Counts {
    pub rejected: u64,
    pub not_judged: u64,
    pub changed: u64,
    pub same: u64,
    pub bad_lines: u64,
}

#[derive(Debug, Serialize)]
pub struct CauseGroup {
    pub verdict: Verdict,
    pub cause: String,
    pub users: u64,
    pub examples: Vec<String>,
}

#[derive(Debug, Serialize, Deserialize)]
pub struct UserRow {
    pub user: String,
    pub verdict: Verdict,
    pub causes: Vec<String>,
}

/// The causes that have been found so far.
#[derive(Debug, Default)]
pub(crate) struct Findings {
    causes: IndexSet<(Verdict, String)>,
    /// The indexes of a user and of a cause, and what is particular to this user.
    found: Vec<(usize, usize, CompactString)>,
}

impl Verdict {
    pub const fn text(self) -> &'static str {
        match self {
            Self::Rejected => "rejected",
            Self::NotJudged => "not judged",
            Self::Changed => "changed",
            Self::Same => "the same",
        }
    }
}

impl Counts {
    pub const fn of(&mut self, verdict: Verdict) -> &mut u64 {
        match verdict {
            Verdict::Rejected => &mut self.rejected,
            Verdict::NotJudged => &mut self.not_judged,
            Verdict::Changed => &mut self.changed,
            Verdict::Same => &mut self.same,
        }
    }
}

impl Findings {
    pub(crate) fn add(&mut self, user: usize, verdict: Verdict, cause: impl Into<String>, detail: &str) {
        let (cause, _) = self.causes.insert_full((verdict, cause.into()));
        self.found.push((user, cause, detail.into()));
    }

    /// Returns a report without bad lines and stubs. `names` has the users in the order of their indexes.
    pub(crate) fn into_report(mut self, names: impl Iterator<Item = String>) -> Report {
        let mut users =
            Vec::from_iter(names.map(|user| UserRow { user, verdict: Verdict::Same, causes: Vec::new() }));
        let group = |(verdict, cause)| CauseGroup { verdict, cause, users: 0, examples: Vec::new() };
        let mut causes = Vec::from_iter(self.causes.into_iter().map(group));
        self.found.sort_by_key(|(user, cause, _)| (*user, causes[*cause].verdict, *cause));
        self.found.dedup_by_key(|(user, cause, _)| (*user, *cause));
        for (user, cause, detail) in self.found {
            let (row, group) = (&mut users[user], &mut causes[cause]);
            let with_detail =
                |text: &str| if detail.is_empty() { text.to_owned() } else { format!("{text} ({detail})") };
            row.verdict = row.verdict.min(group.verdict);
            row.causes.push(with_detail(&group.cause));
            group.users += 1;
            group.examples.extend((group.examples.len() < EXAMPLES).then(|| with_detail(&row.user)));
        }
        causes.sort_by_key(|group| (group.verdict, std::cmp::Reverse(group.users)));
        let mut counts = Counts::default();
        users.iter().for_each(|row| *counts.of(row.verdict) += 1);
        Report { counts, causes, bad_lines: Vec::new(), stubs: String::new(), users }
    }
}
