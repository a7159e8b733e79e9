//! Packet counters per shard (packet thread) and per session, and the session and tunnel state that threads
//! share.
//!
//! A shard's own counters have one writer, so an update is a plain load and store. All shards add to the same counters
//! of a session, atomically if there are several shards. A sum may be a few packets behind, but never decreases.

mod shard;
mod stray_source;
mod xdp;

use std::hint::black_box;
use std::net::{IpAddr, Ipv4Addr};
use std::sync::atomic::Ordering::{Acquire, Relaxed, Release};
use std::sync::atomic::{AtomicBool, AtomicU16, AtomicU32, AtomicU64};
use std::sync::{Arc, LazyLock, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use arc_swap::ArcSwap;
use holdfast_protocol::{SessionId, SessionIds, TunnelId};

pub use self::shard::{ShardCounters, ShardTotals};
pub use self::xdp::{SessionXdpSlots, XdpFlowSlot};
use self::xdp::{XdpCounters, XdpTotals};
use super::drop_reason::DropReason;
use super::inner_mtu::UNLIMITED;
use super::ledger::{self, CacheLine, SessionCounterBlock};
use super::probe::{LineQualityMeter, ProbeSettings};
use super::rate::division::RatePart;
use super::rate::{Aggregates, Direction, SessionBuckets};
use super::sequence::SendSequence;

/// Number of leading drop reasons that a session counts beside its traffic.
const DROPS_IN_CACHE_LINE: usize = DropReason::TooBig as usize + 1;

/// The cache lines of counters that a session needs on a node with `shards` shards. With several shards, each direction
/// has its own, because one thread usually handles all packets of a direction.
pub fn lines_per_session(shards: usize) -> usize {
    shards.min(2)
}

/// Adds to a counter. The caller must be its only writer.
fn add(counter: &AtomicU64, amount: u64) {
    counter.store(counter.load(Relaxed).wrapping_add(amount), Relaxed);
}

/// Timestamp value (milliseconds since boot) that means "nothing received yet".
const NEVER: u64 = 0;

/// Advances a timestamp that several threads write. One that has read the clock earlier cannot set it back.
fn advance(stored_ms: &AtomicU64, now_ms: u64) {
    if stored_ms.load(Relaxed) < now_ms {
        stored_ms.fetch_max(now_ms, Relaxed);
    }
}

fn since_boot(stored_ms: u64) -> Option<Duration> {
    (stored_ms != NEVER).then(|| Duration::from_millis(stored_ms))
}

/// The counters of one session; see [`lines_per_session`]. A cache line holds the [`ledger::TrafficCounts`], followed
/// by 32-bit saturating drop counters, two per word.
#[derive(Debug)]
enum CounterLines {
    Own(Box<[CacheLine]>),
    InLedger(SessionCounterBlock),
}

/// Word offsets within a cache line.
const RECEIVED: usize = 0;
const SENT: usize = 2;
const DROPS: usize = 4;
const _: () = assert!(DROPS + DROPS_IN_CACHE_LINE.div_ceil(2) <= size_of::<CacheLine>() / size_of::<u64>());

impl CounterLines {
    fn all(&self) -> &[CacheLine] {
        match self {
            Self::Own(lines) => lines,
            Self::InLedger(account) => account.shards(),
        }
    }

    fn count(&self, direction: usize, octets: usize) {
        if let [CacheLine(words)] = self.all() {
            add(&words[direction], 1);
            add(&words[direction + 1], octets as u64);
        } else {
            let CacheLine(words) = &self.all()[usize::from(direction == SENT)];
            words[direction].fetch_add(1, Relaxed);
            words[direction + 1].fetch_add(octets as u64, Relaxed);
        }
    }
}

/// Returns the word that holds the drop counter for `reason`, and the counter's bit offset in it.
fn drop_counter(line: &CacheLine, reason: usize) -> (&AtomicU64, usize) {
    (&line.0[DROPS + reason / 2], reason % 2 * 32)
}

/// Totals of one session since its forwarding entry was created. Bytes are counted at the IP layer, so they
/// do not depend on the encapsulation. PPP control frames are not counted. Packets that the kernel later
/// rejects are included; the shard counts those as `tun_refused`, `outer_too_big` or `send_failed`.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct SessionTotals {
    /// Packets from the subscriber.
    pub received_packets: u64,
    /// Bytes from the subscriber.
    pub received_octets: u64,
    /// Packets to the subscriber.
    pub sent_packets: u64,
    /// Bytes to the subscriber.
    pub sent_octets: u64,
    /// Drop counts for the first [`DropReason::OF_SESSIONS`] reasons, indexed by `DropReason as usize`.
    pub drops: [u64; DropReason::OF_SESSIONS],
}

