//! Randomized simulation of failure detectors in virtual time, with loss, delay, stalls, one-way partitions,
//! clock drift and elections at any moment. Lease safety is checked after every step.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use super::{Liveness, Members, Output, View};
use crate::failure_timeout_and_lease::Timers;
use crate::ids::{Epoch, NodeId};
use crate::reachability::{Reachability, RouteState};
use crate::table::Ownership;
use crate::testing::Random;

/// A node, its clock, and whether its process runs.
struct Node {
    liveness: Liveness,
    view: View,
    /// The clock's reading at simulation time zero. `rate` is its speed in thousandths.
    offset: Duration,
    rate: u64,
    /// The process is stalled until this time. `MAX` means that it is dead.
    asleep_until: Duration,
}

impl Node {
    fn clock(&self, now: Duration) -> Duration {
        self.offset + Duration::from_micros(micros(now) * self.rate / 1_000)
    }
}

#[derive(Default)]
struct SimulatedCluster {
    now: Duration,
    random: Random,
    nodes: BTreeMap<u64, Node>,
    /// Messages in flight as (from, to, bytes), keyed by arrival time and send order.
    network: BTreeMap<(Duration, u64), (u64, u64, Vec<u8>)>,
    sent: u64,
    loss_percent: u64,
    delay_max_ms: u64,
    /// The partitioned links, as (from, to).
    partitions: BTreeSet<(u64, u64)>,
    /// The `Down` events, as (time, observer, failed node).
    downs: Vec<(Duration, u64, u64)>,
    applied: u64,
    declared_dead: u64,
    /// How often a leader reassigned the tunnel groups of a node that had lost its routes. Only counted if
    /// `loses_routes` is set, in runs that simulate such losses.
    reassigned: u64,
    loses_routes: bool,
    /// The committed failure timeout and lease duration. A node learns them when it applies an entry or
    /// follows a new leader.
    timers: Timers,
}

const STEP: Duration = Duration::from_millis(5);

impl SimulatedCluster {
    fn new(seed: u64, size: u64) -> Self {
        let mut random = Random(seed);
        let nodes = (1..=size).map(|id| (id, node(id, size, &mut random))).collect();
        let mut world = Self { random, nodes, loss_percent: 5, delay_max_ms: 50, ..Self::default() };
        (1..=size).for_each(|id| world.announce_leader(id, 1, 1));
        world
    }

    fn announce_leader(&mut self, id: u64, leader: u64, term: u64) {
        let node = self.nodes.get_mut(&id).expect("a node");
        if term >= node.view.term {
            node.view = View {
                leader: NodeId::new(leader),
                term,
                applied: self.applied,
                last: self.applied,
                incarnation: id,
            };
            node.liveness.set_timers(node.clock(self.now), self.timers);
            node.liveness.set_view(node.clock(self.now), node.view);
        }
    }

    fn run(&mut self, time: Duration) {
        let end = self.now + time;
        while self.now < end {
            self.step();
        }
    }

    /// Runs one step. Timers and messages are handled in random order, because a process that wakes up finds
    /// both pending.
    fn step(&mut self) {
        self.now += STEP;
        let timers_first = self.random.below(2) == 0;
        if timers_first {
            self.fire_timers();
        }
        self.deliver();
        if !timers_first {
            self.fire_timers();
        }
        self.check_leases();
        if self.loses_routes {
            self.check_degraded_failovers();
        }
    }

    /// Lets each leader reassign the groups of degraded nodes, and asserts that no such node, even the leader
    /// itself, still holds a lease. Every node always owns one group, so the reassignments repeat.
    fn check_degraded_failovers(&mut self) {
        let owned = |id: &u64| Ownership { owner: NodeId::new(*id), epoch: Epoch::new(1), incarnation: *id };
        let groups: Vec<Ownership> = self.nodes.keys().map(owned).collect();
        for observer in self.nodes.keys().copied().collect::<Vec<_>>() {
            let node = self.nodes.get_mut(&observer).expect("a node");
            if node.asleep_until > self.now {
                continue;
            }
            let (clock, term) = (node.clock(self.now), node.view.term);
            let due = node.liveness.reassign(clock, &groups, &BTreeSet::new());
            for from in due.iter().filter(|due| due.steps_aside).map(|due| due.from) {
                let failed = &self.nodes[&from.get()];
                let fresh = failed.liveness.fresh_until().expect("multi-node cluster");
                self.reassigned += 1;
                assert!(
                    failed.view.term > term || fresh <= failed.clock(self.now),
                    "{:?}: node {observer} reassigns the groups of node {from}, whose lease lasts until {fresh:?}, now {:?}",
                    self.now,
                    failed.clock(self.now),
                );
            }
        }
    }

