//! The simulated network: loss, duplication, reordering, delay, and partitions in one or both directions.

use std::collections::BTreeMap;
use std::time::Duration;

use super::rng::SimRng;
use super::setup::NetworkConditions;

/// A connection between nodes is dropped after this long without traffic.
pub(super) const STREAM_TIMEOUT: Duration = Duration::from_secs(2);
/// Delay that a TCP retransmission adds. Each loss costs Linux's minimum timeout, as if there were no fast retransmit.
const RETRANSMIT_DELAY: Duration = Duration::from_millis(200);

/// An endpoint in the simulated network.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum NetworkHost {
    Node(u64),
    Lac(usize),
}

/// The network between the nodes, and between nodes and LACs.
#[derive(Debug)]
pub(crate) struct Network {
    inside: NetworkConditions,
    outside: NetworkConditions,
    /// Blocked paths by (source, destination), each with the time at which it recovers.
    blocked: BTreeMap<(NetworkHost, NetworkHost), Duration>,
    /// Paths that are blocked only for datagrams.
    without_datagrams: BTreeMap<(NetworkHost, NetworkHost), Duration>,
    /// Paths that are blocked only for streams.
    without_streams: BTreeMap<(NetworkHost, NetworkHost), Duration>,
    /// Every packet between nodes takes this much longer.
    extra_delay: Duration,
    /// Number of changes to the router's ECMP hash.
    rehashes: u64,
    rng: SimRng,
    /// Hash of all packets sent, in order. Two runs with the same seed have the same digest.
    digest: u64,
}

impl Network {
    pub(super) fn new(inside: NetworkConditions, outside: NetworkConditions, rng: SimRng) -> Self {
        Self {
            inside,
            outside,
            blocked: BTreeMap::new(),
            without_datagrams: BTreeMap::new(),
            without_streams: BTreeMap::new(),
            extra_delay: Duration::ZERO,
            rehashes: 0,
            rng,
            digest: 0xcbf2_9ce4_8422_2325,
        }
    }

    pub(super) fn digest(&self) -> u64 {
        self.digest
    }

    /// Every packet between nodes takes this much longer from now on.
    pub(crate) fn set_distance(&mut self, distance: Duration) {
        self.extra_delay = distance;
    }

    /// Blocks all traffic from `from` to `to` until `until`.
    pub(crate) fn cut(&mut self, from: NetworkHost, to: NetworkHost, until: Duration) {
        let end = self.blocked.entry((from, to)).or_default();
        *end = until.max(*end);
    }

    /// Blocks datagrams, but not streams, from `from` to `to` until `until`.
    pub(crate) fn cut_datagrams(&mut self, from: NetworkHost, to: NetworkHost, until: Duration) {
        let end = self.without_datagrams.entry((from, to)).or_default();
        *end = until.max(*end);
    }

    /// Blocks streams, but not datagrams, from `from` to `to` until `until`.
    pub(crate) fn cut_streams(&mut self, from: NetworkHost, to: NetworkHost, until: Duration) {
        let end = self.without_streams.entry((from, to)).or_default();
        *end = until.max(*end);
    }

    /// Whether the streams between two nodes work in both directions.
    pub(crate) fn connects(&self, now: Duration, one: u64, other: u64) -> bool {
        let (one, other) = (NetworkHost::Node(one), NetworkHost::Node(other));
        let ends = [&self.blocked, &self.without_streams]
            .map(|cut| cut.get(&(one, other)).max(cut.get(&(other, one))));
        ends.into_iter().flatten().all(|until| *until <= now)
    }

    /// Whether no packet of one node reaches the other.
    pub(crate) fn is_cut(&self, now: Duration, from: u64, to: u64) -> bool {
        self.blocked.get(&(NetworkHost::Node(from), NetworkHost::Node(to))).is_some_and(|until| now < *until)
    }

    /// Returns when the last block between two endpoints ends, in either direction.
    pub(crate) fn restored_at(&self, one: NetworkHost, other: NetworkHost) -> Duration {
        let cuts = [&self.blocked, &self.without_datagrams, &self.without_streams];
        let ends = cuts.iter().flat_map(|cut| [cut.get(&(one, other)), cut.get(&(other, one))]);
        ends.flatten().max().copied().unwrap_or_default()
    }

