//! The entries in memory, within the limits of age and size. No I/O.

use std::cell::OnceCell;
use std::collections::{BTreeMap, BTreeSet};
use std::ops::Bound::{Excluded, Included, Unbounded};
use std::sync::Arc;

use holdfast_api::TimelineEvent;
use holdfast_config::HistoryConfig;

use super::entry::{Entry, EventId, HOUR_MS, Hour, Sample};
use super::problems::is_end;

/// The maximum number of events with one kind and code in one hour. The first and the last half are kept.
pub(crate) const HOURLY_EVENTS_MAX: usize = 1_000;
/// An upper estimate of a sample's line, which saves encoding every sample at each start.
const SAMPLE_BYTES: usize = 150;
const MINUTE_MS: u64 = 60_000;
const DAY_MS: u64 = 24 * HOUR_MS;

/// The times before which data has expired, in milliseconds since 1970, and the size limit.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Retention {
    pub events_from_ms: u64,
    pub samples_from_ms: u64,
    pub users_from_ms: u64,
    pub bytes_max: usize,
}

/// The content of one hour's file.
#[derive(Debug, Default)]
pub(crate) struct Loaded {
    pub entries: Vec<Entry>,
    pub damaged_lines: u64,
}

#[derive(Debug)]
pub(crate) struct Store {
    retention: Retention,
    /// The entries with their sizes in bytes.
    entries: BTreeMap<EventId, (Arc<Entry>, usize)>,
    /// The result of [`Self::events`], until an event changes.
    events: OnceCell<Arc<[Arc<Entry>]>>,
    /// By kind and code. The samples are one more class.
    classes: BTreeMap<Option<(String, String)>, Class>,
    /// The sum of the digests of each hour's entries.
    digests: BTreeMap<Hour, u64>,
    unsaved: BTreeSet<Hour>,
    dropped: u64,
}

/// Entries that compete for the same space.
#[derive(Debug, Default)]
struct Class {
    ids: BTreeSet<EventId>,
    bytes: usize,
}

impl Retention {
    /// The times advance once per minute. Without a timeline, the overview still needs one day of samples.
    pub(super) fn at(now_ms: u64, config: &HistoryConfig) -> Self {
        let from = |days: u32| match days {
            0 => u64::MAX,
            days => (now_ms - now_ms % MINUTE_MS).saturating_sub(u64::from(days) * DAY_MS),
        };
        Self {
            events_from_ms: from(config.timeline_days),
            samples_from_ms: from(config.timeline_days.max(1)),
            users_from_ms: from(config.days),
            bytes_max: (config.timeline_megabytes as usize) << 20,
        }
    }

    fn keeps(&self, entry: &Entry) -> bool {
        entry.id.at_ms >= entry.event().map_or(self.samples_from_ms, |_| self.events_from_ms)
    }
}

impl Store {
    pub(super) fn new(retention: Retention) -> Self {
        Self {
            retention,
            entries: BTreeMap::new(),
            events: OnceCell::new(),
            classes: BTreeMap::new(),
            digests: BTreeMap::new(),
            unsaved: BTreeSet::new(),
            dropped: 0,
        }
    }

    /// Deletes what the limits no longer allow.
    pub(crate) fn set_retention(&mut self, retention: Retention) {
        if std::mem::replace(&mut self.retention, retention) == retention {
            return;
        }
        let old = self.entries.range(..first_id(retention.events_from_ms));
        let expired = Vec::from_iter(old.filter(|(_, (it, _))| !retention.keeps(it)).map(|(id, _)| *id));
        expired.into_iter().for_each(|id| self.remove(id));
        self.erase_users(|event| event.at_unix_s < retention.users_from_ms / 1_000);
        self.shrink();
    }

    /// Adds an entry, unless it has expired or the store has a copy that is as new.
    pub(super) fn insert(&mut self, mut entry: Entry) {
        let id = entry.id;
        if id.at_ms < self.retention.users_from_ms {
            entry.erase_user();
        }
        if !self.retention.keeps(&entry) || self.get(id).is_some_and(|old| old.revision >= entry.revision) {
            return;
        }
        self.remove(id);
        self.note_change(&entry);
        let (bytes, class) = (
            entry.event().map_or(SAMPLE_BYTES, |_| entry.line().len()),
            self.classes.entry(class_of(&entry)).or_default(),
        );
        class.ids.insert(id);
        class.bytes += bytes;
        let start_ms = id.hour().0 * HOUR_MS;
        let mut of_hour = class.ids.range(first_id(start_ms)..first_id(start_ms.saturating_add(HOUR_MS)));
        // Without its end, a problem would count as open. The number of starts limits that of the ends.
        let is_flood =
            entry.event().is_some_and(|it| !is_end(it)) && of_hour.clone().count() > HOURLY_EVENTS_MAX;
        let surplus = is_flood.then(|| of_hour.nth(HOURLY_EVENTS_MAX / 2).copied()).flatten();
        *self.digests.entry(id.hour()).or_default() += u64::from(entry.digest());
        self.entries.insert(id, (entry.into(), bytes));
        if let Some(id) = surplus {
            self.remove(id);
            self.dropped += 1;
        }
        self.shrink();
    }

