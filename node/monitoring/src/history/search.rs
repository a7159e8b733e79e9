//! Searches the call history.

mod outages_and_refused_lacs;

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::net::IpAddr;
use std::ops::ControlFlow::{Break, Continue};

use holdfast_api::support::{
    MatchQuality, RecordPrefilter, SearchTermHash, SubscriberKey, SubscriberQuery, disconnect_reasons,
    is_same_user,
};
use tokio::sync::OwnedMutexGuard;

use super::CallRecord;
use super::index::{HistoryBlockIndex, IndexedRecordBlock};

/// A search ends when it has found more subscribers than this.
const SUBSCRIBERS_MAX: usize = 10_000;

/// The calls that match a search text.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct MatchingCalls {
    /// The newest matching calls, newest first.
    pub records: Vec<CallRecord>,
    /// The number of matching calls that are not in `records`.
    pub more: u64,
    /// How many of the newest calls have failed to come online for the same reason.
    pub failed_in_a_row: u64,
    /// The newest call of each subscriber, for at most [`SUBSCRIBERS_MAX`] of them.
    pub subscribers: BTreeMap<SubscriberKey, CallRecord>,
    /// Whether `subscribers` reached its limit. If so, `more` is a lower bound.
    pub has_more_subscribers: bool,
}

impl MatchingCalls {
    /// Adds a record, which must be older than all records added before.
    fn add(&mut self, record: &CallRecord, limit: usize, subscribers_max: usize) {
        let reason = |it: &CallRecord| disconnect_reasons::key(it.why(), &it.detail);
        let is_in_row = self.failed_in_a_row == self.records.len() as u64 + self.more
            && !record.was_online()
            && self.records.first().is_none_or(|newest| reason(newest) == reason(record));
        self.failed_in_a_row += u64::from(is_in_row);
        match self.records.len() < limit {
            true => self.records.push(record.clone()),
            false => self.more += 1,
        }
        let key = record.identity().key();
        if self.subscribers.len() < subscribers_max {
            self.subscribers.entry(key).or_insert_with(|| record.clone());
        } else {
            self.has_more_subscribers |= !self.subscribers.contains_key(&key);
        }
    }
}

/// Exclusive read access to the history. Only one search runs at a time, because a search can occupy a CPU
/// core for seconds. All methods block.
#[derive(Debug)]
pub struct HistoryReader {
    pub(super) index: OwnedMutexGuard<HistoryBlockIndex>,
    /// The current time in milliseconds since 1970, like all times in this module.
    pub(super) now_ms: u64,
    /// Older records have expired, but may still be in their files.
    pub(super) kept_from_ms: u64,
}

impl HistoryReader {
    /// Finds the calls whose match quality is exactly `quality`, and returns the newest `limit` of them.
    pub fn matching(
        &mut self,
        query: &SubscriberQuery,
        quality: MatchQuality,
        limit: usize,
    ) -> io::Result<MatchingCalls> {
        let (lookup, kept_from_ms, mut matches) =
            (query.lookup(quality), self.kept_from_ms, MatchingCalls::default());
        let take = |record: &CallRecord| {
            if record.over_ms >= kept_from_ms && query.matches(&record.identity()) == Some(quality) {
                matches.add(record, limit, query.enough().min(SUBSCRIBERS_MAX));
            }
            if matches.has_more_subscribers { Break(()) } else { Continue(()) }
        };
        if !lookup.is_empty() {
            self.index.read(|block| lookup.includes(&block.terms), query.sieve(), take)?;
        }
        Ok(matches)
    }

    /// Returns the newest call without a user name that came from the same access line as `named`, and after
    /// it.
    pub fn later_unnamed(&mut self, named: &CallRecord) -> io::Result<Option<CallRecord>> {
        let (line, mut later) = (named.line(), None);
        let terms = [SearchTermHash::unnamed(line), SearchTermHash::name(&named.user)];
        let take = |record: &CallRecord| {
            later = (record.user.is_empty() && record.line() == line).then(|| record.clone());
            if later.is_some() || record == named { Break(()) } else { Continue(()) }
        };
        if line.is_known() {
            self.index.read(|block| block.terms.may_contain(&terms), RecordPrefilter::default(), take)?;
        }
        Ok(later)
    }

    /// The time of the oldest call that the asker may see. Reads from the oldest block on, in steps that double.
    pub fn since_ms(&mut self, is_visible: impl Fn(&CallRecord) -> bool) -> io::Result<Option<u64>> {
        let (kept_from_ms, mut starts) = (self.kept_from_ms, Vec::new());
        let note = |block: &IndexedRecordBlock| {
            starts.extend((block.newest_ms >= kept_from_ms).then_some(block.oldest_ms));
            false
        };
        self.each(note, |_| ())?;
        starts.sort_unstable();
        let (mut done, mut since) = (0, None);
        while since.is_none() && done < starts.len() {
            let end = starts.len().min(2 * done + 1);
            self.each(
                |block| (starts[done]..=starts[end - 1]).contains(&block.oldest_ms),
                |record| {
                    if since.is_none_or(|since| record.over_ms < since) && is_visible(record) {
                        since = Some(record.over_ms);
                    }
                },
            )?;
            done = end;
        }
        Ok(since)
    }

