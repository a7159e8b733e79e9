//! Counters of the packet path: totals per shard and per session.
//!
//! Every counter has one writer, the shard it belongs to: it is loaded, added to and stored without a locked
//! instruction. Only some drop counters of a session are shared. Readers on other threads add up the shards; a sum may be a few packets old but never decreases.

mod fast;
mod shard;

use std::hint::black_box;
use std::net::{IpAddr, Ipv4Addr};
use std::sync::atomic::{AtomicBool, AtomicU16, AtomicU32, AtomicU64, Ordering::Relaxed};
use std::sync::{Arc, LazyLock, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use arc_swap::ArcSwap;
use holdfast_protocol::{SessionId, SessionIds, TunnelId};

use self::fast::{Counted, Fast};
pub use self::fast::{FastSlot, FastSlots};
pub use self::shard::{ShardCounters, ShardTotals};
use super::drop_reason::DropReason;
use super::ledger::{self, Account, CacheLine};
use super::path::UNLIMITED;
use super::probe::{Meter, Plan};
use super::rate::{Aggregates, Buckets, Direction};
use super::sequence::SendSequence;

/// How many drop reasons of a session, from the first, fit into a shard's cache line. All shards share one counter for
/// each of the others.
const DROPS_IN_LINE: usize = DropReason::TooBig as usize + 1;

/// Adds to a counter of which the caller is the only writer.
fn add(counter: &AtomicU64, amount: u64) {
    counter.store(counter.load(Relaxed).wrapping_add(amount), Relaxed);
}

/// "Nothing was received yet" where a time is noted in milliseconds since boot.
const NEVER: u64 = 0;

fn since_boot(noted_ms: u64) -> Option<Duration> {
    (noted_ms != NEVER).then(|| Duration::from_millis(noted_ms))
}

/// Where shards count for one session. Each has a cache line of its own, so that they do not fight over it: its [`ledger::Counts`], then drops, two
/// reasons a word, which stop at 2^32 - 1.
#[derive(Debug)]
enum Lines {
    Own(Box<[CacheLine]>),
    InLedger(Account),
}

/// Words of such a line.
const RECEIVED: usize = 0;
const SENT: usize = 2;
const DROPS: usize = 4;
const _: () = assert!(DROPS + DROPS_IN_LINE.div_ceil(2) <= size_of::<CacheLine>() / size_of::<u64>());

impl Lines {
    fn all(&self) -> &[CacheLine] {
        match self {
            Self::Own(lines) => lines,
            Self::InLedger(account) => account.shards(),
        }
    }

    fn count(&self, shard: usize, direction: usize, octets: usize) {
        let CacheLine(words) = &self.all()[shard];
        add(&words[direction], 1);
        add(&words[direction + 1], octets as u64);
    }
}

/// The word that counts drops of a reason, and the bit at which they begin.
fn drops_in(line: &CacheLine, reason: usize) -> (&AtomicU64, usize) {
    (&line.0[DROPS + reason / 2], reason % 2 * 32)
}

/// Totals of one session since its forwarding entry was made. Octets are those of the IP packets, so that they do not
/// depend on the encapsulation; PPP control frames are not counted. What the kernel refuses in the end (counted by the shard as
/// `tun_refused`, `outer_too_big` or `send_failed`) is among them.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct SessionTotals {
    /// From the subscriber.
    pub received_packets: u64,
    /// From the subscriber.
    pub received_octets: u64,
    /// To the subscriber.
    pub sent_packets: u64,
    /// To the subscriber.
    pub sent_octets: u64,
    /// Drops by `DropReason as usize`, of the first [`DropReason::OF_SESSIONS`].
    pub drops: [u64; DropReason::OF_SESSIONS],
}

impl SessionTotals {
    /// How many packets of the session were dropped for `reason`.
    pub fn dropped(&self, reason: DropReason) -> u64 {
        self.drops.get(reason as usize).copied().unwrap_or(0)
    }
}

// With the counts of its `Arc`, it fills a size class of the allocator. The next class is 64 bytes larger.
const _: () = assert!(size_of::<SessionShared>() <= 448 - 2 * size_of::<usize>());

/// Shared, to save each session an allocation.
static NO_NAME_SERVERS: LazyLock<Arc<Vec<IpAddr>>> = LazyLock::new(Arc::default);

