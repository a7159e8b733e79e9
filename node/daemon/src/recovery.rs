//! Turns one node into a cluster of its own after the quorum is lost: `holdfast cluster recover` for a
//! stopped node, and [`promotion`] for a running one.
//!
//! [`member_check`] checks that the other members are gone. Because that check cannot see through a
//! partition, [`hold_down`] protects the addresses that they may still forward, and [`obsolete_data_dir`] keeps them
//! out of service when they return.

pub mod hold_down;
pub mod last_activity;
pub mod member_check;
pub mod obsolete_data_dir;
pub mod promotion;

use std::fs::{self, File};
use std::io;
use std::path::{Path, PathBuf};

use holdfast_api::frontend::human;
use holdfast_cluster::NodeId;
use holdfast_cluster::log::DiskLog;
use holdfast_cluster::replica::{Members, Survivor};
use holdfast_config::Config;
use holdfast_io::{atomic_file, clock};

/// The names of the session table's files begin with one of these.
const TABLE_FILE_PREFIXES: [&str; 2] = ["segment-", "snapshot-"];

/// Makes the node the only member of its cluster, and returns the new cluster generation, which supersedes
/// that of the removed members.
///
/// # Errors
/// The data directory cannot be written.
pub fn become_only_member(config: &Config, survivor: Survivor<DiskLog>) -> Result<u64, String> {
    // Store the hold-down first, so that a crash cannot leave a recovered node without it.
    if survivor.members().all().len() > 1 {
        hold_down::begin(config, survivor.table()).map_err(|error| error.to_string())?;
    }
    obsolete_data_dir::note_promotion(&config.node.data_dir, survivor.table())
        .map_err(|error| error.to_string())?;
    obsolete_data_dir::unmark(&config.node.data_dir).map_err(|error| error.to_string())?;
    let mark = precedence(config.node.id, survivor.members(), rand::random());
    survivor.begin_alone(mark).map_err(|error| error.to_string())
}

/// Describes what happens to the `count` sessions with MPPE on a node that may lack committed changes.
pub fn mppe_notice(count: usize) -> Option<String> {
    let sessions = human::count(count as u64, "session");
    (count > 0).then(|| format!("{sessions} with MPPE will be disconnected, so that no key is used twice"))
}

/// Copies the session table to a new subdirectory, durably, and returns its path.
///
/// # Errors
/// The data directory cannot be read or written.
pub fn back_up(data_dir: &Path) -> io::Result<PathBuf> {
    let backup = create_backup_dir(data_dir)?;
    let copied = save_table(data_dir, &backup, |from, to| {
        fs::copy(from, to)?;
        File::open(to)?.sync_all()
    });
    // A partial copy would look like a backup, and would keep the disk full.
    copied.inspect_err(|_| _ = fs::remove_dir_all(&backup))?;
    Ok(backup)
}

/// Returns the lower 32 bits of the new cluster generation. If several members are recovered, the one with
/// the lowest ID supersedes the others. The random part distinguishes two recoveries of the same node.
fn precedence(node: NodeId, members: &Members, random: u32) -> u32 {
    let rank = members.all().range(..node).count() as u32;
    !rank << 24 | random >> 8
}

fn create_backup_dir(data_dir: &Path) -> io::Result<PathBuf> {
    let backup = (clock::unix().as_secs()..u64::MAX)
        .map(|unix_s| data_dir.join(format!("before-recovery-{unix_s}")))
        .find(|path| !path.exists())
        .ok_or(io::ErrorKind::AlreadyExists)?;
    fs::create_dir(&backup)?;
    Ok(backup)
}

fn save_table(
    data_dir: &Path,
    backup: &Path,
    save: impl Fn(&Path, &Path) -> io::Result<()>,
) -> io::Result<()> {
    for entry in fs::read_dir(data_dir)? {
        let name = entry?.file_name();
        let text = name.to_string_lossy();
        if TABLE_FILE_PREFIXES.iter().any(|prefix| text.starts_with(prefix)) {
            save(&data_dir.join(&name), &backup.join(&name))?;
        }
    }
    File::open(backup)?.sync_all()?;
    File::open(data_dir)?.sync_all()
}

/// Replaces a small file atomically and durably.
fn write_file(data_dir: &Path, name: &str, text: &str) -> io::Result<()> {
    atomic_file::replace(&data_dir.join(name), text.as_bytes())
}

/// Removes a file durably, if it exists.
fn remove_file(data_dir: &Path, name: &str) -> io::Result<()> {
    atomic_file::remove(&data_dir.join(name))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn lowest_node_id_has_precedence_regardless_of_random_part() {
        let members = Members { voters: NodeId::each([4, 70_000, u64::MAX]), ..Members::default() };
        for pair in members.voters.windows(2) {
            assert!(precedence(pair[0], &members, 0) > precedence(pair[1], &members, u32::MAX));
        }
    }
}
