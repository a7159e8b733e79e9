//! Reads a password from a file, the environment or a terminal prompt. Passwords are never taken from the command line,
//! which every user of the host can read.

use std::fs::File;
use std::io::{self, IsTerminal, Read};
use std::os::unix::ffi::OsStringExt;
use std::path::Path;

use super::CliError;

/// The maximum number of bytes to read. A password must be shorter than this.
const READ_BYTES_MAX: usize = 1024;

/// Reads the password with [`from_file_or_env`], or else with [`read_from_terminal`].
pub(crate) fn read(file: Option<&Path>, variable: &str, prompt: &str) -> Result<Option<Vec<u8>>, CliError> {
    from_file_or_env(file, variable)?.map_or_else(|| read_from_terminal(prompt), |given| Ok(Some(given)))
}

/// Reads the password from `file` if one is given, and otherwise from the environment variable. An empty
/// variable is treated as unset.
pub(crate) fn from_file_or_env(file: Option<&Path>, variable: &str) -> Result<Option<Vec<u8>>, CliError> {
    let Some(file) = file else {
        let value = std::env::var_os(variable).map(OsStringExt::into_vec);
        return Ok(value.filter(|value| !value.is_empty()));
    };
    let invalid = |text: String| CliError::Usage(format!("{}: {text}", file.display()));
    let mut octets = Vec::new();
    File::open(file)
        .and_then(|file| file.take(READ_BYTES_MAX as u64).read_to_end(&mut octets))
        .map_err(|error| invalid(error.to_string()))?;
    if octets.len() == READ_BYTES_MAX {
        return Err(invalid("the file is too long to be a password or secret".to_owned()));
    }
    // A password need not be text.
    let (text, _, is_malformed) = encoding_rs::UTF_8.decode(&octets);
    Ok(Some(without_line_end(if is_malformed { &octets } else { text.as_bytes() }.to_vec())))
}

/// Prompts for the password without echoing it. Returns `None` if standard input is not a terminal.
pub(crate) fn read_from_terminal(prompt: &str) -> Result<Option<Vec<u8>>, CliError> {
    if !io::stdin().is_terminal() {
        return Ok(None);
    }
    match rpassword::prompt_password(prompt) {
        Ok(typed) => Ok(Some(typed.into_bytes())),
        Err(error) => Err(CliError::Failure(format!("cannot read the password from the terminal: {error}"))),
    }
}

/// Removes the trailing newline that editors add to a file.
fn without_line_end(mut octets: Vec<u8>) -> Vec<u8> {
    for end in *b"\n\r" {
        octets.pop_if(|last| *last == end);
    }
    octets
}

#[cfg(test)]
mod tests {
    use std::assert_matches;

    use super::*;

    #[test]
    fn password_file_is_read_without_the_trailing_newline() {
        let dir = tempfile::tempdir().expect("a temporary directory");
        let file = dir.path().join("password");
        let read = |text: &[u8]| {
            std::fs::write(&file, text).expect("written");
            from_file_or_env(Some(&file), "HOLDFAST_CALL_UNUSED")
        };
        assert_eq!(read(b"pass word\r\n").expect("read").as_deref(), Some(&b"pass word"[..]));
        assert_eq!(read(b"two\n\n").expect("read").as_deref(), Some(&b"two\n"[..]));
        assert_eq!(read(b"\xff\xfea\0\r\0\n\0").expect("read").as_deref(), Some(&b"a"[..]));
        assert_eq!(read(b"a\xe4\n").expect("read").as_deref(), Some(&b"a\xe4"[..]));
        assert_eq!(read(b"").expect("read").as_deref(), Some(&b""[..]));
        assert_matches!(read(&[b'x'; READ_BYTES_MAX]), Err(CliError::Usage(_)));
        assert_matches!(
            from_file_or_env(Some(&dir.path().join("none")), "HOLDFAST_CALL_UNUSED"),
            Err(CliError::Usage(_))
        );
    }
}
