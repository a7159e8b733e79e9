//! The *ledger* is a region of shared memory with the traffic counters of all sessions. It outlives the daemon,
//! so that a crash loses no billable traffic. Updates are ordered so that another process can recover the
//! totals even if the daemon is killed in the middle of an update.
//!
//! An account holds the counters of one session. A slot pair is the two XDP map entries, upstream and
//! downstream, in which the kernel counts a session's traffic.
//!
//! ```text
//!   head      version, number of counter lines per account, of XDP slot pairs, and of accounts ever opened
//!   journal   the slot pair whose counts are being moved to its account
//!   owners    one word per XDP slot pair: the account that it belongs to
//!   accounts  one cache line with the accounting ID and the counts of released slots, then its counter lines
//! ```
//!
//! The reader may be a different release, so this is a stored format. Any change must raise [`VERSION`] and
//! keep the old format readable.

use std::sync::atomic::AtomicU64;
use std::sync::atomic::Ordering::{Acquire, Relaxed, Release};
use std::sync::mpsc::{Receiver, Sender, channel};
use std::sync::{Arc, Mutex, PoisonError};

const VERSION: u64 = 1;
const WORDS: usize = 8;

/// Cache line indexes of the sections.
const HEAD: usize = 0;
const JOURNAL: usize = 1;
const OWNERS: usize = 2;
/// Index of the word in the head that holds the number of accounts.
const OPENED: usize = 3;
/// Word offset of the counts in an account's first cache line, in the journal, and in an XDP flow entry.
const COUNTED: usize = 4;
/// Maximum length of an accounting ID in bytes. Holdfast's IDs have 24.
const NAME_OCTETS_MAX: usize = COUNTED * 8;
/// Account and pair indexes are stored plus one, so that zeroed memory means "none".
const NONE: u64 = 0;

/// One cache line of counters. A counter line begins with its [`TrafficCounts`].
#[derive(Debug, Default)]
#[repr(C, align(64))]
pub struct CacheLine(pub [AtomicU64; WORDS]);

/// Upstream packets and bytes, then downstream packets and bytes.
pub type TrafficCounts = [u64; 4];

/// The dimensions that determine a ledger's memory layout.
#[derive(Clone, Copy, Debug)]
pub struct CounterMemoryLayout {
    /// Cache lines per account in which the packet threads count. A reader adds them up.
    pub shards: usize,
    /// Number of XDP slot pairs.
    pub pairs: usize,
}

/// The writing side of the shared-memory counters. It allocates one account per session.
#[derive(Debug)]
pub struct SharedMemoryCounters {
    lines: &'static [CacheLine],
    shape: CounterMemoryLayout,
    /// Returns closed accounts for reuse. This is a channel because a packet thread, which takes no locks,
    /// may drop the last reference to a session.
    close: Sender<usize>,
    closed: Mutex<Receiver<usize>>,
}

/// The counters of one session. They stay readable after the account is dropped, until another session reuses
/// the memory.
#[derive(Debug)]
pub struct SessionCounterBlock {
    shards: &'static [CacheLine],
    ledger: Arc<SharedMemoryCounters>,
}

impl CounterMemoryLayout {
    /// Reads the layout from a ledger's head. Returns `None` if the memory is not a ledger or was written by
    /// a later release.
    pub fn of(lines: &[CacheLine]) -> Option<Self> {
        let [version, shards, pairs, _] = lines.get(HEAD)?.read(0);
        let shape =
            Self { shards: u16::try_from(shards).ok()?.into(), pairs: u32::try_from(pairs).ok()? as usize };
        (version == VERSION && shape.lines(0) <= lines.len()).then_some(shape)
    }

    /// Returns the size in cache lines of a ledger with `accounts` accounts. This is also the offset of the
    /// next account.
    pub fn lines(self, accounts: usize) -> usize {
        OWNERS + self.pairs.div_ceil(WORDS) + accounts * (1 + self.shards)
    }

    fn account(self, lines: &[CacheLine], number: usize) -> Option<&[CacheLine]> {
        lines.get(self.lines(number)..self.lines(number + 1))
    }
}

impl SharedMemoryCounters {
    /// Creates a ledger in zeroed memory, sized with [`CounterMemoryLayout::lines`].
    pub fn new(lines: &'static [CacheLine], shape: CounterMemoryLayout) -> Arc<Self> {
        lines[HEAD].write(0, [VERSION, shape.shards as u64, shape.pairs as u64, 0]);
        let (close, closed) = channel();
        Arc::new(Self { lines, shape, close, closed: Mutex::new(closed) })
    }