/// The part of a session that its actor and all shards see: counters and the send sequence.
///
/// In this order in memory: each packet from the subscriber looks at the first fields, which are side by side.
#[derive(Debug)]
#[repr(C)]
pub struct SessionShared {
    shards: Lines,
    /// Written by the shard of the session's tunnel alone.
    last_received_ms: AtomicU64,
    /// See [`crate::TableUpdate::Onward`]: tunnel and session id in one, 0 for `None`.
    onward: AtomicU32,
    /// See [`crate::SessionEntry::mtu`]: kept here, where no packet looks.
    takes: AtomicU16,
    /// See [`SessionShared::set_line`].
    is_line: AtomicBool,
    /// See [`SessionShared::join`]. It saves other sessions a look at `buckets`.
    has_joined: AtomicBool,
    /// Ours in the first half, the far end's in the second; 0.0.0.0 is none.
    ends: AtomicU64,
    /// Ns of the data messages that we send, if the session is sequenced.
    pub sequence: SendSequence,
    /// What is left of the session's rates.
    pub buckets: Buckets,
    /// See [`crate::SessionEntry::interface_id`]: seldom asked for, so it has no room in each shard's table.
    interface_id: AtomicU64,
    /// See [`crate::SessionEntry::name_servers`]; the same.
    name_servers: ArcSwap<Vec<IpAddr>>,
    fast: Mutex<Fast>,
    /// Drops for the reasons that do not fit into the shards' lines. They stop at 2^32 - 1.
    more_drops: [AtomicU32; DropReason::OF_SESSIONS - DROPS_IN_LINE],
    /// Loss, latency and traffic that have not been recorded yet.
    pub meter: Meter,
}

impl SessionShared {
    /// For a session forwarded by `shards` shards, all of the node's. `sequence` holds the Ns that are committed for this node's use; see
    /// [`SendSequence::new`].
    pub fn new(shards: usize, sequence: SendSequence) -> Self {
        let lines = (0..shards).map(|_| CacheLine::default()).collect();
        Self::with(Lines::Own(lines), sequence)
    }

    /// The same with counters that outlive the process.
    pub fn in_ledger(account: Account, sequence: SendSequence) -> Self {
        Self::with(Lines::InLedger(account), sequence)
    }

    fn with(shards: Lines, sequence: SendSequence) -> Self {
        Self {
            shards,
            last_received_ms: AtomicU64::new(NEVER),
            onward: AtomicU32::new(0),
            takes: AtomicU16::new(UNLIMITED),
            is_line: AtomicBool::new(false),
            has_joined: AtomicBool::new(false),
            ends: AtomicU64::new(0),
            sequence,
            buckets: Buckets::default(),
            interface_id: AtomicU64::new(0),
            name_servers: ArcSwap::new(NO_NAME_SERVERS.clone()),
            fast: Mutex::default(),
            more_drops: Default::default(),
            meter: Meter::default(),
        }
    }

    /// Loads into the CPU's cache what a probe and its reply need.
    #[inline]
    pub fn fetch_for_probe(&self) {
        black_box((self.last_received_ms.load(Relaxed), self.onward.load(Relaxed)));
        self.meter.fetch();
    }

    fn fast(&self) -> MutexGuard<'_, Fast> {
        self.fast.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// The fast path counts here from now on, from zero, and the session's rates go by the clocks there.
    pub fn begin_fast(&self, pair: u32, slots: FastSlots) {
        if let Lines::InLedger(account) = &self.shards {
            account.begin_pair(pair);
        }
        self.buckets.up.share(&slots.directions[0].until);
        self.buckets.down.share(&slots.directions[1].until);
        self.fast().begin(slots);
    }

    /// Nothing moves there any more, and the slots are another session's soon.
    pub fn end_fast(&self, pair: u32, slots: FastSlots) {
        self.buckets.up.keep(&slots.directions[0].until);
        self.buckets.down.keep(&slots.directions[1].until);
        if let Some(ended) = self.fast().end(slots)
            && let Lines::InLedger(account) = &self.shards
        {
            account.end_pair(pair, ended);
        }
    }

    /// By which session all frames that come from this one leave.
    pub fn onward(&self) -> Option<SessionIds> {
        let both = self.onward.load(Relaxed);
        Some((TunnelId::new((both >> 16) as u16)?, SessionId::new(both as u16)?))
    }

    pub fn set_onward(&self, to: Option<SessionIds>) {
        let both = to.map_or(0, |(tunnel, session)| {
            u32::from(tunnel.get()) << 16 | u32::from(session.get())
        });
        self.onward.store(both, Relaxed);
    }

    /// It is a line of our own, with these addresses of the link: ours, and that of the far end, which is no subscriber.
    pub fn set_line(&self, ends: [Option<Ipv4Addr>; 2]) {
        let [own, far] = ends.map(|end| u64::from(u32::from(end.unwrap_or(Ipv4Addr::UNSPECIFIED))));
        self.ends.store(own << 32 | far, Relaxed);
        self.is_line.store(true, Relaxed);
    }

    /// Whether it is one.
    pub fn is_line(&self) -> bool {
        self.is_line.load(Relaxed)
    }

