//! The faults that the simulation injects, and their random selection.

use std::time::Duration;

use super::links::{LossDirection, UplinkNetwork};
use super::network::NetworkHost;
use super::node::CrashKind;
use super::rng::SimRng;
use super::world::{MembershipCommand, OperatorCommand, World};

/// A wall clock shows anything between 1970 and the year 2100.
const WALL_CLOCK_MAX: Duration = Duration::from_secs(4_100_000_000);

/// Minimum and maximum time for BFD to detect a dead link.
pub(crate) const BFD_DETECTION_TIME: (Duration, Duration) =
    (Duration::from_millis(100), Duration::from_millis(400));

/// Maximum number of voters when the cluster grows.
const VOTERS_MAX: usize = 5;

/// A fault to inject, with its duration.
#[derive(Clone, Debug)]
pub enum Fault {
    Crash {
        node: u64,
        crash: CrashKind,
        duration: Duration,
    },
    CrashAll {
        crash: CrashKind,
        duration: Duration,
    },
    Pause {
        node: u64,
        duration: Duration,
    },
    /// The leader is paused with another node's proposals pending. That node crashes and restarts. The leader
    /// processes the old proposals when it resumes.
    PauseLeader {
        leader: u64,
        other: u64,
        dies_after: Duration,
        duration: Duration,
    },
    /// A node's proposals are delayed, and the node restarts before the others detect a failure. The
    /// proposals of its old process then arrive among those of the new one.
    LateProposals {
        leader: u64,
        other: u64,
        dies_after: Duration,
        duration: Duration,
    },
    Partition {
        paths: Vec<(NetworkHost, NetworkHost)>,
        duration: Duration,
    },
    /// A firewall stops datagrams between nodes, while streams pass.
    BlockDatagrams {
        paths: Vec<(NetworkHost, NetworkHost)>,
        duration: Duration,
    },
    /// A firewall blocks streams between nodes, while datagrams pass.
    BlockStreams {
        paths: Vec<(NetworkHost, NetworkHost)>,
        duration: Duration,
    },
    /// The links of these nodes to the LACs' router or to the core router fail. A router restart affects all
    /// nodes.
    Links {
        nodes: Vec<u64>,
        side: UplinkNetwork,
        lost: LossDirection,
        duration: Duration,
    },
    SlowDisk {
        node: u64,
        sync: Duration,
        duration: Duration,
    },
    /// The log continues in its spare segments.
    FullDisk {
        node: u64,
        duration: Duration,
    },
    /// A firewall resets the connections between a node and all others, so each side takes the other for exited.
    ResetConnections {
        node: u64,
        duration: Duration,
    },
    EcmpRehash,
    ClockJump {
        node: u64,
        ahead: Duration,
    },
    /// The wall clock is set to `epoch` plus the monotonic clock.
    SetWallClock {
        node: u64,
        epoch: Duration,
    },
    /// An operator command moves tunnel groups or the Raft leadership.
    Command {
        node: u64,
        request: OperatorCommand,
    },
    /// Members are added or removed.
    Members {
        commands: Vec<MembershipCommand>,
    },
    /// A node is lost permanently and replaced by a new one.
    DiskLost {
        node: u64,
        commands: Vec<MembershipCommand>,
    },
    LacRestart {
        lac: usize,
    },
}

impl Fault {
    /// Returns how long the fault may disrupt the whole cluster.
    pub(crate) fn lasts(&self) -> Duration {
        match self {
            Self::Crash { duration, .. }
            | Self::CrashAll { duration, .. }
            | Self::Pause { duration, .. }
            | Self::PauseLeader { duration, .. }
            | Self::LateProposals { duration, .. }
            | Self::Partition { duration, .. }
            | Self::BlockDatagrams { duration, .. }
            | Self::BlockStreams { duration, .. }
            | Self::ResetConnections { duration, .. }
            | Self::SlowDisk { duration, .. } => *duration,
            Self::ClockJump { ahead, .. } => *ahead,
            // After BFD detection, other nodes take over if there are any: see `World::check_links`.
            Self::Links { duration, .. } => BFD_DETECTION_TIME.1.min(*duration),
            Self::EcmpRehash
            | Self::FullDisk { .. }
            | Self::SetWallClock { .. }
            | Self::Command { .. }
            | Self::Members { .. }
            | Self::DiskLost { .. }
            | Self::LacRestart { .. } => Duration::ZERO,
        }
    }

    /// Whether the fault breaks a connection between members.
    pub(crate) fn separates_members(&self) -> bool {
        match self {
            Self::Partition { paths, .. } | Self::BlockStreams { paths, .. } => {
                matches!(paths.first(), Some((NetworkHost::Node(_), NetworkHost::Node(_))))
            }
            other => matches!(other, Self::LateProposals { .. } | Self::ResetConnections { .. }),
        }
    }