impl SessionTotals {
    /// Returns the number of the session's packets that were dropped for `reason`.
    pub fn dropped(&self, reason: DropReason) -> u64 {
        self.drops.get(reason as usize).copied().unwrap_or(0)
    }
}

// Together with the `Arc` reference counts, the struct fills an allocator size class. The next class is 64
// bytes larger.
const _: () = assert!(size_of::<SharedSessionState>() <= 448 - 2 * size_of::<usize>());

/// A shared empty list, which saves one allocation per session.
static NO_DNS_SERVERS: LazyLock<Arc<Vec<IpAddr>>> = LazyLock::new(Arc::default);

/// Session state that the session's actor and all shards share, mainly counters and the send sequence number.
///
/// The field order matters: every upstream packet accesses the first fields, so they are adjacent in memory.
#[derive(Debug)]
#[repr(C)]
pub struct SharedSessionState {
    shards: CounterLines,
    last_received_ms: AtomicU64,
    /// The tunnel switching target, as packed tunnel and session IDs, or 0 for none. See
    /// [`crate::TableUpdate::OtherLeg`].
    other_leg: AtomicU32,
    /// The subscriber's MTU ([`crate::SessionEntry::mtu`]). It is stored here because it is not needed per
    /// packet.
    takes: AtomicU16,
    /// Whether the session belongs to a site-to-site tunnel. See [`SharedSessionState::set_line`].
    is_line: AtomicBool,
    /// Whether [`SharedSessionState::join`] has linked the session to the aggregates (rate limits on many
    /// sessions together). Lets other sessions skip the access to `buckets`.
    has_joined: AtomicBool,
    /// Link addresses of a site-to-site session: local in the high 32 bits, remote in the low. 0.0.0.0 means
    /// none.
    ends: AtomicU64,
    /// Ns of the data messages that we send, if the session is sequenced.
    pub sequence: SendSequence,
    /// Token buckets of the session's rate limits.
    pub buckets: SessionBuckets,
    /// See [`crate::SessionEntry::interface_id`]. Packets rarely need it.
    interface_id: AtomicU64,
    /// See [`crate::SessionEntry::name_servers`]. Packets rarely need it.
    name_servers: ArcSwap<Vec<IpAddr>>,
    fast: Mutex<XdpCounters>,
    /// Saturating counters for the drop reasons that do not fit into those cache lines.
    more_drops: [AtomicU32; DropReason::OF_SESSIONS - DROPS_IN_CACHE_LINE],
    /// Loss, latency and traffic that have not been recorded yet.
    pub meter: LineQualityMeter,
}

impl SharedSessionState {
    /// Creates the state of a session with `shards` [lines](lines_per_session) of counters. `sequence` holds the Ns
    /// values that are committed for this node; see [`SendSequence::new`].
    pub fn new(shards: usize, sequence: SendSequence) -> Self {
        let lines = (0..shards).map(|_| CacheLine::default()).collect();
        Self::with_counters(CounterLines::Own(lines), sequence)
    }

    /// Like [`Self::new`], but stores the counters in the ledger: shared memory that outlives the process.
    pub fn in_ledger(account: SessionCounterBlock, sequence: SendSequence) -> Self {
        Self::with_counters(CounterLines::InLedger(account), sequence)
    }

