//! Empties the session lookup maps of a previous process's XDP program in the background.
//!
//! The kernel frees such a map without yielding its CPU, which takes most of a second for 500,000 sessions.
//! If a packet thread had to wait for that CPU, the node's routes would be withdrawn. Deleting the entries
//! one by one takes longer, but delays nothing.

use std::fs::File;
use std::io;
use std::sync::Arc;
use std::thread;
use std::time::Duration;

use aya::Pod;
use aya::maps::lpm_trie::LpmTrie;
use aya::maps::{HashMap, Map, MapData, MapError, MapType};

const LOG_TARGET: &str = "holdfast::io::fast::disposal";

/// The lowest priority of an ordinary thread.
const NICEST: libc::c_int = 19;
/// Size of an IPv4 trie key: the prefix length and the address.
const PREFIX4_KEY_BYTES: u32 = 8;
/// Deletions between two pauses. The kernel frees deleted entries later, in RCU callbacks that ignore this thread's
/// priority, so a low priority alone does not limit that work.
const BATCH: usize = 512;
const PAUSE: Duration = Duration::from_millis(1);

/// Empties maps that no program uses any more, with CPU time that nothing else needs. A failure only leaves
/// the work to the kernel.
pub fn dispose_of(maps: Vec<Arc<File>>) {
    if maps.is_empty() {
        return;
    }
    let work = move || {
        // SAFETY: the call takes only integers. On Linux, it affects only the calling thread.
        unsafe { libc::setpriority(libc::PRIO_PROCESS, 0, NICEST) };
        for error in maps.iter().filter_map(|map| empty(map).err()) {
            tracing::debug!(target: LOG_TARGET, %error, "cannot empty a BPF map of the previous process");
        }
    };
    let _ = super::spawn("fast-path-free", work);
}

/// Returns the number of deleted entries.
pub(super) fn empty(map: &File) -> io::Result<usize> {
    let deleted = MapData::from_fd(map.try_clone()?.into()).and_then(|data| {
        let info = data.info()?;
        match (info.map_type()?, info.key_size()) {
            (MapType::LpmTrie, PREFIX4_KEY_BYTES) => empty_trie::<[u8; 4]>(data),
            (MapType::LpmTrie, _) => empty_trie::<[u8; 16]>(data),
            _ => empty_hash(data),
        }
    });
    deleted.map_err(io::Error::other)
}

fn empty_trie<K: Pod>(data: MapData) -> Result<usize, MapError> {
    let (mut trie, mut deleted) = (LpmTrie::<_, K, u32>::try_from(Map::LpmTrie(data))?, 0);
    while let Some(key) = trie.keys().next().transpose()? {
        trie.remove(&key)?;
        deleted += 1;
        thread::sleep(pause_after(deleted));
    }
    Ok(deleted)
}

/// Lists the keys first, because the kernel finds the first key by scanning all empty buckets before it.
fn empty_hash(data: MapData) -> Result<usize, MapError> {
    let mut map = HashMap::<_, [u8; 4], u32>::try_from(Map::HashMap(data))?;
    let keys = map.keys().collect::<Result<Vec<_>, _>>()?;
    for (deleted, key) in (1..).zip(&keys) {
        map.remove(key)?;
        thread::sleep(pause_after(deleted));
    }
    Ok(keys.len())
}

fn pause_after(deleted: usize) -> Duration {
    PAUSE * u32::from(deleted.is_multiple_of(BATCH))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn deletion_pauses_after_each_full_batch() {
        let pauses = (1..3 * BATCH).filter(|deleted| !pause_after(*deleted).is_zero());
        assert_eq!(Vec::from_iter(pauses), [BATCH, 2 * BATCH]);
    }
}
