//! Simulates an operator who adds, removes, replaces and drains nodes, and retries membership changes until
//! they succeed.

use std::time::Duration;

use holdfast_cluster::NodeId;
use holdfast_cluster::replica::{Members, Survivor};

use super::{ScheduledEvent, World};
use crate::sim::node::{CrashKind, Machine, Process};
use crate::sim::rng::SimRng;

/// Interval between progress checks of a membership change.
const POLL_INTERVAL: Duration = Duration::from_millis(100);

/// A change of the cluster, which takes several steps.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum MembershipCommand {
    /// A new machine becomes a member, with the next id.
    Add(u64),
    /// A member leaves, and is taken out of service a while after.
    Remove(u64),
    /// The table gets the newest version.
    Finalize,
}

/// An operator command that is sent once, to any node.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum OperatorCommand {
    Drain(u64),
    Undrain(u64),
    Rebalance,
    PassLead,
}

impl World {
    /// Returns the membership according to the node with the highest applied index.
    pub fn members(&self) -> Members {
        let processes = self.machines.values().filter_map(Machine::process);
        let furthest = processes.max_by_key(|process| process.replica().table().applied());
        furthest.map_or_else(Members::default, |process| process.replica().members())
    }

    /// Returns the members that may be removed: all voters except the witness.
    pub(crate) fn removable(&self) -> Vec<u64> {
        let voters = self.members().voters.into_iter();
        voters.map(|id| id.get()).filter(|id| self.setup.witness != Some(*id)).collect()
    }

    /// Returns whether no membership change is pending and no voter is retired.
    pub fn is_idle(&self) -> bool {
        self.commands.is_empty()
            && self
                .members()
                .voters
                .iter()
                .all(|id| self.machines.get(&id.get()).is_some_and(|machine| !machine.is_retired()))
    }

    /// The id that a new machine gets.
    pub(crate) fn next_node(&self) -> u64 {
        self.machines.keys().max().map_or(1, |id| id + 1)
    }

    /// Queues membership changes, which run one after another. New machines start at once.
    pub(super) fn queue_membership_changes(&mut self, commands: &[MembershipCommand]) {
        for command in commands {
            if let MembershipCommand::Add(node) = command {
                let machine = Machine::new(*node, &self.setup, self.config.clone(), self.metrics.clone());
                self.machines.insert(*node, machine);
                self.start(*node);
            }
        }
        if self.commands.is_empty() {
            self.queue.schedule(self.now + POLL_INTERVAL, ScheduledEvent::Operator);
        }
        self.commands.extend(commands);
    }

    /// Advances the current membership change by one step.
    pub(super) fn advance_membership_change(&mut self) {
        let Some(command) = self.commands.front().copied() else {
            return;
        };
        let done = self.leader().and_then(|leader| {
            self.at_process(leader, |process| match command {
                MembershipCommand::Add(node) => process.add_member(node),
                MembershipCommand::Remove(node) => process.remove_member(node),
                MembershipCommand::Finalize => process.finalize(),
            })
        });
        if done == Some(true) {
            self.commands.pop_front();
            self.commands_done += u64::from(command != MembershipCommand::Finalize);
            self.note(&format!("{command:?} is carried out"));
            if let MembershipCommand::Remove(node) = command {
                let notice = self.rng.millis(0, 5_000);
                self.queue.schedule(self.now + notice, ScheduledEvent::Retire(node));
            }
        }
        if !self.commands.is_empty() {
            self.queue.schedule(self.now + POLL_INTERVAL, ScheduledEvent::Operator);
        }
    }

    /// Runs an operator command on a node.
    pub(super) fn request(&mut self, node: u64, request: OperatorCommand) {
        if let OperatorCommand::Drain(drained) = request
            && self.setup.reclaims
        {
            self.at_process(drained, Process::note_drained);
        }
        self.at_process(node, |process| match request {
            OperatorCommand::Drain(node) => process.move_groups(Some(node), None),
            OperatorCommand::Undrain(node) => process.move_groups(None, Some(node)),
            OperatorCommand::Rebalance => process.move_groups(None, None),
            OperatorCommand::PassLead => process.pass_lead(),
        });
    }

    /// Injects a panic, or a CoA or Disconnect request, on a random node. This is not recorded as a
    /// disturbance, because other subscribers must be unaffected.
    pub(super) fn inject_panic_or_coa(&mut self, mut rng: SimRng) {
        let nodes: Vec<u64> = self.machines.keys().copied().collect();
        if !self.faults_active {
            // A restart or a failover would hide that a session has not recovered, so the last panics come after those.
            for node in nodes {
                self.at_process(node, |process| process.panic_a_session(&mut rng));
            }
            return;
        }
        let node = rng.pick(&nodes).expect("there are nodes");
        if let Some(what) = self.at_process(node, |process| process.inject_panic_or_coa(&mut rng)).flatten() {
            self.note(&format!("node {node}: {what}"));
        }
        let next = self.now + rng.millis(0, 8_000);
        self.queue.schedule(next, ScheduledEvent::PanicOrCoa(rng));
    }

    /// Lets a node propose a command.
    pub fn propose(&mut self, node: u64, command: impl Into<holdfast_cluster::commands::Command>) {
        self.at_process(node, |process| process.propose(command));
    }

    /// Makes a tunnel's actor panic, wherever it runs.
    pub fn panic_tunnel(&mut self, tunnel: holdfast_protocol::TunnelId) {
        for node in Vec::from_iter(self.machines.keys().copied()) {
            self.at_process(node, |process| process.panic_tunnel(tunnel));
        }
    }

    pub fn panic_session(&mut self, node: u64, ids: holdfast_protocol::SessionIds) {
        self.at_process(node, |process| process.panic_session(ids));
    }

    /// Publishes the end of ride-through between two turns of the shards, as the daemon's health thread does.
    pub fn end_ride_through(&mut self, node: u64) {
        self.at_process(node, Process::end_ride_through);
    }

    /// Makes the survivor of a pair a cluster of its own, and adds a new second node.
    pub fn promote(&mut self, node: u64) {
        self.note(&format!("node {node} is promoted"));
        self.die(node, CrashKind::Killed, POLL_INTERVAL);
        let survivor = Survivor::read(self.machines[&node].disk().open(), NodeId::new(node));
        survivor.and_then(|it| it.begin_alone(1)).expect("the survivor of a pair can be promoted");
        self.queue_membership_changes(&[MembershipCommand::Add(self.next_node())]);
    }

    /// Switches a machine off permanently.
    pub fn retire(&mut self, node: u64) {
        self.machines.get_mut(&node).expect("the node exists").retire();
        self.die(node, CrashKind::Killed, Duration::ZERO);
        self.note(&format!("node {node} is switched off permanently"));
    }

    fn at_process<R>(&mut self, node: u64, act: impl FnOnce(&mut Process) -> R) -> Option<R> {
        let now = self.now;
        let machine = self.machines.get_mut(&node).expect("the node exists");
        let (result, out) = machine.run_command(now, act)?;
        self.send_all(node, out);
        Some(result)
    }
}
