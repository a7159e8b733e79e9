//! The files of accounting records that Holdfast cannot deliver, one for each server group. An operator replays them
//! with `radclient`. Everything here blocks, except [`watch`].

use std::collections::HashSet;
use std::fs::{self, File};
use std::io::{self, Write};
use std::os::unix::fs::FileExt;
use std::path::{Path, PathBuf};
use std::time::Duration;

use holdfast_aaa::accounting::radclient_text;
use holdfast_io::atomic_file;
use holdfast_io::tasks::{self, Task};
use holdfast_telemetry::throttled;
use parking_lot::Mutex;
use tokio::task::spawn_blocking;

use holdfast_table::RuntimeHandles;

pub(super) const TASK: Task = Task::optional("undelivered-records");

const DIRECTORY: &str = "undelivered";
/// The extension of a file that is ready for a replay.
const READY: &str = "txt";
/// The extension of a file from an obsolete session table. It may have Stops of sessions that are online.
const UNCHECKED: &str = "unchecked";
/// About 300,000 records. Further ones stay in the session table.
const FILE_BYTES_MAX: u64 = 256 << 20;
const POLL_INTERVAL: Duration = Duration::from_secs(1);

/// Keeps a rewrite from losing a record that is appended meanwhile.
static WRITING: Mutex<()> = Mutex::new(());

/// Returns the file of a server group.
pub fn file(data_dir: &Path, group: &str) -> PathBuf {
    let escape = |byte: u8| match byte.is_ascii_alphanumeric() || b"-_".contains(&byte) {
        true => char::from(byte).to_string(),
        false => format!("%{byte:02x}"),
    };
    data_dir.join(DIRECTORY).join(String::from_iter(group.bytes().map(escape))).with_extension(READY)
}

/// Appends records durably, or leaves the file as it was.
pub(super) fn append(path: &Path, records: &str) -> io::Result<()> {
    let _writing = WRITING.lock();
    let directory = path.parent().expect("the file is in the data directory");
    fs::create_dir_all(directory)?;
    let mut file = File::options().create(true).read(true).append(true).open(path)?;
    let length = file.metadata()?.len();
    if length >= FILE_BYTES_MAX {
        return Err(io::ErrorKind::FileTooLarge.into());
    }
    // A power cut or an editor may have left the last record open.
    let mut end = [0; 2];
    let is_closed =
        length == 0 || (file.read_exact_at(&mut end, length.saturating_sub(2)).is_ok() && end == *b"\n\n");
    let text = [if is_closed { "" } else { "\n\n" }, records].concat();
    let written = file.write_all(text.as_bytes()).and_then(|()| file.sync_data());
    written.inspect_err(|_| _ = if length == 0 { fs::remove_file(path) } else { file.set_len(length) })?;
    atomic_file::sync_entry(path).and_then(|()| atomic_file::sync_entry(directory))
}

/// Saves the records of an obsolete session table, which [`watch`] checks once the node has the current one.
pub(super) fn append_unchecked(data_dir: &Path, group: &str, records: &str) -> io::Result<()> {
    append(&file(data_dir, group).with_extension(UNCHECKED), records)
}

/// Deletes a user's records from all files.
///
/// # Errors
/// A file cannot be read or written.
pub fn forget(data_dir: &Path, user: &[u8]) -> io::Result<()> {
    let _writing = WRITING.lock();
    for path in list(data_dir)? {
        let text = fs::read_to_string(&path)?;
        match radclient_text::without_user(&text, user) {
            rest if rest.is_empty() => atomic_file::remove(&path)?,
            rest if rest.len() < text.len() => atomic_file::replace(&path, rest.as_bytes())?,
            _ => {}
        }
    }
    Ok(())
}

/// Publishes the list of the files, so that a status report needs no disk.
pub(super) async fn watch(common: RuntimeHandles) {
    loop {
        let handles = common.clone();
        match tasks::propagate_panic(spawn_blocking(move || check_and_list(&handles)).await) {
            Some(Ok(files)) => common.table.published().accounting.delivery.lock().files = files,
            Some(Err(error)) => {
                throttled!(warn, %error, "cannot update the directory \"{DIRECTORY}\"; retrying")
            }
            None => {}
        }
        tokio::time::sleep(POLL_INTERVAL).await;
    }
}

fn check_and_list(common: &RuntimeHandles) -> io::Result<Vec<PathBuf>> {
    let (data_dir, directory) = (common.config.load().node.data_dir.clone(), &common.directory);
    // Only a voter is sure to have the current table.
    let me = common.table.published().me();
    let is_current = common.members.as_ref().is_none_or(|members| members.group().voters.contains(&me));
    // The next poll lists the files that this one creates.
    let (ready, unchecked): (Vec<_>, Vec<_>) =
        list(&data_dir)?.into_iter().partition(|path| has_extension(path, READY));
    for path in unchecked.into_iter().filter(|_| is_current) {
        let sessions = directory.all_sessions().into_iter().filter_map(|ids| directory.session(ids.0, ids.1));
        let online = HashSet::<String>::from_iter(sessions.map(|entry| entry.row.acct_session_id.clone()));
        let records = radclient_text::without_sessions(&fs::read_to_string(&path)?, |id| online.contains(id));
        if !records.is_empty() {
            append(&path.with_extension(READY), &records)?;
        }
        atomic_file::remove(&path)?;
    }
    Ok(ready)
}

fn has_extension(path: &Path, extension: &str) -> bool {
    path.extension().is_some_and(|found| found == extension)
}

fn list(data_dir: &Path) -> io::Result<Vec<PathBuf>> {
    let mut paths = match fs::read_dir(data_dir.join(DIRECTORY)) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => Vec::new(),
        entries => entries?.map(|entry| Ok(entry?.path())).collect::<io::Result<_>>()?,
    };
    paths.retain(|path| has_extension(path, READY) || has_extension(path, UNCHECKED));
    paths.sort_unstable();
    Ok(paths)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn any_group_name_stays_inside_the_directory() {
        let path = |group| file(Path::new("/data"), group);
        assert_eq!(path("default"), Path::new("/data/undelivered/default.txt"));
        assert_eq!(path("../a.b"), Path::new("/data/undelivered/%2e%2e%2fa%2eb.txt"));
    }

    #[test]
    fn records_stay_apart_after_a_torn_write() {
        let dir = tempfile::tempdir().expect("a temporary directory");
        let path = file(dir.path(), "default");
        for text in ["# ada\nA = 1\n\n", "# bob\nA =", "# kim\nA = 3\n\n"] {
            append(&path, text).expect("written");
        }
        forget(dir.path(), b"bob").expect("rewritten");
        assert_eq!(fs::read_to_string(&path).expect("it exists"), "# ada\nA = 1\n\n# kim\nA = 3\n\n");
    }
}
