//! Escapes and compares names that a peer chose: user names, calling numbers and host names.
//!
//! A name can contain any bytes, but JSON and the command line need Unicode, and a terminal must not get
//! control characters. Unsafe bytes are therefore escaped as `\x{fc}`. [`text`] and [`escape_for_display`] write this
//! notation and [`bytes`] parses it, so any printed name can be used in a search. The usual `\xfc` is not
//! used, because ordinary names such as `CORP\xabier` must stay unchanged.

use std::fmt::Write;

/// Length of `\x{fc}`, in bytes.
const ESCAPE_BYTES: usize = 6;

/// Converts a name to text for JSON and the control socket. Only invalid UTF-8, NUL (which a command line
/// cannot carry) and a backslash that would start an escape are escaped. The result is not safe for a
/// terminal: see [`printable`].
pub fn text(name: &[u8]) -> String {
    if let Ok(plain) = str::from_utf8(name)
        && !name.contains(&0)
        && !name.contains(&b'\\')
    {
        return plain.to_owned();
    }
    let mut text = String::with_capacity(name.len());
    for chunk in name.utf8_chunks() {
        let valid = chunk.valid();
        for (at, character) in valid.char_indices() {
            match character == '\0' || escaped_byte(&valid.as_bytes()[at..]).is_some() {
                true => escape(&mut text, &valid.as_bytes()[at..=at]),
                false => text.push(character),
            }
        }
        escape(&mut text, chunk.invalid());
    }
    text
}

/// Converts the output of [`text`] or [`escape_for_display`], or an operator's input, back to the bytes of the name.
pub fn bytes(text: &str) -> Vec<u8> {
    let mut name = Vec::with_capacity(text.len());
    let mut rest = text.as_bytes();
    while let Some(first) = rest.first() {
        let (byte, length) = escaped_byte(rest).map_or((*first, 1), |byte| (byte, ESCAPE_BYTES));
        name.push(byte);
        rest = &rest[length..];
    }
    name
}

/// Escapes a name for a terminal or a log line.
pub fn escape_for_display(name: &[u8]) -> String {
    printable(&text(name))
}

/// Makes the result of [`text`], or a sentence that contains one, safe for a terminal. Applying it twice
/// changes nothing.
pub fn printable(text: &str) -> String {
    let mut printable = String::with_capacity(text.len());
    for character in text.chars() {
        match is_unprintable(character) {
            true => escape(&mut printable, character.encode_utf8(&mut [0; 4]).as_bytes()),
            false => printable.push(character),
        }
    }
    printable
}

/// The name in lower case, for comparing user names: routers send them in any letter case.
pub fn folded(name: &[u8]) -> Vec<u8> {
    match std::str::from_utf8(name) {
        Ok(name) if !name.is_ascii() => {
            let lower: String = name.chars().flat_map(char::to_lowercase).collect();
            lower.into_bytes()
        }
        _ => name.to_ascii_lowercase(),
    }
}

/// Whether two names differ at most in letter case.
pub fn eq_folded(one: &[u8], other: &[u8]) -> bool {
    one.eq_ignore_ascii_case(other) || (!(one.is_ascii() && other.is_ascii()) && folded(one) == folded(other))
}

/// Whether a character could control a terminal, start a new line, reorder the text around it, or hide in a
/// name unseen.
pub fn is_unprintable(character: char) -> bool {
    let is_line_or_direction =
        matches!(character, '\u{61c}' | '\u{200e}' | '\u{200f}' | '\u{2028}'..='\u{202e}');
    let is_invisible = matches!(character, '\u{ad}' | '\u{200b}' | '\u{2060}'..='\u{206f}' | '\u{feff}');
    character.is_control() || is_line_or_direction || is_invisible
}

fn escape(text: &mut String, bytes: &[u8]) {
    for byte in bytes {
        write!(text, "\\x{{{byte:02x}}}").expect("writing to a string cannot fail");
    }
}