    fn with_counters(shards: CounterLines, sequence: SendSequence) -> Self {
        Self {
            shards,
            last_received_ms: AtomicU64::new(NEVER),
            other_leg: AtomicU32::new(0),
            takes: AtomicU16::new(UNLIMITED),
            is_line: AtomicBool::new(false),
            has_joined: AtomicBool::new(false),
            ends: AtomicU64::new(0),
            sequence,
            buckets: SessionBuckets::default(),
            interface_id: AtomicU64::new(0),
            name_servers: ArcSwap::new(NO_DNS_SERVERS.clone()),
            fast: Mutex::default(),
            more_drops: Default::default(),
            meter: LineQualityMeter::default(),
        }
    }

    /// Prefetches the fields that a probe (an LCP echo that measures the line) and its reply need into the
    /// CPU cache.
    #[inline]
    pub fn fetch_for_probe(&self) {
        black_box((self.last_received_ms.load(Relaxed), self.other_leg.load(Relaxed)));
        self.meter.prefetch();
    }

    fn xdp_counters(&self) -> MutexGuard<'_, XdpCounters> {
        self.fast.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Registers the XDP map slots in which the fast path now counts this session's traffic, starting from
    /// zero. The session's token buckets move into these slots.
    pub fn begin_fast(&self, pair: u32, slots: SessionXdpSlots) {
        if let CounterLines::InLedger(account) = &self.shards {
            account.begin_pair(pair);
        }
        self.buckets.up.share(&slots.directions[0].until);
        self.buckets.down.share(&slots.directions[1].until);
        let mut fast = self.xdp_counters();
        for direction in Direction::BOTH {
            slots.directions[direction as usize].set_part(self.buckets.part(direction));
        }
        fast.begin(slots);
    }

    /// Sets [`SessionBuckets::part`] on both paths.
    pub fn set_rate_part(&self, direction: Direction, part: Option<RatePart>) {
        if self.buckets.part(direction) == part {
            return;
        }
        // While the lock is held, the slots cannot go to another session.
        let fast = self.xdp_counters();
        self.buckets.set_part(direction, part);
        if let Some(slots) = fast.current {
            slots.directions[direction as usize].set_part(part);
        }
    }

    /// Returns the packets and bytes of one direction. This is cheaper than [`Self::totals`].
    pub(crate) fn forwarded(&self, direction: Direction) -> [u64; 2] {
        let fast = self.xdp_counters().totals().counts;
        let counts = self.shards.all().iter().map(|line| line.read(0)).fold(fast, ledger::sum);
        counts.as_chunks().0[direction as usize]
    }

    /// Takes the final counts and the token buckets out of slots that the XDP program no longer updates.
    /// Another session can then reuse the slots.
    pub fn end_fast(&self, pair: u32, slots: SessionXdpSlots) {
        self.buckets.up.keep(&slots.directions[0].until);
        self.buckets.down.keep(&slots.directions[1].until);
        if let Some(ended) = self.xdp_counters().end(slots)
            && let CounterLines::InLedger(account) = &self.shards
        {
            account.end_pair(pair, ended);
        }
    }

    /// Returns the session to which all frames from this session are switched, if any.
    pub fn other_leg(&self) -> Option<SessionIds> {
        let both = self.other_leg.load(Relaxed);
        Some((TunnelId::new((both >> 16) as u16)?, SessionId::new(both as u16)?))
    }

    pub(crate) fn set_other_leg(&self, to: Option<SessionIds>) {
        let both = to.map_or(0, |(tunnel, session)| u32::from(tunnel.get()) << 16 | u32::from(session.get()));
        self.other_leg.store(both, Relaxed);
    }

    /// Marks the session as site-to-site, so its peer is not a subscriber. `ends` holds the local and the
    /// remote link address.
    pub fn set_line(&self, ends: [Option<Ipv4Addr>; 2]) {
        let [own, far] = ends.map(|end| u64::from(u32::from(end.unwrap_or(Ipv4Addr::UNSPECIFIED))));
        self.ends.store(own << 32 | far, Relaxed);
        self.is_line.store(true, Relaxed);
    }

    /// Returns whether this is a site-to-site session.
    pub fn is_line(&self) -> bool {
        self.is_line.load(Relaxed)
    }

    /// Returns the local and the remote link address of a site-to-site session.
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

    pub(crate) fn set_takes(&self, octets: u16) {
        self.takes.store(octets, Relaxed);
    }

