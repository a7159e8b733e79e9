//! The audit log of the intercept orders: a header and one JSON object per line, which are only ever appended.
//!
//! Every member compares the orders in its table with its own log, so a lost member takes no record of an order with it.
//! Refusals and gaps are known only to the member that has seen them.

use std::collections::{BTreeMap, BTreeSet};
use std::fs::{self, File};
use std::io::{self, ErrorKind, Write};
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};
use std::time::{Duration, UNIX_EPOCH};

use holdfast_api::InterceptEvent::{Ended, Gap, Given, Refused};
use holdfast_api::{InterceptEvent, InterceptLogEntry};
use holdfast_cluster::records::Intercept;
use holdfast_config::Config;
use holdfast_control::actors::context::NodeHandles;
use holdfast_io::{atomic_file, clock};
use holdfast_telemetry::dates::{format_unix_s, local_offset};
use holdfast_telemetry::names;

use super::sender::Deliveries;

const FILE: &str = "intercepts";
const HEADER: &str = "HFINTERCEPTS 1";
/// A member returns this many of its latest entries.
const ENTRIES_MAX: usize = 4_000;
/// Lost copies are recorded at most this often for one order.
const LOSS_INTERVAL: Duration = Duration::from_secs(60);
/// A server repeats its order with every login, so a refusal is recorded once a day, and only this many of them.
const REFUSALS_PER_DAY_MAX: usize = 1_000;
const DAY_S: u64 = 24 * 3_600;
/// The entries that are kept while the file cannot be written.
const UNWRITTEN_MAX: usize = 10_000;

/// Tells an order from earlier ones with the same intercept ID.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct OrderId(u32, String, u64);

impl OrderId {
    pub(super) fn of(order: &Intercept) -> Self {
        let (id, session) = order.key();
        Self(id, session, order.given_unix_s)
    }

    fn of_entry(entry: &InterceptLogEntry) -> Self {
        Self(entry.id, entry.acct_session_id.clone(), entry.given_unix_s)
    }
}

#[derive(Debug, Default)]
pub(super) struct AuditLog {
    is_loaded: bool,
    /// The `Given` entries without an `Ended` entry.
    open: BTreeMap<OrderId, InterceptLogEntry>,
    ended: BTreeSet<OrderId>,
    /// How many lost copies the log has, and when they were recorded.
    losses: BTreeMap<OrderId, (u64, Duration)>,
    obstacles: BTreeSet<(OrderId, String)>,
    refusals: (u64, BTreeSet<(Vec<u8>, u32, String)>),
    unwritten: Vec<InterceptLogEntry>,
    failure: Option<String>,
}

impl AuditLog {
    /// Why the file is not current.
    pub(super) fn failure(&self) -> Option<String> {
        self.failure.clone()
    }

    /// Records what has changed. The table must have caught up. Blocks.
    pub(super) fn update(&mut self, shared: &NodeHandles, deliveries: &Deliveries) {
        let config = shared.config.load();
        let result = self.try_update(shared, deliveries, &path(&config));
        self.failure = result.err().map(|error| failure_text(&config, &error));
    }

    pub(super) fn latest(&self, config: &Config, id: Option<u32>) -> Result<Vec<InterceptLogEntry>, String> {
        let mut entries = read(&path(config)).map_err(|error| failure_text(config, &error))?;
        entries.extend_from_slice(&self.unwritten);
        entries.retain(|entry| id.is_none_or(|id| entry.id == id));
        entries.iter_mut().for_each(|entry| entry.node = config.node.id.get());
        Ok(entries.split_off(entries.len().saturating_sub(ENTRIES_MAX)))
    }

    fn try_update(&mut self, shared: &NodeHandles, deliveries: &Deliveries, path: &Path) -> io::Result<()> {
        let stopped_unix_s = if self.is_loaded { None } else { Some(self.load(path)?) };
        let now = clock::unix().as_secs();
        let mut index = shared.directory.intercepts();
        let ended =
            index.take_ended(clock::since_boot()).into_iter().map(|it| Intercept { ended_unix_s: now, ..it });
        let orders = Vec::from_iter(ended.chain(index.orders().cloned()));
        let obstacles = Vec::from_iter(index.obstacles().map(|(order, why)| (order.clone(), why)));
        let (refusals, sessions) = (index.take_refusals(), index.session_counts());
        drop(index);
        let unplaced = shared.dataplane.mirror().take_lost();
        for order in orders.iter().filter(|it| unplaced > 0 && sessions.contains_key(&it.key())) {
            deliveries.count_lost(
                order,
                unplaced,
                "the node's targets together send more than it can copy".into(),
            );
        }
        self.record_orders(
            now,
            &orders,
            deliveries,
            stopped_unix_s.filter(|_| !shared.config.load().is_witness()),
        );
        self.record_obstacles(now, obstacles);
        self.record_refusals(now, refusals);
        deliveries.retain(|id| self.open.contains_key(id));
        self.unwritten.iter_mut().for_each(|entry| entry.node = shared.config.load().node.id.get());
        self.write(path)
    }

