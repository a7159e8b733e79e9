//! Reads secrets from separate files, which is how container platforms and secret stores provide them.

use std::fs::File;
use std::io::Read;
use std::path::{Path, PathBuf};

use zeroize::Zeroizing;

use super::read::Section;
use crate::Secret;

/// The maximum size of a secret file. A larger file is probably the wrong one.
const FILE_BYTES_MAX: u64 = 4096;

/// Whether secret files are read, and from where.
#[derive(Clone, Debug)]
pub enum SecretFileAccess {
    /// Files are read. Relative paths start from this directory, which contains the configuration file.
    Below(PathBuf),
    /// Files are not read, because they may not exist. Each path is used as a placeholder for its secret.
    Unread,
}

impl SecretFileAccess {
    /// Returns the file's full path and the secret in it.
    pub fn read(&self, path: &Path) -> (PathBuf, Result<Secret, String>) {
        match self {
            Self::Below(dir) => {
                let whole = dir.join(path);
                let secret = read(&whole);
                (whole, secret)
            }
            Self::Unread => (path.to_owned(), Ok(Secret::new(path.display().to_string()))),
        }
    }
}

impl Section<'_> {
    /// Reads a secret from `key`, or from the file that `file_key` names.
    pub(crate) fn secret(&mut self, key: &'static str, file_key: &'static str) -> Option<Secret> {
        let is_here = self.has(key);
        let here = self.optional(key);
        let Some(path) = self.optional::<String>(file_key) else {
            return here;
        };
        if is_here {
            self.add_error(file_key, format!("cannot be set together with {key}; remove one of the two"));
            return here;
        }
        let read = self.secret_from_file(Path::new(&path));
        read.map_err(|text| self.add_error(file_key, text)).ok()
    }
}

/// Reads a secret file. Editors and the clipboard add a byte order mark and white space, which are removed.
fn read(path: &Path) -> Result<Secret, String> {
    let shown = path.display();
    let mut octets = Zeroizing::new(Vec::new());
    File::open(path)
        .and_then(|file| file.take(FILE_BYTES_MAX + 1).read_to_end(&mut octets))
        .map_err(|error| format!("{shown} cannot be read: {error}"))?;
    if octets.len() as u64 > FILE_BYTES_MAX {
        return Err(format!(
            "{shown} is larger than {FILE_BYTES_MAX} bytes, the limit for a secret file; check that this is the \
             right file"
        ));
    }
    // A secret need not be text.
    let decoded = super::file_encoding::decode(&octets).ok().map(Zeroizing::new);
    let text = decoded.as_ref().map_or(&octets[..], |text| text.as_bytes()).trim_ascii();
    match text.is_empty() {
        true => Err(format!("{shown} is empty")),
        false => Ok(Secret::new(text)),
    }
}

#[cfg(test)]
mod tests {
    use std::fs;

    use super::*;
    use crate::{Config, LoadError};

    #[test]
    fn a_secret_comes_from_its_file() {
        let dir = tempfile::tempdir().expect("a temporary directory");
        let write = |name: &str, text: &str| fs::write(dir.path().join(name), text).expect("written");
        write("carrier", "s3cret\r\n");
        write("empty", "\n");
        let file = dir.path().join("holdfast.toml");
        let load = |lac: &str| {
            let text = format!(
                "[[pool]]\nname = \"p\"\nprefixes = [\"100.64.0.0/24\"]\n[[lac]]\nname = \"l\"\nhost_name = \"*\"\n{lac}\n"
            );
            fs::write(&file, text).expect("written");
            Config::load(&file, |_, _| Vec::new())
        };
        let config = load("secret_file = \"carrier\"").expect("right");
        assert_eq!(config.lacs[0].secret, Some(Secret::new("s3cret")));
        assert!(config.lacs[0].require_challenge);
        let absolute = format!("secret_file = \"{}\"", dir.path().join("carrier").display());
        assert_eq!(load(&absolute).expect("right").lacs, config.lacs);
        for (lac, expected) in [
            ("secret_file = \"empty\"", "empty is empty"),
            ("secret_file = \"none\"", "none cannot be read"),
            ("secret = \"a\"\nsecret_file = \"carrier\"", "cannot be set together with secret"),
        ] {
            let Err(LoadError::Mistakes(errors)) = load(lac) else {
                panic!("{lac} was accepted");
            };
            let text = errors[0].to_string();
            assert!(text.contains(expected) && text.contains("lac[0].secret_file"), "{text}");
            assert_eq!(errors.len(), 1, "{errors:?}");
        }
    }

    #[test]
    fn what_editors_add_is_not_part_of_the_secret() {
        let file = tempfile::NamedTempFile::new().expect("a temporary file");
        let saved: [&[u8]; 6] = [
            b"a b",
            b"a b \n",
            b"a b\t\r\n\r\n",
            b"\n a b\n",
            b"\xef\xbb\xbfa b\r\n",
            b"\xff\xfea\0 \0b\0\r\0\n\0",
        ];
        for octets in saved {
            fs::write(&file, octets).expect("written");
            assert_eq!(read(file.path()), Ok(Secret::new("a b")), "{octets:?}");
        }
        fs::write(&file, b"a\xe4\n").expect("written");
        assert_eq!(read(file.path()), Ok(Secret::new(&b"a\xe4"[..])));
    }
}