    /// Opens an account for the session with this accounting ID. Returns `None` if the ledger is full or the
    /// ID is too long.
    pub fn open(self: &Arc<Self>, name: &str) -> Option<SessionCounterBlock> {
        let name = encode_accounting_id(name)?;
        let closed = self.closed.lock().unwrap_or_else(PoisonError::into_inner);
        let opened = &self.lines[HEAD].0[OPENED];
        let number = closed.try_recv().unwrap_or(opened.load(Relaxed) as usize);
        let lines = self.shape.account(self.lines, number)?;
        // Clear the counts before writing the ID, so that a session is never charged for another's traffic.
        for word in lines.iter().flat_map(|line| &line.0) {
            word.store(0, Release);
        }
        lines[0].write(0, name);
        opened.fetch_max(number as u64 + 1, Release);
        Some(SessionCounterBlock { shards: &lines[1..], ledger: self.clone() })
    }
}

impl SessionCounterBlock {
    /// Returns the counter lines.
    pub fn shards(&self) -> &[CacheLine] {
        self.shards
    }

    /// Assigns a pair of XDP slots, whose counters must be zero, to this session.
    pub(crate) fn begin_pair(&self, pair: u32) {
        owner(self.ledger.lines, pair as usize).store(self.number() as u64 + 1, Release);
    }

    /// Releases a pair of XDP slots. `earlier` is the total of this pair and all previously released ones.
    /// Calls must not overlap, even for different accounts.
    pub(crate) fn end_pair(&self, pair: u32, earlier: TrafficCounts) {
        for (word, value) in self.stores_to_end_pair(pair, earlier) {
            word.store(value, Release);
        }
    }

    fn number(&self) -> usize {
        let SharedMemoryCounters { lines, shape, .. } = *self.ledger;
        let line = (self.shards.as_ptr().addr() - lines.as_ptr().addr()) / size_of::<CacheLine>();
        (line - 1 - shape.lines(0)) / (1 + shape.shards)
    }

    /// Returns the stores that release a pair. Five words must change atomically, so the new values go to the
    /// journal first. While the journal names the pair, a reader uses the journal instead of those words.
    fn stores_to_end_pair(
        &self,
        pair: u32,
        earlier: TrafficCounts,
    ) -> impl Iterator<Item = (&AtomicU64, u64)> {
        let SharedMemoryCounters { lines, shape, .. } = *self.ledger;
        let (journal, account) = (&lines[JOURNAL].0, &lines[shape.lines(self.number())].0);
        let recorded = journal[COUNTED..].iter().zip(earlier);
        recorded
            .chain([(&journal[1], self.number() as u64 + 1), (&journal[0], u64::from(pair) + 1)])
            .chain(account[COUNTED..].iter().zip(earlier))
            .chain([(owner(lines, pair as usize), NONE), (&journal[0], NONE)])
    }
}

impl Drop for SessionCounterBlock {
    fn drop(&mut self) {
        // This cannot fail: the ledger holds the receiver and outlives the account.
        let _ = self.ledger.close.send(self.number());
    }
}

/// Returns the totals per accounting ID from a ledger and its XDP `slots`. Neither may still be updated.
pub fn read(
    shape: CounterMemoryLayout,
    lines: &[CacheLine],
    slots: &[CacheLine],
) -> Vec<(String, TrafficCounts)> {
    let [moved_pair, moved_to, ..] = lines[JOURNAL].read(0);
    let opened = lines[HEAD].0[OPENED].load(Acquire) as usize;
    let of_account = |number: usize| {
        let (first, shards) = shape.account(lines, number)?.split_first()?;
        let is_moved_to = moved_pair != NONE && moved_to == number as u64 + 1;
        let earlier = if is_moved_to { &lines[JOURNAL] } else { first }.read(COUNTED);
        let counts = shards.iter().map(|shard| shard.read(0)).fold(earlier, sum);
        Some((decode_accounting_id(first), counts))
    };
    let mut accounts: Vec<_> = (0..opened).map_while(of_account).collect();
    for (pair, both) in slots.as_chunks::<2>().0.iter().take(shape.pairs).enumerate() {
        let number = (owner(lines, pair).load(Acquire) as usize).checked_sub(1);
        let account = number.and_then(|number| accounts.get_mut(number));
        if let Some((_, counts)) = account.filter(|_| moved_pair != pair as u64 + 1) {
            let (up, down) = (both[0].read(COUNTED), both[1].read(COUNTED));
            *counts = sum(*counts, [up[0], up[1], down[0], down[1]]);
        }
    }
    accounts.retain(|(name, _)| !name.is_empty());
    accounts
}

