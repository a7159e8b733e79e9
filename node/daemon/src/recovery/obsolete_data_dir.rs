//! Marks the data directory as obsolete when the cluster was recovered without this node.
//!
//! Such a node exits, and its supervisor restarts it. If it had been promoted too, it needs no quorum, and
//! would serve from its obsolete table whenever the other node is unreachable. A marker file prevents that.

use std::fs::{self, File};
use std::io;
use std::path::{Path, PathBuf};
use std::time::Duration;

use holdfast_accounting::obsolete_table;
use holdfast_cluster::NodeId;
use holdfast_cluster::Table;
use holdfast_cluster::log::DiskLog;
use holdfast_cluster::log::LOCK_FILE;
use holdfast_cluster::replica::Survivor;
use holdfast_config::Config;
use holdfast_io::atomic_file;
use holdfast_members::peers::{Frame, Hello, PeerEventHandler};

use super::hold_down;

/// The file is empty, so that it fits on a full disk.
const MARKER: &str = "obsolete";
/// Contains the time of this node's last promotion, in milliseconds of the table's elapsed time.
const PROMOTED_AT: &str = "promoted-at";

/// Whether a member has reported that this data directory is obsolete.
pub fn is_marked(data_dir: &Path) -> bool {
    data_dir.join(MARKER).exists()
}

/// Makes the marker, if there is one, survive a power cut. Call it when the node has stopped. Blocks.
pub fn sync_marker(data_dir: &Path) {
    if is_marked(data_dir) {
        atomic_file::sync_entry(&data_dir.join(MARKER)).unwrap_or_else(log_marker_error);
    }
}

fn log_marker_error(error: io::Error) {
    tracing::error!("cannot mark the data directory as obsolete: {error}; move it away by hand");
}

/// Returns an error message if this node's data is obsolete, so that the node must not serve without other
/// members.
pub fn refusal(config: &Config) -> Option<String> {
    let (node, data_dir) = (config.node.id, &config.node.data_dir);
    is_marked(data_dir).then(|| {
        format!(
            "the cluster was recovered without this node, so this node's data is obsolete. Set [cluster] join \
             = true, restart this node, and run \"holdfast cluster add {node}\" on the other node. Only if \
             that node is permanently lost, delete {} to use the obsolete data",
            data_dir.join(MARKER).display()
        )
    })
}

/// Moves an obsolete session table into a backup directory, if the node is configured to join a cluster. The traffic
/// counters stay, because the other members add them to the sessions' totals.
///
/// # Errors
/// The data directory is in use or cannot be written.
pub fn move_to_backup(config: &Config) -> Result<(), String> {
    let data_dir = &config.node.data_dir;
    let joins = config.cluster.as_ref().is_some_and(|cluster| cluster.join || cluster.automatic);
    if !joins || !is_marked(data_dir) {
        return Ok(());
    }
    let backup = save_bills(config).and_then(|()| move_table(data_dir)).map_err(|error| {
        format!(
            "cannot move the obsolete session table in {} aside: {error}; check that the directory is \
             writable and that no other daemon uses it",
            data_dir.display()
        )
    })?;
    tracing::warn!(
        backup = %backup.display(),
        "moved the obsolete session table aside; this node joins the cluster as a new member"
    );
    Ok(())
}

pub(super) fn note_promotion(data_dir: &Path, table: &Table) -> io::Result<()> {
    super::write_file(data_dir, PROMOTED_AT, &format!("{}\n", table.elapsed_ms()))
}

/// Saves the accounting records that only this node has, which is the case if it was promoted and has stayed alone.
fn save_bills(config: &Config) -> io::Result<()> {
    let data_dir = &config.node.data_dir;
    let Ok(promoted_ms) = fs::read_to_string(data_dir.join(PROMOTED_AT)).unwrap_or_default().trim().parse()
    else {
        return Ok(());
    };
    let log = DiskLog::open(data_dir).map_err(io::Error::other)?;
    if let Some(survivor) = Survivor::read_alone(log, config.node.id).map_err(io::Error::other)? {
        let since = Duration::from_millis(survivor.table().elapsed_ms().saturating_sub(promoted_ms));
        obsolete_table::save_records(config, survivor.table(), since)?;
    }
    super::remove_file(data_dir, PROMOTED_AT)
}

pub(super) fn unmark(data_dir: &Path) -> io::Result<()> {
    super::remove_file(data_dir, MARKER)
}

/// Moves the table's files to a backup directory. The marker is removed last, so the next start completes an
/// interrupted move.
fn move_table(data_dir: &Path) -> io::Result<PathBuf> {
    let lock = File::open(data_dir.join(LOCK_FILE))?;
    lock.try_lock()?;
    let backup = super::create_backup_dir(data_dir)?;
    super::save_table(data_dir, &backup, |from, to| fs::rename(from, to))?;
    super::remove_file(data_dir, hold_down::FILE)?;
    unmark(data_dir)?;
    Ok(backup)
}

/// Wraps a peer event handler, and writes the marker file before the event that makes the daemon exit.
#[derive(Debug)]
pub struct SupersededMarkerWriter<E> {
    pub events: E,
    pub data_dir: PathBuf,
}

impl<E: PeerEventHandler> PeerEventHandler for SupersededMarkerWriter<E> {
    fn on_frame(&self, from: NodeId, frame: Frame) {
        self.events.on_frame(from, frame);
    }

    fn on_datagram(&self, from: NodeId, octets: Vec<u8>) {
        self.events.on_datagram(from, octets);
    }

    fn on_up(&self, node: NodeId, hello: Hello) {
        self.events.on_up(node, hello);
    }

    fn on_down(&self, node: NodeId, refused: bool) {
        self.events.on_down(node, refused);
    }

    fn on_superseded(&self, node: NodeId) {
        // `sync_marker` follows later, so that a stalled disk does not keep the node in service.
        File::create(self.data_dir.join(MARKER)).map_or_else(log_marker_error, drop);
        self.events.on_superseded(node);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn marker_of_commit_d6ebc3d_is_read() {
        let dir = tempfile::tempdir().expect("a temporary directory");
        assert!(!is_marked(dir.path()));
        fs::write(dir.path().join("obsolete"), "").expect("written");
        assert!(is_marked(dir.path()));
    }
}
