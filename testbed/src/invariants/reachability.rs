//! Invariant: a degraded node, which cannot reach the LACs or the core network, owns no tunnel groups and
//! gets no traffic while another node reliably reaches both. Groups never move to a node whose reachability
//! is no better.
//!
//! The check uses the simulation's actual routes, not the nodes' view of them. Time counts towards the
//! handover timeout only while a handover is possible, which needs a leader that is connected to a quorum and
//! to both nodes.

use std::collections::BTreeMap;
use std::time::Duration;

use holdfast_cluster::records::TunnelState;
use holdfast_cluster::{NodeId, Timers};
use holdfast_protocol::Group;

use super::Invariant;
use crate::sim::{Excuse, ObservedEvent, Scope, World};

const CHECK_INTERVAL: Duration = Duration::from_millis(100);
/// How long a degraded node may keep its groups and traffic.
const HANDOVER_TIMEOUT: Duration = Duration::from_secs(3);
/// How long another node must have reached both the LACs and the core to count as reliable.
const RELIABLE_AFTER: Duration = Duration::from_secs(8);
/// How long the leader and the connections between members must have been stable.
const STABLE_AFTER: Duration = Duration::from_secs(3);
/// How long established tunnels must have existed. Without them, a node has no LAC to reach.
const MIN_TUNNEL_TIME: Duration = Duration::from_secs(20);
/// Maximum age of the leader's information: one poll interval plus the failure timeout.
const MAX_REPORT_AGE: Duration = Duration::from_millis(600);
/// A route that is missing for longer than this counts as lost.
const ROUTE_LOST_AFTER: Duration = Duration::from_millis(1_100);
/// A lost route is trusted again only after it has been back for this long.
const ROUTE_HOLD_DOWN: Duration = Duration::from_millis(5_700);

#[derive(Debug, Default)]
pub(super) struct DegradedNodeHandoverInvariant {
    checked_at: Duration,
    /// The leader, its term, and when it was first seen.
    leader: Option<(u64, u64, Duration)>,
    /// Since when there have been established tunnels.
    tunnels_since: Option<Duration>,
    /// How long each degraded node has wrongly kept groups or traffic.
    overdue: BTreeMap<u64, Duration>,
}

impl Invariant for DegradedNodeHandoverInvariant {
    const NAME: &'static str = "reachability";

    fn check(&mut self, world: &World, event: &ObservedEvent) -> Result<(), String> {
        match event {
            ObservedEvent::Handover { node, from, targets } => {
                self.check_handover_targets(world, *node, *from, targets)
            }
            ObservedEvent::TableStep { .. } if self.checked_at + CHECK_INTERVAL <= world.now() => {
                self.check_degraded_nodes(world)
            }
            _ => Ok(()),
        }
    }
}

impl DegradedNodeHandoverInvariant {
    fn check_degraded_nodes(&mut self, world: &World) -> Result<(), String> {
        let (now, passed) = (world.now(), world.now().saturating_sub(self.checked_at));
        self.checked_at = now;
        self.track_leader(world);
        self.track_tunnels(world);
        if world.has_all_links() {
            self.overdue.clear();
            return Ok(());
        }
        let must_hand_over = self.overdue_nodes(world);
        self.overdue.retain(|node, _| must_hand_over.contains_key(node));
        // The leader must wait for the node's lease, which grows with the failure timeout.
        let timeout = world.furthest_table().map_or(Timers::TIMEOUT_MIN, |table| table.timers().timeout());
        let limit = HANDOVER_TIMEOUT + timeout - Timers::TIMEOUT_MIN;
        for (node, what) in must_hand_over {
            let overdue = self.overdue.entry(node).or_default();
            *overdue += passed;
            if *overdue > limit {
                return Err(format!("node {node} has lacked a route for {limit:?} and still {what}"));
            }
        }
        Ok(())
    }

    fn track_leader(&mut self, world: &World) {
        let leads = world.leader().and_then(|leader| {
            let term = world.process(leader)?.replica().leadership().term;
            Some((leader, term))
        });
        let known = self.leader.filter(|(leader, term, _)| leads == Some((*leader, *term)));
        self.leader = known.or(leads.map(|(leader, term)| (leader, term, world.now())));
    }