    fn fire_timers(&mut self) {
        for id in self.nodes.keys().copied().collect::<Vec<_>>() {
            let node = self.nodes.get_mut(&id).expect("a node");
            if node.asleep_until > self.now {
                continue;
            }
            let clock = node.clock(self.now);
            node.liveness.handle_timeout(clock);
            self.drain(id);
        }
    }

    fn deliver(&mut self) {
        while let Some(entry) = self.network.first_entry() {
            if entry.key().0 > self.now {
                return;
            }
            let (_, (from, to, octets)) = entry.remove_entry();
            let node = self.nodes.get_mut(&to).expect("a node");
            if node.asleep_until == Duration::MAX {
                continue;
            }
            if node.asleep_until > self.now {
                // The message waits in the stalled node's socket buffer.
                self.sent += 1;
                self.network.insert((node.asleep_until, self.sent), (from, to, octets));
                continue;
            }
            let clock = node.clock(self.now);
            node.liveness.handle_message(clock, NodeId::new(from), &octets).expect("a member's message");
            self.drain(to);
        }
    }

    fn drain(&mut self, id: u64) {
        while let Some(output) = self.nodes.get_mut(&id).expect("a node").liveness.poll_output() {
            match output {
                Output::Send { to, octets } => self.send(id, to.get(), octets),
                Output::Down(node) => self.downs.push((self.now, id, node.get())),
                Output::Back(_) | Output::LacksQuorum(_) => {}
            }
        }
    }

    fn send(&mut self, from: u64, to: u64, octets: Vec<u8>) {
        if self.partitions.contains(&(from, to)) || self.random.below(100) < self.loss_percent {
            return;
        }
        self.sent += 1;
        let delay = Duration::from_micros(self.random.below(self.delay_max_ms * 1_000 + 1));
        self.network.insert((self.now + delay, self.sent), (from, to, octets));
    }

    /// Asserts that a node that a leader declares down holds no lease from that leader's term or an older
    /// one. A lease from a newer leader is safe, because it is granted after everything that the old leader
    /// committed.
    fn check_leases(&mut self) {
        for (observer, node) in &self.nodes {
            let Some(assessment) = node.liveness.judgement(node.clock(self.now)) else {
                continue;
            };
            for down in assessment.down.keys().map(|down| down.get()) {
                let failed = &self.nodes[&down];
                let fresh = failed.liveness.fresh_until().expect("multi-node cluster");
                let harmless = failed.asleep_until == Duration::MAX || failed.view.term > node.view.term;
                self.declared_dead += 1;
                assert!(
                    harmless || fresh <= failed.clock(self.now),
                    "{:?}: node {observer} replaces node {down}, whose lease lasts until {fresh:?}, now {:?}",
                    self.now,
                    failed.clock(self.now),
                );
            }
        }
    }

    /// Commits an entry, which all running nodes apply except those in `except`.
    fn commit(&mut self, except: &[u64]) {
        self.applied += 1;
        let applied = self.applied;
        for (id, node) in &mut self.nodes {
            if !except.contains(id) && node.asleep_until <= self.now {
                node.view.applied = applied;
                node.view.last = applied;
                node.liveness.set_timers(node.clock(self.now), self.timers);
                node.liveness.set_view(node.clock(self.now), node.view);
            }
        }
    }
}

/// Creates a node whose clock has a random offset and drifts by up to 2 %.
fn node(id: u64, size: u64, random: &mut Random) -> Node {
    let offset = Duration::from_millis(random.below(1_000_000));
    Node {
        liveness: Liveness::new(
            NodeId::new(id),
            id,
            Members::voting(NodeId::each::<Vec<_>>(1..=size)),
            offset,
        ),
        view: View::default(),
        offset,
        rate: 980 + random.below(41),
        asleep_until: Duration::ZERO,
    }
}

fn micros(time: Duration) -> u64 {
    u64::try_from(time.as_micros()).expect("a short run")
}

fn run_with_5_percent_loss(seconds: u64) {
    for (seed, size) in [(1, 3), (2, 5)] {
        let mut world = SimulatedCluster::new(seed, size);
        for _ in 0..seconds {
            world.run(Duration::from_secs(1));
            world.commit(&[]);
        }
        assert_eq!(world.downs, [], "seed {seed}");
    }
}

