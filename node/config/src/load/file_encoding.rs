//! Reads text files: UTF-8, or UTF-16 with a byte order mark. Any other encoding is an error with a line number,
//! because guessing could corrupt a password.

use std::fs::File;
use std::io::{self, Read};
use std::path::Path;

use encoding_rs::UTF_8;

/// The file is neither valid UTF-8 nor valid UTF-16.
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct EncodingError {
    /// The line number, starting at 1.
    pub line: Option<usize>,
    /// The problem and its remedy.
    pub text: String,
}

/// Reads a file of at most `limit` bytes. A device or a pipe has no size, so reading stops at the limit.
///
/// # Errors
/// [`io::ErrorKind::FileTooLarge`], or the operating system's error.
pub(crate) fn read_at_most(path: &Path, limit: u64) -> io::Result<Vec<u8>> {
    let file = File::open(path)?;
    let size = file.metadata()?.len();
    if size > limit {
        return Err(io::ErrorKind::FileTooLarge.into());
    }
    // One allocation, so that no copy of a secret is left in freed memory.
    let mut bytes = Vec::with_capacity(size as usize + 1);
    match file.take(limit + 1).read_to_end(&mut bytes)? as u64 > limit {
        true => Err(io::ErrorKind::FileTooLarge.into()),
        false => Ok(bytes),
    }
}

/// Decodes the contents of a file, and removes its byte order mark.
pub(crate) fn decode(octets: &[u8]) -> Result<String, EncodingError> {
    match UTF_8.decode(octets) {
        (text, _, false) => Ok(text.into_owned()),
        (text, encoding, true) => Err(EncodingError {
            line: text.lines().position(|line| line.contains(char::REPLACEMENT_CHARACTER)).map(|at| at + 1),
            text: format!(
                "is not valid {}; save it as UTF-8, or convert it from Latin-1 with \"iconv -f latin1 -t utf-8 \
                 OLD > NEW\"",
                encoding.name()
            ),
        }),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const TEXT: &str = "# Zürich\n[node]\nname = \"größte 😀\"\n";

    #[test]
    fn utf_8_and_utf_16_are_read() {
        let marked = format!("\u{feff}{TEXT}");
        let little: Vec<u8> = marked.encode_utf16().flat_map(u16::to_le_bytes).collect();
        let big: Vec<u8> = marked.encode_utf16().flat_map(u16::to_be_bytes).collect();
        for octets in [TEXT.as_bytes(), marked.as_bytes(), &little, &big] {
            assert_eq!(decode(octets).as_deref(), Ok(TEXT));
        }
        assert!(decode(&little[..little.len() - 1]).is_err_and(|error| error.text.contains("UTF-16")));
        for short in [&b""[..], b"a"] {
            assert!(decode(short).is_ok());
        }
    }

    #[test]
    fn latin_1_is_rejected_with_the_line_number() {
        let error = decode(b"[node]\r\nname = \"gr\xf6\xdfte\"\r\n").expect_err("no UTF-8");
        assert_eq!(error.line, Some(2));
        assert!(error.text.contains("save it as UTF-8") && error.text.contains("iconv"), "{}", error.text);
    }
}