    /// Adds the content of a file. The hour counts as saved only if the file has exactly what is kept.
    pub(super) fn load(&mut self, hour: Hour, file: Loaded) {
        let digest: u64 = file.entries.iter().map(|it| u64::from(it.digest())).sum();
        file.entries.into_iter().for_each(|entry| self.insert(entry));
        self.dropped += file.damaged_lines;
        match file.damaged_lines == 0 && self.digests.get(&hour) == Some(&digest) {
            true => self.unsaved.remove(&hour),
            false => self.unsaved.insert(hour),
        };
    }

    /// Erases the subscriber's name from the matching events.
    pub(crate) fn erase_users(&mut self, is_match: impl Fn(&TimelineEvent) -> bool) {
        for entry in self.events().iter() {
            if entry.event().is_some_and(|event| !event.user.is_empty() && is_match(event)) {
                let mut entry = Entry::clone(entry);
                entry.erase_user();
                self.insert(entry);
            }
        }
    }

    pub(super) fn get(&self, id: EventId) -> Option<&Entry> {
        self.entries.get(&id).map(|(entry, _)| &**entry)
    }

    /// Returns all entries that are events, the oldest first.
    pub(super) fn events(&self) -> Arc<[Arc<Entry>]> {
        let all = self.entries.values().map(|(entry, _)| entry);
        let collect = || all.filter(|entry| entry.event().is_some()).cloned().collect();
        self.events.get_or_init(collect).clone()
    }

    /// Returns the samples from a time on, each with its start in seconds.
    pub(super) fn samples(&self, from_s: u64) -> impl Iterator<Item = (u64, Sample)> {
        let entries = self.entries.range(first_id(from_s.saturating_mul(1_000))..);
        entries.filter_map(|(id, (entry, _))| Some((id.at_ms / 1_000, entry.sample()?)))
    }

    /// Returns the entries of an hour that follow `after`, with their sizes.
    pub(crate) fn of_hour(
        &self,
        hour: Hour,
        after: Option<EventId>,
    ) -> impl Iterator<Item = &(Arc<Entry>, usize)> {
        let start = after.map_or(Included(first_id(hour.0.saturating_mul(HOUR_MS))), Excluded);
        let entries = self.entries.range((start, Unbounded));
        entries.take_while(move |(id, _)| id.hour() == hour).map(|(_, entry)| entry)
    }

    pub(super) fn has_expired(&self, hour: Hour) -> bool {
        hour.0 < self.retention.samples_from_ms / HOUR_MS
    }

    pub(super) fn digests(&self) -> &BTreeMap<Hour, u64> {
        &self.digests
    }

    /// The hours whose files are out of date.
    pub(crate) fn unsaved(&mut self) -> &mut BTreeSet<Hour> {
        &mut self.unsaved
    }

    pub(super) fn bytes(&self) -> usize {
        self.classes.values().map(|class| class.bytes).sum()
    }

    /// Returns how many entries were lost to a limit or to damage since the last call.
    pub(crate) fn take_dropped(&mut self) -> u64 {
        std::mem::take(&mut self.dropped)
    }

    /// Deletes the oldest entries of the largest class, so that a flood displaces only itself. Half of the space is
    /// reserved for the samples, which are the largest class in normal operation.
    fn shrink(&mut self) {
        while self.bytes() > self.retention.bytes_max {
            let reserved = self.retention.bytes_max / 2;
            let classes =
                self.classes.iter().filter(|(name, class)| name.is_some() || class.bytes > reserved);
            let largest = classes.map(|(_, class)| class).max_by_key(|class| class.bytes);
            let oldest = largest.and_then(|class| class.ids.first());
            self.remove(*oldest.expect("only entries take space"));
            self.dropped += 1;
        }
    }

    fn remove(&mut self, id: EventId) {
        let Some((entry, bytes)) = self.entries.remove(&id) else {
            return;
        };
        let class = self.classes.get_mut(&class_of(&entry)).expect("each entry is in its class");
        class.ids.remove(&id);
        class.bytes -= bytes;
        let rest = self.digests.remove(&id.hour()).unwrap_or(0) - u64::from(entry.digest());
        self.digests.extend((rest > 0).then_some((id.hour(), rest)));
        self.note_change(&entry);
    }

    fn note_change(&mut self, entry: &Entry) {
        self.unsaved.insert(entry.id.hour());
        if entry.event().is_some() {
            self.events.take();
        }
    }
}

fn class_of(entry: &Entry) -> Option<(String, String)> {
    entry.event().map(|event| (event.kind.clone(), event.code.clone()))
}

const fn first_id(at_ms: u64) -> EventId {
    EventId { at_ms, recorder: 0, serial: 0 }
}
