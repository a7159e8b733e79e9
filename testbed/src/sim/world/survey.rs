//! Derives the [obstacles](crate::sim::obstacles) from the state of the machines and the network.

use std::time::Duration;

use holdfast_cluster::{NodeId, Timers};
use holdfast_protocol::TunnelId;
use holdfast_telemetry::metrics::Counter;

use super::World;
use crate::sim::facts::ObservedEvent;
use crate::sim::node::{Machine, Process};
use crate::sim::obstacles::{Excuse, Peer, Scope};

pub(super) const SURVEY_INTERVAL: Duration = Duration::from_millis(50);

/// Detection, an election and the move of the groups may take this long together, with the default timers.
const FAILOVER_MAX: Duration = Duration::from_millis(1_500);

/// A node that has stalled may count as sick for this long.
const RECOVERY_MAX: Duration = Duration::from_secs(60);

impl World {
    /// Adapts a time limit to a longer failure timeout, and to TCP's retransmissions between the nodes.
    pub(crate) fn scaled(&self, limit: Duration) -> Duration {
        let timeouts = self.machines().filter_map(Machine::process).map(Process::failure_timeout);
        let timeout = timeouts.fold(
            self.furthest_table().map_or(Timers::TIMEOUT_MIN, |it| it.timers().timeout()),
            Duration::max,
        );
        let is_lossy = self.faults_active && self.setup.inside.loss > 0;
        limit.mul_f64(timeout.div_duration_f64(Timers::TIMEOUT_MIN)) + limit * u32::from(is_lossy)
    }

    /// Whether a node is dead or paused, or exchanges no heartbeats with any other.
    pub(crate) fn is_out(&self, node: u64) -> bool {
        let is_cut =
            |other| self.network.is_cut(self.now, node, other) || self.network.is_cut(self.now, other, node);
        let mut others =
            self.machines().filter(|other| other.id() != node && other.running().is_some()).peekable();
        self.machines[&node].running().is_none()
            || (others.peek().is_some() && others.all(|other| is_cut(other.id())))
    }

    /// Allows the time for one failover.
    pub(super) fn note_failure(&mut self) {
        let known_at = self.machines().map(Machine::start_ends).fold(self.now, Duration::max);
        self.failover = (Excuse::NodeFailed, known_at);
        self.allow_failover();
    }

    fn allow_failover(&mut self) {
        let (cause, since) = self.failover;
        let end = since + self.scaled(FAILOVER_MAX);
        if self.now < end {
            self.obstacles.add(Scope::Cluster, cause, self.now..end);
        }
    }

    /// A node that starts during a failover, or completes the quorum, may become the leader.
    pub(super) fn note_start(&mut self) {
        if self.obstacles.find(&[Scope::Cluster], self.now..self.now).is_some() {
            self.note_failure();
        }
    }

    pub(super) fn note_stall(&mut self, node: u64, duration: Duration) {
        self.note_failure();
        self.note_sickness(node, duration);
    }

    pub(super) fn note_sickness(&mut self, node: u64, duration: Duration) {
        self.obstacles.add(Scope::Node(node), Excuse::SlowNode, self.now..self.now + duration + RECOVERY_MAX);
    }

    pub(super) fn note_slowness(&mut self, duration: Duration) {
        self.obstacles.add(Scope::Speed, Excuse::SlowNode, self.now..self.now + duration + FAILOVER_MAX);
    }

    pub(super) fn note_lost(&mut self, peer: Peer, datagram: &[u8]) {
        let scope = if super::is_control(datagram) { Scope::Control(peer) } else { Scope::Data(peer) };
        self.obstacles.add(scope, Excuse::NoPath, self.now..self.now);
    }