    /// Calls `take` with every call that had this address in one of its networks, the newest first.
    pub fn of_address(&mut self, address: IpAddr, mut take: impl FnMut(&CallRecord)) -> io::Result<()> {
        self.each(
            |block| block.may_contain_address(address),
            |record| {
                if record.networks().any(|net| net.contains(&address)) {
                    take(record);
                }
            },
        )
    }

    /// All calls of a user, the newest first.
    pub fn of_user(&mut self, user: &[u8]) -> io::Result<Vec<CallRecord>> {
        let (mut calls, mut terms, mut records) =
            (UserCalls::new(user), vec![SearchTermHash::name(user)], Vec::new());
        let learn = |record: &CallRecord| {
            calls.learn(record);
            Continue(())
        };
        self.index.read(|block| block.terms.may_contain(&terms), RecordPrefilter::default(), learn)?;
        terms.extend(
            calls.lines.iter().flatten().filter(|id| !id.is_empty()).map(|id| SearchTermHash::whole(id)),
        );
        self.each(
            |block| block.terms.may_contain(&terms),
            |record| records.extend(calls.includes(record).then(|| record.clone())),
        )?;
        Ok(records)
    }

    /// Calls `take` with the calls in the wanted blocks that have not expired.
    fn each(
        &mut self,
        is_wanted: impl FnMut(&IndexedRecordBlock) -> bool,
        mut take: impl FnMut(&CallRecord),
    ) -> io::Result<()> {
        self.index.read(is_wanted, RecordPrefilter::default(), |record| {
            if record.over_ms >= self.kept_from_ms {
                take(record);
            }
            Continue(())
        })
    }
}

/// Recognizes the calls of a user: those with the user's name, and those without a name from the user's access lines.
pub(super) struct UserCalls<'a> {
    user: &'a [u8],
    /// The calling number, circuit ID and remote ID of each line.
    lines: BTreeSet<[Vec<u8>; 3]>,
}

impl<'a> UserCalls<'a> {
    pub(super) fn new(user: &'a [u8]) -> Self {
        Self { user, lines: BTreeSet::new() }
    }

    /// Must have seen all calls with the user's name before [`Self::includes`] is asked.
    pub(super) fn learn(&mut self, record: &CallRecord) {
        if is_same_user(self.user, &record.user) && record.line().is_known() {
            self.lines.insert(record.line().all().map(<[u8]>::to_vec));
        }
    }