    pub(crate) fn set_interface_id(&self, id: u64) {
        self.interface_id.store(id, Relaxed);
    }

    pub fn interface_id(&self) -> u64 {
        self.interface_id.load(Relaxed)
    }

    pub(crate) fn set_dns_servers(&self, servers: Arc<Vec<IpAddr>>) {
        // Avoid needless stores: each one has to synchronize with every thread.
        if *self.name_servers.load() != servers {
            self.name_servers.store(servers);
        }
    }

    pub(crate) fn dns_servers(&self) -> Arc<Vec<IpAddr>> {
        self.name_servers.load_full()
    }

    /// Returns whether `address` is one of the DNS servers assigned to the session.
    pub fn has_name_server(&self, address: IpAddr) -> bool {
        self.name_servers.load().contains(&address)
    }

    /// Returns the number of the session's [lines](lines_per_session) of counters.
    pub fn shards(&self) -> usize {
        self.shards.all().len()
    }

    /// Links the session to the aggregate rate limits. Must be called before the session gets limits that
    /// make it a member of an aggregate.
    pub fn join(&self, aggregates: &Arc<Aggregates>) {
        self.buckets.join(aggregates);
        self.has_joined.store(true, Relaxed);
    }

    pub fn count_received(&self, shard: usize, octets: usize) {
        self.shards.count(RECEIVED, octets);
        if self.has_joined.load(Relaxed) {
            self.buckets.count(shard, Direction::Up, octets);
        }
    }

    pub fn count_sent(&self, shard: usize, octets: usize) {
        self.shards.count(SENT, octets);
        if self.has_joined.load(Relaxed) {
            self.buckets.count(shard, Direction::Down, octets);
        }
    }

    pub fn count_drop(&self, shard: usize, reason: DropReason) {
        self.count_drops(shard, reason, 1);
    }

    /// Counts dropped packets. Ignores reasons that are not counted per session.
    pub fn count_drops(&self, shard: usize, reason: DropReason, packets: u32) {
        let reason = reason as usize;
        if reason < DROPS_IN_CACHE_LINE {
            let (word, bit) = drop_counter(&self.shards.all()[shard % self.shards()], reason);
            let more = |both: u64| both + (u64::from(packets.min(u32::MAX - (both >> bit) as u32)) << bit);
            let _ = word.try_update(Relaxed, Relaxed, |both| (packets > 0).then(|| more(both)));
        } else if let Some(counter) = self.more_drops.get(reason - DROPS_IN_CACHE_LINE) {
            let more = |count: u32| (packets > 0).then_some(count.saturating_add(packets));
            let _ = counter.try_update(Relaxed, Relaxed, more);
        }
    }

    /// Records the time of the last received packet. Writes at most once per millisecond, because other
    /// shards read the same cache line for every packet.
    pub fn note_received(&self, now_ms: u64) {
        advance(&self.last_received_ms, now_ms);
    }

    /// Returns when the last data message, including PPP control, arrived from the LAC. The result is time
    /// since boot, with millisecond resolution.
    pub fn last_received(&self) -> Option<Duration> {
        since_boot(self.last_received_ms.load(Relaxed))
    }

    /// Prefetches the data that [`Self::totals`] reads, for a few dozen sessions. The cache misses overlap
    /// here, whereas `totals` would incur them one after another.
    pub fn fetch_for_totals<'a>(sessions: impl Iterator<Item = &'a Self> + Clone) {
        for session in sessions.clone() {
            black_box((session.shards(), session.fast.is_poisoned(), session.more_drops[0].load(Relaxed)));
        }
        for line in sessions.clone().flat_map(|session| session.shards.all()) {
            black_box(line.0[RECEIVED].load(Relaxed));
        }
        // Taking a lock waits for all earlier loads, so the slots are read afterwards.
        let slots: Vec<_> = sessions.filter_map(|session| session.xdp_counters().current).collect();
        black_box(slots.iter().fold(XdpTotals::default(), XdpTotals::plus));
    }

    /// Returns the current totals over all shards and the fast path.
    pub fn totals(&self) -> SessionTotals {
        let XdpTotals { counts: fast, policed } = self.xdp_counters().totals();
        let lines = || self.shards.all().iter();
        let [received_packets, received_octets, sent_packets, sent_octets] =
            lines().map(|line| line.read(0)).fold(fast, ledger::sum);
        let dropped = |(word, bit): (&AtomicU64, usize)| u64::from((word.load(Relaxed) >> bit) as u32);
        let mut drops = std::array::from_fn(|reason| match reason.checked_sub(DROPS_IN_CACHE_LINE) {
            None => lines().map(|line| dropped(drop_counter(line, reason))).sum(),
            Some(more) => u64::from(self.more_drops[more].load(Relaxed)),
        });
        drops[DropReason::RateUp as usize] += policed[0];
        drops[DropReason::RateDown as usize] += policed[1];
        SessionTotals { received_packets, received_octets, sent_packets, sent_octets, drops }
    }
}