/// Adds two sets of counts element by element.
pub fn sum(one: TrafficCounts, other: TrafficCounts) -> TrafficCounts {
    std::array::from_fn(|at| one[at].saturating_add(other[at]))
}

impl CacheLine {
    /// Reads four words, starting at `from`.
    pub(crate) fn read(&self, from: usize) -> [u64; 4] {
        std::array::from_fn(|at| self.0[from + at].load(Acquire))
    }

    fn write(&self, from: usize, values: [u64; 4]) {
        for (word, value) in self.0[from..].iter().zip(values) {
            word.store(value, Release);
        }
    }
}

fn owner(lines: &[CacheLine], pair: usize) -> &AtomicU64 {
    &lines[OWNERS + pair / WORDS].0[pair % WORDS]
}

fn encode_accounting_id(name: &str) -> Option<[u64; 4]> {
    let mut octets = [0; NAME_OCTETS_MAX];
    octets.get_mut(..name.len())?.copy_from_slice(name.as_bytes());
    let (words, _) = octets.as_chunks();
    Some(std::array::from_fn(|at| u64::from_le_bytes(words[at])))
}

fn decode_accounting_id(line: &CacheLine) -> String {
    let octets = line.read(0).into_iter().flat_map(u64::to_le_bytes);
    octets.take_while(|octet| *octet != 0).map(char::from).collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::SharedSessionState;
    use crate::sequence::SendSequence;

    const SHAPE: CounterMemoryLayout = CounterMemoryLayout { shards: 2, pairs: 2 };

    fn lines<const N: usize>(words: [[u64; WORDS]; N]) -> [CacheLine; N] {
        words.map(|line| CacheLine(line.map(AtomicU64::new)))
    }

    fn ledger(accounts: usize) -> Arc<SharedMemoryCounters> {
        let lines: Vec<_> = (0..SHAPE.lines(accounts)).map(|_| CacheLine::default()).collect();
        SharedMemoryCounters::new(lines.leak(), SHAPE)
    }

    /// Two XDP slot pairs. The second has counted 1 packet and 10 bytes upstream, and 2 packets and 20 bytes
    /// downstream.
    fn slots() -> [CacheLine; 4] {
        lines([[9; 8], [9; 8], [9, 9, 9, 9, 1, 10, 9, 9], [9, 9, 9, 9, 2, 20, 9, 9]])
    }

    fn recovered_counts(lines: &[CacheLine]) -> Vec<(String, TrafficCounts)> {
        read(CounterMemoryLayout::of(lines).expect("a ledger"), lines, &slots())
    }

    #[test]
    fn counters_are_recovered_from_ledger_format_version_1() {
        let stored = lines([
            [1, 1, 2, 1, 0, 0, 0, 0],
            [0; 8],
            [0, 1, 0, 0, 0, 0, 0, 0],
            [0x6261, 0, 0, 0, 100, 200, 300, 400],
            [1000, 2000, 3000, 4000, 7, 7, 7, 7],
        ]);
        assert_eq!(recovered_counts(&stored), [("ab".to_owned(), [1101, 2210, 3302, 4420])]);
        assert_eq!(recovered_counts(&stored[..4]), []);
        assert!(CounterMemoryLayout::of(&stored[..2]).is_none());
        stored[HEAD].0[0].store(VERSION + 1, Relaxed);
        assert!(CounterMemoryLayout::of(&stored).is_none());
    }

    #[test]
    fn counts_stay_exact_if_killed_at_any_step_of_releasing_slots() {
        let ledger = ledger(1);
        let account = ledger.open("a").expect("room");
        account.end_pair(0, [5; 4]);
        account.begin_pair(1);
        let all = [6, 15, 7, 25];
        for (word, value) in account.stores_to_end_pair(1, all) {
            word.store(value, Relaxed);
            assert_eq!(recovered_counts(ledger.lines), [("a".to_owned(), all)]);
        }
    }

    #[test]
    fn closed_session_counters_stay_readable_until_their_slot_is_reused() {
        let ledger = ledger(1);
        assert!(ledger.open(&"x".repeat(NAME_OCTETS_MAX + 1)).is_none());
        let name = "x".repeat(NAME_OCTETS_MAX);
        let session =
            SharedSessionState::in_ledger(ledger.open(&name).expect("room"), SendSequence::default());
        session.count_received(0, 100);
        session.count_sent(1, 40);
        assert!(ledger.open("b").is_none(), "the ledger is full");
        drop(session);
        assert_eq!(recovered_counts(ledger.lines), [(name, [1, 100, 1, 40])]);
        let _next = ledger.open("b").expect("room");
        assert_eq!(recovered_counts(ledger.lines), [("b".to_owned(), [0; 4])]);
    }
}
