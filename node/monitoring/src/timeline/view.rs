//! Answers queries: shows each event once, and adds up the members' samples. No I/O.

use std::collections::BTreeMap;
use std::sync::Arc;

use holdfast_api::EventKind::{MassDisconnect, ProblemDismissed, ProblemRaised};
use holdfast_api::{ApiError, EventKind, TimelineEvent, TimelineQuery, TimelineReport, TimelineSample};
use holdfast_telemetry::names;

use super::entry::{CLOCK_AHEAD_MAX_MS, Entry, SAMPLE_S, Sample};
use super::problems::{identity, is_end};
use super::store::Store;

/// Members' records of a mass disconnect are the same event if they are at most this far apart.
const CLOCK_SKEW_S: u64 = 5;
/// A longer period has longer samples, so that a report has about this many at most.
const SAMPLES_MAX: u64 = 1_000;

/// What a query needs from the store, so that the store is not locked while the answer is built.
#[derive(Debug)]
pub(super) struct Snapshot {
    entries: Arc<[Arc<Entry>]>,
    samples: Vec<(u64, Sample)>,
}

/// An event, combined from the records of all members.
#[derive(Debug)]
pub(crate) struct Shown<'a> {
    at_s: u64,
    until_s: Option<u64>,
    /// The record with the most subscribers.
    pub event: &'a TimelineEvent,
}

impl Snapshot {
    pub(super) fn of(store: &Store, query: &TimelineQuery) -> Self {
        let samples = store.samples(query.since_unix_s / SAMPLE_S * SAMPLE_S);
        let is_wanted = |at_s| query.samples && query.until_unix_s.is_none_or(|until_s| at_s <= until_s);
        Self { entries: store.events(), samples: samples.take_while(|(at_s, _)| is_wanted(*at_s)).collect() }
    }

    pub(super) fn report(&self, now_unix_s: u64, query: &TimelineQuery) -> Result<TimelineReport, ApiError> {
        let until_s = query.until_unix_s.unwrap_or(now_unix_s + CLOCK_AHEAD_MAX_MS / 1_000);
        let mut shown = distinct(&self.entries);
        check(query, &shown).map_err(ApiError::bad_request)?;
        shown.retain(|it| {
            let open_end_s = if it.event.is(ProblemRaised) { now_unix_s.max(it.at_s) } else { it.at_s };
            it.until_s.unwrap_or(open_end_s) >= query.since_unix_s
                && it.at_s <= until_s
                && (query.kinds.is_empty() || query.kinds.iter().any(|kind| selects(kind, &it.event.kind)))
        });
        let more = shown.len().saturating_sub(query.limit.unwrap_or(TimelineQuery::LIMIT_DEFAULT));
        let end = self.samples.partition_point(|(at_s, _)| *at_s <= until_s);
        let (sample_seconds, samples) = combine(&self.samples[..end]);
        Ok(TimelineReport {
            now_unix_s,
            events: shown[more..].iter().map(Shown::to_event).collect(),
            events_more: more as u64,
            sample_seconds,
            samples,
            warnings: Vec::new(),
        })
    }
}

impl<'a> Shown<'a> {
    pub(crate) fn to_event(&self) -> TimelineEvent {
        TimelineEvent { at_unix_s: self.at_s, until_unix_s: self.until_s, ..self.event.clone() }
    }

    fn merge(&mut self, other: &'a TimelineEvent) {
        self.until_s = self.until_s.max(other.until_unix_s);
        if other.subscribers > self.event.subscribers {
            self.event = other;
        }
    }
}

/// Merges what several members have recorded, and gives each raised problem its end.
pub(super) fn distinct(entries: &[Arc<Entry>]) -> Vec<Shown<'_>> {
    let (mut shown, mut latest) = (Vec::<Shown<'_>>::new(), BTreeMap::<_, usize>::new());
    for event in entries.iter().filter_map(|entry| entry.event()) {
        let (at_s, is_mass) = (event.at_unix_s, event.is(MassDisconnect));
        if is_mass || event.is(ProblemRaised) || is_end(event) {
            let key = (is_mass, identity(event));
            if let Some(last) = latest.get(&key).map(|index| &mut shown[*index]) {
                let is_repeated = match is_mass {
                    true => Some(at_s.saturating_sub(CLOCK_SKEW_S)) <= last.until_s,
                    false => is_end(event) == is_end(last.event) && !event.is(ProblemDismissed),
                };
                if is_repeated {
                    last.merge(event);
                    continue;
                }
                if last.event.is(ProblemRaised) {
                    last.until_s = Some(at_s);
                }
            }
            latest.insert(key, shown.len());
        }
        shown.push(Shown { at_s, until_s: event.until_unix_s, event });
    }
    shown
}

fn selects(wanted: &str, kind: &str) -> bool {
    kind.strip_prefix(wanted).is_some_and(|rest| rest.is_empty() || rest.starts_with('_'))
}

/// A misspelt kind is an error, because an empty answer would say that nothing has happened.
fn check(query: &TimelineQuery, shown: &[Shown<'_>]) -> Result<(), String> {
    let known = || EventKind::NAMES.iter().copied().chain(shown.iter().map(|it| &*it.event.kind));
    if let Some(kind) = query.kinds.iter().find(|wanted| !known().any(|kind| selects(wanted, kind))) {
        let (kind, all) = (names::printable(kind), EventKind::NAMES.join(", "));
        return Err(format!("\"{kind}\" is not a kind of event; use problem, {all}"));
    }
    if query.until_unix_s.is_some_and(|until_s| until_s < query.since_unix_s) {
        return Err("the period ends before it begins; check both times and their dates".to_owned());
    }
    match query.limit {
        None | Some(1..=TimelineQuery::LIMIT_MAX) => Ok(()),
        Some(_) => Err(format!("the limit must be from 1 to {}", TimelineQuery::LIMIT_MAX)),
    }
}

/// Returns the length of the combined samples in seconds, and those samples.
fn combine(samples: &[(u64, Sample)]) -> (u64, Vec<TimelineSample>) {
    let span_s = samples.first().zip(samples.last()).map_or(0, |(first, last)| last.0 - first.0);
    let width_s = (span_s / SAMPLE_S / SAMPLES_MAX + 1) * SAMPLE_S;
    let combined = |part: &[(u64, Sample)]| {
        let times = part.chunk_by(|one, next| one.0 == next.0);
        let of_cluster = times.filter_map(|nodes| nodes.iter().map(|it| it.1).reduce(Sample::beside));
        let all = of_cluster.reduce(Sample::then).unwrap_or_default();
        let [down, up] =
            all.bytes.map(|bytes| (u128::from(bytes) * 8_000 / u128::from(all.ms.max(1_000))) as u64);
        TimelineSample {
            from_unix_s: part[0].0 / width_s * width_s,
            sessions_min: all.sessions[0],
            sessions_max: all.sessions[1],
            down_bits_per_second: down,
            up_bits_per_second: up,
        }
    };
    (width_s, samples.chunk_by(|one, next| one.0 / width_s == next.0 / width_s).map(combined).collect())
}
