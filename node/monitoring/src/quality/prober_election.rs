//! Elects the member that probes the lines of a tunnel, that is, measures their loss and latency with LCP
//! echoes. This module does no I/O.
//!
//! The best prober is the member that receives the tunnel's packets, because it can time the replies with its
//! own clock. Every second, each member sends its claims: which tunnels it receives packets from, and which
//! it probes. It then probes the tunnels for which it ranks highest. While members disagree, a tunnel has two
//! probers or none for a second, and neither case distorts the measurements.

use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::time::Duration;

use holdfast_cluster::NodeId;
use holdfast_protocol::TunnelId;
use prost::encoding::{decode_varint, encode_varint};

/// Claims are ignored after this long.
const CLAIMS_MAX_AGE: Duration = Duration::from_secs(5);
/// A member is unreliable if its last claims are older than this, or if it has dropped packets within this time.
const RELIABILITY_WINDOW: Duration = Duration::from_secs(2);

/// A member's claim to probe one tunnel. The sort order is the rank in the election.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct ProberClaim {
    /// The member has recently received datagrams of the tunnel.
    pub hears: bool,
    /// The member is the current prober. It stays the prober while no member receives the tunnel, so that it
    /// records the loss.
    pub probes: bool,
}

/// A member that could probe.
#[derive(Debug)]
pub(crate) struct ProberCandidate {
    pub node: NodeId,
    /// Whether the member has a route to the LACs. Without one it is not elected, because its probes would
    /// look like loss.
    pub has_route: bool,
    pub claims: BTreeMap<TunnelId, ProberClaim>,
}

/// The latest claims of the other members, with their arrival times.
#[derive(Debug, Default)]
pub(crate) struct ReceivedProberClaims {
    last: BTreeMap<NodeId, (Duration, Vec<u8>)>,
    dropped_at: BTreeMap<NodeId, Duration>,
}

/// Returns the member that should probe a tunnel.
pub(super) fn prober(candidates: &[ProberCandidate], tunnel: TunnelId, owner: NodeId) -> Option<NodeId> {
    let rank = |peer: &&ProberCandidate| {
        let claim = peer.claims.get(&tunnel).copied().unwrap_or_default();
        (claim, peer.node == owner, Reverse(peer.node))
    };
    candidates.iter().filter(|peer| peer.has_route).max_by_key(rank).map(|peer| peer.node)
}

/// Encodes claims as one varint per tunnel, with the difference from the previous tunnel ID and two flags.
/// The result is at most 65,535 bytes.
pub(super) fn encode(claims: &BTreeMap<TunnelId, ProberClaim>) -> Vec<u8> {
    let (mut bytes, mut last) = (Vec::new(), 0);
    for (tunnel, claim) in claims.iter().filter(|(_, claim)| **claim != ProberClaim::default()) {
        let distance = tunnel.get() - std::mem::replace(&mut last, tunnel.get());
        encode_varint(
            u64::from(distance) << 2 | u64::from(claim.hears) << 1 | u64::from(claim.probes),
            &mut bytes,
        );
    }
    bytes
}

impl ReceivedProberClaims {
    pub(super) fn receive(&mut self, now: Duration, from: NodeId, claims: Vec<u8>) {
        self.last.insert(from, (now, claims));
    }

    pub(crate) fn note_drops(&mut self, now: Duration, from: NodeId) {
        self.dropped_at.insert(from, now);
    }

    /// Whether the member's messages arrive in time, and report no dropped packets.
    pub(crate) fn is_reliable(&self, now: Duration, node: NodeId) -> bool {
        let is_recent = |at: &Duration| now < *at + RELIABILITY_WINDOW;
        self.last.get(&node).is_some_and(|(at, _)| is_recent(at))
            && !self.dropped_at.get(&node).is_some_and(is_recent)
    }

    /// The members whose claims are current.
    pub(super) fn senders(&self, now: Duration) -> impl Iterator<Item = NodeId> {
        self.last.iter().filter(move |(_, (at, _))| now < *at + CLAIMS_MAX_AGE).map(|(node, _)| *node)
    }