    /// Chooses the next fault at random. The match has one arm per kind, and the size of its range is the
    /// kind's weight.
    pub(crate) fn draw(rng: &mut SimRng, world: &World) -> Self {
        let in_service = world.machines().filter(|machine| !machine.is_retired());
        let nodes: Vec<u64> = in_service.map(|machine| machine.id()).collect();
        let any = rng.pick(&nodes).expect("there are nodes");
        // Choose the leader more often than other nodes.
        let node = world.leader().filter(|_| rng.happens(400)).unwrap_or(any);
        let lac = rng.index(world.lacs().len().max(1));
        let death = if rng.happens(500) { CrashKind::Killed } else { CrashKind::PowerLoss };
        let overtaken = Self::LateProposals {
            leader: world.leader().unwrap_or(node),
            other: any,
            dies_after: rng.millis(5, 80),
            duration: rng.millis(60, 200),
        };
        if world.setup.brief_crashes && rng.happens(700) {
            return overtaken;
        }
        if world.setup.link_faults && rng.happens(300) {
            return draw_link_fault(rng, node, &nodes);
        }
        // Only some runs change the membership.
        let kinds = if world.setup.reconfigured { 140 } else { 122 };
        match rng.below(kinds) {
            0..24 => Self::Crash { node, crash: death, duration: rng.millis(50, 8_000) },
            24..30 => Self::CrashAll { crash: death, duration: rng.millis(100, 10_000) },
            30..36 => Self::PauseLeader {
                leader: world.leader().unwrap_or(node),
                other: any,
                dies_after: rng.millis(0, 250),
                duration: rng.millis(2_000, 7_000),
            },
            36..45 => Self::Pause { node, duration: rng.millis(20, 8_000) },
            45..57 => {
                Self::Partition { paths: draw_partition(rng, node, &nodes), duration: rng.millis(50, 10_000) }
            }
            57..62 => Self::BlockDatagrams {
                paths: draw_partition(rng, node, &nodes),
                duration: rng.millis(50, 20_000),
            },
            62..70 => Self::Partition {
                paths: vec![if rng.happens(500) {
                    (NetworkHost::Lac(lac), NetworkHost::Node(node))
                } else {
                    (NetworkHost::Node(node), NetworkHost::Lac(lac))
                }],
                duration: rng.millis(50, 5_000),
            },
            70..78 => Self::SlowDisk { node, sync: rng.millis(5, 120), duration: rng.millis(1_000, 10_000) },
            78..88 => Self::EcmpRehash,
            88..94 => Self::ClockJump { node, ahead: rng.millis(20, 5_000) },
            94..100 => Self::LacRestart { lac },
            100..102 => Self::SetWallClock { node, epoch: rng.between(Duration::ZERO, WALL_CLOCK_MAX) },
            102..112 => Self::Command {
                node: any,
                request: match rng.below(8) {
                    0..3 => OperatorCommand::Drain(node),
                    3..5 => OperatorCommand::Undrain(node),
                    5..7 => OperatorCommand::Rebalance,
                    _ => OperatorCommand::PassLead,
                },
            },
            112..114 => overtaken,
            114..118 => Self::FullDisk { node, duration: rng.millis(500, 20_000) },
            118..122 => Self::ResetConnections { node, duration: rng.millis(50, 5_000) },
            _ if world.is_idle() => reconfigure(rng, world),
            _ => Self::EcmpRehash,
        }
    }
}

/// Chooses a failure of router links or of the streams between nodes.
fn draw_link_fault(rng: &mut SimRng, node: u64, nodes: &[u64]) -> Fault {
    if rng.happens(200) {
        return Fault::BlockStreams {
            paths: draw_partition(rng, node, nodes),
            duration: rng.millis(50, 20_000),
        };
    }
    let nodes = match rng.below(10) {
        0..5 => vec![node],
        5..7 => nodes.iter().copied().filter(|_| rng.happens(500)).collect(),
        _ => nodes.to_vec(),
    };
    Fault::Links {
        nodes,
        side: if rng.happens(600) { UplinkNetwork::Lacs } else { UplinkNetwork::Core },
        lost: match rng.below(4) {
            0 => LossDirection::ToNode,
            1 => LossDirection::FromNode,
            _ => LossDirection::Everything,
        },
        duration: match rng.happens(500) {
            true => rng.millis(50, 5_000),
            false => rng.millis(5_000, 60_000),
        },
    }
}

/// Chooses the paths of a partition between `node` and one or all other nodes, in one or both directions.
pub(super) fn draw_partition(rng: &mut SimRng, node: u64, nodes: &[u64]) -> Vec<(NetworkHost, NetworkHost)> {
    let others: Vec<u64> = nodes.iter().copied().filter(|other| *other != node).collect();
    let chosen = match rng.happens(500) {
        true => others,
        false => rng.pick(&others).into_iter().collect(),
    };
    let (forward, back) = match rng.below(4) {
        0 => (true, false),
        1 => (false, true),
        _ => (true, true),
    };
    let mut paths = Vec::new();
    for other in chosen {
        if forward {
            paths.push((NetworkHost::Node(node), NetworkHost::Node(other)));
        }
        if back {
            paths.push((NetworkHost::Node(other), NetworkHost::Node(node)));
        }
    }
    paths
}