    /// Our address and the far end's, on a line of our own.
    pub fn ends(&self) -> [Option<IpAddr>; 2] {
        if !self.is_line() {
            return [None; 2];
        }
        let both = self.ends.load(Relaxed);
        [(both >> 32) as u32, both as u32].map(|end| (end != 0).then(|| Ipv4Addr::from(end).into()))
    }

    pub fn takes(&self) -> u16 {
        self.takes.load(Relaxed)
    }

    pub fn set_takes(&self, octets: u16) {
        self.takes.store(octets, Relaxed);
    }

    pub fn set_interface_id(&self, id: u64) {
        self.interface_id.store(id, Relaxed);
    }

    pub fn interface_id(&self) -> u64 {
        self.interface_id.load(Relaxed)
    }

    pub fn set_name_servers(&self, servers: Arc<Vec<IpAddr>>) {
        // A store has to synchronize with every thread.
        if *self.name_servers.load() != servers {
            self.name_servers.store(servers);
        }
    }

    /// Whether the session was given this one.
    pub fn has_name_server(&self, address: IpAddr) -> bool {
        self.name_servers.load().contains(&address)
    }

    /// For how many shards it was made.
    pub fn shards(&self) -> usize {
        self.shards.all().len()
    }

    /// Must be called before the session gets limits with a membership.
    pub fn join(&self, aggregates: &Arc<Aggregates>) {
        self.buckets.join(aggregates);
        self.has_joined.store(true, Relaxed);
    }

    pub fn count_received(&self, shard: usize, octets: usize) {
        self.shards.count(shard, RECEIVED, octets);
        if self.has_joined.load(Relaxed) {
            self.buckets.count(shard, Direction::Up, octets);
        }
    }

    pub fn count_sent(&self, shard: usize, octets: usize) {
        self.shards.count(shard, SENT, octets);
        if self.has_joined.load(Relaxed) {
            self.buckets.count(shard, Direction::Down, octets);
        }
    }

    pub fn count_drop(&self, shard: usize, reason: DropReason) {
        self.count_drops(shard, reason, 1);
    }

    /// Ignores a reason that is not counted per session.
    pub fn count_drops(&self, shard: usize, reason: DropReason, packets: u32) {
        let reason = reason as usize;
        if reason < DROPS_IN_LINE {
            let (word, bit) = drops_in(&self.shards.all()[shard], reason);
            let room = u32::MAX - (word.load(Relaxed) >> bit) as u32;
            add(word, u64::from(packets.min(room)) << bit);
        } else if let Some(counter) = self.more_drops.get(reason - DROPS_IN_LINE) {
            let more = |count: u32| (packets > 0).then_some(count.saturating_add(packets));
            let _ = counter.fetch_update(Relaxed, Relaxed, more);
        }
    }

    /// A new millisecond alone is written: other shards read what shares the cache line with it for each packet.
    pub fn note_received(&self, now_ms: u64) {
        if self.last_received_ms.load(Relaxed) != now_ms {
            self.last_received_ms.store(now_ms, Relaxed);
        }
    }

    /// When the last data message came from the LAC, PPP control included: time since boot, by the millisecond.
    pub fn last_received(&self) -> Option<Duration> {
        since_boot(self.last_received_ms.load(Relaxed))
    }

    /// Loads into the CPU's cache what [`Self::totals`] reads, for a few dozen sessions. The cache misses of one pass overlap,
    /// whereas those of `totals` follow each other.
    pub fn fetch_for_totals<'a>(sessions: impl Iterator<Item = &'a Self> + Clone) {
        for session in sessions.clone() {
            black_box((
                session.shards(),
                session.fast.is_poisoned(),
                session.more_drops[0].load(Relaxed),
            ));
        }
        for line in sessions.clone().flat_map(|session| session.shards.all()) {
            black_box(line.0[RECEIVED].load(Relaxed));
        }
        // Taking a lock waits for all earlier loads, so the slots are read afterwards.
        let slots: Vec<_> = sessions.filter_map(|session| session.fast().current).collect();
        black_box(slots.iter().fold(Counted::default(), Counted::plus));
    }

    /// The totals over all shards now.
    pub fn totals(&self) -> SessionTotals {
        let Counted {
            counts: fast,
            policed,
        } = self.fast().counted();
        let lines = || self.shards.all().iter();
        let [received_packets, received_octets, sent_packets, sent_octets] =
            lines().map(|line| line.read(0)).fold(fast, ledger::sum);
        let dropped = |(word, bit): (&AtomicU64, usize)| u64::from((word.load(Relaxed) >> bit) as u32);
        let mut drops = std::array::from_fn(|reason| match reason.checked_sub(DROPS_IN_LINE) {
            None => lines().map(|line| dropped(drops_in(line, reason))).sum(),
            Some(more) => u64::from(self.more_drops[more].load(Relaxed)),
        });
        drops[DropReason::RateUp as usize] += policed[0];
        drops[DropReason::RateDown as usize] += policed[1];
        SessionTotals {
            received_packets,
            received_octets,
            sent_packets,
            sent_octets,
            drops,
        }
    }
}

