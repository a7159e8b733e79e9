//! The file `problems` in the data directory, which carries problems across a restart. It names no subscriber, and
//! earlier releases ignore it.

use std::path::Path;
use std::{fs, io};

use holdfast_io::atomic_file;
use serde::{Deserialize, Serialize};

use super::detector::{Ended, Outage};
use super::held::HeldProblems;
use super::known_lacs::KnownLacs;

pub(super) const FILE: &str = "problems";

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct StoredProblems {
    pub outages: Vec<Outage>,
    pub ended: Vec<Ended>,
    pub held: HeldProblems,
    pub lacs: KnownLacs,
}

#[derive(Serialize, Deserialize)]
#[serde(tag = "version")]
enum Versioned<T> {
    #[serde(rename = "1")]
    One(T),
}

impl StoredProblems {
    pub(super) fn read(path: &Path) -> io::Result<Self> {
        match fs::read(path) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(Self::default()),
            bytes => Ok(serde_json::from_slice(&bytes?).map(|Versioned::One(stored)| stored)?),
        }
    }

    /// Replaces the file atomically.
    pub(super) fn write(&self, path: &Path) -> io::Result<()> {
        atomic_file::replace(path, &serde_json::to_vec(&Versioned::One(self))?)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const VERSION_1: &str = r#"{"version":"1",
        "outages":[{"key":{"kind":"lac_outage","subject":"a@192.0.2.1"},"since_s":5,"last_s":6,"last_table_ms":7,
            "subscribers":20,"peak":30,"expected_online":30,"why":23,"detail":"","is_unlisted":false,"is_first_hand":true}],
        "ended":[{"code":"calls_refused","subject":"carrier","at_s":4}],
        "held":[{"problem":{"code":"lac_loss","subject":"a@192.0.2.1","node":0,"text":"loss","since_unix_s":3}}],
        "lacs":{"a@192.0.2.1":6,"b@192.0.2.2":null}}"#;

    #[test]
    fn version_1_is_read_whole_and_other_content_is_an_error() {
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().join(FILE);
        let read = |text: &str| fs::write(&path, text).and_then(|()| StoredProblems::read(&path));
        let stored = read(VERSION_1).unwrap();
        assert_eq!((stored.outages[0].subscribers, stored.ended[0].at_s), (20, 4));
        assert_eq!((stored.held.problems().count(), stored.lacs.gone().count()), (1, 1));
        stored.write(&path).unwrap();
        assert_eq!(StoredProblems::read(&path).unwrap(), stored);
        assert!(read(&VERSION_1.replace("\"1\"", "\"2\"")).is_err() && read(&VERSION_1[..90]).is_err());
    }
}
