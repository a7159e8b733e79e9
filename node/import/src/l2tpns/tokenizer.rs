//! Splits a line into words as l2tpns's CLI (libcli) does: quotes group words, there are no escapes, and `#` starts a
//! comment even inside quotes.

/// The words of a line, without a comment.
pub(super) fn words(line: &str) -> Vec<String> {
    let line = line.split('#').next().unwrap_or_default();
    let (mut words, mut word, mut quote) = (Vec::new(), None::<String>, None);
    for c in line.chars() {
        match quote {
            Some(open) if c == open => {
                quote = None;
                words.extend(word.take());
            }
            None if c == '"' || c == '\'' => {
                // A quote starts a new word, even without whitespace before it.
                words.extend(word.take());
                quote = Some(c);
                word = Some(String::new());
            }
            None if c.is_ascii_whitespace() => words.extend(word.take()),
            _ => word.get_or_insert_default().push(c),
        }
    }
    words.extend(word);
    if words.first().is_some_and(|first| first.starts_with('!')) {
        words.clear();
    }
    words
}

#[cfg(test)]
mod tests {
    use super::words;

    #[test]
    fn quotes_comments_and_whitespace_are_handled_as_in_libcli() {
        for (line, expected) in [
            ("set l2tp_secret \"a b\\c\"", &["set", "l2tp_secret", "a b\\c"][..]),
            ("  set\tdebug   3  # loud", &["set", "debug", "3"]),
            ("set x \"it's\"", &["set", "x", "it's"]),
            ("set x ''", &["set", "x", ""]),
            ("set x ab\"c d\"e", &["set", "x", "ab", "c d", "e"]),
            // Surprising, but l2tpns does the same: `#` starts a comment inside quotes.
            ("set x \"a#b\"", &["set", "x", "a"]),
            ("! a comment", &[]),
            ("#", &[]),
            ("", &[]),
        ] {
            assert_eq!(words(line), expected, "{line}");
        }
    }
}
