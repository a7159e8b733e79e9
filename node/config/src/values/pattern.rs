//! Name patterns with the wildcards `*` and `?`, such as the host name of a LAC profile.

use std::fmt;

use wildcard::WildcardBuilder;

/// A glob pattern. `*` matches any number of bytes and `?` matches one. ASCII letter case is ignored.
#[derive(Clone, PartialEq, Eq)]
pub struct Pattern(String);

impl Pattern {
    /// Creates a pattern. Every string is valid.
    pub fn new(text: impl Into<String>) -> Self {
        Self(text.into())
    }

    /// Returns the pattern's source text.
    pub fn as_str(&self) -> &str {
        &self.0
    }

    /// Whether the pattern matches the whole of `name`. It backtracks only to the last `*`, so even a hostile
    /// name takes at most pattern length times name length steps.
    pub fn matches(&self, name: &[u8]) -> bool {
        let pattern = WildcardBuilder::new(self.0.as_bytes()).without_escape().case_insensitive(true);
        pattern.build().expect("without escapes, every pattern is valid").is_match(name)
    }
}

impl fmt::Debug for Pattern {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Pattern({:?})", self.0)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn wildcards_match_whole_names_ignoring_case() {
        let cases: &[(&str, &str, bool)] = &[
            ("*", "", true),
            ("*", "anything", true),
            ("lac1", "LAC1", true),
            ("lac1", "lac2", false),
            ("lac1", "lac11", false),
            ("lac?", "lac7", true),
            ("lac?", "lac", false),
            ("lac-*.example", "lac-a.b.example", true),
            ("lac-*.example", "lac-a.example.net", false),
            ("*a*b", "xaxbxb", true),
            (r"corp\*", r"CORP\ada", true),
            ("", "", true),
            ("", "a", false),
        ];
        for (pattern, name, expected) in cases {
            assert_eq!(Pattern::new(*pattern).matches(name.as_bytes()), *expected, "{pattern} on {name}");
        }
    }

    #[test]
    fn hostile_name_causes_no_exponential_backtracking() {
        let pattern = Pattern::new("*a".repeat(64) + "b");
        assert!(!pattern.matches(&vec![b'a'; 4096]));
    }
}