/// Grows a small cluster, shrinks a large one, or replaces a node whose disk is lost.
fn reconfigure(rng: &mut SimRng, world: &World) -> Fault {
    let removable = world.removable();
    let voters = world.members().voters.len();
    let next = world.next_node();
    let lost = rng.pick(&removable);
    match lost {
        // With two voters, the survivor would have no quorum.
        Some(node) if voters >= 3 && rng.happens(400) => {
            let mut commands = vec![MembershipCommand::Add(next), MembershipCommand::Remove(node)];
            if rng.happens(500) {
                commands.reverse();
            }
            Fault::DiskLost { node, commands }
        }
        _ if voters < VOTERS_MAX => Fault::Members {
            commands: (next..).take(VOTERS_MAX - voters).map(MembershipCommand::Add).collect(),
        },
        _ => {
            let first = rng.index(removable.len());
            let leaving = removable.iter().cycle().skip(first).take(VOTERS_MAX - 3);
            Fault::Members { commands: leaving.copied().map(MembershipCommand::Remove).collect() }
        }
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::*;
    use crate::sim::SimulationParams;

    /// Names the kind of a fault, ignoring its parameters.
    fn kind(fault: &Fault) -> &'static str {
        match fault {
            Fault::Crash { crash: CrashKind::Killed, .. } => "killed",
            Fault::Crash { crash: CrashKind::PowerLoss, .. } => "power loss with a torn write",
            Fault::CrashAll { crash: CrashKind::Killed, .. } => "all killed",
            Fault::CrashAll { crash: CrashKind::PowerLoss, .. } => "power loss of the whole cluster",
            Fault::Pause { .. } => "stall",
            Fault::PauseLeader { .. } => "stall of the leader, and a crash",
            Fault::LateProposals { .. } => "proposals of a process that has exited",
            Fault::Partition { paths, .. } => {
                match paths.iter().any(|(from, to)| paths.contains(&(*to, *from))) {
                    true => "partition",
                    false => "partition in one direction",
                }
            }
            Fault::BlockDatagrams { .. } => "no datagrams",
            Fault::BlockStreams { .. } => "no streams",
            Fault::Links { lost, .. } if *lost != LossDirection::Everything => {
                "a link that fails in one direction"
            }
            Fault::Links { nodes, side, .. } => match (nodes.len(), side) {
                (0..=2, UplinkNetwork::Lacs) => "no route to the LACs",
                (0..=2, UplinkNetwork::Core) => "no route to the core",
                (_, UplinkNetwork::Lacs) => "restart of the LACs' router",
                (_, UplinkNetwork::Core) => "restart of the core's router",
            },
            Fault::SlowDisk { .. } => "slow disk",
            Fault::FullDisk { .. } => "full disk",
            Fault::ResetConnections { .. } => "TCP resets",
            Fault::EcmpRehash => "ECMP reshuffle",
            Fault::ClockJump { .. } => "clock jump",
            Fault::SetWallClock { .. } => "wall clock set",
            Fault::Command { request, .. } => match request {
                OperatorCommand::Drain(_) => "drain",
                OperatorCommand::Undrain(_) => "undrain",
                OperatorCommand::Rebalance => "rebalance",
                OperatorCommand::PassLead => "leader transfer",
            },
            Fault::Members { commands } => match commands[0] {
                MembershipCommand::Add(_) => "growth",
                MembershipCommand::Remove(_) => "shrinking",
                MembershipCommand::Finalize => "finalization",
            },
            Fault::DiskLost { .. } => "disk lost, node replaced",
            Fault::LacRestart { .. } => "LAC restart",
        }
    }

    fn drawn(nodes: u64) -> BTreeSet<&'static str> {
        let setup = SimulationParams {
            reconfigured: true,
            brief_crashes: false,
            link_faults: true,
            ..SimulationParams::of_seed(1, Some(nodes), 1, None)
        };
        let mut world = World::new(setup);
        while world.step(Duration::from_secs(4)).is_some() {}
        let mut rng = SimRng::new(1, 1);
        (0..3_000).map(|_| kind(&Fault::draw(&mut rng, &world))).collect()
    }

    #[test]
    fn random_selection_produces_every_kind_of_fault() {
        let of_three = drawn(3);
        let of_five = drawn(5);
        let all: BTreeSet<_> = of_three.union(&of_five).collect();
        assert_eq!(all.len(), 30, "{all:?}");
        assert!(of_three.contains("growth") && of_five.contains("shrinking"));
    }
}