/// Tunnel state that the tunnel's actor and its shard share.
#[derive(Debug)]
pub struct SharedTunnelState {
    pub stray_source: stray_source::StraySource,
    last_received_ms: AtomicU64,
    path_mtu: AtomicU16,
    has_path_changed: AtomicBool,
    awaits_answer: AtomicBool,
    needs_exact_ns: AtomicBool,
    channel: AtomicU32,
    plan: AtomicU64,
    counts_loss_until_ms: AtomicU64,
}

impl Default for SharedTunnelState {
    fn default() -> Self {
        Self {
            last_received_ms: AtomicU64::new(NEVER),
            stray_source: Default::default(),
            path_mtu: AtomicU16::new(UNLIMITED),
            has_path_changed: AtomicBool::new(false),
            awaits_answer: AtomicBool::new(false),
            needs_exact_ns: AtomicBool::new(false),
            channel: AtomicU32::new(0),
            plan: AtomicU64::new(0),
            counts_loss_until_ms: AtomicU64::new(0),
        }
    }
}

impl SharedTunnelState {
    /// Returns the tunnel's IPsec channel, or 0 if there is none. In transport mode, this is the mark of the
    /// SA on which the peer's last packet arrived. In routed mode, it is the IPsec interface of the route to
    /// the peer.
    pub fn channel(&self) -> u32 {
        self.channel.load(Relaxed)
    }

    /// Sets [`Self::channel`].
    pub fn set_channel(&self, channel: u32) {
        self.channel.store(channel, Relaxed);
    }

    /// Clears [`Self::channel`], unless a packet thread has replaced `outdated` in the meantime.
    pub fn clear_channel(&self, outdated: u32) {
        let _ = self.channel.compare_exchange(outdated, 0, Relaxed, Relaxed);
    }

    /// Returns how this node probes the subscriber lines in the tunnel.
    pub fn plan(&self) -> ProbeSettings {
        ProbeSettings::unpack(self.plan.load(Relaxed))
    }

    /// Sets [`Self::plan`].
    pub fn set_plan(&self, plan: ProbeSettings) {
        self.plan.store(plan.pack(), Relaxed);
    }

    /// Returns whether an unanswered probe is recorded as loss on the subscriber's line. If not, the reply
    /// may have been lost inside the cluster.
    pub fn counts_loss(&self, now: Duration) -> bool {
        (now.as_millis() as u64) < self.counts_loss_until_ms.load(Relaxed)
    }

    /// Sets the time since boot until which [`Self::counts_loss`] returns true.
    pub fn count_loss_until(&self, end: Duration) {
        self.counts_loss_until_ms.store(end.as_millis() as u64, Relaxed);
    }

    /// Returns whether this is an outbound tunnel whose peer has not replied yet, so its source port is
    /// unknown.
    pub fn awaits_answer(&self) -> bool {
        self.awaits_answer.load(Relaxed)
    }

    /// Sets [`Self::awaits_answer`].
    pub fn set_awaits_answer(&self, awaits: bool) {
        self.awaits_answer.store(awaits, Relaxed);
    }

    pub fn note_received(&self, now_ms: u64) {
        advance(&self.last_received_ms, now_ms);
    }

    /// Returns whether the peer is expected to ignore a ZLB unless it has the next Ns.
    pub fn needs_exact_ns(&self) -> bool {
        self.needs_exact_ns.load(Relaxed)
    }

