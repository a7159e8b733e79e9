//! Persists traffic counters, so that they survive the process.
//!
//! The packet threads count in memory. The totals are written to a file every few seconds, and for a query if that
//! is quick. Only written totals are shown, so a reported value never decreases after the process is killed. A kill
//! loses the packets counted since the last write, unless a keeper process holds the counters.
//!
//! The traffic that other members have reported is written too, and is shown only afterwards. Members repeat their
//! reports only when they reconnect to this node, and until then the sum would be lower than before.
//! [`crate::traffic::figures`] defines the file format.

use std::collections::HashMap;
use std::io::Write as _;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicU32, Ordering::Relaxed};
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;
use std::{fs, io};

use compact_str::CompactString;
use holdfast_cluster::Table;
use holdfast_cluster::records::AccountingKind;
use holdfast_cluster::table::Owed;
use holdfast_protocol::SessionIds;
use tokio::task::spawn_blocking;

use crate::dataplane::SessionTotals;
use crate::io::clock;
use crate::metrics::Counter;
use crate::peers::Frame;
use crate::table::Common;
use crate::traffic::figures::{self, FILE, Figures, KEPT_FILE};
use crate::traffic::{Reports, Sums, Totals, reports};

/// How often the totals are written.
const INTERVAL: Duration = Duration::from_secs(10);

/// How often in a cluster, where the other members are told, too.
const REPORT_INTERVAL: Duration = Duration::from_secs(5);

/// With many sessions, the interval is at least this long for each of them. That bounds the CPU time.
const INTERVAL_PER_SESSION: Duration = Duration::from_micros(40);

/// The pause after each frame of a report, so that Raft's messages never queue behind megabytes of counters.
const FRAME_PAUSE: Duration = Duration::from_micros(500);

/// A file is synced in pieces of this size, because the syncs of the Raft log may have to wait for each.
const SYNC_BYTES: usize = 1 << 20;

/// See [`Checkpoint::update`].
const UPDATE_SESSIONS_MAX: usize = 131_072;

/// Writings after which a process that has just begun knows what the other members say: they tell one that they hear of again at their own
/// next writing.
const OTHERS_HEARD: u32 = 3;

/// See [`Checkpoint::refresh`].
const REFRESH_INTERVAL: Duration = Duration::from_secs(1);
const REFRESH_SESSIONS_MAX: usize = 5_000;

/// Name of the file with what other members have reported.
const OTHERS_FILE: &str = "counters-of-others";

/// A rate is told over so much time, and over so much at least.
const RATE_OVER: Duration = Duration::from_secs(10);
const RATE_OVER_LEAST: Duration = Duration::from_secs(4);

/// All totals at one time since boot.
#[derive(Debug, Default)]
struct Reading {
    at: Duration,
    sums: Arc<Sums>,
}

impl Reading {
    fn of(&self, id: &str) -> Totals {
        self.sums.get(id).unwrap_or_default().shown
    }
}

/// The totals as last written, and those that earlier processes left.
#[derive(Debug)]
pub struct Checkpoint {
    common: Common,
    /// Held from reading the counters to replacing the file, so that no older figures replace newer ones.
    writing: Arc<tokio::sync::Mutex<()>>,
    /// How often this process has written them.
    written: AtomicU32,
    /// When [`Self::refresh`] was last due.
    refreshed: Mutex<Duration>,
    inherited: HashMap<String, Totals>,
    /// By accounting id, with what other members have reported.
    shown: Mutex<Reading>,
    /// An earlier one, by which rates are told.
    earlier: Mutex<Reading>,
    /// By accounting id, as last reported to the other members.
    reported: Mutex<Arc<Sums>>,
}

impl Checkpoint {
    /// Begins with what the process before left. A file that cannot be read costs the history of the counters, no session.
    pub fn load(common: Common) -> Self {
        let folder = common.config.load().node.data_dir.clone();
        // It is empty until a keeper has had something to say.
        let kept = |text: &str| {
            text.is_empty()
                .then(HashMap::new)
                .or_else(|| figures::parse(text))
        };
        let files = [
            read(&folder.join(FILE), figures::parse),
            read(&folder.join(KEPT_FILE), kept),
        ];
        let mut inherited = figures::highest(files.into_iter().flatten());
        // The files also list the sessions for which only other nodes have forwarded.
        inherited.retain(|_, totals| *totals != Totals::default());
        inherited.shrink_to_fit();
        if let Some(members) = &common.members {
            read(&folder.join(OTHERS_FILE), |text| {
                members.reports().restore(text).then_some(())
            });
        }
        Self {
            common,
            writing: Arc::default(),
            written: AtomicU32::new(0),
            refreshed: Mutex::default(),
            inherited,
            shown: Mutex::default(),
            earlier: Mutex::default(),
            reported: Mutex::default(),
        }
    }

    /// A session's totals as last written, by its accounting id.
    pub fn totals(&self, id: &str) -> Totals {
        lock(&self.shown).of(id)
    }