/// The part of a tunnel that its actor and its shard see.
#[derive(Debug)]
pub struct TunnelShared {
    last_received_ms: AtomicU64,
    path_mtu: AtomicU16,
    awaits_answer: AtomicBool,
    channel: AtomicU32,
    plan: AtomicU64,
    counts_loss_until_ms: AtomicU64,
}

impl Default for TunnelShared {
    fn default() -> Self {
        Self {
            last_received_ms: AtomicU64::new(NEVER),
            path_mtu: AtomicU16::new(UNLIMITED),
            awaits_answer: AtomicBool::new(false),
            channel: AtomicU32::new(0),
            plan: AtomicU64::new(0),
            counts_loss_until_ms: AtomicU64::new(0),
        }
    }
}

impl TunnelShared {
    /// With IPsec in transport mode, the mark of the SA through which the peer was last heard. In routed mode, the IPsec
    /// interface of the route to the peer. 0 if there is none.
    pub fn channel(&self) -> u32 {
        self.channel.load(Relaxed)
    }

    /// Sets [`Self::channel`].
    pub fn set_channel(&self, channel: u32) {
        self.channel.store(channel, Relaxed);
    }

    /// How this node probes the tunnel's lines.
    pub fn plan(&self) -> Plan {
        Plan::unpack(self.plan.load(Relaxed))
    }

    /// Sets [`Self::plan`].
    pub fn set_plan(&self, plan: Plan) {
        self.plan.store(plan.pack(), Relaxed);
    }

    /// Whether an unanswered probe is the line's loss. Otherwise its reply may have been lost inside the cluster.
    pub fn counts_loss(&self, now: Duration) -> bool {
        (now.as_millis() as u64) < self.counts_loss_until_ms.load(Relaxed)
    }

    /// Sets the time since boot at which [`Self::counts_loss`] ends.
    pub fn count_loss_until(&self, end: Duration) {
        self.counts_loss_until_ms.store(end.as_millis() as u64, Relaxed);
    }

    /// Whether we have dialled the peer and do not know yet from which port it answers.
    pub fn awaits_answer(&self) -> bool {
        self.awaits_answer.load(Relaxed)
    }

    /// Sets [`Self::awaits_answer`].
    pub fn set_awaits_answer(&self, awaits: bool) {
        self.awaits_answer.store(awaits, Relaxed);
    }

    pub fn note_received(&self, now_ms: u64) {
        self.last_received_ms.store(now_ms, Relaxed);
    }

    /// The largest IP packet, octets, that the way to the LAC takes from this node; [`UNLIMITED`] if that is not known.
    pub fn path_mtu(&self) -> u16 {
        self.path_mtu.load(Relaxed)
    }

    /// It takes so much now. The packet threads follow with [`crate::TableUpdate::Path`]. Gives what it was.
    pub fn set_path_mtu(&self, octets: u16) -> u16 {
        self.path_mtu.swap(octets, Relaxed)
    }

    /// When the last datagram came from the tunnel's peer: time since boot, by the millisecond.
    pub fn last_received(&self) -> Option<Duration> {
        since_boot(self.last_received_ms.load(Relaxed))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn totals_add_up_the_shards() {
        let shared = SessionShared::new(2, SendSequence::default());
        shared.count_received(0, 100);
        shared.count_received(1, 50);
        shared.count_sent(1, 40);
        shared.count_drop(0, DropReason::SourceAddress);
        shared.count_drop(0, DropReason::Spoof); // not a reason of sessions: ignored
        shared.note_received(77);
        let totals = shared.totals();
        assert_eq!((totals.received_packets, totals.received_octets), (2, 150));
        assert_eq!((totals.sent_packets, totals.sent_octets), (1, 40));
        assert_eq!(
            (
                totals.dropped(DropReason::SourceAddress),
                totals.dropped(DropReason::Spoof)
            ),
            (1, 0)
        );
        assert_eq!(shared.last_received(), Some(Duration::from_millis(77)));
        assert_eq!(TunnelShared::default().last_received(), None);
    }

    #[test]
    fn each_reason_has_its_own_count_which_stops_at_its_end() {
        let shared = SessionShared::new(1, SendSequence::default());
        shared.shards.all()[0].0[DROPS].store(u32::MAX.into(), Relaxed);
        shared.count_drops(0, DropReason::Filter, u32::MAX);
        DropReason::ALL
            .iter()
            .for_each(|reason| shared.count_drop(0, *reason));
        let mut expected = [1; DropReason::OF_SESSIONS];
        expected[0] = u32::MAX.into();
        expected[DropReason::Filter as usize] = u32::MAX.into();
        assert_eq!(shared.totals().drops, expected);
    }
}