    pub(super) fn of(&self, node: NodeId) -> BTreeMap<TunnelId, ProberClaim> {
        let (mut bytes, mut last) = (self.last.get(&node).map_or(&[][..], |(_, bytes)| bytes), 0u16);
        let next = || {
            let word = decode_varint(&mut bytes).ok()?;
            last = last.checked_add((word >> 2).try_into().ok()?)?;
            let (receives, probes) = (word & 2 != 0, word & 1 != 0);
            Some((TunnelId::new(last)?, ProberClaim { hears: receives, probes }))
        };
        std::iter::from_fn(next).collect()
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    const TUNNEL: TunnelId = TunnelId::new(300).unwrap();

    /// Runs the election among three members until it is stable. Node 2 owns the tunnel.
    fn settle(probes: &mut [bool; 3], receives: [bool; 3], has_route: [bool; 3]) -> Vec<u64> {
        for _ in 0..2 {
            let candidate = |at: usize| ProberCandidate {
                node: NodeId::new(at as u64 + 1),
                has_route: has_route[at],
                claims: [(TUNNEL, ProberClaim { hears: receives[at], probes: probes[at] })].into(),
            };
            let chosen = prober(&[0, 1, 2].map(candidate), TUNNEL, NodeId::new(2));
            *probes = [1, 2, 3].map(|node| chosen == Some(NodeId::new(node)));
        }
        (1..).zip(*probes).filter_map(|(node, probes)| probes.then_some(node)).collect()
    }

    #[test]
    fn node_receiving_the_traffic_is_elected_and_probes_through_an_outage() {
        let (mut probes, all, none) = ([false; 3], [true; 3], [false; 3]);
        assert_eq!(settle(&mut probes, none, all), [2], "the owner probes first");
        assert_eq!(settle(&mut probes, [false, false, true], all), [3]);
        assert_eq!(settle(&mut probes, all, all), [3], "packets arrive everywhere");
        assert_eq!(settle(&mut probes, none, all), [3], "the LAC is unreachable");
        assert_eq!(settle(&mut probes, none, [true, true, false]), [2], "the prober has lost its route");
        assert_eq!(settle(&mut probes, none, none), [0; 0]);
    }

    #[test]
    fn prober_claims_for_all_tunnels_fit_in_one_frame_and_expire() {
        let claim = ProberClaim { hears: true, probes: false };
        let all: BTreeMap<_, _> = (1..=u16::MAX).filter_map(TunnelId::new).map(|id| (id, claim)).collect();
        let (mut claims, node) = (ReceivedProberClaims::default(), NodeId::new(1));
        assert_eq!(encode(&all).len(), 65_535);
        claims.receive(Duration::ZERO, node, encode(&all));
        assert_eq!(claims.of(node), all);
        assert_eq!((claims.senders(Duration::ZERO).count(), claims.senders(CLAIMS_MAX_AGE).count()), (1, 0));
    }

    #[test]
    fn a_member_is_unreliable_while_it_is_late_or_drops_packets() {
        let (mut claims, node) = (ReceivedProberClaims::default(), NodeId::new(1));
        claims.note_drops(Duration::ZERO, node);
        claims.receive(RELIABILITY_WINDOW / 2, node, Vec::new());
        assert_eq!(
            [RELIABILITY_WINDOW / 2, RELIABILITY_WINDOW, 2 * RELIABILITY_WINDOW]
                .map(|now| claims.is_reliable(now, node)),
            [false, true, false]
        );
    }

    proptest! {
        #[test]
        fn arbitrary_bytes_decode_to_at_most_one_claim_per_byte(bytes in prop::collection::vec(any::<u8>(), 0..64)) {
            let mut heard = ReceivedProberClaims::default();
            heard.receive(Duration::ZERO, NodeId::new(1), bytes.clone());
            prop_assert!(heard.of(NodeId::new(1)).len() <= bytes.len());
        }
    }
}