    pub(super) fn survey(&mut self) {
        self.events.push(ObservedEvent::Surveyed);
        let mut found = Vec::from_iter((!self.has_majority()).then_some((Scope::Cluster, Excuse::NoQuorum)));
        if !found.is_empty() && self.failover.1 < self.now {
            self.failover = (Excuse::NoQuorum, self.now);
        }
        // A node that has stalled lengthens the failure timeout only when it runs again, which is during the failover.
        if self.obstacles.find(&[Scope::Cluster], self.now..self.now).is_some() {
            self.allow_failover();
        }
        for node in self.machines.keys() {
            if !self.machines.keys().all(|other| self.are_connected(&[*node, *other])) {
                found.extend([Scope::Handovers, Scope::Streams(*node)].map(|it| (it, Excuse::MembersCut)));
            }
        }
        let refused = self.metrics.get(Counter::PoolExhausted) + self.metrics.get(Counter::PoolWaiting);
        if std::mem::replace(&mut self.refused_by_pool, refused) < refused && self.setup.small_pool {
            found.push((Scope::Pool, Excuse::PoolEmpty));
        }
        let lacs = self.lacs.iter().map(|lac| (Peer::Lac(lac.number), lac.tunnel()));
        let remotes =
            self.remotes.iter().flat_map(|far| far.tunnels().map(|id| (Peer::Remote(far.line), id)));
        let announcing = self.announcing();
        for (peer, tunnel) in lacs.chain(remotes) {
            found.extend(self.obstacles_of(peer, tunnel, &announcing));
        }
        for (scope, cause) in found {
            let period = self.now.saturating_sub(SURVEY_INTERVAL)..self.now + self.scaled(FAILOVER_MAX);
            self.obstacles.add(scope, cause, period);
        }
    }

    /// Whether a majority of the voters works, and all of them are connected to each other.
    fn has_majority(&self) -> bool {
        let voters: Vec<u64> = self.members().voters.iter().map(|id| id.get()).collect();
        let mut subsets =
            (0..1_u32 << voters.len()).filter(|bits| bits.count_ones() as usize == voters.len() / 2 + 1);
        subsets.any(|bits| {
            let nodes =
                Vec::from_iter((0..voters.len()).filter(|at| bits >> at & 1 == 1).map(|at| voters[at]));
            nodes.iter().all(|node| self.machines[node].works(self.now)) && self.are_connected(&nodes)
        })
    }

    fn are_connected(&self, nodes: &[u64]) -> bool {
        let connects = |one: &u64, other: &u64| one >= other || self.network.connects(self.now, *one, *other);
        nodes.iter().all(|one| nodes.iter().all(|other| connects(one, other)))
    }

    fn obstacles_of(&self, peer: Peer, tunnel: Option<TunnelId>, announcing: &[u64]) -> Vec<(Scope, Excuse)> {
        let owner =
            tunnel.zip(self.furthest_table()).map(|(id, table)| table.ownership(id.group()).owner.get());
        let receiver = self.next_hop(peer, announcing);
        // Any node may get a tunnel that has no ID yet.
        let mut path = owner.map_or_else(|| self.machines.keys().copied().collect(), |owner| vec![owner]);
        path.extend(receiver.into_iter().chain(self.leader()));
        let mut found = Vec::new();
        if !self.are_connected(&path)
            || receiver.is_some_and(|node| !self.members().contains(NodeId::new(node)))
        {
            found.extend([Scope::Control(peer), Scope::Data(peer)].map(|scope| (scope, Excuse::MembersCut)));
        }
        let is_full = |owner| self.full_disks.contains(&owner);
        found.extend(owner.is_some_and(is_full).then_some((Scope::Admission(peer), Excuse::DiskFull)));
        if let Some(survivor) = tunnel.and_then(|id| self.discarded().get(&id)) {
            let can_report = survivor.is_some_and(|(node, boot)| {
                path.push(node);
                self.machines[&node].running().is_some_and(|it| it.boot() == boot)
                    && self.are_connected(&path)
            });
            found.extend((!can_report).then_some((Scope::Gap(peer), Excuse::SurvivorGone)));
        }
        found
    }
}