    /// Sets [`Self::needs_exact_ns`].
    pub fn set_needs_exact_ns(&self, is_needed: bool) {
        self.needs_exact_ns.store(is_needed, Relaxed);
    }

    /// Returns the path MTU from this node to the LAC in bytes, or [`UNLIMITED`] if it is unknown.
    pub fn path_mtu(&self) -> u16 {
        self.path_mtu.load(Relaxed)
    }

    /// Sets the path MTU and returns the previous value. The packet threads apply it when they receive
    /// [`crate::TableUpdate::Path`].
    pub fn set_path_mtu(&self, octets: u16) -> u16 {
        let before = self.path_mtu.swap(octets, Relaxed);
        self.has_path_changed.fetch_or(before != octets, Release);
        before
    }

    /// Returns whether any thread has changed the path MTU since the last call. The caller must then send an update
    /// for the tunnel to all forwarding tables, including that of the fast path.
    pub fn take_path_change(&self) -> bool {
        self.has_path_changed.swap(false, Acquire)
    }

    /// Returns when the last datagram arrived from the tunnel's peer. The result is time since boot, with
    /// millisecond resolution.
    pub fn last_received(&self) -> Option<Duration> {
        since_boot(self.last_received_ms.load(Relaxed))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn totals_add_up_the_shards() {
        let shared = SharedSessionState::new(2, SendSequence::default());
        shared.count_received(0, 100);
        shared.count_received(1, 50);
        shared.count_sent(1, 40);
        shared.count_drop(0, DropReason::SourceAddress);
        shared.count_drop(0, DropReason::Spoof); // Not counted per session, so ignored.
        shared.note_received(77);
        let totals = shared.totals();
        assert_eq!((totals.received_packets, totals.received_octets), (2, 150));
        assert_eq!((totals.sent_packets, totals.sent_octets), (1, 40));
        assert_eq!((totals.dropped(DropReason::SourceAddress), totals.dropped(DropReason::Spoof)), (1, 0));
        assert_eq!(shared.last_received(), Some(Duration::from_millis(77)));
        assert_eq!(SharedTunnelState::default().last_received(), None);
    }

    #[test]
    fn concurrent_shards_lose_no_count() {
        let shared = &SharedSessionState::new(lines_per_session(8), SendSequence::default());
        std::thread::scope(|scope| {
            for shard in 0..8 {
                scope.spawn(move || {
                    for _ in 0..200_000 {
                        shared.count_sent(shard, 3);
                        shared.count_drop(shard, DropReason::TooBig);
                    }
                });
            }
        });
        let totals = shared.totals();
        assert_eq!(
            [totals.sent_packets, totals.sent_octets / 3, totals.dropped(DropReason::TooBig)],
            [1_600_000; 3]
        );
    }

    #[test]
    fn late_writer_neither_undoes_nor_hides_a_change_of_a_tunnel() {
        let tunnel = SharedTunnelState::default();
        tunnel.note_received(9);
        tunnel.note_received(5);
        tunnel.set_channel(2);
        tunnel.clear_channel(1);
        assert_eq!((tunnel.last_received(), tunnel.channel()), (Some(Duration::from_millis(9)), 2));
        // A packet thread finds a lower path MTU first, and the periodic poll then finds the same value.
        assert_eq!([tunnel.set_path_mtu(1300), tunnel.set_path_mtu(1300)], [UNLIMITED, 1300]);
        assert_eq!([tunnel.take_path_change(), tunnel.take_path_change()], [true, false]);
    }

    #[test]
    fn each_drop_reason_has_its_own_saturating_counter() {
        let shared = SharedSessionState::new(1, SendSequence::default());
        shared.shards.all()[0].0[DROPS].store(u32::MAX.into(), Relaxed);
        shared.count_drops(0, DropReason::Filter, u32::MAX);
        DropReason::ALL.iter().for_each(|reason| shared.count_drop(0, *reason));
        let mut expected = [1; DropReason::OF_SESSIONS];
        expected[0] = u32::MAX.into();
        expected[DropReason::Filter as usize] = u32::MAX.into();
        assert_eq!(shared.totals().drops, expected);
    }
}