    /// What a session moves now, from the subscriber and to him, in bit/s: the mean of the last 4 to 20 seconds. `None` while there are none.
    pub fn rate(&self, id: &str) -> Option<[u64; 2]> {
        let (now, earlier) = (lock(&self.shown), lock(&self.earlier));
        let time = now.at.checked_sub(earlier.at).filter(|_| !earlier.at.is_zero())?;
        let [last, first] = [&now, &earlier].map(|reading| reading.of(id));
        let rate = |last: u64, first: u64| {
            let bits = last.saturating_sub(first).saturating_mul(8_000);
            bits / (time.as_millis() as u64).max(1)
        };
        Some([
            rate(last.rx_octets, first.rx_octets),
            rate(last.tx_octets, first.tx_octets),
        ])
    }

    /// Whether [`Self::totals`] say no less than anybody has said before. Those of a process that has just begun may.
    pub fn is_complete(&self) -> bool {
        let needed = self.common.members.as_ref().map_or(1, |_| OTHERS_HEARD);
        self.written.load(Relaxed) >= needed
    }

    /// Writes the totals only if that is cheap, so that frequent queries cannot keep the table's thread and the disk busy.
    pub async fn refresh(self: &Arc<Self>) {
        let now = clock::since_boot();
        // The attempt counts, so that neither parallel requests nor a full disk lead to more writes.
        let is_due = {
            let mut last = lock(&self.refreshed);
            let is_due = *last + REFRESH_INTERVAL <= now;
            *last = if is_due { now } else { *last };
            is_due
        };
        if is_due && self.common.directory.sessions() <= REFRESH_SESSIONS_MAX {
            self.write().await;
        }
    }

    /// Writes the totals for an operator's command, unless the command would have to wait for about a second.
    pub async fn update(self: &Arc<Self>) {
        if self.common.directory.sessions() <= UPDATE_SESSIONS_MAX {
            self.write().await;
        }
    }

    /// Writes the totals of all sessions now.
    pub async fn write(self: &Arc<Self>) {
        let (writing, checkpoint) = (self.writing.clone().lock_owned().await, self.clone());
        let Ok(mut counted) = spawn_blocking(move || checkpoint.count_live()).await else {
            return;
        };
        // Second, so that a session that ends meanwhile is in one of the two.
        let stops = self.common.table.peek(open_stops).await;
        let has_failed = stops.is_none() && self.common.table.published().failure().is_some();
        let Some((stops, applied)) = stops.or_else(|| has_failed.then(Default::default)) else {
            return;
        };
        let checkpoint = self.clone();
        let written = spawn_blocking(move || {
            let _writing = writing;
            let ended = stops.iter().filter_map(|owed| {
                let name = owed.session.acct_session_id.as_str();
                Some((
                    name.into(),
                    checkpoint.counted((owed.tunnel, owed.session.id()?), name),
                ))
            });
            counted.reserve_exact(stops.len());
            counted.extend(ended);
            if has_failed {
                counted = checkpoint.with_all_ended(counted);
            }
            checkpoint.store(counted.into_iter(), applied)
        });
        if let Ok(Err(error)) = written.await {
            tracing::warn!(
                %error,
                "cannot write the traffic counter checkpoint; the displayed counters are not updated"
            );
        }
    }

    fn count_live(&self) -> Vec<(CompactString, Totals)> {
        let mut live = Vec::with_capacity(self.common.directory.entries());
        self.common.directory.walk(|batch| {
            // In a pass of their own, so that the cache misses overlap.
            let ids: Vec<CompactString> = batch
                .iter()
                .map(|session| session.row.acct_session_id.as_str().into())
                .collect();
            live.extend(
                ids.into_iter()
                    .zip(batch.iter().map(|session| totals(&session.shared.totals()))),
            );
        });
        live
    }

    /// A failed table cannot say which ended sessions still need their Stop, so the counters of all of them are kept.
    fn with_all_ended(&self, live: Vec<(CompactString, Totals)>) -> Vec<(CompactString, Totals)> {
        let inherited = self.inherited.keys().map(|id| (id.into(), Totals::default()));
        let departed = self.common.directory.departed().into_iter();
        let departed = departed.map(|(id, shared)| (id.into(), totals(&shared.totals())));
        let all: HashMap<CompactString, Totals> = inherited.chain(departed).chain(live).collect();
        all.into_iter().collect()
    }

    fn store(&self, counted: impl Iterator<Item = (CompactString, Totals)>, applied: u64) -> io::Result<()> {
        let folder = self.common.config.load().node.data_dir.clone();
        let Figures { text, others, sums } = match &self.common.members {
            Some(members) => Figures::new(&self.inherited, members.reports(), counted),
            None => Figures::new(&self.inherited, &Reports::default(), counted),
        };
        if self.common.members.is_some() {
            replace(&folder.join(OTHERS_FILE), &others)?;
        }
        replace(&folder.join(FILE), &text)?;
        drop((text, others));
        let sums = Arc::new(sums);
        self.common
            .directory
            .forget_departed(applied, |name| sums.get(name).is_some());
        // The others first: who takes a session over is to say no less than we have.
        self.report(&sums);
        self.show(sums);
        self.written.fetch_add(1, Relaxed);
        Ok(())
    }

