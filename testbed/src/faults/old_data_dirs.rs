//! Fault scenario: the data directories of earlier releases must load completely.
//!
//! `testbed/stored` has the data directory of a killed node for each version of the session table.

use std::fs;
use std::path::Path;
use std::process::Command;

use holdfast_api::StatusReport;
use holdfast_lab::node_api;
use holdfast_lab::node_config::Settings;

use super::error::{ScenarioOutcome, ensure};
use super::fixture::NodeFixture;
use super::{Error, ScenarioRunOptions};

/// An archived data directory and its expected contents.
struct ArchivedDataDir {
    /// The session table version.
    version: u32,
    /// The directory as a gzipped tar archive.
    archive: &'static [u8],
    sessions: usize,
    /// Pending accounting records.
    records: u64,
}

const STORED: &[ArchivedDataDir] = &[
    ArchivedDataDir { version: 5, archive: include_bytes!("../../stored/5.tgz"), sessions: 61, records: 0 },
    ArchivedDataDir { version: 6, archive: include_bytes!("../../stored/6.tgz"), sessions: 20, records: 40 },
    ArchivedDataDir { version: 7, archive: include_bytes!("../../stored/7.tgz"), sessions: 20, records: 50 },
    ArchivedDataDir { version: 8, archive: include_bytes!("../../stored/8.tgz"), sessions: 20, records: 50 },
    ArchivedDataDir { version: 9, archive: include_bytes!("../../stored/9.tgz"), sessions: 20, records: 50 },
    ArchivedDataDir {
        version: 10,
        archive: include_bytes!("../../stored/10.tgz"),
        sessions: 20,
        records: 50,
    },
    ArchivedDataDir {
        version: 11,
        archive: include_bytes!("../../stored/11.tgz"),
        sessions: 20,
        records: 50,
    },
    ArchivedDataDir {
        version: 12,
        archive: include_bytes!("../../stored/12.tgz"),
        sessions: 20,
        records: 50,
    },
];

/// A server that never answers, so that the accounting records stay pending.
const RADIUS: &str = r#"[[radius]]
address = "127.0.0.1"
auth_port = 9
acct_port = 9
secret = "of nobody"
"#;

pub(crate) fn earlier_releases(setting: &ScenarioRunOptions) -> Result<ScenarioOutcome, Error> {
    for stored in STORED {
        expect_loads(setting, stored)?;
    }
    let versions: Vec<u32> = STORED.iter().map(|stored| stored.version).collect();
    Ok(ScenarioOutcome::Held(format!(
        "sessions and accounting records of table versions {versions:?} are all there"
    )))
}

fn expect_loads(setting: &ScenarioRunOptions, stored: &ArchivedDataDir) -> Result<(), Error> {
    let settings = Settings { sections: RADIUS.to_owned(), ..Settings::default() };
    let mut fixture = NodeFixture::new(setting, &settings)?;
    unpack(stored.archive, fixture.node().data_dir())?;
    fixture.node().daemon.start()?;
    // The first start reads the old release's files, and the second reads what this release has written.
    for time in ["first", "second"] {
        let pending = |status: &StatusReport| {
            let outbox = status.limits.iter().find(|limit| limit.name == "accounting_outbox");
            outbox.and_then(|limit| limit.current) == Some(stored.records)
        };
        let what = format!(
            "after the {time} start from table version {} there are {} accounting records",
            stored.version, stored.records
        );
        fixture.wait(&what, pending)?;
        let sessions = node_api::sessions(&fixture.socket())?.len();
        ensure(sessions == stored.sessions, || {
            format!(
                "{sessions} of {} sessions are there after the {time} start from table version {}",
                stored.sessions, stored.version
            )
        })?;
        fixture.restart()?;
    }
    Ok(())
}

fn unpack(archive: &[u8], dir: &Path) -> Result<(), Error> {
    fs::create_dir_all(dir)?;
    let file = dir.with_extension("tgz");
    fs::write(&file, archive)?;
    let unpacked = Command::new("tar").arg("-xzf").arg(&file).arg("-C").arg(dir).status()?;
    ensure(unpacked.success(), || format!("tar: {unpacked}"))
}