    pub(super) fn includes(&self, record: &CallRecord) -> bool {
        match (&record.user[..], &record.calling_number[..]) {
            ([], []) => self.lines.contains(&record.line().all().map(<[u8]>::to_vec)),
            ([], number) => {
                let mut from_number = self.lines.range([number.to_vec(), Vec::new(), Vec::new()]..);
                from_number.next().is_some_and(|[known, ..]| known == number)
            }
            (name, _) => is_same_user(self.user, name),
        }
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use holdfast_cluster::records::Why;

    use super::super::HistoryFiles;
    use super::*;

    fn reader(records: &[CallRecord]) -> (tempfile::TempDir, HistoryReader) {
        let dir = tempfile::tempdir().expect("a directory");
        HistoryFiles::open(dir.path()).and_then(|mut disk| disk.append(records)).expect("room");
        let index = Arc::new(tokio::sync::Mutex::new(HistoryBlockIndex::new(dir.path().into())));
        let reader =
            HistoryReader { index: index.try_lock_owned().expect("not in use"), now_ms: 0, kept_from_ms: 0 };
        (dir, reader)
    }

    fn call(over_ms: u64, user: &str, calling_number: &str) -> CallRecord {
        CallRecord {
            over_ms,
            user: user.into(),
            calling_number: calling_number.into(),
            ..CallRecord::default()
        }
    }

    #[test]
    fn call_is_found_by_each_searchable_field() {
        let record = CallRecord {
            user: b"Ada@isp.example".to_vec(),
            calling_number: b"+49 30 1234567".to_vec(),
            circuit_id: b"olt-3 pon 1/2".to_vec(),
            remote_id: b"DEU.X.77".to_vec(),
            lac: b"bng-7".to_vec(),
            lac_address: vec![10, 0, 0, 7],
            address: vec![100, 64, 0, 9],
            delegated_prefix: [&[0x20, 1, 0xd, 0xb8][..], &[0; 12], &[48]].concat(),
            ..CallRecord::default()
        };
        let (_dir, mut reader) = reader(&[record]);
        let mut is_found = |query: &str| {
            let query = query.parse().expect("a search text");
            let mut found =
                MatchQuality::BEST_FIRST.into_iter().map(|quality| reader.matching(&query, quality, 1));
            found.any(|found| !found.expect("readable").records.is_empty())
        };
        for query in [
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
            assert!(is_found(query), "{query}");
        }
        for query in ["adam", "100.64.0.8", "2001:db8:1::1", "7654321"] {
            assert!(!is_found(query), "{query}");
        }
    }

    #[test]
    fn search_for_whole_user_names_does_not_count_substring_matches() {
        let (_dir, mut reader) =
            reader(&["ANN@a", "ann@b", "hannah", "ann@a", "joanna"].map(|user| call(1, user, "")));
        let matches =
            reader.matching(&"ann".parse().expect("a text"), MatchQuality::Whole, 2).expect("readable");
        let users = Vec::from_iter(matches.subscribers.values().map(|record| &record.user[..]));
        assert_eq!(users, [b"ann@a", b"ann@b"]);
        assert_eq!((matches.records.len(), matches.more), (2, 1));
    }

    #[test]
    fn time_queries_span_blocks_and_skip_expired_records() {
        let mut calls =
            Vec::from_iter((0..20_000).map(|number| call(number * 1_000, &format!("user{number}"), "")));
        (calls[100].lac, calls[19_000].lac) = ("old".into(), "new".into());
        (calls[100].why, calls[19_000].why) = (Why::LacSecret.into(), Why::LacUnknown.into());
        let (_dir, mut reader) = reader(&calls);
        (reader.now_ms, reader.kept_from_ms) = (20_000_000, 5_500);
        assert_eq!(reader.since_ms(|_| true).expect("readable"), Some(6_000));
        let is_refused = |call: &CallRecord| call.why() == Why::LacUnknown;
        assert_eq!(reader.since_ms(is_refused).expect("readable"), Some(calls[19_000].over_ms));
        assert_eq!(reader.since_ms(|_| false).expect("readable"), None);
        assert_eq!(reader.turned_away().expect("readable"), [calls[19_000].clone()]);
        for call in calls[1_000..4_000].iter().step_by(100) {
            assert_eq!(reader.together(call).expect("readable"), 121);
        }
        let expired = reader.matching(&"user5".parse().expect("a text"), MatchQuality::Name, 1);
        assert_eq!(expired.expect("readable"), MatchingCalls::default());
    }

    /// Enough for many blocks, so that a call is found only if the index has it.
    fn among_others(calls: &[CallRecord]) -> (tempfile::TempDir, HistoryReader) {
        let others =
            |from: u64| (from..from + 3_000).map(|number| call(number, &format!("user{number}"), "9"));
        reader(&Vec::from_iter(
            calls.iter().zip(0..).flat_map(|(it, at)| others(at * 3_000).chain([it.clone()])),
        ))
    }

    #[test]
    fn address_is_found_in_every_kind_of_network() {
        let prefix =
            |third: u8, length: u8| [&[0x20, 1, 0xd, 0xb8, 0, third][..], &[0; 10], &[length]].concat();
        let calls = [
            CallRecord { address: vec![192, 0, 2, 9], ..call(1, "host", "") },
            CallRecord { routes: vec![vec![192, 0, 2, 8, 29]], ..call(2, "route", "") },
            CallRecord { link_prefix: prefix(1, 64), ..call(3, "link", "") },
            CallRecord { delegated_prefix: prefix(2, 48), routes: vec![prefix(3, 56)], ..call(4, "lan", "") },
        ];
        let (_dir, mut reader) = among_others(&calls);
        for (address, holders) in [
            ("192.0.2.9", &[1, 0][..]),
            ("192.0.2.15", &[1]),
            ("192.0.2.16", &[]),
            ("2001:db8:1::7", &[2]),
            ("2001:db8:2:ffff::", &[3]),
            ("2001:db8:3:ff::1", &[3]),
            ("2001:db8:3:100::", &[]),
        ] {
            let mut found = Vec::new();
            reader.of_address(address.parse().unwrap(), |it| found.push(it.clone())).unwrap();
            assert!(found.iter().eq(holders.iter().map(|at| &calls[*at])), "{address}: {found:?}");
        }
    }

    #[test]
    fn calls_of_a_user_include_the_unnamed_ones_of_the_same_lines() {
        let on_port = |call: CallRecord| CallRecord { circuit_id: b"port 7".to_vec(), ..call };
        let own =
            [call(1, "", "1"), call(2, "Äda", "1"), on_port(call(3, "äDA", "")), on_port(call(4, "", ""))];
        let foreign = [call(5, "", "2"), call(6, "ben", "1"), call(7, "", ""), on_port(call(8, "", "3"))];
        let (_dir, mut reader) = among_others(&[own.clone(), foreign].concat());
        assert!(reader.of_user("äda".as_bytes()).unwrap().iter().eq(own.iter().rev()));
    }

    #[test]
    fn later_call_without_user_name_is_found_by_its_calling_number() {
        let calls =
            [call(1, "", "1"), call(1, "ada", "1"), call(2, "ben", "2"), call(3, "", "2"), call(4, "", "3")];
        let (_dir, mut reader) = reader(&calls);
        assert_eq!(reader.later_unnamed(&calls[1]).expect("readable"), None);
        assert_eq!(reader.later_unnamed(&calls[2]).expect("readable").as_ref(), Some(&calls[3]));
    }
}
