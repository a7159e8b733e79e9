//! Decides which sessions are flooded, from their counters, and describes each flood from a sample of its packets.
//!
//! Senders that react to loss, as in a download or a speed test, lose a few percent at a rate limit. A flood loses most.

use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::net::IpAddr;
use std::time::Duration;

use holdfast_dataplane::filter::PacketFields;
use holdfast_dataplane::ip::IpHeaderView;
use holdfast_dataplane::{DropReason, SessionTotals};
use holdfast_protocol::SessionIds;

use crate::Flood;

/// A flood has at least this many times the packets that the rate limit lets pass.
const FACTOR: u64 = 3;
/// On a very slow line, TCP's retransmissions alone can reach that factor.
const DROPS_PER_SECOND_MIN: u64 = 100;
/// Longer than one direction of a speed test.
const DURATION_MIN: Duration = Duration::from_secs(30);
const SAMPLE_PACKETS: usize = 200;
const SAMPLE_TIME_MAX: Duration = Duration::from_secs(3);
/// An attack may change.
const SAMPLE_INTERVAL: Duration = Duration::from_secs(120);
/// A smaller share of the sample is not named.
const SHARE_MIN_PERCENT: usize = 10;

/// The sessions at whose rate limit this node has dropped downloads.
#[derive(Debug, Default)]
pub struct FloodDetector {
    sessions: BTreeMap<SessionIds, Watched>,
    /// One session at a time, because the packet threads handle all its packets meanwhile. With the start of its sample.
    sampled: Option<(SessionIds, Duration)>,
}

#[derive(Debug, Default)]
struct Watched {
    at: Duration,
    /// Dropped packets, sent packets and sent bytes.
    totals: [u64; 3],
    /// For how long the excess has lasted.
    excess: Duration,
    packets_per_second: u64,
    packet_bytes: u64,
    sampled_at: Option<Duration>,
    sample: Vec<(PacketFields, usize)>,
}

impl FloodDetector {
    /// Takes the counters of all sessions that have dropped downloads at their rate limit, with that limit in bit/s. Call
    /// it every few seconds.
    pub fn update(&mut self, now: Duration, counters: Vec<(SessionIds, SessionTotals, u64)>) {
        let mut before = std::mem::take(&mut self.sessions);
        for (ids, totals, limit) in counters {
            let totals = [totals.dropped(DropReason::RateDown), totals.sent_packets, totals.sent_octets];
            let mut watched = Watched { at: now, totals, ..Watched::default() };
            if let Some(last) = before.remove(&ids) {
                let [dropped, sent, bytes] = [0, 1, 2].map(|at| totals[at].saturating_sub(last.totals[at]));
                let interval = now.saturating_sub(last.at);
                let per_second = |count: u64| count * 1_000 / (interval.as_millis() as u64).max(1);
                (watched.packets_per_second, watched.packet_bytes) =
                    (per_second(dropped + sent), bytes / sent.max(1));
                // Below its own limit, a session loses packets only to a full aggregate.
                let is_above = 8 * watched.packets_per_second * watched.packet_bytes > limit;
                if is_above && dropped + sent >= FACTOR * sent && per_second(dropped) >= DROPS_PER_SECOND_MIN
                {
                    (watched.excess, watched.sampled_at, watched.sample) =
                        (last.excess + interval, last.sampled_at, last.sample);
                }
            }
            self.sessions.insert(ids, watched);
        }
        let is_due = |it: &Watched| {
            it.excess * 2 >= DURATION_MIN && it.sampled_at.is_none_or(|at| now > at + SAMPLE_INTERVAL)
        };
        let next = self.sessions.iter_mut().filter(|(_, it)| is_due(it)).min_by_key(|(_, it)| it.sampled_at);
        self.sampled = next.map(|(ids, it)| {
            (it.sampled_at, it.sample) = (Some(now), Vec::new());
            (*ids, now)
        });
    }

    /// The session whose downloads [`Self::add_packet`] wants.
    pub fn sampled(&self, now: Duration) -> Option<SessionIds> {
        self.sampled.filter(|(_, since)| now < *since + SAMPLE_TIME_MAX).map(|(ids, _)| ids)
    }

