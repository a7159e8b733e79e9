//! Empties the hash maps and tries of a previous process's XDP program in the background.
//!
//! The kernel frees a trie without yielding its CPU (`trie_free`), which takes most of a second for 500,000
//! sessions. If a packet thread had to wait for that CPU, the node's routes would be withdrawn. Deleting the
//! entries one by one takes longer, but delays nothing.

use std::fs::File;
use std::io;
use std::sync::Arc;
use std::thread;
use std::time::Duration;

use aya::maps::{MapData, MapType};
use nix::errno::Errno;
use parking_lot::Mutex;

use super::bpf_link::fd_number;

/// Commands from linux/bpf.h that libc lacks.
const MAP_DELETE_ELEM: u32 = 3;
const MAP_GET_NEXT_KEY: u32 = 4;

/// Deletions between two pauses. The kernel frees all entries that were deleted during an RCU grace period in
/// one callback, so the rate of deletions bounds how long that callback holds its CPU.
const BATCH: usize = 256;
const PAUSE: Duration = Duration::from_millis(2);

/// The most maps that wait to be emptied, enough for several processes. Without a limit, a daemon that keeps
/// crashing could collect maps faster than it empties them.
const PENDING_MAPS_MAX: usize = 24;

static PENDING: Mutex<Vec<Arc<File>>> = Mutex::new(Vec::new());

/// Empties maps that no program uses any more. A failure leaves the work to the kernel or to the next process.
///
/// The thread keeps the normal priority. At a low one, it would need many minutes on a busy host.
pub fn dispose_of(mut maps: Vec<Arc<File>>) {
    if maps.is_empty() {
        return;
    }
    if maps.len() > PENDING_MAPS_MAX {
        let maps = maps.drain(PENDING_MAPS_MAX..).count();
        tracing::warn!(
            maps,
            "repeated restarts have left too many old BPF maps; the kernel frees some at once, which can delay packets"
        );
    }
    PENDING.lock().extend_from_slice(&maps);
    let work = move || {
        for map in maps {
            if let Err(error) = empty(&map) {
                tracing::debug!(%error, "cannot empty a BPF map of the previous process");
            }
            PENDING.lock().retain(|other| !Arc::ptr_eq(other, &map));
        }
    };
    let _ = super::spawn("fast-path-free", work);
}

/// Returns the maps that [`dispose_of`] has not emptied yet. The keeper must hold them, in case this process
/// exits first.
pub fn maps_to_empty() -> Vec<Arc<File>> {
    PENDING.lock().clone()
}

/// Returns the number of deleted entries. The map may be from another release, so its key and value can have
/// any size.
pub(super) fn empty(map: &File) -> io::Result<usize> {
    let data = MapData::from_fd(map.try_clone()?.into());
    let info = data.and_then(|data| data.info()).map_err(io::Error::other)?;
    let is_hash = matches!(info.map_type(), Ok(MapType::Hash));
    let mut key = vec![0; info.key_size() as usize];
    let (mut next, mut deleted) = (key.clone(), 0);
    // SAFETY: both buffers have the size of this map's keys.
    let call = |command, key: Option<&[u8]>, next: Option<&mut [u8]>| unsafe { bpf(command, map, key, next) };
    let mut has_key = false;
    while has_key || call(MAP_GET_NEXT_KEY, None, Some(&mut key))? {
        // The search for a hash map's first key scans all empty buckets before it, so continue from this key.
        has_key = is_hash && call(MAP_GET_NEXT_KEY, Some(&key), Some(&mut next))?;
        if !call(MAP_DELETE_ELEM, Some(&key), None)? {
            return Err(io::ErrorKind::NotFound.into());
        }
        std::mem::swap(&mut key, &mut next);
        deleted += 1;
        thread::sleep(pause_after(deleted));
    }
    Ok(deleted)
}

/// The part of `union bpf_attr` for commands on one entry.
#[repr(C)]
struct BpfMapElemArgs {
    map: u32,
    padding: u32,
    key: u64,
    next_key: u64,
}

/// Runs [`MAP_GET_NEXT_KEY`] or [`MAP_DELETE_ELEM`]. Returns false if there is no such entry.
///
/// # Safety
/// `key` and `next` must have the size of the map's keys.
unsafe fn bpf(command: u32, map: &File, key: Option<&[u8]>, next: Option<&mut [u8]>) -> io::Result<bool> {
    let attributes = BpfMapElemArgs {
        map: fd_number(map),
        padding: 0,
        key: key.map_or(0, |key| key.as_ptr() as u64),
        next_key: next.map_or(0, |next| next.as_mut_ptr() as u64),
    };
    // SAFETY: the kernel reads one key from `key` and writes one to `next`, and both outlive the call.
    let result =
        unsafe { libc::syscall(libc::SYS_bpf, command, &raw const attributes, size_of_val(&attributes)) };
    match Errno::result(result) {
        Ok(_) => Ok(true),
        Err(Errno::ENOENT) => Ok(false),
        Err(error) => Err(error.into()),
    }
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