    /// Returns until when the previous process has copied packets.
    fn load(&mut self, path: &Path) -> io::Result<u64> {
        for entry in read(path)? {
            self.note(&entry);
        }
        self.is_loaded = true;
        let modified = fs::metadata(path).and_then(|it| it.modified()).unwrap_or(UNIX_EPOCH);
        Ok(modified.duration_since(UNIX_EPOCH).unwrap_or_default().as_secs())
    }

    fn record_orders(
        &mut self,
        now: u64,
        orders: &[Intercept],
        deliveries: &Deliveries,
        stopped_unix_s: Option<u64>,
    ) {
        let mut vanished = self.open.clone();
        for order in orders {
            let id = OrderId::of(order);
            if self.ended.contains(&id) {
                continue;
            }
            if vanished.remove(&id).is_none() && !self.open.contains_key(&id) {
                let until = Some(order.until_unix_s).filter(|it| *it != 0);
                let text = until.map(|until| format!("until {}", time(until))).unwrap_or_default();
                self.add(InterceptLogEntry {
                    by: order.given_by.clone(),
                    ..entry(order.given_unix_s, Given, order, text)
                });
            }
            if let Some(stopped) = stopped_unix_s.map(|it| it.max(order.given_unix_s)) {
                let text = format!(
                    "the daemon did not run from {} to {}; packets that this node forwarded meanwhile were not copied",
                    time(stopped),
                    time(now)
                );
                self.add(entry(now, Gap, order, text));
            }
            self.record_losses(now, order, deliveries);
            if order.has_ended() {
                let text = match () {
                    () if !order.ended_by.is_empty() => "",
                    () if order.is_expired(order.ended_unix_s) => "its time was up",
                    () => "its session has ended",
                };
                self.add(InterceptLogEntry {
                    by: order.ended_by.clone(),
                    ..entry(order.ended_unix_s, Ended, order, text.into())
                });
            }
        }
        for given in vanished.into_values() {
            let text = "this node has missed its end".to_owned();
            self.add(InterceptLogEntry { time_unix_s: now, event: Ended, by: String::new(), text, ..given });
        }
    }

    fn record_losses(&mut self, now: u64, order: &Intercept, deliveries: &Deliveries) {
        let (id, delivery) = (OrderId::of(order), deliveries.of(order));
        let last = self.losses.get(&id).copied();
        let is_due =
            order.has_ended() || last.is_none_or(|(_, at)| at + LOSS_INTERVAL <= clock::since_boot());
        let new = delivery.lost.saturating_sub(last.map_or(0, |(lost, _)| lost));
        if is_due && new > 0 {
            self.losses.insert(id, (delivery.lost, clock::since_boot()));
            self.add(entry(
                now,
                Gap,
                order,
                format!("copies lost: {new}; {}", delivery.failure.unwrap_or_default()),
            ));
        }
    }

    fn record_obstacles(&mut self, now: u64, obstacles: Vec<(Intercept, String)>) {
        let before = std::mem::take(&mut self.obstacles);
        for (order, why) in obstacles {
            let obstacle = (OrderId::of(&order), why.clone());
            if !before.contains(&obstacle) {
                self.add(entry(now, Gap, &order, why));
            }
            self.obstacles.insert(obstacle);
        }
    }

    fn record_refusals(&mut self, now: u64, refusals: Vec<(Intercept, String)>) {
        if self.refusals.0 != now / DAY_S {
            self.refusals = (now / DAY_S, BTreeSet::new());
        }
        for (order, why) in refusals {
            let known = &mut self.refusals.1;
            if known.len() < REFUSALS_PER_DAY_MAX && known.insert((order.user.clone(), order.id, why.clone()))
            {
                let is_last = known.len() == REFUSALS_PER_DAY_MAX;
                let text =
                    if is_last { format!("{why}. Today's further refusals are not recorded") } else { why };
                self.add(InterceptLogEntry {
                    by: order.given_by.clone(),
                    ..entry(now, Refused, &order, text)
                });
            }
        }
    }