    /// Ends all partitions, loss, duplication and reordering. A partition that is about to end runs its course,
    /// because the data that its streams hold back is already scheduled for that time.
    pub(crate) fn heal(&mut self, now: Duration) {
        for cuts in [&mut self.blocked, &mut self.without_streams] {
            cuts.retain(|_, until| (now..now + STREAM_TIMEOUT).contains(until));
        }
        self.without_datagrams.clear();
        for conditions in [&mut self.inside, &mut self.outside] {
            (conditions.loss, conditions.duplication, conditions.reordering) = (0, 0, 0);
        }
    }

    /// Changes the router's ECMP hash, which moves about half of the flows.
    pub(crate) fn shuffle(&mut self) {
        self.rehashes += 1;
    }

    /// Returns the announcing node to which ECMP sends a LAC's flow.
    pub(super) fn route(&self, lac: usize, announcing: &[u64]) -> Option<u64> {
        let mut best = None;
        for node in announcing {
            let weight = fnv(&[lac as u64, *node, self.rehashes].map(u64::to_be_bytes).concat(), 7);
            best = best.max(Some((weight.rotate_left(29).wrapping_mul(0x9e37_79b9_7f4a_7c15), *node)));
        }
        best.map(|(_, node)| node)
    }

    /// Sends a packet, and returns the delay of each copy that arrives. Nodes use streams for everything but
    /// one copy of each heartbeat. On a stream, packet loss only adds delay.
    pub(super) fn send(
        &mut self,
        now: Duration,
        from: NetworkHost,
        to: NetworkHost,
        octets: &[u8],
        stream: bool,
    ) -> Vec<Duration> {
        self.update_digest(now, from, to, octets);
        let of_streams = self.without_streams.get(&(from, to)).filter(|_| stream);
        let cut = self.blocked.get(&(from, to)).max(of_streams);
        if let Some(left) = cut.and_then(|until| until.checked_sub(now)) {
            // A connection survives a short partition, and delivers the data afterwards.
            let late = left + self.rng.between(Duration::ZERO, RETRANSMIT_DELAY);
            return if stream && left < STREAM_TIMEOUT { vec![late] } else { Vec::new() };
        }
        let blocked = self.without_datagrams.get(&(from, to));
        if !stream && blocked.is_some_and(|until| now < *until) {
            return Vec::new();
        }
        let inside = matches!((from, to), (NetworkHost::Node(_), NetworkHost::Node(_)));
        let conditions = if inside { self.inside } else { self.outside };
        let distance = if inside { self.extra_delay } else { Duration::ZERO };
        let trip = distance + self.rng.between(conditions.least, conditions.most);
        let lost = self.rng.happens(conditions.loss);
        let twice = self.rng.happens(conditions.duplication);
        let late = self.rng.happens(conditions.reordering);
        match (stream, lost) {
            (true, true) => vec![trip + RETRANSMIT_DELAY],
            (false, true) => Vec::new(),
            (true, false) => vec![trip],
            (false, false) => {
                let mut copies = vec![if late { trip + conditions.most } else { trip }];
                if twice {
                    copies.push(trip + conditions.most * 2);
                }
                copies
            }
        }
    }

    fn update_digest(&mut self, now: Duration, from: NetworkHost, to: NetworkHost, octets: &[u8]) {
        let host = |host| match host {
            NetworkHost::Node(node) => node << 1,
            NetworkHost::Lac(lac) => (lac as u64) << 1 | 1,
        };
        let head = [now.as_nanos() as u64, host(from), host(to)].map(u64::to_be_bytes);
        let (words, rest) = octets.as_chunks::<8>();
        self.digest = head.iter().chain(words).fold(fnv(rest, self.digest), |hash, word| {
            (hash.rotate_left(29) ^ u64::from_be_bytes(*word)).wrapping_mul(0x9e37_79b9_7f4a_7c15)
        });
    }
}

fn fnv(octets: &[u8], start: u64) -> u64 {
    octets.iter().fold(start, |hash, octet| (hash ^ u64::from(*octet)).wrapping_mul(0x0000_0100_0000_01b3))
}
