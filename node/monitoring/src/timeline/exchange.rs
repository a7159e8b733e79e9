//! Copies entries between members. No I/O.
//!
//! A member sends each new entry to the others, and periodically a digest of each hour. A member whose digest differs
//! fetches that hour, one page at a time. That repairs lost messages, and fills a new or returning member.

use std::collections::BTreeMap;
use std::time::Duration;

use serde::{Deserialize, Serialize};

use super::entry::{Entry, EventId, Hour};
use super::store::Store;

/// A page ends with the entry that exceeds this size. With the largest entry, it still fits into a frame.
const PAGE_BYTES: usize = 32_000;
const DIGESTS_PER_MESSAGE: usize = 2_000;
/// After this time without a page, the request or its reply was lost.
const FETCH_TIMEOUT: Duration = Duration::from_secs(3);

#[derive(Clone, Debug, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(super) enum Message {
    New(Entry),
    /// Asks for the digests.
    Hello,
    Digests(Vec<(Hour, u64)>),
    Fetch(Cursor),
    Page {
        of: Cursor,
        entries: Vec<Entry>,
        is_last: bool,
    },
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Cursor {
    hour: Hour,
    /// The digest that has caused the fetch.
    digest: u64,
    after: Option<EventId>,
}

/// The state of the exchange with one other member.
#[derive(Debug, Default)]
pub(crate) struct Exchange {
    wanted: BTreeMap<Hour, u64>,
    /// The digests that were fetched and still differ, for example because this node has a lower size limit.
    fetched: BTreeMap<Hour, u64>,
    /// The unanswered request, and when it was sent.
    pending: Option<(Cursor, Duration)>,
}

impl Exchange {
    /// Returns the replies.
    pub(super) fn handle_input(
        &mut self,
        now: Duration,
        store: &mut Store,
        message: Message,
    ) -> Vec<Message> {
        match message {
            Message::New(entry) => store.insert(entry),
            Message::Hello => return digests(store),
            Message::Fetch(cursor) => return vec![page(store, cursor)],
            Message::Digests(theirs) => self.wanted.extend(theirs),
            Message::Page { of, entries, is_last } => {
                let after = entries.last().map(|entry| entry.id);
                entries.into_iter().for_each(|entry| store.insert(entry));
                if self.pending.take_if(|(cursor, _)| *cursor == of).is_some() {
                    if !is_last {
                        return vec![self.fetch(now, Cursor { after, ..of })];
                    }
                    self.note_fetched(store, of);
                }
            }
        }
        Vec::from_iter(self.fetch_next(now, store))
    }

    fn note_fetched(&mut self, store: &Store, Cursor { hour, digest, .. }: Cursor) {
        /// More hours than the longest retention has.
        const HOURS_MAX: usize = 10_000;
        if store.digests().get(&hour) != Some(&digest) {
            self.fetched.insert(hour, digest);
        }
        if self.fetched.len() > HOURS_MAX {
            self.fetched.pop_first();
        }
    }

    /// The newest hour comes first, so that a node learns the end of a problem before its start.
    fn fetch_next(&mut self, now: Duration, store: &Store) -> Option<Message> {
        if self.pending.is_some_and(|(_, sent)| now < sent + FETCH_TIMEOUT) {
            return None;
        }
        let (hour, digest) = std::iter::from_fn(|| self.wanted.pop_last()).find(|(hour, digest)| {
            [store.digests(), &self.fetched].iter().all(|it| it.get(hour) != Some(digest))
        })?;
        Some(self.fetch(now, Cursor { hour, digest, after: None }))
    }

    fn fetch(&mut self, now: Duration, cursor: Cursor) -> Message {
        self.pending = Some((cursor, now));
        Message::Fetch(cursor)
    }
}

fn digests(store: &Store) -> Vec<Message> {
    let all = Vec::from_iter(store.digests().iter().map(|(hour, digest)| (*hour, *digest)));
    all.rchunks(DIGESTS_PER_MESSAGE).map(|part| Message::Digests(part.to_vec())).collect()
}

fn page(store: &Store, of: Cursor) -> Message {
    let (mut rest, mut entries, mut size) = (store.of_hour(of.hour, of.after), Vec::new(), 0);
    while size < PAGE_BYTES
        && let Some((entry, bytes)) = rest.next()
    {
        entries.push(Entry::clone(entry));
        size += bytes;
    }
    Message::Page { of, entries, is_last: rest.next().is_none() }
}
