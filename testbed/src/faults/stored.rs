//! What earlier releases have stored opens whole.
//!
//! `testbed/stored` has the data folder of a node for each version of the session table, as it was left behind when the node was killed.

use std::fs;
use std::path::Path;
use std::process::Command;

use holdfast::api::StatusReport;
use holdfast_lab::node_api;
use holdfast_lab::node_config::Settings;

use super::error::{Outcome, ensure};
use super::site::Site;
use super::{Error, Setting};

/// What such a folder has.
struct Stored {
    /// Of the session table.
    version: u32,
    /// The folder, by `tar`.
    archive: &'static [u8],
    sessions: usize,
    /// Accounting records that no server had confirmed.
    records: u64,
}

const STORED: &[Stored] = &[
    Stored {
        version: 5,
        archive: include_bytes!("../../stored/5.tgz"),
        sessions: 61,
        records: 0,
    },
    Stored {
        version: 6,
        archive: include_bytes!("../../stored/6.tgz"),
        sessions: 20,
        records: 40,
    },
    Stored {
        version: 7,
        archive: include_bytes!("../../stored/7.tgz"),
        sessions: 20,
        records: 50,
    },
    Stored {
        version: 8,
        archive: include_bytes!("../../stored/8.tgz"),
        sessions: 20,
        records: 50,
    },
    Stored {
        version: 9,
        archive: include_bytes!("../../stored/9.tgz"),
        sessions: 20,
        records: 50,
    },
    Stored {
        version: 10,
        archive: include_bytes!("../../stored/10.tgz"),
        sessions: 20,
        records: 50,
    },
    Stored {
        version: 11,
        archive: include_bytes!("../../stored/11.tgz"),
        sessions: 20,
        records: 50,
    },
    Stored {
        version: 12,
        archive: include_bytes!("../../stored/12.tgz"),
        sessions: 20,
        records: 50,
    },
];

/// A server that does not answer: what is owed stays so.
const RADIUS: &str = r#"[[radius]]
address = "127.0.0.1"
auth_port = 9
acct_port = 9
secret = "of nobody"
"#;

pub fn earlier_releases(setting: &Setting) -> Result<Outcome, Error> {
    for stored in STORED {
        opens(setting, stored)?;
    }
    let versions: Vec<u32> = STORED.iter().map(|stored| stored.version).collect();
    Ok(Outcome::Held(format!(
        "sessions and accounting records of table versions {versions:?} are all there"
    )))
}

fn opens(setting: &Setting, stored: &Stored) -> Result<(), Error> {
    let settings = Settings {
        sections: RADIUS.to_owned(),
        ..Settings::default()
    };
    let mut site = Site::new(setting, &settings)?;
    unpack(stored.archive, site.node().data_folder())?;
    site.node().daemon.start()?;
    // Once from what the other release has written, once from what this one has made of it.
    for time in ["first", "second"] {
        let owed = |status: &StatusReport| {
            let outbox = status
                .limits
                .iter()
                .find(|limit| limit.name == "accounting_outbox");
            outbox.and_then(|limit| limit.current) == Some(stored.records)
        };
        let what = format!(
            "after the {time} start from table version {} there are {} accounting records",
            stored.version, stored.records
        );
        site.wait(&what, owed)?;
        let sessions = node_api::sessions(&site.socket())?.len();
        ensure(sessions == stored.sessions, || {
            format!(
                "{sessions} of {} sessions are there after the {time} start from table version {}",
                stored.sessions, stored.version
            )
        })?;
        site.restart()?;
    }
    Ok(())
}

fn unpack(archive: &[u8], folder: &Path) -> Result<(), Error> {
    fs::create_dir_all(folder)?;
    let file = folder.with_extension("tgz");
    fs::write(&file, archive)?;
    let unpacked = Command::new("tar")
        .arg("-xzf")
        .arg(&file)
        .arg("-C")
        .arg(folder)
        .status()?;
    ensure(unpacked.success(), || format!("tar: {unpacked}"))
}