/// Decodes the escape at the start of `text`, if there is one.
fn escaped_byte(text: &[u8]) -> Option<u8> {
    let [b'\\', b'x', b'{', high, low, b'}', ..] = text else {
        return None;
    };
    let digit = |digit: &u8| char::from(*digit).to_digit(16);
    u8::try_from(digit(high)? * 16 + digit(low)?).ok()
}

/// Strips `@realm` from a user name if everything after the first `@` matches `realm`. Returns other names
/// unchanged.
pub fn without_realm<'n>(name: &'n [u8], realm: Option<&str>) -> &'n [u8] {
    let user = realm.and_then(|realm| {
        let at = name.iter().position(|byte| *byte == b'@').filter(|at| *at > 0)?;
        name[at + 1..].eq_ignore_ascii_case(realm.as_bytes()).then(|| &name[..at])
    });
    user.unwrap_or(name)
}

/// A user name with `@REALM` appended. `None` if the name is empty or has a realm.
pub fn with_realm(name: &[u8], realm: Option<&str>) -> Option<Vec<u8>> {
    let realm = realm.filter(|_| !name.is_empty() && !name.contains(&b'@'))?;
    Some([name, b"@", realm.as_bytes()].concat())
}

/// Returns the name and, if applicable, the same name with the default realm added or removed.
pub fn realm_variants(name: &[u8], default_realm: Option<&str>) -> Vec<Vec<u8>> {
    let short = without_realm(name, default_realm);
    let other = with_realm(name, default_realm).or_else(|| (short != name).then(|| short.to_vec()));
    std::iter::once(name.to_vec()).chain(other).collect()
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    #[test]
    fn ordinary_names_are_unchanged() {
        let long = "x".repeat(253);
        for name in ["d'arcy", "jürgen", r"CORP\kim", r"CORP\xabier", "\"王\"", r"a\\b\", &long] {
            assert_eq!(text(name.as_bytes()), name);
            assert_eq!(escape_for_display(name.as_bytes()), name);
            assert_eq!(bytes(name), name.as_bytes());
        }
    }

    #[test]
    fn invalid_utf8_and_control_characters_are_escaped() {
        assert_eq!(text(b"j\xfcrgen\0"), r"j\x{fc}rgen\x{00}");
        assert_eq!(text(br"j\x{fc}rgen"), r"j\x{5c}x{fc}rgen");
        assert_eq!(text(b"a\tb"), "a\tb");
        assert_eq!(escape_for_display(b"a\x1b[2J\n"), r"a\x{1b}[2J\x{0a}");
        assert_eq!(escape_for_display("a\u{202e}".as_bytes()), r"a\x{e2}\x{80}\x{ae}");
    }

    #[test]
    fn comparison_ignores_only_unicode_letter_case() {
        assert!(eq_folded(b"Bob@ISP", b"bob@isp") && eq_folded("JÜRGEN".as_bytes(), "jürgen".as_bytes()));
        assert!(eq_folded(b"J\xfc", b"j\xfc") && !eq_folded(b"j\xfc", b"j\xfd"));
    }

    proptest! {
        #[test]
        fn escaped_names_round_trip(parts in prop::collection::vec(part(), 0..12)) {
            let name = parts.concat();
            prop_assert_eq!(&bytes(&text(&name)), &name);
            prop_assert_eq!(&bytes(&escape_for_display(&name)), &name);
            prop_assert!(!escape_for_display(&name).contains(is_unprintable));
        }
    }

    /// Generates pieces of a name, including parts of escapes, which random bytes would hardly ever form.
    fn part() -> impl Strategy<Value = Vec<u8>> {
        let pieces = vec!["\\", "\\x{", "x{", "fc", "5C}", "}", "\\x{41}", "ü", "\u{9b}", "\u{202e}"];
        prop_oneof![
            prop::sample::select(pieces).prop_map(|piece| piece.as_bytes().to_vec()),
            any::<u8>().prop_map(|byte| vec![byte]),
        ]
    }
}
