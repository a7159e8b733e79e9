//! The file descriptors that the keeper process holds open while the daemon restarts. Each has a label whose
//! first word is its kind.
//!
//! The keeper and the daemon may be of different releases, so a kind never changes its meaning, and
//! descriptors of unknown kinds are kept too.

use std::collections::HashMap;
use std::fs::File;
use std::io::{self, Write};
use std::os::unix::fs::{FileExt, MetadataExt};
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::time::{Duration, SystemTime};

use holdfast_dataplane::ledger::{self, CacheLine, CounterMemoryLayout, TrafficCounts};
use holdfast_io::shared_memory::{self, SharedMapping};
use holdfast_io::xdp::{XdpAttachment, wait_for_packets};

use holdfast_members::traffic::{TrafficTotals, counter_files};

/// The data directory's lock file, opened but not locked. It identifies the node that the descriptors belong
/// to.
pub(crate) const LOCK: &str = "lock";
/// A [`super::network_setup::NetworkSetup`] as JSON.
pub(crate) const NETWORK_SETUP: &str = "place";
/// An L2TP socket. The sockets keep the order of their `SO_REUSEPORT` groups.
pub(crate) const SOCKET: &str = "socket";
/// The TUN interface of a standalone node.
pub(super) const TUN: &str = "tun";
/// An XDP hook. The label also has the NIC's interface index, and whether the hook is forwarding.
pub(super) const HOOK: &str = "hook";
/// Marks that the XDP hooks must stay attached after forwarding ends, because closing them would reset the
/// NICs' links. Older keepers ignore it.
pub(super) const HOLD: &str = "hold";
/// The lease: a map with the time until which an XDP program may forward. There is one for each process whose
/// program may still be forwarding.
pub(crate) const LEASE: &str = "lease";
/// `LEDGER` is the traffic counters in shared memory, and `SLOTS` is the XDP map with each session's fast
/// path counters. Both labels also have the ID of their process.
pub(crate) const LEDGER: &str = "ledger";
pub(crate) const SLOTS: &str = "slots";
/// A map in which the program looks up sessions. The next process [disposes](holdfast_io::xdp::dispose_of) of it.
pub(crate) const LOOKUP: &str = "lookup";
/// A copy of a counter file from before any `LEDGER` in the set started counting. The first such copy is the
/// daemon's checkpoint file.
pub(crate) const BASE_COUNTERS: &str = "before";
/// The file to which the counter totals are written when forwarding ends.
pub(crate) const TOTALS_FILE: &str = "sums";

/// A list of labelled file descriptors.
#[derive(Clone, Debug, Default)]
pub(crate) struct DescriptorSet(pub Vec<(String, Arc<File>)>);

impl DescriptorSet {
    pub(super) fn add(&mut self, label: impl Into<String>, descriptor: impl Into<Arc<File>>) {
        self.0.push((label.into(), descriptor.into()));
    }

    /// Adds `text` as an in-memory file.
    pub(crate) fn add_text(&mut self, kind: &str, text: &[u8]) -> io::Result<()> {
        let mut file = shared_memory::file(kind)?;
        file.write_all(text)?;
        self.add(kind, file);
        Ok(())
    }

    pub(crate) fn add_bpf_link(&mut self, hook: XdpAttachment) {
        self.add(format!("{HOOK} {} {}", hook.nic, hook.is_open), hook.link);
    }

    /// Makes a keeper of any version hold these descriptors indefinitely. No XDP program reads this lease.
    pub(crate) fn add_endless_lease(&mut self) -> io::Result<()> {
        self.add_text(LEASE, &u64::MAX.to_ne_bytes())
    }

    /// Returns the descriptors that must stay open after forwarding has ended, so that no NIC's link is
    /// reset. Empty if no link would be reset.
    ///
    /// The attached program keeps its maps alive. Without their descriptors, the next process could not empty
    /// them, and the kernel would free them just when that process announces its routes.
    pub(super) fn links(&self) -> Self {
        let mut links = self.clone();
        links.retain(if self.one(HOLD).is_some() { &[LOCK, NETWORK_SETUP, HOOK, HOLD, LOOKUP] } else { &[] });
        links
    }