    fn track_tunnels(&mut self, world: &World) {
        let mut tunnels = world.furthest_table().into_iter().flat_map(|table| table.tunnels());
        let has_tunnels = tunnels.any(|(_, tunnel)| tunnel.row().state() == TunnelState::Established);
        self.tunnels_since = has_tunnels.then(|| self.tunnels_since.unwrap_or(world.now()));
    }

    fn has_lasting_tunnels(&self, now: Duration) -> bool {
        self.tunnels_since.is_some_and(|since| since + MIN_TUNNEL_TIME < now)
    }

    /// Returns the degraded nodes that should have handed over, each with a description of what it still
    /// does.
    fn overdue_nodes(&self, world: &World) -> BTreeMap<u64, &'static str> {
        let now = world.now();
        let settled = |since: Option<Duration>| since.is_some_and(|since| since + STABLE_AFTER < now);
        let in_touch = |one, other| one == other || settled(world.connected_since(one, other));
        let members = world.members();
        let Some((leader, ..)) = self.leader.filter(|(.., since)| settled(Some(*since))) else {
            return BTreeMap::new();
        };
        let reaches_quorum = |voters: &[NodeId]| {
            let reached = voters.iter().filter(|voter| in_touch(leader, voter.get()));
            voters.is_empty() || reached.count() * 2 > voters.len()
        };
        if !self.has_lasting_tunnels(now)
            || !reaches_quorum(&members.voters)
            || !reaches_quorum(&members.outgoing)
        {
            return BTreeMap::new();
        }
        let owners = || world.machines().filter(|machine| world.may_own(machine));
        let best: Vec<u64> = owners()
            .filter(|machine| {
                let is_stable = world
                    .has_both_routes_since(machine.id())
                    .is_some_and(|since| since + RELIABLE_AFTER < now);
                let is_ready = machine.process().is_some_and(|process| process.route_preference().is_some());
                let is_member = members.voters.contains(&NodeId::new(machine.id()));
                let has_space =
                    world.obstacles.find(&[Scope::Node(machine.id())], now..now) != Some(Excuse::DiskFull);
                is_stable && is_ready && is_member && has_space && in_touch(leader, machine.id())
            })
            .map(|machine| machine.id())
            .collect();
        let sent_to = world.announcing();
        let table = world.furthest_table();
        let owns = |node| {
            let of = |group| table.is_some_and(|table| table.ownership(group).owner == NodeId::new(node));
            Group::all().any(of)
        };
        let lacking =
            owners().filter(|machine| world.route_missing_since(machine).is_some_and(|since| since < now));
        let does = lacking.filter_map(|machine| {
            let node = machine.id();
            let what = match () {
                () if best.is_empty() || !in_touch(leader, node) => return None,
                () if owns(node) => "owns groups",
                () if sent_to.contains(&node) && best.iter().any(|other| in_touch(node, *other)) => {
                    "is sent packets"
                }
                () => return None,
            };
            Some((node, what))
        });
        does.collect()
    }

    /// Checks that the leader moves a running node's groups only to nodes with reliably better reachability.
    fn check_handover_targets(
        &self,
        world: &World,
        leader: u64,
        from: u64,
        targets: &[u64],
    ) -> Result<(), String> {
        let now = world.now();
        let is_steady = |node: &u64| {
            let steady = world.connected_since(leader, *node);
            steady.is_some_and(|since| since + STABLE_AFTER < now)
        };
        if !self.has_lasting_tunnels(now) || !is_steady(&from) {
            return Ok(());
        }
        let (worst, _) = world.reachability_bounds(from, MAX_REPORT_AGE, ROUTE_LOST_AFTER, ROUTE_HOLD_DOWN);
        let no_better = |target: &&u64| {
            is_steady(target)
                && world.reachability_bounds(**target, MAX_REPORT_AGE, ROUTE_LOST_AFTER, ROUTE_HOLD_DOWN).1
                    <= worst
        };
        match targets.iter().find(no_better) {
            None => Ok(()),
            Some(target) => Err(format!(
                "node {leader} gives the groups of node {from} to node {target}, whose reachability is no \
                 better"
            )),
        }
    }
}