#[test]
fn five_percent_loss_causes_no_false_failure() {
    run_with_5_percent_loss(120);
}

#[test]
fn all_nodes_detect_a_crash_within_450_ms() {
    for seed in 0..200 {
        let size = 3 + 2 * (seed % 2);
        let mut world = SimulatedCluster::new(seed, size);
        world.run(Duration::from_millis(1_000 + seed % 97));
        let victim = 1 + seed % size;
        world.nodes.get_mut(&victim).expect("a node").asleep_until = Duration::MAX;
        let death = world.now;
        world.run(Duration::from_millis(450));
        let seen: BTreeSet<u64> = world.downs.iter().map(|(_, observer, _)| *observer).collect();
        assert_eq!(seen.len() as u64, size - 1, "seed {seed}: {:?} after {death:?}", world.downs);
        assert!(world.downs.iter().all(|(_, _, of)| *of == victim), "seed {seed}: {:?}", world.downs);
    }
}

#[test]
fn stalled_node_declares_no_other_node_down() {
    for seed in 0..50 {
        let mut world = SimulatedCluster::new(seed, 3);
        world.run(Duration::from_secs(3));
        let observer = 1 + seed % 3;
        world.nodes.get_mut(&observer).expect("a node").asleep_until = world.now + Duration::from_secs(30);
        world.run(Duration::from_secs(40));
        assert!(
            world.downs.iter().all(|(_, by, of)| *by != observer && *of == observer),
            "seed {seed}: {:?}",
            world.downs
        );
        assert!(
            world.nodes.values().all(|node| (1..=3).all(|id| node.liveness.is_alive(NodeId::new(id)))),
            "seed {seed}"
        );
    }
}

#[test]
fn node_that_misses_commits_is_down() {
    let mut world = SimulatedCluster::new(4, 3);
    for _ in 0..20 {
        world.run(Duration::from_millis(100));
        world.commit(&[3]);
    }
    assert!(
        !world.nodes[&1].liveness.is_alive(NodeId::new(3))
            && world.nodes[&1].liveness.is_alive(NodeId::new(2))
    );
    world.commit(&[]);
    world.run(Duration::from_millis(300));
    assert!(world.nodes[&1].liveness.is_alive(NodeId::new(3)));
}

#[test]
fn node_that_receives_nothing_is_down_and_has_no_lease() {
    for seed in 0..50 {
        let mut world = SimulatedCluster::new(seed, 3);
        world.run(Duration::from_secs(3));
        world.partitions = [(1, 3), (2, 3)].into();
        world.run(Duration::from_millis(1_000));
        assert!(!world.nodes[&1].liveness.is_alive(NodeId::new(3)), "seed {seed}");
        let assessment = world.nodes[&1].liveness.judgement(world.nodes[&1].clock(world.now));
        assert!(
            assessment.is_some_and(|assessment| assessment.down.contains_key(&NodeId::new(3))),
            "seed {seed}"
        );
        world.partitions.clear();
        world.run(Duration::from_millis(500));
        assert!(world.nodes[&1].liveness.is_alive(NodeId::new(3)), "seed {seed}");
    }
}

/// Elections here ignore Raft's own timers, which makes the test stricter than reality.
#[test]
fn no_failover_while_the_owner_holds_a_lease() {
    let mut failed = 0;
    for seed in 0..50 {
        let size = 3 + 2 * (seed % 2);
        let mut world = SimulatedCluster::new(seed, size);
        world.delay_max_ms = 1 + seed % 30;
        let mut term = 1;
        for _ in 0..60 {
            inject_random_event(&mut world, size, &mut term);
            let time = 10 + world.random.below(600);
            world.run(Duration::from_millis(time));
        }
        failed += world.declared_dead;
    }
    assert!(failed > 500, "too few nodes were declared dead: {failed}");
}

