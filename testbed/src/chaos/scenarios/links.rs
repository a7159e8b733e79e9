//! Scenario with random link failures: one link, direction or protocol of a node at a time, sometimes with a
//! killed process. A majority of the nodes always stays healthy.

use std::fmt;
use std::time::Duration;

use holdfast_lab::cluster::error::Result;
use holdfast_lab::cluster::firewall::{self, BlockedTraffic};
use holdfast_lab::cluster::fixture::ChaosFixture;
use holdfast_lab::cluster::topology::ChaosLab;
use rand::RngExt;
use rand::rngs::StdRng;
use rand::seq::IndexedRandom;

use super::degraded::undrain_when_reachable;
use super::steps::node_ids;

const FAILURE_DURATION: Duration = Duration::from_secs(15);
/// Maximum delay between the link failure and the kill.
const MAX_KILL_DELAY: Duration = Duration::from_secs(3);

/// A failure of a node's links.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum LinkFailure {
    /// The link to this router is down.
    Link(u8),
    /// This traffic from the router to the node is dropped.
    DropInbound(u8, BlockedTraffic),
    /// This traffic from the node to the router is dropped.
    DropOutbound(u8, BlockedTraffic),
    /// All packets from the other nodes are dropped.
    DropFromMembers,
    /// All packets to the other nodes are dropped.
    DropToMembers,
    /// UDP to and from the other nodes is dropped.
    WithoutUdp,
}

const ALL: &[LinkFailure] = &[
    LinkFailure::Link(1),
    LinkFailure::Link(2),
    LinkFailure::DropInbound(1, BlockedTraffic::Everything),
    LinkFailure::DropInbound(2, BlockedTraffic::Everything),
    LinkFailure::DropOutbound(1, BlockedTraffic::Everything),
    LinkFailure::DropOutbound(2, BlockedTraffic::Everything),
    LinkFailure::DropInbound(1, BlockedTraffic::Bfd),
    LinkFailure::DropOutbound(2, BlockedTraffic::Bfd),
    LinkFailure::DropOutbound(1, BlockedTraffic::Bgp),
    LinkFailure::DropInbound(2, BlockedTraffic::Bgp),
    LinkFailure::DropFromMembers,
    LinkFailure::DropToMembers,
    LinkFailure::WithoutUdp,
];

/// A process that is killed, and restarted once the links are repaired.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum KilledProcess {
    Server(u8),
    Bird(u8),
}

/// One link failure, with an optional killed process.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct LinkFailureRound {
    node: u8,
    failure: LinkFailure,
    killed: Option<KilledProcess>,
}

pub(crate) fn random_failures(fixture: &mut ChaosFixture) -> Result<()> {
    let nodes = node_ids(&fixture.bed);
    for _ in 0..fixture.rounds {
        let round = LinkFailureRound::choose(&mut fixture.rng, &nodes);
        run_round(fixture, round)?;
    }
    Ok(())
}

fn run_round(fixture: &mut ChaosFixture, round: LinkFailureRound) -> Result<()> {
    let LinkFailureRound { node, failure, killed } = round;
    let wait = MAX_KILL_DELAY.mul_f64(fixture.rng.random());
    fixture.outage(&round.to_string(), FAILURE_DURATION, |bed| {
        failure.begin(bed, node)?;
        std::thread::sleep(wait);
        match killed {
            None => Ok(()),
            Some(KilledProcess::Server(node)) => bed.node(node)?.kill(),
            Some(KilledProcess::Bird(node)) => {
                bed.node(node)?.kill_speaker();
                Ok(())
            }
        }
    })?;
    fixture.measure_event(|bed| {
        bed.heal()?;
        match killed {
            None => Ok(()),
            Some(KilledProcess::Server(node)) => bed.node(node)?.start(),
            Some(KilledProcess::Bird(node)) => bed.node(node)?.start_speaker(),
        }
    })?;
    // The node must own tunnel groups again, or its next failure would test nothing.
    undrain_when_reachable(fixture, node)
}

impl LinkFailureRound {
    fn choose(rng: &mut StdRng, nodes: &[u8]) -> Self {
        let one_of = |rng: &mut StdRng, nodes: &[u8]| *nodes.choose(rng).expect("a cluster has nodes");
        let node = one_of(rng, nodes);
        let failure = *ALL.choose(rng).expect("the list is not empty");
        // Involve a second node only if a majority remains without both.
        let may_lose_two = nodes.len() - 2 > nodes.len() / 2;
        let second = if may_lose_two { one_of(rng, nodes) } else { node };
        let killed = match rng.random_range(0..4) {
            0 => Some(KilledProcess::Server(second)),
            1 => Some(KilledProcess::Bird(second)),
            _ => None,
        };
        Self { node, failure, killed }
    }
}

impl LinkFailure {
    fn begin(self, bed: &mut ChaosLab, node: u8) -> Result<()> {
        match self {
            Self::Link(router) => bed.set_router_link(router, node, false)?,
            Self::DropInbound(router, dropped) => {
                firewall::block(&bed.node(node)?.namespace, &format!("r{router}"), dropped)?;
            }
            Self::DropOutbound(router, dropped) => {
                firewall::block(&bed.router(router).namespace, &format!("n{node}"), dropped)?;
            }
            Self::DropFromMembers => bed.mesh.drop_to(node),
            Self::DropToMembers => bed.mesh.drop_from(node),
            Self::WithoutUdp => bed.mesh.block_udp(node),
        }
        Ok(())
    }
}

impl fmt::Display for LinkFailureRound {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let node = self.node;
        match self.failure {
            LinkFailure::Link(router) => write!(f, "node {node} loses its link to router {router}"),
            LinkFailure::DropInbound(router, dropped) => {
                write!(f, "node {node} receives {dropped} from router {router}")
            }
            LinkFailure::DropOutbound(router, dropped) => {
                write!(f, "router {router} receives {dropped} from node {node}")
            }
            LinkFailure::DropFromMembers => write!(f, "node {node} receives nothing from the other nodes"),
            LinkFailure::DropToMembers => write!(f, "the other nodes receive nothing from node {node}"),
            LinkFailure::WithoutUdp => write!(f, "no UDP between node {node} and the others"),
        }?;
        match self.killed {
            None => Ok(()),
            Some(KilledProcess::Server(node)) => write!(f, ", and node {node} is killed"),
            Some(KilledProcess::Bird(node)) => write!(f, ", and BIRD of node {node} is killed"),
        }
    }
}

#[cfg(test)]
mod tests {
    use rand::SeedableRng;

    use super::*;

    #[test]
    fn random_failures_leave_a_healthy_majority() {
        let mut rng = StdRng::seed_from_u64(1);
        for nodes in [vec![1, 2, 3], vec![1, 2, 3, 4, 5]] {
            for _ in 0..1000 {
                let round = LinkFailureRound::choose(&mut rng, &nodes);
                let hit = match round.killed {
                    Some(KilledProcess::Server(node) | KilledProcess::Bird(node)) if node != round.node => 2,
                    _ => 1,
                };
                assert!(nodes.len() - hit > nodes.len() / 2, "{round}");
            }
        }
    }
}
