//! Searches the call history.

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::path::Path;
use std::time::Duration;

use holdfast_cluster::records::Why;

use super::{Record, disk};
use crate::support::{Key, Match, Who, is_same_user};

/// The calls that match best.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Matches {
    /// How well they match; `None`: there are none.
    pub quality: Option<Match>,
    /// The newest ones, newest first.
    pub records: Vec<Record>,
    /// How many more there are.
    pub more: u64,
    /// The newest call of each subscriber, for at most [`SUBSCRIBERS_MAX`] of them.
    pub subscribers: BTreeMap<Key, Record>,
    /// Whether there are more subscribers than that.
    pub has_more_subscribers: bool,
    /// A call from the line of the newest match that came after it and sent no user name.
    pub later: Option<Record>,
}

/// The result of a search.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Found {
    pub matches: Matches,
    /// Since when there are any, in milliseconds since 1970.
    pub since_ms: Option<u64>,
    /// LACs that were turned away lately, each once, the newest first.
    pub turned_away: Vec<Record>,
}

impl Matches {
    /// Takes a record that is older than all before it. `unnamed` has the newest call without a user name of each line so far.
    fn add(&mut self, quality: Match, record: &Record, limit: usize, unnamed: &BTreeMap<Key, Record>) {
        if Some(quality) < self.quality {
            return;
        }
        if Some(quality) > self.quality {
            *self = Self {
                quality: Some(quality),
                later: unnamed.get(&record.line().key()).cloned(),
                ..Self::default()
            };
        }
        match self.records.len() < limit {
            true => self.records.push(record.clone()),
            false => self.more += 1,
        }
        let key = record.identity().key();
        if self.subscribers.len() < SUBSCRIBERS_MAX {
            self.subscribers.entry(key).or_insert_with(|| record.clone());
        } else {
            self.has_more_subscribers |= !self.subscribers.contains_key(&key);
        }
    }
}

impl Found {
    fn note_turned_away(&mut self, record: &Record) {
        let is_lac = matches!(record.why(), Why::LacUnknown | Why::LacSecret);
        let is_known =
            |known: &Record| (&known.lac_address, &known.lac) == (&record.lac_address, &record.lac);
        if is_lac && self.turned_away.len() < LACS_MAX && !self.turned_away.iter().any(is_known) {
            self.turned_away.push(record.clone());
        }
    }
}

/// How far apart the ends of one failure are.
const TOGETHER_MS: u64 = 60_000;
/// What is lately.
const LATELY: Duration = Duration::from_secs(3_600);
/// Of so many LACs it is told.
const LACS_MAX: usize = 5;
/// Subscribers, and lines with calls without a user name, that one search keeps apart.
const SUBSCRIBERS_MAX: usize = 10_000;

/// Looks through all files for at most `limit` records since `oldest`, by wall time.
pub fn search(folder: &Path, who: &Who, limit: usize, oldest: Duration, now: Duration) -> io::Result<Found> {
    let mut found = Found::default();
    let mut unnamed = BTreeMap::new();
    disk::newest_first(folder, |record| {
        let over = Duration::from_millis(record.over_ms);
        // Older records may still be followed by newer ones, if the clock was stepped.
        if over < oldest {
            return true;
        }
        found.since_ms = Some(record.over_ms);
        if over + LATELY >= now {
            found.note_turned_away(record);
        }
        if let Some(quality) = who.matches(&record.identity()) {
            found.matches.add(quality, record, limit, &unnamed);
        }
        if record.user.is_empty() && record.line().is_known() && unnamed.len() < SUBSCRIBERS_MAX {
            unnamed
                .entry(record.line().key())
                .or_insert_with(|| record.clone());
        }
        true
    })?;
    Ok(found)
}

/// Recognises the calls of a user: those with the user's name, and those without a name from the user's lines.
pub fn of_user(folder: &Path, user: &[u8]) -> io::Result<impl Fn(&Record) -> bool + use<>> {
    let user = user.to_vec();
    let (mut numbers, mut lines) = (BTreeSet::new(), BTreeSet::new());
    disk::newest_first(folder, |record| {
        if is_same_user(&user, &record.user) && record.line().is_known() {
            numbers.insert(record.calling_number.clone());
            lines.insert(record.line().key());
        }
        true
    })?;
    Ok(
        move |record: &Record| match (&record.user[..], &record.calling_number[..]) {
            ([], []) => lines.contains(&record.line().key()),
            ([], number) => numbers.contains(number),
            (name, _) => is_same_user(&user, name),
        },
    )
}

/// How many lines of its LAC were lost for the same reason within a minute of it, itself among them.
pub fn together(folder: &Path, with: &Record) -> io::Result<u64> {
    let mut count = 0;
    let is_same = |record: &Record| {
        record.why == with.why
            && record.lac_address == with.lac_address
            && record.lac == with.lac
            && record.was_online() == with.was_online()
    };
    disk::newest_first(folder, |record| {
        let is_near = record.over_ms.abs_diff(with.over_ms) <= TOGETHER_MS;
        count += u64::from(is_near && is_same(record));
        record.over_ms + TOGETHER_MS >= with.over_ms
    })?;
    Ok(count)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_call_is_found_by_any_part_of_what_is_known_about_it() {
        let record = Record {
            user: b"Ada@isp.example".to_vec(),
            calling_number: b"+49 30 1234567".to_vec(),
            circuit_id: b"olt-3 pon 1/2".to_vec(),
            remote_id: b"DEU.X.77".to_vec(),
            lac: b"bng-7".to_vec(),
            lac_address: vec![10, 0, 0, 7],
            address: vec![100, 64, 0, 9],
            delegated_prefix: [&[0x20, 1, 0xd, 0xb8][..], &[0; 12], &[48]].concat(),
            ..Record::default()
        };
        let is_found = |who: &str| {
            who.parse::<Who>()
                .expect("a search text")
                .matches(&record.identity())
                .is_some()
        };
        for who in [
            "ada@",
            "ADA",
            "1234567",
            "olt-3 pon 1/2",
            "deu.x.77",
            "bng-7",
            "100.64.0.9",
            "100.64.0.0/16",
            "2001:db8::1",
            "10.0.0.7",
        ] {
            assert!(is_found(who), "{who}");
        }
        for who in ["adam", "100.64.0.8", "2001:db8:1::1", "7654321"] {
            assert!(!is_found(who), "{who}");
        }
    }

    #[test]
    fn only_the_best_matches_are_kept_whichever_come_first() {
        let who: Who = "ann".parse().expect("a search text");
        let mut matches = Matches::default();
        for user in ["joanna", "ann@a", "hannah", "ann@b", "ANN@a"] {
            let record = Record {
                user: user.into(),
                ..Record::default()
            };
            let quality = who.matches(&record.identity()).expect("it matches");
            matches.add(quality, &record, 2, &BTreeMap::new());
        }
        let users: Vec<_> = matches
            .subscribers
            .values()
            .map(|record| &record.user[..])
            .collect();
        assert_eq!(users, [b"ann@a", b"ann@b"]);
        assert_eq!((matches.records.len(), matches.more), (2, 1));
    }
}