    fn add(&mut self, entry: InterceptLogEntry) {
        self.note(&entry);
        self.unwritten.extend((self.unwritten.len() < UNWRITTEN_MAX).then_some(entry));
    }

    fn note(&mut self, entry: &InterceptLogEntry) {
        let id = OrderId::of_entry(entry);
        match entry.event {
            Given => _ = self.open.insert(id, entry.clone()),
            Ended => {
                self.open.remove(&id);
                self.losses.remove(&id);
                self.ended.insert(id);
            }
            Refused | Gap => {}
        }
    }

    /// While an order is in force, the file's modification time shows the next process since when copies are missing.
    fn write(&mut self, path: &Path) -> io::Result<()> {
        if self.unwritten.is_empty() && self.open.is_empty() {
            return Ok(());
        }
        if !path.exists() {
            atomic_file::replace(path, HEADER.as_bytes())?;
        }
        let mut file = File::options().append(true).open(path)?;
        if !self.unwritten.is_empty() {
            file.set_permissions(fs::Permissions::from_mode(0o600))?;
            // The line break comes first, so that it also ends a line that a power cut has torn.
            let lines = self.unwritten.iter().map(|entry| format!("\n{}", serde_json::json!(entry)));
            file.write_all(String::from_iter(lines).as_bytes()).and_then(|()| file.sync_data())?;
            self.unwritten.clear();
        }
        file.set_modified(UNIX_EPOCH + clock::unix())
    }
}

/// Sorts the entries of several members, and keeps the most informative one of each beginning and end.
pub(super) fn merge(mut entries: Vec<InterceptLogEntry>) -> Vec<InterceptLogEntry> {
    entries.sort_by_key(|it| (it.by.is_empty(), it.time_unix_s, it.node));
    let mut seen = BTreeSet::new();
    entries.retain(|it| matches!(it.event, Refused | Gap) || seen.insert((it.event, OrderId::of_entry(it))));
    entries.sort_by_key(|it| (it.time_unix_s, it.given_unix_s, it.event));
    entries
}

fn entry(time_unix_s: u64, event: InterceptEvent, order: &Intercept, text: String) -> InterceptLogEntry {
    let OrderId(id, acct_session_id, given_unix_s) = OrderId::of(order);
    let [user, line] = [&order.user, &order.line].map(|it| names::text(it));
    let device = order.device.clone();
    InterceptLogEntry {
        time_unix_s,
        event,
        id,
        device,
        user,
        line,
        acct_session_id,
        given_unix_s,
        text,
        ..Default::default()
    }
}

/// Skips torn lines.
fn read(path: &Path) -> io::Result<Vec<InterceptLogEntry>> {
    let bytes = match fs::read(path) {
        Err(error) if error.kind() == ErrorKind::NotFound => return Ok(Vec::new()),
        other => other?,
    };
    let mut lines = bytes.split(|byte| *byte == b'\n');
    (lines.next() == Some(HEADER.as_bytes())).ok_or_else(|| io::Error::other("it has an unknown format"))?;
    Ok(lines.filter_map(|line| serde_json::from_slice(line).ok()).collect())
}

fn path(config: &Config) -> PathBuf {
    config.node.data_dir.join(FILE)
}

fn failure_text(config: &Config, error: &io::Error) -> String {
    format!("cannot use the audit log {}: {error}", path(config).display())
}

fn time(unix_s: u64) -> String {
    format_unix_s(unix_s, local_offset)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn stored_log_opens_in_spite_of_a_torn_line_and_is_continued() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join(FILE);
        let stored = r#"HFINTERCEPTS 1
{"time_unix_s":5,"node":1,"event":"given","id":7,"device":"md","user":"ann","line":"","acct_session_id":"","given_unix_s":5,"by":"Unix user root","text":""}
{"time_unix_s":6,"node":1,"event":"given","id":8,"device":"md","user":"bob","line":"","acct_session_id":"A1","given_unix_s":6,"by":"CoA client 10.0.0.5","text":""}
{"time_unix_s":7,"no"#;
        fs::write(&path, stored).unwrap();
        let mut log = AuditLog::default();
        let stopped = log.load(&path).unwrap();
        let order = Intercept { id: 7, given_unix_s: 5, ..Intercept::default() };
        log.record_orders(stopped + 9, &[order], &Deliveries::default(), Some(stopped));
        log.write(&path).unwrap();
        let events = Vec::from_iter(read(&path).unwrap().into_iter().map(|it| (it.id, it.event)));
        assert_eq!(events, [(7, Given), (8, Given), (7, Gap), (8, Ended)]);
    }
}
