//! Decodes a configuration file from UTF-8, or from UTF-16 with or without a byte order mark. Any other
//! encoding is an error with a line number, because guessing could corrupt a password.

use std::fs::File;
use std::io::{self, Read};
use std::path::Path;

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

/// Decodes the contents of a file. TOML never contains NUL, so a zero in the first two bytes indicates
/// UTF-16.
pub(crate) fn decode(octets: Vec<u8>) -> Result<String, EncodingError> {
    match octets.as_slice() {
        [0xff, 0xfe, rest @ ..] => utf16(rest, u16::from_le_bytes),
        [0xfe, 0xff, rest @ ..] => utf16(rest, u16::from_be_bytes),
        [1..=0xff, 0, ..] => utf16(&octets, u16::from_le_bytes),
        [0, 1..=0xff, ..] => utf16(&octets, u16::from_be_bytes),
        _ => utf8(octets),
    }
}

fn utf8(octets: Vec<u8>) -> Result<String, EncodingError> {
    String::from_utf8(octets).map_err(|error| {
        let at = error.utf8_error().valid_up_to();
        let octets = error.as_bytes();
        EncodingError {
            line: Some(1 + octets[..at].iter().filter(|octet| **octet == b'\n').count()),
            text: format!(
                "is not UTF-8: this line contains the byte 0x{:02x}, which suggests Latin-1; save the file \
                 as UTF-8, or convert it with \"iconv -f latin1 -t utf-8 OLD > NEW\"",
                octets[at]
            ),
        }
    })
}

fn utf16(octets: &[u8], number: fn([u8; 2]) -> u16) -> Result<String, EncodingError> {
    let (pairs, rest) = octets.as_chunks::<2>();
    let units = pairs.iter().map(|pair| number(*pair));
    let text: Result<String, _> = char::decode_utf16(units).collect();
    match text {
        Ok(text) if rest.is_empty() => Ok(text),
        _ => Err(EncodingError {
            line: None,
            text: "appears to be damaged UTF-16; save the file as UTF-8".to_owned(),
        }),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const TEXT: &str = "# Zürich\n[node]\nname = \"größte 😀\"\n";

    #[test]
    fn utf_8_and_utf_16_are_read() {
        let units = |mark: Option<u16>| mark.into_iter().chain(TEXT.encode_utf16()).collect::<Vec<_>>();
        assert_eq!(decode(TEXT.into()).as_deref(), Ok(TEXT));
        for mark in [Some(0xfeff), None] {
            let little: Vec<u8> = units(mark).into_iter().flat_map(u16::to_le_bytes).collect();
            let big: Vec<u8> = units(mark).into_iter().flat_map(u16::to_be_bytes).collect();
            assert_eq!(decode(little.clone()).as_deref(), Ok(TEXT));
            assert_eq!(decode(big).as_deref(), Ok(TEXT));
            let cut = decode(little[..little.len() - 1].to_vec());
            assert!(cut.is_err_and(|error| error.text.contains("UTF-16")));
        }
        for short in [&b""[..], b"a"] {
            assert!(decode(short.to_vec()).is_ok());
        }
    }

    #[test]
    fn latin_1_is_rejected_with_the_line_number() {
        let error = decode(b"[node]\r\nname = \"gr\xf6\xdfte\"\r\n".to_vec()).expect_err("no UTF-8");
        assert_eq!(error.line, Some(2));
        assert!(error.text.contains("0xf6") && error.text.contains("iconv"), "{}", error.text);
    }
}
