//! Persists traffic counters, so that they survive the process.
//!
//! The packet threads count in memory. The totals are written to a file every ten seconds, and whenever they are
//! queried. Only written totals are shown, so a reported value never decreases after the process is killed. A kill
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

use holdfast_cluster::Table;
use holdfast_cluster::records::{AccountingKind, SessionRow};
use holdfast_protocol::{SessionId, SessionIds, TunnelId};

use crate::io::clock;
use crate::metrics::Counter;
use crate::peers::Frame;
use crate::table::Common;
use crate::traffic::figures::{self, FILE, Figures, KEPT_FILE};
use crate::traffic::{Reports, Totals, reports};

/// How often the totals are written.
const INTERVAL: Duration = Duration::from_secs(10);

/// How often in a cluster, where the other members are told, too.
const REPORT_INTERVAL: Duration = Duration::from_secs(5);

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
    totals: HashMap<String, Totals>,
}

/// The totals as last written, and those that earlier processes left.
#[derive(Debug)]
pub struct Checkpoint {
    common: Common,
    /// Held from reading the counters to replacing the file, so that no older figures replace newer ones.
    writing: Mutex<()>,
    /// How often this process has written them.
    written: AtomicU32,
    /// When [`Self::refresh`] was last due.
    refreshed: Mutex<Duration>,
    inherited: Mutex<HashMap<String, Totals>>,
    /// By accounting id, with what other members have reported.
    shown: Mutex<Reading>,
    /// An earlier one, by which rates are told.
    earlier: Mutex<Reading>,
    /// By accounting id, as last reported to the other members.
    reported: Mutex<HashMap<String, Totals>>,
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
        let inherited = figures::highest(files.into_iter().flatten());
        if let Some(members) = &common.members {
            read(&folder.join(OTHERS_FILE), |text| {
                members.reports().restore(text).then_some(())
            });
        }
        Self {
            common,
            writing: Mutex::default(),
            written: AtomicU32::new(0),
            refreshed: Mutex::default(),
            inherited: Mutex::new(inherited),
            shown: Mutex::default(),
            earlier: Mutex::default(),
            reported: Mutex::default(),
        }
    }

    /// A session's totals as last written, by its accounting id.
    pub fn totals(&self, id: &str) -> Totals {
        lock(&self.shown).totals.get(id).copied().unwrap_or_default()
    }

    /// What a session moves now, from the subscriber and to him, in bit/s: the mean of the last 4 to 20 seconds. `None` while there are none.
    pub fn rate(&self, id: &str) -> Option<[u64; 2]> {
        let (now, earlier) = (lock(&self.shown), lock(&self.earlier));
        let time = now.at.checked_sub(earlier.at).filter(|_| !earlier.at.is_zero())?;
        let [last, first] =
            [&now, &earlier].map(|reading| reading.totals.get(id).copied().unwrap_or_default());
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

    /// Writes the totals of all sessions now.
    pub async fn write(self: &Arc<Self>) {
        let Some((sessions, applied)) = self.common.table.ask(accountable).await else {
            return;
        };
        let checkpoint = self.clone();
        let written = tokio::task::spawn_blocking(move || {
            let _writing = lock(&checkpoint.writing);
            let counted = sessions.iter().map(|(tunnel, session, row)| {
                let name = row.acct_session_id.as_str();
                (name, checkpoint.counted((*tunnel, *session), name))
            });
            let members = checkpoint.common.members.as_ref();
            let others = members.map_or_else(Reports::default, |members| members.reports().copy());
            let figures = Figures::new(&lock(&checkpoint.inherited), &others, counted);
            let folder = checkpoint.common.config.load().node.data_dir.clone();
            if members.is_some() {
                replace(&folder.join(OTHERS_FILE), &figures.others)?;
            }
            replace(&folder.join(FILE), &figures.text)?;
            let is_wanted = |name: &str| figures.own.contains_key(name);
            checkpoint.common.directory.forget_departed(applied, is_wanted);
            // The others first: who takes a session over is to say no less than we have.
            checkpoint.report(figures.own);
            checkpoint.show(figures.shown);
            checkpoint.written.fetch_add(1, Relaxed);
            Ok::<(), io::Error>(())
        });
        if let Ok(Err(error)) = written.await {
            tracing::warn!(
                %error,
                "cannot write the traffic counter checkpoint; the displayed counters are not updated"
            );
        }
    }

    fn show(&self, totals: HashMap<String, Totals>) {
        let at = clock::since_boot();
        let before = std::mem::replace(&mut *lock(&self.shown), Reading { at, totals });
        let mut earlier = lock(&self.earlier);
        // Whoever asks has the totals written at once, and a rate over a moment says nothing.
        if at >= earlier.at + RATE_OVER && at >= before.at + RATE_OVER_LEAST {
            *earlier = before;
        }
    }

    /// Tells the other members what has changed since they were last told.
    fn report(&self, totals: HashMap<String, Totals>) {
        let Some(members) = &self.common.members else {
            return;
        };
        let unknown = members.reports().retain(|id| totals.contains_key(id));
        self.common.metrics.add(Counter::ReportsUnknown, unknown);
        let mut reported = lock(&self.reported);
        if members.has_newcomer() {
            reported.clear();
        }
        let changed = totals
            .iter()
            .filter(|(id, totals)| reported.get(*id).copied().unwrap_or_default() != **totals);
        let changed = changed.map(|(id, totals)| (id.as_str(), *totals));
        let closed_before = self.common.table.published().accounting.closed_before();
        let mut frames = reports::encode_closing(clock::unix(), changed, closed_before);
        frames.push(reports::encode_ways(clock::unix(), self.common.directory.ways()));
        let mut all_sent = true;
        for node in members.peers().connected() {
            for frame in &frames {
                all_sent &= members.peers().send(node, Frame::Counters(frame.clone()));
            }
        }
        // What does not fit is made up for by the next: totals, not differences.
        *reported = if all_sent { totals } else { HashMap::new() };
    }

    /// What this process has counted.
    fn counted(&self, ids: SessionIds, acct_session_id: &str) -> Totals {
        let Some(counted) = self.common.directory.counted(ids, acct_session_id) else {
            return Totals::default();
        };
        Totals {
            rx_packets: counted.received_packets,
            rx_octets: counted.received_octets,
            tx_packets: counted.sent_packets,
            tx_octets: counted.sent_octets,
            drops: counted.drops.iter().sum(),
        }
    }

    /// What all processes of this node have counted of a session up to now.
    pub fn own_totals(&self, ids: SessionIds, acct_session_id: &str) -> Totals {
        let inherited = lock(&self.inherited).get(acct_session_id).copied();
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
            tokio::time::sleep(interval).await;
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

/// The sessions of the table, those that are gone and whose Stops lack their traffic, and how far the log is applied.
fn accountable(table: &Table) -> (Vec<(TunnelId, SessionId, Arc<SessionRow>)>, u64) {
    let live = table.tunnels().flat_map(|(tunnel, entry)| {
        let sessions = entry.sessions();
        sessions.map(move |(session, row)| (tunnel, session, row.clone()))
    });
    let open_stops = table
        .outbox()
        .filter(|owed| owed.kind == AccountingKind::Stop && owed.traffic.is_none());
    let gone = open_stops.filter_map(|owed| {
        let session = owed.session.id()?;
        let live = table.session(owed.tunnel, session);
        let is_live = live.is_some_and(|row| row.acct_session_id == owed.session.acct_session_id);
        (!is_live).then(|| (owed.tunnel, session, owed.session.clone()))
    });
    (live.chain(gone).collect(), table.applied())
}

fn replace(path: &Path, text: &str) -> io::Result<()> {
    let new: PathBuf = path.with_extension("new");
    let mut file = fs::File::create(&new)?;
    file.write_all(text.as_bytes())?;
    // What was shown must be there after a loss of power, too.
    file.sync_data()?;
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
