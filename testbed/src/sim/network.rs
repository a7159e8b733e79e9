//! The simulated network: loss, duplication, reordering, delay, and partitions in one or both directions.

use std::collections::BTreeMap;
use std::time::Duration;

use super::rng::SimRng;
use super::setup::NetworkConditions;

/// A connection between nodes is dropped after this long without traffic.
const STREAM_TIMEOUT: Duration = Duration::from_secs(2);
/// Delay that a TCP retransmission adds.
const RETRANSMIT_DELAY: Duration = Duration::from_millis(200);

/// An endpoint in the simulated network.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum NetworkHost {
    Node(u64),
    Lac(usize),
}

/// The network between the nodes, and between nodes and LACs.
#[derive(Debug)]
pub struct Network {
    inside: NetworkConditions,
    outside: NetworkConditions,
    /// Blocked paths by (source, destination), each with the time at which it recovers.
    cut: BTreeMap<(NetworkHost, NetworkHost), Duration>,
    /// Paths that are blocked only for datagrams.
    without_datagrams: BTreeMap<(NetworkHost, NetworkHost), Duration>,
    /// Paths that are blocked only for streams.
    without_streams: BTreeMap<(NetworkHost, NetworkHost), Duration>,
    /// Every packet between nodes takes this much longer.
    distance: Duration,
    /// Number of changes to the router's ECMP hash.
    shuffles: u64,
    dice: SimRng,
    /// Hash of all packets sent, in order. Two runs with the same seed have the same digest.
    digest: u64,
}

impl Network {
    pub fn new(inside: NetworkConditions, outside: NetworkConditions, dice: SimRng) -> Self {
        Self {
            inside,
            outside,
            cut: BTreeMap::new(),
            without_datagrams: BTreeMap::new(),
            without_streams: BTreeMap::new(),
            distance: Duration::ZERO,
            shuffles: 0,
            dice,
            digest: 0xcbf2_9ce4_8422_2325,
        }
    }

    pub fn digest(&self) -> u64 {
        self.digest
    }

    /// Every packet between nodes takes this much longer from now on.
    pub fn set_distance(&mut self, distance: Duration) {
        self.distance = distance;
    }

    /// Blocks all traffic from `from` to `to` until `until`.
    pub fn cut(&mut self, from: NetworkHost, to: NetworkHost, until: Duration) {
        let end = self.cut.entry((from, to)).or_default();
        *end = until.max(*end);
    }

    /// Blocks datagrams, but not streams, from `from` to `to` until `until`.
    pub fn cut_datagrams(&mut self, from: NetworkHost, to: NetworkHost, until: Duration) {
        let end = self.without_datagrams.entry((from, to)).or_default();
        *end = until.max(*end);
    }

    /// Blocks streams, but not datagrams, from `from` to `to` until `until`.
    pub fn cut_streams(&mut self, from: NetworkHost, to: NetworkHost, until: Duration) {
        let end = self.without_streams.entry((from, to)).or_default();
        *end = until.max(*end);
    }

    /// Returns when the last block between two endpoints ends, in either direction.
    pub fn restored_at(&self, one: NetworkHost, other: NetworkHost) -> Duration {
        let cuts = [&self.cut, &self.without_datagrams, &self.without_streams];
        let ends = cuts
            .iter()
            .flat_map(|cut| [cut.get(&(one, other)), cut.get(&(other, one))]);
        ends.flatten().max().copied().unwrap_or_default()
    }

    /// Ends all partitions, loss, duplication and reordering.
    pub fn heal(&mut self) {
        self.cut.clear();
        self.without_datagrams.clear();
        self.without_streams.clear();
        for weather in [&mut self.inside, &mut self.outside] {
            (weather.loss, weather.duplication, weather.reordering) = (0, 0, 0);
        }
    }

    /// Changes the router's ECMP hash, which moves about half of the flows.
    pub fn shuffle(&mut self) {
        self.shuffles += 1;
    }

    /// Returns the announcing node to which ECMP sends a LAC's flow.
    pub fn route(&self, lac: usize, announcing: &[u64]) -> Option<u64> {
        let mut best = None;
        for node in announcing {
            let weight = fnv(
                &[lac as u64, *node, self.shuffles].map(u64::to_be_bytes).concat(),
                7,
            );
            best = best.max(Some((
                weight.rotate_left(29).wrapping_mul(0x9e37_79b9_7f4a_7c15),
                *node,
            )));
        }
        best.map(|(_, node)| node)
    }

    /// Sends a packet, and returns the delay of each copy that arrives. Nodes use streams for everything but
    /// one copy of each heartbeat. On a stream, packet loss only adds delay.
    pub fn send(
        &mut self,
        now: Duration,
        from: NetworkHost,
        to: NetworkHost,
        octets: &[u8],
        stream: bool,
    ) -> Vec<Duration> {
        self.update_digest(now, from, to, octets);
        let of_streams = self.without_streams.get(&(from, to)).filter(|_| stream);
        let cut = self.cut.get(&(from, to)).max(of_streams);
        if let Some(left) = cut.and_then(|until| until.checked_sub(now)) {
            // A connection survives a short partition, and delivers the data afterwards.
            let late = left + self.dice.between(Duration::ZERO, RETRANSMIT_DELAY);
            return if stream && left < STREAM_TIMEOUT {
                vec![late]
            } else {
                Vec::new()
            };
        }
        let blocked = self.without_datagrams.get(&(from, to));
        if !stream && blocked.is_some_and(|until| now < *until) {
            return Vec::new();
        }
        let inside = matches!((from, to), (NetworkHost::Node(_), NetworkHost::Node(_)));
        let weather = if inside { self.inside } else { self.outside };
        let distance = if inside { self.distance } else { Duration::ZERO };
        let trip = distance + self.dice.between(weather.least, weather.most);
        let lost = self.dice.happens(weather.loss);
        let twice = self.dice.happens(weather.duplication);
        let late = self.dice.happens(weather.reordering);
        match (stream, lost) {
            (true, true) => vec![trip + RETRANSMIT_DELAY],
            (false, true) => Vec::new(),
            (true, false) => vec![trip],
            (false, false) => {
                let mut copies = vec![if late { trip + weather.most } else { trip }];
                if twice {
                    copies.push(trip + weather.most * 2);
                }
                copies
            }
        }
    }

    fn update_digest(&mut self, now: Duration, from: NetworkHost, to: NetworkHost, octets: &[u8]) {
        let place = |place| match place {
            NetworkHost::Node(node) => node << 1,
            NetworkHost::Lac(lac) => (lac as u64) << 1 | 1,
        };
        let head = [now.as_nanos() as u64, place(from), place(to)].map(u64::to_be_bytes);
        self.digest = fnv(octets, fnv(&head.concat(), self.digest));
    }
}

fn fnv(octets: &[u8], start: u64) -> u64 {
    octets.iter().fold(start, |hash, octet| {
        (hash ^ u64::from(*octet)).wrapping_mul(0x0000_0100_0000_01b3)
    })
}