    /// Returns whether this packet has completed the sample.
    pub fn add_packet(&mut self, ids: SessionIds, packet: &[u8]) -> bool {
        let watched = self.sessions.get_mut(&ids).filter(|_| self.sampled.is_some_and(|(own, _)| own == ids));
        let Some(Watched { sample, .. }) = watched else { return false };
        let fields = IpHeaderView::parse(packet).ok().and_then(|view| PacketFields::of(&view, packet));
        sample.extend(fields.map(|fields| (fields, packet.len())));
        self.sampled.take_if(|_| sample.len() == SAMPLE_PACKETS).is_some()
    }

    /// The flooded sessions.
    pub fn flooded(&self) -> impl Iterator<Item = SessionIds> {
        self.sessions.iter().filter(|(_, it)| it.excess >= DURATION_MIN).map(|(ids, _)| *ids)
    }

    pub fn flood_of(&self, ids: SessionIds) -> Option<Flood> {
        let watched = self.sessions.get(&ids).filter(|it| it.excess >= DURATION_MIN)?;
        let sample = &watched.sample;
        let bytes =
            sample.iter().map(|(_, bytes)| *bytes as u64).sum::<u64>().checked_div(sample.len() as u64);
        let targets: Vec<(IpAddr, _)> = most_frequent(sample.iter().map(|(it, _)| it.destination));
        Some(Flood {
            bits_per_second: 8 * watched.packets_per_second * bytes.unwrap_or(watched.packet_bytes),
            packets_per_second: watched.packets_per_second,
            traffic: main_traffic(sample),
            target: targets.first().map_or_else(String::new, |(address, _)| address.to_string()),
        })
    }
}

/// Reflected floods have one source port, and direct ones often have one destination port.
fn main_traffic(sample: &[(PacketFields, usize)]) -> Vec<String> {
    let is_main = |count: usize| count * 100 >= sample.len() * SHARE_MIN_PERCENT;
    let kind = |(fields, _): &(PacketFields, usize)| {
        let name = match fields.protocol {
            1 | 58 => "ICMP".to_owned(),
            6 => "TCP".to_owned(),
            17 => "UDP".to_owned(),
            other => format!("IP protocol {other}"),
        };
        let shares = |port: fn((u16, u16)) -> u16| {
            let same = |it: &PacketFields| {
                it.protocol == fields.protocol && it.ports().map(port) == fields.ports().map(port)
            };
            is_main(sample.iter().filter(|(it, _)| same(it)).count())
        };
        let Some((from, to)) = fields.ports() else { return name };
        let from = shares(|ports| ports.0).then(|| format!("from port {from}"));
        let to = shares(|ports| ports.1).then(|| format!("to port {to}"));
        Vec::from_iter([name].into_iter().chain(from).chain(to)).join(" ")
    };
    let main = most_frequent(sample.iter().map(kind)).into_iter().filter(|(_, count)| is_main(*count));
    main.take(3).map(|(name, count)| format!("{name} ({} %)", count * 100 / sample.len())).collect()
}

fn most_frequent<T: Ord>(items: impl Iterator<Item = T>) -> Vec<(T, usize)> {
    let mut counts = BTreeMap::new();
    items.for_each(|item| *counts.entry(item).or_default() += 1);
    let mut counts = Vec::from_iter(counts);
    counts.sort_by_key(|(_, count)| Reverse(*count));
    counts
}

#[cfg(test)]
mod tests {
    use holdfast_protocol::{SessionId, TunnelId};

    use super::*;

    #[test]
    fn only_a_lasting_excess_of_several_times_the_rate_is_a_flood() {
        let ids = (TunnelId::new(1).unwrap(), SessionId::new(1).unwrap());
        // The sent and the dropped packets per second, and for how many seconds.
        for (sent, dropped, seconds, is_flood) in [
            (800, 7_200, 30, true),
            (800, 7_200, 20, false),
            (800, 400, 600, false),
            (5, 50, 600, false),
            (100, 500, 600, false),
        ] {
            let mut detector = FloodDetector::default();
            for second in (0..=seconds).step_by(10) {
                let mut totals = SessionTotals {
                    sent_packets: sent * second,
                    sent_octets: 1_000 * sent * second,
                    ..Default::default()
                };
                totals.drops[DropReason::RateDown as usize] = dropped * second;
                detector.update(
                    Duration::from_secs(second),
                    vec![(ids, totals, if sent == 5 { 40_000 } else { 6_400_000 })],
                );
            }
            let rate = detector.flood_of(ids).map(|it| it.bits_per_second);
            assert_eq!(rate, is_flood.then_some(64_000_000), "{sent} {dropped} {seconds}");
        }
    }
}