    /// Returns whether the set has everything that forwarding needs, and not only XDP hooks.
    pub(super) fn forwards(&self) -> bool {
        self.one(SOCKET).is_some()
    }

    pub(super) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Returns whether both sets hold the same descriptors with the same labels.
    pub(crate) fn is_same_as(&self, other: &Self) -> bool {
        let mut pairs = self.0.iter().zip(&other.0);
        self.0.len() == other.0.len() && pairs.all(|(a, b)| a.0 == b.0 && Arc::ptr_eq(&a.1, &b.1))
    }

    /// Returns the descriptors of one kind, each with the rest of its label.
    pub(super) fn all(&self, kind: &'static str) -> impl Iterator<Item = (&str, &Arc<File>)> {
        let all = self.0.iter().map(|(label, file)| (split(label), file));
        all.filter_map(move |((first, rest), file)| (first == kind).then_some((rest, file)))
    }

    pub(super) fn one(&self, kind: &'static str) -> Option<&File> {
        self.all(kind).next().map(|(_, file)| &**file)
    }

    /// Keeps only the descriptors of these kinds.
    pub(super) fn retain(&mut self, kinds: &[&str]) {
        self.0.retain(|(label, _)| kinds.contains(&split(label).0));
    }

    pub(crate) fn bpf_links(&self) -> Vec<XdpAttachment> {
        let hook = |(rest, link): (&str, &Arc<File>)| {
            let (nic, is_open) = split(rest);
            Some(XdpAttachment { nic: nic.parse().ok()?, link: link.clone(), is_open: is_open.parse().ok()? })
        };
        self.all(HOOK).filter_map(hook).collect()
    }

    pub(crate) fn lookup_maps(&self) -> Vec<Arc<File>> {
        self.all(LOOKUP).map(|(_, map)| map.clone()).collect()
    }

    /// Returns whether the set belongs to the data directory with this lock file.
    pub(crate) fn belongs_to(&self, lock: &File) -> bool {
        let identity = |file: &File| file.metadata().ok().map(|file| (file.dev(), file.ino()));
        self.one(LOCK).and_then(identity) == identity(lock)
    }

    /// Returns when the data directory was last locked, or `None` if it was removed. A process that takes the
    /// lock also writes to the lock file.
    pub(crate) fn locked_at(&self) -> Option<SystemTime> {
        let lock = self.one(LOCK)?.metadata().ok()?;
        lock.modified().ok().filter(|_| lock.nlink() > 0)
    }

    /// Returns when the last forwarding lease expires, as time since boot.
    pub(super) fn lease(&self) -> Duration {
        let ends = self.leases().map(|lease| lease[0].0[0].load(Relaxed));
        Duration::from_nanos(ends.max().unwrap_or(0))
    }

    /// Stops these XDP programs from forwarding, and writes their counters to disk. This is idempotent,
    /// because the file holds totals.
    ///
    /// # Errors
    /// The counters could not be saved. Forwarding has still stopped.
    pub(super) fn close(&self) -> io::Result<()> {
        self.leases().for_each(|lease| lease[0].0[0].store(0, Relaxed));
        wait_for_packets();
        let Some(file) = self.one(TOTALS_FILE) else {
            return Ok(());
        };
        overwrite(file, counter_files::to_text(&self.sums()?).as_bytes())
    }

    fn leases(&self) -> impl Iterator<Item = SharedMapping> {
        self.all(LEASE).filter_map(|(_, map)| SharedMapping::of(map, 1).ok())
    }

