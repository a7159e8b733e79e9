//! Records the copies of control messages in both directions, and finds what has kept each from being acknowledged.

use std::collections::BTreeMap;
use std::time::Duration;

use holdfast_protocol::TunnelId;
use holdfast_protocol::header::{self, Packet};

use crate::sim::{Excuse, ObservedEvent, Peer, Scope, World};

/// A copy and its answer are on their way for at most this long, with the default timers.
pub(super) const ROUND_TRIP: Duration = Duration::from_millis(900);
/// A node sends a message this often before it gives up (RFC 2661 §5.8).
const NODE_COPIES: usize = 6;
/// The time between a node's first two copies.
const FIRST_TIMEOUT: Duration = Duration::from_secs(1);
/// An owner without a report of the discarded messages leaves this many copies of the next one unanswered.
const COPIES_BEFORE_SKIP: usize = 2;

/// The copies of a peer's oldest unacknowledged message.
#[derive(Debug, Default)]
pub(super) struct Unanswered {
    /// The cluster's ID of the tunnel.
    pub(super) tunnel: Option<TunnelId>,
    pub(super) ns: u16,
    pub(super) sent: Vec<Duration>,
}

#[derive(Debug, Default)]
pub(super) struct Retransmissions {
    /// By the peer's own ID of the tunnel.
    of_peers: BTreeMap<(Peer, TunnelId), Unanswered>,
    /// By the cluster's ID and the Ns.
    of_nodes: BTreeMap<(TunnelId, u16), Vec<Duration>>,
}

impl Retransmissions {
    pub(super) fn track(&mut self, now: Duration, event: &ObservedEvent) {
        match event {
            ObservedEvent::PeerSent { peer, local, tunnel, ns } => {
                let known = self.of_peers.entry((*peer, *local)).or_default();
                if (known.tunnel, known.ns) != (*tunnel, *ns) {
                    *known = Unanswered { tunnel: *tunnel, ns: *ns, sent: Vec::new() };
                }
                known.sent.push(now);
            }
            ObservedEvent::TunnelOpening { lac } => {
                self.of_peers.retain(|(peer, _), _| *peer != Peer::Lac(*lac))
            }
            ObservedEvent::Control { tunnel, octets, .. } => {
                if let Ok(Packet::Control(packet)) = header::decode(octets)
                    && !packet.is_zlb()
                {
                    self.of_nodes.entry((*tunnel, packet.header.ns)).or_default().push(now);
                }
            }
            _ => {}
        }
    }

    pub(super) fn of_peer(&self, peer: Peer, local: TunnelId) -> Option<&Unanswered> {
        self.of_peers.get(&(peer, local))
    }

    /// Why a tunnel that the cluster has dialled did not open: every copy of its first message has met an obstacle.
    pub(super) fn excuse_of_dial(&self, world: &World, peer: Peer, tunnel: TunnelId) -> Option<Excuse> {
        let is_unanswered = self.of_peers.values().all(|message| message.tunnel != Some(tunnel));
        let sent =
            self.of_nodes.get(&(tunnel, 0)).filter(|_| is_unanswered && matches!(peer, Peer::Remote(_)))?;
        sent.iter().map(|at| obstacle(world, peer, *at)).min()?
    }

    /// Why the cluster has had to give up a tunnel: each of the last copies of one message has met an obstacle.
    pub(super) fn excuse_of_node(&self, world: &World, peer: Peer, tunnel: TunnelId) -> Option<Excuse> {
        self.of_nodes.range((tunnel, 0)..=(tunnel, u16::MAX)).find_map(|(_, sent)| {
            // A node that has just been without a quorum withholds the first copy.
            let withheld = sent[0].saturating_sub(FIRST_TIMEOUT);
            let withheld = world.obstacles.find(&[Scope::Cluster], withheld..withheld);
            let excuses = sent.iter().rev().map(|at| obstacle(world, peer, *at)).chain([withheld, None]);
            excuses.take(NODE_COPIES).min()?
        })
    }
}

impl Unanswered {
    /// The excuse of each copy that has had the time for an answer.
    pub(super) fn excuses(&self, world: &World, peer: Peer) -> Vec<Option<Excuse>> {
        let (round_trip, mut before_skip) = (world.scaled(ROUND_TRIP), 0..COPIES_BEFORE_SKIP);
        let excuse = |at: &Duration| {
            let gap = || {
                world.obstacles.find(&[Scope::Gap(peer)], *at..*at).filter(|_| before_skip.next().is_some())
            };
            obstacle(world, peer, *at).or_else(gap)
        };
        self.sent.iter().filter(|at| **at + round_trip <= world.now()).map(excuse).collect()
    }
}

fn obstacle(world: &World, peer: Peer, sent: Duration) -> Option<Excuse> {
    world.obstacles.find(&[Scope::Control(peer), Scope::Cluster], sent..sent + world.scaled(ROUND_TRIP))
}
