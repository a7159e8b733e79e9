//! Reads the old configuration's files into lines, whatever their line endings and character encoding.

use std::fmt;

/// The maximum size of all files of one import, in bytes. 100,000 users take 10 MB.
pub const BYTES_MAX: usize = 32 << 20;
/// The maximum number of lines in all files. Even a short line takes some hundred bytes of memory.
const LINES_MAX: usize = 1_000_000;
/// The maximum number of files in one import, counting included files.
const FILES_MAX: usize = 64;

/// The name and contents of an input file.
#[derive(Debug)]
pub struct SourceFile {
    /// The name to show in messages.
    pub name: String,
    /// The raw contents.
    pub octets: Vec<u8>,
}

/// A callback that loads a file to which another file refers, or returns an error message.
pub(crate) type FileLoader<'a> = dyn FnMut(&str) -> Result<SourceFile, String> + 'a;

/// Why the input cannot be imported.
#[derive(Debug, PartialEq, Eq, thiserror::Error)]
pub enum SourceError {
    /// With this file, the import exceeds [`BYTES_MAX`] or [`LINES_MAX`].
    #[error(
        "with {0}, the files exceed the limit of {max} MiB or {LINES_MAX} lines; check that it is the right file, and \
         move long lists of users to a RADIUS server",
        max = BYTES_MAX >> 20
    )]
    TooLarge(String),
    /// There are more than [`FILES_MAX`] files.
    #[error("{0} and its included files exceed the limit of {FILES_MAX} files; check for an include loop")]
    TooMany(String),
    /// The file is not in the selected format. The user may have chosen the wrong subcommand.
    #[error("{name} is not a configuration file for {program}; {hint}")]
    Foreign {
        /// The file's name.
        name: String,
        /// The LNS whose format was expected.
        program: &'static str,
        /// Advice for the user.
        hint: &'static str,
    },
}

/// A location in the old configuration.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct SourceLocation {
    /// Index of the file.
    pub file: usize,
    /// The line number, starting at 1.
    pub line: usize,
    /// The name of the option or command. The value is omitted, because it may be a secret.
    pub what: String,
}

impl SourceLocation {
    /// Returns the origin for an option that the file does not set, so that the old LNS's default applied. It
    /// sorts after all lines.
    pub(crate) fn default_of(what: impl Into<String>) -> Self {
        Self { file: usize::MAX, line: 0, what: what.into() }
    }

    /// Whether this stands for a default of the old LNS instead of a line. See [`Self::default_of`].
    pub(crate) fn is_default(&self) -> bool {
        self.line == 0
    }
}

/// One line of a source file, without its line ending.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SourceLine {
    /// Index of the file.
    pub file: usize,
    /// The line number, starting at 1.
    pub number: usize,
    /// The text without trailing whitespace.
    pub text: String,
    /// Whether the line was invalid UTF-8 and was decoded as Latin-1.
    pub is_latin1: bool,
}

impl SourceLine {
    /// Returns this line's location, labelled with `what`.
    pub fn origin(&self, what: impl Into<String>) -> SourceLocation {
        SourceLocation { file: self.file, line: self.number, what: what.into() }
    }
}

/// The files that were read so far, and the callback that loads further files.
pub struct Files<'f, 'a> {
    names: Vec<String>,
    first: Vec<SourceLine>,
    bytes_read: usize,
    lines_read: usize,
    find: &'f mut FileLoader<'a>,
}

impl fmt::Debug for Files<'_, '_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Files").field("names", &self.names).finish_non_exhaustive()
    }
}

impl<'f, 'a> Files<'f, 'a> {
    /// Reads the main file, which the user specified.
    ///
    /// # Errors
    /// The file is too large.
    pub fn new(first: SourceFile, find: &'f mut FileLoader<'a>) -> Result<Self, SourceError> {
        let mut files = Self { names: Vec::new(), first: Vec::new(), bytes_read: 0, lines_read: 0, find };
        files.first = files.lines(first)?;
        Ok(files)
    }

    /// Takes the lines of the main file. Later calls return nothing.
    pub(crate) fn take_first(&mut self) -> Vec<SourceLine> {
        std::mem::take(&mut self.first)
    }

    /// Returns the name of the main file.
    pub(crate) fn first_name(&self) -> &str {
        &self.names[0]
    }