/// Changes the timers whenever a leader proposes it, between partitions and elections. With `skip_wait`,
/// the timeout is shortened as soon as the lease is. Returns how often the timeout was shortened.
fn change_timers(seed: u64, skip_wait: bool) -> u32 {
    let mut world = SimulatedCluster::new(seed, 3);
    world.delay_max_ms = 1 + seed % 30;
    let (mut term, mut shortened) = (1, 0);
    for round in 0..600 {
        let timeout = [Timers::TIMEOUT_MAX, Timers::TIMEOUT_MIN][usize::from(round % 200 > 10)];
        let mut steps = Vec::new();
        for node in world.nodes.values_mut().filter(|node| node.asleep_until <= world.now) {
            node.liveness.set_shortest_timeout(timeout);
            // Only the latest leader can commit.
            let step = node.liveness.next_timers(node.clock(world.now));
            steps.extend(step.filter(|_| node.view.term == term));
        }
        for step in steps {
            let Ok(mut next) = world.timers.after(&step.to_row()) else {
                continue;
            };
            if skip_wait {
                next = next.step_towards(timeout).unwrap_or(next);
            }
            shortened += u32::from(next.timeout() < world.timers.timeout());
            world.timers = next;
            let missing = 1 + world.random.below(3);
            world.partitions.extend((1..=3).flat_map(|id| [(id, missing), (missing, id)]));
            world.commit(&[missing]);
        }
        if world.random.below(4) == 0 {
            inject_random_event(&mut world, 3, &mut term);
        } else if world.random.below(3) == 0 {
            world.partitions.clear();
            world.commit(&[]);
        }
        let time = 10 + world.random.below(500);
        world.run(Duration::from_millis(time));
    }
    shortened
}

#[test]
fn no_failover_during_a_lease_while_timers_change() {
    let shortened: u32 = (0..12).map(|seed| change_timers(seed, false)).sum();
    assert!(shortened >= 12, "the timeout was shortened {shortened} times");
}

#[test]
#[should_panic(expected = "whose lease lasts until")]
fn shortening_timeout_and_lease_at_once_causes_split_brain() {
    for seed in 0..50 {
        change_timers(seed, true);
    }
}

#[test]
fn degraded_node_keeps_its_groups_until_its_lease_expires() {
    let mut given_away = 0;
    for seed in 0..50 {
        let size = 3 + 2 * (seed % 2);
        let mut world = SimulatedCluster::new(seed, size);
        world.loses_routes = true;
        world.delay_max_ms = 1 + seed % 30;
        let mut term = 1;
        for _ in 0..60 {
            let one = 1 + world.random.below(size);
            let lacs = [RouteState::Lost, RouteState::There][world.random.below(2) as usize];
            let core =
                [RouteState::Lost, RouteState::There, RouteState::There][world.random.below(3) as usize];
            let reachability = Reachability { lacs, core };
            world.nodes.get_mut(&one).expect("a node").liveness.set_reachability(reachability);
            if world.random.below(3) == 0 {
                inject_random_event(&mut world, size, &mut term);
            }
            let time = 10 + world.random.below(600);
            world.run(Duration::from_millis(time));
        }
        given_away += world.reassigned;
    }
    assert!(given_away > 500, "too few reassignments: {given_away}");
}

fn inject_random_event(world: &mut SimulatedCluster, size: u64, term: &mut u64) {
    let one = 1 + world.random.below(size);
    let other = 1 + world.random.below(size);
    match world.random.below(8) {
        0 => world.partitions.clear(),
        1 => {
            world.partitions.insert((one, other));
        }
        2 => world.partitions.extend((1..=size).flat_map(|id| [(id, one), (one, id)])),
        3 => {
            let stall = Duration::from_millis(world.random.below(2_000));
            world.nodes.get_mut(&one).expect("a node").asleep_until = world.now + stall;
        }
        4 => world.commit(&[one]),
        5 => world.commit(&[]),
        _ => elect(world, size, one, term),
    }
}

/// Announces a new leader to a bare majority, one node at a time. The other nodes keep the old leader.
fn elect(world: &mut SimulatedCluster, size: u64, leader: u64, term: &mut u64) {
    *term += 1;
    world.announce_leader(leader, leader, *term);
    let mut voters = 1;
    let first = world.random.below(size);
    for voter in (0..size).map(|rank| 1 + (first + rank) % size).filter(|voter| *voter != leader) {
        if voters <= size / 2 {
            let wait = world.random.below(40);
            world.run(Duration::from_millis(wait));
            world.announce_leader(voter, leader, *term);
            voters += 1;
        }
    }
}

mod long {
    use super::*;

    #[test]
    #[ignore = "slow: run by test --long"]
    fn five_percent_loss_causes_no_false_failure_for_hours() {
        run_with_5_percent_loss(4 * 3_600);
    }
}