    fn show(&self, sums: Arc<Sums>) {
        let at = clock::since_boot();
        let before = std::mem::replace(&mut *lock(&self.shown), Reading { at, sums });
        let mut earlier = lock(&self.earlier);
        // Whoever asks has the totals written at once, and a rate over a moment says nothing.
        if at >= earlier.at + RATE_OVER && at >= before.at + RATE_OVER_LEAST {
            *earlier = before;
        }
    }

    /// Tells the other members what has changed since they were last told.
    fn report(&self, sums: &Arc<Sums>) {
        let Some(members) = &self.common.members else {
            return;
        };
        let unknown = members.reports().retain(|id| sums.get(id).is_some());
        self.common.metrics.add(Counter::ReportsUnknown, unknown);
        let mut reported = lock(&self.reported);
        if members.has_newcomer() {
            *reported = Arc::default();
        }
        let changed = sums.changed_since(&reported);
        let closed_before = self.common.table.published().accounting.closed_before();
        let mut frames = reports::encode_closing(clock::unix(), changed, closed_before);
        frames.push(reports::encode_ways(clock::unix(), self.common.directory.ways()));
        let mut all_sent = true;
        for frame in &frames {
            std::thread::sleep(FRAME_PAUSE);
            for node in members.peers().connected() {
                all_sent &= members.peers().send(node, Frame::Counters(frame.clone()));
            }
        }
        // What does not fit is made up for by the next: totals, not differences.
        *reported = if all_sent { sums.clone() } else { Arc::default() };
    }

    /// What this process has counted.
    fn counted(&self, ids: SessionIds, acct_session_id: &str) -> Totals {
        let counted = self.common.directory.counted(ids, acct_session_id);
        counted.as_ref().map(totals).unwrap_or_default()
    }

    /// What all processes of this node have counted of a session up to now.
    pub fn own_totals(&self, ids: SessionIds, acct_session_id: &str) -> Totals {
        let inherited = self.inherited.get(acct_session_id).copied();
        inherited
            .unwrap_or_default()
            .plus(self.counted(ids, acct_session_id))
    }

    /// The same with what the other members have reported.
    pub fn all_totals(&self, ids: SessionIds, acct_session_id: &str) -> Totals {
        let others = self
            .common
            .members
            .as_ref()
            .map(|members| members.reports().of(acct_session_id));
        self.own_totals(ids, acct_session_id)
            .plus(others.unwrap_or_default())
    }

    /// Writes the totals again and again.
    pub async fn keep(self: Arc<Self>) {
        let interval = match &self.common.members {
            Some(_) => REPORT_INTERVAL,
            None => INTERVAL,
        };
        loop {
            self.write().await;
            tokio::time::sleep(interval.max(INTERVAL_PER_SESSION * self.common.directory.sessions() as u32))
                .await;
        }
    }
}

fn read<T>(path: &Path, parse: impl FnOnce(&str) -> Option<T>) -> Option<T> {
    match fs::read_to_string(path) {
        Ok(text) => {
            let parsed = parse(&text);
            if parsed.is_none() {
                tracing::warn!(
                    path = %path.display(),
                    "the traffic counter checkpoint is corrupt; counters start at zero"
                );
            }
            parsed
        }
        Err(error) if error.kind() == io::ErrorKind::NotFound => None,
        Err(error) => {
            tracing::warn!(
                path = %path.display(),
                %error,
                "cannot read the traffic counter checkpoint; counters start at zero"
            );
            None
        }
    }
}

fn lock<T>(mutex: &Mutex<T>) -> std::sync::MutexGuard<'_, T> {
    // The maps are replaced whole, so they are consistent whatever happened to an earlier holder.
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

fn totals(counted: &SessionTotals) -> Totals {
    Totals {
        rx_packets: counted.received_packets,
        rx_octets: counted.received_octets,
        tx_packets: counted.sent_packets,
        tx_octets: counted.sent_octets,
        drops: counted.drops.iter().sum(),
    }
}

/// The Stops that lack their traffic, and how far the log is applied.
fn open_stops(table: &Table) -> (Vec<Arc<Owed>>, u64) {
    let open = table
        .outbox()
        .filter(|owed| owed.kind == AccountingKind::Stop && owed.traffic.is_none());
    (open.cloned().collect(), table.applied())
}

fn replace(path: &Path, text: &str) -> io::Result<()> {
    let new: PathBuf = path.with_extension("new");
    let mut file = fs::File::create(&new)?;
    for piece in text.as_bytes().chunks(SYNC_BYTES) {
        file.write_all(piece)?;
        // What was shown must be there after a loss of power, too.
        file.sync_data()?;
    }
    drop(file);
    fs::rename(&new, path)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_file_is_replaced_whole() {
        let folder = tempfile::tempdir().expect("a folder for the test");
        let path = folder.path().join(FILE);
        replace(&path, "one").expect("the folder is writable");
        replace(&path, "two").expect("the folder is writable");
        assert_eq!(fs::read_to_string(&path).expect("just written"), "two");
        assert_eq!(fs::read_dir(folder.path()).expect("it is there").count(), 1);
    }
}