    /// Reads the lines of another file. The inner error explains why the file cannot be loaded.
    ///
    /// # Errors
    /// The file is too large, or there are too many files.
    pub fn more(&mut self, path: &str) -> Result<Result<Vec<SourceLine>, String>, SourceError> {
        match (self.find)(path) {
            Ok(found) => self.lines(found).map(Ok),
            Err(why) => Ok(Err(why)),
        }
    }

    /// Returns the file names, by file index.
    pub(crate) fn into_names(self) -> Vec<String> {
        self.names
    }

    fn lines(&mut self, found: SourceFile) -> Result<Vec<SourceLine>, SourceError> {
        let SourceFile { name, octets } = found;
        if self.names.len() == FILES_MAX {
            return Err(SourceError::TooMany(self.names.swap_remove(0)));
        }
        self.bytes_read += octets.len();
        let (text, _, is_malformed) = encoding_rs::UTF_8.decode(&octets);
        // The other servers read bytes, so their files may mix UTF-8 and Latin-1. `line` decides for each line.
        let octets = match is_malformed {
            true => octets.strip_prefix(b"\xef\xbb\xbf").unwrap_or(&octets),
            false => text.as_bytes(),
        };
        let line_end = if octets.contains(&b'\n') { b'\n' } else { b'\r' };
        let lines = octets.split(|octet| *octet == line_end).enumerate();
        self.lines_read += lines.clone().count();
        if self.bytes_read > BYTES_MAX || self.lines_read > LINES_MAX {
            return Err(SourceError::TooLarge(name));
        }
        let file = self.names.len();
        self.names.push(name);
        Ok(lines.map(|(index, octets)| line(file, index + 1, octets)).collect())
    }
}

fn line(file: usize, number: usize, octets: &[u8]) -> SourceLine {
    let octets = octets.trim_ascii_end();
    let (text, is_latin1) = match str::from_utf8(octets) {
        Ok(text) => (text.to_owned(), false),
        // Each Latin-1 byte equals its Unicode code point.
        Err(_) => (octets.iter().map(|octet| char::from(*octet)).collect(), true),
    };
    SourceLine { file, number, text, is_latin1 }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn lines(octets: &[u8]) -> Vec<(String, bool)> {
        let found = SourceFile { name: "f".into(), octets: octets.to_vec() };
        let mut find = |_: &str| Err("none".to_owned());
        let mut files = Files::new(found, &mut find).expect("small enough");
        let lines = files.take_first().into_iter();
        lines.map(|line| (line.text, line.is_latin1)).collect()
    }

    #[test]
    fn bom_and_line_endings_are_stripped_and_latin_1_is_decoded() {
        let read = lines(b"\xef\xbb\xbfa b\t \r\n\n  gr\xf6\xdfer\r\n\xc3\xb6");
        let expected = [("a b", false), ("", false), ("  größer", true), ("ö", false)];
        assert_eq!(read, expected.map(|(text, latin)| (text.to_owned(), latin)));
    }

    #[test]
    fn utf_16_and_carriage_returns_are_read() {
        let expected = [("a".to_owned(), false), ("ö".to_owned(), false)];
        assert_eq!(lines(b"\xff\xfea\0\r\0\n\0\xf6\0"), expected);
        assert_eq!(lines(b"\xfe\xff\0a\0\n\0\xf6"), expected);
        assert_eq!(lines("a\rö".as_bytes()), expected);
    }

    #[test]
    fn size_limits_apply_to_all_files_together() {
        for (octet, half) in [(b'\n', LINES_MAX / 2), (b'x', BYTES_MAX / 2)] {
            let found = |name: &str| SourceFile { name: name.into(), octets: vec![octet; half + 1] };
            let mut find = |name: &str| Ok(found(name));
            let mut files = Files::new(found("first"), &mut find).expect("small enough");
            assert_eq!(files.more("second").err(), Some(SourceError::TooLarge("second".into())));
        }
    }

    #[test]
    fn include_loop_hits_the_file_limit() {
        let found = || SourceFile { name: "f".into(), octets: Vec::new() };
        let mut find = |_: &str| Ok(found());
        let mut files = Files::new(found(), &mut find).expect("small enough");
        let error = (0..FILES_MAX).find_map(|_| files.more("f").err());
        assert_eq!(error, Some(SourceError::TooMany("f".into())));
    }
}