    /// Returns the traffic totals by Acct-Session-Id. Only sessions in the checkpoint or in a ledger are
    /// included, so sessions whose accounting is complete drop out.
    fn sums(&self) -> io::Result<HashMap<String, TrafficTotals>> {
        let parse = |file: &File| text_of(file).map(|text| counter_files::salvage(&text).0);
        let mut files = self.all(BASE_COUNTERS).map(|(_, file)| parse(file).unwrap_or_default());
        let mut sums = files.next().unwrap_or_default();
        let before = counter_files::merge_highest(files);
        for (id, totals) in &before {
            if let Some(sum) = sums.get_mut(id) {
                *sum = sum.highest(*totals);
            }
        }
        for (process, ledger) in self.all(LEDGER) {
            for (id, [rx_packets, rx_octets, tx_packets, tx_octets]) in self.read_ledger(process, ledger)? {
                let sum = sums.entry(id).or_insert_with_key(|id| before.get(id).copied().unwrap_or_default());
                *sum = sum.plus(TrafficTotals { rx_packets, rx_octets, tx_packets, tx_octets, drops: 0 });
            }
        }
        sums.retain(|_, sum| *sum != TrafficTotals::default());
        Ok(sums)
    }

    fn read_ledger(&self, process: &str, ledger: &File) -> io::Result<Vec<(String, TrafficCounts)>> {
        let lines = SharedMapping::of(ledger, ledger.metadata()?.len() as usize / size_of::<CacheLine>())?;
        let shape = CounterMemoryLayout::of(&lines)
            .ok_or_else(|| io::Error::other("the counters were written by a newer version"))?;
        let slots = self.all(SLOTS).find(|(of, _)| *of == process);
        let slots = slots.map(|(_, map)| SharedMapping::of(map, 2 * shape.pairs)).transpose()?;
        Ok(ledger::read(shape, &lines, slots.as_deref().unwrap_or_default()))
    }
}

/// Reads the whole file from the start, regardless of the file offset, which is shared with other processes.
pub(crate) fn text_of(file: &File) -> io::Result<String> {
    let mut octets = vec![0; file.metadata()?.len() as usize];
    file.read_exact_at(&mut octets, 0)?;
    String::from_utf8(octets).map_err(io::Error::other)
}

/// Replaces a file's content in place, because the keeper has no access to the directory. The file keeps its blocks,
/// which a full disk might not give back, and keeps its old content if the new one does not fit.
fn overwrite(file: &File, content: &[u8]) -> io::Result<()> {
    let old_length = file.metadata()?.len();
    let growth = content.len().saturating_sub(old_length as usize);
    file.write_all_at(&vec![0; growth], old_length).inspect_err(|_| _ = file.set_len(old_length))?;
    // Otherwise a power cut could join parts of an old and a new line, and bill another session's traffic.
    file.write_all_at(&vec![0; old_length as usize], 0)?;
    file.sync_data()?;
    file.write_all_at(content, 0)?;
    file.set_len(content.len() as u64)?;
    file.sync_data()
}

fn split(label: &str) -> (&str, &str) {
    label.split_once(' ').unwrap_or((label, ""))
}

#[cfg(test)]
mod tests {
    use nix::fcntl::{FcntlArg, SealFlag, fcntl};
    use nix::sys::memfd::{MFdFlags, memfd_create};

    use super::*;

    #[test]
    fn totals_file_that_cannot_grow_keeps_valid_totals() {
        let file = File::from(memfd_create(c"totals", MFdFlags::MFD_ALLOW_SEALING).expect("a file"));
        let close = |line: &str| {
            let mut kept = DescriptorSet::default();
            kept.add_text(BASE_COUNTERS, format!("holdfast counters 1\n{line}\n").as_bytes()).expect("added");
            kept.add(TOTALS_FILE, file.try_clone().expect("a descriptor"));
            let is_saved = kept.close().is_ok();
            (is_saved, text_of(&file).expect("text").replace("holdfast counters 1\n", ""))
        };
        assert_eq!(close("a 1 20 3 40"), (true, "a 1 20 3 40\n".into()));
        // As on a full disk.
        fcntl(&file, FcntlArg::F_ADD_SEALS(SealFlag::F_SEAL_GROW)).expect("sealed");
        assert_eq!(close("a 10 200 30 400"), (false, "a 1 20 3 40\n".into()));
        assert_eq!(close("b 5 6 7 8"), (true, "b 5 6 7 8\n".into()));
    }
}
